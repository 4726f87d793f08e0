//! Finds the messages that a repair must leave, because they are only owed and an operator holds them.
//!
//! A lost message was sent before its hold, so the hold does not concern it. But it must not overtake a
//! held one of its aggregate either (P10).

use std::collections::HashSet;

use super::observation::{MessageStanding, Observation};
use super::sides::Sides;
use crate::message::MessageId;
use crate::store::{StoreError, failed};

/// Follows one comparison.
#[derive(Debug, Default)]
pub(super) struct Holds {
    /// The last aggregate that had a held message. It can continue in the next step.
    held_aggregate: Option<String>,
}

impl Holds {
    /// Changes the standing of those absent messages that must wait. They are ordered by aggregate and id.
    pub(super) async fn mark(&mut self, sides: &Sides, observations: &mut [Observation<'_>]) -> Result<(), StoreError> {
        let held = held_debts(sides, observations).await?;
        for Observation { message, standing } in observations {
            let MessageStanding::Absent { is_owed, .. } = *standing else { continue };
            if held.contains(&message.id) {
                self.held_aggregate = Some(message.aggregate_id.clone());
            }
            if self.held_aggregate.as_ref() == Some(&message.aggregate_id) {
                *standing = if is_owed { MessageStanding::Held } else { MessageStanding::LostBehindHeld };
            }
        }
        Ok(())
    }
}

/// The messages that the inbox lacks and is owed, and that a hold keeps from it.
async fn held_debts(sides: &Sides, observations: &[Observation<'_>]) -> Result<HashSet<MessageId>, StoreError> {
    let is_owed = |it: &&Observation<'_>| matches!(it.standing, MessageStanding::Absent { is_owed: true, .. });
    let owed: Vec<_> = observations.iter().filter(is_owed).map(|it| it.message).collect();
    let Some(consumer) = sides.expectation.record().filter(|_| !owed.is_empty()) else { return Ok(HashSet::new()) };

    let ids: Vec<_> = owed.iter().map(|message| message.id).collect();
    let aggregates: Vec<_> = owed.iter().map(|message| message.aggregate_id.as_str()).collect();
    let types: Vec<_> = owed.iter().map(|message| message.aggregate_type.as_str()).collect();
    let query = sqlx::query_file_scalar!(
        "src/repair/reconcile/sql/held.sql",
        consumer.inbox,
        &ids,
        &aggregates as &[&str],
        &types as &[&str]
    );
    let held = query.fetch_all(sides.producer.executor()).await.map_err(failed("search for held messages"))?;
    Ok(held.into_iter().collect())
}
