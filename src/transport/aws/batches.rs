//! Sends batch requests and determines the outcome of each message.

use std::collections::HashSet;

use futures::future::join_all;

use super::reply::{EntryResult, outcomes};
use super::size_limit::SizeLimit;
use crate::message::validation::MAX_BYTES;
use crate::message::{LINK_HEADER, Message};
use crate::model::outcome::Outcome;
use crate::model::publish_error::Origin;
use crate::publisher::Destination;
use crate::publisher::entry::{Entry, entry};
use crate::publisher::link::is_in_run;
use crate::publisher::rejection::Rejection;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::aws::classify::{Fault, request_fault};
use crate::transport::aws::failure::Failed;

/// An AWS service with a batch API that returns a result per entry.
pub(crate) trait Service: Sync {
    /// Why a destination cannot be used.
    type Error: Clone + ToString + Send + Sync + 'static;

    /// `SQS` or `SNS`.
    const NAME: &'static str;
    /// `queue` or `topic`.
    const KIND: &'static str;
    /// Marks the stored error of an entry that this service rejected.
    const REJECTION: Rejection;

    /// The size limit of a destination, or `None` if it is not configured.
    fn size_limit(&self, destination: &Destination) -> Option<&SizeLimit<Self::Error>>;

    /// Every configured destination with its size limit.
    fn size_limits(&self) -> Vec<(&Destination, &SizeLimit<Self::Error>)>;

    /// Converts a failed request into an error with a remedy.
    fn error(failed: Failed, destination: &str) -> Self::Error;

    /// Sends one request and returns the results by entry id.
    fn send(
        &self,
        destination: &Destination,
        entries: Vec<Entry>,
    ) -> impl Future<Output = Result<Vec<(String, EntryResult)>, Failed>> + Send;
}

/// The publisher implementation shared by SQS and SNS.
pub(crate) struct Batches<S> {
    pub(crate) service: S,
    pub(crate) source: String,
    strays: LogRateLimiter,
    one_by_one: LogRateLimiter,
    unlinked: LogRateLimiter,
}

impl<S: Service> Batches<S> {
    /// `source` prefixes every deduplication id.
    pub(crate) fn new(service: S, source: &str) -> Self {
        Self {
            service,
            source: source.to_owned(),
            strays: LogRateLimiter::default(),
            one_by_one: LogRateLimiter::default(),
            unlinked: LogRateLimiter::default(),
        }
    }

    /// Fetches the size limits that are not cached yet, and returns the failures.
    pub(crate) async fn reach(&self) -> Vec<(Destination, S::Error)> {
        let (destinations, lookups): (Vec<_>, Vec<_>) =
            self.service.size_limits().into_iter().map(|(to, limit)| (to.clone(), limit.max_bytes())).unzip();
        let results = join_all(lookups).await;
        destinations.into_iter().zip(results).filter_map(|(to, result)| Some((to, result.err()?.error))).collect()
    }

    /// Fails with the error of the first unreachable destination.
    pub(crate) async fn require_reachable(&self) -> Result<(), S::Error> {
        self.reach().await.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// See [`Publisher::publish`](crate::Publisher::publish).
    pub(crate) async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.publish_unless(destination, messages, |_| None).await
    }

    /// Like [`publish`](Self::publish), but a message for which `rejection` has an outcome is not sent.
    pub(crate) async fn publish_unless(
        &self,
        destination: &Destination,
        messages: &[Message],
        rejection: impl Fn(&Message) -> Option<Outcome>,
    ) -> Vec<Outcome> {
        let limit = match self.service.size_limit(destination) {
            Some(limit) => limit.max_bytes_for(messages).await,
            None => Ok(MAX_BYTES),
        };
        let limit = match limit {
            Ok(limit) => limit,
            Err(unusable) => return vec![unusable.outcome(); messages.len()],
        };

        let mut entries = Vec::with_capacity(messages.len());
        let mut sent = Vec::with_capacity(messages.len());
        // Aggregates with an unsendable message, which later messages must not overtake.
        let mut held_back = HashSet::new();

        // Outcomes of the messages that are sent are filled in below.
        let mut outcomes: Vec<_> = messages
            .iter()
            .enumerate()
            .map(|(place, message)| match rejection(message).map_or_else(|| self.entry(place, message, limit), Err) {
                _ if held_back.contains(&message.aggregate_id) => Some(Outcome::Untried),
                // Nothing would make it wait if the earlier message is refused (P2).
                Ok(entry) if !entry.has_link() && follows_own(&messages[..place], message) => {
                    held_back.insert(&message.aggregate_id);
                    Some(Outcome::Withheld)
                }
                Ok(entry) => {
                    self.count_if_unlinked(destination, message, &entry);
                    entries.push(entry);
                    sent.push(place);
                    None
                }
                Err(outcome) => {
                    held_back.insert(&message.aggregate_id);
                    Some(outcome)
                }
            })
            .collect();

        if !entries.is_empty() {
            let replied = match self.send(destination, entries).await {
                Ok(replied) => replied,
                // The response does not identify the invalid message, so send each separately.
                // Messages of one aggregate are adjacent and sent sequentially, which preserves
                // their order.
                Err(failed) if sent.len() > 1 && failed.may_be_one_message() => {
                    repeated!(self.one_by_one, warn, %destination, error = failed.text, "batch rejected; sending its messages individually");
                    let aggregates = sent.chunk_by(|a, b| messages[*a].aggregate_id == messages[*b].aggregate_id);
                    let in_turn = aggregates.map(|places| {
                        let messages = places.iter().map(|place| &messages[*place]).collect();
                        self.send_in_turn(destination, messages, limit)
                    });
                    join_all(in_turn).await.concat()
                }
                Err(failed) => vec![failed.outcome(); sent.len()],
            };
            for (place, outcome) in sent.into_iter().zip(replied) {
                outcomes[place] = Some(outcome);
            }
        }

        outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(no_outcome)).collect()
    }

    /// Validates a message and builds its entry, using its index as the id.
    fn entry(&self, place: usize, message: &Message, limit: usize) -> Result<Entry, Outcome> {
        entry(&self.source, place, message, limit, S::KIND).map_err(|unsendable| unsendable.outcome())
    }

    /// An inbox does not notice if the predecessor of such a message is lost.
    fn count_if_unlinked(&self, destination: &Destination, message: &Message, entry: &Entry) {
        if entry.has_link() || message.aggregate_id.ends_with(&format!("#{}", message.id)) {
            return;
        }

        metrics::unlinked(destination.label());
        if message.headers_json.contains(LINK_HEADER) {
            repeated!(self.unlinked, warn, %destination, id = message.id, "a message has no room for the link to its predecessor: use fewer headers, or a smaller payload");
        }
    }

    /// Sends one request and returns the outcomes in entry order.
    async fn send(&self, destination: &Destination, entries: Vec<Entry>) -> Result<Vec<Outcome>, Failed> {
        let ids: Vec<_> = entries.iter().map(|entry| entry.id.clone()).collect();
        let results = self.service.send(destination, entries).await?;
        Ok(outcomes(S::NAME, S::REJECTION, &ids, results, &self.strays))
    }

    /// Sends messages of one aggregate one after the other, and none behind one that was not accepted (P2).
    async fn send_in_turn(&self, destination: &Destination, messages: Vec<&Message>, limit: usize) -> Vec<Outcome> {
        let mut outcomes: Vec<Outcome> = Vec::with_capacity(messages.len());
        for message in messages {
            let held_back = outcomes.last().is_some_and(|before| !before.is_published());
            let outcome = if held_back { Outcome::Untried } else { self.send_alone(destination, message, limit).await };
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Sends one message in a request of its own.
    async fn send_alone(&self, destination: &Destination, message: &Message, limit: usize) -> Outcome {
        let entry = match self.entry(0, message, limit) {
            Ok(entry) => entry,
            Err(outcome) => return outcome,
        };
        match self.send(destination, vec![entry]).await {
            Ok(outcomes) => outcomes.into_iter().next().unwrap_or_else(no_outcome),
            Err(failed) => failed.outcome(),
        }
    }
}

/// Whether this message continues a run that the `earlier` ones of its request have begun.
fn follows_own(earlier: &[Message], message: &Message) -> bool {
    earlier.last().is_some_and(|last| last.aggregate_id == message.aggregate_id) && is_in_run(message)
}

/// Indicates a bug, so it must not be a permanent failure.
fn no_outcome() -> Outcome {
    Outcome::Unclassified { error: "no outcome was recorded for this message".into() }
}

impl Failed {
    fn may_be_one_message(&self) -> bool {
        matches!(request_fault(&self.failure), Fault::Message | Fault::Unknown)
    }

    /// The outcome of every message of the request.
    fn outcome(self) -> Outcome {
        let error = self.text;
        match request_fault(&self.failure) {
            Fault::Message => Outcome::Permanent { error: Origin::Rejection.error(error) },
            Fault::Passing => Outcome::Backoff { error: error.into() },
            Fault::Destination(trouble) => Outcome::Unavailable { trouble, error: error.into() },
            Fault::Either => Outcome::TimedOut { error: error.into() },
            Fault::Unknown => Outcome::Unclassified { error: error.into() },
        }
    }
}
