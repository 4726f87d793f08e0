//! A lane: one aggregate's claimed messages, sent strictly in order.
//!
//! A *run* is the consecutive messages that one statement has leased. A lane starts with one run.
//! The claimer can *extend* it with further runs, which arrive through its [`feed`].

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;

use self::feed::{Feed, Intake, PushResult, Run};
use super::capacity::ClaimedMessage;
use crate::message::{Message, MessageId};

pub(super) mod feed;

/// Messages of one aggregate, in id order. A request owns the lane until its response arrives, so
/// an aggregate has only one request in flight (P2).
///
/// A broker can reject one message of a request and accept its successor, which is an *order gap*. So by default
/// it gets several messages of the lane in one request only if an inbox is known to mend that.
#[derive(Debug)]
pub(super) struct Lane {
    /// The current run.
    waiting: VecDeque<ClaimedMessage>,
    /// No publish starts after this: it could outlive the lease (P6).
    start_by: Instant,
    intake: Intake,
    /// An earlier message failed while this lane was being claimed. Its messages must be released unsent.
    is_cancelled: bool,
    /// Its entry in its handler's count of lanes.
    counted: Option<CountedLane>,
    /// Its entry in that handler's count of retries, while its head is one.
    counted_as_retry: Option<CountedLane>,
}

/// The number of lanes that were added, and have not ended yet.
#[derive(Debug, Default)]
pub(super) struct LaneCount(Arc<()>);

/// Keeps one lane in a [`LaneCount`] until it is dropped.
#[derive(Debug)]
struct CountedLane {
    _count: Arc<()>,
}

impl LaneCount {
    pub(super) fn get(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    fn add(&self) -> CountedLane {
        CountedLane { _count: Arc::clone(&self.0) }
    }
}

impl Lane {
    fn new(run: Run, intake: Intake) -> Self {
        Self {
            waiting: run.messages,
            start_by: run.start_by,
            intake,
            is_cancelled: false,
            counted: None,
            counted_as_retry: None,
        }
    }

    /// Splits a claim, ordered by (aggregate id, id), into lanes, oldest head first.
    pub(super) fn split(messages: Vec<ClaimedMessage>, start_by: Instant) -> Vec<Self> {
        let mut lanes: Vec<Self> = Vec::new();
        for claimed in messages {
            match lanes.last_mut() {
                Some(lane) if lane.aggregate_id() == Some(&claimed.message.aggregate_id) => {
                    lane.waiting.push_back(claimed);
                }
                _ => lanes.push(Self::new(Run { messages: VecDeque::from([claimed]), start_by }, Intake::NONE)),
            }
        }
        lanes.sort_by_key(Self::head_id);
        lanes
    }

    /// Counts it in `lanes` until it ends. If its head is a retry, it also counts in `retries` until it advances.
    pub(super) fn count_in(&mut self, lanes: &LaneCount, retries: &LaneCount) {
        let is_retry = self.head().is_some_and(|head| head.first_tried.is_some());
        self.counted = Some(lanes.add());
        self.counted_as_retry = is_retry.then(|| retries.add());
    }

    /// Makes a new lane extensible.
    pub(super) fn open_feed(&mut self) -> Feed {
        let (feed, intake) = feed::open(self.waiting.len());
        self.intake = intake;
        feed
    }

    /// Appends this new lane to the one behind `feed`. If that has ended, returns a lane for the
    /// publish stage.
    pub(super) fn append_to(self, feed: &Feed) -> Option<Self> {
        match feed.push(Run { messages: self.waiting, start_by: self.start_by }) {
            PushResult::Queued => None,
            PushResult::Restarts(run, intake) => Some(Self::new(run, intake)),
            PushResult::Rejected(run) => Some(Self { is_cancelled: true, ..Self::new(run, Intake::NONE) }),
        }
    }

    /// Loads the next run if the current one is empty, and returns whether a message is left. Call
    /// it only if every message that was taken has been published or put back.
    pub(super) fn advance(&mut self) -> bool {
        self.counted_as_retry = None;
        if let Some(run) = self.intake.advance(self.waiting.len()) {
            self.waiting = run.messages;
            self.start_by = run.start_by;
        }
        !self.waiting.is_empty()
    }

    /// The number of messages still to send, in the current run and in those that wait in its feed.
    pub(super) fn unsent(&self) -> usize {
        self.intake.left().unwrap_or(self.waiting.len())
    }

    /// The number of messages left in the current run. One request could take them all.
    pub(super) fn run_length(&self) -> usize {
        self.waiting.len()
    }

    /// Whether the claimer should be woken to extend it.
    pub(super) fn runs_low(&self) -> bool {
        self.intake.runs_low()
    }

    pub(super) const fn is_cancelled(&self) -> bool {
        self.is_cancelled
    }

    /// The last message of the current run.
    pub(super) fn last(&self) -> Option<&Message> {
        self.waiting.back().map(|claimed| &claimed.message)
    }

    fn aggregate_id(&self) -> Option<&String> {
        self.waiting.front().map(|claimed| &claimed.message.aggregate_id)
    }

    fn head_id(&self) -> Option<MessageId> {
        self.waiting.front().map(|claimed| claimed.message.id)
    }

    /// The message to send next.
    pub(super) fn head(&self) -> Option<&Message> {
        self.waiting.front().map(|claimed| &claimed.message)
    }

    pub(super) fn claimed_head(&mut self) -> Option<&mut ClaimedMessage> {
        self.waiting.front_mut()
    }

    /// Takes the message to send next; the lane continues only after everything taken was published.
    pub(super) fn take_head(&mut self) -> Option<ClaimedMessage> {
        self.waiting.pop_front()
    }

    /// Takes all but the message to send next. The lane is no longer extended.
    pub(super) fn take_tail(&mut self) -> VecDeque<ClaimedMessage> {
        let mut tail = self.waiting.split_off(self.waiting.len().min(1));
        tail.extend(self.intake.close());
        tail
    }

    /// Puts back the messages that were taken and not published, in order, to be sent again.
    pub(super) fn put_back(&mut self, taken: Vec<ClaimedMessage>) {
        for claimed in taken.into_iter().rev() {
            self.waiting.push_front(claimed);
        }
    }

    /// The last moment at which a publish may start.
    pub(super) const fn start_by(&self) -> Instant {
        self.start_by
    }

    /// Whether a publish that starts now could outlive the lease.
    pub(super) fn is_too_late(&self, now: Instant) -> bool {
        now > self.start_by
    }

    /// The messages that were not tried, in order.
    pub(super) fn into_untried(mut self) -> impl Iterator<Item = ClaimedMessage> {
        self.waiting.into_iter().chain(self.intake.close())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;

    fn untried(lane: Lane) -> Vec<MessageId> {
        lane.into_untried().map(|claimed| claimed.message.id).collect()
    }

    #[tokio::test]
    async fn a_claim_splits_into_one_lane_per_aggregate() {
        let claimed = vec![
            claimed_message("a", 4),
            claimed_message("a", 9),
            claimed_message("b", 1),
            claimed_message("b", 2),
            claimed_message("b", 7),
            claimed_message("c", 3),
        ];
        let lanes = Lane::split(claimed, Instant::now());
        assert_eq!(lanes.into_iter().map(untried).collect::<Vec<_>>(), [vec![1, 2, 7], vec![3], vec![4, 9]]);
    }

    #[tokio::test]
    async fn a_lane_gives_its_messages_one_by_one() {
        let mut lanes = Lane::split(
            vec![claimed_message("a", 1), claimed_message("a", 2), claimed_message("a", 3)],
            Instant::now(),
        );
        let mut lane = lanes.pop().unwrap();
        assert_eq!(lane.take_head().unwrap().message.id, 1);
        assert_eq!(lane.head().unwrap().id, 2);
        let second = lane.take_head().unwrap();
        assert_eq!(lane.run_length(), 1);
        let third = lane.take_head().unwrap();
        assert_eq!(lane.run_length(), 0);
        lane.put_back(vec![second, third]);
        assert_eq!(untried(lane), [2, 3]);
    }

    fn lane_of(ids: &[MessageId]) -> Lane {
        Lane::split(ids.iter().map(|id| claimed_message("a", *id)).collect(), Instant::now()).pop().unwrap()
    }

    // P6
    #[tokio::test]
    async fn an_extension_follows_under_its_own_lease() {
        let mut lane = lane_of(&[1]);
        let (first, later) = (lane.start_by(), lane.start_by() + Duration::from_secs(9));
        assert!(Lane { start_by: later, ..lane_of(&[2, 3]) }.append_to(&lane.open_feed()).is_none());
        assert_eq!((lane.take_head().unwrap().message.id, lane.start_by()), (1, first));
        assert!(lane.advance());
        assert_eq!((lane.start_by(), untried(lane)), (later, vec![2, 3]));
    }

    #[tokio::test]
    async fn an_extension_restarts_a_lane_that_published_everything() {
        let mut lane = lane_of(&[1]);
        let feed = lane.open_feed();
        lane.take_head();
        assert!(!lane.advance());
        let restarted = lane_of(&[2]).append_to(&feed).unwrap();
        assert!(untried(lane).is_empty() && !restarted.is_cancelled());
        assert!(lane_of(&[3]).append_to(&feed).is_none());
        assert_eq!(untried(restarted), [2, 3]);
    }

    // P2
    #[tokio::test]
    async fn an_extension_of_a_failed_lane_is_cancelled() {
        let mut lane = lane_of(&[1]);
        let feed = lane.open_feed();
        lane.take_head();
        drop(lane);
        assert!(lane_of(&[2]).append_to(&feed).unwrap().is_cancelled());
    }

    // P2
    #[tokio::test]
    async fn a_lane_cut_for_a_probe_loses_its_extensions() {
        let mut lane = lane_of(&[1, 2]);
        let feed = lane.open_feed();
        lane_of(&[3]).append_to(&feed);
        assert_eq!(lane.take_tail().iter().map(|claimed| claimed.message.id).collect::<Vec<_>>(), [2, 3]);
        assert!(lane_of(&[4]).append_to(&feed).unwrap().is_cancelled());
    }

    #[tokio::test]
    async fn a_lane_is_too_late_only_after_its_last_start() {
        let start_by = Instant::now();
        let lane = Lane::split(vec![claimed_message("a", 1)], start_by).pop().unwrap();
        assert!(!lane.is_too_late(start_by));
        assert!(lane.is_too_late(start_by + Duration::from_nanos(1)));
    }
}
