//! Backpressure: the rows and bytes that a dispatcher may hold, from a claim until its finalize.
//!
//! The capacity is three batches of rows and two batches of bytes. With two batches of rows, claims and
//! finalizes would alternate instead of overlapping. An event type with a destination of its own has its own
//! rows beside those.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ::metrics::Gauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::message::Message;
use crate::model::server::ServerStart;
use crate::telemetry::metrics;

/// Bytes are counted in units of this many, so that a semaphore can count them.
const UNIT: u32 = 1024;

/// One batch for each stage. With two, claims and finalizes of 20 busy aggregates take turns.
const BATCHES: u32 = 3;

/// The limit of the rule `outbox_size_bounded`. Every claim has room for one such row.
const LARGEST_ROW: u32 = 4 << 20;

/// How long a claim waits for half a batch of capacity: a tiny claim costs as much as a full one.
const ROOM_WAIT: Duration = Duration::from_millis(10);

/// Rows per claim without a backlog. A new message waits for the claim in progress, so that is short.
pub(super) const SMALL_CLAIM: u32 = 100;

/// What the publish stage reports to the claimer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PublishLoad {
    /// Lanes that wait for a request.
    pub(super) waiting: usize,
    /// The most messages of one lane that a request to a broker has had room for; 0 before the first.
    pub(super) group_batching: usize,
    /// How long a lane of the fastest destination needs for a message; `None` before the first response.
    pub(super) per_message: Option<Duration>,
    /// The shortest time for which a destination lets new messages gather.
    pub(super) gather: Option<Duration>,
}

/// Three batches of rows. Two batches of bytes, plus the largest row, so that any row fits while
/// less than two batches are held.
#[derive(Debug)]
pub(super) struct Capacity {
    rows: Arc<Semaphore>,
    units: Arc<Semaphore>,
    batch_rows: u32,
    /// The current size of a claim, at most a batch.
    claim_rows: u32,
    batch_units: u32,
    claimed: ClaimedCount,
}

/// How many rows are held. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct ClaimedCount(Arc<AtomicUsize>);

impl ClaimedCount {
    pub(super) fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// Room for one claim.
#[derive(Debug)]
pub(super) struct ReservedCapacity {
    rows: OwnedSemaphorePermit,
    units: OwnedSemaphorePermit,
    batch_units: u32,
    fill_up_to: u32,
    claimed: ClaimedCount,
}

/// One row's capacity, which is freed on drop.
#[derive(Debug)]
pub(super) struct CapacityPermit {
    row: Option<OwnedSemaphorePermit>,
    units: Option<OwnedSemaphorePermit>,
    claimed: ClaimedCount,
    gauge: Gauge,
    pub(super) urgency: WriteUrgency,
    /// The server on which its lane was claimed.
    pub(super) server: ServerStart,
}

/// What waits for a message's success to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteUrgency {
    /// The message may have a successor that could be sent at once.
    Successor,
    /// Its successor would have to queue behind other lanes.
    Backlog,
    /// When it was claimed, it had no successor, and there was no backlog.
    None,
}

/// A claimed message and its share of what this dispatcher may hold.
#[derive(Debug)]
pub(super) struct ClaimedMessage {
    pub(super) message: Message,
    /// Freed when the row has left `processing`, or was given up.
    pub(super) permit: CapacityPermit,
}

impl Capacity {
    pub(super) fn new(batch_rows: u32, batch_bytes: u32) -> Self {
        let batch_units = batch_bytes.div_ceil(UNIT).max(1);
        Self {
            rows: Arc::new(Semaphore::new((BATCHES * batch_rows) as usize)),
            units: Arc::new(Semaphore::new((2 * batch_units + LARGEST_ROW / UNIT) as usize)),
            batch_rows,
            claim_rows: batch_rows.min(SMALL_CLAIM),
            batch_units,
            claimed: ClaimedCount::default(),
        }
    }

    /// More than all of these rows, so that a channel between the stages fills up only with an event type's own.
    pub(super) const fn channel_size(&self) -> usize {
        ((BATCHES + 1) * self.batch_rows) as usize
    }

    pub(super) fn claimed_count(&self) -> ClaimedCount {
        self.claimed.clone()
    }

    pub(super) const fn claim_rows(&self) -> u32 {
        self.claim_rows
    }

    /// Claims grow while there is a backlog and the destinations keep up, and shrink otherwise.
    pub(super) fn adapt(&mut self, was_filled: bool, load: PublishLoad) {
        let grows = was_filled && load.waiting < self.claim_rows as usize;
        let rows = if grows { self.claim_rows * 2 } else { self.claim_rows * 3 / 4 };
        self.claim_rows = rows.max(SMALL_CLAIM).min(self.batch_rows);
    }

    /// Whether further rows would only wait, while their lease runs and other dispatchers cannot take them.
    pub(super) fn is_saturated(&self, load: PublishLoad) -> bool {
        load.waiting >= self.batch_rows.max(BATCHES * SMALL_CLAIM) as usize
    }

    /// Room for at least one row, however large, and at most a batch.
    pub(super) async fn reserve(&self) -> ReservedCapacity {
        let mut rows = acquire(&self.rows, 1).await;
        let gathered = tokio::time::timeout(ROOM_WAIT, acquire(&self.rows, (self.claim_rows / 2).saturating_sub(1)));
        if let Ok(more) = gathered.await {
            rows.merge(more);
        }
        extend(&mut rows, &self.rows, self.claim_rows);
        let mut units = acquire(&self.units, LARGEST_ROW / UNIT).await;
        extend(&mut units, &self.units, self.batch_units);
        let claimed = (BATCHES * self.batch_rows) as usize - self.rows.available_permits() - rows.num_permits();
        let fill_up_to = ((BATCHES - 1) * self.batch_rows).saturating_sub(claimed as u32);
        ReservedCapacity { rows, units, batch_units: self.batch_units, fill_up_to, claimed: self.claimed_count() }
    }

    /// Whether nothing is held outside of this room.
    pub(super) fn is_all_in(&self, room: &ReservedCapacity) -> bool {
        self.rows.available_permits() + room.rows.num_permits() == (BATCHES * self.batch_rows) as usize
    }
}

impl ReservedCapacity {
    pub(super) fn rows(&self) -> u32 {
        self.rows.num_permits() as u32
    }

    /// Successors may fill two batches. The third is reserved for heads, so that a few long lanes
    /// cannot starve other aggregates.
    pub(super) fn fill_up_to(&self) -> u32 {
        self.fill_up_to
    }

    pub(super) fn bytes(&self) -> u32 {
        // A single row may be larger; `LARGEST_ROW` covers it.
        self.batch_units.min(self.units.num_permits() as u32).saturating_mul(UNIT)
    }

    /// Gives each message its permit, and frees the rest.
    pub(super) fn assign_to(mut self, messages: Vec<Message>, server: ServerStart) -> Vec<ClaimedMessage> {
        let gauge = metrics::held(messages.len());
        self.claimed.0.fetch_add(messages.len(), Ordering::Relaxed);
        messages
            .into_iter()
            .map(|message| {
                // Sizes are rounded up, so the last rows of a full claim may get a unit too few.
                let units = message.size_bytes().div_ceil(UNIT as usize).min(self.units.num_permits());
                let claimed = self.claimed.clone();
                let gauge = gauge.clone();
                let row = self.rows.split(1);
                let units = self.units.split(units);
                ClaimedMessage {
                    message,
                    permit: CapacityPermit { row, units, claimed, gauge, urgency: WriteUrgency::Successor, server },
                }
            })
            .collect()
    }
}

impl CapacityPermit {
    /// Gives the row and its bytes back to the dispatcher, if one of these rows is free to take their place.
    pub(super) fn exchange_for(&mut self, rows: &Arc<Semaphore>) {
        if let Ok(row) = Arc::clone(rows).try_acquire_owned() {
            self.row = Some(row);
            self.units = None;
        }
    }
}

impl Drop for CapacityPermit {
    fn drop(&mut self) {
        self.claimed.0.fetch_sub(1, Ordering::Relaxed);
        self.gauge.decrement(1.0);
    }
}

#[cfg(test)]
impl CapacityPermit {
    pub(super) fn none() -> Self {
        Self {
            row: None,
            units: None,
            claimed: ClaimedCount(Arc::new(AtomicUsize::new(1))),
            gauge: Gauge::noop(),
            urgency: WriteUrgency::Successor,
            server: ServerStart::UNIX_EPOCH,
        }
    }
}

/// Waits for `count` permits.
async fn acquire(semaphore: &Arc<Semaphore>, count: u32) -> OwnedSemaphorePermit {
    Arc::clone(semaphore).acquire_many_owned(count).await.expect("the semaphore is never closed")
}

/// Adds what is free, up to `most` in all.
fn extend(permits: &mut OwnedSemaphorePermit, semaphore: &Arc<Semaphore>, most: u32) {
    let room = (most as usize).saturating_sub(permits.num_permits());
    let free = semaphore.available_permits().min(room) as u32;
    // the claimer is the only one who takes any, so what is free stays free
    if let Ok(more) = Arc::clone(semaphore).try_acquire_many_owned(free) {
        permits.merge(more);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::message::MessageId;

    pub(in crate::dispatcher) fn claimed_message(aggregate_id: &str, id: MessageId) -> ClaimedMessage {
        ClaimedMessage {
            message: Message {
                id,
                lease_version: 1,
                attempts: 1,
                aggregate_type: "order".into(),
                aggregate_id: aggregate_id.into(),
                event_type: "OrderPlaced".into(),
                payload: "{}".into(),
                headers_json: "{}".into(),
                first_tried: None,
                created_at: chrono::DateTime::UNIX_EPOCH,
                age: Duration::ZERO,
                ..Message::default()
            },
            permit: CapacityPermit::none(),
        }
    }

    fn message(bytes: usize) -> Message {
        Message { payload: "x".repeat(bytes - 2), ..claimed_message("a", 1).message }
    }

    #[tokio::test]
    async fn a_fourth_batch_waits_for_capacity() {
        let capacity = Capacity::new(4, 1 << 20);
        let messages = |count| (0..count).map(|_| message(10)).collect::<Vec<_>>();
        let first = capacity.reserve().await;
        assert_eq!((first.rows(), capacity.is_all_in(&first)), (4, true));
        assert_eq!(first.fill_up_to(), 8);
        let claimed = first.assign_to(messages(3), ServerStart::UNIX_EPOCH);
        let second = capacity.reserve().await;
        assert_eq!(second.fill_up_to(), 5);
        assert_eq!(
            (second.rows(), capacity.is_all_in(&second)),
            (4, false),
            "the row that was not found is free again"
        );
        let second = second.assign_to(messages(4), ServerStart::UNIX_EPOCH);
        let third = capacity.reserve().await;
        assert_eq!((third.rows(), third.fill_up_to()), (4, 1), "the last batch is for heads");
        let mut third = third.assign_to(messages(4), ServerStart::UNIX_EPOCH);
        let fourth = capacity.reserve().await;
        assert_eq!((fourth.rows(), fourth.fill_up_to()), (1, 0));
        let fourth = fourth.assign_to(messages(1), ServerStart::UNIX_EPOCH);
        third.pop();
        assert_eq!(capacity.reserve().await.rows(), 1);
        drop((claimed, second, third, fourth));
        assert_eq!(capacity.reserve().await.rows(), 4);
    }

    #[test]
    fn claims_grow_only_with_a_flowing_backlog() {
        let mut capacity = Capacity::new(500, 1 << 20);
        let sizes = [(false, 0), (true, 0), (true, 0), (true, 0), (true, 500), (false, 0)].map(|(filled, waiting)| {
            capacity.adapt(filled, PublishLoad { waiting, ..PublishLoad::default() });
            capacity.claim_rows()
        });
        assert_eq!(sizes, [100, 200, 400, 500, 375, 281]);
    }

    #[tokio::test]
    async fn the_largest_row_always_fits() {
        let capacity = Capacity::new(100, 8 << 20);
        let first = capacity.reserve().await;
        assert_eq!(first.bytes(), 8 << 20);
        let claimed = first.assign_to((0..8).map(|_| message(1 << 20)).collect(), ServerStart::UNIX_EPOCH);
        let second = capacity.reserve().await;
        assert_eq!(second.bytes(), 8 << 20);
        let more = second.assign_to((0..8).map(|_| message(1 << 20)).collect(), ServerStart::UNIX_EPOCH);
        let third = capacity.reserve().await;
        assert_eq!(third.bytes(), 4 << 20);
        drop((claimed, more, third));
        assert!(capacity.is_all_in(&capacity.reserve().await));
    }

    #[tokio::test]
    async fn an_oversized_row_delays_the_next_claim() {
        let capacity = Capacity::new(10, 1 << 20);
        let first = capacity.reserve().await;
        assert_eq!(first.bytes(), 1 << 20);
        let claimed = first.assign_to(vec![message(1 << 20)], ServerStart::UNIX_EPOCH);
        let large = capacity.reserve().await.assign_to(vec![message(4 << 20)], ServerStart::UNIX_EPOCH);
        let waits = tokio::time::timeout(Duration::from_millis(30), capacity.reserve());
        assert!(waits.await.is_err(), "more than two batches are held");
        drop(large);
        assert_eq!(capacity.reserve().await.bytes(), 1 << 20);
        drop(claimed);
    }
}
