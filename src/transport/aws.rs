//! What SQS and SNS share: the SDK's credentials, TLS, timeouts and retries, and batches.

use std::error::Error;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

pub(crate) use aws_config::SdkConfig;
use aws_sdk_sqs::config::retry::{ClassifyRetry, RetryAction, RetryConfig};
use aws_sdk_sqs::config::timeout::TimeoutConfig;
use aws_sdk_sqs::config::{Credentials, ProvideCredentials as _};
use aws_sdk_sqs::error::ProvideErrorMetadata;
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::{Builder, Connector};
use aws_smithy_runtime_api::client::http::SharedHttpClient;
use aws_smithy_runtime_api::client::interceptors::context::InterceptorContext;
use aws_smithy_runtime_api::client::retries::classifiers::RetryClassifierPriority;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;

use self::classify::{Failure, Fault, request_fault};
pub(crate) use self::config::AwsConfig;
use self::failure::untrusted;
pub(crate) use self::slow_credentials::NameSlowCredentials;
use super::Kind;
use crate::message::validation::MAX_BYTES;
use crate::model::check::CHECK_TIMEOUT;
use crate::model::outcome::Trouble;

mod background_load;
pub(super) mod batches;
pub(super) mod check;
pub(crate) mod classify;
mod config;
pub(crate) mod failure;
#[cfg(feature = "config-file")]
pub(crate) mod presign;
pub(crate) mod renewing;
pub(super) mod reply;
#[cfg(feature = "kafka")]
pub(crate) mod session;
pub(super) mod size_limit;
mod slow_credentials;

/// Maximum entries per request.
pub(crate) const MAX_ENTRIES: usize = Kind::Sqs.traits().limits.entries;

/// Tries of one request, the first included. The second is for a connection that went stale; the dispatcher paces
/// the others.
const ATTEMPTS: u32 = 2;
/// Longest wait of the SDK before the second try.
const RETRY_WAIT: Duration = Duration::from_millis(100);

/// A check may take this long, however short the publish timeout is: nothing is claimed yet.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// As the SDK's own, proxies of the environment included, but with the cryptography that connections to PostgreSQL use: a second
/// library of it would take longer to build than everything here.
fn https() -> SharedHttpClient {
    Builder::new().build_with_connector_fn(|settings, components| {
        let mut connector = Connector::builder().tls_provider(Provider::Rustls(CryptoMode::AwsLc));
        connector.set_connector_settings(settings.cloned());
        connector.set_sleep_impl(components.and_then(RuntimeComponents::sleep_impl));
        connector.set_proxy_config(Some(ProxyConfig::from_env()));
        connector.build()
    })
}

/// What the provider of this configuration finds. The SDK's own limit is far beyond anybody's patience; the cause of a failure is not passed on: it can
/// quote what a credential process printed. The exception is a rejected certificate.
pub(crate) async fn credentials(config: &SdkConfig) -> Result<Credentials, Option<String>> {
    let provider = config.credentials_provider().ok_or(None)?;
    let found = tokio::time::timeout(CHECK_TIMEOUT, provider.provide_credentials()).await;
    found.map_err(|_| None)?.map_err(|error| untrusted(&error))
}

pub(crate) fn retries() -> RetryConfig {
    RetryConfig::standard().with_max_attempts(ATTEMPTS).with_initial_backoff(RETRY_WAIT).with_max_backoff(RETRY_WAIT)
}

/// Timeouts for checks.
pub(crate) fn check_timeouts() -> TimeoutConfig {
    timeouts(LOOKUP_TIMEOUT)
}

/// A sending client's timeouts for a [query](renewing::Renewing::query). However long the publish timeout is, the
/// SDK gives up before the query does, since only its error says whether the credentials were still loading.
pub(crate) fn query_timeouts(of_client: Option<&TimeoutConfig>) -> TimeoutConfig {
    let longest = CHECK_TIMEOUT.mul_f64(0.99);
    let whole = of_client.and_then(TimeoutConfig::operation_timeout).map_or(longest, |whole| whole.min(longest));
    of_client.map_or_default(TimeoutConfig::to_builder).operation_timeout(whole).build()
}

/// Requests end, tries and waits included, before this limit does: so the SDK's own error arrives, and no try is left
/// running.
pub(crate) fn timeouts(limit: Duration) -> TimeoutConfig {
    let whole = limit.mul_f64(0.9);
    let attempt = whole.saturating_sub(RETRY_WAIT).max(whole / 2) / ATTEMPTS;
    TimeoutConfig::builder()
        .connect_timeout(attempt.min(Duration::from_secs(3)))
        .operation_attempt_timeout(attempt)
        .operation_timeout(whole)
        .build()
}

/// A throttled request comes back at once. The dispatcher paces by what it hears of: a second try that the SDK makes and
/// that succeeds would hide the first, and a queue at its limit would be asked twice for everything it takes.
///
/// `E` is what the SDK calls the error of the operation that sends.
pub(crate) struct NoRetryOnThrottling<E>(PhantomData<fn() -> E>);

impl<E> NoRetryOnThrottling<E> {
    pub(crate) const fn new() -> Self {
        Self(PhantomData)
    }
}

impl<E> fmt::Debug for NoRetryOnThrottling<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NoRetryOnThrottling")
    }
}

impl<E: ProvideErrorMetadata + Error + Send + Sync + 'static> ClassifyRetry for NoRetryOnThrottling<E> {
    fn classify_retry(&self, context: &InterceptorContext) -> RetryAction {
        let refused = context.output_or_error().and_then(Result::err).and_then(|error| error.as_operation_error());
        let code = refused.and_then(|error| error.downcast_ref::<E>()).and_then(|e| e.code());
        let Some(response) = context.response() else { return RetryAction::NoActionIndicated };
        let refusal = Failure::Rejected { code: code.map(str::to_owned), status: response.status().as_u16() };
        if request_fault(&refusal) == Fault::Destination(Trouble::Throttled) {
            RetryAction::RetryForbidden
        } else {
            RetryAction::NoActionIndicated
        }
    }

    fn name(&self) -> &'static str {
        "throttling comes back"
    }

    fn priority(&self) -> RetryClassifierPriority {
        RetryClassifierPriority::run_after(RetryClassifierPriority::transient_error_classifier())
    }
}

/// A limit in bytes as a queue or a topic reports it.
pub(super) fn max_bytes(reported: Option<&str>, default: usize) -> usize {
    reported.and_then(|text| text.parse().ok()).unwrap_or(default).min(MAX_BYTES)
}
