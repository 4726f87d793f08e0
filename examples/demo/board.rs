//! What everybody in the demo knows of each other: counts, states, the time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::journal::Entry;
use crate::lifecycle::LIFECYCLE;
use crate::progress::{Screen, Standing};
use crate::tracker::{Arrival, Delivery, Tracker};

/// Distinct messages received.
#[derive(Clone, Copy, Default)]
pub(crate) struct Delivered {
    pub(crate) orders: u64,
    pub(crate) credits: u64,
}

impl Delivered {
    pub(crate) const fn total(self) -> u64 {
        self.orders + self.credits
    }
}

pub(crate) struct Board {
    pub(crate) orders: u64,
    /// The order that carries the event SQS refuses.
    pub(crate) poison: u64,
    /// The order that carries the event the consumer rejects.
    pub(crate) rejected: u64,
    /// The order that carries the event during which a consumer is killed.
    pub(crate) stalled: u64,
    pub(crate) committed: AtomicU64,
    pub(crate) rolled_back: AtomicU64,
    start: Instant,
    tracker: Mutex<Tracker>,
    entries: Mutex<Vec<Entry>>,
    delivered: watch::Sender<Delivered>,
    states: Mutex<BTreeMap<String, String>>,
    screen: Screen,
}

impl Board {
    pub(crate) fn new(orders: u64) -> Self {
        Self {
            orders,
            poison: orders / 10,
            rejected: orders / 5,
            stalled: orders * 2 / 5,
            committed: AtomicU64::new(0),
            rolled_back: AtomicU64::new(0),
            start: Instant::now(),
            tracker: Mutex::default(),
            entries: Mutex::default(),
            delivered: watch::Sender::default(),
            states: Mutex::default(),
            screen: Screen::new(orders),
        }
    }

    /// The messages that the lifecycles make: five an order, and one credit to the merchant.
    pub(crate) const fn expected(&self) -> u64 {
        self.orders * (LIFECYCLE.len() as u64 + 1)
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn tracker(&self) -> MutexGuard<'_, Tracker> {
        self.tracker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes an entry that has just been committed.
    pub(crate) fn record(&self, entry: Entry) {
        let delivery = Delivery { id: entry.message_id, aggregate: entry.aggregate_id.clone(), seq: entry.seq };
        if self.tracker().record(&delivery) == Arrival::Duplicate {
            return;
        }

        self.entries().push(Entry { booked_us: self.elapsed().as_micros() as u64, ..entry });
        self.delivered.send_modify(|delivered| {
            let order = delivery.aggregate.starts_with("order-");
            let count = if order { &mut delivered.orders } else { &mut delivered.credits };
            *count += 1;
        });
    }

    /// The first entry of each message, in the order of their commits.
    pub(crate) fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn delivered(&self) -> Delivered {
        *self.delivered.borrow()
    }

    /// Waits until `reached` holds; asked after each message that was received for the first time.
    pub(crate) async fn until(&self, reached: impl Fn(&Self, Delivered) -> bool) {
        // The sender lives as long as this board, so the wait cannot fail.
        let _ = self.delivered.subscribe().wait_for(|delivered| reached(self, *delivered)).await;
    }

    /// Says what somebody is doing, until the next word of the same one.
    pub(crate) fn state(&self, who: &str, what: impl Into<String>) {
        self.states.lock().unwrap_or_else(PoisonError::into_inner).insert(who.to_owned(), what.into());
    }

    /// Who does what.
    pub(crate) fn states(&self) -> String {
        let states = self.states.lock().unwrap_or_else(PoisonError::into_inner);
        states.iter().map(|(who, what)| format!("{who} {what}")).collect::<Vec<_>>().join(", ")
    }

    /// Everything in one line.
    pub(crate) fn line(&self) -> String {
        let Delivered { orders, credits } = self.delivered();
        let committed = self.committed.load(Ordering::Relaxed);
        let expected = self.expected();
        format!(
            "{committed}/{expected} committed, {orders} order events and {credits} credits delivered; {}",
            self.states()
        )
    }

    /// Prints above the progress bars, with the time.
    pub(crate) fn say(&self, text: &str) {
        self.screen.say(&format!("{:6.1} s  {text}", self.elapsed().as_secs_f64()));
    }

    /// Shows the progress for as long as it is polled.
    pub(crate) async fn show(&self) {
        self.screen.follow(|| self.standing()).await;
    }

    fn standing(&self) -> Standing {
        let Delivered { orders, credits } = self.delivered();
        Standing { committed: self.committed.load(Ordering::Relaxed), orders, credits, states: self.states() }
    }

    /// Takes the bars off the screen.
    pub(crate) fn close(&self) {
        self.screen.close();
    }
}
