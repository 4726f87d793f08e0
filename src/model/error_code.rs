//! The kind of a message's last failure, as `error_code` stores it.
//!
//! A message that no dispatcher has claimed can have its [kinds of gate](super::gate_kind) in that column instead.

use crate::model::outcome::Outcome;
use crate::model::publish_error::Origin;

/// What is stored with a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorCode {
    /// It has spent an attempt, or its last one. It may have arrived.
    Failed,
    Deferred,
    /// Its destination was unavailable, or it has none.
    Unavailable,
    /// It failed at a handler and will be retried. `status` lists it, and `skip` accepts it.
    HandlerFailed,
    /// A broker, or the validation before sending, has rejected its contents.
    Rejected,
    /// Any other failure that its publisher calls permanent.
    Permanent,
    TransactionEnded,
    Crashed,
}

impl ErrorCode {
    const ALL: [Self; 8] = [
        Self::Failed,
        Self::Deferred,
        Self::Unavailable,
        Self::HandlerFailed,
        Self::Rejected,
        Self::Permanent,
        Self::TransactionEnded,
        Self::Crashed,
    ];

    pub(crate) fn of(outcome: &Outcome) -> Self {
        match (outcome, outcome.origin()) {
            (Outcome::Defer { .. }, Origin::InvalidPayload) => Self::HandlerFailed,
            (Outcome::Defer { .. }, _) => Self::Deferred,
            (Outcome::Unavailable { .. } | Outcome::TimedOut { .. }, _) => Self::Unavailable,
            (Outcome::Permanent { .. }, Origin::Rejection) => Self::Rejected,
            (Outcome::Permanent { .. }, Origin::TransactionEnded) => Self::TransactionEnded,
            (Outcome::Permanent { .. }, Origin::Crashed) => Self::Crashed,
            (Outcome::Permanent { .. }, _) => Self::Permanent,
            _ => Self::Failed,
        }
    }

    /// `None` if the column is empty, or has kinds of gate.
    pub(crate) fn parse(stored: Option<&str>) -> Option<Self> {
        Self::ALL.into_iter().find(|code| Some(code.as_str()) == stored)
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Deferred => "deferred",
            Self::Unavailable => "unavailable",
            Self::HandlerFailed => "handler_failed",
            Self::Rejected => "rejected",
            Self::Permanent => "permanent",
            Self::TransactionEnded => "TransactionEnded",
            Self::Crashed => "Crashed",
        }
    }
}
