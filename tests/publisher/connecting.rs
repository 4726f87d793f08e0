//! What is checked before the first message. Every refusal is one sentence with its remedy.

use std::process::Command;

use aws_sdk_sqs::types::QueueAttributeName;
use ordered_outbox::publisher::sqs::{Routes, SqsError, SqsPublisher};

use crate::contract::PUBLISH_TIMEOUT;
use test_support::queue::{Queue, Server};
use test_support::sqs::{Fault, Sqs};

async fn refused(routes: Routes, source: &str) -> SqsError {
    SqsPublisher::connect(routes, source, PUBLISH_TIMEOUT).await.unwrap_err()
}

async fn url_refused(url: &str) -> String {
    refused(Routes::All(url.into()), "test").await.to_string()
}

async fn refused_at(sqs: &Sqs, url: &str) -> SqsError {
    SqsPublisher::connect_at(&sqs.endpoint(), Routes::All(url.into()), "test", PUBLISH_TIMEOUT).await.unwrap_err()
}

#[tokio::test]
async fn a_standard_queue_is_refused() {
    for server in Server::ALL {
        let queue = Queue::standard_on(server).await;
        let routes = Routes::All(queue.url().into());
        let error = SqsPublisher::connect_at(queue.endpoint(), routes, "test", PUBLISH_TIMEOUT).await.unwrap_err();
        let expected = format!(
            "{} is a standard queue, which does not preserve order: create a FIFO queue, whose name ends in .fifo",
            queue.url()
        );
        assert_eq!(error.to_string(), expected);
    }
}

#[tokio::test]
async fn a_queue_that_does_not_say_it_is_fifo_is_refused_whatever_its_name() {
    let sqs = Sqs::start();
    let url = sqs.create("orders.fifo", &[(QueueAttributeName::FifoQueue, "false")]);
    assert_eq!(refused_at(&sqs, &url).await, SqsError::StandardQueue(url));
}

#[tokio::test]
async fn a_missing_queue_is_refused_even_if_another_one_is_there() {
    let queue = Queue::fifo().await;
    let missing = queue.url().replace("outbox-test", "outbox-missing");
    let routes = [("order", queue.url()), ("payment", &missing)].map(|(kind, url)| (kind.to_owned(), url.to_owned()));
    let routes = Routes::ByAggregateType(routes.into());
    let error = SqsPublisher::connect_at(queue.endpoint(), routes, "test", PUBLISH_TIMEOUT).await.unwrap_err();
    let expected = format!(
        "there is no queue {missing} (AWS.SimpleQueueService.NonExistentQueue): create it, or correct account, region \
         and name in the URL"
    );
    assert_eq!(error.to_string(), expected);
}

#[tokio::test]
async fn a_url_of_another_region_is_refused() {
    let url = "https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo";
    let expected =
        format!("queue URL {url} is in region eu-west-1, but us-east-1 is configured: set AWS_REGION=eu-west-1");
    assert_eq!(url_refused(url).await, expected);
}

#[tokio::test]
async fn a_malformed_url_is_refused_without_its_secrets() {
    assert_eq!(
        url_refused("orders.fifo").await,
        "queue URL \"orders.fifo\" does not begin with https:// or http://: use the form https://sqs.REGION.amazonaws.com/ACCOUNT/NAME.fifo"
    );
    let error = url_refused("https://user:secret@host/1/orders.fifo?key=secret").await;
    assert!(error.contains("contains a user name or password") && !error.contains("secret"), "{error}");
}

#[tokio::test]
async fn no_routes_and_an_unusable_source_name_are_refused() {
    let none = refused(Routes::ByAggregateType([].into()), "test").await;
    assert_eq!(none.to_string(), "no queue is configured: specify one queue URL, or one per aggregate type");
    let long = "s".repeat(108);
    for source in ["", "two words", "größe", &long] {
        let error = refused(Routes::All("https://host/1/q.fifo".into()), source).await.to_string();
        assert!(error.contains("is invalid: choose 1 to 107 ASCII letters"), "{error}");
    }
}

#[tokio::test]
async fn a_refusal_of_sqs_is_reported_with_its_remedy() {
    for (status, code, expected) in [
        (403, "AccessDenied", "is denied (AccessDenied): allow sqs:GetQueueAttributes and sqs:SendMessage on it"),
        (403, "InvalidClientTokenId", "rejected the AWS credentials (InvalidClientTokenId): renew them"),
        (403, "ExpiredToken", "rejected the AWS credentials (ExpiredToken): renew them"),
        (404, "InvalidAddress", "(InvalidAddress): create it, or correct account, region and name in the URL"),
        (400, "NeverHeardOf", "could not be checked (GetQueueAttributes: HTTP 400: NeverHeardOf: scripted)"),
    ] {
        let sqs = Sqs::start();
        let url = sqs.create("orders.fifo", &[]);
        sqs.script(move |_| Some(Fault::Refused(status, code)));
        let error = refused_at(&sqs, &url).await;
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn an_endpoint_that_is_not_there_is_reported_with_its_remedy() {
    let mut sqs = Sqs::start();
    let url = sqs.create("orders.fifo", &[]);
    sqs.refuse_connections().await;
    let error = refused_at(&sqs, &url).await;
    let expected = format!(
        "SQS cannot be reached for queue {url} (GetQueueAttributes: no reply: Connection refused (os error 111)): check \
         network, region and AWS_ENDPOINT_URL_SQS"
    );
    assert_eq!(error.to_string(), expected);
}

/// What this ignored test prints in a process whose environment is `environment` and nothing else of AWS. Its credentials
/// file is not there yet.
pub(crate) fn in_its_own_process(test: &str, environment: &[(&str, &str)]) -> String {
    let credentials = std::env::temp_dir().join(format!("outbox-credentials-{:016x}", rand::random::<u64>()));
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", test, "--ignored", "--nocapture"])
        .env_clear()
        .envs([("AWS_EC2_METADATA_DISABLED", "true"), ("AWS_CONFIG_FILE", "/none")])
        .env("AWS_SHARED_CREDENTIALS_FILE", &credentials)
        .envs(environment.iter().copied())
        .output()
        .unwrap();
    // most tests leave none
    let _removed = std::fs::remove_file(credentials);
    String::from_utf8(output.stdout).unwrap()
}

/// The error of a connect to this URL in such a process.
fn refused_in(environment: &[(&str, &str)], url: &str) -> String {
    let environment = [environment, &[("CONNECT_TO", url)]].concat();
    let text = in_its_own_process("connecting::connects_in_its_own_process", &environment);
    text.lines().find_map(|line| line.split_once("refused: ")).map(|(_, error)| error.to_owned()).unwrap_or(text)
}

#[tokio::test]
#[ignore = "run by the tests that need an environment of their own"]
async fn connects_in_its_own_process() {
    let Ok(url) = std::env::var("CONNECT_TO") else { return };
    match SqsPublisher::connect(Routes::All(url), "test", PUBLISH_TIMEOUT).await {
        Ok(_) => println!("connected"),
        Err(error) => println!("refused: {error}"),
    }
}

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE"), ("AWS_SECRET_ACCESS_KEY", "secret")];
const REGION: (&str, &str) = ("AWS_REGION", "us-east-1");

/// Where nobody listens.
const NOBODY: &str = "http://127.0.0.1:9/000000000000/orders.fifo";

#[test]
fn a_region_that_neither_the_environment_nor_a_url_names_is_asked_for() {
    let asked = "no AWS region is configured: set AWS_REGION, or a region in the AWS profile";
    assert_eq!(refused_in(&KEYS, NOBODY), asked);
    let named = refused_in(&KEYS, "http://127.0.0.1:9/queue/eu-west-1/000000000000/orders.fifo");
    assert!(named.starts_with("SQS cannot be reached for queue"), "{named}");
}

#[test]
fn credentials_that_are_not_there_are_asked_for() {
    let error = refused_in(&[REGION], NOBODY);
    assert!(error.starts_with("no AWS credentials could be loaded: set AWS_ACCESS_KEY_ID"), "{error}");
    let half = refused_in(&[REGION, ("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE")], NOBODY);
    assert!(half.starts_with("no AWS credentials could be loaded") && !half.contains("AKIDEXAMPLE"), "{half}");
}

#[test]
fn an_endpoint_that_is_no_url_is_an_error_and_not_a_panic() {
    let [key, secret] = KEYS;
    let error = refused_in(&[key, secret, REGION, ("AWS_ENDPOINT_URL", "not a url")], NOBODY);
    assert!(error.contains("orders.fifo could not be checked") || error.contains("cannot be reached"), "{error}");
}

/// What a connect to this URL says in such a process, while this one continues to serve.
async fn connect_in(environment: &[(&'static str, &str)], url: &str) -> String {
    let environment: Vec<_> = environment.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
    let url = url.to_owned();
    let connect = move || {
        let environment: Vec<_> = environment.iter().map(|(name, value)| (*name, value.as_str())).collect();
        refused_in(&environment, &url)
    };
    tokio::task::spawn_blocking(connect).await.unwrap()
}

#[tokio::test]
async fn requests_go_to_the_endpoint_that_is_configured_wherever_that_is_and_else_to_the_host_of_the_url() {
    let sqs = Sqs::start();
    let (url, endpoint) = (sqs.create("orders.fifo", &[]), sqs.endpoint());
    let profile = std::env::temp_dir().join(format!("outbox-profile-{:016x}", rand::random::<u64>()));
    let services = std::env::temp_dir().join(format!("outbox-services-{:016x}", rand::random::<u64>()));
    std::fs::write(&profile, format!("[default]\nendpoint_url = {endpoint}\n")).unwrap();
    let section = format!("[default]\nservices = here\n[services here]\nsqs =\n  endpoint_url = {endpoint}\n");
    std::fs::write(&services, section).unwrap();
    let places = [
        ("AWS_ENDPOINT_URL_SQS", endpoint.as_str()),
        ("AWS_ENDPOINT_URL", &endpoint),
        ("AWS_CONFIG_FILE", profile.to_str().unwrap()),
        ("AWS_CONFIG_FILE", services.to_str().unwrap()),
    ];
    let [key, secret] = KEYS;
    // which is about the endpoints of AWS
    let [fips, dual_stack] = ["AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT"].map(|name| (name, "true"));
    let environment = [key, secret, REGION, fips, dual_stack];
    for place in places {
        let said = connect_in(&[&environment[..], &[place]].concat(), NOBODY).await;
        assert!(said.contains("connected"), "{place:?}: {said}");
    }
    let said = connect_in(&environment, &url).await;
    assert!(said.contains("connected"), "{said}");
    let said = connect_in(&environment, NOBODY).await;
    assert!(said.starts_with("SQS cannot be reached"), "{said}");
    for file in [profile, services] {
        std::fs::remove_file(file).unwrap();
    }
}
