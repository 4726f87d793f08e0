//! For a consumer without an inbox: apply each message once and in order, despite redelivery.
//!
//! Install [`SCHEMA`], pass each [`Delivery`] to [`deduplicate()`], and poll [`admitted`]. The
//! message id is recorded in the same transaction as the consumer's own change. A message that
//! arrives after a later one is stored for an operator. See `docs/guides/without-an-inbox.md`.

mod deduplicate;
mod delivery;
mod envelope;
#[cfg(feature = "dispatcher")]
pub(crate) mod marks;

#[cfg(feature = "dispatcher")]
pub(crate) use marks::{
    assign_marks, consumer_audit, consumer_drift, consumer_retention, has_consumer_schema, late_checks,
    late_checks_until, late_messages, marks, resolve_late, set_consumer_retention,
};

pub use deduplicate::{Arrival, admitted, deduplicate};
pub use delivery::{Delivery, InvalidDelivery};
pub use envelope::Envelope;
#[cfg(feature = "dispatcher")]
pub(crate) use marks::{Assignment, AuditRecord, LateMessage, Refusal, Resolution};

/// SQL that creates a consumer's tables and functions, as `outbox migrate --consumer` does. It is
/// idempotent and preserves what an earlier version created.
pub const SCHEMA: &str = include_str!("without_inbox/schema.sql");

/// The result of handling one batch of received messages.
#[derive(Debug)]
pub struct Handled<M, E> {
    /// Messages to delete from the queue.
    pub done: Vec<M>,
    /// Messages to leave in the queue, in the order received: each group's first failure with its
    /// error, and the rest of that group, which was not attempted. These are a Lambda function's
    /// `batchItemFailures`.
    pub failed: Vec<(M, Option<E>)>,
}

/// Handles messages sequentially, skipping the rest of a message group after a failure.
///
/// This preserves FIFO order: otherwise the failed message would be applied after its successors.
///
/// `group` returns the message group id.
pub async fn in_order<M, E>(
    messages: impl IntoIterator<Item = M>,
    group: impl Fn(&M) -> &str,
    mut handle: impl AsyncFnMut(&M) -> Result<(), E>,
) -> Handled<M, E> {
    let mut handled = Handled { done: Vec::new(), failed: Vec::new() };
    for message in messages {
        let is_behind = handled.failed.iter().any(|(failed, _)| group(failed) == group(&message));
        let error = if is_behind { Some(None) } else { handle(&message).await.err().map(Some) };
        match error {
            None => handled.done.push(message),
            Some(error) => handled.failed.push((message, error)),
        }
    }
    handled
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn an_envelope_holds_payload_and_attributes_and_anything_else_is_none() {
        let body = r#"{"Type": "Notification", "MessageId": "m", "SequenceNumber": "1", "TopicArn": "arn", "Message": "{\"a\": 1}",
            "MessageAttributes": {"outbox-id": {"Type": "Number", "Value": "7"}}}"#;
        let attributes = BTreeMap::from([("outbox-id".to_owned(), "7".to_owned())]);
        assert_eq!(Envelope::open(body).unwrap(), Envelope { payload: r#"{"a": 1}"#.to_owned(), attributes });
        for other in ["", "{}", "[]", r#"{"order": 1}"#, r#"{"Message": 1}"#] {
            assert!(Envelope::open(other).is_err(), "{other}");
        }
    }

    #[tokio::test]
    async fn behind_a_message_that_failed_nothing_of_its_group_is_tried() {
        let received = [("a", 1), ("b", 2), ("a", 3), ("b", 4), ("c", 5), ("a", 6)];
        let mut tried = Vec::new();
        let handle = async |message: &(&str, i32)| {
            tried.push(message.1);
            if matches!(message.1, 3 | 4) { Err("no") } else { Ok(()) }
        };
        let handled = in_order(received, |message| message.0, handle).await;
        assert_eq!(handled.done, [("a", 1), ("b", 2), ("c", 5)]);
        assert_eq!(handled.failed, [(("a", 3), Some("no")), (("b", 4), Some("no")), (("a", 6), None)]);
        assert_eq!(tried, [1, 2, 3, 4, 5]);
    }
}
