//! Decides which lanes to extend and by how much, so that none waits for the database.
//!
//! `extend.sql` applies the head rule and the holds, but ignores the lane's own messages. A lane gets
//! enough messages for 600 ms at the measured round trip, up to the run length. In a dispatcher whose
//! functions share transactions, it gets up to four runs. All extended lanes share two batches.
//!
//! Extensions alternate with claims, so that new heads do not wait for hot aggregates. A handler's
//! lanes are not extended if their claim had enough heads to fill its request slots.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::request::Extension;
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::lane::Lane;
use crate::dispatcher::lane::feed::Feed;
use crate::message::MessageId;
use crate::model::server::ServerStart;

/// A lane is filled for this long, and again when half of that is left. With a slower destination,
/// the pause between two claims is negligible.
const AHEAD: Duration = Duration::from_millis(600);

/// A group can take more than a whole run. With this many runs, a lane has its next group while it is extended.
const RUNS_FOR_GROUPS: usize = 4;

/// The lanes that may have more messages, by aggregate.
#[derive(Debug)]
pub(crate) struct Extender {
    lanes: HashMap<String, ExtensibleLane>,
    server: ServerStart,
    /// Rows for all lanes together: two batches, which leaves one for the heads of other aggregates.
    budget: usize,
    max_depth: usize,
    group_batching: usize,
}

#[derive(Debug)]
struct ExtensibleLane {
    feed: Feed,
    last: MessageId,
    owner: String,
    /// After a short extension, the next attempt waits until only this many messages are left.
    retry_at: usize,
}

/// The lanes of one statement.
#[derive(Debug, Default)]
pub(super) struct ExtensionPlan {
    aggregates: Vec<String>,
    pub(super) extensions: Vec<Extension>,
}

impl Extender {
    pub(crate) fn new(config: &DispatcherConfig, shares_transactions: bool) -> Self {
        let runs = if shares_transactions { RUNS_FOR_GROUPS } else { 1 };
        Self {
            lanes: HashMap::new(),
            server: ServerStart::default(),
            budget: 2 * config.batch_size as usize,
            max_depth: runs * config.run_length as usize,
            group_batching: 1,
        }
    }

    /// Lets extensions be multiples of what one request takes of a lane.
    pub(super) fn follow_group_batching(&mut self, messages: usize) {
        self.group_batching = messages.max(1);
    }

    /// Registers the lanes of a claim whose heads are `continued`.
    pub(super) fn claimed(&mut self, lanes: &mut [Lane], continued: &HashSet<MessageId>, owner: &str) {
        for lane in lanes.iter_mut().filter(|lane| lane.head().is_some_and(|head| continued.contains(&head.id))) {
            let Some((aggregate, last)) = lane.last().map(|last| (last.aggregate_id.clone(), last.id)) else {
                continue;
            };
            let feed = lane.open_feed();
            self.lanes.insert(aggregate, ExtensibleLane { feed, last, owner: owner.to_owned(), retry_at: usize::MAX });
        }
    }

    /// The lanes that run low, shortest first, for up to `room` rows. The others will wake the claimer.
    pub(super) fn plan(&mut self, per_message: Option<Duration>, room: u32) -> Option<ExtensionPlan> {
        let depth = self.depth(per_message);

        let mut low = Vec::new();
        self.lanes.retain(|aggregate, lane| {
            let threshold = (depth > 1).then_some(lane.retry_at.min(depth / 2));
            let Some(left) = lane.feed.watch(threshold) else { return false };
            let is_low = threshold.is_some_and(|threshold| left <= threshold);
            if is_low {
                low.push((left, lane.last, aggregate.clone()));
            }
            is_low || left > 0
        });
        low.sort_unstable();

        let mut plan = ExtensionPlan::default();
        let mut room = room as usize;
        for (left, after, aggregate) in low {
            let rows = (depth - left).min(room);
            // a request takes messages of one run only
            let rows = if rows > self.group_batching { rows - rows % self.group_batching } else { rows };
            if rows == 0 {
                break;
            }

            room -= rows;
            plan.extensions.push(Extension { after, owner: self.lanes[&aggregate].owner.clone(), rows: rows as u32 });
            plan.aggregates.push(aggregate);
        }
        (!plan.extensions.is_empty()).then_some(plan)
    }

    pub(super) fn may_extend(&self, aggregate: &str) -> bool {
        self.lanes.contains_key(aggregate)
    }

    /// Messages per lane.
    fn depth(&self, per_message: Option<Duration>) -> usize {
        let messages = per_message.map_or(0, |time| AHEAD.as_micros() / time.as_micros().max(1)) as usize;
        messages.min(self.max_depth).min(self.budget / self.lanes.len().max(1))
    }

    /// Appends the claimed runs to their lanes. Returns those whose lane has ended meanwhile.
    pub(super) fn extended(&mut self, plan: ExtensionPlan, runs: Vec<Lane>) -> Vec<Lane> {
        let mut runs: HashMap<_, _> =
            runs.into_iter().filter_map(|run| Some((run.head()?.aggregate_id.clone(), run))).collect();
        let mut detached = Vec::new();
        for (aggregate, extension) in plan.aggregates.into_iter().zip(plan.extensions) {
            let Some(lane) = self.lanes.get_mut(&aggregate) else { continue };
            let run = runs.remove(&aggregate);
            let is_short = run.as_ref().map_or(0, Lane::run_length) < extension.rows as usize;
            if let Some(run) = run {
                lane.last = run.last().map_or(lane.last, |last| last.id);
                detached.extend(run.append_to(&lane.feed));
            }
            let left = lane.feed.watch(None).unwrap_or(0);
            // the next row may only have been locked, or not committed yet
            lane.retry_at = if is_short { left / 2 } else { usize::MAX };
            if lane.retry_at == 0 {
                self.lanes.remove(&aggregate);
            }
        }
        detached
    }

    /// Stops extending the current lanes. Their aggregates continue with ordinary claims.
    pub(super) fn clear(&mut self) {
        self.lanes.clear();
    }

    /// Stops extending the current lanes if they were claimed on another server than this one.
    ///
    /// A failover may have lost messages that a direct route had stored in this database. A lane's next
    /// messages would overtake those (P12).
    pub(super) fn end_extensions_unless_on(&mut self, server: ServerStart) {
        if server != self.server {
            self.clear();
            self.server = server;
        }
    }

    /// Where the lanes were claimed. Their extensions count as claimed there too.
    pub(super) const fn server(&self) -> ServerStart {
        self.server
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;

    fn with_lanes(count: i64) -> (Extender, Vec<Lane>) {
        let mut lanes =
            Lane::split((0..count).map(|id| claimed_message(&format!("order-{id}"), id)).collect(), Instant::now());
        let mut extender = Extender::new(&DispatcherConfig::default(), false);
        extender.claimed(&mut lanes, &(0..count).collect(), "w");
        (extender, lanes)
    }

    fn rows(extender: &mut Extender, round_trip_ms: u64, room: u32) -> Vec<u32> {
        let plan = extender.plan(Some(Duration::from_millis(round_trip_ms)), room).unwrap_or_default();
        plan.extensions.iter().map(|extension| extension.rows).collect()
    }

    #[test]
    fn a_slower_destination_gets_shorter_lanes() {
        let (mut extender, _lanes) = with_lanes(1);
        assert_eq!([0, 20, 200, 2_000].map(|ms| rows(&mut extender, ms, 100)), [vec![49], vec![29], vec![2], vec![]]);
    }

    #[test]
    fn only_quick_functions_that_share_transactions_get_longer_lanes() {
        let extender = Extender::new(&DispatcherConfig::default(), true);
        assert_eq!([1, 20].map(|ms| extender.depth(Some(Duration::from_millis(ms)))), [200, 30]);
    }

    // P12
    #[test]
    fn a_lane_is_extended_only_on_the_server_of_its_claim() {
        let (mut extender, _lanes) = with_lanes(1);
        let first_server = extender.server();
        extender.end_extensions_unless_on(first_server);
        assert_eq!(rows(&mut extender, 20, 100), [29]);

        extender.end_extensions_unless_on(first_server + Duration::from_secs(1));
        assert_eq!(rows(&mut extender, 20, 100), [0; 0]);
    }

    #[test]
    fn lanes_share_two_batches() {
        let (mut extender, _lanes) = with_lanes(100);
        assert_eq!(rows(&mut extender, 20, 30), [9, 9, 9, 3]);
    }

    #[test]
    fn a_lane_with_nothing_behind_it_is_forgotten() {
        let (mut extender, _lanes) = with_lanes(1);
        let plan = extender.plan(Some(Duration::ZERO), 100).unwrap();
        assert!(extender.extended(plan, Vec::new()).is_empty());
        assert!(extender.lanes.is_empty());
    }
}
