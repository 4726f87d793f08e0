//! Configuration and connection errors. Each message includes a remedy.

use crate::message::validation::preflight::MAX_SOURCE_BYTES;
use crate::model::outcome::Trouble;
use crate::transport::aws::classify::{ErrorClass, Failure, cause};
use crate::transport::aws::failure::{Failed, remedy};

const NETWORK: &str = "check network, region and AWS_ENDPOINT_URL_SQS";

/// The configuration is invalid, or the destination is unavailable. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SqsError {
    /// The routes name no queue.
    #[error("no queue is configured: specify one queue URL, or one per aggregate type")]
    NoRoutes,
    /// The source name cannot be part of a deduplication id.
    #[error(
        "source name {0:?} is invalid: choose 1 to {MAX_SOURCE_BYTES} ASCII letters, digits and punctuation, no space"
    )]
    Source(String),
    /// The queue URL is malformed.
    #[error("queue URL {url:?} {problem}: use the form https://sqs.REGION.amazonaws.com/ACCOUNT/NAME.fifo")]
    MalformedUrl {
        /// The URL, with user name, password and query removed.
        url: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// The AWS default chain finds no region.
    #[error("no AWS region is configured: set AWS_REGION, or a region in the AWS profile")]
    NoRegion,
    /// The URL has an AWS host but no region.
    #[error("queue URL {0} does not name its region: use the form https://sqs.REGION.amazonaws.com/ACCOUNT/NAME.fifo")]
    RegionUnknown(String),
    /// The destination is not in the configured region.
    #[error("queue URL {url} is in region {actual}, but {configured} is configured: set AWS_REGION={actual}")]
    RegionMismatch {
        /// The queue's URL.
        url: String,
        /// Its region.
        actual: String,
        /// The region of the AWS default chain.
        configured: String,
    },
    /// The destination is not FIFO, so it does not preserve order.
    #[error("{0} is a standard queue, which does not preserve order: create a FIFO queue, whose name ends in .fifo")]
    StandardQueue(String),
    /// There is no such queue.
    #[error("there is no queue {url} ({code}): create it, or correct account, region and name in the URL")]
    QueueMissing {
        /// The queue's URL.
        url: String,
        /// The AWS error code.
        code: String,
    },
    /// No trusted CA certificates were found. The SDK requires at least one.
    #[error(
        "no trusted CA certificates found: install them (Debian: apt-get install ca-certificates), \
         or set SSL_CERT_FILE to a CA bundle"
    )]
    NoAuthorities,
    /// The AWS default chain finds no credentials.
    #[error(
        "no AWS credentials could be loaded: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
         AWS_PROFILE, or attach a role; `aws sts get-caller-identity` shows what is found"
    )]
    NoCredentials,
    /// SQS does not accept the credentials.
    #[error("SQS rejected the AWS credentials ({0}): renew them, and check the system clock")]
    CredentialsRefused(String),
    /// The credentials lack a required permission.
    #[error("access to queue {url} is denied ({code}): allow sqs:GetQueueAttributes and sqs:SendMessage on it")]
    AccessDenied {
        /// The queue's URL.
        url: String,
        /// The AWS error code.
        code: String,
    },
    /// The service returned no usable response.
    #[error("SQS cannot be reached for queue {url} ({problem}): {}", remedy(.problem, NETWORK))]
    Unreachable {
        /// The queue's URL.
        url: String,
        /// What went wrong.
        problem: String,
    },
    /// Any other failure to read the destination's attributes.
    #[error("queue {url} could not be checked ({problem}): fix the cause, or retry if it is transient")]
    Check {
        /// The queue's URL.
        url: String,
        /// What went wrong.
        problem: String,
    },
}

impl SqsError {
    /// Converts a failed request into an error with a remedy.
    pub(crate) fn of_queue(failed: Failed, url: &str) -> Self {
        let (url, problem) = (url.to_owned(), failed.text);
        match failed.failure {
            Failure::NoReply | Failure::TimedOut | Failure::Garbled => Self::Unreachable { url, problem },
            Failure::NoCredentials => Self::NoCredentials,
            Failure::Rejected { code: Some(code), .. } => match cause(&code) {
                Some(ErrorClass::Trouble(Trouble::Queue)) => Self::QueueMissing { url, code },
                Some(ErrorClass::Trouble(Trouble::Access)) => Self::AccessDenied { url, code },
                Some(ErrorClass::Trouble(Trouble::Credentials)) => Self::CredentialsRefused(code),
                _ => Self::Check { url, problem },
            },
            Failure::Rejected { code: None, .. } | Failure::NotBuilt | Failure::SlowCredentials => {
                Self::Check { url, problem }
            }
        }
    }
}
