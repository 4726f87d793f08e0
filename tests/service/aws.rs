//! An application's own AWS configuration, in unusual surroundings.

use std::future::pending;
use std::time::Duration;

use aws_config::SdkConfig;
use aws_credential_types::provider::future;
use aws_sdk_sqs::config::{ProvideCredentials, SharedCredentialsProvider};
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use ordered_outbox::service::Service;
use test_support::eventually;
use test_support::sqs::{Fault, Sqs};
use tokio::process::Command;

use crate::fixture::{App, assert_has, start};
use crate::guest::sdk_config;
use crate::log::Log;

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
        .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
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

/// A provider that is slower than any timeout.
#[derive(Debug)]
struct NeverLoads;

impl ProvideCredentials for NeverLoads {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(pending())
    }
}

fn config_with_slow_credentials(sqs: &Sqs) -> SdkConfig {
    sdk_config(&sqs.endpoint()).into_builder().credentials_provider(SharedCredentialsProvider::new(NeverLoads)).build()
}

/// The line in which a service first reports that its destination is unavailable.
async fn first_complaint(destination: &str, config: &SdkConfig) -> String {
    const UNAVAILABLE: &str = "a destination of the service is unavailable";
    let app = App::new().await;
    let service = Service::new("shop", app.pool.clone()).route("order", destination).aws_config(config);

    let (log, _logging) = Log::start();
    let running = start(service.configure(|config| config.publish_timeout = Duration::from_secs(2))).await;
    eventually("it complains", || async { log.text().contains(UNAVAILABLE) }).await;
    running.stop().await;

    log.text().lines().find(|line| line.contains(UNAVAILABLE)).unwrap().to_owned()
}

#[tokio::test]
async fn a_queues_error_names_credentials_that_load_too_slowly() {
    let sqs = Sqs::start();

    let complaint = first_complaint(&sqs.create(QUEUE, &[]), &config_with_slow_credentials(&sqs)).await;

    assert_has(&complaint, "GetQueueAttributes: not sent: AWS credentials did not load in time");
    assert!(!complaint.contains("network"), "{complaint}");
}

#[tokio::test]
async fn a_topics_error_names_credentials_that_load_too_slowly() {
    let sqs = Sqs::start();

    let complaint = first_complaint(&sqs.create_topic("orders.fifo", &[]), &config_with_slow_credentials(&sqs)).await;

    assert_has(&complaint, "GetTopicAttributes: not sent: AWS credentials did not load in time");
    assert!(!complaint.contains("network"), "{complaint}");
}

#[tokio::test]
async fn a_queue_that_never_responds_is_not_blamed_on_the_credentials() {
    let sqs = Sqs::start();
    sqs.script(|_| Some(Fault::Hang));

    let complaint = first_complaint(&sqs.create(QUEUE, &[]), &sdk_config(&sqs.endpoint())).await;

    assert_has(&complaint, "no reply in time): check network");
}
