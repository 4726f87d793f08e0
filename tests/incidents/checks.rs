//! What a consumer lacks and has, according to the ledgers. The reports must agree with them.

use std::collections::HashSet;

use crate::entries::Entry;
use crate::operator::reconcile;
use crate::producer::{BUSY, Producer, Sent};
use crate::service::{Service, by_account, wait_until};

/// Those of the messages that are not in the consumer's ledger.
pub(crate) async fn absent(consumer: &Service, sent: &[Sent]) -> Vec<Sent> {
    let applied: HashSet<_> = consumer.ledger().await.into_iter().collect();
    sent.iter().filter(|sent| !applied.contains(&sent.entry)).copied().collect()
}

pub(crate) async fn wait_for(consumer: &Service, sent: &[Sent]) {
    wait_until("the messages are in the ledger", async || absent(consumer, sent).await.is_empty()).await;
}

/// Returns the messages committed so far, once each busy account has a later one in the ledger.
/// Those that are absent then are lost, not in flight.
pub(crate) async fn overtake(producer: &Producer, consumer: &Service) -> Vec<Sent> {
    let sent = producer.flush().await;
    let before = by_account(sent.iter().map(|sent| sent.entry));
    wait_until("each busy account has a later entry", async || {
        let mut later = consumer.ledger().await;
        later.retain(|entry| entry.sequence > before[&entry.account].last().unwrap().sequence);
        BUSY.into_iter().all(|account| later.iter().any(|entry| entry.account == account))
    })
    .await;
    sent
}

/// Returns the messages that an inbox has lost, once each busy account waits, and has a later one stored.
pub(crate) async fn awaited(producer: &Producer, inbox: &Service) -> Vec<Sent> {
    let mut sent = producer.flush().await;
    let waiting = "SELECT count(*) FROM billing.outbox_wait AS w
                   WHERE EXISTS (SELECT FROM billing.outbox_received AS r
                                 WHERE r.aggregate_id = w.aggregate_id AND r.outbox_id > $1)";
    wait_until("each busy account waits", async || {
        let query = sqlx::query_scalar::<_, i64>(waiting).bind(sent.last().unwrap().id);
        query.fetch_one(&inbox.pool).await.unwrap() == BUSY.len() as i64
    })
    .await;

    let received = sqlx::query_scalar("SELECT outbox_id FROM billing.outbox_received");
    let received: Vec<i64> = received.fetch_all(&inbox.pool).await.unwrap();
    sent.retain(|sent| !received.contains(&sent.id));
    sent
}

/// How the consumer's ledger may differ from the producer's after a repair.
#[derive(Default)]
pub(crate) struct Expected<'a> {
    /// Applied behind later messages, but in order among themselves.
    pub(crate) admitted: &'a [Sent],
    /// Never applied.
    pub(crate) omitted: &'a [Sent],
    /// The filters of the final reconciliation.
    pub(crate) filters: &'a str,
}

/// Stops the writers. Every entry must be applied once and in order, with no difference or hold left.
pub(crate) async fn assert_repaired(producer: &mut Producer, consumer: &Service, expected: Expected<'_>) {
    let has = |list: &[Sent], entry: &Entry| list.iter().any(|sent| sent.entry == *entry);
    producer.stop_writing().await;
    // A hold that was left behind would block these.
    let mut sent = producer.book().await;
    sent.retain(|sent| !has(expected.omitted, &sent.entry));
    wait_for(consumer, &sent).await;

    let mut booked = producer.service.ledger().await;
    booked.retain(|entry| !has(expected.omitted, entry));
    assert_eq!(sent.len(), booked.len(), "the repair added messages to the outbox");
    let [applied, booked] = [consumer.ledger().await, booked].map(|ledger| {
        let (late, on_time): (Vec<_>, _) = ledger.into_iter().partition(|entry| has(expected.admitted, entry));
        (by_account(late), by_account(on_time))
    });
    assert_eq!(applied, booked);
    reconcile(producer, consumer, &format!("--older-than 0s {}", expected.filters)).await.assert_clean(sent.len());
    producer.service.ok("verify").await;
}
