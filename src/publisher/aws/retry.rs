//! What the SDK must not try again by itself.

use std::error::Error;
use std::fmt;
use std::marker::PhantomData;

use aws_sdk_sqs::config::retry::{ClassifyRetry, RetryAction};
use aws_sdk_sqs::error::ProvideErrorMetadata;
use aws_smithy_runtime_api::client::interceptors::context::InterceptorContext;
use aws_smithy_runtime_api::client::retries::classifiers::RetryClassifierPriority;

use super::classify::{Failure, Fault, request_fault};
use crate::model::outcome::Trouble;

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
