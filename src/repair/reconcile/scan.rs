//! Merges the outbox's messages with the consumer's records, by aggregate and id.
//!
//! Each table has its own cursor, so every row is read once whatever its order. A record that is out
//! of order, as with two aggregate types under one id, only costs a lookup.

use std::collections::VecDeque;

use super::ReconcileError;
use super::consumer;
use super::consumer::{Record, Table};
use super::producer;
use super::producer::Written;
use super::server::PAGE;
use super::sides::Sides;
use crate::message::MessageId;
use crate::model::unordered;

/// The first page of a single aggregate. Most are short, and a page goes on into the following ones.
const FIRST_PAGE: usize = 50;

#[derive(Debug)]
pub(super) struct Scan {
    /// The only aggregate to read, with its unordered messages.
    aggregate: Option<String>,
    page_size: usize,
    written: Pages<Written, (String, MessageId)>,
    records: Vec<(Table, Pages<Record, Record>)>,
    /// It has read a record of another outbox.
    pub(super) has_other_sources: bool,
}

#[derive(Debug)]
struct Pages<Row, Cursor> {
    rows: VecDeque<Row>,
    /// `None` after the last page.
    cursor: Option<Cursor>,
}

#[derive(Default)]
pub(super) struct Batch {
    pub(super) written: Vec<Written>,
    /// Records for which the scan met no message.
    pub(super) unmatched: Vec<Record>,
    pub(super) has_records: bool,
}

impl<Row, Cursor> Pages<Row, Cursor> {
    const fn after(cursor: Cursor) -> Self {
        Self { rows: VecDeque::new(), cursor: Some(cursor) }
    }

    fn next_page(&self) -> Option<&Cursor> {
        self.cursor.as_ref().filter(|_| self.rows.len() < PAGE)
    }

    fn needs_page(&self) -> bool {
        self.rows.is_empty() && self.cursor.is_some()
    }

    fn has_ended(&self) -> bool {
        self.rows.is_empty() && self.cursor.is_none()
    }
}

impl Pages<Written, (String, MessageId)> {
    async fn read(&mut self, sides: &Sides, range: Range<'_>, page_size: usize) -> Result<(), ReconcileError> {
        let Some((aggregate_id, id)) = self.next_page() else { return Ok(()) };
        let page = producer::written_after(&sides.producer, aggregate_id, *id, page_size).await;
        let mut page = page.map_err(ReconcileError::Producer)?;

        page.retain(|message| range.contains(&message.aggregate_id));
        self.cursor = page.get(page_size - 1).map(|last| (last.aggregate_id.clone(), last.id));
        page.retain(|message| range.wants(&message.aggregate_id, message.id));
        self.rows.extend(page);
        Ok(())
    }
}

/// The part of an index that a scan reads: all of it, or `only` one aggregate with its unordered messages.
#[derive(Clone, Copy)]
struct Range<'a> {
    only: Option<&'a str>,
    sides: &'a Sides,
}

impl Range<'_> {
    fn contains(self, aggregate_id: &str) -> bool {
        self.only.is_none_or(|only| unordered::is_in_range(only, aggregate_id))
    }

    fn wants(self, aggregate_id: &str, id: MessageId) -> bool {
        let has_own_scan = self.sides.scope.aggregates.contains(aggregate_id);
        self.only.is_none_or(|only| only == if has_own_scan { aggregate_id } else { unordered::key(aggregate_id, id) })
    }
}

impl Scan {
    pub(super) fn new(sides: &Sides, aggregate: Option<&str>) -> Self {
        let first = Record { aggregate_id: aggregate.unwrap_or_default().to_owned(), ..Record::default() };
        let mut records = vec![(sides.subject.table, Pages::after(first.clone()))];
        if sides.subject.table == Table::Marks && sides.subject.owns_legacy_marks {
            records.push((Table::Legacy, Pages::after(first.clone())));
        }
        let written = Pages::after((first.aggregate_id, 0));
        let page_size = if aggregate.is_some() { FIRST_PAGE } else { PAGE };
        Self { aggregate: aggregate.map(str::to_owned), page_size, written, records, has_other_sources: false }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.written.has_ended() && self.records.iter().all(|(_, pages)| pages.has_ended())
    }

    /// Reads at most one page of each table, and merges as far as all of them reach.
    pub(super) async fn next(&mut self, sides: &Sides) -> Result<Batch, ReconcileError> {
        self.read_beside(sides, async {}).await?;
        let has_records = self.records.iter().any(|(_, pages)| !pages.rows.is_empty());
        let mut batch = Batch { has_records, ..Batch::default() };
        while !self.written.needs_page() && !self.records.iter().any(|(_, pages)| pages.needs_page()) {
            let heads = self.records.iter().filter_map(|(_, pages)| pages.rows.front());
            let record = heads.min_by_key(|record| (&record.aggregate_id, record.id));
            let is_next = |message: &mut Written| {
                record.is_none_or(|record| (&message.aggregate_id, message.id) <= (&record.aggregate_id, record.id))
            };
            if let Some(message) = self.written.rows.pop_front_if(is_next) {
                self.drop_records(&message.aggregate_id, message.id);
                batch.written.push(message);
            } else if let Some(record) = record.cloned() {
                self.drop_records(&record.aggregate_id, record.id);
                batch.unmatched.push(record);
            } else {
                break;
            }
        }
        Ok(batch)
    }

    fn drop_records(&mut self, aggregate_id: &str, id: MessageId) {
        for (_, pages) in &mut self.records {
            while pages.rows.pop_front_if(|record| record.id == id && record.aggregate_id == aggregate_id).is_some() {}
        }
    }

    /// Reads the next pages. `lookup` has the consumer's connection first, so that both databases work at once.
    pub(super) async fn read_beside<T>(
        &mut self,
        sides: &Sides,
        lookup: impl Future<Output = T>,
    ) -> Result<T, ReconcileError> {
        let page_size = std::mem::replace(&mut self.page_size, PAGE);
        let range = Range { only: self.aggregate.as_deref(), sides };

        let records = async {
            let looked_up = lookup.await;
            for (table, pages) in &mut self.records {
                let Some(after) = pages.next_page() else { continue };
                let page = consumer::records_after(&sides.consumer, *table, &sides.subject, after, page_size).await;
                let mut page = page.map_err(ReconcileError::Consumer)?;
                page.iter().try_for_each(|record| sides.check_consumer(&record.consumer))?;
                page.retain(|record| range.contains(&record.aggregate_id));
                pages.cursor = page.get(page_size - 1).cloned();
                page.retain(|record| range.wants(&record.aggregate_id, record.id));
                self.has_other_sources |= page.iter().any(|record| record.id > 0 && !sides.subject.owns(record));
                pages.rows.extend(page.into_iter().filter(|record| sides.subject.owns(record)));
            }
            Ok(looked_up)
        };

        let (messages, records) = tokio::join!(self.written.read(sides, range, page_size), records);
        messages.and(records)
    }
}
