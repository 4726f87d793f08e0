//! Adopting a table that is or was adopted: which rows are in the outbox already, and what could overtake.

use sqlx::PgConnection;

use super::installed::Installed;
use super::query::{attempt, one};
use super::script::mark;
use super::{AdoptError, Adoption, Findings, failed, rejected};
use crate::store::quoted;

impl Adoption {
    pub(super) fn has_history(&self) -> bool {
        self.previous.is_some() || self.dropped.is_some()
    }

    fn forwarded(&self) -> Option<&str> {
        self.previous.as_ref()?.forwarded.as_deref()
    }

    /// The rows that may be missing from the outbox.
    fn uncertain(&self) -> String {
        let waits = self.waits();
        match self.forwarded() {
            Some(old) if old != waits => format!("{waits} AND ({old}) IS NOT TRUE"),
            // With --missed, the operator knows of a gap: a trigger that was disabled and enabled again.
            Some(_) if self.decisions.missed.is_none() => "false".to_owned(),
            _ if self.mapping.copies_nothing() => self.only(),
            _ => waits,
        }
    }

    /// The rows to copy.
    pub(super) fn backlog(&self) -> String {
        match &self.decisions.missed {
            Some(missed) => format!("{} AND ({missed})", self.uncertain()),
            None if self.has_history() => "false".to_owned(),
            None => self.waits(),
        }
    }

    /// Removes the previous adoption. Marks the forwarded rows that `--drop` would no longer find.
    pub(super) fn uninstall(&self) -> Option<String> {
        let (previous, waits) = (self.previous.as_ref()?, self.waits());
        let marking = self.forwarded().filter(|old| *old != waits).and_then(|old| {
            let rows = format!("{old} AND ({waits}) IS NOT TRUE");
            mark(&self.table, &rows, previous.record.mapping.mark.as_deref()?, None)
        });
        Some([previous.remove()].into_iter().chain(marking).collect::<Vec<_>>().join(";\n"))
    }

    /// Repeats the review under the table's lock.
    pub(super) async fn confirm_change(&self, tx: &mut PgConnection) -> Result<(), AdoptError> {
        let step = "change the adoption";
        if !self.has_history() {
            return Ok(());
        }
        let current = Installed::of(&mut *tx, self.table.oid).await.map_err(failed(step))?;
        let state = |it: &Installed| (it.record.clone(), it.fault.clone());
        if current.as_ref().map(state) != self.previous.as_ref().map(state) {
            return Err(rejected(step, "another session changed it meanwhile: run the command again".to_owned()));
        }
        let mut findings = Findings::default();
        self.review_change(tx, &mut findings).await.map_err(failed(step))?;
        if findings.questions.is_empty() { Ok(()) } else { Err(rejected(step, findings.questions.join("; "))) }
    }

    pub(super) async fn review_change(&self, tx: &mut PgConnection, found: &mut Findings) -> Result<(), sqlx::Error> {
        if !self.has_history() {
            if self.decisions.missed.is_some() {
                found.questions.push("the table was not adopted before: use --unsent instead of --missed".to_owned());
            }
            return Ok(());
        }

        self.review_missed(tx, found).await?;

        let Some(previous) = &self.previous else { return Ok(()) };
        if previous.is_legacy && self.filters_new_rows {
            let warning = "the old trigger also forwarded drafts: one that becomes unsent later is forwarded again";
            found.warnings.push(warning.to_owned());
        }
        if previous.record.rejects && !self.decisions.accept_refusals {
            let warning = "invalid rows now become gates: --accept-refusals makes their INSERT fail as before";
            found.warnings.push(warning.to_owned());
        }

        if let (count @ 1.., Some(first)) = self.overtaken(tx, previous).await? {
            let question = format!(
                "the key changes, so new messages could overtake undelivered ones ({count}, such as id {first}): \
                 resolve their gates and let them be sent first, or add --accept-reordering"
            );
            found.ask_unless(self.decisions.accept_reordering, question);
        }
        Ok(())
    }

    async fn review_missed(&self, tx: &mut PgConnection, found: &mut Findings) -> Result<(), sqlx::Error> {
        let is_broken = self.previous.is_some() && self.forwarded().is_none();

        if is_broken {
            let warning = "rows that were written and deleted while the adoption was broken cannot be recovered";
            found.warnings.push(warning.to_owned());
        }

        let rows = if self.decisions.missed.is_some() { self.backlog() } else { self.uncertain() };
        let (count,): (i64,) = one(tx, format!("SELECT count(*) FROM {} AS r WHERE {rows}", self.table.sql)).await?;
        if count == 0 {
            return Ok(());
        }

        if self.decisions.missed.is_none() {
            let cause = match &self.previous {
                None => "an earlier adoption was dropped without marking its rows",
                Some(_) if is_broken => "the adoption was broken",
                Some(_) => "the old mapping did not count them as unsent",
            };
            let later = self.dropped.as_ref().and_then(|dropped| dropped.later_rows.as_ref());
            let later = later.map_or_else(String::new, |later| format!(", `{later}` for those written since"));
            let question = format!(
                "some rows ({count}) may or may not be in the outbox, because {cause}: select those to copy with \
                 --missed SQL (`true` for all, `false` for none{later})"
            );
            found.ask_unless(self.previous.is_none() && self.mapping.copies_nothing(), question);
        } else if self.forwarded() == Some(&self.waits())
            && self.previous.as_ref().is_some_and(|previous| previous.record.missed == self.decisions.missed)
        {
            found.questions.push("the last run has copied these rows already: remove --missed".to_owned());
        } else {
            found.warnings.push("missed rows are sent after the messages that are in the outbox already".to_owned());
        }

        Ok(())
    }

    /// How many undelivered messages may have another key than the new mapping would give them, and the first.
    async fn overtaken(&self, tx: &mut PgConnection, previous: &Installed) -> Result<(i64, Option<i64>), sqlx::Error> {
        let old = &previous.record.mapping;
        let is_same_key = old.aggregate_id == self.mapping.aggregate_id;
        if is_same_key && (old.unordered.is_none() || old.unordered == self.mapping.unordered) {
            return Ok((0, None));
        }

        // The source rows may be deleted, so rebuild what the messages show of them.
        let parts = [
            (&old.aggregate_type, "aggregate_type"),
            (&old.aggregate_id, "aggregate_id"),
            (&old.event_type, "event_type"),
        ];
        let known = parts.iter().filter_map(|(name, part)| Some((self.table.column(name.as_ref()?)?, part)));
        let row: Vec<_> = known.map(|(it, part)| format!("o.{part}::{} AS {}", it.kind, quoted(&it.name))).collect();
        let undelivered = "FROM outbox AS o WHERE o.status IN ('pending', 'processing', 'dead')";
        let differs = if is_same_key {
            "false".to_owned()
        } else {
            format!("{}::text IS DISTINCT FROM r.outbox_key", self.aggregate_id)
        };

        let exact = format!(
            "SELECT count(*), min(r.outbox_id)\n\
             FROM (SELECT o.id AS outbox_id, o.aggregate_id AS outbox_key, o.ordered AS outbox_ordered, {} {undelivered}) AS r\n\
             WHERE NOT r.outbox_ordered OR r.outbox_key COLLATE \"C\" !~ '^[!-~]{{1,128}}$' OR {differs}",
            row.join(", ")
        );

        match attempt(tx, exact).await? {
            Some(found) => Ok(found),
            None => one(tx, format!("SELECT count(*), min(o.id) {undelivered}")).await,
        }
    }
}
