//! Configuration and connection errors. Each message includes a remedy.

use crate::model::outcome::Trouble;
use crate::transport::aws::classify::{ErrorClass, Failure, cause};
use crate::transport::aws::failure::{Failed, remedy};
use crate::transport::sqs::SqsError;

const NETWORK: &str = "check network, HTTPS_PROXY and NO_PROXY, region and AWS_ENDPOINT_URL_SNS";

/// The configuration is invalid, or the destination is unavailable. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnsError {
    /// An error shared with SQS: source name, region, credentials or CA certificates.
    #[error(transparent)]
    Start(#[from] SqsError),
    /// The routes name no topic.
    #[error("no topic is configured: specify one topic ARN, or one per aggregate type")]
    NoRoutes,
    /// The topic ARN is malformed.
    #[error("topic ARN {arn:?} {problem}: use the form arn:aws:sns:REGION:ACCOUNT:NAME.fifo")]
    MalformedArn {
        /// The configured ARN.
        arn: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// The destination is not in the configured region.
    #[error("topic {arn} is in region {actual}, but {configured} is configured: set AWS_REGION={actual}")]
    RegionMismatch {
        /// The topic's ARN.
        arn: String,
        /// Its region.
        actual: String,
        /// The region of the AWS default chain.
        configured: String,
    },
    /// The destination is not FIFO, so it does not preserve order.
    #[error("{0} is a standard topic, which does not preserve order: create a FIFO topic, whose name ends in .fifo")]
    StandardTopic(String),
    /// There is no such topic.
    #[error("there is no topic {arn} ({code}): create it, or correct region, account and name in the ARN")]
    TopicMissing {
        /// The topic's ARN.
        arn: String,
        /// The AWS error code.
        code: String,
    },
    /// SNS does not accept the credentials.
    #[error("SNS rejected the AWS credentials ({0}): renew them, and check the system clock")]
    CredentialsRefused(String),
    /// The credentials lack a required permission.
    #[error("access to topic {arn} is denied ({code}): allow sns:GetTopicAttributes and sns:Publish on it")]
    AccessDenied {
        /// The topic's ARN.
        arn: String,
        /// The AWS error code.
        code: String,
    },
    /// The service returned no usable response.
    #[error("SNS cannot be reached for topic {arn} ({problem}): {}", remedy(.problem, NETWORK))]
    Unreachable {
        /// The topic's ARN.
        arn: String,
        /// What went wrong.
        problem: String,
    },
    /// Any other failure to read the destination's attributes.
    #[error("topic {arn} could not be checked ({problem}): fix the cause, or retry if it is transient")]
    Check {
        /// The topic's ARN.
        arn: String,
        /// What went wrong.
        problem: String,
    },
}

impl SnsError {
    /// Converts a failed request into an error with a remedy.
    pub(super) fn of_topic(failed: Failed, arn: &str) -> Self {
        let (arn, problem) = (arn.to_owned(), failed.text);
        match failed.failure {
            Failure::NoReply | Failure::TimedOut | Failure::Garbled => Self::Unreachable { arn, problem },
            Failure::NoCredentials => SqsError::NoCredentials.into(),
            Failure::Rejected { code: Some(code), .. } => match cause(&code) {
                Some(ErrorClass::Trouble(Trouble::Queue)) => Self::TopicMissing { arn, code },
                Some(ErrorClass::Trouble(Trouble::Access)) => Self::AccessDenied { arn, code },
                Some(ErrorClass::Trouble(Trouble::Credentials)) => Self::CredentialsRefused(code),
                _ => Self::Check { arn, problem },
            },
            Failure::Rejected { code: None, .. } | Failure::NotBuilt | Failure::SlowCredentials => {
                Self::Check { arn, problem }
            }
        }
    }
}
