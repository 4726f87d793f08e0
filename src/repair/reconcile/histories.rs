//! Reads all messages of some aggregates, at a cost that does not depend on the other aggregates.
//!
//! Like a selection, it cannot find a message that only the consumer has.

use std::collections::{BTreeSet, VecDeque};

use super::producer::{self, Written};
use super::scan::Batch;
use super::server::PAGE;
use crate::message::MessageId;
use crate::store::{Store, StoreError};

/// Each can add a page of rows to those that one query sorts.
const AGGREGATES_PER_QUERY: usize = 200;

/// The messages to compare in place of all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Histories {
    pub(crate) aggregates: BTreeSet<String>,
    /// Messages that the consumer has, of any aggregate. They show which messages it is meant to get.
    pub(crate) precedents: BTreeSet<MessageId>,
}

/// Reads the precedents, and then the aggregates in order.
#[derive(Debug)]
pub(super) struct HistoryScan {
    unread_precedents: Vec<MessageId>,
    /// Each with the last id that was read of it.
    unread_aggregates: VecDeque<(String, MessageId)>,
}

impl HistoryScan {
    pub(super) fn new(Histories { aggregates, precedents }: Histories) -> Self {
        Self {
            unread_precedents: precedents.into_iter().collect(),
            unread_aggregates: aggregates.into_iter().map(|aggregate| (aggregate, 0)).collect(),
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.unread_precedents.is_empty() && self.unread_aggregates.is_empty()
    }

    /// Reads one page.
    pub(super) async fn next(&mut self, outbox: &Store) -> Result<Batch, StoreError> {
        let written = if self.unread_precedents.is_empty() {
            self.read_aggregates(outbox).await?
        } else {
            self.read_precedents(outbox).await?
        };

        // That the consumer lacks all of a few messages does not suggest a wrong database.
        Ok(Batch { written, unmatched: Vec::new(), has_records: true })
    }

    /// Leaves out those that are read with their aggregate, so that none is counted twice.
    async fn read_precedents(&mut self, outbox: &Store) -> Result<Vec<Written>, StoreError> {
        let mut precedents = producer::listed(outbox, &std::mem::take(&mut self.unread_precedents)).await?;
        precedents.retain(|message| {
            self.unread_aggregates.binary_search_by(|(aggregate, _)| aggregate.cmp(&message.aggregate_id)).is_err()
        });
        Ok(precedents)
    }

    async fn read_aggregates(&mut self, outbox: &Store) -> Result<Vec<Written>, StoreError> {
        let asked = self.unread_aggregates.iter().take(AGGREGATES_PER_QUERY);
        let (aggregates, after_ids): (Vec<_>, Vec<_>) = asked.cloned().unzip();
        let page = producer::written_of(outbox, &aggregates, &after_ids).await?;

        match page.get(PAGE - 1) {
            // The page is full, so its last aggregate may have more.
            Some(last) => {
                self.unread_aggregates.retain(|(aggregate, _)| *aggregate > last.aggregate_id);
                self.unread_aggregates.push_front((last.aggregate_id.clone(), last.id));
            }
            None => drop(self.unread_aggregates.drain(..aggregates.len())),
        }
        Ok(page)
    }
}
