//! Decides how many rows of a claim are kept for the successors of its heads. No I/O.
//!
//! Heads fill a claim before successors do, so a wide backlog would yield only heads. That costs:
//!
//! * A destination that accepts runs would get none. Up to half of a claim is kept for them.
//! * A successor that is left behind is parked and made due again, which are two more writes. So a
//!   broker's heads bring up to four successors each. Those are sent one after another, and fewer lanes
//!   mean fewer requests in flight. A dispatcher that holds many messages therefore claims only heads.
//!
//! This only saves time. The claim's statement keeps the order with any share.

use std::collections::HashSet;

use super::request::ClaimRequest;
use crate::dispatcher::destination::policy::TypeSet;
use crate::message::{Message, MessageId};

const MAX_BROKER_SUCCESSORS: f64 = 4.0;

/// A claim does not show whether its runs were cut, so the next one tries slightly longer ones.
const GROWTH: f64 = 1.25;

/// The successors per head that the next claim expects, as learned from the last one.
#[derive(Debug)]
pub(crate) struct RunShare {
    /// The aggregate types whose requests can have runs.
    sent_in_runs: TypeSet,
    /// The aggregate types whose requests have only heads.
    sent_to_brokers: TypeSet,
    for_requests: f64,
    for_brokers: f64,
}

impl RunShare {
    pub(crate) const fn new(sent_in_runs: TypeSet, sent_to_brokers: TypeSet) -> Self {
        Self { sent_in_runs, sent_to_brokers, for_requests: 0.0, for_brokers: 0.0 }
    }

    /// The rows that each head of this claim leaves for successors.
    pub(crate) fn successors_per_head(&self, request: &ClaimRequest) -> f64 {
        let has_room_for_runs = request.fill_up_to >= request.batch_size && request.run_length > 1;
        if has_room_for_runs { self.for_requests.max(self.for_brokers) } else { self.for_requests }
    }

    /// Adapts to the result of a claim, in which the heads in `continued` had a due successor. Returns
    /// whether that claim was filled, by its messages or by the heads that it allowed.
    pub(crate) fn learn(
        &mut self,
        request: &ClaimRequest,
        messages: &[Message],
        continued: &HashSet<MessageId>,
    ) -> bool {
        let heads = messages.chunk_by(|one, next| one.aggregate_id == next.aggregate_id).count();
        let has_all_rows = messages.len() == request.batch_size as usize;
        let has_all_heads = heads as f64 * (1.0 + self.successors_per_head(request)) >= f64::from(request.batch_size);

        let per_head = |count: usize| count as f64 / heads.max(1) as f64;
        let continued_share = |types: &TypeSet| {
            per_head(messages.iter().filter(|head| continued.contains(&head.id) && types.contains(head)).count())
        };
        self.for_requests = continued_share(&self.sent_in_runs);

        // With few heads, successors get enough room anyway.
        let at_least = continued_share(&self.sent_to_brokers);
        self.for_brokers = if has_all_heads && at_least > 0.0 {
            let found = per_head(messages.len() - heads);
            let expected = if has_all_rows { found.max(self.for_brokers) * GROWTH } else { found };
            expected.clamp(at_least, MAX_BROKER_SUCCESSORS)
        } else {
            0.0
        };

        has_all_rows || has_all_heads
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::dispatcher::capacity::tests::claimed_message;
    use crate::dispatcher::claim::request::Look;

    fn request(fill_up_to: u32) -> ClaimRequest {
        ClaimRequest {
            owner: String::new(),
            lease: Duration::from_secs(30),
            max_attempts: 1,
            batch_size: 100,
            batch_bytes: u32::MAX,
            run_length: 50,
            fill_up_to,
            look: Look::from_the_front(100),
            except: Vec::new(),
            queues: Vec::new(),
        }
    }

    fn for_brokers() -> RunShare {
        RunShare::new(TypeSet::default(), TypeSet::new(None))
    }

    /// The heads of each of twelve claims of 100 rows, from a backlog that keeps this shape.
    fn heads_of_claims(share: &mut RunShare, aggregates: i64, depth: i64) -> Vec<i64> {
        let request = request(100);
        let claim = |_| {
            let heads = aggregates.min((100.0 / (1.0 + share.successors_per_head(&request))).ceil() as i64);
            let mut ids: Vec<_> = (0..heads * depth).take(100).collect();
            ids.sort_by_key(|id| (id % heads, *id));

            let messages: Vec<_> =
                ids.iter().map(|id| claimed_message(&(id % heads).to_string(), *id).message).collect();
            let continued = if depth > 1 { (0..heads).collect() } else { HashSet::new() };
            share.learn(&request, &messages, &continued);
            heads
        };
        (0..12).map(claim).collect()
    }

    #[test]
    fn a_brokers_runs_grow_to_five_messages() {
        assert_eq!(heads_of_claims(&mut for_brokers(), 1_000, 10), [100, 50, 45, 40, 34, 30, 25, 21, 20, 20, 20, 20]);
    }

    #[test]
    fn short_runs_leave_little_of_a_claim_empty() {
        assert_eq!(heads_of_claims(&mut for_brokers(), 1_000, 2)[..5], [100, 50, 45, 50, 45]);
        assert_eq!(heads_of_claims(&mut for_brokers(), 1_000, 1), [100; 12]);
    }

    #[test]
    fn a_few_hot_aggregates_are_all_claimed() {
        assert_eq!(heads_of_claims(&mut for_brokers(), 70, 100), [70; 12]);
    }

    #[test]
    fn a_dispatcher_that_holds_much_claims_only_heads_for_a_broker() {
        let mut share = for_brokers();
        heads_of_claims(&mut share, 1_000, 10);
        assert!(share.successors_per_head(&request(100)) > 0.0);
        assert!(share.successors_per_head(&request(99)) <= 0.0);
    }

    #[test]
    fn a_destination_that_accepts_runs_gets_half_of_a_claim_for_them() {
        let mut share = RunShare::new(TypeSet::new(None), TypeSet::default());
        assert_eq!(heads_of_claims(&mut share, 1_000, 10)[..4], [100, 50, 50, 50]);
    }
}
