//! Requests: how one is put together, sent, and what its answers mean.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::Instant;

use self::share::Rest;
use crate::dispatcher::destinations::RequestStart;
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::publisher::{Destination, Publisher};
use crate::telemetry::span::Span;

pub(super) mod gap;
mod linger;
pub(super) mod ready;
pub(super) mod share;

/// A request that came back.
pub(super) struct EndedRequest {
    pub(super) destination: Destination,
    pub(super) request_start: RequestStart,
    pub(super) taken_at: Instant,
    pub(super) took: Duration,
    pub(super) sent: Vec<Message>,
    pub(super) rests: Vec<Rest>,
    pub(super) spans: Vec<Span>,
    /// One for each that was sent, in its order.
    pub(super) outcomes: Vec<Outcome>,
}

/// Sends one request. Whatever the publisher does, each message has an outcome, in the order given.
pub(super) async fn send(
    publisher: &impl Publisher,
    destination: &Destination,
    messages: &[Message],
    timeout: Duration,
) -> Vec<Outcome> {
    // the whole of it, for a future may also panic where the timeout drops it
    let publish =
        AssertUnwindSafe(async { tokio::time::timeout(timeout, publisher.publish(destination, messages)).await });
    let outcome = match publish.catch_unwind().await {
        Ok(Ok(outcomes)) if outcomes.len() == messages.len() => return outcomes,
        Ok(Ok(outcomes)) => {
            let error = format!("the publisher returned {} outcomes for {} messages", outcomes.len(), messages.len());
            Outcome::Unclassified { error }
        }
        Ok(Err(_elapsed)) => {
            let timeout = humantime::format_duration(timeout);
            Outcome::TimedOut { error: format!("no response within the publish timeout of {timeout}") }
        }
        Err(_panic) => Outcome::Unclassified { error: "the publisher panicked".into() },
    };
    vec![outcome; messages.len()]
}

/// What came of a request, as metrics name it.
pub(super) fn result(outcomes: &[Outcome]) -> &'static str {
    let published = outcomes.iter().filter(|outcome| outcome.is_published()).count();
    let timed_out = || outcomes.iter().any(|outcome| matches!(outcome, Outcome::TimedOut { .. }));
    match published {
        0 if timed_out() => "timed_out",
        0 => "failed",
        all if all == outcomes.len() => "published",
        _ => "partial",
    }
}
