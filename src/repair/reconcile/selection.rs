//! Reads some of an outbox's messages, at a cost that does not depend on how many it retains.
//!
//! It does not read the consumer's records in order, so it cannot find a message that only the consumer has.

use std::collections::BTreeSet;
use std::time::Duration;

use super::producer::{self, SendPosition, Written};
use super::scan::Batch;
use super::server::PAGE;
use super::sides::Sides;
use crate::message::MessageId;
use crate::model::moment::Moment;
use crate::model::unordered;
use crate::store::StoreError;

/// Messages do not commit in the order of their `done_at`, so the most recent ones are read again next time.
pub(super) const COMMIT_MARGIN: Duration = Duration::from_mins(1);

/// The messages to compare in place of all.
#[derive(Clone, Debug)]
pub(crate) struct ComparedMessages {
    pub(crate) listed: BTreeSet<SendPosition>,
    /// Also all that were sent after this position, except those that may still be in flight.
    pub(crate) sent_after: SendPosition,
}

/// Reads the listed messages of a selection, and then the later ones.
#[derive(Debug)]
pub(super) struct SelectionScan {
    unread_ids: std::vec::IntoIter<MessageId>,
    first: SendPosition,
    /// The later messages have been read up to here.
    pub(super) reached: SendPosition,
    pub(super) has_ended: bool,
}

impl SelectionScan {
    pub(super) fn new(ComparedMessages { listed, sent_after }: ComparedMessages) -> Self {
        let ids: Vec<_> = listed.into_iter().map(|SendPosition(_, id)| id).collect();
        Self { unread_ids: ids.into_iter(), first: sent_after, reached: sent_after, has_ended: false }
    }

    fn has_read_listed(&self) -> bool {
        self.unread_ids.len() == 0
    }

    /// Reads one page.
    pub(super) async fn next(&mut self, sides: &Sides) -> Result<Batch, StoreError> {
        let mut written = if self.has_read_listed() {
            self.read_later(sides).await?
        } else {
            let ids: Vec<_> = self.unread_ids.by_ref().take(PAGE).collect();
            producer::listed(&sides.producer, &ids).await?
        };

        let aggregates = &sides.scope.aggregates;
        if !aggregates.is_empty() {
            written.retain(|Written { aggregate_id, id, .. }| {
                aggregates.contains(aggregate_id) || aggregates.contains(unordered::key(aggregate_id, *id))
            });
        }

        // That the consumer lacks all of a few messages does not suggest a wrong database.
        Ok(Batch { written, unmatched: Vec::new(), has_records: true })
    }

    async fn read_later(&mut self, sides: &Sides) -> Result<Vec<Written>, StoreError> {
        let settled = sides.at_producer.settled;
        let page = producer::sent_after(&sides.producer, self.reached, settled).await?;

        if let Some(last) = page.last().and_then(Written::position) {
            self.reached = last;
        }
        self.has_ended = page.len() < PAGE;

        if self.has_ended && sides.is_producer_standby {
            // It may not have replayed all that was sent until then, so only what it shows counts as read.
            let SendPosition(last_seen_at, _) = self.reached;
            self.reached = self.first.max(SendPosition(Moment::Ago(COMMIT_MARGIN).resolve(last_seen_at), 0));
        } else if self.has_ended {
            self.reached = self.reached.max(SendPosition(settled, MessageId::MAX));
        }
        Ok(page)
    }
}
