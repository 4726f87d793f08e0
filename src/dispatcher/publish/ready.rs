//! Lanes that wait for a request to their destination.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use tokio::time::Instant;

use super::linger::{LONG_LANE, Linger};
use super::request::{LaneShare, fill};
use super::runs::RequestSize;
use crate::dispatcher::capacity::PublishLoad;
use crate::dispatcher::destination::DestinationState;
use crate::dispatcher::destination::breaker::SendAccess;
use crate::dispatcher::destination::policy::{Concurrency, Packing};
use crate::dispatcher::lane::Lane;
use crate::message::Message;
use crate::publisher::{Limits, Publisher};

/// An adaptive limit rises without a response when requests hang. Waiting lanes look for that this often.
const RECHECK_LIMIT: Duration = Duration::from_millis(250);

/// One queue of lanes per destination.
#[derive(Debug, Default)]
pub(super) struct ReadyLanes {
    queues: Vec<DestinationLanes>,
    /// Which destination is served first next time, so that a busy one cannot starve the others.
    turn: usize,
}

/// The lanes that wait for one destination, the longest-waiting first.
#[derive(Debug)]
struct DestinationLanes {
    target: Arc<DestinationState>,
    lanes: VecDeque<Lane>,
    in_flight: usize,
    linger: Linger,
    /// Set while the lanes wait for those of a request in flight.
    lingers_until: Option<Instant>,
    /// How many messages of one lane the last request had room for.
    per_lane: usize,
}

impl DestinationLanes {
    /// Whether all its lanes fit into one request with room for another.
    fn is_partial(&self, publisher: &impl Publisher, group_batching: usize) -> bool {
        let limits = publisher.limits(&self.target.destination);
        let sizes = self.lanes.iter().filter_map(Lane::head).map(|head| publisher.size(head));
        (self.lanes.len() + 1) * group_batching <= limits.entries
            && limits.fit(sizes.cycle().take(self.lanes.len() + 1)) > self.lanes.len()
    }

    /// Takes the messages of one request: heads first, then their successors.
    fn pack(
        &mut self,
        publisher: &impl Publisher,
        group_batching: usize,
        free_slots: usize,
        now: Instant,
    ) -> Vec<LaneShare> {
        let target = Arc::clone(&self.target);
        let goes_alone = |lane: &Lane| lane.head().is_some_and(|head| target.goes_alone(head));
        if goes_alone(&self.lanes[0]) {
            return self.lanes.pop_front().map(LaneShare::of_head).into_iter().collect();
        }

        let packing = target.policy.packing;
        let size = match packing {
            Packing::Single => RequestSize { messages: 1, lanes: 1 },
            Packing::Heads | Packing::Runs => RequestSize { messages: usize::MAX, lanes: usize::MAX },
            Packing::TimedRuns => RequestSize::timed(target.latency(now), self.lanes.len(), free_slots),
            Packing::SharedRuns => RequestSize::shared(target.latency(now), self.lanes.len(), free_slots),
        };
        let limits = publisher.limits(&target.destination);
        let limits = Limits { entries: limits.entries.clamp(1, size.messages), ..limits };

        // A broker can accept a message after an earlier one of the same request has failed. So it gets
        // one message of each aggregate (P2), unless an inbox restores their order, or the user has chosen so.
        self.per_lane = if packing == Packing::Heads { group_batching } else { limits.entries };

        if packing == Packing::Heads
            && self.is_partial(publisher, group_batching)
            && self.lanes.iter().any(|lane| lane.unsent() > LONG_LANE)
        {
            self.linger.joinable_started(now);
        }

        // A run is cheaper in one request than in several, so further heads leave it the room.
        let mut reserved = 0;
        let lanes = self.lanes.iter().take(size.lanes).take_while(|lane| {
            let has_room = reserved < limits.entries;
            reserved += lane.run_length().min(self.per_lane);
            has_room && !goes_alone(lane)
        });
        let fitting = limits.fit(lanes.map(|lane| lane.head().map_or(0, |head| publisher.size(head))));
        let mut shares: Vec<_> = self.lanes.drain(..fitting).map(LaneShare::of_head).collect();

        // The next message may have another type, and so another destination.
        let may_join = |next: &Message| {
            publisher.destination(next).as_ref() == Some(&target.destination)
                && !(packing.has_runs() && target.goes_alone(next))
        };
        fill(&mut shares, self.per_lane, limits, may_join, publisher);
        shares
    }

    /// Takes the one message of a probe. It is untried or random, so that one failing message cannot keep
    /// the breaker open.
    fn take_probe(&mut self) -> Vec<LaneShare> {
        let untried = self.newest_untried().filter(|_| self.target.policy.attribution.corroborates_outages);
        let drawn = untried.unwrap_or_else(|| rand::rng().random_range(0..self.lanes.len()));
        self.lanes.remove(drawn).map(LaneShare::of_head).into_iter().collect()
    }

    /// Lets a lane pass the slowed retries that must wait. Returns whether any lane may start.
    fn bring_forward_startable(&mut self, now: Instant) -> bool {
        let may_start = |lane: &Lane| lane.head().is_none_or(|head| self.target.may_start(head, now));
        let Some(lane) = self.lanes.iter().position(may_start).and_then(|at| self.lanes.remove(at)) else {
            return false;
        };
        self.lanes.push_front(lane);
        true
    }

    fn newest_untried(&self) -> Option<usize> {
        let heads = self.lanes.iter().enumerate().filter_map(|(at, lane)| Some((at, lane.head()?)));
        heads.filter(|(_, head)| head.first_tried.is_none()).max_by_key(|(_, head)| head.id).map(|(at, _)| at)
    }

    fn lingers(&mut self, publisher: &impl Publisher, group_batching: usize, now: Instant) -> bool {
        self.lingers_until = self.linger.until(now).filter(|_| {
            self.is_partial(publisher, group_batching) && self.lanes.iter().all(|lane| lane.unsent() >= LONG_LANE)
        });
        self.lingers_until.is_some()
    }
}

/// The contents of one request.
#[derive(Debug)]
pub(super) struct PackedRequest {
    pub(super) target: Arc<DestinationState>,
    pub(super) shares: Vec<LaneShare>,
    pub(super) taken_at: Instant,
}

impl ReadyLanes {
    /// Queues a lane ahead of the others, because it has waited before.
    pub(super) fn push_front(&mut self, target: &Arc<DestinationState>, lane: Lane) {
        self.queue(target).lanes.push_front(lane);
    }

    pub(super) fn push(&mut self, target: &Arc<DestinationState>, lane: Lane) {
        self.queue(target).lanes.push_back(lane);
    }

    /// Assembles the next request, if a destination has both lanes and a free slot.
    pub(super) fn take(
        &mut self,
        publisher: &impl Publisher,
        access: impl Fn(&DestinationState) -> SendAccess,
        group_batching: usize,
    ) -> Option<PackedRequest> {
        let count = self.queues.len();
        let taken_at = Instant::now();
        let (at, access) = (0..count).map(|step| (self.turn + step) % count).find_map(|at| {
            let queue = &mut self.queues[at];
            queue.lingers_until = None;
            let access = if queue.lanes.is_empty() { SendAccess::Denied } else { access(&queue.target) };
            match access {
                SendAccess::Concurrency(concurrency_limit) if queue.in_flight < concurrency_limit => {
                    let group_batching = queue.target.group_batching(group_batching, taken_at);
                    let starts =
                        queue.bring_forward_startable(taken_at) && !queue.lingers(publisher, group_batching, taken_at);
                    starts.then_some((at, access))
                }
                SendAccess::Probe => Some((at, access)),
                SendAccess::Concurrency(_) | SendAccess::NotBefore(_) | SendAccess::Denied => None,
            }
        })?;
        self.turn = at + 1;

        let queue = &mut self.queues[at];
        let group_batching = queue.target.group_batching(group_batching, taken_at);
        let shares = match access {
            SendAccess::Concurrency(slots) => queue.pack(publisher, group_batching, slots - queue.in_flight, taken_at),
            _ => queue.take_probe(),
        };
        queue.in_flight += 1;
        Some(PackedRequest { target: Arc::clone(&queue.target), shares, taken_at })
    }

    /// When a waiting lane may be able to start, even if no request ends.
    pub(super) fn later(&self, access: impl Fn(&DestinationState) -> SendAccess) -> Option<Instant> {
        let waiting = self.queues.iter().filter(|queue| !queue.lanes.is_empty());
        waiting
            .filter_map(|queue| match access(&queue.target) {
                SendAccess::NotBefore(at) => Some(at),
                SendAccess::Concurrency(_) if queue.target.policy.concurrency == Concurrency::Adaptive => {
                    Some(Instant::now() + RECHECK_LIMIT)
                }
                SendAccess::Concurrency(_) | SendAccess::Probe | SendAccess::Denied => queue.lingers_until,
            })
            .min()
    }

    /// Every destination that has had a lane.
    pub(super) fn targets(&self) -> impl Iterator<Item = &Arc<DestinationState>> {
        self.queues.iter().map(|queue| &queue.target)
    }

    pub(super) fn take_of(&mut self, target: &Arc<DestinationState>) -> Vec<Lane> {
        self.queue(target).lanes.drain(..).collect()
    }

    /// Removes the lanes whose head has the same type as this message.
    pub(super) fn take_of_type(&mut self, target: &Arc<DestinationState>, message: &Message) -> Vec<Lane> {
        let has_type =
            |head: &Message| head.aggregate_type == message.aggregate_type && head.event_type == message.event_type;
        let queue = self.queue(target);
        let (taken, kept): (Vec<_>, Vec<_>) = queue.lanes.drain(..).partition(|lane| lane.head().is_some_and(has_type));
        queue.lanes.extend(kept);
        taken
    }

    /// How many lanes of a destination wait, plus one if a request is in flight.
    pub(super) fn count(&mut self, target: &Arc<DestinationState>) -> usize {
        let queue = self.queue(target);
        queue.lanes.len() + queue.in_flight.min(1)
    }

    /// How many requests of a destination are in flight, plus the lanes that wait.
    pub(super) fn count_all(&mut self, target: &Arc<DestinationState>) -> usize {
        let queue = self.queue(target);
        queue.lanes.len() + queue.in_flight
    }

    /// Whether a further lane would have to wait for a request.
    pub(super) fn has_backlog(&mut self, target: &Arc<DestinationState>) -> bool {
        !self.queue(target).lanes.is_empty()
    }

    pub(super) fn ended_request(&mut self, target: &Arc<DestinationState>, taken_at: Instant) {
        let queue = self.queue(target);
        queue.in_flight -= 1;
        queue.linger.ended(taken_at, Instant::now());
    }

    /// It leaves out the destinations of single event types, which must not slow any other's claims.
    pub(super) fn load(&self) -> PublishLoad {
        let queues = || self.queues.iter().filter(|queue| !queue.target.is_for_event_type());
        let timed = || queues().filter_map(|queue| Some((queue, queue.linger.round_trip()?)));
        let is_broker = |queue: &DestinationLanes| queue.target.policy.packing == Packing::Heads;
        PublishLoad {
            waiting: queues().map(|queue| queue.lanes.len()).sum(),
            group_batching: queues().filter(|queue| is_broker(queue)).map(|queue| queue.per_lane).max().unwrap_or(1),
            per_message: timed().map(|(queue, round_trip)| round_trip / queue.per_lane as u32).min(),
            gather: timed().map(|(queue, round_trip)| queue.target.policy.gather(round_trip)).min(),
        }
    }

    /// Removes the lanes whose request could outlive their lease.
    pub(super) fn take_too_late(&mut self, now: Instant) -> Vec<Lane> {
        let mut late = Vec::new();
        for queue in self.queues.iter_mut().filter(|queue| queue.lanes.iter().any(|lane| lane.is_too_late(now))) {
            let (too_late, in_time): (Vec<_>, Vec<_>) = queue.lanes.drain(..).partition(|lane| lane.is_too_late(now));
            late.extend(too_late);
            queue.lanes.extend(in_time);
        }
        late
    }

    /// Removes the slowed retries that would not start soon, so that they leave room for other messages.
    pub(super) fn take_surplus_retries(&mut self, now: Instant) -> Vec<Lane> {
        let mut surplus = Vec::new();
        for DestinationLanes { target, lanes, .. } in &mut self.queues {
            let heads = lanes.iter().enumerate().filter_map(|(at, lane)| Some((at, lane.head()?)));
            let places = target.surplus_retries(heads, now);
            surplus.extend(places.into_iter().rev().filter_map(|at| lanes.remove(at)));
        }
        surplus
    }

    pub(super) fn take_all(&mut self) -> Vec<Lane> {
        self.queues.iter_mut().flat_map(|queue| queue.lanes.drain(..)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(|queue| queue.lanes.is_empty())
    }

    fn queue(&mut self, target: &Arc<DestinationState>) -> &mut DestinationLanes {
        let at = self.queues.iter().position(|queue| Arc::ptr_eq(&queue.target, target)).unwrap_or_else(|| {
            self.queues.push(DestinationLanes {
                target: Arc::clone(target),
                lanes: VecDeque::new(),
                in_flight: 0,
                linger: Linger::default(),
                lingers_until: None,
                per_lane: 1,
            });
            self.queues.len() - 1
        });
        &mut self.queues[at]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::dispatcher::capacity::ClaimedMessage;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::dispatcher::destination::tests::{destinations, respond};
    use crate::model::outcome::Outcome;
    use crate::publisher::{Destination, RecordingPublisher};

    fn target(name: &str) -> Arc<DestinationState> {
        let publisher = RecordingPublisher::new();
        destinations(&publisher).target(&Destination::new(name), &publisher)
    }

    fn lane(id: i64) -> Lane {
        lane_until(id, Instant::now() + Duration::from_mins(1))
    }

    /// Three messages, of ids 1, 2, 3 after `base`.
    fn lane_of_three(base: i64) -> Lane {
        let messages = (1..=3).map(|nth| claimed_message(&format!("order-{base}"), base + nth)).collect();
        Lane::split(messages, Instant::now() + Duration::from_mins(1)).pop().unwrap()
    }

    fn lane_until(id: i64, start_by: Instant) -> Lane {
        Lane::split(vec![claimed_message(&format!("order-{id}"), id)], start_by).pop().unwrap()
    }

    fn heads(lanes: &[Lane]) -> Vec<i64> {
        lanes.iter().map(|lane| lane.head().unwrap().id).collect()
    }

    fn take(ready: &mut ReadyLanes, concurrency: usize) -> Option<(String, Vec<i64>)> {
        take_up_to(ready, concurrency, 1)
    }

    fn take_up_to(ready: &mut ReadyLanes, concurrency: usize, group_batching: usize) -> Option<(String, Vec<i64>)> {
        let up = |_: &DestinationState| SendAccess::Concurrency(concurrency);
        let batch = ready.take(&RecordingPublisher::new(), up, group_batching)?;
        let messages = batch.shares.iter().flat_map(|share| &share.messages);
        Some((batch.target.destination.to_string(), messages.map(|claimed| claimed.message.id).collect()))
    }

    #[tokio::test]
    async fn a_request_takes_the_longest_waiting_lanes() {
        let (queue, mut ready) = (target("q"), ReadyLanes::default());
        (1..=12).for_each(|id| ready.push(&queue, lane(id)));
        assert_eq!(take(&mut ready, 9), Some(("q".into(), (1..=10).collect())));
        assert_eq!(take(&mut ready, 9), Some(("q".into(), vec![11, 12])));
        assert_eq!(take(&mut ready, 9), None);
    }

    // P2
    #[tokio::test]
    async fn without_group_batching_only_heads_are_sent() {
        let (queue, mut ready) = (target("q"), ReadyLanes::default());
        for base in [0, 10] {
            ready.push(&queue, lane_of_three(base));
        }
        assert_eq!(take(&mut ready, 9), Some(("q".into(), vec![1, 11])));
        assert_eq!(take(&mut ready, 9), None, "a lane in flight is not ready");
    }

    #[tokio::test]
    async fn further_heads_leave_a_run_its_room() {
        let (queue, mut ready) = (target("recording"), ReadyLanes::default());
        (0..5).for_each(|lane| ready.push(&queue, lane_of_three(lane * 10)));
        let first = vec![1, 2, 3, 11, 12, 13, 21, 22, 31, 32];
        assert_eq!(take_up_to(&mut ready, 9, 3), Some(("recording".into(), first)));
        assert_eq!(take_up_to(&mut ready, 9, 3), Some(("recording".into(), vec![41, 42, 43])));
    }

    // P2
    #[tokio::test(start_paused = true)]
    async fn by_default_runs_go_only_while_an_inbox_is_known_to_wait() {
        let (queue, mut ready) = (target("recording"), ReadyLanes::default());
        let mut take_new = |base| {
            ready.push(&queue, lane_of_three(base));
            take_up_to(&mut ready, 9, 0).unwrap().1
        };
        assert_eq!(take_new(0), [1]);

        queue.set_inbox_waits_until(Some(Instant::now() + Duration::from_secs(1)));
        assert_eq!(take_new(10), [11, 12, 13]);

        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(take_new(20), [21]);
    }

    #[tokio::test]
    async fn a_lanes_messages_are_adjacent_and_ordered() {
        let (queue, mut ready) = (target("recording"), ReadyLanes::default());
        for base in [0, 10] {
            ready.push(&queue, lane_of_three(base));
        }
        assert_eq!(take_up_to(&mut ready, 9, 2), Some(("recording".into(), vec![1, 2, 11, 12])));
    }

    #[tokio::test]
    async fn a_full_destination_does_not_block_another() {
        let (slow, fast, mut ready) = (target("slow"), target("fast"), ReadyLanes::default());
        (1..=30).for_each(|id| ready.push(&slow, lane(id)));
        (31..=50).for_each(|id| ready.push(&fast, lane(id)));
        let served: Vec<_> = std::iter::from_fn(|| take(&mut ready, 2).map(|(name, _)| name)).collect();
        assert_eq!(served, ["slow", "fast", "slow", "fast"]);
        ready.ended_request(&slow, Instant::now());
        assert_eq!(take(&mut ready, 2), Some(("slow".into(), (21..=30).collect())));
    }

    #[tokio::test]
    async fn a_denied_destination_yields_its_turn() {
        let (shut, open, mut ready) = (target("shut"), target("open"), ReadyLanes::default());
        ready.push(&shut, lane(1));
        ready.push(&open, lane(2));
        let access = |target: &DestinationState| {
            if target.destination == shut.destination { SendAccess::Denied } else { SendAccess::Concurrency(9) }
        };
        let batch = ready.take(&RecordingPublisher::new(), access, 1).unwrap();
        assert_eq!(batch.target.destination, open.destination);
    }

    #[tokio::test]
    async fn lanes_are_removed_by_destination_or_altogether() {
        let (one, two, mut ready) = (target("one"), target("two"), ReadyLanes::default());
        assert!(ready.is_empty());
        (1..=2).for_each(|id| ready.push(&one, lane(id)));
        ready.push_front(&one, lane(3));
        ready.push(&two, lane(4));
        assert_eq!(heads(&ready.take_of(&one)), [3, 1, 2]);
        assert!(!ready.is_empty());
        assert_eq!(heads(&ready.take_all()), [4]);
        assert!(ready.is_empty());
    }

    fn taken(ready: &mut ReadyLanes, access: SendAccess) -> Option<Vec<i64>> {
        let batch = ready.take(&RecordingPublisher::new(), |_| access, 3)?;
        Some(batch.shares.iter().flat_map(|share| &share.messages).map(|claimed| claimed.message.id).collect())
    }

    #[tokio::test]
    async fn a_probe_is_one_random_message() {
        let queue = target("recording");
        let mut drawn: Vec<_> = (0..200)
            .map(|_| {
                let mut ready = ReadyLanes::default();
                for base in [0, 10, 20] {
                    ready.push(&queue, lane_of_three(base));
                }
                taken(&mut ready, SendAccess::Probe).unwrap()
            })
            .collect();
        drawn.sort_unstable();
        drawn.dedup();
        assert_eq!(drawn, [[1], [11], [21]]);
    }

    #[tokio::test]
    async fn a_suspect_is_sent_alone() {
        let (queue, mut ready) = (target("recording"), ReadyLanes::default());
        for base in [0, 10, 20, 30] {
            ready.push(&queue, lane_of_three(base));
        }
        respond(&queue, 21, Outcome::TimedOut { error: "".into() });
        let requests: Vec<_> = std::iter::from_fn(|| taken(&mut ready, SendAccess::Concurrency(9))).collect();
        assert_eq!(requests, [vec![1, 2, 3, 11, 12, 13], vec![21], vec![31, 32, 33]]);
    }

    #[tokio::test]
    async fn nothing_is_sent_without_access() {
        let (queue, mut ready, now) = (target("recording"), ReadyLanes::default(), Instant::now());
        assert_eq!(ready.later(|_| SendAccess::NotBefore(now)), None, "nothing waits");
        ready.push(&queue, lane(1));
        for access in [SendAccess::Denied, SendAccess::NotBefore(now), SendAccess::Concurrency(0)] {
            assert_eq!(taken(&mut ready, access), None);
        }
        assert_eq!(ready.later(|_| SendAccess::NotBefore(now)), Some(now));
        assert_eq!(ready.later(|_| SendAccess::Denied), None);
    }

    #[tokio::test]
    async fn a_late_lane_is_removed_in_place() {
        let (queue, mut ready, now) = (target("q"), ReadyLanes::default(), Instant::now());
        for (id, seconds) in [(1, 9), (2, 1), (3, 9)] {
            ready.push(&queue, lane_until(id, now + Duration::from_secs(seconds)));
        }
        assert_eq!(heads(&ready.take_too_late(now + Duration::from_secs(2))), [2]);
        assert_eq!(take(&mut ready, 1), Some(("q".into(), vec![1, 3])));
    }

    #[tokio::test]
    async fn a_long_lane_lingers_until_a_short_one_arrives() {
        let (queue, mut ready, now) = (target("q"), ReadyLanes::default(), Instant::now());
        let linger = &mut ready.queue(&queue).linger;
        linger.ended(now - Duration::from_secs(20), now);
        linger.joinable_started(now - Duration::from_secs(10));
        ready.push(&queue, Lane::split((1..=9).map(|id| claimed_message("long", id)).collect(), now).pop().unwrap());
        assert_eq!(take(&mut ready, 9), None);
        assert_eq!(ready.later(|_| SendAccess::Concurrency(9)), Some(now + Duration::from_secs(15)));
        ready.push(&queue, lane(20));
        assert_eq!(take(&mut ready, 9), Some(("q".into(), vec![1, 20])));
    }

    /// Each aggregate type has a queue, and all queues have these limits.
    struct Narrow(Limits);

    impl Publisher for Narrow {
        fn destination(&self, message: &Message) -> Option<Destination> {
            Some(Destination::new(&message.aggregate_type))
        }

        fn limits(&self, _destination: &Destination) -> Limits {
            self.0
        }

        fn size(&self, message: &Message) -> usize {
            message.payload.len()
        }

        async fn publish(&self, _destination: &Destination, _messages: &[Message]) -> Vec<Outcome> {
            unreachable!("requests are only put together here")
        }
    }

    /// Lanes of messages of these sizes and types, each of an aggregate.
    fn lanes_of(messages: &[Vec<(usize, &'static str)>]) -> Vec<Lane> {
        let claimed = messages.iter().enumerate().flat_map(|(aggregate, messages)| {
            messages.iter().enumerate().map(move |(place, (size, aggregate_type))| {
                let mut claimed = claimed_message(&format!("order-{aggregate}"), (100 * aggregate + place) as i64);
                claimed.message.payload = "x".repeat(*size);
                claimed.message.aggregate_type = (*aggregate_type).into();
                claimed
            })
        });
        Lane::split(claimed.collect(), Instant::now() + Duration::from_mins(1))
    }

    proptest! {
        // P2
        #[test]
        fn requests_keep_their_limits_and_the_order(
            messages in vec(vec((1usize..20, prop_oneof![4 => Just("order"), 1 => Just("invoice")]), 1..7), 1..15),
            (entries, bytes, group_batching) in (1usize..=10, 1usize..60, 1usize..=10),
            accepted in vec(0usize..=10, 0..9),
        ) {
            let (publisher, mut ready) = (Narrow(Limits { entries, bytes }), ReadyLanes::default());
            let all = destinations(&publisher);
            let to = |lane: &Lane| Some(all.target(&publisher.destination(lane.head()?)?, &publisher));
            for lane in lanes_of(&messages) {
                ready.push(&to(&lane).unwrap(), lane);
            }
            // How many messages of each share are accepted. At least one, now and then.
            let mut accepted = accepted.into_iter().chain([1]).collect::<Vec<_>>().into_iter().cycle();
            let mut delivered = BTreeMap::<_, Vec<_>>::new();
            while let Some(PackedRequest { target, shares, taken_at }) =
                ready.take(&publisher, |_| SendAccess::Concurrency(1), group_batching)
            {
                let request: Vec<_> = shares.iter().flat_map(|share| &share.messages).map(|claimed| &claimed.message).collect();
                prop_assert!((1..=entries).contains(&request.len()));
                prop_assert!(request.len() == 1 || request.iter().map(|message| message.payload.len()).sum::<usize>() <= bytes);
                prop_assert!(request.iter().all(|message| publisher.destination(message).as_ref() == Some(&target.destination)));
                for LaneShare { mut messages, mut lane } in shares {
                    prop_assert!((1..=group_batching).contains(&messages.len()));
                    let refused = messages.split_off(accepted.next().unwrap().min(messages.len()));
                    for ClaimedMessage { message, .. } in messages {
                        delivered.entry(message.aggregate_id).or_default().push(message.id);
                    }
                    lane.put_back(refused);
                    if let Some(next) = to(&lane) {
                        ready.push(&next, lane);
                    }
                }
                ready.ended_request(&target, taken_at);
            }
            let in_order = lanes_of(&messages).into_iter().map(|lane| {
                let messages: Vec<_> = lane.into_untried().map(|claimed| claimed.message).collect();
                (messages[0].aggregate_id.clone(), messages.iter().map(|message| message.id).collect())
            });
            prop_assert_eq!(delivered, in_order.collect());
        }
    }
}
