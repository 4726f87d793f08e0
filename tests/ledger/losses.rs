//! Faults that delete messages from the queue, and the operator whose repair brings them back.
//!
//! A repair would also hide a loss that no fault has caused. So the operator looks for those before each one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use test_support::sqs::Entry;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::checks::violation;
use crate::system::{QUEUE, System};

/// No successor reveals the loss of an account's last message. After this time, the operator learns of it
/// anyway, as from a scheduled comparison.
const COMPARISON_DELAY: Duration = Duration::from_secs(10);

/// After this wait, a fault counts as having had no effect.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The messages are known by their ids at the producer.
#[derive(Default)]
pub(crate) struct Losses {
    /// What the faults have deleted, and when.
    deleted: RefCell<BTreeMap<i64, Instant>>,
    /// What the operator has seen an account wait for.
    awaited: RefCell<BTreeSet<i64>>,
    /// What a receiver has deleted, although the inbox lacked it.
    dropped: RefCell<BTreeSet<i64>>,
    repairs: Cell<usize>,
}

impl Losses {
    fn note_deleted(&self, ids: &[i64]) {
        self.deleted.borrow_mut().extend(ids.iter().map(|id| (*id, Instant::now())));
    }

    /// Also prints the totals. The `refused` messages have failed within a run.
    pub(crate) fn violations(&self, refused: &BTreeSet<i64>) -> Vec<String> {
        let (deleted, awaited) = (self.deleted.borrow(), self.awaited.borrow());
        let repairs = self.repairs.get();
        println!(
            "{} messages deleted from the queue, {} seen awaited, {repairs} repairs",
            deleted.len(),
            awaited.len()
        );

        let in_vain: Vec<_> = awaited.iter().filter(|id| !deleted.contains_key(id) && !refused.contains(id)).collect();
        let dropped = Vec::from_iter(self.dropped.borrow().clone());
        let found = [violation("awaited without a loss", &in_vain), violation("lost without a fault", &dropped)];
        found.into_iter().flatten().collect()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    QueuePurged,
    SecondReader,
}

impl Loss {
    /// Returns `Some` if an account has waited for one of the deleted messages.
    pub(crate) async fn inject(self, system: &System, outage: Duration) -> Option<()> {
        let deleted = match self {
            Self::QueuePurged => purge(system, outage).await,
            Self::SecondReader => read_and_delete(system, outage).await,
        };

        let deadline = Instant::now() + EFFECT_TIMEOUT;
        while !deleted.is_empty() && Instant::now() < deadline {
            if deleted.iter().any(|id| system.losses.awaited.borrow().contains(id)) {
                return Some(());
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }
}

/// The receivers keep the queue almost empty, so it first builds up a backlog.
async fn purge(system: &System, outage: Duration) -> Vec<i64> {
    system.sqs.withhold(QUEUE);
    sleep(outage / 2).await;

    let purged = system.sqs.purge(QUEUE);
    system.losses.note_deleted(&purged);
    system.sqs.resume(QUEUE);
    purged
}

/// Competes with the receivers, as a forgotten consumer of the same queue does.
async fn read_and_delete(system: &System, outage: Duration) -> Vec<i64> {
    let (client, url) = (test_support::queue::client(&system.sqs.endpoint()).await, system.sqs.url(QUEUE));
    let poll = client.receive_message().queue_url(&url).max_number_of_messages(10).wait_time_seconds(1);
    let (start, mut deleted) = (Instant::now(), Vec::new());
    while start.elapsed() < if deleted.is_empty() { EFFECT_TIMEOUT } else { outage } {
        for message in poll.clone().message_attribute_names("All").send().await.unwrap().messages() {
            let id = message.message_attributes().unwrap()["outbox-id"].string_value().unwrap().parse().unwrap();
            system.losses.note_deleted(&[id]);
            deleted.push(id);

            let handle = message.receipt_handle().unwrap();
            client.delete_message().queue_url(&url).receipt_handle(handle).send().await.unwrap();
        }
    }
    deleted
}

/// Repairs the inbox whenever it is known to lack a message.
pub(crate) async fn repair(system: &System) -> Infallible {
    if !system.loses_messages() {
        std::future::pending::<()>().await;
    }

    // An interrupted repair leaves its holds, until it is repeated.
    let mut was_interrupted = false;
    loop {
        sleep(2 * POLL_INTERVAL).await;
        // What fails during a database outage is repeated in the next round.
        let Ok(lacks_messages) = inspect(system).await else { continue };
        if lacks_messages || was_interrupted {
            was_interrupted = !run_repair(system).await;
        }
    }
}

/// Records the waits and the unexplained losses. Returns whether an alert would ask for a repair.
async fn inspect(system: &System) -> sqlx::Result<bool> {
    let System { sqs, inbox, losses, .. } = system;
    // In the direction of delivery, so that a moving message is not taken for lost.
    let mut gone: BTreeSet<_> = sqs.accepted().iter().map(|accepted| accepted.outbox_id).collect();
    for id in sqs.kept(QUEUE).iter().map(Entry::outbox_id) {
        gone.remove(&id);
    }
    let lacking = "SELECT unnest($1::bigint[]) EXCEPT SELECT outbox_id FROM billing.outbox_received";
    let lacking: Vec<i64> = sqlx::query_scalar(lacking).bind(Vec::from_iter(gone)).fetch_all(&inbox.pool).await?;

    let awaited = "SELECT outbox_id FROM billing.outbox_absent JOIN billing.outbox_wait USING (aggregate_id)
                   WHERE state = 'awaited'";
    let awaited: Vec<i64> = sqlx::query_scalar(awaited).fetch_all(&inbox.pool).await?;
    losses.awaited.borrow_mut().extend(&awaited);

    let deleted = losses.deleted.borrow();
    losses.dropped.borrow_mut().extend(lacking.iter().filter(|id| !deleted.contains_key(id)));
    let is_overdue = |id| deleted.get(id).is_some_and(|at| at.elapsed() > COMPARISON_DELAY);

    // The sender alone must bring what has failed within a run.
    let refused = system.proxy.refused();
    let needs_repair = |id| deleted.contains_key(id) || !refused.contains(id);
    Ok(awaited.iter().any(needs_repair) || lacking.iter().any(is_overdue))
}

/// Returns whether it ran to its end. Its last comparison may find gates, or new losses.
async fn run_repair(system: &System) -> bool {
    // The queue has had no earlier consumer, and it can lose what was sent before the inbox first read it.
    let arguments =
        ["reconcile", "--repair", "--consumer-schema=billing", "--not-taken-over", "--reason=chaos", "--yes"];
    let mut command = Command::from(system.outbox.command(&arguments));
    let output = command.env("CONSUMER_DATABASE_URL", &system.inbox.url).kill_on_drop(true).output().await.unwrap();
    system.losses.repairs.update(|repairs| repairs + 1);

    let has_ended = matches!(output.status.code(), Some(0 | 1));
    if !has_ended {
        println!("the repair failed: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    }
    has_ended
}
