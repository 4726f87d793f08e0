//! What becomes of a message that was claimed: a verdict for the finalizer, or it is handed back untried.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::request::Tried;
use crate::dispatcher::Summary;
use crate::dispatcher::capacity::Held;
use crate::dispatcher::finalizer::Finish;
use crate::dispatcher::finalizer::statements::{Finalize, Recorded};
use crate::dispatcher::lane::Lane;
use crate::message::Message;
use crate::model::outcome::{HANDLER_FAILED, Outcome, Patience, Trouble, Verdict, without_response};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::publish::journal";
/// The released log target.
const LOG_GAP: &str = "ordered_outbox::dispatcher::publish::requests::gap";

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
        self.summary.order_gaps += report_gaps(&answers);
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

#[derive(Debug, Default)]
pub(super) struct Journal {
    backoff: Repeated,
    unclassified: Repeated,
    unattributed: Repeated,
}

impl Journal {
    /// What became of a message. `outcome` is the class.
    pub(super) fn report(&self, message: &Message, outcome: &'static str, verdict: &Verdict) {
        let Message { id, lease_version, attempts, aggregate_id, .. } = message;
        match verdict {
            Verdict::Done { broker_message_id, broker_sequence } => tracing::debug!(
                            target: LOG,
            { message.id = id,
                            aggregate.id = aggregate_id,
                            lease.version = lease_version,
                            attempts,
                            broker.message.id = broker_message_id,
                            broker.sequence = broker_sequence },
            "published"
                        ),
            Verdict::Backoff { delay, error } => repeated!(
                target: LOG, self.backoff,
                warn,
                message.id = id,
                aggregate.id = aggregate_id,
                lease.version = lease_version,
                attempts,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                "attempt failed; the message is retried after a backoff"
            ),
            Verdict::Defer { delay, error } if error.starts_with(HANDLER_FAILED) => repeated!(
                target: LOG, self.unattributed,
                warn,
                message.id = id,
                aggregate.id = aggregate_id,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                "the handler failed; the message is retried without spending an attempt"
            ),
            // the breaker reports an outage, once for all of its messages
            Verdict::Defer { delay, error } => tracing::debug!(
                            target: LOG,
            { message.id = id,
                            aggregate.id = aggregate_id,
                            lease.version = lease_version,
                            outcome,
                            delay_seconds = delay.as_secs_f64(),
                            error = without_response(error) },
            "not published; this does not count as an attempt"
                        ),
            Verdict::Dead { error } => tracing::error!(
                            target: LOG,
            { message.id = id,
                            aggregate.id = aggregate_id,
                            lease.version = lease_version,
                            attempts,
                            error = without_response(error) },
            "message is dead; its aggregate is gated until an operator resolves it"
                        ),
        }
    }

    /// There is no verdict on it.
    pub(super) fn report_unclassified(&self, message: &Message, error: &str) {
        repeated!(
            target: LOG, self.unclassified,
            error,
            message.id = message.id,
            aggregate.id = message.aggregate_id,
            lease.version = message.lease_version,
            attempts = message.attempts,
            error = without_response(error),
            "unclassified failure; the message waits for its lease to expire"
        );
    }
}

/// Logs and counts every message that was overtaken; returns how many. `tried` is in the lane's order.
pub(crate) fn report_gaps(tried: &[(&Message, &Outcome)]) -> u64 {
    let mut gaps = 0;
    for (place, (message, outcome)) in tried.iter().enumerate().filter(|(_, (_, outcome))| !outcome.is_published()) {
        let later = tried[place..].iter().filter(|(_, outcome)| outcome.is_published());
        let later: Vec<_> = later.map(|(message, _)| message.id).collect();
        if later.is_empty() {
            break;
        }
        gaps += 1;
        metrics::order_gap();
        tracing::error!(
                    target: LOG_GAP,
        { message.id = message.id,
                    aggregate.id = message.aggregate_id,
                    outcome = outcome.class(),
                    accepted_before_it = ?later },
        "order gap: the broker accepted later messages of this aggregate in the same request"
                );
    }
    gaps
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::atomic::Ordering;
    use std::sync::{Arc, Mutex};

    use ::metrics::atomics::AtomicU64;
    use ::metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

    use super::*;
    use crate::dispatcher::capacity::tests::held;

    /// Counts order gaps and refuses to count anything else.
    #[derive(Default)]
    struct Gaps(Arc<AtomicU64>);

    impl Recorder for Gaps {
        fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
            assert_eq!(key.name(), "outbox_order_gaps_total");
            Counter::from_arc(Arc::clone(&self.0))
        }

        fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
            panic!("{key}")
        }

        fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
            panic!("{key}")
        }
    }

    #[derive(Clone, Default)]
    struct Log(Arc<Mutex<Vec<u8>>>);

    impl Write for Log {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// What is returned, counted and logged where the messages 1, 2, 3 and so on of one lane end so.
    fn reported(outcomes: &[Outcome]) -> (u64, u64, Vec<String>) {
        let messages: Vec<_> = (1..).take(outcomes.len()).map(|id| held("order-7", id).message).collect();
        let tried: Vec<_> = messages.iter().zip(outcomes).collect();
        let (gaps, log) = (Gaps::default(), Log::default());
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().without_time().with_ansi(false).with_target(false);
        let subscriber = subscriber.with_writer(move || writer.clone()).finish();
        let returned = ::metrics::with_local_recorder(&gaps, || {
            tracing::subscriber::with_default(subscriber, || report_gaps(&tried))
        });
        let lines = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
        (returned, gaps.0.load(Ordering::Relaxed), lines.lines().map(|line| line.trim().to_owned()).collect())
    }

    fn failed() -> Outcome {
        Outcome::Backoff { error: "internal error of this entry".into() }
    }

    #[test]
    fn where_nothing_was_overtaken_there_is_no_gap() {
        let published = Outcome::published;
        for outcomes in [
            vec![],
            vec![published()],
            vec![failed()],
            vec![published(), published(), published()],
            vec![published(), published(), failed()],
            vec![published(), failed(), failed()],
            vec![failed(), failed(), failed()],
            vec![published(), failed(), Outcome::Untried],
        ] {
            assert_eq!(reported(&outcomes), (0, 0, vec![]), "{outcomes:?}");
        }
    }

    #[test]
    fn each_message_that_was_overtaken_is_counted_and_logged_once_without_its_payload() {
        let published = Outcome::published;
        let dead = Outcome::Permanent { error: "illegal character".into() };
        let (returned, counted, log) =
            reported(&[published(), failed(), published(), dead, Outcome::Untried, published(), failed()]);
        assert_eq!((returned, counted), (3, 3));
        insta::assert_snapshot!(log.join("\n"), @r#"
        ERROR order gap: the broker accepted later messages of this aggregate in the same request message.id=2 aggregate.id="order-7" outcome="backoff" accepted_before_it=[3, 6]
        ERROR order gap: the broker accepted later messages of this aggregate in the same request message.id=4 aggregate.id="order-7" outcome="permanent" accepted_before_it=[6]
        ERROR order gap: the broker accepted later messages of this aggregate in the same request message.id=5 aggregate.id="order-7" outcome="untried" accepted_before_it=[6]
        "#);
    }
}
