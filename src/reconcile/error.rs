//! Why a reconciliation has no result.

use crate::migrate::SchemaError;
use crate::store::StoreError;

/// A reconciliation has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReconcileError {
    /// A query of the outbox failed.
    #[error("the producer's database: {0}")]
    Producer(#[source] StoreError),
    /// A query of the consumer's records failed.
    #[error("the consumer's database: {0}")]
    Consumer(#[source] StoreError),
    /// The outbox has an incompatible schema.
    #[error("the producer's database: {0}")]
    Schema(#[from] SchemaError),
    /// A database, schema, source or consumer name is wrong or ambiguous. The text has the remedy.
    #[error("{0}")]
    Mismatch(String),
    /// An earlier step failed or was cancelled.
    #[error("an earlier step did not complete: start a new reconciliation")]
    Interrupted,
}
