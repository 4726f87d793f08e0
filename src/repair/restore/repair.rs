//! The backfill alone, for an inbox whose messages were lost on their way: the code behind
//! `outbox reconcile --repair`.
//!
//! It also stores messages that are still in a queue, so it need not wait to tell them from lost ones.
//! The inbox drops their second arrival (P10).
//!
//! It stores what was lost whatever is held. Unlike a restore, it leaves a held message that is only owed,
//! since the inbox never had that, and the hold is meant to keep it away.
//!
//! It judges only the messages that were done when it began, so live traffic does not affect its result.
//!
//! A gate counts against it only if it has stored that message.
//!
//! It completes the aggregates that wait through a queue even while a question about other messages is open.
//!
//! It can compare only the aggregates that a schedule has [reported](super::reported). But a message that is stored in
//! the wrong inbox cannot be taken back, so if those few leave any doubt, it compares all.

use std::collections::BTreeSet;

use serde::Serialize;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::backfill::{Backfill, Extent};
use super::error::{RestoreError, at};
use super::link::{Comparison, Link, LinkPurpose};
use super::local::Local;
use super::report::{BackfillReport, Decision, Topic};
use super::request::{Mandate, Request};
use super::syntax::Syntax;
use super::{Restore, decisions, peers, placement, reported, waits};
use crate::inbox::restores;
use crate::registry::receivers;
use crate::repair::reconcile::absent::awaited_counts;
use crate::repair::reconcile::{Difference, Kind, MessageStanding, Observation, Reason};
use crate::repair::resend::Wait;
use crate::repair::resend::records::Resend;

/// How many missing messages a plan lists for each producer.
const MAX_LISTED: usize = 100;

/// The repair of one inbox.
#[derive(Debug)]
pub(crate) struct Repair {
    restore: Restore,
    /// The sources that the inbox waits for, although the request has no producer for them.
    other_sources: BTreeSet<String>,
}

/// A plan, or a result. Its texts contain names from the databases: escape them.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct RepairReport {
    /// One for each producer.
    pub(crate) backfills: Vec<RepairedRoute>,
    pub(crate) decisions: Vec<Decision>,
    pub(crate) notes: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct RepairedRoute {
    #[serde(flatten)]
    pub(crate) backfill: BackfillReport,
    pub(crate) compared: u64,
    /// Owed messages that are left, since they are held.
    pub(crate) held: u64,
    /// Missing messages behind a later one that does not wait for them.
    pub(crate) overtaken: u64,
    /// Gates that have arrived late.
    pub(crate) late: u64,
    /// Other gates, however old.
    pub(crate) gated: u64,
    /// In a plan: the first of the missing messages.
    pub(crate) differences: Vec<Difference>,
}

impl RepairReport {
    /// How many messages the plan stores.
    pub(crate) fn to_store(&self) -> u64 {
        self.backfills.iter().filter(|it| !it.backfill.is_blocked).map(|it| it.backfill.missing).sum()
    }

    /// How many messages the plan lets the inbox go on without.
    pub(crate) fn to_exclude(&self) -> u64 {
        self.backfills.iter().filter(|it| !it.backfill.is_blocked).map(|it| it.backfill.to_exclude).sum()
    }

    pub(crate) fn has_work(&self) -> bool {
        self.to_store() + self.to_exclude() > 0 || self.backfills.iter().any(|it| it.backfill.resumes.is_some())
    }

    /// The last line of a result without decisions.
    pub(crate) fn conclusion(&self) -> &'static str {
        if self.backfills.iter().any(|route| route.late + route.gated > 0) {
            "all messages are back, and the gates in the notes still need an operator"
        } else {
            "all messages are back: no difference"
        }
    }

    /// Adds what an earlier pass of the same repair has found and stored.
    pub(crate) fn including(mut self, earlier: &Self) -> Self {
        for (route, earlier) in self.backfills.iter_mut().zip(&earlier.backfills) {
            route.backfill.missing += earlier.backfill.resent;
            route.backfill.resent += earlier.backfill.resent;
            route.backfill.to_exclude += earlier.backfill.excluded;
            route.backfill.excluded += earlier.backfill.excluded;
            route.backfill.resumes = route.backfill.resumes.or(earlier.backfill.resumes);
        }
        self
    }
}

impl Repair {
    /// Finds what the inbox in `schema` lacks of the request's producers. Changes nothing. With `only_reported`,
    /// it avoids reading the retained messages. `declared_inbox` is its name in the file.
    pub(crate) async fn plan(
        request: Request,
        schema: &str,
        declared_inbox: Option<&str>,
        only_reported: bool,
    ) -> Result<(Self, RepairReport), RestoreError> {
        let stop = &CancellationToken::new();
        let locals = vec![Local::open_inbox(&request, schema).await?];

        let mut backfills = Vec::new();
        for link in peers::producers(&request, &locals).await? {
            let mut link = Link { syntax: Syntax::Options, purpose: LinkPurpose::Repair, ..link };
            reported::adopt_fixed_start(&mut link, declared_inbox).await?;
            backfills.push(if only_reported {
                Box::pin(plan_reported(link, &locals[0], declared_inbox, stop)).await?
            } else {
                plan_backfill(link, &locals[0], stop).await?
            });
        }

        let mut other_sources = awaited_sources(&locals[0]).await?;
        other_sources.retain(|source| {
            !request.ignored_sources.contains(source) && backfills.iter().all(|it| it.link.source != *source)
        });

        let restore = Restore { request, locals, unreachable: Vec::new(), backfills, consumers: Vec::new() };
        let mut repair = Self { restore, other_sources };
        let has_moves = repair.has_moves(stop).await?;
        if has_moves && repair.restore.backfills.len() > 1 {
            // The former shard's schedule may not report the aggregate, although its messages must arrive first.
            Box::pin(repair.replan("an aggregate may have moved between shards", stop)).await?;
        }

        let report = Box::pin(repair.complete_plan(has_moves, stop)).await?;
        Ok((repair, report))
    }

    /// Whether it has planned only the reported aggregates, although a new server may have lost others too.
    pub(crate) fn needs_second_pass(&self) -> bool {
        self.restore.backfills.iter().any(|Backfill { link, .. }| {
            link.histories.is_some() && link.scheduled().is_some_and(|scope| scope.has_unseen_server)
        })
    }

    /// Finds what the inbox lacks now, of all aggregates. Changes nothing.
    pub(crate) async fn plan_second_pass(&mut self) -> Result<RepairReport, RestoreError> {
        let stop = &CancellationToken::new();
        Box::pin(self.replan("a database has a new server that no full comparison has seen", stop)).await?;
        Box::pin(self.complete_plan(false, stop)).await
    }

    /// Plans each backfill anew, for all aggregates.
    async fn replan(&mut self, reason: &str, stop: &CancellationToken) -> Result<(), RestoreError> {
        for Backfill { link, .. } in std::mem::take(&mut self.restore.backfills) {
            self.restore.backfills.push(plan_all(link, &self.restore.locals[0], reason, stop).await?);
        }
        Ok(())
    }

    /// Whether a plan for only some aggregates is affected by a move between shards.
    async fn has_moves(&self, stop: &CancellationToken) -> Result<bool, RestoreError> {
        if self.restore.backfills.iter().all(|backfill| backfill.link.histories.is_none()) {
            return Ok(false);
        }
        for backfill in &self.restore.backfills {
            if has_moved_here(backfill, stop).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Checks the planned backfills against each other, and describes them.
    async fn complete_plan(&mut self, has_moves: bool, stop: &CancellationToken) -> Result<RepairReport, RestoreError> {
        let Restore { locals, backfills, .. } = &mut self.restore;
        backfills.iter().try_for_each(ensure_no_wait)?;
        if has_moves || backfills.iter().any(|backfill| backfill.link.histories.is_none()) {
            locals[0].read_senders().await?;
        }

        // What is only owed arrives by itself.
        if backfills.iter().all(|backfill| backfill.comparison.survey.counts().missing == 0) {
            for backfill in backfills {
                backfill.report.missing = 0;
            }
        }
        self.restore.order_shards(stop).await?;

        let mut report = self.report(|_| Vec::new());
        if !report.has_work() {
            report = self.report(judge_result);
        }
        for (route, backfill) in report.backfills.iter_mut().zip(&self.restore.backfills) {
            route.differences = first_missing(backfill, stop).await?;
        }
        report.notes.extend(placement::note(&self.restore.locals[0]).await?);
        self.restore.ensure_same_servers().await?;
        Ok(report)
    }

    /// Stores the messages, and compares again. The arguments are those of [`Restore::execute`].
    pub(crate) async fn execute(
        &mut self,
        mandate: Mandate<'_>,
        stop: &CancellationToken,
        observe: impl FnMut(&Resend, Option<&Wait>),
        count_paid: impl FnMut(u64),
    ) -> Result<RepairReport, RestoreError> {
        // The operator may have taken long to confirm.
        self.restore.ensure_same_servers().await?;
        for backfill in &mut self.restore.backfills {
            backfill.read_route().await?;
            ensure_no_wait(backfill)?;
        }

        let mut noted_at = None;
        if self.may_have_lost_commits().await? {
            noted_at = Some(self.restore.locals[0].note_lost_commits(None).await?);
        }
        Box::pin(self.restore.backfill(mandate, stop, observe, count_paid)).await?;
        if let Some(noted_at) = noted_at {
            self.restore.locals[0].note_return_of_messages(noted_at).await?;
        }

        let awaited = awaited_sources(&self.restore.locals[0]).await?;
        self.other_sources.retain(|source| awaited.contains(source));

        let mut report = self.report(judge_result);
        report.notes.extend(placement::note(&self.restore.locals[0]).await?);
        Ok(report)
    }

    /// Whether the inbox has got another server since it should have had a message that it lacks.
    async fn may_have_lost_commits(&self) -> Result<bool, RestoreError> {
        let losses = self.restore.backfills.iter().filter_map(|backfill| backfill.comparison.survey.first_loss());
        let Some(first_loss) = losses.min() else { return Ok(false) };

        let inbox = &self.restore.locals[0];
        Ok(first_loss < restores::intact_since(&inbox.store).await.map_err(at(&inbox.subject))?)
    }

    pub(crate) async fn close(self) {
        self.restore.close().await;
    }

    /// `judge` adds what is left of a backfill.
    fn report(&mut self, judge: fn(&Backfill) -> Vec<Decision>) -> RepairReport {
        self.restore.mark_blocked();
        let mut report = RepairReport::default();

        for backfill in &self.restore.backfills {
            let Backfill { link, comparison, .. } = backfill;
            report.backfills.push(RepairedRoute {
                backfill: backfill.report.clone(),
                compared: comparison.totals.compared,
                held: comparison.survey.counts().held,
                overtaken: if backfill.extent() == Extent::Waiting { 0 } else { comparison.survey.counts().overtaken },
                late: comparison.totals.late,
                gated: comparison.totals.gated,
                differences: Vec::new(),
            });

            report.decisions.extend(decisions::of_selection(backfill));
            report.decisions.extend(decisions::of_purged_period(link, comparison));
            report.decisions.extend(waits::of_gone(link, &comparison.survey));
            report.decisions.extend(judge(backfill));
            report.decisions.extend(decisions::of_held_predecessors(link, comparison));

            report.notes.extend(decisions::unrelated_gates(backfill));
            report.notes.extend(decisions::once_discarded(link, comparison));
            report.notes.extend(decisions::only_reported(link));
            report.notes.extend(decisions::still_being_sent(link, comparison));
            report.notes.extend(decisions::left_out(backfill));
            report.notes.extend(decisions::left_held(link, comparison));
            report.notes.extend(decisions::owed(link, comparison));
            report.notes.extend(decisions::doubts(link, comparison));
        }

        report.decisions.extend(waits::of_other_sources(&self.restore.locals[0].subject, &self.other_sources));
        report
    }
}

async fn plan_backfill(link: Link, inbox: &Local, stop: &CancellationToken) -> Result<Backfill, RestoreError> {
    let mut backfill = Box::pin(Backfill::plan(link, inbox, None, stop)).await?.trusting_its_event_types();
    if !backfill.link.overrides.needs_no_receivers {
        backfill.has_stopped_receivers = receivers::have_stopped(&inbox.store).await.map_err(at(&inbox.subject))?;
    }

    if backfill.extent() == Extent::Waiting {
        backfill.report.missing = Box::pin(count_selected(&backfill, stop)).await?;
    }
    Ok(backfill)
}

async fn count_selected(backfill: &Backfill, stop: &CancellationToken) -> Result<u64, RestoreError> {
    let (mut reconciliation, mut is_selected) = (backfill.start_selecting().await?, backfill.selection());
    let mut count = 0;
    while backfill.link.step(&mut reconciliation, stop, |it| count += u64::from(is_selected(it))).await? {}
    Ok(count)
}

async fn awaited_sources(inbox: &Local) -> Result<BTreeSet<String>, RestoreError> {
    Ok(awaited_counts(&inbox.store, None).await.map_err(at(&inbox.subject))?.into_keys().collect())
}

/// Compares the aggregates that the producer's schedules have reported, and all if that does not suffice.
async fn plan_reported(
    mut link: Link,
    inbox: &Local,
    declared_inbox: Option<&str>,
    stop: &CancellationToken,
) -> Result<Backfill, RestoreError> {
    reported::narrow(&mut link, declared_inbox, stop).await?;
    if link.histories.is_none() {
        return plan_all(link, inbox, "no running schedule has finished a full comparison that can be read", stop)
            .await;
    }

    let backfill = plan_backfill(link, inbox, stop).await?;
    let Comparison { survey, totals, .. } = &backfill.comparison;

    // Catching up also sends what other aggregates are owed, which must not pass a message that they have lost.
    let is_behind = totals.not_compared.contains_key(&Reason::Owed);
    if !is_behind && survey.has_precedents() && backfill.questions().is_empty() {
        return Ok(backfill);
    }
    plan_all(backfill.link, inbox, "the reported aggregates alone do not show what the inbox should get", stop).await
}

/// Compares all aggregates, and logs why.
async fn plan_all(link: Link, inbox: &Local, reason: &str, stop: &CancellationToken) -> Result<Backfill, RestoreError> {
    info!(route = link.subject, reason, "the repair compares all messages");
    plan_backfill(Link { histories: None, ..link }, inbox, stop).await
}

/// Whether a missing message's aggregate came from another shard, which may have to go first.
async fn has_moved_here(backfill: &Backfill, stop: &CancellationToken) -> Result<bool, RestoreError> {
    if backfill.interrupted.is_some() {
        return Ok(true);
    }
    Ok(backfill.report.missing > 0 && !backfill.draft(None, stop).await?.preview().moved_from.is_empty())
}

/// What is left of a backfill. A message that the producer is still sending was not the repair's to store.
fn judge_result(backfill: &Backfill) -> Vec<Decision> {
    let mut decisions = decisions::of_inbox(backfill);
    decisions.retain(|decision| decision.kind != Topic::Unsent);
    decisions
}

/// A backfill passes the fence of P13. Only a restore may do that, since it first advances the ids and
/// checks the event types and the purges.
fn ensure_no_wait(backfill: &Backfill) -> Result<(), RestoreError> {
    let has_new_server = backfill.route.as_ref().is_some_and(|route| route.has_new_server);
    let counts = backfill.comparison.survey.counts();
    if !has_new_server || counts.lacking() + counts.held == 0 {
        return Ok(());
    }
    Err(at(&backfill.link.subject)(format!(
        "its database has a new server and may have lost commits, so its direct route waits: {}",
        decisions::restore_advice(&backfill.link.consumer.locator)
    )))
}

async fn first_missing(backfill: &Backfill, stop: &CancellationToken) -> Result<Vec<Difference>, RestoreError> {
    let mut differences: Vec<Difference> = Vec::new();
    let mut room = MAX_LISTED.min(backfill.report.missing as usize);
    let (survey, mut is_selected) = (&backfill.comparison.survey, backfill.selection());
    let mut reconciliation = backfill.start_selecting().await?;

    while room > 0 {
        let list = |observation: Observation<'_>| {
            let Observation { message, standing: MessageStanding::Absent { is_overtaken, .. } } = observation else {
                return;
            };
            if room == 0 || !is_selected(observation) || !survey.may_be_lost(message) {
                return;
            }

            room -= 1;
            let aggregate_id = message.aggregate_id.clone();
            let overtaken = Some(is_overtaken);
            match differences.last_mut() {
                Some(last) if last.aggregate_id == aggregate_id && last.overtaken == overtaken => {
                    last.ids.push(message.id);
                }
                _ => {
                    differences.push(Difference {
                        kind: Kind::Missing,
                        aggregate_id,
                        ids: vec![message.id],
                        overtaken,
                    });
                }
            }
        };

        if !backfill.link.step(&mut reconciliation, stop, list).await? {
            break;
        }
    }
    Ok(differences)
}
