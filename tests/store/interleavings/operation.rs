//! Everything that the store can be asked to do about one aggregate.

use std::time::Duration;

use ordered_outbox::internals::{
    self, ClaimRequest, Extension, Finalized, Look, Settlement, Verdict, claim_for_handler, claim_live,
};
use ordered_outbox::operator::{Action, OperatorError};
use ordered_outbox::store::{Answer, AnswerError, HoldError, HoldKind, NewContents, NewFields};
use ordered_outbox::{Message, MessageId, Store};
use test_support::{LEASE, request, seed};

use crate::claim_lone::at_the_tail;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Claim,
    ClaimLone,
    ClaimUntried,
    /// Extends the lane, whether or not it still has its leases.
    Extend,
    TakeOver,
    ReleaseExpired,
    /// As if the claim's response had been lost.
    ReleaseLost,
    /// Claims the head and has sent it while others stand still.
    Deliver,
    Park,
    /// What was claimed has been sent.
    Finalize,
    /// The first of what was claimed has failed for good.
    Kill,
    Release,
    Reap,
    Retry,
    Replace,
    /// A  through `outbox_repair`.
    NewFields,
    Skip,
    Hold,
    Unhold,
    Purge,
    Sweep,
    Enqueue,
}

impl Operation {
    pub(crate) const ALL: [Self; 22] = [
        Self::Claim,
        Self::ClaimLone,
        Self::ClaimUntried,
        Self::Extend,
        Self::TakeOver,
        Self::ReleaseExpired,
        Self::ReleaseLost,
        Self::Deliver,
        Self::Park,
        Self::Finalize,
        Self::Kill,
        Self::Release,
        Self::Reap,
        Self::Retry,
        Self::Replace,
        Self::NewFields,
        Self::Skip,
        Self::Hold,
        Self::Unhold,
        Self::Purge,
        Self::Sweep,
        Self::Enqueue,
    ];

    /// Who has a lease comes to one result, and writes it again at most.
    pub(crate) fn can_meet(operations: &[Self]) -> bool {
        let mut results: Vec<_> = operations
            .iter()
            .filter(|one| matches!(one, Self::Finalize | Self::Kill | Self::Release | Self::ReleaseLost))
            .collect();
        results.dedup();
        results.len() < 2
    }
}

/// The aggregate, and what was claimed of it before anybody acts.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) aggregate: String,
    pub(crate) head: MessageId,
    pub(crate) last: MessageId,
    pub(crate) lane: Vec<Message>,
    /// Whether the lane still has its leases.
    pub(crate) is_leased: bool,
}

/// What came of an operation, as far as a promise depends on it.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// These were sent, and that is on record.
    pub(crate) sent: Vec<MessageId>,
    pub(crate) skipped: Option<MessageId>,
    pub(crate) enqueued: Option<MessageId>,
    /// Somebody else had a row locked: to be asked again.
    pub(crate) is_busy: bool,
}

impl Operation {
    /// # Panics
    /// If it fails with anything but a refusal: a deadlock above all.
    pub(crate) async fn run(self, store: &Store, subject: &Subject) -> Outcome {
        let (aggregate, head) = (subject.aggregate.as_str(), subject.head);
        match self {
            Self::Claim | Self::TakeOver => {
                internals::claim(store, &claim(self == Self::TakeOver)).await.unwrap();
            }
            Self::ClaimLone => {
                claim_live(store, &at_the_tail(claim(false))).await.unwrap();
            }
            Self::ClaimUntried | Self::ReleaseExpired => {
                claim_for_handler(store, &claim(self == Self::ReleaseExpired)).await.unwrap();
            }
            Self::Extend => {
                let after = subject.lane.last().unwrap().id;
                // `gates.sql` reads from the owner which messages the extension may follow.
                let request = request(&format!("+{}", if subject.is_leased { after } else { 0 }), 100);
                internals::extend_in(
                    &mut store.new_session(),
                    &request,
                    &[Extension { after, owner: "setup".into(), rows: 10 }],
                )
                .await
                .unwrap();
            }
            Self::ReleaseLost => {
                internals::release_lost(store, &["setup".into()], LEASE).await.unwrap();
            }
            Self::Deliver => {
                let heads = internals::claim(store, &request("actor", 100)).await.unwrap().messages;
                return finalize(store, &heads).await;
            }
            Self::Park => {
                store.park(None, 500, Duration::ZERO).await.unwrap();
            }
            Self::Finalize => return finalize(store, &subject.lane).await,
            Self::Kill => {
                let dead = Settlement::tried(&subject.lane[0], Verdict::Dead { error: "broken".into() });
                return unless_busy(&internals::finalize(store, &[dead]).await.unwrap());
            }
            Self::Release => {
                let lane: Vec<_> = subject.lane.iter().map(Settlement::untried).collect();
                return unless_busy(&internals::release(store, &lane).await.unwrap());
            }
            Self::Reap => {
                internals::reap(store, request("", 1).max_attempts, 100).await.unwrap();
            }
            Self::Retry => {
                answered(internals::resolve_one(store, head, Answer::Retry).await);
            }
            Self::Replace => {
                answered(internals::resolve_one(store, head, test_support::EMPTY_REPLACEMENT).await);
            }
            Self::NewFields => {
                let mut fields = NewFields::default();
                fields.event_type = Some("fixed");
                let action = Action::replace_fields(NewContents::default(), fields, "ann", "it was wrong").unwrap();
                let result = action.apply(store, head).await;
                let has_failed =
                    matches!(result, Err(OperatorError::Store(_) | OperatorError::Resolve(AnswerError::Store(_))));
                assert!(!has_failed, "{result:?}");
            }
            Self::Skip => {
                if answered(internals::resolve_one(store, head, Answer::Skip).await) {
                    return Outcome { skipped: Some(head), ..Outcome::default() };
                }
            }
            Self::Hold => match store.hold(HoldKind::Aggregate, aggregate, "ann", "wait").await {
                Ok(()) | Err(HoldError::AlreadyHeld { .. }) => {}
                Err(error) => panic!("{error:?}"),
            },
            Self::Unhold => match store.unhold(HoldKind::Aggregate, aggregate, "ann", None).await {
                Ok(_) | Err(HoldError::NotHeld { .. }) => {}
                Err(error) => panic!("{error:?}"),
            },
            Self::Purge => {
                store.purge(None, 500, Duration::ZERO).await.unwrap();
            }
            Self::Sweep => {
                assert_eq!(store.sweep("", 1_000).await.unwrap().stranded, [0; 0], "a head was left parked");
            }
            Self::Enqueue => {
                let enqueued = seed(store, &[(aggregate, "e")]).await[0];
                return Outcome { enqueued: Some(enqueued), ..Outcome::default() };
            }
        }
        Outcome::default()
    }
}

/// The actor stops at its first statement, so only that is raced in every step.
fn claim(starts_with_expired: bool) -> ClaimRequest {
    let request = request("actor", 100);
    ClaimRequest { run_length: 10, look: Look { takes_over: starts_with_expired, ..request.look }, ..request }
}

/// The whole lane was sent, one row after the other.
async fn finalize(store: &Store, lane: &[Message]) -> Outcome {
    let verdicts: Vec<_> = lane
        .iter()
        .enumerate()
        .map(|(nth, message)| {
            let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
            Settlement::tried(message, done).ending_lane(nth + 1 == lane.len())
        })
        .collect();
    let answers = internals::finalize(store, &verdicts).await.unwrap();
    let sent = lane.iter().zip(&answers).filter(|(_, answer)| **answer == Finalized::Finalized);
    Outcome { sent: sent.map(|(message, _)| message.id).collect(), ..unless_busy(&answers) }
}

fn unless_busy(answers: &[Finalized]) -> Outcome {
    Outcome { is_busy: answers.contains(&Finalized::Busy), ..Outcome::default() }
}

/// Whether the answer counts.
fn answered(answer: Result<(), AnswerError>) -> bool {
    match answer {
        Ok(()) => true,
        Err(AnswerError::Store(error)) => panic!("{error:?}"),
        Err(_) => false,
    }
}
