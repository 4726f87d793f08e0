//! What has been done to an aggregate before anybody acts at the same moment as somebody else.

use std::time::Duration;

use ordered_outbox::internals::{self, ClaimRequest, Finalized, Settlement, Verdict};
use ordered_outbox::store::HoldKind;
use ordered_outbox::{Message, Store};

use super::operation::Subject;
use test_support::{execute, expire_leases, request, seed};

/// Of four messages, the first is done, and what is said here is about the others.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Situation {
    /// All wait; what was claimed once was handed back.
    Waiting,
    /// The same, with only one message after the first.
    Lone,
    /// The same as `Waiting`, and those behind the head are parked.
    Parked,
    /// Two are on their way.
    Leased,
    /// One is on its way, the others are parked.
    LeasedAlone,
    /// Two were on their way when their dispatcher fell silent.
    Expired,
    /// One was on its way for the last time when its dispatcher fell silent.
    Spent,
    /// The head is dead.
    Gated,
    /// The head is dead, and the others are parked.
    GatedParked,
    /// A person holds the aggregate, and all are parked.
    Held,
    /// A person holds the aggregate while one is on its way.
    HeldLeased,
}

impl Situation {
    pub(crate) const ALL: [Self; 11] = [
        Self::Waiting,
        Self::Lone,
        Self::Parked,
        Self::Leased,
        Self::LeasedAlone,
        Self::Expired,
        Self::Spent,
        Self::Gated,
        Self::GatedParked,
        Self::Held,
        Self::HeldLeased,
    ];

    /// Brings about the situation in an aggregate of its own.
    pub(crate) async fn bring_about(self, store: &Store, aggregate: &str) -> Subject {
        let messages = if matches!(self, Self::Lone) { 2 } else { 4 };
        let seeded = seed(store, &vec![(aggregate, "e"); messages]).await;
        if matches!(self, Self::Parked | Self::LeasedAlone | Self::Spent) {
            park(store).await;
        }
        let rows = if matches!(self, Self::Leased | Self::Expired) { 3 } else { 2 };
        let request = ClaimRequest { run_length: rows, ..request("setup", rows) };
        let mut lane = internals::claim(store, &request).await.unwrap().messages;
        let sent = Verdict::Done { broker_message_id: None, broker_sequence: None };
        let sent = Settlement::tried(&lane.remove(0), sent).ending_lane(false);
        assert_eq!(internals::finalize(store, &[sent]).await.unwrap(), [Finalized::Finalized]);
        match self {
            Self::Waiting | Self::Lone | Self::Parked => release(store, &lane).await,
            Self::Leased | Self::LeasedAlone => {}
            Self::Expired => expire_leases(store).await,
            Self::Spent => {
                execute(store, "UPDATE outbox SET attempts = 12 WHERE status = 'processing'").await;
                expire_leases(store).await;
            }
            Self::Gated | Self::GatedParked => {
                let dead = Settlement::tried(&lane[0], Verdict::Dead { error: "broken".into() });
                internals::finalize(store, &[dead]).await.unwrap();
                if matches!(self, Self::GatedParked) {
                    park(store).await;
                }
            }
            Self::Held => {
                release(store, &lane).await;
                hold(store, aggregate).await;
                park(store).await;
            }
            Self::HeldLeased => hold(store, aggregate).await,
        }
        let is_leased = matches!(self, Self::Leased | Self::LeasedAlone | Self::HeldLeased);
        Subject { aggregate: aggregate.to_owned(), head: seeded[1], last: seeded[messages - 1], lane, is_leased }
    }
}

async fn release(store: &Store, lane: &[Message]) {
    let untried: Vec<_> = lane.iter().map(Settlement::untried).collect();
    internals::release(store, &untried).await.unwrap();
}

async fn park(store: &Store) {
    store.park(None, 500, Duration::ZERO).await.unwrap();
}

async fn hold(store: &Store, aggregate: &str) {
    store.hold(HoldKind::Aggregate, aggregate, "ann", "wait").await.unwrap();
}
