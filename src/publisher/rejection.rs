//! The error of a message whose contents are rejected, which is stored as `CODE: details`.

use crate::message::validation::preflight::Unsendable;
use crate::model::outcome::Outcome;
use crate::model::publish_error::Origin;

/// Which component rejected a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// Validation before sending.
    Preflight,
    Sqs,
    Sns,
    #[cfg_attr(not(feature = "kafka"), allow(dead_code))]
    Kafka,
}

impl Rejection {
    pub(crate) const fn code(self) -> &'static str {
        match self {
            Self::Preflight => "PreflightRejected",
            Self::Sqs => "SqsRejected",
            Self::Sns => "SnsRejected",
            Self::Kafka => "KafkaRejected",
        }
    }

    pub(crate) fn outcome(self, details: impl std::fmt::Display) -> Outcome {
        Outcome::Permanent { error: Origin::Rejection.error(format!("{}: {details}", self.code())) }
    }
}

impl Unsendable {
    pub(crate) fn outcome(&self) -> Outcome {
        Rejection::Preflight.outcome(self)
    }
}
