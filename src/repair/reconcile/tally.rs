//! Turns what both sides know of each message into differences and totals.

use super::ReconcileError;
use super::candidates::{Candidate, Origin};
use super::consumer::{Lookup, State};
use super::report::{Difference, Kind, Parties, Reason, Totals};
use super::sides::SettingNames;
use crate::message::MessageId;

const MAX_IDS: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) totals: Totals,
    /// Whether the consumer has any record of this source.
    pub(super) has_records: bool,
    /// The missing messages that the inbox waits for.
    pub(super) awaited: u64,
    /// Missing messages that are recorded under another source, and the first such source.
    under_other_source: Option<(u64, String)>,
    /// The source under which the consumer has messages from before the outbox got its present one.
    former_source: Option<String>,
    /// Messages that were skipped after an unconfirmed send, and the first of them.
    skipped_but_received: Option<(u64, MessageId)>,
}

/// The difference, if any, or why there is no verdict.
const fn verdict(origin: Origin, state: State) -> Result<Option<Kind>, Reason> {
    match (origin, state) {
        (Origin::Unknown, _) => Ok(Some(Kind::Unknown)),
        (Origin::Older | Origin::Discarded, _) => Err(Reason::Filtered),
        (_, State::Late) => Ok(Some(Kind::Late)),
        (_, State::Gated) => Ok(Some(Kind::Gated)),
        (_, State::Unapplied) => Ok(Some(Kind::Unapplied)),
        (Origin::Exempt(reason), _) => Err(reason),
        (_, State::Expired) => Err(Reason::Expired),
        (_, State::LegacyMark) => Err(Reason::LegacyMark),
        // A FIFO queue delivers no later message while an earlier one is in flight.
        (Origin::SentRecently, State::Absent) => Err(Reason::InFlight),
        (Origin::Sent, State::Absent) | (_, State::Overtaken) => Ok(Some(Kind::Missing)),
        (_, State::Applied | State::Waiting | State::Dismissed) => Ok(None),
    }
}

impl Tally {
    pub(super) fn add(&mut self, messages: impl Iterator<Item = (Candidate, Lookup)>) -> Vec<Difference> {
        let mut differences: Vec<Difference> = Vec::new();
        // A discard was counted when it was selected.
        let messages = messages.filter(|(candidate, _)| candidate.origin != Origin::Discarded);
        for (candidate, Lookup { state, other_source, .. }) in messages {
            let Candidate { aggregate_id, id, origin, excuse, is_awaited, .. } = candidate;
            if origin == Origin::Exempt(Reason::Skipped) && matches!(state, State::Applied | State::Waiting) {
                self.skipped_but_received.get_or_insert((0, id)).0 += 1;
            }

            let excuse = excuse.filter(|_| !is_awaited && origin != Origin::Older);
            if let (Some(reason), State::Absent | State::Overtaken) = (excuse, state) {
                if reason == Reason::FormerSource {
                    self.former_source = self.former_source.take().or(other_source);
                }
                self.totals.pass_over(reason);
                continue;
            }

            let Some(kind) = self.count(origin, state) else { continue };
            self.awaited += u64::from(is_awaited && kind == Kind::Missing);
            if let (Kind::Missing, Some(source)) = (kind, other_source) {
                self.under_other_source.get_or_insert((0, source)).0 += 1;
            }
            let overtaken = (kind == Kind::Missing).then_some(state == State::Overtaken);
            match differences.last_mut().filter(|last| last.aggregate_id == aggregate_id && last.ids.len() < MAX_IDS) {
                Some(last) if (last.kind, last.overtaken) == (kind, overtaken) => last.ids.push(id),
                _ => differences.push(Difference { kind, aggregate_id, ids: vec![id], overtaken }),
            }
        }
        differences
    }

    fn count(&mut self, origin: Origin, state: State) -> Option<Kind> {
        let totals = &mut self.totals;
        let kind = verdict(origin, state).inspect_err(|reason| totals.pass_over(*reason)).ok()?;
        totals.compared += 1;
        match kind {
            Some(Kind::Missing) => {
                totals.missing += 1;
                totals.overtaken += u64::from(state == State::Overtaken);
            }
            Some(Kind::Late) => totals.late += 1,
            Some(Kind::Gated) => totals.gated += 1,
            Some(Kind::Unknown) => totals.unknown += 1,
            Some(Kind::Unapplied) => totals.unapplied += 1,
            None => {
                totals.waiting += u64::from(state == State::Waiting);
                totals.dismissed += u64::from(state == State::Dismissed);
            }
        }
        kind
    }

    /// Fails if the consumer knows this outbox only under the source that it had before.
    pub(super) fn ensure_source_is_known(&self, Parties { source, .. }: &Parties) -> Result<(), ReconcileError> {
        let Some(former) = self.former_source.as_ref().filter(|_| !self.has_records) else { return Ok(()) };
        Err(ReconcileError::Mismatch(format!(
            "the consumer has this outbox's messages only under source {former:?} instead of {source:?}, so it would \
             apply a repeated one twice: if the source was changed by mistake, set it back with `source --set`"
        )))
    }

    pub(super) fn finish(self, parties: &Parties, names: &SettingNames) -> Result<Totals, ReconcileError> {
        let Parties { source, consumer, .. } = parties;
        let SettingNames { consumer_schema, consumer_name, source: source_setting, .. } = names;
        let mut totals = self.totals;

        if let Some((count, other)) = self.under_other_source {
            let problem = format!(
                "the consumer has {count} of the missing ids under source {other:?} instead of {source:?}: \
                 if that is this outbox, a resend would apply them twice, so pass that name as {source_setting}"
            );
            // A few equal ids can be a coincidence between two outboxes.
            if !self.has_records && count > totals.missing / 2 {
                return Err(ReconcileError::Mismatch(problem));
            }
            totals.warnings.push(problem);
        }

        if !self.has_records && totals.missing > 0 && totals.missing == totals.compared {
            totals.warnings.push(format!(
                "consumer {consumer:?} has none of these messages of source {source:?}: unless that is \
                 expected, check both databases, {consumer_schema}, {consumer_name} and {source_setting}"
            ));
        }

        if let Some((count, first)) = self.skipped_but_received {
            totals.warnings.push(format!(
                "the consumer received {count} of the skipped messages, such as {first}: check that \
                 nobody also applied them manually"
            ));
        }

        Ok(totals)
    }
}
