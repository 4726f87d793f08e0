//! Claim: takes due messages under a lease, each aggregate's oldest first.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::Value;

use self::scan::Scan;
use crate::message::{Message, MessageId};
use crate::store::{Position, Session, Store, StoreError, TypeSet};

mod scan;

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

impl Store {
    /// One [`Session::claim`] on any connection of the pool.
    ///
    /// # Errors
    /// As [`Session::claim`].
    #[doc(hidden)]
    pub async fn claim(&self, request: &ClaimRequest) -> Result<Claim, StoreError> {
        self.session().claim(request).await
    }
}

impl Window {
    /// Nothing was scanned yet.
    fn before(look: &Look, front: Position) -> Self {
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

impl Session {
    /// Takes up to `batch_size` rows: `lease_version` and `attempts` + 1.
    ///
    /// Only heads of aggregates and the rows right behind them (P2). Waits for no lock. Read the monotonic clock
    /// *before* calling: the lease begins at the database while the reply is still on its way (P6).
    ///
    /// # Errors
    /// A statement failed. Rows may be claimed all the same, if only the reply was lost; their lease runs out.
    pub async fn claim(&mut self, request: &ClaimRequest) -> Result<Claim, StoreError> {
        Ok(self.claim_lanes(request, &TypeSet::default(), &TypeSet::default()).await?.0)
    }

    /// Also returns the heads that have a due message behind them, whose lanes may be extended.
    ///
    /// The types `handlers` go to handlers. Of those in `untried_first`, untried messages go first.
    pub(crate) async fn claim_lanes(
        &mut self,
        request: &ClaimRequest,
        handlers: &TypeSet,
        untried_first: &TypeSet,
    ) -> Result<(Claim, HashSet<MessageId>), StoreError> {
        let mut connection = self.connection("claim").await?;
        let mut scan = Scan::new(self, &mut connection, request);
        let window = scan.all(handlers, untried_first).await?;
        let (mut messages, continued) = (scan.messages, scan.continued);
        // each statement answers in this order, but there may have been several
        messages.sort_by(|one, other| (&one.aggregate_id, one.id).cmp(&(&other.aggregate_id, other.id)));
        self.keep(connection);
        self.add_revisions(&mut messages, handlers).await?;
        Ok((Claim { messages, window }, continued))
    }
}
