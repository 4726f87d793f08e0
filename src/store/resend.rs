//! Resends: their selection, lease, holds and results. No statement changes a sent message.

#[cfg(feature = "sqs")]
pub(super) mod draft;
mod holds;
#[cfg(feature = "sqs")]
pub(super) mod lease;
pub(super) mod records;
