//! What an inbox waits for from one outbox, and what that proves.
//!
//! A queue delivers all that is sent to it. So if an inbox waits for a message through a queue, it reads that queue,
//! and every message that went there since it began to do so is meant for it. A topic can filter, so it proves nothing.
//!
//! A wait for a message from before the first read proves nothing either, since an earlier consumer may have handled
//! that message. It is *in doubt* until the operator has said.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};

use super::ReconcileError::{self, Consumer, Producer};
use super::absent;
use super::joining::is_sent_before;
use super::producer::{self, Written};
use super::server::{self, PAGE};
use crate::inbox::takeover::FirstReads;
use crate::message::MessageId;
use crate::schema::waits_for_predecessors;
use crate::store::{Store, StoreError, failed};
use crate::transport::Kind;

/// The inbox's name for a queue if a caller of `outbox_receive` has not passed one.
const UNNAMED_QUEUE: &str = "";

/// A message that a successor has named, and that the inbox lacks.
#[derive(Clone, Debug)]
pub(crate) struct Awaited {
    pub(crate) aggregate_id: String,
    pub(crate) is_from_topic: bool,
    pub(crate) at_producer: AtProducer,
}

/// What has become of an awaited message in its outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AtProducer {
    Sent,
    Unsent,
    /// It was purged, erased or skipped, or lost in a restore.
    Gone,
}

/// Its memory grows with the number of awaited messages.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    awaited: BTreeMap<MessageId, Awaited>,
    /// The aggregates that wait through a queue.
    aggregates: BTreeSet<String>,
    /// The queues to which awaited messages went.
    queues: BTreeSet<String>,
    first_reads: FirstReads,
    /// The operator has said that no earlier consumer has handled the messages in doubt.
    is_first_consumer: bool,
    /// The inbox has `wait-for-predecessors = false`.
    is_off: bool,
}

impl Waits {
    pub(crate) async fn read(
        outbox: &Store,
        inbox: &Store,
        source: &str,
        is_first_consumer: bool,
    ) -> Result<Self, ReconcileError> {
        if !absent::is_readable(inbox).await.map_err(Consumer)? {
            return Ok(Self::default());
        }
        let is_waiting = waits_for_predecessors(inbox).await.map_err(failed("read the inbox's settings"));
        let is_off = !is_waiting.map_err(Consumer)?;
        let first_reads = FirstReads::read(inbox).await.map_err(Consumer)?;
        let mut waits = Self { first_reads, is_first_consumer, is_off, ..Self::default() };

        let mut after = (String::new(), 0);
        loop {
            let page = awaited_after(inbox, source, &after).await.map_err(Consumer)?;
            let Some((id, last)) = page.last() else { return Ok(waits) };
            after = (last.aggregate_id.clone(), *id);
            waits.add(outbox, page).await.map_err(Producer)?;
        }
    }

    async fn add(&mut self, outbox: &Store, page: Vec<(MessageId, Awaited)>) -> Result<(), StoreError> {
        let ids: Vec<_> = page.iter().map(|(id, _)| *id).collect();
        let erased = BTreeSet::from_iter(producer::erased(outbox, &ids).await?);
        let written = producer::listed(outbox, &ids).await?;
        let written: BTreeMap<_, _> = written.iter().map(|message| (message.id, message)).collect();

        for (id, mut awaited) in page {
            let message = written.get(&id).filter(|message| message.aggregate_id == awaited.aggregate_id);
            awaited.at_producer = match message {
                Some(message) if message.done_at.is_none() => AtProducer::Unsent,
                Some(message) if !message.is_skipped && !erased.contains(&id) => AtProducer::Sent,
                _ => AtProducer::Gone,
            };

            if !awaited.is_from_topic && !message.is_some_and(|message| self.is_in_doubt(message)) {
                self.aggregates.insert(awaited.aggregate_id.clone());
                // A resend can take a topic's message through a queue.
                let destination = message.and_then(|message| message.queue.clone());
                self.queues.extend(destination.filter(|name| !name.starts_with("sns:") && !Kind::Inbox.matches(name)));
            }
            self.awaited.insert(id, awaited);
        }
        Ok(())
    }

    /// Whether the inbox never waits, as behind a topic's filter on a header or the body.
    pub(crate) const fn is_off(&self) -> bool {
        self.is_off
    }

    pub(crate) const fn awaited(&self) -> &BTreeMap<MessageId, Awaited> {
        &self.awaited
    }

    /// The aggregates that wait through a queue.
    pub(crate) const fn aggregates(&self) -> &BTreeSet<String> {
        &self.aggregates
    }

    pub(crate) fn get(&self, message: &Written) -> Option<&Awaited> {
        self.awaited.get(&message.id).filter(|awaited| awaited.aggregate_id == message.aggregate_id)
    }

    /// Whether a wait shows that this message is meant for the inbox.
    pub(crate) fn shows_meant(&self, message: &Written) -> bool {
        self.is_awaited_through_queue(message)
            || message.queue.as_ref().is_some_and(|queue| self.queues.contains(queue)) && self.was_reading(message)
    }

    /// Whether the inbox had joined when this message was sent, provided that it reads the message's destination.
    pub(crate) fn had_joined(&self, message: &Written) -> bool {
        self.is_awaited_through_queue(message) || self.was_reading(message)
    }

    /// Whether only the operator can say if this absent message is meant for the inbox.
    pub(crate) fn is_in_doubt(&self, message: &Written) -> bool {
        !self.is_first_consumer && self.first_reads.is_in_doubt(message)
    }

    /// Whether a declaration gives this absent message to an earlier consumer of its queue.
    pub(crate) fn is_taken_over(&self, message: &Written) -> bool {
        self.first_reads.is_taken_over(message)
    }

    /// The earliest time at which the inbox could have had this message. `None` unless it is sent.
    pub(crate) fn due_at(&self, message: &Written) -> Option<DateTime<Utc>> {
        message.done_at.map(|sent_at| self.first_reads.first_read(message).map_or(sent_at, |time| time.max(sent_at)))
    }

    fn is_awaited_through_queue(&self, message: &Written) -> bool {
        self.get(message).is_some_and(|awaited| !awaited.is_from_topic) && !self.is_in_doubt(message)
    }

    /// As its queue's first consumer, the inbox counts as having read that queue from the start.
    fn was_reading(&self, message: &Written) -> bool {
        let Some(queue) = &message.queue else { return false };
        let unnamed = || self.first_reads.times.get(UNNAMED_QUEUE).filter(|_| self.queues.contains(queue));
        let first_read = self.first_reads.times.get(queue).or_else(unnamed);
        first_read.is_some_and(|time| self.is_first_consumer || !is_sent_before(message, *time))
    }
}

/// The next page. Each message counts as gone until the outbox has shown otherwise.
async fn awaited_after(
    inbox: &Store,
    source: &str,
    (aggregate_id, id): &(String, MessageId),
) -> Result<Vec<(MessageId, Awaited)>, StoreError> {
    let query = sqlx::query_file!("src/repair/reconcile/sql/awaited.sql", source, aggregate_id, id, PAGE as i64);
    let query = query.map(|row| {
        let (aggregate_id, is_from_topic) = (row.aggregate_id, row.is_from_topic);
        (row.id, Awaited { aggregate_id, is_from_topic, at_producer: AtProducer::Gone })
    });
    query.fetch_all(server::read_only(inbox)).await.map_err(failed("list awaited messages"))
}
