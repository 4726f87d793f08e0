//! For producers: validate a message and insert it in your own transaction.

use chrono::{DateTime, Utc};
use sqlx::{Connection as _, PgConnection, Postgres, Transaction};

use crate::database_error::describe;
use crate::message::binary::BINARY_HEADER;
use crate::message::validation::{MAX_BYTES, attributes_size, check_new_attributes, payload_size, text_body_size};
use crate::message::{BODY_HEADER, MessageId, NewMessage, TEXT_BODY};

pub use crate::message::validation::InvalidMessage;
use crate::message::validation::{MAX_AGGREGATE_ID_CHARS, check_aggregate_id};

/// What an unordered message adds to its aggregate id: `#` and its own id, which has up to 19 digits.
const OWN_ID_CHARS: usize = 20;

/// No message was written. The caller remains responsible for rolling back the transaction.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnqueueError {
    /// A message failed validation. Nothing was sent to the database.
    #[error("message {index} of this call: {source}")]
    Invalid {
        /// Its zero-based index in the call.
        index: usize,
        /// What is wrong with it.
        source: InvalidMessage,
    },
    /// The statement failed; the transaction is aborted. The source has the SQLSTATE, such as
    /// 55P03 for a lock timeout.
    #[error("insert into outbox: {}{}", describe(.0), explain(.0))]
    Insert(#[source] sqlx::Error),
    /// sqlx has rolled the transaction back, so the message would commit without its change.
    #[error(
        "the transaction was rolled back, as sqlx does when a nested `begin` is cancelled: retry the whole \
         transaction, and keep `begin` out of timeouts and `select!`"
    )]
    NoTransaction,
}

/// A `Transaction` outlives the rollback that a cancelled nested `begin` causes. Each later statement then commits
/// by itself, and `commit` returns `Ok`. sqlx counts the open transactions, so this costs no round trip.
pub(crate) fn ensure_open(tx: &PgConnection) -> Result<(), EnqueueError> {
    if tx.is_in_transaction() { Ok(()) } else { Err(EnqueueError::NoTransaction) }
}

/// Cause and remedy, where the server's message has neither.
pub(crate) fn explain(error: &sqlx::Error) -> &'static str {
    match error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() {
        Some("55P03") => {
            "; another open transaction has enqueued for the same aggregate, or has locked the table: \
             retry yours, and enqueue last, right before the commit"
        }
        Some("54001") => "; the payload is nested too deeply for this server: flatten it, or send it as a text body",
        _ => "",
    }
}

impl NewMessage {
    /// Checks the limits that the database or the broker would otherwise enforce later.
    ///
    /// In a handler, the database also needs room for the header `outbox-cause`, which this does not check.
    ///
    /// # Errors
    /// The first violation found.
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

        let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let headers: Vec<_> = headers.filter(|header| *header != (BODY_HEADER, TEXT_BODY)).collect();
        let is_text = headers.len() < self.headers.len();
        let attributes_size =
            attributes_size(&self.event_type, &self.aggregate_type, headers.iter().copied(), self.ordered);
        let payload_size = if is_text {
            let not_a_string = |_| InvalidMessage::PayloadNotJson("a text body must be a JSON string".to_owned());
            text_body_size(&serde_json::from_str::<String>(&self.payload).map_err(not_a_string)?)?
        } else {
            payload_size(&self.payload, MAX_BYTES.saturating_sub(attributes_size))?
        };

        let is_bare_value = !is_text && !self.payload.trim_start().starts_with(['{', '[', '"']);
        if is_bare_value && headers.iter().any(|(name, _)| *name == BINARY_HEADER) {
            let problem = "marks a binary body, so this payload would be read as Base64: rename it";
            return Err(InvalidMessage::HeaderName { name: BINARY_HEADER.to_owned(), problem });
        }

        if self.headers.iter().any(|(name, value)| name.contains('\0') || value.contains('\0')) {
            return Err(InvalidMessage::NulCharacter("headers"));
        }
        check_new_attributes(&self.event_type, &self.aggregate_type, headers.into_iter(), self.ordered)?;

        let size = payload_size + attributes_size;
        if size > MAX_BYTES { Err(InvalidMessage::TooLarge { size }) } else { Ok(()) }
    }
}

/// Writes one message in the caller's transaction. It is delivered if, and only if, that transaction commits.
///
/// Transactions that enqueue for the same aggregate are serialized by a lock held until commit or
/// rollback (the order guard). So enqueue last, after all other changes, and commit promptly. If
/// one transaction updates a row and then enqueues while another does the reverse, they deadlock
/// and PostgreSQL aborts one (SQLSTATE 40P01). Unordered messages do not wait.
///
/// Under REPEATABLE READ or SERIALIZABLE, the call fails with a serialization error (SQLSTATE
/// 40001) if the aggregate's first message was written after the transaction's snapshot. Retry the
/// transaction.
///
/// Only a transaction is accepted. With a pool, the message would be sent even if the business
/// change rolled back.
///
/// ```compile_fail,E0308
/// # async fn on_a_pool(mut pool: sqlx::PgPool, message: ordered_outbox::NewMessage) {
/// ordered_outbox::enqueue(&mut pool, &message).await;
/// # }
/// ```
///
/// # Errors
/// The message is invalid ([`EnqueueError::Invalid`]), sqlx has rolled `tx` back, or the insert failed.
pub async fn enqueue(tx: &mut Transaction<'_, Postgres>, message: &NewMessage) -> Result<MessageId, EnqueueError> {
    ensure_open(tx)?;
    message.validate().map_err(|source| EnqueueError::Invalid { index: 0, source })?;
    sqlx::query_file!(
        "src/enqueue/sql/enqueue_one.sql",
        message.aggregate_type,
        message.aggregate_id,
        message.event_type,
        message.payload,
        headers(message),
        message.available_at,
        message.ordered
    )
    .map(|row| row.id)
    .fetch_one(&mut **tx)
    .await
    .map_err(EnqueueError::Insert)
}

pub(crate) fn headers(message: &NewMessage) -> String {
    if message.headers.is_empty() { "{}".to_owned() } else { serde_json::json!(message.headers).to_string() }
}

/// Writes messages with one statement in the caller's transaction. Ids increase in the order given.
///
/// A call locks its aggregates in a fixed order, so two calls cannot deadlock. Transactions that
/// make several calls can; PostgreSQL then aborts one (SQLSTATE 40P01), which should be retried.
///
/// # Errors
/// As [`enqueue`]; all messages or none are written.
pub async fn enqueue_many(
    tx: &mut Transaction<'_, Postgres>,
    messages: &[NewMessage],
) -> Result<Vec<MessageId>, EnqueueError> {
    ensure_open(tx)?;
    for (index, message) in messages.iter().enumerate() {
        message.validate().map_err(|source| EnqueueError::Invalid { index, source })?;
    }

    let column = |text: fn(&NewMessage) -> &String| messages.iter().map(text).cloned().collect::<Vec<_>>();
    sqlx::query_file!(
        "src/enqueue/sql/enqueue.sql",
        &column(|m| &m.aggregate_type),
        &column(|m| &m.aggregate_id),
        &column(|m| &m.event_type),
        &column(|m| &m.payload),
        &messages.iter().map(headers).collect::<Vec<_>>(),
        &messages.iter().map(|m| m.available_at).collect::<Vec<_>>() as &[Option<DateTime<Utc>>],
        &messages.iter().map(|m| m.ordered).collect::<Vec<_>>()
    )
    .map(|row| row.ids)
    .fetch_one(&mut **tx)
    .await
    .map_err(EnqueueError::Insert)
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
