//! An application's own AWS configuration, in unusual surroundings.

use std::future::pending;

use aws_config::SdkConfig;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use test_support::sqs::Sqs;
use tokio::process::Command;

use crate::fixture::{App, assert_has, start};
use crate::guest::sdk_config;

const QUEUE: &str = "orders.fifo";

/// Set in a child process that finds no CA certificates.
const HAS_NO_ROOTS: &str = "TEST_HAS_NO_ROOTS";

/// Runs an ignored test of this file in such a process.
async fn passes_without_system_roots(test: &str) {
    let child = Command::new(std::env::current_exe().unwrap())
        .args([&format!("aws::{test}"), "--exact", "--ignored"])
        .env(HAS_NO_ROOTS, "1")
        .env("SSL_CERT_FILE", "/dev/null")
        .env_remove("SSL_CERT_DIR")
        .output();
    assert_has(&String::from_utf8(child.await.unwrap().stdout).unwrap(), "test result: ok. 1 passed");
}

/// Its HTTP client trusts one CA, and none of the system's.
fn config_with_own_roots(sqs: &Sqs) -> SdkConfig {
    let authority = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let roots = TrustStore::empty().with_pem_certificate(authority.cert.pem());
    let http_client = aws_smithy_http_client::Builder::new()
        .tls_provider(Provider::Rustls(CryptoMode::Ring))
        .tls_context(TlsContext::builder().with_trust_store(roots).build().unwrap())
        .build_https();
    sdk_config(&sqs.endpoint()).into_builder().http_client(http_client).build()
}

#[tokio::test]
async fn an_http_client_with_its_own_roots_needs_none_of_the_system() {
    passes_without_system_roots("child_delivers_with_its_own_roots").await;
}

#[tokio::test]
#[ignore = "the child process of another test"]
async fn child_delivers_with_its_own_roots() {
    if std::env::var_os(HAS_NO_ROOTS).is_none() {
        return;
    }
    let (app, sqs) = (App::new().await, Sqs::start());
    let queue = sqs.create(QUEUE, &[]);
    let topic = sqs.create_topic("invoices.fifo", &[]);
    let service = app.consumer().route("order", &queue).route("invoice", &topic).receive_from(&queue);
    let running = start(service.aws_config(&config_with_own_roots(&sqs))).await;

    app.steps(&["1"]).await;

    app.reaches("ledger", &["done"]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_configuration_without_an_http_client_needs_the_systems_roots() {
    passes_without_system_roots("child_is_refused_without_an_http_client").await;
}

#[tokio::test]
#[ignore = "the child process of another test"]
async fn child_is_refused_without_an_http_client() {
    if std::env::var_os(HAS_NO_ROOTS).is_none() {
        return;
    }
    let (app, sqs) = (App::new().await, Sqs::start());
    let service = app.consumer().receive_from(sqs.url(QUEUE)).aws_config(&sdk_config(&sqs.endpoint()));

    let error = service.run(pending::<()>()).await.unwrap_err();

    assert_has(&error, "no trusted CA certificates found");
}
