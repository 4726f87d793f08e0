//! Fixes the messages of a resend before it starts, so that the operator confirms an exact count.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use chrono::{DateTime, Utc};
use serde::Serialize;
use serde_json::{Value, json};

use super::debts::DebtsAhead;
use super::error::ResendError;
use super::items::{Candidate, Item, NewResend};
use super::scan::{Page, Scan, Scanned};
use super::{items, records};
use crate::inbox;
use crate::message::MessageId;
use crate::model::event_type::{covers, is_other_version};
use crate::model::moment::Moment;
use crate::publisher::Destination;
use crate::store::Store;

/// Messages per statement.
const BATCH: usize = 1_000;

/// A preview names no more versions that it leaves out.
const MAX_OTHER_VERSIONS: usize = 20;

/// A preview counts no more event types one by one.
const MAX_EVENT_TYPES: usize = 100;

/// What a resend is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose<'a> {
    /// Send the originals to one queue. A consumer ignores those that it has.
    Missing {
        /// An SQS FIFO queue.
        queue_url: &'a str,
        /// The source under which they were first sent.
        source: &'a str,
        /// Whether to hold each aggregate until it is resent, so that live messages cannot overtake.
        hold: bool,
    },
    /// Append copies with new ids, which every consumer processes.
    Again {
        /// Whether to accept messages that an earlier resend has copied.
        repeat: bool,
    },
}

/// What a draft would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Preview {
    /// Messages that can be resent.
    pub messages: u64,
    /// For copies: their number for each of up to 100 event types.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub by_event_type: BTreeMap<String, u64>,
    /// Those of them that an earlier resend has copied, or sent to the same queue.
    pub repeated: u64,
    /// Those of them that first went to a topic or another destination.
    pub redirected: u64,
    /// Left out, because an operator skipped them.
    pub skipped: u64,
    /// Left out, because they are copies themselves.
    pub copies: u64,
    /// Listed messages that no longer exist.
    pub purged: u64,
    /// Messages whose contents were erased.
    pub erased: u64,
    /// Messages whose copy would exceed a header or size limit.
    pub unsendable: u64,
    /// Purges may have deleted matching messages that were sent before this.
    pub purged_before: Option<DateTime<Utc>>,
    /// When the last message leaves the queue's deduplication window.
    pub waits_until: Option<DateTime<Utc>>,
    /// Messages whose aggregate came from another shard, by its source. That shard resends first.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub moved_from: BTreeMap<String, u64>,
    /// Messages whose aggregate has since moved to another shard, by its source.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub moved_to: BTreeMap<String, u64>,
    /// Those of them that have no room for the attribute that tells an inbox of the move.
    pub unmarked: u64,
    /// The time that the selection's `since` stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<DateTime<Utc>>,
    /// The time that the selection's `until` stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<DateTime<Utc>>,
    /// For copies of a period: which time selected the messages, and what the other would select.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// Left out, because an earlier resend has copied them.
    #[serde(skip_serializing_if = "is_zero")]
    pub already_copied: u64,
    /// Versions of the selected event types that are left out, because copies match types exactly.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) other_versions: BTreeSet<String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// How the two readings of a period differ. The counts include messages that are left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Period {
    /// Whether it selects by creation instead of application.
    pub by_creation: bool,
    /// Messages that were applied in the period.
    pub applied: u64,
    /// Messages that were created in it.
    pub created: u64,
    /// Messages that were both.
    pub both: u64,
}

impl Preview {
    /// Selected messages that cannot be resent.
    #[must_use]
    pub const fn unavailable(&self) -> u64 {
        self.purged + self.erased + self.unsendable
    }

    /// Counts a message, and returns whether it belongs to the resend.
    fn count(&mut self, message: &Candidate, queue: Option<&str>, skips_copied: bool) -> bool {
        let (counter, is_selected) = match message.obstacle.as_deref() {
            _ if message.is_skipped => (&mut self.skipped, false),
            _ if message.is_copy && queue.is_none() => (&mut self.copies, false),
            _ if message.is_repeated && skips_copied => (&mut self.already_copied, false),
            Some("purged") => (&mut self.purged, true),
            Some("erased") => (&mut self.erased, true),
            Some(_) => (&mut self.unsendable, true),
            None => {
                self.repeated += u64::from(message.is_repeated);
                if let Some(queue) = queue {
                    self.redirected += u64::from(message.queue.as_ref().is_some_and(|first| first != queue));
                    self.waits_until = self.waits_until.max(message.deduplicated_until(queue));
                    self.count_moves(message);
                } else if let Some(event_type) = &message.event_type {
                    self.count_copy(event_type);
                }
                (&mut self.messages, true)
            }
        };
        *counter += 1;
        is_selected
    }

    fn count_copy(&mut self, event_type: &str) {
        if let Some(copies) = self.by_event_type.get_mut(event_type) {
            *copies += 1;
        } else if self.by_event_type.len() < MAX_EVENT_TYPES {
            self.by_event_type.insert(event_type.to_owned(), 1);
        }
    }

    fn note_other_version(&mut self, event_type: &str) {
        if self.other_versions.len() < MAX_OTHER_VERSIONS {
            self.other_versions.insert(event_type.to_owned());
        }
    }

    /// The end of an error about a selection that matches nothing.
    fn version_hint(&self) -> String {
        let other = self.other_versions.first();
        other.map_or_default(|name| format!("; other versions, such as {name:?}, must be named exactly"))
    }

    fn count_moves(&mut self, message: &Candidate) {
        if let Some(source) = &message.moved_from {
            *self.moved_from.entry(source.clone()).or_default() += 1;
        }
        if let Some(source) = &message.moved_to {
            *self.moved_to.entry(source.clone()).or_default() += 1;
            self.unmarked += u64::from(!message.has_room);
        }
    }
}

impl Period {
    /// Counts a message, and returns whether it is selected.
    fn count(&mut self, is_applied: bool, is_created: bool) -> bool {
        self.applied += u64::from(is_applied);
        self.created += u64::from(is_created);
        self.both += u64::from(is_applied && is_created);
        self.selects(is_applied, is_created)
    }

    const fn selects(self, is_applied: bool, is_created: bool) -> bool {
        if self.by_creation { is_created } else { is_applied }
    }

    fn hint(self) -> String {
        match self.created - self.both {
            0 => String::new(),
            more => format!(" by the time it was applied; --by-creation would select {more} more"),
        }
    }
}

/// A resend that has not started. Dropping it has no effect; purges delete its selection.
#[derive(Debug)]
pub struct Draft {
    store: Store,
    /// `None` in a dry run.
    id: Option<i64>,
    queue: Option<String>,
    source: Option<String>,
    may_repeat: bool,
    skips_copied: bool,
    /// The event types that the operator has named.
    named_types: BTreeSet<String>,
    /// The other ones whose copies would call a provider again.
    unnamed_calling_types: BTreeSet<String>,
    debts: DebtsAhead,
    /// A message that is not selected, and that an inbox must get before one that is.
    overtaken: Option<MessageId>,
    /// For the audit log.
    selection: Value,
    preview: Preview,
}

impl Draft {
    /// A draft that writes nothing, and cannot be started.
    ///
    /// # Errors
    /// An inbox would be sent to a queue, a resend to the same destination is unfinished, or the
    /// database failed.
    pub async fn dry_run(store: &Store, purpose: Purpose<'_>) -> Result<Self, ResendError> {
        let (queue, source) = match purpose {
            Purpose::Missing { .. } if inbox::is_inbox(store).await? => return Err(ResendError::Inbox),
            Purpose::Missing { queue_url, source, .. } => {
                (Some(Destination::new(queue_url).label().to_owned()), Some(source.to_owned()))
            }
            Purpose::Again { .. } => (None, None),
        };
        let draft = Self {
            store: store.clone(),
            id: None,
            debts: DebtsAhead::new(store, queue.as_deref()).await?,
            overtaken: None,
            queue,
            source,
            may_repeat: purpose != Purpose::Again { repeat: false },
            skips_copied: false,
            named_types: BTreeSet::new(),
            unnamed_calling_types: BTreeSet::new(),
            selection: json!("by id"),
            preview: Preview::default(),
        };
        draft.check_alone().await?;
        Ok(draft)
    }

    /// An empty draft. `rate` is in messages per second. Neither `by` nor `reason` may be empty.
    ///
    /// # Errors
    /// As [`dry_run`](Self::dry_run).
    pub async fn new(
        store: &Store,
        purpose: Purpose<'_>,
        rate: NonZeroU32,
        by: &str,
        reason: &str,
    ) -> Result<Self, ResendError> {
        let draft = Self::dry_run(store, purpose).await?;
        let (queue_url, source, holds) = match purpose {
            Purpose::Missing { queue_url, source, hold } => (Some(queue_url), Some(source), hold),
            Purpose::Again { .. } => (None, None, false),
        };
        let new = NewResend { queue_url, queue: draft.queue.as_deref(), source, holds, rate, by, reason };
        Ok(Self { id: Some(items::draft_resend(store, new).await?), ..draft })
    }

    /// Adds the sent messages that match. Calls `scanned` with the size of each batch that it reads.
    ///
    /// # Errors
    /// The selection has no condition, it or one of its names matches nothing, or the database failed.
    pub async fn select(&mut self, selection: &Selection, mut scanned: impl FnMut(u64)) -> Result<(), ResendError> {
        if (Selection { by_creation: false, skip_copied: false, ..selection.clone() }) == Selection::default() {
            return Err(ResendError::NoCondition);
        }

        let (now, _) = items::retained(&self.store).await?;
        let [since, until] = [selection.since, selection.until].map(|moment| Some(moment?.resolve(now)));
        if since.zip(until).is_some_and(|(since, until)| since >= until) {
            return Err(ResendError::NoMatch("a period that ends before it starts".to_owned()));
        }
        let is_within = |time| since.is_none_or(|since| time >= since) && until.is_none_or(|until| time < until);

        let is_again = self.queue.is_none();
        let mut period = Period { by_creation: selection.by_creation || !is_again, ..Period::default() };
        self.named_types.clone_from(&selection.event_types);
        self.skips_copied = selection.skip_copied && is_again;
        // A consumer ignores an original that it has, but applies every copy.
        let selects: fn(&str, &str) -> bool = if is_again { str::eq } else { covers };

        let mut unmatched = selection.clone();
        let mut scan = Scan::new(&selection.aggregates, since, until);
        while let Some(Page { rows_read, messages: mut page }) = scan.next_page(&self.store).await? {
            scanned(rows_read);

            page.retain(|message| {
                if !selection.has_aggregate_of(message) {
                    return false;
                }
                let is_applied = is_within(message.applied_at);
                let is_created = is_within(message.created_at);
                if selection.event_types.is_empty() || selection.has_event_type(message, selects) {
                    return period.count(is_applied, is_created);
                }
                if is_again
                    && period.selects(is_applied, is_created)
                    && selection.has_event_type(message, is_other_version)
                {
                    self.preview.note_other_version(&message.event_type);
                }
                false
            });

            for message in &page {
                unmatched.remove_names_of(message, selects);
            }
            self.add(&page.into_iter().map(|message| (message.aggregate_id, message.id)).collect::<Vec<_>>()).await?;
        }

        let unmatched = unmatched.names();
        let other = if period.by_creation { String::new() } else { period.hint() } + &self.preview.version_hint();
        if !unmatched.is_empty() {
            return Err(ResendError::NoMatch(unmatched.join(", ") + &other));
        }
        if self.preview.messages + self.preview.unavailable() + self.preview.already_copied == 0 {
            return Err(ResendError::NoMatch(format!(
                "the selection (skipped messages and copies do not count){other}"
            )));
        }

        self.preview.period = (is_again && since.or(until).is_some()).then_some(period);
        (self.preview.since, self.preview.until) = (since, until);
        // Read again, since a purge may have run during the scan.
        let (_, retained) = items::retained(&self.store).await?;
        self.preview.purged_before = retained.filter(|_| since <= retained);

        self.selection = json!({
            "aggregates": selection.aggregates, "aggregate_types": selection.aggregate_types,
            "event_types": selection.event_types, "since": since, "until": until,
        });
        if let Some(period) = self.preview.period {
            self.selection["time"] = json!(if period.by_creation { "created" } else { "applied" });
        }
        Ok(())
    }

    /// Adds messages by aggregate and id, as a reconciliation reports them.
    ///
    /// # Errors
    /// A message is unfinished, or of another aggregate or source; or the database failed.
    pub async fn add(&mut self, messages: &[(String, MessageId)]) -> Result<(), ResendError> {
        for batch in messages.chunks(BATCH) {
            let ids: Vec<_> = batch.iter().map(|(_, id)| *id).collect();
            let candidates = items::resend_candidates(&self.store, &ids, self.queue.as_deref()).await?;
            let mut items = Vec::new();
            for ((aggregate_id, id), found) in batch.iter().cloned().zip(candidates) {
                let is_elsewhere = found.aggregate_id.as_ref().is_some_and(|stored| *stored != aggregate_id);
                if found.is_unfinished || is_elsewhere || aggregate_id.is_empty() {
                    return Err(ResendError::Mismatch(id));
                }
                if self.preview.count(&found, self.queue.as_deref(), self.skips_copied) {
                    self.check_source(id, &found.sources)?;
                    items.push(Item { aggregate_id, id });

                    let calls_again = found.calls_provider && self.queue.is_none();
                    let unnamed = found.event_type.filter(|name| calls_again && !self.named_types.contains(name));
                    self.unnamed_calling_types.extend(unnamed);
                }
            }
            self.overtaken = self.debts.add(&self.store, &items).await?;
            if let Some(draft) = self.id {
                items::add_to_draft(&self.store, draft, &items).await?;
            }
        }
        Ok(())
    }

    /// Records a reconciliation's [`purged_before`](crate::repair::reconcile::Totals::purged_before): it could
    /// not list messages that were purged by then.
    pub const fn set_purged_before(&mut self, time: Option<DateTime<Utc>>) {
        self.preview.purged_before = time;
    }

    /// What it would do with the messages added so far.
    #[must_use]
    pub const fn preview(&self) -> &Preview {
        &self.preview
    }

    /// Call this before asking for confirmation. [`start`](Self::start) repeats it.
    ///
    /// # Errors
    /// It would copy messages a second time, and its purpose does not allow that. Or it would
    /// overtake a message that its inbox is owed, or call a provider for a type that the selection does not name.
    pub fn check(&self) -> Result<(), ResendError> {
        if let Some(id) = self.overtaken {
            Err(ResendError::Owed(id))
        } else if !self.unnamed_calling_types.is_empty() {
            let copies = self.preview.by_event_type.clone();
            Err(ResendError::CallsProvider { event_types: self.unnamed_calling_types.clone(), copies })
        } else if self.may_repeat || self.preview.repeated == 0 {
            Ok(())
        } else {
            Err(ResendError::Repeated(self.preview.repeated))
        }
    }

    /// Audits the resend, and returns its id.
    ///
    /// # Errors
    /// [`check`](Self::check) fails, another resend to its destination has started, the draft is
    /// stale, or the database failed.
    pub async fn start(self) -> Result<i64, ResendError> {
        self.check()?;
        let id = self.id.ok_or(ResendError::Stale)?;
        if items::start_resend(&self.store, id, &self.selection, self.preview.purged_before).await? {
            return Ok(id);
        }
        self.check_alone().await?;
        Err(ResendError::Stale)
    }

    fn check_source(&self, id: MessageId, used: &[String]) -> Result<(), ResendError> {
        match (&self.source, used.first()) {
            (Some(own), Some(other)) if !used.contains(own) => Err(ResendError::OtherSource(id, other.clone())),
            _ => Ok(()),
        }
    }

    async fn check_alone(&self) -> Result<(), ResendError> {
        let resends = records::resends(&self.store).await?;
        let other = resends.iter().find(|other| other.finished_at.is_none() && other.queue == self.queue);
        other.map_or(Ok(()), |other| Err(ResendError::Unfinished(other.id)))
    }
}

/// A message must match every field that is set, and one name of each set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Selection {
    /// Aggregate ids, each with its unordered messages.
    pub aggregates: BTreeSet<String>,
    /// Aggregate types.
    pub aggregate_types: BTreeSet<String>,
    /// Event types. For [`Purpose::Missing`], a name covers its versions, such as `NAME.v2`.
    /// [`Purpose::Again`] matches them exactly.
    pub event_types: BTreeSet<String>,
    /// The start of a period. [`Purpose::Again`] selects what was applied in it, or else sent.
    /// [`Purpose::Missing`] selects what was created in it.
    pub since: Option<Moment>,
    /// Its end, which is excluded.
    pub until: Option<Moment>,
    /// Select copies by creation too. In an inbox, a message is created when it is received.
    pub by_creation: bool,
    /// Leave out messages that an earlier resend has copied.
    pub skip_copied: bool,
}

impl Selection {
    fn has_aggregate_of(&self, message: &Scanned) -> bool {
        let allows = |names: &BTreeSet<String>, name: &str| names.is_empty() || names.contains(name);
        (allows(&self.aggregates, &message.aggregate_id) || allows(&self.aggregates, &message.key))
            && allows(&self.aggregate_types, &message.aggregate_type)
    }

    fn has_event_type(&self, message: &Scanned, matches: fn(&str, &str) -> bool) -> bool {
        self.event_types.iter().any(|name| matches(name, &message.event_type))
    }

    fn remove_names_of(&mut self, message: &Scanned, selects: fn(&str, &str) -> bool) {
        self.aggregates.remove(&message.aggregate_id);
        self.aggregates.remove(&message.key);
        self.aggregate_types.remove(&message.aggregate_type);
        self.event_types.retain(|name| !selects(name, &message.event_type));
    }

    /// Up to ten of its names, for an error message.
    pub(super) fn names(&self) -> Vec<String> {
        let sets = [
            ("aggregate", &self.aggregates),
            ("aggregate type", &self.aggregate_types),
            ("event type", &self.event_types),
        ];
        let names = sets.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| format!("{kind} {name:?}")));
        names.take(10).collect()
    }
}
