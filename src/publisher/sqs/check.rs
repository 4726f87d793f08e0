//! Checks credentials and queues without sending anything.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::{QueueAttributeName, SendMessageBatchRequestEntry};
use futures::future::join_all;
use humantime::format_duration;

use super::attributes::Attributes;
use super::client::{client, question_at};
use super::connect::{check_authorities, check_region, check_source, parse_url, region_of};
use super::durability::Account;
use super::endpoint::Endpoints;
use super::{Routes, SqsError};
use crate::model::check::{Check, PATIENCE, State};
use crate::model::outcome::Trouble;
use crate::publisher::aws::MAX_ENTRIES;
use crate::publisher::aws::classify::{Cause, Failure, Fault, cause, request_fault};
use crate::publisher::aws::client::{credentials, load};
use crate::publisher::aws::failure::Failed;
use crate::publisher::aws::tries;
use crate::publisher::queue_url::{QueueUrl, shown};

/// Requests a second that a FIFO queue takes for each kind of them, high throughput mode aside. Source: the SQS developer
/// guide, "Amazon SQS message quotas".
const REQUESTS_PER_SECOND: u32 = 300;

const AUTHORITIES: &str = "certificate authorities";
const CREDENTIALS: &str = "credentials";
const QUEUE: &str = "queue";
const REGION: &str = "region";
const FIFO: &str = "FIFO";
const DEDUPLICATION: &str = "deduplication scope";
const THROUGHPUT: &str = "throughput limit";
const ENCRYPTION: &str = "encryption";
const PERMISSION: &str = "permission to send";

pub(super) async fn checks(
    endpoint: Option<&str>,
    routes: &Routes,
    publish_timeout: Duration,
    expected_rate: Option<u32>,
) -> Vec<Check> {
    let urls = routes.places();
    if urls.is_empty() {
        return vec![Check::problem(QUEUE, &SqsError::NoRoutes)];
    }
    if let Err(error) = check_authorities() {
        return vec![Check::problem(AUTHORITIES, &error)];
    }
    let parsed: Vec<_> = urls.iter().filter_map(|url| QueueUrl::parse(url).ok()).collect();
    let config = load(endpoint, region_of(&parsed)).await;
    let endpoints = Endpoints::of(&config).await;
    let client = client(&config, publish_timeout);
    let credentials = match credentials(&config).await {
        Some(_) => Check::ok(CREDENTIALS, "found by the AWS default chain"),
        None => Check::problem(CREDENTIALS, &SqsError::NoCredentials),
    };
    let may_ask = credentials.state == State::Ok;
    let settings = client.config();
    let tries = tries::check(settings.retry_config(), settings.timeout_config(), publish_timeout);
    let mut found = vec![tries, credentials];
    let queues = urls.iter().map(|url| async {
        let checks = queue(&config, &endpoints, may_ask.then_some(&client), url, expected_rate).await;
        checks.into_iter().map(|check| check.of(&shown(url))).collect::<Vec<_>>()
    });
    found.extend(join_all(queues).await.concat());
    found
}

/// About how many messages a queue of any kind holds.
pub(super) async fn waiting(url: &str) -> Result<u64, SqsError> {
    let parsed = QueueUrl::parse(url).map_err(|problem| SqsError::MalformedUrl { url: shown(url), problem })?;
    check_authorities()?;
    let config = load(None, parsed.region()).await;
    let endpoints = Endpoints::of(&config).await;
    check_region(config.region().map(AsRef::as_ref), endpoints.is_configured(), url, parsed)?;
    let (client, endpoint) = (client(&config, PATIENCE), endpoints.of_queue(parsed));
    let asked = tokio::time::timeout(PATIENCE, Attributes::read(&client, url, question_at(endpoint.as_deref()))).await;
    let unreachable = |_| SqsError::Unreachable { url: url.to_owned(), problem: "no answer".to_owned() };
    let attributes = asked.map_err(unreachable)?.map_err(|failed| SqsError::of_queue(failed, url))?;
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
    let endpoint = endpoints.of_queue(parsed);
    let endpoint = endpoint.as_deref();
    let region = match check_region(config.region().map(AsRef::as_ref), endpoints.is_configured(), url, parsed) {
        Ok(region) => Check::ok(REGION, region + &elsewhere(url, endpoint)),
        // another region has no such queue, or another one of the same name
        Err(error) => return vec![Check::problem(REGION, &error)],
    };
    let Some(client) = client else {
        return vec![region, Check::new(QUEUE, State::Unknown, "see the credentials first, then check again")];
    };
    let attributes = match tokio::time::timeout(PATIENCE, Attributes::read(client, url, question_at(endpoint))).await {
        Ok(Ok(attributes)) => attributes,
        Ok(Err(failed)) => return vec![region, Check::problem(QUEUE, &SqsError::of_queue(failed, url))],
        Err(_) => return vec![region, Check::new(QUEUE, State::Unknown, late())],
    };
    let exists = Check::ok(QUEUE, format!("exists, and takes messages of up to {} bytes", attributes.max_bytes()));
    if !attributes.is_fifo() {
        // skip the permission probe: without FIFO, its message would be accepted
        return vec![region, exists, Check::problem(FIFO, &SqsError::StandardQueue(url.to_owned()))];
    }
    let (account, name) = url.rsplit_once('/').unwrap_or_default();
    let account = Account { client: client.clone(), endpoint: endpoint.map(str::to_owned), url: account.to_owned() };
    let (permission, warnings) =
        futures::join!(permission(client, url, endpoint), account.check_queue(name, &attributes));
    let mut found = vec![
        region,
        exists,
        Check::ok(FIFO, "keeps order"),
        deduplication(&attributes),
        throughput(&attributes, expected_rate),
        encryption(&attributes),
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
    match endpoint.map(|endpoint| endpoint.trim_end_matches('/')) {
        Some(endpoint) if !url.starts_with(&format!("{endpoint}/")) => format!(", at the endpoint {}", shown(endpoint)),
        _ => String::new(),
    }
}

fn late() -> String {
    format!("no answer of SQS within {}: check network, region and AWS_ENDPOINT_URL_SQS", format_duration(PATIENCE))
}

/// Either scope will do: a row has one id and one group for ever.
fn deduplication(attributes: &Attributes) -> Check {
    match attributes.get(&QueueAttributeName::DeduplicationScope) {
        None => Check::ok(DEDUPLICATION, "not given, so the default: the whole queue"),
        Some(scope @ ("queue" | "messageGroup")) => Check::ok(DEDUPLICATION, scope),
        Some(other) => {
            let finding =
                format!("{other} is none that this was made for: set DeduplicationScope to queue or messageGroup");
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
        return Check::ok(THROUGHPUT, "high throughput mode: the quota of the region");
    }
    let limit = format!("{REQUESTS_PER_SECOND} requests a second of up to {MAX_ENTRIES} messages");
    if rate <= REQUESTS_PER_SECOND {
        return Check::ok(THROUGHPUT, limit);
    }
    let fill = rate.div_ceil(REQUESTS_PER_SECOND);
    if usize::try_from(fill).is_ok_and(|fill| fill <= MAX_ENTRIES) {
        let finding = format!(
            "{rate} messages a second are expected and the queue takes {limit}, so each has to carry {fill}, of as many \
             aggregates: set {HIGH} to be free of that"
        );
        return Check::new(THROUGHPUT, State::Warning, finding);
    }
    let finding = format!("{rate} messages a second are expected and the queue takes {limit}: set {HIGH}");
    Check::problem(THROUGHPUT, &finding)
}

fn encryption(attributes: &Attributes) -> Check {
    match attributes.get(&QueueAttributeName::KmsMasterKeyId).filter(|key| !key.is_empty()) {
        None => Check::ok(ENCRYPTION, "no KMS key is needed"),
        Some(key) => {
            let finding = format!(
                "messages are encrypted by KMS key {key}, and only a send can show that it may be used: allow \
                 kms:GenerateDataKey and kms:Decrypt on it"
            );
            Check::new(ENCRYPTION, State::Warning, finding)
        }
    }
}

/// Sends a message without a group id, which a FIFO destination rejects after authorization.
async fn permission(client: &Client, url: &str, endpoint: Option<&str>) -> Check {
    let entry = SendMessageBatchRequestEntry::builder().id("check").message_body("check").build();
    let entry = match entry {
        Ok(entry) => entry,
        Err(error) => return Check::new(PERMISSION, State::Unknown, format!("not asked ({error}): report this")),
    };
    let request = client.send_message_batch().queue_url(url).entries(entry).customize();
    let request = request.config_override(question_at(endpoint));
    let Ok(reply) = tokio::time::timeout(PATIENCE, request.send()).await else {
        return Check::new(PERMISSION, State::Unknown, late());
    };
    match reply {
        Err(error) => judge(url, &Failed::of("SendMessageBatch", &error)),
        Ok(reply) => match reply.failed.first() {
            Some(entry) if cause(&entry.code) == Some(Cause::Content) => granted(),
            Some(entry) => refused(url, &entry.code),
            None => {
                let finding = "a message without group id was taken, which no FIFO queue of SQS does: see what the \
                               endpoint leads to, and look for a message `check` in the queue";
                Check::problem(PERMISSION, &finding)
            }
        },
    }
}

fn granted() -> Check {
    Check::ok(PERMISSION, "SQS refused a message without group id, and not its sender")
}

fn judge(url: &str, failed: &Failed) -> Check {
    match (&failed.failure, request_fault(&failed.failure)) {
        (_, Fault::Message) => granted(),
        (Failure::Refused { code: Some(code), .. }, _) => refused(url, code),
        _ => Check::new(PERMISSION, State::Unknown, format!("{}: check again", failed.text)),
    }
}

fn refused(url: &str, code: &str) -> Check {
    let (url, code) = (url.to_owned(), code.to_owned());
    match cause(&code) {
        Some(Cause::Trouble(Trouble::Access)) => Check::problem(PERMISSION, &SqsError::AccessDenied { url, code }),
        Some(Cause::Trouble(Trouble::Credentials)) => Check::problem(PERMISSION, &SqsError::CredentialsRefused(code)),
        Some(Cause::Trouble(Trouble::Queue)) => Check::problem(PERMISSION, &SqsError::QueueMissing { url, code }),
        Some(Cause::Trouble(Trouble::Kms)) => {
            let finding = format!(
                "SQS may not use the queue's KMS key ({code}): enable it, and allow kms:GenerateDataKey and kms:Decrypt on it"
            );
            Check::problem(PERMISSION, &finding)
        }
        _ => Check::new(
            PERMISSION,
            State::Unknown,
            format!("SQS said {code} where it should refuse a message: check again"),
        ),
    }
}
