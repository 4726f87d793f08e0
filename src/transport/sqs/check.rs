//! Checks credentials and queues without sending anything.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{QueueAttributeName, SendMessageBatchRequestEntry};
use futures::future::join_all;

use super::attributes::Attributes;
use super::client::{check_config, client};
use super::connect::{check_authorities, check_region, check_source, parse_url, region_of};
use super::durability::Account;
use super::endpoint::Endpoints;
use super::error::SqsError;
use super::queue::Queues;
use super::url::{QueueUrl, shown};
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::publisher::routes::Routes;
use crate::transport::aws::check::{self, AUTHORITIES, FIFO, REGION, THROUGHPUT};
use crate::transport::aws::failure::Failed;
use crate::transport::aws::{AwsConfig, MAX_ENTRIES};
use crate::transport::proxy::Proxy;

/// Requests a second that a FIFO queue takes for each kind of them, high throughput mode aside. Source: the SQS developer
/// guide, "Amazon SQS message quotas".
const REQUESTS_PER_SECOND: u32 = 300;

const QUEUE: &str = "queue";
const DEDUPLICATION: &str = "deduplication scope";

pub(crate) async fn checks(
    aws: &AwsConfig,
    routes: &Routes,
    publish_timeout: Duration,
    expected_rate: Option<u32>,
) -> Vec<Check> {
    let urls = routes.places();
    if urls.is_empty() {
        return vec![Check::problem(QUEUE, &SqsError::NoRoutes)];
    }
    if let Err(error) = check_authorities(aws) {
        return vec![Check::problem(AUTHORITIES, &error)];
    }

    let parsed: Vec<_> = urls.iter().filter_map(|url| QueueUrl::parse(url).ok()).collect();
    let config = aws.load(region_of(&parsed)).await;
    let endpoints = Endpoints::of(&config).await;
    let client = client(&config, publish_timeout);

    let credentials = check::credentials(&config, SqsError::NoCredentials).await;
    let has_credentials = credentials.state == State::Ok;
    let settings = client.config();
    let tries = check::tries(settings.retry_config(), settings.timeout_config(), publish_timeout);
    let mut found = vec![tries, credentials];

    let queues = urls.iter().map(|url| async {
        let checks = queue(&config, &endpoints, has_credentials.then_some(&client), url, expected_rate).await;
        checks.into_iter().map(|check| check.of(&shown(url))).collect::<Vec<_>>()
    });
    found.extend(join_all(queues).await.concat());
    found
}

/// About how many messages a queue of any kind holds.
pub(super) async fn waiting(url: &str) -> Result<u64, SqsError> {
    let parsed = QueueUrl::parse(url).map_err(|problem| SqsError::MalformedUrl { url: shown(url), problem })?;
    check_authorities(&AwsConfig::DefaultChain)?;
    let config = AwsConfig::DefaultChain.load(parsed.region()).await;
    let endpoints = Endpoints::of(&config).await;
    check_region(config.region().map(AsRef::as_ref), endpoints.is_configured(), url, &parsed)?;
    let (client, endpoint) = (client(&config, CHECK_TIMEOUT), endpoints.of_queue(&parsed));
    let asked =
        tokio::time::timeout(CHECK_TIMEOUT, Attributes::read(&client, url, check_config(endpoint.as_deref()))).await;
    let unreachable = |_| SqsError::Unreachable { url: url.to_owned(), problem: "no response".to_owned() };
    let attributes =
        asked.map_err(unreachable)?.map_err(|failed| SqsError::of_queue(failed.at(endpoint.as_deref()), url))?;
    let count = |name: &QueueAttributeName| attributes.number(name).unwrap_or(0);
    Ok([
        QueueAttributeName::ApproximateNumberOfMessages,
        QueueAttributeName::ApproximateNumberOfMessagesNotVisible,
        QueueAttributeName::ApproximateNumberOfMessagesDelayed,
    ]
    .iter()
    .map(count)
    .sum())
}

pub(super) fn source(source: &str) -> Check {
    match check_source(source) {
        Ok(()) => Check::ok("source name", source),
        Err(error) => Check::problem("source name", &error),
    }
}

/// Without a client, only the configuration is checked.
async fn queue(
    config: &SdkConfig,
    endpoints: &Endpoints,
    client: Option<&Client>,
    url: &str,
    expected_rate: Option<u32>,
) -> Vec<Check> {
    let parsed = match parse_url(url) {
        Ok(parsed) => parsed,
        Err(error) => return vec![Check::problem(if is_about_fifo(&error) { FIFO } else { QUEUE }, &error)],
    };

    let endpoint = endpoints.of_queue(&parsed);
    let endpoint = endpoint.as_deref();
    let region = match check_region(config.region().map(AsRef::as_ref), endpoints.is_configured(), url, &parsed) {
        Ok(region) => Check::ok(REGION, region + &elsewhere(url, endpoint)),
        // Another region has no such queue, or another one of the same name.
        Err(error) => return vec![Check::problem(REGION, &error)],
    };
    let Some(client) = client else {
        return vec![region, check::skipped::<Queues>()];
    };

    let attributes = match tokio::time::timeout(CHECK_TIMEOUT, Attributes::read(client, url, check_config(endpoint)))
        .await
    {
        Ok(Ok(attributes)) => attributes,
        Ok(Err(failed)) => return vec![region, Check::problem(QUEUE, &SqsError::of_queue(failed.at(endpoint), url))],
        Err(_) => return vec![region, check::timed_out::<Queues>(QUEUE)],
    };
    let exists = check::exists::<Queues>(attributes.max_bytes());
    if !attributes.is_fifo() {
        // Skip the permission probe: without FIFO, its message would be accepted.
        return vec![region, exists, Check::problem(FIFO, &SqsError::StandardQueue(url.to_owned()))];
    }

    let (account, name) = url.rsplit_once('/').unwrap_or_default();
    let account = Account { client: client.clone(), endpoint: endpoint.map(str::to_owned), url: account.to_owned() };
    let (permission, warnings) = futures::join!(
        check::permission::<Queues>(url, Box::pin(probe(client, url, endpoint))),
        account.check_queue(name, &attributes)
    );

    let mut found = vec![
        region,
        exists,
        Check::ok(FIFO, "keeps order"),
        deduplication(&attributes),
        throughput(&attributes, expected_rate),
        check::encryption(attributes.get(&QueueAttributeName::KmsMasterKeyId)),
        permission,
    ];
    found.extend(warnings);
    found
}

const fn is_about_fifo(error: &SqsError) -> bool {
    matches!(error, SqsError::StandardQueue(_))
}

/// Where requests go, if the URL does not show it.
fn elsewhere(url: &str, endpoint: Option<&str>) -> String {
    let via = endpoint.and_then(Proxy::of).map_or_default(|proxy| format!(", {proxy}"));
    match endpoint.map(|endpoint| endpoint.trim_end_matches('/')) {
        Some(endpoint) if !url.starts_with(&format!("{endpoint}/")) => {
            format!(", at the endpoint {}{via}", shown(endpoint))
        }
        _ => via,
    }
}

/// Either scope will do: a row has one id and one group for ever.
fn deduplication(attributes: &Attributes) -> Check {
    match attributes.get(&QueueAttributeName::DeduplicationScope) {
        None => Check::ok(DEDUPLICATION, "not set; defaults to the whole queue"),
        Some(scope @ ("queue" | "messageGroup")) => Check::ok(DEDUPLICATION, scope),
        Some(other) => {
            let finding = format!("{other} is not a known scope: set DeduplicationScope to queue or messageGroup");
            Check::new(DEDUPLICATION, State::Unknown, finding)
        }
    }
}

fn throughput(attributes: &Attributes, expected_rate: Option<u32>) -> Check {
    const HIGH: &str = "DeduplicationScope=messageGroup and FifoThroughputLimit=perMessageGroupId";
    let is_high = attributes.get(&QueueAttributeName::FifoThroughputLimit) == Some("perMessageGroupId")
        && attributes.get(&QueueAttributeName::DeduplicationScope) == Some("messageGroup");
    let rate = expected_rate.unwrap_or(0);
    if is_high {
        return Check::ok(THROUGHPUT, "high throughput mode: the regional quota applies");
    }
    let limit = format!("{REQUESTS_PER_SECOND} requests per second of up to {MAX_ENTRIES} messages");
    if rate <= REQUESTS_PER_SECOND {
        return Check::ok(THROUGHPUT, limit);
    }
    let fill = rate.div_ceil(REQUESTS_PER_SECOND);
    if usize::try_from(fill).is_ok_and(|fill| fill <= MAX_ENTRIES) {
        let finding = format!(
            "{rate} messages per second are expected, but the queue allows {limit}, so each \
             request needs {fill} messages from different aggregates: set {HIGH} to lift this \
             limit"
        );
        return Check::new(THROUGHPUT, State::Warning, finding);
    }
    let finding = format!("{rate} messages per second are expected, but the queue allows {limit}: set {HIGH}");
    Check::problem(THROUGHPUT, &finding)
}

/// Sends a message without a group id, which a FIFO destination rejects after authorization.
async fn probe(client: &Client, url: &str, endpoint: Option<&str>) -> Result<Option<String>, Failed> {
    const STEP: &str = "SendMessageBatch";
    let entry = SendMessageBatchRequestEntry::builder().id("check").message_body("check").build();
    let entry = entry.map_err(|error| Failed::not_built(STEP, &error))?;
    let request = client.send_message_batch().queue_url(url).entries(entry).customize();
    let reply =
        request.config_override(check_config(endpoint)).send().await.map_err(|error| Failed::of(STEP, &error))?;
    Ok(reply.failed().first().map(|entry| entry.code().to_owned()))
}
