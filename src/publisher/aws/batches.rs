//! Sends messages in requests of several, and finds out what became of each.

use std::collections::HashSet;

use futures::future::join_all;

use super::asked::Asked;
use super::classify::{Fault, request_fault};
use super::entry::{Entry, entry};
use super::failure::Failed;
use super::reply::{Word, outcomes};
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::publisher::Destination;
use crate::sendable::MAX_BYTES;
use crate::telemetry::repeated::{Repeated, repeated};

/// A service of AWS that takes several messages in a request and answers for each.
pub(crate) trait Service: Sync {
    /// Why a destination cannot be used.
    type Error: Clone + ToString + Send + Sync + 'static;

    /// As people call it.
    const NAME: &'static str;
    /// What messages are sent to.
    const PLACE: &'static str;

    /// What is known of a destination; `None`: it is none of ours.
    fn place(&self, destination: &Destination) -> Option<&Asked<Self::Error>>;

    /// Sends entries in one request: what the reply says, by the names of the entries, or why there was none to believe.
    fn send(
        &self,
        destination: &Destination,
        entries: Vec<Entry>,
    ) -> impl Future<Output = Result<Vec<(String, Word)>, Failed>> + Send;
}

/// Sends by a service.
pub(crate) struct Batches<S> {
    pub(crate) service: S,
    pub(crate) source: String,
    strays: Repeated,
    one_by_one: Repeated,
}

impl<S: Service> Batches<S> {
    /// `source` begins every deduplication id.
    pub(crate) fn new(service: S, source: &str) -> Self {
        Self { service, source: source.to_owned(), strays: Repeated::default(), one_by_one: Repeated::default() }
    }

    /// See [`Publisher::publish`](crate::Publisher::publish).
    pub(crate) async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let limit = match self.service.place(destination) {
            Some(place) => place.max_bytes_for(messages).await,
            None => Ok(MAX_BYTES),
        };
        let limit = match limit {
            Ok(limit) => limit,
            Err(unusable) => return vec![unusable.outcome(); messages.len()],
        };
        let mut entries = Vec::with_capacity(messages.len());
        let mut sent = Vec::with_capacity(messages.len());
        // an aggregate of which a message cannot be sent: those behind it must not overtake it
        let mut held_back = HashSet::new();
        // a message that was not sent has its outcome at once; the places of the others are filled in below
        let mut outcomes: Vec<_> = messages
            .iter()
            .enumerate()
            .map(|(place, message)| match self.entry(place, message, limit) {
                _ if held_back.contains(&message.aggregate_id) => Some(Outcome::Untried),
                Ok(entry) => {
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
                // one message of several is guilty and the reply does not say which: ask for each alone, so that its
                // neighbours do not pay. Messages of one aggregate are side by side and go in turn, so this cannot reorder
                Err(failed) if sent.len() > 1 && failed.may_be_one_message() => {
                    repeated!(self.one_by_one, warn, %destination, error = failed.text, "a whole request was refused: sending one by one");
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

    /// The entry of a message, named by its place; or why it can never be accepted.
    fn entry(&self, place: usize, message: &Message, limit: usize) -> Result<Entry, Outcome> {
        entry(&self.source, place, message, limit, S::PLACE).map_err(|unsendable| unsendable.outcome())
    }

    /// Sends entries in one request; the outcomes in their order, or why there was no reply to believe.
    async fn send(&self, destination: &Destination, entries: Vec<Entry>) -> Result<Vec<Outcome>, Failed> {
        let ids: Vec<_> = entries.iter().map(|entry| entry.id.clone()).collect();
        let words = self.service.send(destination, entries).await?;
        Ok(outcomes(S::NAME, &ids, words, &self.strays))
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

/// A bug of ours, and no message is to die for it.
fn no_outcome() -> Outcome {
    Outcome::Unclassified { error: "nobody says what became of this message".to_owned() }
}

impl Failed {
    fn may_be_one_message(&self) -> bool {
        matches!(request_fault(&self.failure), Fault::Message | Fault::Unknown)
    }

    /// The outcome of every message of the request.
    fn outcome(self) -> Outcome {
        let error = self.text;
        match request_fault(&self.failure) {
            Fault::Message => Outcome::Permanent { error },
            Fault::Passing => Outcome::Backoff { error },
            Fault::Destination(trouble) => Outcome::Unavailable { trouble, error },
            Fault::Either => Outcome::TimedOut { error },
            Fault::Unknown => Outcome::Unclassified { error },
        }
    }
}
