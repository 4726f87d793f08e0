//! Turns outcomes into settlements for the finalizer, and logs and counts them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::request::TriedMessage;
use crate::dispatcher::Summary;
use crate::dispatcher::capacity::{CapacityPermit, ClaimedMessage};
use crate::dispatcher::destination::policy::RetryRules;
use crate::dispatcher::finalizer::statements::Settlement;
use crate::dispatcher::lane::Lane;
use crate::message::Message;
use crate::model::error_code::ErrorCode;
use crate::model::outcome::{Outcome, Patience, Trouble, Verdict, without_response};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::Kind;

/// What a lane does after a request.
pub(super) enum LaneStep {
    /// It sends its next message.
    Advance(Lane),
    /// It sends the same message again, which was throttled or not started.
    Repeat(Lane),
    /// Its remaining messages were released.
    End,
}

/// The facts of a request that decide how each of its messages is settled.
pub(super) struct SettlementTerms {
    /// The label of the destination, or `None` if the messages have no route.
    pub(super) queue: Option<Arc<str>>,
    pub(super) retry: RetryRules,
    /// The maximum delay after an outage.
    pub(super) wait: Duration,
    /// Whether the request may have had several messages of one aggregate, and stopped among them.
    pub(super) has_runs: bool,
    /// Whether an inbox waits for a message that a later one of the request has overtaken.
    pub(super) inbox_waits: bool,
}

/// The index from which a lane's messages are sent again without a verdict, or their number if none is.
fn first_to_repeat(tried: &[TriedMessage], terms: &SettlementTerms) -> usize {
    if terms.has_runs {
        unstarted_tail_start(tried)
    } else if terms.retry.keeps_throttled {
        throttled_tail_start(tried)
    } else {
        tried.len()
    }
}

/// The index from which all messages were throttled or withheld.
fn throttled_tail_start(tried: &[TriedMessage]) -> usize {
    let first = tried.iter().position(|tried| !tried.is_published()).unwrap_or(tried.len());
    let is_throttled = |tried: &TriedMessage| {
        matches!(tried.outcome, Outcome::Unavailable { trouble: Trouble::Throttled, .. }) || tried.outcome.is_unsent()
    };
    let was_first_sent = tried.get(first).is_some_and(|tried| !tried.outcome.is_unsent());
    if was_first_sent && tried[first..].iter().all(is_throttled) { first } else { tried.len() }
}

/// The index from which the destination had no time left for a run.
fn unstarted_tail_start(tried: &[TriedMessage]) -> usize {
    let first = tried.iter().position(|tried| !tried.is_published()).unwrap_or(tried.len());
    // `Untried` is the outcome of this request, and `first_tried` tells of earlier ones.
    let is_unstarted = |tried: &TriedMessage| tried.outcome.is_unsent() && tried.message.first_tried.is_none();
    if tried[first..].iter().all(is_unstarted) { first } else { tried.len() }
}

/// A function that gets the verdict on each message that was tried, before that is written.
#[derive(Clone)]
pub(in crate::dispatcher) struct Observer(pub(in crate::dispatcher) Arc<Observe>);

type Observe = dyn Fn(&Message, &Settlement) + Send + Sync;

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

/// Decides what is written for each message that leaves the publish stage, and tells the finalizer.
pub(super) struct Verdicts {
    observer: Option<Observer>,
    patience: Patience,
    finalizer: mpsc::Sender<(Settlement, CapacityPermit)>,
    pub(super) summary: Summary,
    log: VerdictLog,
    counted: metrics::Outcomes,
}

impl Verdicts {
    pub(super) fn new(
        patience: Patience,
        finalizer: mpsc::Sender<(Settlement, CapacityPermit)>,
        observer: Option<Observer>,
    ) -> Self {
        Self {
            observer,
            patience,
            finalizer,
            summary: Summary::default(),
            log: VerdictLog::default(),
            counted: metrics::Outcomes::new(),
        }
    }

    /// Settles a lane's part of a request, in order. The lane continues only if all that was settled
    /// has been published (P2). Otherwise, the rest of it is released.
    pub(super) async fn conclude(
        &mut self,
        mut tried: Vec<TriedMessage>,
        mut lane: Lane,
        terms: &SettlementTerms,
    ) -> LaneStep {
        if !terms.inbox_waits {
            let outcomes: Vec<_> = tried.iter().map(|tried| (&tried.message, &tried.outcome)).collect();
            self.summary.order_gaps += report_gaps(&outcomes);
        }

        // What was throttled or never started gets no verdict. It returns to the front of its lane.
        let to_repeat = tried.split_off(first_to_repeat(&tried, terms));
        let repeats = !to_repeat.is_empty();
        lane.put_back(to_repeat.into_iter().map(TriedMessage::into_claimed).collect());

        // This keeps the order: after any failure, the lane sends nothing more (P2).
        let has_failure = !tried.iter().all(TriedMessage::is_published);
        let continues = if has_failure { false } else { lane.advance() };

        let mut follows_failure = false;
        for message in tried {
            // Without one of these reasons, `Untried` is the publisher's mistake, which `settle` reports.
            let may_be_untried = terms.has_runs || follows_failure || message.outcome != Outcome::Untried;
            follows_failure |= !message.is_published();

            if message.outcome.is_unsent() && may_be_untried {
                self.release(message.into_claimed()).await;
            } else {
                self.settle(message, terms, !continues).await;
            }
        }

        if !continues {
            self.release_lanes([lane]).await;
            return LaneStep::End;
        }
        if repeats { LaneStep::Repeat(lane) } else { LaneStep::Advance(lane) }
    }

    /// Applies the retry policy to one outcome, and passes the result on.
    async fn settle(&mut self, tried: TriedMessage, terms: &SettlementTerms, ends_lane: bool) {
        let TriedMessage { message, permit, outcome } = tried;
        let outcome = match outcome {
            // If it were released, it would be claimed and returned untried again, without end.
            Outcome::Untried => Outcome::Unclassified {
                error: "the publisher returned Untried, but no earlier message of the aggregate failed".into(),
            },
            outcome => outcome,
        };

        let class = outcome.class();
        let code = ErrorCode::of(&outcome);
        if let Outcome::Unclassified { error } = &outcome {
            self.log.unclassified(&message, error);
        }

        let verdict = (terms.retry.verdict)(&self.patience, &message, outcome, terms.wait);
        let is_spent = !matches!(verdict, Some(Verdict::Defer { .. }));
        self.counted.message(class, is_spent.then_some(message.attempts));
        let Some(verdict) = verdict else {
            // Nothing is written. The message stays leased, and is claimed again once that expires.
            self.summary.unclassified += 1;
            return;
        };

        let retried = terms.retry.error_code.filter(|_| code != ErrorCode::Deferred).or(Some(code));
        let (count, error_code) = match &verdict {
            Verdict::Done { .. } => (&mut self.summary.published, None),
            Verdict::Backoff { .. } => (&mut self.summary.backoff, retried),
            Verdict::Defer { .. } if code == ErrorCode::Unavailable => (&mut self.summary.unavailable, retried),
            Verdict::Defer { .. } => (&mut self.summary.deferred, retried),
            Verdict::Dead { .. } => (&mut self.summary.dead, Some(code)),
        };
        *count += 1;
        self.log.verdict(&message, class, &verdict, error_code);

        // A success records its destination. On a direct route, it counts only on the server that
        // leased the message, since a failover may have lost what its request stored (P12).
        let queue = terms.queue.as_ref().filter(|_| error_code.is_none()).cloned();
        let server = queue.as_deref().is_some_and(|name| Kind::Inbox.matches(name)).then_some(permit.server);
        let settlement =
            Settlement { error_code, queue, server, ends_lane, ..Settlement::new(&message, Some(verdict)) };

        if let Some(Observer(observe)) = &self.observer {
            observe(&message, &settlement);
        }
        self.send(settlement, permit).await;
    }

    /// A failure in a shared transaction gets no verdict. If the message then succeeds alone, this
    /// line is the only trace of it.
    pub(super) fn log_shared_failure(&self, message: &Message, failure: &Outcome) {
        if let Outcome::Backoff { error } | Outcome::Permanent { error } | Outcome::Unavailable { error, .. } = failure
        {
            repeated!(
                self.log.shared,
                warn,
                message.id = message.id,
                aggregate.id = message.aggregate_id,
                error = without_response(error),
                "the handler failed in a shared transaction; its messages are retried singly"
            );
        }
    }

    /// Returns a message that was not tried to `pending`.
    pub(super) async fn release(&mut self, ClaimedMessage { message, permit }: ClaimedMessage) {
        self.summary.released += 1;
        self.send(Settlement::new(&message, None), permit).await;
    }

    pub(super) async fn release_lanes(&mut self, lanes: impl IntoIterator<Item = Lane>) {
        for lane in lanes {
            for claimed in lane.into_untried() {
                self.release(claimed).await;
            }
        }
    }

    async fn send(&self, settlement: Settlement, permit: CapacityPermit) {
        // The finalizer ends only after this stage, or when both are aborted.
        if self.finalizer.send((settlement, permit)).await.is_err() {
            tracing::error!("the finalizer has stopped; a message waits for its lease to expire");
        }
    }
}

/// One line per message that was tried: a success at `debug`, a retry rate-limited, a gate always.
#[derive(Debug, Default)]
struct VerdictLog {
    backoff: LogRateLimiter,
    shared: LogRateLimiter,
    unclassified: LogRateLimiter,
    unattributed: LogRateLimiter,
}

impl VerdictLog {
    fn verdict(&self, message: &Message, outcome: &'static str, verdict: &Verdict, code: Option<ErrorCode>) {
        let Message { id, lease_version, attempts, aggregate_id, event_type, .. } = message;
        match verdict {
            Verdict::Done { broker_message_id, broker_sequence } => tracing::debug!(
                { message.id = id,
                  aggregate.id = aggregate_id,
                  lease.version = lease_version,
                  attempts,
                  broker.message.id = broker_message_id,
                  broker.sequence = broker_sequence },
                "published"
            ),
            Verdict::Backoff { delay, error } => repeated!(
                self.backoff,
                warn,
                message.id = id,
                aggregate.id = aggregate_id,
                lease.version = lease_version,
                attempts,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                event.type = event_type,
                "attempt failed; the message is retried after a backoff"
            ),
            Verdict::Defer { delay, error } if code == Some(ErrorCode::HandlerFailed) => repeated!(
                self.unattributed,
                warn,
                message.id = id,
                aggregate.id = aggregate_id,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                event.type = event_type,
                "the handler failed; the message is retried without spending an attempt"
            ),
            // The breaker logs an outage once for all messages.
            Verdict::Defer { delay, error } => tracing::debug!(
                { message.id = id,
                  aggregate.id = aggregate_id,
                  lease.version = lease_version,
                  outcome,
                  delay_seconds = delay.as_secs_f64(),
                  error = without_response(error) },
                "not published; this does not count as an attempt"
            ),
            Verdict::Dead { error } => tracing::error!(
                { message.id = id,
                  aggregate.id = aggregate_id,
                  lease.version = lease_version,
                  attempts,
                  error = without_response(error),
                  event.type = event_type },
                "message is dead; its aggregate is gated until an operator resolves it"
            ),
        }
    }

    fn unclassified(&self, message: &Message, error: &str) {
        repeated!(
            self.unclassified,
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

/// Logs and counts order gaps: messages that failed while a later one of the same request was accepted.
/// Only group batching can cause one. `tried` is in the lane's order.
fn report_gaps(tried: &[(&Message, &Outcome)]) -> u64 {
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
    use crate::dispatcher::capacity::tests::claimed_message;

    /// Counts order gaps and refuses to count anything else.
    #[derive(Default)]
    struct Gaps(Arc<AtomicU64>);

    impl Recorder for Gaps {
        fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
            assert_eq!(key.name(), "outbox_order_gaps_total");
            Counter::from_arc(self.0.clone())
        }

        fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
            panic!("{key}")
        }

        fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
            panic!("{key}")
        }
    }

    #[derive(Clone, Default)]
    struct VerdictLog(Arc<Mutex<Vec<u8>>>);

    impl Write for VerdictLog {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// What is returned, counted and logged where the messages 1, 2, 3 and so on of one lane end so.
    fn reported(outcomes: &[Outcome]) -> (u64, u64, Vec<String>) {
        let messages: Vec<_> = (1..).take(outcomes.len()).map(|id| claimed_message("order-7", id).message).collect();
        let tried: Vec<_> = messages.iter().zip(outcomes).collect();
        let (gaps, log) = (Gaps::default(), VerdictLog::default());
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
    fn without_overtaking_there_is_no_gap() {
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
    fn each_gap_is_reported_once_without_payload() {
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
