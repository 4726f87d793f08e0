//! Why a restore ended without a result.

use std::fmt::Display;

/// A restore failed or was rejected. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    /// The request does not fit the databases. The text has the remedy.
    #[error("{0}")]
    Request(String),
    /// A step failed.
    #[error("{subject}: {cause}")]
    Failed { subject: String, cause: String },
    /// The outbox or inbox with this subject may have lost what the command has compared or stored.
    #[error(
        "{0}: its database has restarted or failed over meanwhile, and may have lost what this command has stored: \
         repeat the command, which stores that again in order"
    )]
    OtherServer(String),
    #[error("interrupted: repeat the command, which continues where it stopped and releases what it holds")]
    Interrupted,
}

/// Names the schema or service at which a step failed.
pub(super) fn at<E: Display>(subject: &str) -> impl Fn(E) -> RestoreError {
    move |cause| RestoreError::Failed { subject: subject.to_owned(), cause: cause.to_string() }
}
