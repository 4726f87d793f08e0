//! Configuration and connection errors.

/// A webhook is misconfigured or unreachable. The message names the remedy, and has no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WebhookError(String);

impl WebhookError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}
