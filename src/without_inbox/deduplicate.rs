//! Calls of the SQL functions in `schema.sql`, which hold the logic.
//!
//! The logic is in SQL so that all languages share it. A high-water mark identifies new messages, and
//! the recorded ids below it tell a duplicate from a late message.

use sqlx::{PgExecutor, Postgres, Transaction};

use super::delivery::Delivery;

/// The result of [`deduplicate`]. Delete the message from the queue in every case; if it is new,
/// commit first.
#[derive(Debug)]
#[must_use = "apply a new message in its transaction, then commit"]
#[non_exhaustive]
pub enum Arrival<'c> {
    /// Apply the message in this transaction, then commit.
    New(Transaction<'c, Postgres>),
    /// This message was already applied.
    Duplicate,
    /// It was never applied, but a later one was. It is stored for an operator.
    Late,
    /// It is unknown whether it was applied. It is stored for an operator.
    Unknown,
}

/// Decides whether `consumer` applies this message.
///
/// Pass a fresh transaction. It is returned for a new message and committed otherwise, so an early
/// return cannot roll back the record of a late message.
///
/// # Errors
/// A name is empty, legacy marks are not assigned, or the database failed. Leave the message in the queue.
pub async fn deduplicate<'c>(
    mut tx: Transaction<'c, Postgres>,
    consumer: &str,
    delivery: &Delivery,
) -> Result<Arrival<'c>, sqlx::Error> {
    let message = serde_json::to_string(delivery).map_err(|error| sqlx::Error::Encode(error.into()))?;
    let query = sqlx::query_file_scalar!(
        "src/without_inbox/deduplicate.sql",
        consumer,
        delivery.deduplication_id,
        delivery.aggregate_type,
        delivery.aggregate_id,
        delivery.id,
        message
    );

    let arrival = match query.fetch_one(&mut *tx).await?.as_str() {
        "new" => return Ok(Arrival::New(tx)),
        "duplicate" => Arrival::Duplicate,
        "late" => Arrival::Late,
        "unknown" => Arrival::Unknown,
        other => {
            return Err(sqlx::Error::Decode(format!("outbox_deduplicate returned {other}: upgrade this crate").into()));
        }
    };
    tx.commit().await?;
    Ok(arrival)
}

/// Up to 100 late messages that an operator has admitted, in id order.
///
/// Call it before each receive, and handle each like a message from the queue: [`deduplicate`]
/// returns [`Arrival::New`] for it until one such transaction commits.
///
/// # Errors
/// The database failed, or a message was not stored by [`deduplicate`].
pub async fn admitted(database: impl PgExecutor<'_>, consumer: &str) -> Result<Vec<Delivery>, sqlx::Error> {
    // serde's own error could quote the payload
    const FOREIGN: &str = "an admitted message was stored by another client: apply it with that one, or dismiss it";
    let messages = sqlx::query_file_scalar!("src/without_inbox/admitted.sql", consumer).fetch_all(database).await?;
    messages.iter().map(|text| serde_json::from_str(text).map_err(|_| sqlx::Error::Decode(FOREIGN.into()))).collect()
}
