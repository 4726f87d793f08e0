//! Receive, store, delete.
//!
//! Polls and deletes are tasks. One loop starts them, stores, and retries whatever fails, so no
//! poll starts during a retry.
//!
//! Order needs no coordination. SQS hands out a group from its oldest undeleted message, and only
//! stored messages are deleted.
//!
//! At a stop, no further poll starts. [`LastPolls`] says how long the open ones are waited for.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::budget::MAX_BYTES;
use super::drain::Drain;
use super::last_polls::LastPolls;
use super::queue::{InboundQueue, ReceivedBatch};
use super::wait::{self, PollWait};
use crate::inbox::receiving::{InboundError, Pause, ReceiverError, STORE_STEP, committed};
use crate::inbox::{Received, is_inbox, receive, start_reading};
use crate::schema::pause;
use crate::store::{Store, StoreError};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// No further message joins a statement of this size. Connections keep buffers for their largest.
const STATEMENT_BYTES: usize = 1 << 20;
/// How long a stop may take, with its last polls, stores and deletes.
const GRACE: Duration = Duration::from_secs(5);

static NOT_DELETED: LogRateLimiter = LogRateLimiter::new();

/// The receipt handles, and the result of deleting them.
type Deletion = (Vec<String>, Result<Vec<String>, InboundError>);

struct PollResult {
    wait: Duration,
    elapsed: Duration,
    result: Result<ReceivedBatch, InboundError>,
}

pub(super) struct ReceivePipeline {
    store: Store,
    queue: Arc<InboundQueue>,
    visibility_timeout: Duration,
    pause: Pause,
    drain: Option<Drain>,
    wanted_polls: usize,
    wait: PollWait,
    last_polls: LastPolls,
    polls: JoinSet<PollResult>,
    unstored: VecDeque<ReceivedBatch>,
    deletes: JoinSet<Deletion>,
    total: Received,
}

impl ReceivePipeline {
    pub(super) fn new(
        store: Store,
        queue: Arc<InboundQueue>,
        visibility_timeout: Duration,
        pause: Pause,
        drain: Option<Drain>,
    ) -> Self {
        Self {
            store,
            queue,
            visibility_timeout,
            pause,
            drain,
            wanted_polls: 1,
            wait: PollWait::default(),
            last_polls: LastPolls::default(),
            polls: JoinSet::new(),
            unstored: VecDeque::new(),
            deletes: JoinSet::new(),
            total: Received::default(),
        }
    }

    pub(super) async fn run(mut self, stop: &CancellationToken) -> Result<Received, ReceiverError> {
        // Both limits count from the stop, even if a slow statement delays `finish`.
        let stopped_at = OnceLock::new();
        let working = async {
            self.receive(stop).await?;
            self.finish(*stopped_at.get_or_init(Instant::now)).await
        };
        let grace = async {
            stop.cancelled().await;
            sleep_until(*stopped_at.get_or_init(Instant::now) + GRACE).await;
        };

        tokio::select! {
            result = working => result?,
            () = grace => {}
        }
        Ok(self.total)
    }

    /// A receive hides messages from the queue's other readers, so a copy must not even poll.
    async fn begin(&mut self) -> Result<(), StoreError> {
        pause::admit(&self.store, None, &[self.queue.address()]).await?;
        start_reading(&self.store, self.queue.name()).await
    }

    async fn receive(&mut self, stop: &CancellationToken) -> Result<(), ReceiverError> {
        if matches!(is_inbox(&self.store).await, Ok(false)) {
            return Err(ReceiverError::NotAnInbox);
        }
        // An empty call shows that storing works, before any message is received.
        self.store(Vec::new()).await?;
        while let Err(error) = self.begin().await {
            if !self.pause.after_store(error).await? {
                return Ok(());
            }
        }
        self.pause.succeeded(STORE_STEP);

        while !stop.is_cancelled() {
            self.start_polls();
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Some(deletion) = self.deletes.join_next() => self.deleted(deletion?).await?,
                Some(first) = self.polls.join_next() => {
                    if self.polled(first?).await? {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn start_polls(&mut self) {
        let is_idle = self.wanted_polls == 1 && self.drain.is_none() && !self.pause.is_active();
        let (wait, timeout) = (if is_idle { self.wait.when_idle() } else { wait::SHORT }, self.visibility_timeout);
        while self.polls.len() < self.wanted_polls && self.deletes.len() < 2 * MAX_POLLS {
            let queue = Arc::clone(&self.queue);
            self.polls.spawn(async move {
                let start = Instant::now();
                let result = queue.receive(wait, timeout).await;
                PollResult { wait, elapsed: start.elapsed(), result }
            });
        }
    }

    /// Stores the messages of all responses that have arrived. Returns whether a drain is complete.
    async fn polled(&mut self, first: PollResult) -> Result<bool, ReceiverError> {
        let mut failure = self.accept_responses(first)?;
        let is_idle = self.unstored.is_empty() && self.polls.is_empty();

        // The next messages arrive while these are stored.
        if failure.is_none() && !self.unstored.is_empty() {
            self.start_polls();
        }
        self.store_all().await?;

        // Notices that storing fails before the next message does, also while SQS is down.
        if is_idle {
            self.store(Vec::new()).await?;
        }

        if is_idle && failure.is_none() {
            match self.is_drain_complete().await {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(error) => failure = Some(error),
            }
        }

        if let Some(error) = failure {
            self.wanted_polls = self.wanted_polls.div_ceil(2);
            self.pause.after("receive", error).await?;
        }
        Ok(false)
    }

    /// Accepts this response, and every other that has arrived. Returns the last failure among them.
    fn accept_responses(&mut self, first: PollResult) -> Result<Option<InboundError>, ReceiverError> {
        let mut failure = None;
        let mut next = Some(first);

        while let Some(PollResult { wait, elapsed, result }) = next {
            match result {
                Ok(batch) => self.accept(batch),
                Err(_) if self.wait.excuses(wait, elapsed) => {}
                Err(error) => failure = Some(error),
            }
            next = self.polls.try_join_next().transpose()?;
        }
        Ok(failure)
    }

    /// Asks SQS whether the queue is empty, if this is a drain.
    async fn is_drain_complete(&mut self) -> Result<bool, InboundError> {
        let Some(drain) = &mut self.drain else { return Ok(false) };

        let counts = self.queue.counts().await?;
        let is_complete = drain.is_complete(counts);
        if is_complete {
            self.total.delayed = counts.delayed;
        }
        Ok(is_complete)
    }

    fn accept(&mut self, batch: ReceivedBatch) {
        self.pause.succeeded("receive");
        self.wait.succeeded();
        self.wanted_polls = after(self.wanted_polls, &batch);
        if !batch.records.is_empty() {
            self.last_polls.note_arrival(Instant::now());
            self.unstored.push_back(batch);
        }
    }

    async fn store_all(&mut self) -> Result<(), ReceiverError> {
        while !self.unstored.is_empty() {
            let (mut batches, mut bytes) = (Vec::new(), 0);
            while bytes < STATEMENT_BYTES
                && let Some(batch) = self.unstored.pop_front()
            {
                bytes += batch.bytes();
                batches.push(batch);
            }
            self.store(batches).await?;
        }
        Ok(())
    }

    /// Commits the messages in order, then starts to delete them. Without any, it tests storing.
    async fn store(&mut self, batches: Vec<ReceivedBatch>) -> Result<(), ReceiverError> {
        let mut records: VecDeque<_> = batches.iter().flat_map(|batch| &batch.records).map(String::as_str).collect();

        loop {
            let (mut statement, mut bytes) = (Vec::new(), 0);
            while bytes < STATEMENT_BYTES
                && let Some(record) = records.pop_front()
            {
                bytes += record.len();
                statement.push(record);
            }
            let statement = format!("[{}]", statement.join(","));

            // P10: once a statement is given up, the rest would overtake its messages.
            if !commit(&self.store, &statement, &mut self.pause, &mut self.total).await? {
                return Ok(());
            }
            if records.is_empty() {
                break;
            }
        }

        for ReceivedBatch { receipt_handles, .. } in batches {
            let queue = Arc::clone(&self.queue);
            self.deletes.spawn(async move {
                let result = queue.delete(&receipt_handles).await;
                (receipt_handles, result)
            });
        }
        Ok(())
    }

    async fn deleted(&mut self, (receipt_handles, mut result): Deletion) -> Result<(), ReceiverError> {
        let codes = loop {
            let error = match result {
                Ok(codes) => break codes,
                Err(error) => error,
            };
            if !self.pause.after("delete", error).await? {
                return Ok(());
            }
            result = self.queue.delete(&receipt_handles).await;
        };
        self.pause.succeeded("delete");
        if let Some(code) = codes.first() {
            metrics::receive_failed("delete");
            repeated!(
                NOT_DELETED,
                warn,
                messages = codes.len(),
                code,
                "stored messages were not deleted from the queue"
            );
        }
        Ok(())
    }

    /// Stores what the open polls still return, as each responds, and then waits for the deletes.
    async fn finish(&mut self, stopped_at: Instant) -> Result<(), ReceiverError> {
        let deadline = self.last_polls.deadline(stopped_at);
        while let Ok(Some(first)) = timeout_at(deadline, self.polls.join_next()).await {
            let _not_retried = self.accept_responses(first?)?;
            self.store_all().await?;
        }
        self.polls.abort_all();

        while let Some(deletion) = self.deletes.join_next().await {
            self.deleted(deletion?).await?;
        }
        Ok(())
    }
}

/// Retries until the records are committed. Returns false if the receiver stops first.
async fn commit(store: &Store, records: &str, pause: &mut Pause, total: &mut Received) -> Result<bool, ReceiverError> {
    let received = loop {
        let error = match receive(store, records).await {
            Ok(received) => break received,
            Err(error) => error,
        };
        if !pause.after_store(error).await? {
            return Ok(false);
        }
    };
    pause.succeeded(STORE_STEP);
    committed(store, total, received);
    Ok(true)
}

pub(super) const MAX_POLLS: usize = 32;

/// The number of polls after this response. A backlog doubles it with each round trip.
pub(super) fn after(polls: usize, batch: &ReceivedBatch) -> usize {
    let wanted = match batch.records.len() {
        0 => polls / 2,
        _ if batch.is_full() => polls + 1,
        // The second waits for a message while the first returns one.
        _ => polls.saturating_sub(1).max(2),
    };
    // Further responses of this size would only wait for memory.
    wanted.min(MAX_BYTES / batch.bytes().max(1)).clamp(1, MAX_POLLS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(polls: usize, messages: usize, bytes: usize) -> usize {
        let batch = ReceivedBatch { records: vec!["x".repeat(bytes); messages], ..ReceivedBatch::default() };
        (0..MAX_POLLS).fold(polls, |polls, _| after(polls, &batch))
    }

    #[test]
    fn polls_follow_the_backlog() {
        assert_eq!([settled(1, 10, 1), settled(MAX_POLLS, 3, 1), settled(MAX_POLLS, 0, 1)], [MAX_POLLS, 2, 1]);
    }

    #[test]
    fn large_messages_limit_the_polls() {
        assert_eq!(settled(1, 10, 1 << 20), 2);
    }
}
