//! Claim: takes due messages under a lease, each aggregate's oldest first.

use std::time::Duration;

use serde_json::Value;

use crate::message::Message;
use crate::store::Position;

/// What a claim asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRequest {
    /// Name of this dispatcher, for people.
    pub owner: String,
    /// How long the rows are this dispatcher's.
    pub lease: Duration,
    /// A row whose lease ran out is taken over only while it has spent fewer attempts than this.
    pub max_attempts: u32,
    /// Most rows to take.
    pub batch_size: u32,
    /// Most bytes of payload and headers to take; a row that is larger by itself is taken alone.
    pub batch_bytes: u32,
    /// Most rows of one aggregate to take.
    pub run_length: u32,
    /// Rows behind heads are taken only as long as all that is taken stays within this many rows.
    pub fill_up_to: u32,
    /// Which due rows to scan: the cost of a claim that finds little.
    pub look: Look,
    /// No head of these aggregate types is taken: their destination is down.
    pub except: Vec<String>,
    /// Which queue each aggregate type goes to, so that nothing is taken for a queue that an operator holds.
    pub queues: Vec<QueueOf>,
}

impl ClaimRequest {
    /// The queue of each aggregate type, as claim.sql expects it.
    pub(super) fn routes(&self) -> Value {
        let queues =
            self.queues.iter().map(|of| (of.aggregate_type.clone().unwrap_or_default(), of.queue.clone().into()));
        queues.chain(self.except.iter().map(|aggregate_type| (aggregate_type.clone(), Value::Null))).collect()
    }
}

/// The queue of an aggregate type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueOf {
    /// `None`: every aggregate type.
    pub aggregate_type: Option<String>,
    /// Name of the queue, as metrics name it.
    pub queue: String,
}

/// Which due rows a claim scans: some of the backlog, from a position up to the tail, and some at the tail, where rows
/// become due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Look {
    /// Whether to search for leases that ran out, too.
    pub takes_over: bool,
    /// Where to begin: the position an earlier claim reached. `None`: at the front.
    pub from: Option<Position>,
    /// Most rows to scan from there on. What they reach beyond the tail counts as the tail's.
    pub window: u32,
    /// Rows to step over there first, because others are at them. Where fewer than a window are left behind them, the
    /// position stays.
    pub skip: u32,
    /// The tail that an earlier claim reported. `None`: `from` is at the tail; or, at the front, the tail is where the due rows
    /// end just now.
    pub tail: Option<Position>,
    /// Most rows to scan from the tail on.
    pub tail_window: u32,
    /// Rows to step over there first. Where fewer than a window are left behind them, the tail stays.
    pub tail_skip: u32,
}

impl Look {
    /// At up to `rows` rows from the front on, at as many from the tail on, and at leases that ran out.
    #[must_use]
    pub const fn from_the_front(rows: u32) -> Self {
        Self { takes_over: true, from: None, window: rows, skip: 0, tail: None, tail_window: rows, tail_skip: 0 }
    }

    /// At up to `rows` rows from where an earlier claim ended, and at as many from the tail on.
    #[must_use]
    pub const fn after(earlier: &Window, rows: u32) -> Self {
        Self { takes_over: false, from: Some(earlier.reached), tail: Some(earlier.tail), ..Self::from_the_front(rows) }
    }
}

/// What a claim took, and what it saw.
#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    /// The rows taken, in (aggregate id, id) order.
    pub messages: Vec<Message>,
    /// What the window was like.
    pub window: Window,
}

/// The due rows that a claim scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Where the next claim continues; the tail, once the backlog has been scanned.
    pub reached: Position,
    /// The tail. Where it is the end of the due rows, 0.2 s ago: rows of that time may still be about to commit.
    pub tail: Position,
    /// No due row is left to scan, neither on the way to the tail nor after it.
    pub ended: bool,
    /// Aggregates seen.
    pub aggregates: u32,
    /// Rows seen and left for good: they wait behind others, or somebody else has them locked.
    pub waiting: u32,
    /// Of these, rows of aggregate types that were not to be taken.
    pub excepted: u32,
    /// Heads in the backlog's window that somebody else took or had locked just then. Zero if the batch was filled.
    pub lost_of_backlog: u32,
    /// The same at the tail.
    pub lost_of_tail: u32,
    /// Heads whose lease had run out. The rows behind them may have been somebody's, too: each is a head once the one before it is done.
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
