//! Checks and findings shared by queues and topics.

use std::fmt::Display;
use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::config::timeout::TimeoutConfig;
use humantime::format_duration;

use super::batches::Service;
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::model::outcome::Trouble;
use crate::transport::aws;
use crate::transport::aws::classify::{ErrorClass, Failure, Fault, cause, request_fault};
use crate::transport::aws::failure::{CERTIFICATE_REMEDY, Failed};

pub(crate) const AUTHORITIES: &str = "certificate authorities";
pub(crate) const REGION: &str = "region";
pub(crate) const FIFO: &str = "FIFO";
pub(crate) const THROUGHPUT: &str = "throughput limit";
const CREDENTIALS: &str = "credentials";
const ENCRYPTION: &str = "encryption";
const PERMISSION: &str = "permission to send";

pub(crate) async fn credentials(config: &SdkConfig, missing: impl Display) -> Check {
    match aws::credentials(config).await {
        Ok(_) => Check::ok(CREDENTIALS, "found by the AWS default chain"),
        Err(Some(cause)) => {
            Check::problem(CREDENTIALS, &format!("their provider cannot be reached ({cause}): {CERTIFICATE_REMEDY}"))
        }
        Err(None) => Check::problem(CREDENTIALS, &missing),
    }
}

pub(crate) fn skipped<S: Service>() -> Check {
    Check::new(S::KIND, State::Unknown, "not checked: fix the credentials first")
}

pub(crate) fn exists<S: Service>(max_bytes: usize) -> Check {
    Check::ok(S::KIND, format!("exists, and accepts messages of up to {max_bytes} bytes"))
}

pub(crate) fn timed_out<S: Service>(name: &'static str) -> Check {
    let (service, timeout) = (S::NAME, format_duration(CHECK_TIMEOUT));
    let finding =
        format!("no response from {service} within {timeout}: check network, region and AWS_ENDPOINT_URL_{service}");
    Check::new(name, State::Unknown, finding)
}

pub(crate) fn encryption(kms_key: Option<&str>) -> Check {
    let Some(key) = kms_key.filter(|key| !key.is_empty()) else {
        return Check::ok(ENCRYPTION, "no KMS key is needed");
    };
    // The policy of an AWS managed key admits the whole account, through that service.
    if key.ends_with("alias/aws/sqs") || key.ends_with("alias/aws/sns") {
        return Check::ok(ENCRYPTION, "the AWS managed key needs no KMS permission within its account");
    }
    let finding = format!(
        "messages are encrypted by KMS key {key}, and access to it cannot be verified without sending: allow \
         kms:GenerateDataKey and kms:Decrypt on it"
    );
    Check::new(ENCRYPTION, State::Warning, finding)
}

/// Tests send permission. `probe` sends an invalid message and returns the entry's error code.
pub(crate) async fn permission<S: Service>(
    destination: &str,
    probe: impl Future<Output = Result<Option<String>, Failed>>,
) -> Check {
    let (service, kind) = (S::NAME, S::KIND);
    let failed = match tokio::time::timeout(CHECK_TIMEOUT, probe).await {
        Err(_) => return timed_out::<S>(PERMISSION),
        Ok(Ok(None)) => {
            let finding = format!(
                "a message without a group id was accepted, which an {service} FIFO {kind} never does: \
                 verify the endpoint, and look for a delivered message with the body `check`"
            );
            return Check::problem(PERMISSION, &finding);
        }
        Ok(Ok(Some(code))) => Failed {
            text: format!("{service} returned {code} instead of a validation error"),
            failure: Failure::Rejected { code: Some(code), status: 200 },
        },
        Ok(Err(failed)) => failed,
    };

    if request_fault(&failed.failure) == Fault::Message {
        return Check::ok(PERMISSION, format!("{service} authorized a deliberately invalid test request"));
    }

    let code = match &failed.failure {
        Failure::Rejected { code: Some(code), .. } => code,
        _ => "",
    };
    match cause(code) {
        Some(ErrorClass::Trouble(Trouble::Kms)) => {
            let finding = format!(
                "{service} cannot use the {kind}'s KMS key ({code}): enable it, and allow \
                 kms:GenerateDataKey and kms:Decrypt on it"
            );
            Check::problem(PERMISSION, &finding)
        }
        Some(ErrorClass::Trouble(Trouble::Access | Trouble::Credentials | Trouble::Queue)) => {
            Check::problem(PERMISSION, &S::error(failed, destination))
        }
        _ => Check::new(PERMISSION, State::Unknown, format!("{}: check again", failed.text)),
    }
}

const RETRIES: &str = "SDK retries";

/// A try shorter than this may end before the service had a fair chance to reply.
const SHORT_TRY: Duration = Duration::from_millis(500);

/// The timeouts and retries that the sending client really has.
pub(crate) fn tries(retries: Option<&RetryConfig>, times: Option<&TimeoutConfig>, publish_timeout: Duration) -> Check {
    let tries = retries.map_or(1, RetryConfig::max_attempts);
    let times = times.map(|times| (times.operation_timeout(), times.operation_attempt_timeout()));
    let Some((Some(whole), Some(one))) = times else {
        return Check::problem(RETRIES, "SDK requests have no timeout: report this as a bug");
    };
    let [shown_whole, shown_one, shown_timeout] = [whole, one, publish_timeout].map(format_duration);
    let finding = format!("{tries} attempts of {shown_one} within {shown_whole}, publish timeout {shown_timeout}");
    if whole >= publish_timeout {
        let finding = format!("{finding}: a request could exceed it; report this as a bug");
        return Check::problem(RETRIES, &finding);
    }
    if one < SHORT_TRY {
        let finding = format!("{finding}: AWS may need longer to respond; choose a publish timeout of 2s or more");
        return Check::new(RETRIES, State::Warning, finding);
    }
    Check::ok(RETRIES, finding)
}
