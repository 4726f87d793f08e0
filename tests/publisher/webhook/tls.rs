//! Private CAs and client certificates.

use std::time::Duration;

use ordered_outbox::publisher::webhook::WebhookConfig;
use ordered_outbox::{Outcome, Trouble};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use test_support::eventually;
use test_support::handler::Handler;

use super::{advance, config, deliver, file, message, publish, publisher};
use crate::tls_server::Authority;

/// A handler that requires a client certificate of this CA, and a configuration that trusts it.
fn mutual(authority: &Authority) -> (Handler, WebhookConfig) {
    let (certificate, key) = authority.sign("127.0.0.1");
    let handler = Handler::start_mutual_tls(&certificate, &key, &authority.pem);
    let config = config(&handler).with_ca_file(file(&authority.pem)).unwrap();
    (handler, config)
}

async fn outage(config: WebhookConfig) -> String {
    match publish(&publisher(config), message()).await {
        Outcome::Unavailable { trouble: Trouble::Network, error } => error.to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_client_certificate_is_presented() {
    let authority = Authority::new();
    let ((handler, config), (certificate, key)) = (mutual(&authority), authority.sign("shop"));
    let publisher = publisher(config.with_client_certificate(file(&certificate), file(&key)).unwrap());
    deliver(&publisher, &handler, message()).await;
}

#[tokio::test]
async fn a_rejected_client_is_an_outage() {
    let ((_handler, config), (certificate, key)) = (mutual(&Authority::new()), Authority::new().sign("shop"));
    for config in [config.clone(), config.with_client_certificate(file(&certificate), file(&key)).unwrap()] {
        let error = outage(config).await;
        assert!(error.contains("--webhook-cert-file"), "{error}");
    }
}

#[tokio::test]
async fn check_notices_a_missing_client_certificate() {
    let (_handler, config) = mutual(&Authority::new());
    let checks = config.checks().await;
    assert!(checks[0].finding.contains("asks for a client certificate"), "{checks:?}");
}

#[tokio::test]
async fn a_renewed_certificate_is_reloaded() {
    let authority = Authority::new();
    let (certificate, key) = authority.sign("127.0.0.1");
    let handler = Handler::start_mutual_tls(&certificate, &key, &authority.pem);
    let contents = |authority: &Authority| (authority.pem.clone(), <[_; 2]>::from(authority.sign("shop")).concat());
    let ((old_ca, old_pair), (new_ca, new_pair)) = (contents(&Authority::new()), contents(&authority));
    let (ca, pair) = (file(&old_ca), file(&old_pair));
    let publisher =
        publisher(config(&handler).with_ca_file(&ca).unwrap().with_client_certificate(&pair, &pair).unwrap());
    assert_ne!(publish(&publisher, message()).await, Outcome::published());
    std::fs::write(&ca, new_ca).unwrap();
    std::fs::write(&pair, new_pair).unwrap();
    advance(Duration::from_secs(30)).await;
    eventually("it is accepted", || async { publish(&publisher, message()).await == Outcome::published() }).await;
}

#[tokio::test]
async fn a_broken_file_keeps_the_old_certificate() {
    let authority = Authority::new();
    let ((handler, config), (certificate, key)) = (mutual(&authority), authority.sign("shop"));
    let (certificate, key) = (file(&certificate), file(&key));
    let publisher = publisher(config.with_client_certificate(&certificate, &key).unwrap());
    std::fs::write(&key, "").unwrap();
    advance(Duration::from_secs(30)).await;
    deliver(&publisher, &handler, message()).await;
}

#[tokio::test]
async fn a_ca_as_server_certificate_names_the_remedy() {
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new(["127.0.0.1".into()]).unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap().pem();
    let handler = Handler::start_tls(&certificate, &key.serialize_pem());
    let error = outage(config(&handler).with_ca_file(file(&certificate)).unwrap()).await;
    assert!(error.contains("presents a CA certificate") && error.contains("CA:FALSE"), "{error}");
}

#[test]
fn invalid_files_are_rejected_without_quoting_them() {
    let (authority, config) = (Authority::new(), WebhookConfig::new("https://127.0.0.1/").unwrap());
    let ((certificate, key), (_, other_key)) = (authority.sign("shop"), authority.sign("shop"));
    let with = |certificate: &str, key: &str| config.clone().with_client_certificate(file(certificate), file(key));
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (result, expected) in [
        (config.clone().with_ca_file(file("")), "no PEM certificate"),
        (config.clone().with_ca_file(file(damaged)), "damaged"),
        (with(&key, &certificate), "no PEM certificate"),
        (with(&certificate, &key.replace("PRIVATE", "ENCRYPTED PRIVATE")), "unencrypted"),
        (with(&certificate, &other_key), "cannot be used with the key"),
        (config.clone().with_client_certificate(file(&certificate), &key), "not its content"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains(key.lines().nth(2).unwrap()), "{error}");
    }
}

#[tokio::test]
async fn a_bundle_needs_no_newline_between_certificates() {
    let (other, authority) = (Authority::new(), Authority::new());
    let (handler, trusting) = mutual(&authority);
    let (certificate, key) = authority.sign("ann");
    let pair = file(&format!("{}{key}", certificate.trim_end()));
    for between in ["", " ", "\n  "] {
        let bundle = file(&format!("{}{between}{}", other.pem.trim_end(), authority.pem));
        let config = trusting.clone().with_ca_file(bundle).unwrap().with_client_certificate(&pair, &pair).unwrap();
        publish(&publisher(config), message()).await;
    }
    assert_eq!(handler.requests().len(), 3);
}
