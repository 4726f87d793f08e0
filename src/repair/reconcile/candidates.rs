//! Applies the scope to a batch, and determines what the producer knows of each message.

use std::collections::{BTreeSet, HashMap};

use chrono::{DateTime, Utc};

use super::ReconcileError;
use super::absent::{self, Absence};
use super::consumer::{Lookup, Record, State, Wanted};
use super::discarded::PastDiscards;
use super::producer;
use super::producer::Written;
use super::report::{Reason, Totals};
use super::scan::Batch;
use super::scope::{Period, Scope};
use super::sides::Sides;
use crate::message::MessageId;
use crate::model::event_type::covers;
use crate::model::unordered;
use crate::registry::consumers;
use crate::store::StoreError;

/// What the producer knows of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Sent,
    SentRecently,
    Unknown,
    /// Sent, but created before the scope's `since`. It gets no verdict.
    Older,
    /// Sent to a queue, with a type that the inbox discards, but not noted as a discard. It gets no verdict.
    Discarded,
    /// Only a problem at the consumer can be reported.
    Exempt(Reason),
}

/// A message to look up at the consumer.
pub(super) struct Candidate {
    pub(super) aggregate_id: String,
    pub(super) id: MessageId,
    pub(super) aggregate_type: String,
    pub(super) origin: Origin,
    /// Why it is no difference if the consumer lacks this sent message.
    pub(super) excuse: Option<Reason>,
    /// The inbox waits for it, so it is missing despite its excuse, until a repair has recorded that.
    pub(super) is_awaited: bool,
    /// The inbox knows why it lacks it, or waits for it.
    pub(super) is_noted: bool,
    /// `None` if only the consumer has it.
    pub(super) written: Option<Written>,
}

impl Candidate {
    fn unnoted_discard(message: Written) -> Self {
        Self {
            aggregate_id: message.aggregate_id.clone(),
            id: message.id,
            aggregate_type: message.aggregate_type.clone(),
            origin: Origin::Discarded,
            excuse: Some(Reason::Filtered),
            is_awaited: false,
            is_noted: false,
            written: Some(message),
        }
    }

    pub(super) fn wanted(&self) -> Wanted<'_> {
        let Self { aggregate_id, id, aggregate_type, origin, .. } = self;
        // See `exempt_replayed`.
        Wanted { aggregate_id, id: *id, aggregate_type, needs_versions: *origin == Origin::Unknown }
    }
}

#[derive(Debug)]
pub(super) struct Candidates {
    /// The filter values that no message has had so far.
    unused: Scope,
    pub(super) past_discards: PastDiscards,
    /// Whether it selects the messages of [`Origin::Older`].
    pub(super) keeps_older: bool,
    /// Whether it selects the messages of [`Origin::Discarded`].
    pub(super) keeps_discards: bool,
    /// Set if what was sent earlier is left out.
    pub(super) sent_since: Option<DateTime<Utc>>,
}

impl Candidates {
    pub(super) fn new(scope: &Scope, past_discards: PastDiscards) -> Self {
        Self { unused: scope.clone(), past_discards, keeps_older: false, keeps_discards: false, sent_since: None }
    }

    fn is_too_early(&self, sent_at: Option<DateTime<Utc>>) -> bool {
        sent_at.zip(self.sent_since).is_some_and(|(sent_at, since)| sent_at < since)
    }

    /// Returns the messages in scope by aggregate and id, and counts the others.
    pub(super) async fn select(
        &mut self,
        sides: &Sides,
        batch: Batch,
        totals: &mut Totals,
    ) -> Result<Vec<Candidate>, ReconcileError> {
        let mut selected = self.recheck(sides, batch.unmatched, totals).await.map_err(ReconcileError::Producer)?;
        let owed = owed(sides, &batch.written).await.map_err(ReconcileError::Producer)?;
        let absences = absences(sides, &batch.written).await.map_err(ReconcileError::Consumer)?;

        for message in batch.written {
            self.unused.aggregates.remove(&message.aggregate_id);
            self.unused.aggregates.remove(unordered::key(&message.aggregate_id, message.id));
            self.unused.aggregate_types.remove(&message.aggregate_type);
            self.unused.event_types.retain(|name| !covers(name, &message.event_type));

            let absence = absences.get(&message.id).copied();
            let is_awaited = absence == Some(Absence::Awaited);
            if is_discarded(sides, &message) && !is_awaited {
                totals.discard(&message.event_type);
                if self.keeps_discards && sides.subject.can_wait && absence.is_none() && went_to_queue(&message) {
                    selected.push(Candidate::unnoted_discard(message));
                }
                continue;
            }

            let is_older = message.created_at < sides.at_producer.since;
            let is_kept = self.keeps_older && message.done_at.is_some() && !message.is_skipped;
            if !has_selected_types(sides, &message) || is_older && !is_kept || self.is_too_early(message.done_at) {
                totals.pass_over(Reason::Filtered);
                continue;
            }

            // What a waiting inbox has lost is owed too, but it does not arrive by itself.
            let awaits_restore = owed.contains(&message.id) && message.done_at < sides.expectation.waiting_since();
            let origin = match message.done_at {
                _ if is_older => Origin::Older,
                None => Origin::Exempt(Reason::Unsent),
                Some(_) if message.is_skipped => Origin::Exempt(Reason::Skipped),
                Some(sent) if sent > sides.at_producer.settled && !awaits_restore => Origin::SentRecently,
                Some(_) => Origin::Sent,
            };

            let (aggregate_id, aggregate_type) = (message.aggregate_id.clone(), message.aggregate_type.clone());
            let id = message.id;
            let excuse = match origin {
                Origin::Exempt(_) | Origin::Unknown => None,
                _ if owed.contains(&id) => (!awaits_restore).then_some(Reason::Owed),
                _ => self.excuse(sides, &message, absence),
            };
            let (is_noted, written) = (absence.is_some(), Some(message));
            selected.push(Candidate {
                aggregate_id,
                id,
                aggregate_type,
                origin,
                excuse,
                is_awaited,
                is_noted,
                written,
            });
        }

        selected.sort_by(|a, b| (&a.aggregate_id, a.id).cmp(&(&b.aggregate_id, b.id)));
        selected.dedup_by(|a, b| a.id == b.id && a.aggregate_id == b.aggregate_id);
        Ok(selected)
    }

    /// Why the consumer is not meant to have this message.
    fn excuse(&self, sides: &Sides, message: &Written, absence: Option<Absence>) -> Option<Reason> {
        let obeys = !sides.scope.includes_excluded;
        // `since` then says where the earlier consumer stopped.
        let obeys_takeover = obeys || message.created_at < sides.at_producer.since;

        if absence == Some(Absence::Abandoned) {
            Some(Reason::Abandoned)
        } else if absence.is_none() && message.done_at < sides.source_since {
            Some(Reason::FormerSource)
        } else if !sides.subscription.takes(&message.event_type) {
            Some(Reason::Filtered)
        } else if obeys && self.past_discards.is_acknowledged(message) {
            Some(Reason::Acknowledged)
        } else if obeys_takeover && sides.first_reads.is_taken_over(message) {
            Some(Reason::TakenOver)
        } else if obeys && absence == Some(Absence::Excluded) || sides.scope.excludes(message.created_at) {
            Some(Reason::Excluded)
        } else {
            sides.expectation.intent(message).is_excluded().then_some(Reason::NotMeant)
        }
    }

    /// Looks up records in the outbox: their messages may have been written since the scan passed.
    async fn recheck(
        &self,
        sides: &Sides,
        records: Vec<Record>,
        totals: &mut Totals,
    ) -> Result<Vec<Candidate>, StoreError> {
        if records.is_empty() {
            return Ok(Vec::new());
        }

        let ids: Vec<_> = records.iter().map(|record| record.id).collect();
        let is_before = |time, period: Period| time < period.since || sides.scope.excludes(time);
        let mut absent = Vec::new();
        for (nearest, record) in producer::nearest(&sides.producer, &ids).await?.into_iter().zip(records) {
            let is_id_taken = nearest.id == Some(record.id);
            if is_id_taken && nearest.aggregate_id.as_ref() == Some(&record.aggregate_id) {
                continue;
            }
            // It was created before it was recorded, and before the message with the next id.
            if record.recorded_at.is_some_and(|time| is_before(time, sides.at_consumer))
                || self.is_too_early(record.recorded_at)
                || (!is_id_taken && nearest.created_at.is_some_and(|time| is_before(time, sides.at_producer)))
            {
                totals.pass_over(Reason::Filtered);
            } else {
                absent.push((record, is_id_taken));
            }
        }

        // After the lookup, so that it covers a purge that ran meanwhile.
        let purged = if absent.is_empty() { None } else { producer::purged_below(&sides.producer).await? };

        let candidates = absent.into_iter().map(|(record, is_id_taken)| {
            let Record { aggregate_id, id, aggregate_type, recorded_at, .. } = record;
            let origin = if purged.as_ref().is_some_and(|bound| id <= bound.id) && !is_id_taken {
                Origin::Exempt(Reason::Purged)
            } else if sides.is_producer_standby && recorded_at.is_some_and(|time| time > sides.at_consumer.settled) {
                Origin::Exempt(Reason::InFlight)
            } else {
                Origin::Unknown
            };
            Candidate {
                aggregate_id,
                id,
                aggregate_type,
                origin,
                excuse: None,
                is_awaited: false,
                is_noted: false,
                written: None,
            }
        });
        Ok(candidates.collect())
    }

    /// These get no warning, even if no message has them.
    pub(super) fn trust_spelling_of(&mut self, aggregate_types: &BTreeSet<String>) {
        self.unused.aggregate_types.retain(|name| !aggregate_types.contains(name));
    }

    /// A warning for each filter value that may be mistyped.
    pub(super) fn unused_filters(self) -> impl Iterator<Item = String> {
        let Scope { aggregates, aggregate_types, event_types, .. } = self.unused;
        let filters = [("aggregate", aggregates), ("aggregate type", aggregate_types), ("event type", event_types)];
        filters.into_iter().flat_map(|(filter, values)| {
            values.into_iter().map(move |value| format!("no message has the {filter} {value:?}: check its spelling"))
        })
    }
}

/// Those of the messages that the consumer is owed (P12). Read this before the consumer's records: a debt
/// is deleted only after the inbox has its message.
async fn owed(sides: &Sides, messages: &[Written]) -> Result<BTreeSet<MessageId>, StoreError> {
    let Some(record) = sides.expectation.record() else { return Ok(BTreeSet::new()) };
    let ids: Vec<_> = messages.iter().map(|message| message.id).collect();
    let owed = consumers::owed(&sides.producer, &ids).await?;
    Ok(owed.into_iter().filter(|owed| record.is_named(&owed.inbox)).map(|owed| owed.id).collect())
}

/// Read this before the consumer's records too, so that an awaited message that arrives meanwhile is found there.
async fn absences(sides: &Sides, messages: &[Written]) -> Result<HashMap<MessageId, Absence>, StoreError> {
    if !sides.subject.can_wait || messages.is_empty() {
        return Ok(HashMap::new());
    }
    absent::absences(&sides.consumer, &sides.subject.source, messages).await
}

/// Exempts missing messages that were erased: no resend could clear that difference.
pub(super) async fn exempt_erased(sides: &Sides, messages: &mut [(Candidate, Lookup)]) -> Result<(), StoreError> {
    let missing = messages.iter().filter(|(message, lookup)| {
        matches!(
            (message.origin, lookup.state),
            (Origin::Sent | Origin::Older, State::Absent | State::Overtaken) | (Origin::SentRecently, State::Overtaken)
        )
    });
    let ids: Vec<_> = missing.map(|(message, _)| message.id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let erased = producer::erased(&sides.producer, &ids).await?;
    for (message, _) in messages {
        message.origin = match message.origin {
            Origin::Sent | Origin::SentRecently if erased.contains(&message.id) => Origin::Exempt(Reason::Erased),
            Origin::Older if erased.contains(&message.id) => Origin::Exempt(Reason::Filtered),
            origin => origin,
        };
    }
    Ok(())
}

/// Exempts a recent message that is not ahead of its successors in one queue, so their arrival says nothing about it.
pub(super) async fn exempt_sent_late(sides: &Sides, messages: &mut [(Candidate, Lookup)]) -> Result<(), StoreError> {
    let overtaken = messages
        .iter()
        .filter(|(message, lookup)| (message.origin, lookup.state) == (Origin::SentRecently, State::Overtaken));
    let ids: Vec<_> = overtaken.map(|(message, _)| message.id).collect();
    if ids.is_empty() {
        return Ok(());
    }

    let sent_late = producer::sent_late(&sides.producer, &ids).await?;
    for (message, _) in messages {
        if message.origin == Origin::SentRecently && sent_late.contains(&message.id) {
            message.origin = Origin::Exempt(Reason::InFlight);
        }
    }
    Ok(())
}

/// Exempts a message that the producer has lost, if the producer has a replay of it instead (P11).
pub(super) async fn exempt_replayed(sides: &Sides, messages: &mut [(Candidate, Lookup)]) -> Result<(), StoreError> {
    let unknown = messages.iter().filter(|(message, _)| message.origin == Origin::Unknown);
    let ids: Vec<_> = unknown.flat_map(|(_, lookup)| lookup.versions.iter().copied()).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let kept: BTreeSet<_> = producer::nearest(&sides.producer, &ids).await?.iter().filter_map(|it| it.id).collect();
    for (message, lookup) in messages {
        if message.origin == Origin::Unknown && lookup.versions.iter().any(|id| *id != message.id && kept.contains(id))
        {
            message.origin = Origin::Exempt(Reason::Replayed);
        }
    }
    Ok(())
}

/// An inbox notes only the discards that come through SQS. The label of any other destination has a prefix.
fn went_to_queue(message: &Written) -> bool {
    message.done_at.is_some() && !message.is_skipped && message.queue.as_ref().is_some_and(|name| !name.contains(':'))
}

fn has_selected_types(sides: &Sides, message: &Written) -> bool {
    let allows = |values: &BTreeSet<String>, value: &str| values.is_empty() || values.contains(value);
    let event_types = &sides.scope.event_types;
    allows(&sides.scope.aggregate_types, &message.aggregate_type)
        && (event_types.is_empty() || event_types.iter().any(|name| covers(name, &message.event_type)))
}

/// Whether only the inbox's list of event types excludes the message.
pub(super) fn is_discarded(sides: &Sides, message: &Written) -> bool {
    !sides.subscription.takes(&message.event_type)
        && message.created_at >= sides.at_producer.since
        && has_selected_types(sides, message)
}
