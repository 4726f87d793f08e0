//! Recognizes the messages that an inbox discarded before it began to take their event type.
//!
//! The inbox keeps no ids of them, only the time at which it last discarded each type. A message that was first tried
//! after that time cannot be among them, so its loss is always reported. The time at which a message became done
//! would not do, since the producer can record that after the inbox has discarded it.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};

use super::ReconcileError::{self, Consumer, Producer};
use super::producer::Written;
use super::server::server;
use super::sides::Sides;
use crate::inbox::discards;
use crate::model::event_type::unversioned;

/// By event type, without its version.
#[derive(Clone, Debug, Default)]
pub(crate) struct PastDiscards(BTreeMap<String, PastDiscard>);

#[derive(Clone, Copy, Debug)]
struct PastDiscard {
    /// By the producer's clock.
    last_at: DateTime<Utc>,
    is_acknowledged: bool,
}

impl PastDiscards {
    pub(super) async fn read(sides: &Sides) -> Result<Self, ReconcileError> {
        if !sides.parties.inbox {
            return Ok(Self::default());
        }
        let discards = discards::since_taken(&sides.consumer).await.map_err(Consumer)?;
        if discards.is_empty() {
            return Ok(Self::default());
        }

        let lead = lead_of_producers_clock(sides).await?;
        let by_type = discards.into_iter().map(|discard| {
            let past = PastDiscard { last_at: discard.last_at + lead, is_acknowledged: discard.is_acknowledged };
            (discard.event_type, past)
        });
        Ok(Self(by_type.collect()))
    }

    /// Whether the inbox may have discarded this message, if it lacks it.
    #[cfg(feature = "cli")]
    pub(crate) fn includes(&self, message: &Written) -> bool {
        self.find(message).is_some()
    }

    /// The same, and an operator has said that the inbox does not need it.
    pub(super) fn is_acknowledged(&self, message: &Written) -> bool {
        self.find(message).is_some_and(|discard| discard.is_acknowledged)
    }

    fn find(&self, message: &Written) -> Option<&PastDiscard> {
        let tried_at = message.first_tried_at.or(message.done_at)?;
        self.0.get(unversioned(&message.event_type)).filter(|discard| tried_at <= discard.last_at)
    }
}

/// How far the producer's clock is ahead of the consumer's for certain (P6). Slow queries do not add to it.
async fn lead_of_producers_clock(sides: &Sides) -> Result<TimeDelta, ReconcileError> {
    let before = server(&sides.producer).await.map_err(Producer)?.now;
    let at_consumer = server(&sides.consumer).await.map_err(Consumer)?.now;
    let after = server(&sides.producer).await.map_err(Producer)?.now;

    Ok(at_consumer.max(before).min(after) - at_consumer)
}
