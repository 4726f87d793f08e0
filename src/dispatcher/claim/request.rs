//! What a claim asks for, and what it returns.

use std::time::Duration;

use serde_json::Value;

use crate::message::{Message, MessageId};
use crate::store::Position;

/// What a claim asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRequest {
    /// The lease owner.
    pub owner: String,
    /// The duration of the lease.
    pub lease: Duration,
    /// An expired lease is taken over only with fewer attempts than this.
    pub max_attempts: u32,
    /// Maximum rows.
    pub batch_size: u32,
    /// Maximum bytes of payload and headers. A larger row is claimed alone.
    pub batch_bytes: u32,
    /// Maximum rows per aggregate.
    pub run_length: u32,
    /// Rows behind heads are added only up to this total.
    pub fill_up_to: u32,
    /// Which due rows to scan.
    pub look: Look,
    /// Aggregate types to exclude. An event type with a destination of its own needs its own name here.
    pub except: Vec<String>,
    /// The destination of each aggregate type, to which holds apply.
    pub queues: Vec<QueueOf>,
}

impl ClaimRequest {
    /// The queue of each aggregate type, as claim.sql expects it.
    pub(super) fn routes(&self) -> Value {
        routes_as_json(&self.queues, &self.except)
    }
}

/// The parameter `routes` of rules.sql. The types in `except` have no queue for now.
pub(in crate::dispatcher) fn routes_as_json(queues: &[QueueOf], except: &[String]) -> Value {
    let queues = queues.iter().map(|of| (of.aggregate_type.clone().unwrap_or_default(), of.queue.clone().into()));
    queues.chain(except.iter().map(|aggregate_type| (aggregate_type.clone(), Value::Null))).collect()
}

/// The queue of an aggregate type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueOf {
    /// `None`: every aggregate type. It can also be the name of one event type within one.
    pub aggregate_type: Option<String>,
    /// The destination's label.
    pub queue: String,
}

/// The due rows that a claim scans: a window of the backlog, and one at the tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Look {
    /// Whether to search for expired leases too.
    pub takes_over: bool,
    /// Where to begin: the position an earlier claim reached. `None`: at the front.
    pub from: Option<Position>,
    /// Maximum rows to scan from there. The window may reach beyond the tail.
    pub window: u32,
    /// Contended rows to skip first. If less than a window follows them, the position stays.
    pub skip: u32,
    /// The tail of an earlier claim. `None` means `from` or, at the front, the end of the due rows.
    pub tail: Option<Position>,
    /// Maximum rows to scan from the tail.
    pub tail_window: u32,
    /// Like `skip`, at the tail.
    pub tail_skip: u32,
}

impl Look {
    /// Scans `rows` at the front and at the tail, and expired leases.
    #[must_use]
    pub const fn from_the_front(rows: u32) -> Self {
        Self { takes_over: true, from: None, window: rows, skip: 0, tail: None, tail_window: rows, tail_skip: 0 }
    }

    /// Scans `rows` after an earlier claim, and at the tail.
    #[must_use]
    pub const fn after(earlier: &Window, rows: u32) -> Self {
        Self { takes_over: false, from: Some(earlier.reached), tail: Some(earlier.tail), ..Self::from_the_front(rows) }
    }
}

/// The result of a claim.
#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    /// The rows taken, in (aggregate id, id) order.
    pub messages: Vec<Message>,
    /// What was scanned.
    pub window: Window,
}

/// The due rows that a claim scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Where the next claim continues; the tail, once the backlog has been scanned.
    pub reached: Position,
    /// The new tail. At the end of the due rows it is 0.2 s ago, since such rows may still commit.
    pub tail: Position,
    /// All due rows have been scanned.
    pub ended: bool,
    /// Aggregates seen.
    pub aggregates: u32,
    /// Scanned rows that are blocked or locked.
    pub waiting: u32,
    /// Of these, the rows of excluded types.
    pub excepted: u32,
    /// Heads of the backlog that were lost to other dispatchers. Zero if the batch filled.
    pub lost_of_backlog: u32,
    /// The same at the tail.
    pub lost_of_tail: u32,
    /// Heads that were taken over. Their successors may have expired leases too.
    pub expired: u32,
}

impl Window {
    /// Nothing was scanned yet.
    pub(super) fn before(look: &Look, front: Position) -> Self {
        let from = look.from.unwrap_or(front);
        Self {
            reached: from,
            tail: look.tail.unwrap_or(from),
            ended: false,
            aggregates: 0,
            waiting: 0,
            excepted: 0,
            lost_of_backlog: 0,
            lost_of_tail: 0,
            expired: 0,
        }
    }
}

/// A request for more messages of one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extension {
    /// The lane's last message.
    pub after: MessageId,
    /// The owner of the claim that started the lane. No other claim's owner may start with it.
    pub owner: String,
    /// Maximum rows to claim.
    pub rows: u32,
}
