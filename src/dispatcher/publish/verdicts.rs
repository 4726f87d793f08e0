//! What becomes of a message that was claimed: a verdict for the finalizer, or it is handed back untried.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::journal::Journal;
use super::requests::gap;
use super::requests::share::Tried;
use crate::dispatcher::capacity::Held;
use crate::dispatcher::finalizer::Finish;
use crate::dispatcher::lane::Lane;
use crate::dispatcher::summary::Summary;
use crate::model::outcome::{Outcome, Patience, Trouble, Verdict};
use crate::store::{Finalize, Recorded};
use crate::telemetry::metrics;

/// What becomes of a lane after a request.
pub(super) enum Ended {
    /// Its next message can go.
    Advances(Lane),
    /// The destination was asked too much: the same message is sent again, when its pace allows.
    Waits(Lane),
    /// The rest of it was handed back.
    Over,
}

/// How a message is retried that the destination did not take.
#[derive(Clone, Copy)]
pub(super) struct Retry {
    /// The maximum delay.
    pub(super) wait: Duration,
    pub(super) is_handler: bool,
}

/// Where the throttled end of a lane's share begins: nothing behind it was accepted.
fn throttled_end(tried: &[Tried]) -> usize {
    let first = tried.iter().position(|tried| !tried.is_published()).unwrap_or(tried.len());
    let is_throttled = |tried: &Tried| {
        matches!(tried.outcome, Outcome::Unavailable { trouble: Trouble::Throttled, .. } | Outcome::Untried)
    };
    let begins = tried.get(first).is_some_and(|tried| !matches!(tried.outcome, Outcome::Untried));
    if begins && tried[first..].iter().all(is_throttled) { first } else { tried.len() }
}

/// Sends verdicts to the finalizer, and counts them.
pub(super) struct Verdicts {
    patience: Patience,
    finishes: mpsc::Sender<Finish>,
    pub(super) summary: Summary,
    journal: Journal,
    counted: metrics::Outcomes,
}

impl Verdicts {
    pub(super) fn new(patience: Patience, finishes: mpsc::Sender<Finish>) -> Self {
        let (summary, journal, counted) = (Summary::default(), Journal::default(), metrics::Outcomes::new());
        Self { patience, finishes, summary, journal, counted }
    }

    /// Sends the verdicts on what a lane had in one request to this queue, in order.
    pub(super) async fn conclude(
        &mut self,
        mut tried: Vec<Tried>,
        mut lane: Lane,
        queue: Option<&Arc<str>>,
        retry: Retry,
    ) -> Ended {
        let answers: Vec<_> = tried.iter().map(|tried| (&tried.message, &tried.outcome)).collect();
        self.summary.order_gaps += gap::report(&answers);
        // a handler may throttle one aggregate only, which must not stay first in line
        let throttled = if retry.is_handler { 0 } else { tried.len() - throttled_end(&tried) };
        if throttled > 0 {
            // asked to wait, it waits here: handing it back and claiming it again would cost two writes
            lane.put_back(tried.split_off(tried.len() - throttled).into_iter().map(Tried::into_held).collect());
        }
        let continues = tried.iter().all(Tried::is_published) && lane.advance();
        let mut unbroken = true;
        for tried in tried {
            let published = tried.is_published();
            match tried {
                Tried { message, permit, outcome: Outcome::Untried } if !unbroken => {
                    self.release(Held { message, permit }).await;
                }
                tried => self.judge(tried, queue, retry, !continues).await,
            }
            unbroken &= published;
        }
        match continues {
            true if throttled > 0 => Ended::Waits(lane),
            true => Ended::Advances(lane),
            false => {
                self.release_all(lane).await;
                Ended::Over
            }
        }
    }

    /// Sends one message's verdict on.
    async fn judge(&mut self, tried: Tried, queue: Option<&Arc<str>>, retry: Retry, ends_lane: bool) {
        let Tried { message, permit, outcome } = tried;
        let outcome = match outcome {
            // handed back it would be claimed and come back like this again at once, for ever
            Outcome::Untried => Outcome::Unclassified {
                error: "the publisher returned Untried, but no earlier message of the aggregate failed".into(),
            },
            outcome => outcome,
        };
        let unavailable = matches!(outcome, Outcome::Unavailable { .. });
        let class = outcome.class();
        if let Outcome::Unclassified { error } = &outcome {
            self.journal.report_unclassified(&message, error);
        }
        let verdict = if retry.is_handler {
            self.patience.handler_verdict(&message, outcome, retry.wait)
        } else {
            self.patience.verdict(&message, outcome, retry.wait)
        };
        let is_spent = !matches!(verdict, Some(Verdict::Defer { .. }));
        self.counted.message(class, is_spent.then_some(message.attempts));
        match verdict {
            None => {
                self.summary.unclassified += 1;
                drop(permit);
            }
            Some(verdict) => {
                self.journal.report(&message, class, &verdict);
                match &verdict {
                    Verdict::Done { .. } => self.summary.published += 1,
                    Verdict::Backoff { .. } => self.summary.backoff += 1,
                    Verdict::Defer { .. } if unavailable => self.summary.unavailable += 1,
                    Verdict::Defer { .. } => self.summary.deferred += 1,
                    Verdict::Dead { .. } => self.summary.dead += 1,
                }
                let finalize = Finalize { ends_lane, ..Finalize::new(&message, verdict) };
                self.finish(Finish::verdict(Recorded { finalize, queue: queue.cloned() }, permit)).await;
            }
        }
    }

    /// Hands back what was not tried.
    pub(super) async fn release(&mut self, held: Held) {
        let Held { message, permit } = held;
        self.summary.released += 1;
        self.finish(Finish::release(&message, permit)).await;
    }

    pub(super) async fn release_all(&mut self, lane: Lane) {
        for held in lane.into_untried() {
            self.release(held).await;
        }
    }

    async fn finish(&self, finish: Finish) {
        // The finalizer ends only after this stage, or when both are aborted.
        if self.finishes.send(finish).await.is_err() {
            tracing::error!("the finalizer has stopped; a message waits for its lease to expire");
        }
    }
}
