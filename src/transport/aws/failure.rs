//! Turns an error of the AWS SDK into what the classification needs and what people read.

use std::error::Error;

use aws_sdk_sqs::config::http::HttpResponse;
use aws_sdk_sqs::error::{ProvideErrorMetadata, SdkError};

use super::classify::{Failure, Fault, request_fault};
use super::slow_credentials::SlowCredentials;
use crate::model::outcome::Trouble;
use crate::transport::proxy::Proxy;

/// How rustls starts its error for a certificate that it rejects.
const UNTRUSTED: &str = "invalid peer certificate";

/// A request that failed as a whole.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) failure: Failure,
    /// One line that names the step.
    pub(crate) text: String,
}

impl Failed {
    /// `step` is the call that failed.
    pub(crate) fn of<E>(step: &str, error: &SdkError<E, HttpResponse>) -> Self
    where
        E: ProvideErrorMetadata + Error + 'static,
    {
        match error {
            SdkError::ServiceError(context) if !context.raw().status().is_success() => {
                let status = context.raw().status().as_u16();
                let (code, message) = (context.err().code(), context.err().message());
                let text = describe(&format!("{step}: HTTP {status}"), code, message);
                Self { failure: Failure::Rejected { code: code.map(str::to_owned), status }, text }
            }
            // The SDK reports an unreadable success as a service error, and a truncated one as a response error.
            SdkError::ServiceError(_) | SdkError::ResponseError(_) => Self::garbled(step, error),
            SdkError::TimeoutError(_) if error.source().is_some_and(<dyn Error>::is::<SlowCredentials>) => {
                let text = describe(step, Some("not sent"), Some(&SlowCredentials.to_string()));
                Self { failure: Failure::SlowCredentials, text }
            }
            SdkError::TimeoutError(_) => Self::timed_out(step),
            SdkError::DispatchFailure(_) if is_of_credentials(error) && untrusted(error).is_none() => {
                let text = describe(step, Some("not sent"), Some("AWS credentials could not be loaded"));
                Self { failure: Failure::NoCredentials, text }
            }
            SdkError::DispatchFailure(context) if !context.is_user() => {
                Self { failure: Failure::NoReply, text: describe(step, Some("no reply"), Some(&root(error))) }
            }
            _ => Self { failure: Failure::NotBuilt, text: describe(step, Some("not sent"), Some(&root(error))) },
        }
    }

    /// Names the proxy on the way to this endpoint, unless AWS itself responded.
    pub(crate) fn at(mut self, endpoint: Option<&str>) -> Self {
        let may_be_proxy = matches!(
            self.failure,
            Failure::NoReply | Failure::TimedOut | Failure::Garbled | Failure::Rejected { code: None, .. }
        );
        if may_be_proxy && let Some(proxy) = endpoint.and_then(Proxy::of) {
            self.text = format!("{}, {proxy}", self.text);
        }
        self
    }

    /// What the queue or topic is troubled by, if the request held no message.
    pub(crate) fn trouble(&self) -> Trouble {
        match request_fault(&self.failure) {
            Fault::Destination(trouble) => trouble,
            Fault::Either => Trouble::Timeout,
            Fault::Message | Fault::Passing | Fault::Unknown => Trouble::Endpoint,
        }
    }

    /// The request could not be built: a bug of ours, and no message is to die for it.
    pub(crate) fn not_built(step: &str, error: &dyn Error) -> Self {
        Self { failure: Failure::NotBuilt, text: format!("{step} could not be built: {error}") }
    }

    /// Nothing came back in time.
    pub(crate) fn timed_out(step: &str) -> Self {
        Self { failure: Failure::TimedOut, text: describe(step, Some("no reply in time"), None) }
    }

    fn garbled(step: &str, error: &(dyn Error + 'static)) -> Self {
        Self { failure: Failure::Garbled, text: describe(step, Some("malformed response"), Some(&root(error))) }
    }
}

/// What to do about a service that cannot be reached.
pub(crate) fn remedy(problem: &str, otherwise: &'static str) -> &'static str {
    if problem.contains(UNTRUSTED) { CERTIFICATE_REMEDY } else { otherwise }
}

pub(crate) const CERTIFICATE_REMEDY: &str = "check the trusted CA certificates. SSL_CERT_FILE and SSL_CERT_DIR \
    replace the system's, so add a webhook's CA with --webhook-ca-file instead";

/// The error of a rejected certificate. It has no secret, even if the request was for credentials.
pub(super) fn untrusted(error: &(dyn Error + 'static)) -> Option<String> {
    causes(error).find(|text| text.starts_with(UNTRUSTED))
}

/// The output of a credential process and a profile must not be logged, so errors only say that credentials are
/// missing.
fn is_of_credentials(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|text| text.contains("credential") || text.contains("identity"))
}

/// The first cause, which says most.
fn root(error: &(dyn Error + 'static)) -> String {
    if is_of_credentials(error) {
        return untrusted(error).unwrap_or_else(|| "AWS credentials could not be loaded".to_owned());
    }
    causes(error).last().unwrap_or_default()
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = String> + 'a {
    std::iter::successors(Some(error), |error| (*error).source()).map(ToString::to_string)
}

/// Longest text of the service's own kept in an error, in characters.
const MAX_TEXT: usize = 200;

/// Formats the operation, error code and truncated service message as one line.
pub(crate) fn describe(step: &str, code: Option<&str>, message: Option<&str>) -> String {
    let short = |text: &str| text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_TEXT).collect();
    [Some(step.to_owned()), code.map(short), message.map(short)]
        .into_iter()
        .flatten()
        .filter(|part: &String| !part.is_empty())
        .collect::<Vec<_>>()
        .join(": ")
}
