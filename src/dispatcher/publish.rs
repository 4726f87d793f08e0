//! The publish stage: fills requests with the heads of lanes, and turns outcomes into verdicts.
//!
//! Continuous batching: a request goes out as soon as a destination has a free slot and a lane waits, with as many
//! heads as are ready then. Under load the slots are taken and requests fill up; only long lanes linger for
//! others. No aggregate has two requests in flight, and no request holds two messages of one aggregate (P2), unless
//! group batching allows some: then what heads leave free is filled with the messages right behind them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::arrivals::Arrivals;
use self::blame::{blame, request_end};
use self::ready::{Batch, Ready};
use self::request::{EndedRequest, Share, Tried};
use self::verdicts::{Ended, Retry, Verdicts};
use super::Summary;
use super::capacity::{Held, Load};
use super::destination::breaker::{RequestEnd, Turn};
use super::destination::outages::Found;
use super::destination::suspects::{Counts, Suspects};
use super::destination::{Breakers, PROBE_ROWS, RequestStart};
use super::finalizer::Finish;
use super::lane::Lane;
use super::records::Records;
use super::wakeup::{Reason, Wakeup};
use crate::message::Message;
use crate::model::config::{DEDUPLICATION_WINDOW, DispatcherConfig};
use crate::model::outcome::{Outcome, Trouble};
use crate::model::target::HoldKind;
use crate::publisher::{Destination, Publisher};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};
use crate::telemetry::span::Span;

mod arrivals;
mod blame;
mod linger;
mod ready;
mod request;
mod verdicts;

/// Owns every lane between claim and finalize.
pub(super) struct PublishStage<P> {
    publisher: Arc<P>,
    config: DispatcherConfig,
    verdicts: Verdicts,
    ready: Ready,
    requests: JoinSet<EndedRequest>,
    /// Responses that wait for their record. They occupy no request slot.
    comparisons: JoinSet<EndedRequest>,
    breakers: Arc<Breakers>,
    suspects: Suspects,
    wakeup: Arc<Wakeup>,
    records: Records,
    load: watch::Sender<Load>,
    too_late: Repeated,
}

impl<P: Publisher> PublishStage<P> {
    pub(super) fn new(
        publisher: P,
        config: DispatcherConfig,
        finishes: mpsc::Sender<Finish>,
        breakers: Arc<Breakers>,
        wakeup: Arc<Wakeup>,
        records: Records,
    ) -> Self {
        Self {
            publisher: Arc::new(publisher),
            verdicts: Verdicts::new(config.patience, finishes),
            config,
            ready: Ready::default(),
            requests: JoinSet::new(),
            comparisons: JoinSet::new(),
            breakers,
            suspects: Suspects::default(),
            wakeup,
            records,
            load: watch::Sender::default(),
            too_late: Repeated::default(),
        }
    }

    pub(super) fn load(&self) -> watch::Receiver<Load> {
        self.load.subscribe()
    }

    /// Runs until no more lanes come and every message has its verdict. After `stop` nothing new is sent: what waits
    /// is handed back, what is in flight ends.
    pub(super) async fn run(mut self, mut lanes: mpsc::Receiver<Vec<Lane>>, stop: CancellationToken) -> Summary {
        let (mut more, mut arrivals) = (true, Arrivals::default());
        let mut before_stop = self.verdicts.summary;
        while more || !arrivals.is_empty() || !self.ready.is_empty() || self.requests.len() + self.comparisons.len() > 0
        {
            for lane in arrivals.pop() {
                self.accept(lane).await;
            }
            if stop.is_cancelled() {
                for lane in self.ready.take_all() {
                    self.verdicts.release_all(lane).await;
                }
            } else {
                before_stop = self.verdicts.summary;
            }
            let later = self.start_requests().await;
            self.load.send_replace(self.ready.load());
            tokio::select! {
                claimed = lanes.recv(), if more => match claimed {
                    Some(claimed) => arrivals.push(claimed, self.publisher.as_ref()),
                    None => more = false,
                },
                // lets the runtime send the last request and read responses
                () = tokio::task::yield_now(), if !arrivals.is_empty() => {}
                Some(ended_request) = self.requests.join_next() => match ended_request {
                    Ok(ended_request) => self.take_response(ended_request).await,
                    // the request's own panics are caught inside it
                    Err(error) => report_lost(&error),
                },
                Some(compared) = self.comparisons.join_next() => match compared {
                    Ok(ended_request) => self.take_ended(ended_request).await,
                    Err(error) => report_lost(&error),
                },
                () = tokio::time::sleep_until(later.unwrap_or_else(Instant::now)), if later.is_some() => {}
                () = stop.cancelled(), if !self.ready.is_empty() => {}
                // the last waiting lanes were just handed back
                else => {}
            }
        }
        if stop.is_cancelled() {
            tracing::info!(
                published = self.verdicts.summary.published - before_stop.published,
                handed_back = self.verdicts.summary.released - before_stop.released,
                "stopping: no requests in flight"
            );
        }
        self.verdicts.summary
    }

    async fn accept(&mut self, lane: Lane) {
        if lane.is_cancelled() {
            return self.verdicts.release_all(lane).await;
        }
        let Some(head) = lane.head() else { return };
        match self.publisher.destination(head) {
            Some(destination) if self.breakers.is_open(&destination, self.publisher.as_ref()) => {
                self.verdicts.release_all(lane).await;
            }
            Some(destination) if self.breakers.is_half_open(&destination, self.publisher.as_ref()) => {
                self.accept_for_probe(&destination, lane).await;
            }
            Some(destination) => self.ready.push(&destination, lane),
            None => self.refuse(lane).await,
        }
    }

    /// Keeps as much as a claim for a probe brings. A whole batch may come, if such a claim found nothing to probe with, and the
    /// probe may hang: what waits for it is held all the while, and so is the room it takes from other destinations.
    async fn accept_for_probe(&mut self, destination: &Destination, mut lane: Lane) {
        if self.ready.count(destination) >= PROBE_ROWS as usize {
            return self.verdicts.release_all(lane).await;
        }
        for held in lane.take_tail() {
            self.verdicts.release(held).await;
        }
        self.ready.push(destination, lane);
    }

    /// A lane without a route waits like one whose destination is down: it may be a missing flag of this process.
    async fn refuse(&mut self, mut lane: Lane) {
        let Some(Held { message, permit }) = lane.take_head() else { return };
        let aggregate_type = &message.aggregate_type;
        let error = format!("no route for aggregate type `{aggregate_type}`: add one and restart");
        let found = Found { trouble: Trouble::Route, error: error.clone(), since: Instant::now() };
        if self.breakers.troubles.found(HoldKind::AggregateType, aggregate_type, found) {
            tracing::error!(
                message.id = message.id,
                aggregate.id = message.aggregate_id,
                aggregate.type = aggregate_type,
                "no route for this aggregate type; its messages wait until one is added by --route, or they are skipped"
            );
        }
        // the older, the less often: somebody has to do something about it
        let wait = message.age.max(self.config.patience.backoff.base);
        let tried = vec![Tried { message, permit, outcome: Outcome::Unavailable { trouble: Trouble::Route, error } }];
        // an outcome that is not Published ends the lane
        let _ended = self.verdicts.conclude(tried, lane, None, Retry { wait, is_handler: false }).await;
    }

    /// Starts what may start now. Returns when a destination that a lane waits for takes requests again.
    async fn start_requests(&mut self) -> Option<Instant> {
        self.honour_pauses().await;
        for lane in self.ready.take_too_late(Instant::now()) {
            repeated!(
                self.too_late,
                warn,
                message.id = lane.head().map(|head| head.id),
                "lease about to expire; released unsent messages"
            );
            self.verdicts.release_all(lane).await;
        }
        let (now, group_batching) = (Instant::now(), self.config.group_batching as usize);
        let breakers = Arc::clone(&self.breakers);
        let access = |destination: &Destination| breakers.access(destination, now);
        while let Some(batch) = self.ready.take(self.publisher.as_ref(), access, group_batching, &self.suspects) {
            self.start(batch);
        }
        // asked of the same moment: at a later one the destination could be open, and nobody would come back to it
        self.ready.later(access)
    }

    /// Releases what waits for a destination that asked for a pause, which may outlast the lease.
    async fn honour_pauses(&mut self) {
        let pauses = self.ready.destinations().filter_map(|destination| {
            let pause = self.publisher.retry_after(destination).filter(|pause| !pause.is_zero())?;
            Some((destination.clone(), pause))
        });
        for (destination, pause) in pauses.collect::<Vec<_>>() {
            self.breakers.pause(&destination, self.publisher.as_ref(), pause);
            for lane in self.ready.take_of(&destination) {
                self.verdicts.release_all(lane).await;
            }
        }
    }

    fn start(&mut self, batch: Batch) {
        let Batch { destination, shares, taken_at } = batch;
        if !self.publisher.is_handler(&destination) {
            self.count_late_copies(&shares);
        }
        let mut sent = Vec::new();
        let rests = shares.into_iter().map(|share| share.take_into(&mut sent)).collect();
        let bytes = sent.iter().map(|message| self.publisher.size(message)).sum();
        metrics::request_starts(destination.label(), sent.len(), bytes);
        let system = self.publisher.system_of(&destination);
        let spans = sent.iter().map(|message| Span::start(message, destination.label(), system)).collect();
        let request_start = self.breakers.request_starts(&destination, self.publisher.as_ref(), Instant::now());
        let publisher = Arc::clone(&self.publisher);
        let timeout = self.config.publish_timeout;
        self.requests.spawn(async move {
            let outcomes = request::send(publisher.as_ref(), &destination, &sent, timeout).await;
            EndedRequest {
                destination,
                request_start,
                taken_at,
                took: request_start.started.elapsed(),
                sent,
                rests,
                spans,
                outcomes,
            }
        });
    }

    /// Counts messages whose first try SQS may have forgotten by now.
    fn count_late_copies(&self, shares: &[Share]) {
        let now = Instant::now();
        let late = shares.iter().map(|Share { messages, lane }| {
            let since_claim = self.since_claim(lane, now);
            let is_late = |tried: Duration| tried + since_claim > DEDUPLICATION_WINDOW;
            messages.iter().filter(|held| held.message.first_tried.is_some_and(is_late)).count()
        });
        metrics::dedup_window_exceeded(late.sum());
    }

    /// How long ago its claim was sent.
    fn since_claim(&self, lane: &Lane, now: Instant) -> Duration {
        (now + self.config.start_within()).saturating_duration_since(lane.start_by())
    }

    /// Frees the request's slot. In an inbox, a handler's response counts only together with its record.
    async fn take_response(&mut self, mut ended: EndedRequest) {
        self.ready.ended_request(&ended.destination, ended.taken_at);
        let is_handler = self.publisher.is_handler(&ended.destination);
        if !(is_handler && matches!(&ended.outcomes[..], [outcome] if self.records.can_change(outcome))) {
            return self.take_ended(ended).await;
        }
        let records = self.records.clone();
        self.comparisons.spawn(async move {
            ended.outcomes[0] = records.settle(&ended.sent[0], ended.outcomes[0].clone()).await;
            ended
        });
    }

    async fn take_ended(&mut self, ended_request: EndedRequest) {
        let EndedRequest { destination, request_start, took, sent, rests, spans, outcomes, .. } = ended_request;
        metrics::request_ends(destination.label(), request::result(&outcomes), took);
        let is_handler = self.publisher.is_handler(&destination);
        let (outcomes, decided) = if let (true, [message], [outcome]) = (is_handler, &sent[..], &outcomes[..]) {
            let (outcome, request_end) = self.compare(&destination, request_start, message, outcome.clone());
            (vec![outcome], Some(request_end))
        } else {
            let counts = self.count(&destination, request_start, &outcomes);
            (blame(&mut self.suspects, request_start, counts, &sent, outcomes), None)
        };
        spans.into_iter().zip(&outcomes).for_each(|(span, outcome)| span.end(outcome));
        let wait = self.note(&destination, request_start, &outcomes, decided).await;
        let accepted = metrics::Accepted::of(destination.label());
        if outcomes.iter().any(Outcome::is_published) {
            accepted.request();
        }
        let queue = destination.label().into();
        let mut answers = sent.into_iter().zip(outcomes);
        for rest in rests {
            let (tried, lane) = rest.with_outcomes(&mut answers);
            let since_claim = self.since_claim(&lane, Instant::now());
            let published = tried.iter().filter(|tried| tried.is_published());
            accepted.messages(published.map(|tried| tried.message.age.saturating_add(since_claim)));
            match self.verdicts.conclude(tried, lane, Some(&queue), Retry { wait, is_handler }).await {
                Ended::Advances(lane) => {
                    if lane.runs_low() {
                        self.wakeup.wake(Reason::LaneEnded);
                    }
                    self.accept(lane).await;
                }
                // The same reply may have opened the breaker, and an open one took out what waited before: a lane that
                // came after would be held, unsent, until something else is claimed.
                Ended::Waits(lane) if self.breakers.is_open(&destination, self.publisher.as_ref()) => {
                    self.verdicts.release_all(lane).await;
                }
                Ended::Waits(lane) => self.ready.push_front(&destination, lane),
                Ended::Over => {}
            }
        }
    }

    /// Attributes a handler's outcome to the message or the handler.
    fn compare(
        &self,
        destination: &Destination,
        request_start: RequestStart,
        message: &Message,
        outcome: Outcome,
    ) -> (Outcome, RequestEnd) {
        let outcome = match outcome {
            // it may have aged in an outage, so age alone must not kill it
            Outcome::Defer { reason, .. } if message.age >= self.config.patience.max_defer_age => {
                Outcome::Backoff { error: format!("deferred past the maximum age: {reason}") }
            }
            outcome => outcome,
        };
        self.breakers.judge(destination, self.publisher.as_ref(), request_start, message, outcome)
    }

    /// Counts a request that was answered, or not. The counts of its destination.
    fn count(&self, destination: &Destination, request_start: RequestStart, outcomes: &[Outcome]) -> Counts {
        let publisher = self.publisher.as_ref();
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::TimedOut { .. })) {
            self.breakers.count(destination, publisher, true)
        } else if outcomes.iter().any(Outcome::is_published) {
            self.breakers.count(destination, publisher, false)
        } else {
            request_start.counts
        }
    }

    /// Reports to the breaker what came back. Returns how long a message waits that the destination did not take.
    async fn note(
        &mut self,
        destination: &Destination,
        request_start: RequestStart,
        outcomes: &[Outcome],
        decided: Option<RequestEnd>,
    ) -> Duration {
        let (request_end, error) = request_end(outcomes);
        let request_end = decided.unwrap_or(request_end);
        let publisher = self.publisher.as_ref();
        let turn = self.breakers.request_ends(destination, publisher, request_start, request_end, error);
        match turn {
            Some(Turn::Opened | Turn::StaysOpen) => {
                self.verdicts.summary.outages += u64::from(turn == Some(Turn::Opened));
                for lane in self.ready.take_of(destination) {
                    self.verdicts.release_all(lane).await;
                }
            }
            Some(Turn::Closed) => self.wakeup.wake(Reason::BreakerClosed),
            None => {}
        }
        if self.breakers.is_open(destination, self.publisher.as_ref()) {
            // due at once: the breaker holds it back
            Duration::ZERO
        } else {
            self.config.patience.backoff.base
        }
    }
}

fn report_lost(error: &JoinError) {
    tracing::error!(%error, "a publish request was lost; its messages wait for their lease to expire");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::held;
    use crate::publisher::Limits;

    /// Reports how many messages each request has, and never answers.
    struct Hanging(mpsc::UnboundedSender<usize>);

    impl Publisher for Hanging {
        fn destination(&self, _message: &Message) -> Option<Destination> {
            Some(Destination::new("queue"))
        }

        fn limits(&self, _destination: &Destination) -> Limits {
            Limits { entries: 10, bytes: 1_000 }
        }

        fn size(&self, _message: &Message) -> usize {
            1
        }

        async fn publish(&self, _destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
            self.0.send(messages.len()).unwrap();
            std::future::pending().await
        }
    }

    // P8
    #[tokio::test]
    async fn while_a_probe_hangs_ten_messages_are_held_however_many_were_claimed() {
        let (sent, mut requests) = mpsc::unbounded_channel();
        let (publisher, queue) = (Hanging(sent), Destination::new("queue"));
        let config = DispatcherConfig::default();
        let breakers = Arc::new(Breakers::new(config.breaker, config.concurrency));
        let request_start = breakers.request_starts(&queue, &publisher, Instant::now());
        breakers.request_ends(&queue, &publisher, request_start, RequestEnd::Failed(Trouble::Network), None);
        assert!(breakers.admission(Instant::now() + config.breaker.cap).unwrap().probes);

        let (to_finalizer, mut written) = mpsc::channel(1_000);
        let wakeup = Arc::new(Wakeup::new(config.poll_interval));
        let stage =
            PublishStage::new(publisher, config, to_finalizer, breakers, wakeup, crate::dispatcher::records::open().0);
        let (claimed, lanes) = mpsc::channel(1);
        let messages = (0..90).map(|id| held(&format!("order-{:02}", id / 3), id)).collect();
        claimed.send(Lane::split(messages, Instant::now() + Duration::from_mins(1))).await.unwrap();
        let stage = tokio::spawn(stage.run(lanes, CancellationToken::new()));
        assert_eq!(requests.recv().await, Some(1), "a probe is one message");
        for _ in PROBE_ROWS..90 {
            tokio::time::timeout(Duration::from_secs(5), written.recv()).await.expect("the others are released");
        }
        assert!(written.try_recv().is_err());
        stage.abort();
    }
}
