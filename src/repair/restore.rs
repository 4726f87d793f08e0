//! The procedure for a database that lost commits: the code behind `outbox restore`.
//!
//! [`Restore::plan`] only reads. [`Restore::execute`] then advances the ids, confirms the sources,
//! backfills each inbox from its producers, and compares everything once more. Each step derives its
//! work from the databases, so a run that was interrupted anywhere is simply repeated.
//! A [`Repair`] is the backfill alone.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;

use self::backfill::{Backfill, Extent};
use self::error::at;
use self::link::Link;
use self::local::Local;
use self::shards::Shard;
use crate::registry::consumers;
use crate::repair::resend::records::Resend;
use crate::repair::resend::{Draft, Wait};

mod backfill;
mod catch_up;
mod decisions;
mod discards;
mod error;
mod exclusions;
mod fence;
mod gates;
mod healing;
mod incomplete;
mod link;
mod local;
mod peers;
mod placement;
mod repair;
mod report;
mod reported;
mod request;
mod shards;
mod survey;
mod syntax;
mod topic_filters;
mod waits;

pub(crate) use decisions::restore_advice;
pub(crate) use error::RestoreError;
pub(crate) use repair::{Repair, RepairReport, RepairedRoute};
pub(crate) use report::{Action, BackfillReport, Decision, Kind, Report, SchemaReport, listed};
pub(crate) use request::{Filter, Mandate, Overrides, Peer, Request};

/// A restore that is planned.
#[derive(Debug)]
pub(crate) struct Restore {
    request: Request,
    locals: Vec<Local>,
    /// Consumers without an inbox in the restored database.
    unreachable: Vec<Decision>,
    backfills: Vec<Backfill>,
    /// Each with the time at which the restore began, by the restored database's clock.
    consumers: Vec<(Link, DateTime<Utc>)>,
}

impl Restore {
    /// Connects to every database, checks versions and privileges, and finds what each inbox lacks.
    pub(crate) async fn plan(request: Request) -> Result<(Self, Report), RestoreError> {
        let stop = &CancellationToken::new();
        let (locals, unreachable) = local::find(&request).await?;
        let producers = peers::producers(&request, &locals).await?;

        // A consumer is compared now too, since a wrong source would let it apply the replays again.
        let (mut consumers, mut doubts, mut notes) = (Vec::new(), Vec::new(), Vec::new());
        for link in peers::consumers(&request, &locals).await? {
            let parties = link.start().await?.parties().clone();
            doubts.extend(decisions::of_consumer_selection(&link, &link.compare(parties.started_at, stop).await?));
            notes.extend(
                (!parties.inbox && locals.iter().any(|local| local.has_handler)).then(|| decisions::unprotected(&link)),
            );
            consumers.push((link, parties.started_at));
        }

        let mut backfills = Vec::new();
        for mut link in producers {
            reported::adopt_fixed_start(&mut link, None).await?;
            let inbox = &locals[link.local];
            backfills.push(Backfill::plan(link, inbox, request.backup_time, stop).await?);
        }

        let mut restore = Self { request, locals, unreachable, backfills, consumers };
        restore.order_shards(stop).await?;

        let mut report = restore.report(decisions::of_plan).await?;
        report.decisions.extend(doubts);
        report.notes.extend(restore.backfills.iter().filter_map(decisions::dated));
        report.notes.extend(notes);
        Ok((restore, report))
    }

    /// Takes the steps. `observe` follows each resend, `count_paid` each catching up, and `stop` interrupts.
    pub(crate) async fn execute(
        &mut self,
        mandate: Mandate<'_>,
        stop: &CancellationToken,
        observe: impl FnMut(&Resend, Option<&Wait>),
        count_paid: impl FnMut(u64),
    ) -> Result<Report, RestoreError> {
        self.ensure_same_servers().await?;

        // First, since a backfill makes handlers enqueue.
        let mut notes = Vec::new();
        for local in &mut self.locals {
            notes.extend(local.recover(mandate).await?);
            if local.has_handler {
                local.note_lost_commits(self.request.backup_time).await?;
            }
        }
        Box::pin(self.backfill(mandate, stop, observe, count_paid)).await?;

        let mut report = self.conclude(stop).await?;
        self.ensure_same_servers().await?;
        for (local, _) in self.locals.iter().zip(&report.schemas).filter(|(_, it)| it.is_backfilled != Some(false)) {
            local.note_return_of_messages(DateTime::UNIX_EPOCH).await?;
        }
        report.notes.extend(notes);
        Ok(report)
    }

    /// Closes every connection.
    pub(crate) async fn close(self) {
        let producers = self.backfills.iter().map(|backfill| &backfill.link.producer.store);
        let consumers = self.consumers.iter().map(|(link, _)| &link.consumer.store);
        for store in self.locals.iter().map(|local| &local.store).chain(producers).chain(consumers) {
            store.close().await;
        }
    }

    async fn ensure_same_servers(&self) -> Result<(), RestoreError> {
        for local in &self.locals {
            local.ensure_same_server().await?;
        }
        Ok(())
    }

    fn of(&self, inbox: usize) -> impl Iterator<Item = &Backfill> {
        self.backfills.iter().filter(move |backfill| backfill.link.local == inbox)
    }

    /// Finds the shards that have to wait for another. Changes nothing.
    async fn order_shards(&mut self, stop: &CancellationToken) -> Result<(), RestoreError> {
        // Only an inbox with several sources can have shards to put in order.
        for inbox in 0..self.locals.len() {
            if self.locals[inbox].senders.len() > 1 || self.of(inbox).count() > 1 {
                self.drafts(inbox, None, stop).await?;
            }
        }
        Ok(())
    }

    /// Stores what each inbox lacks, compares it again, and ends its waits for excluded messages.
    async fn backfill(
        &mut self,
        mandate: Mandate<'_>,
        stop: &CancellationToken,
        mut observe: impl FnMut(&Resend, Option<&Wait>),
        mut count_paid: impl FnMut(u64),
    ) -> Result<(), RestoreError> {
        for backfill in &mut self.backfills {
            if let Some(id) = backfill.interrupted.take() {
                Box::pin(backfill.rewind(id, stop)).await?;
                backfill.complete(id, mandate, stop, &mut observe).await?;
                backfill.compare(stop).await?;
            }
            backfill.is_owed = Box::pin(backfill.catch_up(mandate, stop, &mut count_paid)).await?;
        }

        for inbox in 0..self.locals.len() {
            for (index, draft) in self.drafts(inbox, Some(mandate), stop).await? {
                let backfill = &mut self.backfills[index];
                let id = draft.start().await.map_err(at(&backfill.link.subject))?;
                backfill.complete(id, mandate, stop, &mut observe).await?;
            }
        }

        for backfill in &mut self.backfills {
            backfill.compare(stop).await?;
            Box::pin(backfill.exclude(mandate, stop)).await?;
        }

        for (index, inbox) in self.locals.iter().enumerate().filter(|(_, local)| local.is_inbox()) {
            // Only the placement shows which late messages remain gates.
            if placement::wait(inbox, stop).await? {
                for backfill in self.backfills.iter_mut().filter(|backfill| backfill.link.local == index) {
                    backfill.compare(stop).await?;
                }
            }
        }
        self.ensure_same_servers().await
    }

    fn mark_blocked(&mut self) {
        for backfill in &mut self.backfills {
            backfill.report.is_blocked = backfill.awaited_shards.is_some() || backfill.extent() == Extent::Nothing;
        }
    }

    /// Whether this producer can have purged a lost message. Without `--backup-time`, a watermark dates the backup.
    fn judge_purges(&self, backfill: &Backfill) -> Option<Decision> {
        let dated = |backfill: &Backfill| backfill.route.as_ref()?.backup_time;
        if let (None, Some(route)) = (self.request.backup_time, &backfill.route)
            && route.backup_time.is_some()
            && backfill.comparison.survey.is_only_direct()
        {
            return decisions::of_purges(&backfill.link, route.purged_before?, route.backup_time);
        }
        // The backup is no older than any of its watermarks.
        let of_database = || self.backfills.iter().filter_map(dated).max();
        let backup_time = self.request.backup_time.or_else(|| dated(backfill)).or_else(of_database);
        decisions::of_purges(&backfill.link, backfill.comparison.totals.purged_before?, backup_time)
    }

    /// The resends that an inbox needs, in order, each with the index of its backfill.
    async fn drafts(
        &mut self,
        inbox: usize,
        mandate: Option<Mandate<'_>>,
        stop: &CancellationToken,
    ) -> Result<Vec<(usize, Draft)>, RestoreError> {
        let senders = self.locals[inbox].senders.iter().map(|sender| sender.source.as_str());
        let mut unavailable: BTreeSet<_> = senders.filter(|it| !self.request.ignored_sources.contains(*it)).collect();

        let mut drafts = Vec::new();
        for (index, backfill) in self.backfills.iter().enumerate().filter(|(_, it)| it.link.local == inbox) {
            let source = backfill.link.source.as_str();
            if backfill.questions().is_empty() {
                unavailable.remove(source);
            } else {
                unavailable.insert(source);
            }

            let lacks_any = backfill.comparison.survey.counts().lacking() + backfill.comparison.survey.unsent() > 0;
            if lacks_any && !backfill.is_owed && backfill.interrupted.is_none() && backfill.extent() != Extent::Nothing
            {
                drafts.push((index, backfill.draft(mandate, stop).await?));
            }
        }

        drafts.retain(|(_, draft)| draft.preview().messages > 0);
        let shards = drafts.iter().map(|(index, draft)| Shard {
            source: &self.backfills[*index].link.source,
            moved_from: draft.preview().moved_from.keys().map(String::as_str).collect(),
            moved_to: draft.preview().moved_to.keys().map(String::as_str).collect(),
        });
        let order = shards::order(&shards.collect::<Vec<_>>(), &unavailable);

        let mut ordered = Vec::new();
        for (place, (index, draft)) in drafts.into_iter().enumerate() {
            let turn = order.iter().position(|next| *next == place);
            self.backfills[index].awaited_shards = turn.is_none().then(|| listed(draft.preview().moved_from.keys()));
            ordered.extend(turn.map(|turn| (turn, (index, draft))));
        }

        ordered.sort_by_key(|(turn, _)| *turn);
        Ok(ordered.into_iter().map(|(_, draft)| draft).collect())
    }

    /// Lets the direct routes of each complete inbox resume, compares the consumers, and reports what is left.
    async fn conclude(&mut self, stop: &CancellationToken) -> Result<Report, RestoreError> {
        let mut report = self.report(decisions::of_inbox).await?;

        for (inbox, _) in report.schemas.iter().enumerate().filter(|(_, it)| it.is_backfilled == Some(true)) {
            for backfill in self.of(inbox) {
                if let Some(route) = &backfill.route {
                    route.approve(&backfill.link, &backfill.server).await?;
                }
                let held = backfill.held_destinations().await?;
                report.decisions.extend(held.iter().map(|destination| decisions::held(backfill, destination)));
            }
        }

        for backfill in &self.backfills {
            let is_approved = report.schemas[backfill.link.local].is_backfilled == Some(true);
            let waiting = decisions::waiting(backfill, is_approved);
            report.notes.extend(waiting.or_else(|| decisions::owed(&backfill.link, &backfill.comparison)));
        }

        let mut is_catching_up = self.backfills.iter().any(|backfill| backfill.report.resent > 0)
            || report.schemas.iter().any(|schema| schema.is_backfilled == Some(false));
        // Inboxes, outboxes and then consumers, as a replay travels, so that none slips between two reads.
        for is_inbox in [true, false] {
            for local in self.locals.iter().filter(|local| local.is_inbox() == is_inbox) {
                is_catching_up |= local.has_backlog().await?;
            }
        }
        // Only a handler replays.
        is_catching_up &= self.locals.iter().any(|local| local.has_handler);

        for (link, _) in &mut self.consumers {
            link.read_waits().await?;
        }

        let mut compared = Vec::new();
        for (link, began_at) in &self.consumers {
            let comparison = link.compare(*began_at, stop).await?;
            report.decisions.extend(decisions::of_consumer(link, &comparison, is_catching_up));
            report.decisions.extend(waits::of_gone(link, &comparison.survey));
            report.notes.extend(decisions::owed(link, &comparison));
            report.notes.extend(decisions::queued(link, &comparison));
            compared.push((link, comparison));
        }

        for (index, outbox) in self.locals.iter().enumerate().filter(|(_, local)| !local.is_inbox()) {
            let compared: Vec<_> = compared.iter().filter(|(link, _)| link.local == index).collect();
            for consumer in consumers::recorded(&outbox.store).await.map_err(at(&outbox.subject))? {
                report.decisions.extend(decisions::of_lost_debts(&consumer, &compared, is_catching_up));
            }
        }
        Ok(report)
    }

    /// The state of the restored database. `judge` adds what is left of a backfill.
    async fn report(&mut self, judge: fn(&Backfill) -> Vec<Decision>) -> Result<Report, RestoreError> {
        self.mark_blocked();
        let mut report = Report {
            backfills: self.backfills.iter().map(|backfill| backfill.report.clone()).collect(),
            consumers: self.consumers.iter().map(|(link, _)| link.peer.clone()).collect(),
            decisions: self.unreachable.clone(),
            notes: self.backfills.iter().flat_map(decisions::left_out).collect(),
            ..Report::default()
        };
        let once_discarded = |backfill: &Backfill| decisions::once_discarded(&backfill.link, &backfill.comparison);
        report.notes.extend(self.backfills.iter().filter_map(once_discarded));

        for (index, local) in self.locals.iter().enumerate() {
            let mut open = local.decisions().await?;
            if local.is_inbox() {
                report.notes.extend(local.unchecked_list());
                report.notes.extend(placement::note(local).await?);
                open.extend(peers::uncovered(&self.request, local, self.of(index).map(|backfill| &backfill.link)));
            } else if self.consumers.iter().all(|(link, _)| link.local != index) {
                report.notes.push(format!(
                    "{}: no consumer is compared. Name each with --consumer, to find messages that this database \
                     has lost, or that the consumer has applied twice",
                    local.subject
                ));
            }

            for backfill in self.of(index) {
                open.extend(decisions::of_selection(backfill));
                open.extend(self.judge_purges(backfill));
                open.extend(waits::of_gone(&backfill.link, &backfill.comparison.survey));
                open.extend(judge(backfill));
            }

            let is_backfilled = !open.iter().any(|decision| decision.kind.delays_receivers())
                && !self.of(index).any(Backfill::may_lose_more);
            let is_backfilled = (local.is_inbox() && local.report.next_id.is_some()).then_some(is_backfilled);
            report.schemas.push(SchemaReport { is_backfilled, ..local.report.clone() });
            report.decisions.extend(open);
        }
        Ok(report)
    }
}
