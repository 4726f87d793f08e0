//! The publish stage: fills requests with the heads of lanes, and turns outcomes into verdicts.
//!
//! A request starts as soon as its destination has a free slot and a lane waits, so requests fill up
//! only under load. No aggregate has two requests in flight. No request has two messages of one
//! aggregate (P2), unless its destination accepts runs, its inbox waits for predecessors, or the user has chosen so.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::isolation::Isolation;
use self::ready::{PackedRequest, ReadyLanes};
use self::request::{EndedRequest, LaneShare, TriedMessage};
use self::verdicts::{LaneStep, SettlementTerms, Verdicts};
use super::Summary;
use super::capacity::{CapacityPermit, ClaimedMessage, PublishLoad, WriteUrgency};
use super::destination::breaker::BreakerTransition;
use super::destination::outages::Outage;
use super::destination::policy::{Identity, Policy, Prefetch};
use super::destination::{DestinationState, Destinations, PROBE_ROWS};
use super::fan_out::FanOut;
use super::finalizer::statements::Settlement;
use super::lane::Lane;
use super::records::Records;
use super::shared::SharedState;
use super::wakeup::{WakeReason, Wakeup};
use crate::config::dispatcher::{DEDUPLICATION_WINDOW, DispatcherConfig};
use crate::dispatcher::tasks::route_lease::RouteKeeper;
use crate::inbox::handler::REQUEST_OVERTIME;
use crate::inbox::handler::calls::WRITE_TIMEOUT;
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::target::HoldKind;
use crate::publisher::{Publisher, link};
use crate::store::Store;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::telemetry::scope;
use crate::telemetry::span::Span;

mod isolation;
mod linger;
mod prolong;
mod ready;
mod request;
mod runs;
mod verdicts;

pub(super) use verdicts::Observer;

/// Owns every lane between claim and finalize.
pub(super) struct PublishStage<P> {
    publisher: Arc<P>,
    store: Store,
    /// Sends in the publisher's place, where that has a direct route.
    fan_out: Option<Arc<FanOut>>,
    isolation: Arc<Isolation>,
    routes: Arc<RouteKeeper>,
    config: DispatcherConfig,
    verdicts: Verdicts,
    ready: ReadyLanes,
    requests: JoinSet<EndedRequest>,
    /// Responses that wait for their record. They occupy no request slot.
    comparisons: JoinSet<EndedRequest>,
    destinations: Arc<Destinations>,
    wakeup: Arc<Wakeup>,
    records: Records,
    load: watch::Sender<PublishLoad>,
    too_late: LogRateLimiter,
}

impl<P: Publisher> PublishStage<P> {
    pub(super) fn new(
        publisher: Arc<P>,
        shared: &SharedState,
        finalizer: mpsc::Sender<(Settlement, CapacityPermit)>,
        observer: Option<Observer>,
    ) -> Self {
        Self {
            publisher,
            store: shared.store.clone(),
            fan_out: shared.fan_out.clone(),
            isolation: Arc::new(Isolation::new(shared)),
            routes: Arc::clone(&shared.routes),
            config: shared.config.clone(),
            verdicts: Verdicts::new(shared.config.patience, finalizer, observer),
            ready: ReadyLanes::default(),
            requests: JoinSet::new(),
            comparisons: JoinSet::new(),
            destinations: Arc::clone(&shared.destinations),
            wakeup: Arc::clone(&shared.wakeup),
            records: shared.records.clone(),
            load: watch::Sender::default(),
            too_late: LogRateLimiter::default(),
        }
    }

    pub(super) fn load(&self) -> watch::Receiver<PublishLoad> {
        self.load.subscribe()
    }

    /// Runs until the claimer has ended and every message is settled. After `stop`, waiting lanes
    /// are released, and requests in flight complete.
    pub(super) async fn run(mut self, mut lanes: mpsc::Receiver<Vec<Lane>>, stop: CancellationToken) -> Summary {
        let mut is_claimer_running = true;
        let mut before_stop = self.verdicts.summary;

        // No result waits for this task, which ends with the stage.
        let (isolation, stopped) = (Arc::clone(&self.isolation), stop.clone().cancelled_owned());
        let _stopping = AbortOnDropHandle::new(tokio::spawn(scope::inherited(async move {
            stopped.await;
            isolation.stop().await;
        })));

        while is_claimer_running || !self.ready.is_empty() || self.requests.len() + self.comparisons.len() > 0 {
            if stop.is_cancelled() {
                self.verdicts.release_lanes(self.ready.take_all()).await;
            } else {
                before_stop = self.verdicts.summary;
            }

            let retry_at = self.start_requests().await;
            self.load.send_replace(self.ready.load());

            tokio::select! {
                claimed = lanes.recv(), if is_claimer_running => {
                    is_claimer_running = claimed.is_some();
                    for lane in claimed.into_iter().flatten() {
                        self.accept(lane).await;
                    }
                }
                Some(ended) = self.requests.join_next() => match ended {
                    Ok(ended) => self.take_response(ended).await,
                    // A publisher's panic is caught inside the task.
                    Err(error) => report_lost(&error),
                },
                Some(compared) = self.comparisons.join_next() => match compared {
                    Ok(ended) => self.conclude(ended).await,
                    Err(error) => report_lost(&error),
                },
                () = tokio::time::sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => {}
                () = stop.cancelled(), if !self.ready.is_empty() => {}
                // The last waiting lanes were just released.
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

    /// Queues the lane for the destination of its head.
    async fn accept(&mut self, mut lane: Lane) {
        if lane.is_cancelled() {
            return self.verdicts.release_lanes([lane]).await;
        }
        let Some(head) = lane.head() else { return };
        let Some(destination) = self.publisher.destination(head) else {
            // A claim leaves out such a head, but not such a successor.
            if self.routes.leaves_to_others(&head.aggregate_type) {
                return self.verdicts.release_lanes([lane]).await;
            }
            return self.defer_unrouted(lane).await;
        };
        let target = self.destinations.target(&destination, self.publisher.as_ref());
        if !target.is_closed() {
            // A probe may hang. Only its candidates may occupy capacity meanwhile, not a whole batch.
            if target.is_open() || self.ready.count(&target) >= PROBE_ROWS as usize {
                return self.verdicts.release_lanes([lane]).await;
            }
            for claimed in lane.take_tail() {
                self.verdicts.release(claimed).await;
            }
        } else if target.max_lanes(Instant::now()).is_some_and(|max| self.ready.count_all(&target) >= max) {
            // A shared claim is not limited for this destination.
            return self.verdicts.release_lanes([lane]).await;
        }
        self.ready.push(&target, lane);
    }

    /// A missing route is treated like an outage: it may be a mistake in this process's options.
    async fn defer_unrouted(&mut self, mut lane: Lane) {
        let Some(ClaimedMessage { message, permit }) = lane.take_head() else { return };
        let aggregate_type = &message.aggregate_type;
        let error = format!("no route for aggregate type `{aggregate_type}`: add one and restart");
        let outage = Outage { trouble: Trouble::Route, error: error.clone(), since: Instant::now() };
        if self.destinations.outages.observe(HoldKind::AggregateType, aggregate_type, outage) {
            tracing::error!(
                message.id = message.id,
                aggregate.id = message.aggregate_id,
                aggregate.type = aggregate_type,
                "no route for this aggregate type; its messages wait until one is added by --route, or they are skipped"
            );
        }
        // Older messages are retried less often, since only an operator can help them.
        let wait = message.age.max(self.config.patience.backoff.base);
        let outcome = Outcome::Unavailable { trouble: Trouble::Route, error: error.into() };
        let tried = vec![TriedMessage { message, permit, outcome }];
        let terms =
            SettlementTerms { queue: None, retry: Policy::BROKER.retry, wait, has_runs: false, inbox_waits: false };
        let _ended = self.verdicts.conclude(tried, lane, &terms).await;
    }

    /// Starts every request that may start now. Returns when to try again, if a lane waits for a timer.
    async fn start_requests(&mut self) -> Option<Instant> {
        self.honour_pauses().await;
        for lane in self.ready.take_too_late(Instant::now()) {
            repeated!(
                self.too_late,
                warn,
                message.id = lane.head().map(|head| head.id),
                "lease about to expire; released unsent messages"
            );
            self.verdicts.release_lanes([lane]).await;
        }
        self.verdicts.release_lanes(self.ready.take_surplus_retries(Instant::now())).await;

        // One instant for both calls: a pause that ended between them would wake nobody.
        let now = Instant::now();
        let group_batching = self.config.group_batching as usize;
        let access = |target: &DestinationState| target.access(now);
        while let Some(batch) = self.ready.take(self.publisher.as_ref(), access, group_batching) {
            self.start(batch);
        }
        self.ready.later(access)
    }

    /// Releases the lanes of a destination that asked for a pause, which may outlast the lease.
    async fn honour_pauses(&mut self) {
        let pauses = self.ready.targets().filter_map(|target| {
            let pause = self.publisher.retry_after(&target.destination).filter(|pause| !pause.is_zero())?;
            Some((Arc::clone(target), pause))
        });
        for (target, pause) in pauses.collect::<Vec<_>>() {
            target.pause(pause);
            self.verdicts.release_lanes(self.ready.take_of(&target)).await;
        }
    }

    /// Sends one request, in a task of its own.
    fn start(&mut self, PackedRequest { target, shares, taken_at }: PackedRequest) {
        let fan_out = self.fan_out.clone().filter(|fan_out| fan_out.has_route(&target.destination));
        // The inbox of a direct route drops a duplicate of any age.
        if target.policy.identity == Identity::Windowed && fan_out.is_none() {
            self.count_late_copies(&shares);
        }

        let label = target.destination.label();
        let server = request::common_server(&shares);
        let start_by = shares.iter().map(|share| share.lane.start_by()).min().unwrap_or(taken_at);
        let mut sent = Vec::new();
        let shares = shares.into_iter().map(|share| share.take_into(&mut sent)).collect();
        if target.is_linked_queue() {
            link::mark_runs(&mut sent);
        }

        metrics::request_starts(label, sent.len(), sent.iter().map(|message| self.publisher.size(message)).sum());
        let system = self.publisher.system_of(&target.destination);
        let spans = sent.iter().map(|message| Span::start(message, label, system)).collect();
        let start = target.request_starts(&sent, Instant::now());

        let publisher = Arc::clone(&self.publisher);
        let isolation = Arc::clone(&self.isolation);
        let timeout = self.config.publish_timeout;
        let overtime = if target.policy.is_in_process() { REQUEST_OVERTIME } else { Duration::ZERO };
        let remote_steps = target.destination.event_type().map(|it| (it.max_duration, self.store.clone()));
        self.requests.spawn(scope::inherited(async move {
            let publishing = async {
                match fan_out {
                    Some(fan_out) => fan_out.publish(&target.destination, &sent, server).await,
                    None => publisher.publish(&target.destination, &sent).await,
                }
            };
            let sending = async {
                let (Some((duration, store)), [message]) = (&remote_steps, sent.as_slice()) else {
                    return request::send(publishing, &sent, timeout + overtime).await;
                };
                if !Box::pin(prolong::lease_lasts(store, message, *duration, start_by, timeout)).await {
                    return vec![Outcome::Withheld];
                }
                // The steps end by their own timeouts. Only the fenced write of their result may follow.
                request::send(publishing, &sent, *duration + WRITE_TIMEOUT + timeout).await
            };
            let outcomes = isolation.run(&target, &sent, start_by, sending).await;

            EndedRequest { target, start, taken_at, took: start.started.elapsed(), sent, shares, spans, outcomes }
        }));
    }

    /// Counts messages whose first try has left the deduplication window.
    fn count_late_copies(&self, shares: &[LaneShare]) {
        let now = Instant::now();
        let late = shares.iter().map(|LaneShare { messages, lane }| {
            let since_claim = self.since_claim(lane, now);
            let is_late = |tried: Duration| tried + since_claim > DEDUPLICATION_WINDOW;
            messages.iter().filter(|claimed| claimed.message.first_tried.is_some_and(is_late)).count()
        });
        metrics::dedup_window_exceeded(late.sum());
    }

    fn since_claim(&self, lane: &Lane, now: Instant) -> Duration {
        (now + self.config.start_within()).saturating_duration_since(lane.start_by())
    }

    /// Frees the request's slot. In an inbox, a response counts only together with its record.
    async fn take_response(&mut self, mut ended: EndedRequest) {
        self.ready.ended_request(&ended.target, ended.taken_at);
        ended.target.responded(&mut ended.start, &ended.outcomes);
        let is_recorded = ended.target.policy.identity == Identity::Recorded;
        let is_retry = ended.sent.iter().any(|message| message.first_tried.is_some());
        let can_change = |outcome| self.records.can_change(outcome, is_retry);
        if !(is_recorded && ended.outcomes.iter().any(can_change)) {
            return self.conclude(ended).await;
        }
        let records = self.records.clone();
        self.comparisons.spawn(scope::inherited(async move {
            let responses = ended.sent.iter().zip(std::mem::take(&mut ended.outcomes));
            let settled = responses.map(|(message, outcome)| records.settle(message, outcome));
            ended.outcomes = join_all(settled).await;
            ended
        }));
    }

    /// Judges a request's outcomes, settles its messages, and continues or ends their lanes.
    async fn conclude(&mut self, ended: EndedRequest) {
        let EndedRequest { target, start, took, mut sent, shares, spans, mut outcomes, .. } = ended;
        let label = target.destination.label();
        metrics::request_ends(label, request::result(&outcomes), took);

        // A handler can apply a run in one transaction, whose messages then fail together. Only the
        // first that was not published gets a verdict.
        let has_runs = target.policy.packing.has_runs() && sent.len() > 1;
        if has_runs {
            runs::isolate_failures(&mut sent, &mut outcomes, |message, failure| {
                self.verdicts.log_shared_failure(message, failure);
            });
        }

        // Each failure is attributed to its message or to the destination, whose failures spend no attempt (P7).
        let timed_out = outcomes.iter().position(|outcome| matches!(outcome, Outcome::TimedOut { .. }));
        let (outcomes, transition) = target.request_ends(start, &sent, outcomes);
        if let Some(hanging) = timed_out.and_then(|at| sent.get(at)) {
            self.release_if_crowded(&target, hanging).await;
        }
        if let Some(transition) = transition {
            self.follow_breaker(&target, transition).await;
        }

        for (span, outcome) in spans.into_iter().zip(&outcomes) {
            span.end(outcome);
        }
        let accepted = metrics::Accepted::of(label);
        if outcomes.iter().any(Outcome::is_published) {
            accepted.request();
        }

        // An open breaker delays the retry by itself.
        let wait = if target.is_open() { Duration::ZERO } else { self.config.patience.backoff.base };
        let queue = Some(target.destination.route().label().into());
        // By default, a run has only left for an inbox that waits.
        let inbox_waits =
            target.is_linked_queue() && (self.config.group_batching == 0 || target.has_waiting_inbox(Instant::now()));
        let terms = SettlementTerms { queue, retry: target.policy.retry, wait, has_runs, inbox_waits };

        // A broker's responses are large enough without gathering, and its claims wait for their capacity.
        let may_gather = target.policy.prefetch == Prefetch::Slots && self.ready.has_backlog(&target);

        let mut responses = sent.into_iter().zip(outcomes);
        for share in shares {
            let (mut tried, lane) = share.with_outcomes(&mut responses);
            if may_gather {
                for message in &mut tried {
                    message.permit.urgency = WriteUrgency::Backlog;
                }
            }

            let since_claim = self.since_claim(&lane, Instant::now());
            let published = tried.iter().filter(|tried| tried.is_published());
            accepted.messages(published.map(|tried| tried.message.age.saturating_add(since_claim)));

            let step = self.verdicts.conclude(tried, lane, &terms).await;
            self.continue_lane(&target, step).await;
        }
    }

    /// Releases the waiting lanes of a hanging message's type, if the handler's calls crowd out others.
    /// They were claimed while calls were quick, and each may now keep a slot until its timeout.
    async fn release_if_crowded(&mut self, target: &Arc<DestinationState>, hanging: &Message) {
        if target.is_crowded_by_calls() {
            self.verdicts.release_lanes(self.ready.take_of_type(target, hanging)).await;
        }
    }

    /// Releases a destination's lanes when its circuit breaker opens, and wakes the claimer when it closes.
    async fn follow_breaker(&mut self, target: &Arc<DestinationState>, transition: BreakerTransition) {
        match transition {
            BreakerTransition::Closed => return self.wakeup.wake(WakeReason::BreakerClosed),
            BreakerTransition::Opened => self.verdicts.summary.outages += 1,
            BreakerTransition::StaysOpen => {}
        }

        // A breaker that pauses only retries lets other messages through.
        if target.is_open() {
            self.verdicts.release_lanes(self.ready.take_of(target)).await;
        }
    }

    /// Queues a lane for its next request. Only here does a lane return from a request, so it never has
    /// two in flight (P2).
    async fn continue_lane(&mut self, target: &Arc<DestinationState>, step: LaneStep) {
        match step {
            LaneStep::Advance(lane) => {
                if lane.runs_low() {
                    self.wakeup.wake(WakeReason::LaneEnding);
                }
                self.accept(lane).await;
            }
            // This response may have opened the breaker, which has released the other lanes already.
            LaneStep::Repeat(lane) if target.is_open() => self.verdicts.release_lanes([lane]).await,
            LaneStep::Repeat(lane) => self.ready.push_front(target, lane),
            LaneStep::End => {}
        }
    }
}

fn report_lost(error: &JoinError) {
    tracing::error!(%error, "a publish request was lost; its messages wait for their lease to expire");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::Dispatcher;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::dispatcher::destination::tests::{destinations, open};
    use crate::dispatcher::shared::RunMode;
    use crate::publisher::{Destination, Limits};
    use crate::store::Store;

    /// Reports how many messages each request has, and never responds.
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
    async fn a_hanging_probe_holds_only_ten_messages() {
        let (sent, mut requests) = mpsc::unbounded_channel();
        let (publisher, queue) = (Hanging(sent), Destination::new("queue"));
        let (config, destinations) = (DispatcherConfig::default(), Arc::new(destinations(&publisher)));
        open(&destinations.target(&queue, &publisher));
        assert!(destinations.admission(Instant::now() + config.breaker.cap).unwrap().probes);

        let (to_finalizer, mut written) = mpsc::channel(1_000);
        // The stage runs no statement, so this pool never connects.
        let store = Store::new(sqlx::PgPool::connect_lazy("postgres://127.0.0.1:1").unwrap());
        let dispatcher = Dispatcher::new(store, publisher, config).unwrap();
        let shared = SharedState { destinations, ..dispatcher.prepare(RunMode::Continuous).0 };
        let stage = PublishStage::new(dispatcher.publisher, &shared, to_finalizer, None);
        let (claimed, lanes) = mpsc::channel(1);
        let messages = (0..90).map(|id| claimed_message(&format!("order-{:02}", id / 3), id)).collect();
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
