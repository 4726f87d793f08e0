//! Whether requests end before the publish timeout does.

use std::time::Duration;

use aws_sdk_sqs::config::retry::RetryConfig;
use aws_sdk_sqs::config::timeout::TimeoutConfig;
use humantime::format_duration;

use crate::model::check::{Check, State};

const RETRIES: &str = "SDK retries";

/// A try shorter than this may end before the service had a fair chance to reply.
const SHORT_TRY: Duration = Duration::from_millis(500);

/// What the very client is set to that would send, whatever the environment asks of SDKs.
pub(crate) fn check(retries: Option<&RetryConfig>, times: Option<&TimeoutConfig>, publish_timeout: Duration) -> Check {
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
