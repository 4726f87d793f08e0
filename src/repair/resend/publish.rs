//! `resend missing`: publishes the originals to one queue.
//!
//! A pass moves a window of lanes over the aggregates. Each round sends the head of every lane, and
//! records the results before the next round (P2). A lane leaves the window when it is finished, has
//! failed, or has to wait for the deduplication window. In the last case, another pass follows.
//!
//! A new deduplication id would avoid that wait, but would change the message's identity, since
//! consumers read the source from it.
//!
//! The messages of a moved aggregate are marked, and an inbox compares only those across sources.
//! Comparing all would gate two outboxes that write about one aggregate independently. Comparing only
//! with the named shard would miss a second move.

use std::time::Duration;

use chrono::{DateTime, Utc};
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::error::ResendError;
use super::items;
use super::items::Item;
use super::records::Resend;
use super::run::{LISTED, Problem, Report, Run, Wait};
use crate::message::{MOVED_TO_HEADER, Message};
use crate::model::backoff::Backoff;
use crate::model::outcome::Outcome;
use crate::publisher::link::Linker;
use crate::publisher::{Destination, Publisher};
use crate::transport::client::Clients;

const MAX_LANES: usize = 100;
const HOLDS_PER_STATEMENT: usize = 1_000;
/// For failures of the message itself. An outage spends none (P7).
const MAX_ATTEMPTS: u32 = 5;
const BACKOFF: Backoff = Backoff { base: Duration::from_millis(100), cap: Duration::from_secs(10) };
/// For a publisher without a timeout of its own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_PAUSE_BETWEEN_PASSES: Duration = Duration::from_secs(1);

struct Lane {
    head: Item,
    attempts: u32,
}

#[derive(Default)]
struct Pass {
    lanes: Vec<Lane>,
    failures: Vec<Problem>,
    /// When the first waiting lane can continue, by the database's clock and by ours.
    due: Option<(DateTime<Utc>, Instant)>,
    /// Consecutive rounds with a failure and no progress.
    failed_rounds: u32,
}

impl Pass {
    fn extend(&mut self, heads: Vec<Item>) {
        self.lanes.extend(heads.into_iter().map(|head| Lane { head, attempts: 0 }));
    }

    fn postpone(&mut self, until: DateTime<Utc>, now: DateTime<Utc>) {
        if self.due.is_none_or(|(earliest, _)| until < earliest) {
            self.due = Some((until, Instant::now() + (until - now).to_std().unwrap_or_default()));
        }
    }

    /// Keeps the lane and returns why it waits, or drops it if no attempts remain.
    fn fail(&mut self, Lane { head, attempts }: Lane, outcome: Outcome) -> Option<Wait> {
        let (attempts, cause) = match outcome {
            Outcome::Unavailable { error, .. } | Outcome::TimedOut { error } => (attempts, error),
            Outcome::Permanent { error } => (MAX_ATTEMPTS, error),
            Outcome::Backoff { error } | Outcome::Unclassified { error } => (attempts + 1, error),
            other => (attempts + 1, other.class().into()),
        };
        let cause = cause.to_string();
        if attempts < MAX_ATTEMPTS {
            self.lanes.push(Lane { head, attempts });
            return Some(Wait::Outage(cause));
        }
        if self.failures.len() < LISTED {
            self.failures.push(Problem { id: head.id, aggregate_id: head.aggregate_id, cause });
        }
        None
    }
}

impl<F: FnMut(&Resend, Option<&Wait>)> Run<F> {
    /// Sends the originals through `clients`, or else makes copies.
    pub(crate) async fn complete(self, clients: Option<&Clients>) -> Result<Report, ResendError> {
        let Some(clients) = clients else { return self.copy().await };
        let report = Box::pin(self.publish(clients)).await;
        clients.disconnect().await;
        report
    }

    /// Sends the remaining messages. `publisher` must have the resend's queue and source.
    ///
    /// A message that the queue rejects stops its aggregate, which stays held. The resend then
    /// remains unfinished.
    ///
    /// # Errors
    /// The resend has no queue, it was cancelled or taken over, or the database rejected a statement.
    pub async fn publish(mut self, publisher: &impl Publisher) -> Result<Report, ResendError> {
        let queue = Destination::new(self.resend.queue_url.as_ref().ok_or(ResendError::OtherPurpose(self.resend.id))?);
        loop {
            match self.publish_pending(publisher, &queue).await {
                Ok(failures) => return self.finish(failures).await,
                Err(error) => self.tolerate(error).await?,
            }
        }
    }

    async fn publish_pending(
        &mut self,
        publisher: &impl Publisher,
        queue: &Destination,
    ) -> Result<Vec<Problem>, ResendError> {
        if self.resend.holds {
            self.hold_all().await?;
        }
        loop {
            let pass = self.pass(publisher, queue).await?;
            let Some((until, due)) = pass.due.filter(|_| !self.stop.is_cancelled()) else { return Ok(pass.failures) };
            self.pause(due.max(Instant::now() + MIN_PAUSE_BETWEEN_PASSES), Some(Wait::Deduplication(until))).await?;
        }
    }

    async fn hold_all(&mut self) -> Result<(), ResendError> {
        let mut heads = self.lease.heads("", HOLDS_PER_STATEMENT).await?;
        while let Some(last) = heads.last() {
            self.lease.hold(&heads).await?;
            heads = self.lease.heads(&last.aggregate_id, HOLDS_PER_STATEMENT).await?;
        }
        Ok(())
    }

    async fn pass(&mut self, publisher: &impl Publisher, queue: &Destination) -> Result<Pass, ResendError> {
        let (mut pass, mut after, width) = (Pass::default(), String::new(), self.batch_size(MAX_LANES));
        while !self.stop.is_cancelled() {
            let began = Instant::now();
            let heads = self.lease.heads(&after, width - pass.lanes.len()).await?;
            after = heads.last().map_or(after, |last| last.aggregate_id.clone());
            pass.extend(heads);
            if pass.lanes.is_empty() {
                break;
            }
            let (sent, wait) = self.round(&mut pass, publisher, queue).await?;
            let backoff = if wait.is_some() { BACKOFF.ceiling(pass.failed_rounds) } else { Duration::ZERO };
            self.pause((began + self.time_for(sent)).max(Instant::now() + backoff), wait).await?;
        }
        Ok(pass)
    }

    /// Returns how many messages it submitted, and the cause if some must be retried.
    async fn round(
        &mut self,
        pass: &mut Pass,
        publisher: &impl Publisher,
        queue: &Destination,
    ) -> Result<(usize, Option<Wait>), ResendError> {
        let lanes = std::mem::take(&mut pass.lanes);
        let ids: Vec<_> = lanes.iter().map(|lane| lane.head.id).collect();

        // Contents first: the second query then sees any erasure that the first one saw.
        let mut contents = items::sent_messages(&self.store, &ids).await?;
        let candidates = items::resend_candidates(&self.store, &ids, Some(queue.label())).await?;

        let (mut finished, mut sending, mut messages) = (Vec::new(), Vec::new(), Vec::new());
        for (lane, candidate) in lanes.into_iter().zip(candidates) {
            match (contents.remove(&lane.head.id), candidate.deduplicated_until(queue.label()), candidate.obstacle) {
                (Some(mut message), None, None) => {
                    // P10: an inbox compares ids within a source, unless it is told of a move.
                    if candidate.has_room {
                        message.set_header(MOVED_TO_HEADER, candidate.moved_to.as_deref());
                    }
                    sending.push(lane);
                    messages.push(message);
                }
                (Some(_), Some(until), None) => pass.postpone(until, candidate.now),
                (_, _, obstacle) => finished.push((lane.head, obstacle.unwrap_or_else(|| "purged".to_owned()))),
            }
        }

        // The publisher's own value says whether the queue has links.
        let route = publisher.destinations().into_iter().find(|destination| destination == queue);
        Linker::new(move |_| route.clone(), Duration::ZERO).link(self.store.executor(), &mut messages).await?;

        let mut wait = None;
        for (lane, outcome) in sending.into_iter().zip(send(publisher, queue, &messages).await) {
            if outcome.is_published() {
                finished.push((lane.head, "resent".to_owned()));
            } else {
                wait = pass.fail(lane, outcome).or(wait);
            }
        }

        pass.failed_rounds = if wait.is_some() && finished.is_empty() { pass.failed_rounds + 1 } else { 0 };
        pass.extend(self.lease.record(finished).await?);
        Ok((messages.len(), wait))
    }
}

/// Sends concurrent requests, and returns one outcome per message.
async fn send(publisher: &impl Publisher, queue: &Destination, mut messages: &[Message]) -> Vec<Outcome> {
    let mut requests = Vec::new();
    while !messages.is_empty() {
        let (batch, rest) = messages.split_at(publisher.limits(queue).fit(messages.iter().map(|m| publisher.size(m))));
        messages = rest;
        requests.push(async move {
            let failure = match timeout(REQUEST_TIMEOUT, publisher.publish(queue, batch)).await {
                Ok(outcomes) if outcomes.len() == batch.len() => return outcomes,
                Ok(_) => Outcome::Unclassified { error: "the publisher returned a wrong number of outcomes".into() },
                Err(_) => Outcome::TimedOut { error: "the queue did not respond".into() },
            };
            vec![failure; batch.len()]
        });
    }
    join_all(requests).await.concat()
}
