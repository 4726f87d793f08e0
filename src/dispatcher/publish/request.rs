//! One request: how it is assembled from lanes and sent, and how its outcomes return to them.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::Instant;

use crate::dispatcher::capacity::{CapacityPermit, ClaimedMessage};
use crate::dispatcher::destination::{DestinationState, RequestStart};
use crate::dispatcher::lane::Lane;
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::model::server::ServerStart;
use crate::publisher::{Limits, Publisher};
use crate::telemetry::span::Span;

/// A request that has ended.
pub(super) struct EndedRequest {
    pub(super) target: Arc<DestinationState>,
    pub(super) start: RequestStart,
    pub(super) taken_at: Instant,
    pub(super) took: Duration,
    pub(super) sent: Vec<Message>,
    pub(super) shares: Vec<ShareInFlight>,
    pub(super) spans: Vec<Span>,
    /// One for each of `sent`.
    pub(super) outcomes: Vec<Outcome>,
}

/// Awaits a request. Returns one outcome per message, in order, whatever the publisher does.
pub(super) async fn send(
    publishing: impl Future<Output = Vec<Outcome>>,
    messages: &[Message],
    timeout: Duration,
) -> Vec<Outcome> {
    // Includes the timeout, since a future can also panic when it is dropped.
    let publish = AssertUnwindSafe(async { tokio::time::timeout(timeout, publishing).await });
    let outcome = match publish.catch_unwind().await {
        Ok(Ok(outcomes)) if outcomes.len() == messages.len() => return outcomes,
        Ok(Ok(outcomes)) => {
            let error = format!("the publisher returned {} outcomes for {} messages", outcomes.len(), messages.len());
            Outcome::Unclassified { error: error.into() }
        }
        Ok(Err(_elapsed)) => {
            let timeout = humantime::format_duration(timeout);
            Outcome::TimedOut { error: format!("no response within the publish timeout of {timeout}").into() }
        }
        Err(_panic) => Outcome::Unclassified { error: "the publisher panicked".into() },
    };
    vec![outcome; messages.len()]
}

/// The request's result as a metric label.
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

/// One lane's part of a request, and the rest of the lane.
#[derive(Debug)]
pub(super) struct LaneShare {
    pub(super) messages: Vec<ClaimedMessage>,
    pub(super) lane: Lane,
}

impl LaneShare {
    /// Takes the head out of its lane.
    pub(super) fn of_head(mut lane: Lane) -> Self {
        Self { messages: lane.take_head().into_iter().collect(), lane }
    }

    /// Appends its messages to a request.
    pub(super) fn take_into(self, request: &mut Vec<Message>) -> ShareInFlight {
        let Self { messages, lane } = self;
        let (messages, permits): (Vec<_>, Vec<_>) =
            messages.into_iter().map(|ClaimedMessage { message, permit }| (message, permit)).unzip();
        request.extend(messages);
        ShareInFlight { permits, lane }
    }
}

/// The server on which all of these lanes were claimed, unless they differ.
pub(super) fn common_server(shares: &[LaneShare]) -> Option<ServerStart> {
    let mut servers = shares.iter().flat_map(|share| &share.messages).map(|claimed| claimed.permit.server);
    servers.next().filter(|first| servers.all(|server| server == *first))
}

/// The permits and the lane of a share that is in flight.
#[derive(Debug)]
pub(super) struct ShareInFlight {
    permits: Vec<CapacityPermit>,
    lane: Lane,
}

impl ShareInFlight {
    /// Takes its own outcomes from the front of a request's, and returns the lane.
    pub(super) fn with_outcomes(
        self,
        responses: &mut impl Iterator<Item = (Message, Outcome)>,
    ) -> (Vec<TriedMessage>, Lane) {
        let own = responses.by_ref().take(self.permits.len());
        let tried = own
            .zip(self.permits)
            .map(|((message, outcome), permit)| TriedMessage { message, permit, outcome })
            .collect();
        (tried, self.lane)
    }
}

/// A message and its outcome.
#[derive(Debug)]
pub(super) struct TriedMessage {
    pub(super) message: Message,
    pub(super) permit: CapacityPermit,
    pub(super) outcome: Outcome,
}

impl TriedMessage {
    pub(super) fn into_claimed(self) -> ClaimedMessage {
        ClaimedMessage { message: self.message, permit: self.permit }
    }

    pub(super) const fn is_published(&self) -> bool {
        self.outcome.is_published()
    }
}

/// Fills the space that a request's heads leave, with up to `per_lane` messages per lane.
/// Round robin, so that a hot aggregate takes no entry that another lane could use.
pub(super) fn fill(
    shares: &mut [LaneShare],
    per_lane: usize,
    limits: Limits,
    may_join: impl Fn(&Message) -> bool,
    publisher: &impl Publisher,
) {
    // Saves measuring the heads again.
    if per_lane <= 1 {
        return;
    }

    let mut entries = limits.entries.saturating_sub(shares.len());
    let heads = shares.iter().flat_map(|share| &share.messages).map(|claimed| publisher.size(&claimed.message));
    let mut bytes = limits.bytes.saturating_sub(heads.fold(0, usize::saturating_add));
    let longest = shares.iter().map(|share| 1 + share.lane.run_length()).max().unwrap_or(0);

    for _ in 1..per_lane.min(longest) {
        for LaneShare { messages, lane } in &mut *shares {
            let Some(next) = lane.head().filter(|_| entries > 0) else { continue };
            let size = publisher.size(next);
            if size > bytes || !may_join(next) {
                continue;
            }

            entries -= 1;
            bytes -= size;
            messages.extend(lane.take_head());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::publisher::Destination;

    /// Messages of type `other` go elsewhere.
    struct ByType;

    impl Publisher for ByType {
        fn destination(&self, message: &Message) -> Option<Destination> {
            Some(Destination::new(&message.aggregate_type))
        }

        fn limits(&self, _destination: &Destination) -> Limits {
            Limits { entries: 10, bytes: 1 << 20 }
        }

        fn size(&self, message: &Message) -> usize {
            message.payload.len()
        }

        async fn publish(&self, _destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
            vec![Outcome::published(); messages.len()]
        }
    }

    fn lane(claimed: Vec<ClaimedMessage>) -> Lane {
        Lane::split(claimed, Instant::now() + Duration::from_mins(1)).pop().unwrap()
    }

    /// `length` messages of `size` bytes; ids 1, 2, 3 and so on after `base`.
    fn lane_of(base: i64, length: i64, size: usize) -> Lane {
        let messages = (1..=length).map(|nth| {
            let mut claimed = claimed_message(&format!("order-{base}"), base + nth);
            claimed.message.payload = "x".repeat(size);
            claimed
        });
        lane(messages.collect())
    }

    fn filled(lanes: Vec<Lane>, group_batching: usize, limits: Limits) -> Vec<Vec<i64>> {
        let mut shares: Vec<_> = lanes.into_iter().map(LaneShare::of_head).collect();
        fill(&mut shares, group_batching, limits, |next| next.aggregate_type == "order", &ByType);
        shares.iter().map(|share| share.messages.iter().map(|claimed| claimed.message.id).collect()).collect()
    }

    fn limits(entries: usize, bytes: usize) -> Limits {
        Limits { entries, bytes }
    }

    #[tokio::test]
    async fn only_an_accepted_message_is_published() {
        for (outcome, is_published) in [(Outcome::published(), true), (Outcome::Untried, false)] {
            let ClaimedMessage { message, permit } = claimed_message("order-1", 1);
            assert_eq!(TriedMessage { message, permit, outcome }.is_published(), is_published);
        }
    }

    #[tokio::test]
    async fn without_group_batching_a_share_is_its_head() {
        let lanes = vec![lane_of(0, 5, 1), lane_of(10, 5, 1)];
        assert_eq!(filled(lanes, 1, limits(10, 100)), [[1], [11]]);
    }

    #[tokio::test]
    async fn lanes_fill_a_request_round_robin() {
        let lanes = || vec![lane_of(0, 5, 1), lane_of(10, 1, 1), lane_of(20, 5, 1)];
        assert_eq!(filled(lanes(), 10, limits(4, 100)), [vec![1, 2], vec![11], vec![21]]);
        assert_eq!(filled(lanes(), 10, limits(5, 100)), [vec![1, 2], vec![11], vec![21, 22]]);
        assert_eq!(filled(lanes(), 10, limits(6, 100)), [vec![1, 2, 3], vec![11], vec![21, 22]]);
    }

    #[tokio::test]
    async fn a_share_is_limited_by_setting_and_lane() {
        let lanes = || vec![lane_of(0, 9, 1), lane_of(10, 2, 1)];
        assert_eq!(filled(lanes(), 3, limits(10, 100)), [vec![1, 2, 3], vec![11, 12]]);
        assert_eq!(filled(lanes(), 10, limits(100, 100)), [(1..=9).collect(), vec![11, 12]]);
    }

    #[tokio::test]
    async fn heads_and_successors_share_the_byte_limit() {
        let lanes = || vec![lane_of(0, 5, 10), lane_of(10, 5, 3)];
        assert_eq!(filled(lanes(), 10, limits(10, 12)), [[1], [11]], "the heads alone are over the limit");
        assert_eq!(filled(lanes(), 2, limits(10, 16)), [vec![1], vec![11, 12]], "what does not fit lets others fit");
        assert_eq!(filled(lanes(), 2, limits(10, 26)), [vec![1, 2], vec![11, 12]], "the limit itself fits");
        assert_eq!(filled(lanes(), 3, limits(10, 31)), [vec![1, 2], vec![11, 12, 13]]);
    }

    #[tokio::test]
    async fn each_share_gets_its_own_outcomes() {
        let mut shares: Vec<_> =
            [lane_of(0, 3, 1), lane_of(10, 1, 1), lane_of(20, 2, 1)].map(LaneShare::of_head).into();
        fill(&mut shares, 2, limits(10, 100), |_| true, &ByType);
        let mut request = Vec::new();
        let rests: Vec<_> = shares.into_iter().map(|share| share.take_into(&mut request)).collect();
        assert_eq!(request.iter().map(|message| message.id).collect::<Vec<_>>(), [1, 2, 11, 21, 22]);
        let mut responses = request.into_iter().map(|message| {
            let error = message.id.to_string().into();
            (message, Outcome::Backoff { error })
        });
        let met = rests.into_iter().map(|rest| {
            let (tried, lane) = rest.with_outcomes(&mut responses);
            let ids: Vec<_> = tried.iter().map(|tried| tried.message.id).collect();
            for TriedMessage { message, outcome, .. } in tried {
                assert_eq!(outcome, Outcome::Backoff { error: message.id.to_string().into() });
            }
            (ids, lane.into_untried().map(|claimed| claimed.message.id).collect::<Vec<_>>())
        });
        assert_eq!(met.collect::<Vec<_>>(), [(vec![1, 2], vec![3]), (vec![11], vec![]), (vec![21, 22], vec![])]);
    }

    #[tokio::test]
    async fn another_destination_ends_a_share() {
        let mut mixed = vec![
            claimed_message("order-1", 1),
            claimed_message("order-1", 2),
            claimed_message("order-1", 3),
            claimed_message("order-1", 4),
        ];
        mixed[2].message.aggregate_type = "other".into();
        assert_eq!(filled(vec![lane(mixed)], 10, limits(10, 100)), [[1, 2]]);
    }
}
