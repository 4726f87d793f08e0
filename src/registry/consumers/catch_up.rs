//! Catching up: sends an inbox what it is owed, and deletes each debt after the inbox has committed.
//!
//! Whoever pays starts at an aggregate's lowest debt, so the inbox has everything before it. Several
//! payers therefore need no lease: the inbox drops what it gets twice.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::debts::{self, ConsumerId, Debt, Sender};
use super::standing::ConsumerStanding;
use crate::message::MessageId;
use crate::model::outcome::Outcome;
use crate::model::server::ServerFence;
use crate::publisher::Destination;
use crate::store::{Store, StoreError};
use crate::transport::Kind;
use crate::transport::inbox::{Failure, InboxPublisher, Receipt, entries};

/// Concurrent requests of one step. They have different aggregates.
const REQUESTS: usize = 4;

/// The debts of one step.
pub(crate) const MAX_DEBTS: usize = REQUESTS * Kind::Inbox.traits().limits.entries;

/// A response is prompt if it takes at most this long, and [`PROMPT_PER_MESSAGE`] for each message.
pub(crate) const PROMPT: Duration = Duration::from_millis(200);
const PROMPT_PER_MESSAGE: Duration = Duration::from_millis(2);

/// Why debts were not paid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PayError {
    /// The inbox has failed. The text names it.
    #[error("{0}")]
    Inbox(String),
    /// The inbox or the outbox has another server than the caller has read.
    #[error("a database has restarted or failed over meanwhile")]
    OtherServer,
    /// The producer's database has failed.
    #[error(transparent)]
    Outbox(#[from] StoreError),
}

/// Debts that were paid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Paid {
    pub(crate) messages: usize,
    /// A response was not prompt.
    pub(crate) was_slow: bool,
}

impl Paid {
    const fn and(self, other: Self) -> Self {
        Self { messages: self.messages + other.messages, was_slow: self.was_slow || other.was_slow }
    }
}

/// Pays the debts of one inbox.
#[derive(Clone, Debug)]
pub(crate) struct Payer {
    /// The producer's outbox.
    pub(crate) store: Store,
    pub(crate) inboxes: InboxPublisher,
    /// Its name among `inboxes`.
    pub(crate) inbox: Destination,
    /// For each request.
    pub(crate) timeout: Duration,
}

impl Payer {
    /// Pays in the given order, which must begin each aggregate with its lowest debt.
    pub(crate) async fn pay(
        &self,
        consumer: ConsumerId,
        debts: &[Debt],
        fence: ServerFence<'_>,
    ) -> Result<Paid, PayError> {
        // A failover of the outbox since the key was read may have lost debts that precede these.
        if debts.iter().any(|debt| Some(debt.server) != fence.outbox) {
            return Err(PayError::OtherServer);
        }
        let mut paid = Paid::default();
        for request in requests(debts) {
            paid = paid.and(self.send(request, fence).await?);
            debts::delete(&self.store, consumer, request, fence).await?;
        }
        Ok(paid)
    }

    /// Sends like [`pay`](Self::pay), but keeps the debts. Returns how many messages it has stored.
    pub(crate) async fn send_ahead(&self, debts: &[Debt], fence: ServerFence<'_>) -> Result<usize, PayError> {
        let mut messages = 0;
        for request in requests(debts) {
            messages += self.send(request, fence).await?.messages;
        }
        Ok(messages)
    }

    /// Stores no message, to see whether the inbox responds.
    pub(crate) async fn probe(&self, fence: ServerFence<'_>) -> Result<Paid, PayError> {
        self.send(&[], fence).await
    }

    /// Runs statements in the inbox, within the timeout of a request.
    pub(crate) async fn query<'s, T, F>(&'s self, run: impl FnOnce(&'s Store) -> F) -> Result<T, PayError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        self.in_time(self.inboxes.query(&self.inbox, run)).await
    }

    async fn in_time<T>(&self, request: impl Future<Output = Result<T, Failure>>) -> Result<T, PayError> {
        let Ok(response) = timeout(self.timeout, request).await else {
            let timeout = humantime::format_duration(self.timeout);
            return Err(PayError::Inbox(format!("{}: no response within {timeout}", self.inbox)));
        };
        response.map_err(|failure| PayError::Inbox(failure.error))
    }

    async fn send(&self, debts: &[Debt], fence: ServerFence<'_>) -> Result<Paid, PayError> {
        let messages = debts::messages(&self.store, debts).await?;
        let source = debts.first().and_then(|debt| debt.source.as_deref()).unwrap_or(self.inboxes.source());
        let mut valid = Vec::new();
        for message in messages.chunks(1) {
            let (entry, outcomes) = entries(source, message);
            valid.extend(entry);
            // Only a message that went to a destination with other limits. Nothing can change a done one.
            if let Some(Outcome::Permanent { error }) = outcomes.first() {
                let id = message[0].id;
                tracing::error!(queue = %self.inbox, message.id = id, %error, "an inbox cannot take an owed message");
            }
        }
        let started = Instant::now();
        if self.in_time(self.inboxes.store(&self.inbox, source, &valid, fence)).await? == Receipt::Refused {
            return Err(PayError::OtherServer);
        }
        let was_slow = started.elapsed() > PROMPT + PROMPT_PER_MESSAGE * valid.len() as u32;
        Ok(Paid { messages: valid.len(), was_slow })
    }
}

/// Consecutive debts that fit into one request, which has one source.
fn requests(mut debts: &[Debt]) -> impl Iterator<Item = &[Debt]> {
    std::iter::from_fn(move || {
        let first = debts.first()?;
        let of_source = debts.iter().take_while(|debt| debt.source == first.source);
        let count = Kind::Inbox.traits().limits.fit(of_source.map(|debt| debt.size_bytes as usize));
        debts.split_off(..count)
    })
}

/// What one step has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Paid(Paid),
    /// It has sent nothing, and there is more to list or to read.
    Searched,
    /// A whole pass has found nothing that is due.
    Idle,
}

/// Passes over the debts of one inbox by aggregate, so that a hot one delays no other.
#[derive(Debug)]
pub(crate) struct CatchUp {
    pub(crate) payer: Payer,
    /// The last aggregate that this pass has read. Empty at its start.
    position: String,
    pass_found_any: bool,
}

impl CatchUp {
    pub(crate) const fn new(payer: Payer) -> Self {
        Self { payer, position: String::new(), pass_found_any: false }
    }

    /// Lists missed messages if there are any, and otherwise pays the next debts.
    pub(crate) async fn step(&mut self, consumer: ConsumerId, standing: &ConsumerStanding) -> Result<Step, PayError> {
        let store = &self.payer.store;
        if standing.has_unlisted {
            debts::list(store, consumer).await?;
            return Ok(Step::Searched);
        }
        let after = (self.position.as_str(), MessageId::MAX);
        let found = debts::next(store, consumer, after, MAX_DEBTS, Sender::Dispatcher).await?;
        let last = found.last().filter(|_| found.len() == MAX_DEBTS);
        self.position = last.map_or_default(|debt| debt.aggregate_id.clone());
        let requests = due_by_request(&found);
        self.pass_found_any |= !requests.is_empty();
        if self.position.is_empty() && !std::mem::take(&mut self.pass_found_any) {
            return Ok(Step::Idle);
        }
        if requests.is_empty() {
            return Ok(Step::Searched);
        }
        let results = join_all(requests.iter().map(|debts| self.payer.pay(consumer, debts, standing.fence()))).await;
        results.into_iter().try_fold(Paid::default(), |sum, paid| Ok(sum.and(paid?))).map(Step::Paid)
    }
}

/// The debts that may be paid, in parts that share no aggregate. Only the last part is shorter than a request.
pub(crate) fn due_by_request(debts: &[Debt]) -> Vec<Vec<Debt>> {
    let mut parts: Vec<Vec<Debt>> = Vec::new();
    for aggregate in debts.chunk_by(|one, next| one.aggregate_id == next.aggregate_id) {
        let due = aggregate.iter().take_while(|debt| debt.is_due).cloned();
        match parts.last_mut().filter(|part| part.len() < Kind::Inbox.traits().limits.entries) {
            Some(part) => part.extend(due),
            None => parts.push(due.collect()),
        }
    }
    parts.retain(|part| !part.is_empty());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::server::ServerStart;

    fn debt(aggregate: &str, id: i64, is_due: bool) -> Debt {
        Debt {
            aggregate_id: aggregate.to_owned(),
            id,
            source: None,
            moved_to: None,
            size_bytes: 1,
            is_due,
            server: ServerStart::UNIX_EPOCH,
        }
    }

    fn ids(debts: &[Debt]) -> Vec<Vec<i64>> {
        due_by_request(debts).iter().map(|part| part.iter().map(|debt| debt.id).collect()).collect()
    }

    #[test]
    fn a_debt_that_is_not_due_keeps_back_only_its_own_aggregate() {
        let debts = [debt("a", 1, true), debt("a", 2, false), debt("a", 3, true), debt("b", 4, true)];
        assert_eq!(ids(&debts), [[1, 4]]);
    }

    #[test]
    fn concurrent_requests_share_no_aggregate() {
        let debts: Vec<_> = (0..250).map(|id| debt(if id < 150 { "a" } else { "b" }, id, true)).collect();
        assert_eq!(ids(&debts), [(0..150).collect::<Vec<_>>(), (150..250).collect()]);
    }
}
