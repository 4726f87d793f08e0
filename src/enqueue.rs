//! The producer's side: checks a message and inserts it inside the caller's own transaction.

use chrono::{DateTime, Utc};
use sqlx::{Postgres, Transaction};

use crate::database_error::describe;
use crate::message::{MessageId, NewMessage};
use crate::sendable::{MAX_BYTES, check_attributes, payload_size};

pub use crate::sendable::{InvalidMessage, MAX_AGGREGATE_ID_CHARS, check_aggregate_id, check_headers, check_payload};

/// What an unordered message adds to its aggregate id: `#` and its own id, which has up to 19 digits.
const OWN_ID_CHARS: usize = 20;

/// An enqueue wrote nothing. The caller's transaction is still theirs to roll back.
#[derive(Debug, thiserror::Error)]
pub enum EnqueueError {
    /// A message is not fit to be written; nothing reached the database.
    #[error("message {index} of this call: {source}")]
    Invalid {
        /// Its place in the call, from 0.
        index: usize,
        /// What is wrong with it.
        source: InvalidMessage,
    },
    /// The database refused; the transaction is aborted.
    #[error("insert into outbox: {}", describe(.0))]
    Insert(#[source] sqlx::Error),
}

impl NewMessage {
    /// Checks what would otherwise fail later, at the database or at the broker.
    ///
    /// # Errors
    /// The first thing found wrong.
    pub fn validate(&self) -> Result<(), InvalidMessage> {
        for (name, text) in [
            ("aggregate_type", &self.aggregate_type),
            ("aggregate_id", &self.aggregate_id),
            ("event_type", &self.event_type),
        ] {
            if text.is_empty() {
                return Err(InvalidMessage::Empty(name));
            }
            if text.contains('\0') {
                return Err(InvalidMessage::NulCharacter(name));
            }
        }
        check_aggregate_id(&self.aggregate_id)?;
        if !self.ordered && self.aggregate_id.len() > MAX_AGGREGATE_ID_CHARS - OWN_ID_CHARS {
            return Err(InvalidMessage::UnorderedIdTooLong(self.aggregate_id.len()));
        }
        let payload_size = payload_size(&self.payload)?;
        if self.headers.iter().any(|(name, value)| name.contains('\0') || value.contains('\0')) {
            return Err(InvalidMessage::NulCharacter("headers"));
        }
        let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        check_attributes(&self.event_type, &self.aggregate_type, headers.clone())?;
        let size = payload_size + headers.map(|(name, value)| name.len() + value.len()).sum::<usize>();
        if size > MAX_BYTES { Err(InvalidMessage::TooLarge { size }) } else { Ok(()) }
    }
}

/// Writes one message in the caller's transaction. It is delivered if, and only if, that transaction commits.
///
/// This is the order guard, too: it waits for other transactions that have enqueued for the same aggregate, until they end, and
/// makes later ones wait for this one. So enqueue last in a transaction, after every change, and commit soon. (One transaction that
/// changes an order and then enqueues, and one that does it the other way round, wait for each other; PostgreSQL ends one of them, SQLSTATE
/// 40P01.) Unordered messages do not wait.
///
/// Where transactions are REPEATABLE READ or SERIALIZABLE it may fail, to be repeated as any of them (SQLSTATE 40001): if somebody has written
/// the first message of this aggregate since the transaction's snapshot.
///
/// It takes a transaction and nothing else: on a pool, the message would be sent whatever becomes of the business change.
///
/// ```compile_fail,E0308
/// # async fn on_a_pool(mut pool: sqlx::PgPool, message: ordered_outbox::NewMessage) {
/// ordered_outbox::enqueue(&mut pool, &message).await;
/// # }
/// ```
///
/// # Errors
/// The message is not fit ([`EnqueueError::Invalid`], nothing was sent to the database), or the insert failed.
pub async fn enqueue(tx: &mut Transaction<'_, Postgres>, message: &NewMessage) -> Result<MessageId, EnqueueError> {
    message.validate().map_err(|source| EnqueueError::Invalid { index: 0, source })?;
    sqlx::query_file_scalar!(
        "src/enqueue/sql/enqueue_one.sql",
        message.aggregate_type,
        message.aggregate_id,
        message.event_type,
        message.payload,
        headers(message),
        message.available_at,
        message.ordered
    )
    .fetch_one(&mut **tx)
    .await
    .map_err(EnqueueError::Insert)
}

fn headers(message: &NewMessage) -> String {
    if message.headers.is_empty() { "{}".to_owned() } else { serde_json::json!(message.headers).to_string() }
}

/// Writes messages with one statement in the caller's transaction; their ids rise in the order given.
///
/// Two calls that write for the same aggregates cannot block each other for ever: each locks them in one order. Calls that follow
/// each other in one transaction can; PostgreSQL then ends one of the transactions (SQLSTATE 40P01), to be repeated.
///
/// # Errors
/// As [`enqueue`]; all messages or none are written.
pub async fn enqueue_many(
    tx: &mut Transaction<'_, Postgres>,
    messages: &[NewMessage],
) -> Result<Vec<MessageId>, EnqueueError> {
    for (index, message) in messages.iter().enumerate() {
        message.validate().map_err(|source| EnqueueError::Invalid { index, source })?;
    }
    let column = |text: fn(&NewMessage) -> &String| messages.iter().map(text).cloned().collect::<Vec<_>>();
    let mut ids = sqlx::query_file_scalar!(
        "src/enqueue/sql/enqueue.sql",
        &column(|m| &m.aggregate_type),
        &column(|m| &m.aggregate_id),
        &column(|m| &m.event_type),
        &column(|m| &m.payload),
        &messages.iter().map(headers).collect::<Vec<_>>(),
        &messages.iter().map(|m| m.available_at).collect::<Vec<_>>() as &[Option<DateTime<Utc>>],
        &messages.iter().map(|m| m.ordered).collect::<Vec<_>>()
    )
    .fetch_all(&mut **tx)
    .await
    .map_err(EnqueueError::Insert)?;
    // RETURNING has no order of its own; the identity was drawn in the order given
    ids.sort_unstable();
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_payload(payload: &str) -> Result<(), InvalidMessage> {
        NewMessage::from_json("order", "order-1", "OrderPlaced", payload).validate()
    }

    #[test]
    fn an_aggregate_id_that_sqs_would_refuse_is_refused() {
        let check = |id: &str| NewMessage::from_json("order", id, "OrderPlaced", "{}").validate();
        assert_eq!(check(&"a".repeat(128)), Ok(()));
        assert_eq!(check("order-42!~\"#"), Ok(()));
        assert_eq!(check(&"a".repeat(129)), Err(InvalidMessage::AggregateIdTooLong(129)));
        assert_eq!(check(&"a".repeat(400)), Err(InvalidMessage::AggregateIdTooLong(400)));
        assert_eq!(check("order 42"), Err(InvalidMessage::AggregateIdCharacter(' ')));
        assert_eq!(check("order-🎁"), Err(InvalidMessage::AggregateIdCharacter('🎁')));
        assert_eq!(check(""), Err(InvalidMessage::Empty("aggregate_id")));
    }

    #[test]
    fn a_payload_must_be_one_json_value() {
        for good in ["{}", "null", "[1e400]", " {\"a\" : 9007199254740993} ", "\"text\""] {
            assert_eq!(with_payload(good), Ok(()), "{good}");
        }
        for bad in ["", "{", "{} {}", "nope", "{\"a\":}"] {
            assert!(matches!(with_payload(bad), Err(InvalidMessage::PayloadNotJson(_))), "{bad}");
        }
    }

    #[test]
    fn a_nul_escape_is_found_and_an_escaped_backslash_is_not_mistaken_for_one() {
        for nul in [r#""\u0000""#, r#""\\\u0000""#, r#"{"\u0000":1}"#, r#""x\n\u0000""#] {
            assert_eq!(with_payload(nul), Err(InvalidMessage::NulCharacter("payload")), "{nul}");
        }
        for fine in [r#""\\u0000""#, r#""u0000""#, r#""\\\\u0000""#, r#""\u0001""#] {
            assert_eq!(with_payload(fine), Ok(()), "{fine}");
        }
    }
}
