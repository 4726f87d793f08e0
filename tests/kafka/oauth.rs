//! A login by OAuth. The token endpoint is a stub, and the broker verifies its tokens.

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::json;
use test_support::eventually;
use test_support::handler::{Handler, Reply};
use test_support::program::TempFile;
use url::Url;

use crate::checking::found;
use crate::fixture::variable;
use crate::inbox::assert_has;
use crate::security::{SEND, login, receive, secure};

/// The broker has one validator for OAUTHBEARER, which takes MSK's tokens. To the program, it is opaque.
fn token() -> String {
    let mut url = Url::parse("https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect").unwrap();
    let mut settings = SigningSettings::default();
    (settings.signature_location, settings.expires_in) = (SignatureLocation::QueryParams, Some(Duration::from_mins(5)));
    let identity = Credentials::new("test", "test", None, None, "test").into();
    #[expect(clippy::disallowed_methods, reason = "the broker compares it with its own clock")]
    let params = SigningParams::builder().identity(&identity).time(SystemTime::now());
    let params = params.region("eu-west-1").name("kafka-cluster").settings(settings).build().unwrap().into();
    let request = SignableRequest::new("GET", url.as_str(), std::iter::empty(), SignableBody::empty()).unwrap();
    let signature = sign(request, &params).unwrap();
    url.query_pairs_mut().extend_pairs(signature.output().params()).append_pair("User-Agent", "test");
    URL_SAFE_NO_PAD.encode(url.as_str())
}

/// A token endpoint for the client `shop`, and the options that use it.
fn provider(secret: &TempFile, lifetime: u32) -> (Handler, String) {
    let read = |name| std::fs::read_to_string(format!("{}/{name}", variable("KAFKA_FILES"))).unwrap();
    let endpoint = Handler::start_tls(&read("server.pem"), &read("server.key"));
    endpoint.script(move |request| {
        if request.header("authorization") == Some(&format!("Basic {}", STANDARD.encode("shop:s3%2Bcret"))) {
            Reply::status(200).body(json!({ "access_token": token(), "expires_in": lifetime }).to_string())
        } else {
            Reply::status(401).body(r#"{"error": "invalid_client"}"#)
        }
    });
    let url = endpoint.url();
    (
        endpoint,
        format!("{} --kafka-oauth-url={url} --kafka-oauth-scope=api://kafka", login("oauthbearer", "shop", secret)),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn client_credentials_log_in_at_both_ends() {
    let Some(it) = secure().await else { return };
    let secret = TempFile::new("s3+cret\n");
    let (endpoint, connection) = provider(&secret, 300);
    it.ok(&format!("run --drain {SEND} {connection}"));
    it.ok(&format!("receive --drain {} {connection}", receive(&it)));
    assert_eq!(it.handler.requests().len(), 1);
    assert_eq!(endpoint.requests()[0].body, "grant_type=client_credentials&scope=api%3A%2F%2Fkafka");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_does_not_decode_the_secret_gets_it_as_it_is() {
    let Some(it) = secure().await else { return };
    // The endpoint compares the text, so to it this secret is right only if it is not encoded.
    let secret = TempFile::new("s3%2Bcret");
    let (_endpoint, connection) = provider(&secret, 300);
    it.ok(&format!("run --drain {SEND} {connection}"));
    assert_eq!(it.topic.end(0), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_renewed_before_it_expires() {
    let Some(it) = secure().await else { return };
    let secret = TempFile::new("s3+cret");
    let (endpoint, connection) = provider(&secret, 3);
    let _running = it.start(&format!("receive {} {connection}", receive(&it))).await;
    eventually("several have expired", || async { endpoint.requests().len() >= 8 }).await;
    it.topic.write_all(&["1"]).await;
    eventually("it arrives", || async { it.handler.requests().len() == 1 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_client_is_named() {
    let Some(it) = secure().await else { return };
    let secret = TempFile::new("expired");
    let (_endpoint, connection) = provider(&secret, 300);
    let ran = it.run(&format!("--json check {SEND} {connection}"));
    assert_has(&found(&ran, "topic"), "--kafka-oauth-url responded with 401 and invalid_client");
}
