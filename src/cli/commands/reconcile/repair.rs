//! `outbox reconcile --repair`

use std::collections::BTreeMap;
use std::io::{self, Write as _};

use anyhow::{anyhow, ensure};
use clap::Args;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::job::Job;
use super::report::{TAKES_ITS_PLACE, line};
use crate::cli::commands::resend::observer;
use crate::cli::commands::restore::{failure, text};
use crate::cli::failure::NoVerdict;
use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::progress;
use crate::cli::resolve::confirm;
use crate::cli::signals::stop_token;
use crate::cli::system::{conclude, exit_code};
use crate::config::input::values::{Rate, name, not_blank};
use crate::config::options::usage::BadUsage;
use crate::display::suggestion::completed;
use crate::display::text::{messages, one_line};
use crate::inspect;
use crate::model::gate_kind::GateKind;
use crate::model::locator::Locator;
use crate::model::target::HoldKind;
use crate::operator::HoldTarget;
use crate::repair::reconcile::Reconciliation;
use crate::repair::reconcile::pair::Pair;
use crate::repair::restore::{
    Filter, Mandate, Overrides, Peer, Repair, RepairReport, RepairedRoute, Request, RestoreError,
};
use crate::store::Login;

const REPAIR: &str = "Repair";

#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct RepairArgs {
    /// Store the missing messages directly in the inbox, and compare again; audited. It includes those that
    /// may be in flight, whatever --older-than says
    #[arg(long, help_heading = REPAIR, conflicts_with_all = ["every", "aggregate", "consumer"])]
    pub(super) repair: bool,
    /// Compare only the aggregates that wait, or lack a message which a running schedule reports or which was sent
    /// since. Without such a schedule, or after a new server, compare all
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    pub(super) reported: bool,
    /// Store an aggregate's later messages even if --since or a type leaves out an earlier one that the inbox lacks
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    allow_gaps: bool,
    /// Confirm that no earlier consumer has handled what was sent before the inbox first read its queue, and store
    /// that too; --yes does not say that
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    not_taken_over: bool,
    /// Store an SNS topic's messages even if the subscription filters on a header or the body, or cannot be read
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    include_filtered: bool,
    /// Store messages even if the inbox's receivers have stopped, so that they may only be waiting in its queue
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    without_receivers: bool,
    /// Reason for the audit log
    #[arg(long, help_heading = REPAIR, value_name = "TEXT", value_parser = not_blank, requires = "repair")]
    reason: Option<String>,
    /// Show the plan, without changing anything
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long, help_heading = REPAIR, requires = "repair")]
    yes: bool,
    /// Maximum messages per second
    #[arg(long, help_heading = REPAIR, value_name = "MESSAGES/s", value_parser = Rate::parse, requires = "repair")]
    #[arg(default_value = "500/s")]
    rate: Rate,
    /// A queue, topic or inbox that the consumer reads, if the repair asks for it; repeatable
    #[arg(long, help_heading = REPAIR, value_name = "NAME", value_parser = destination, requires = "repair")]
    destination: Vec<String>,
    /// The source of a shard that is repaired already, if aggregates have moved from there; repeatable
    #[arg(long, help_heading = REPAIR, value_name = "NAME", value_parser = name, requires = "repair")]
    ignore_source: Vec<String>,
    #[command(flatten)]
    by: By,
}

impl RepairArgs {
    pub(super) fn check(&self) -> Result<(), BadUsage> {
        if self.repair && self.reason.is_none() && !self.dry_run {
            return Err(BadUsage::new(
                "the following required arguments were not provided: --reason <TEXT>, or --dry-run for a preview",
            ));
        }
        Ok(())
    }
}

fn destination(text: &str) -> Result<String, String> {
    let target = HoldTarget::new(HoldKind::Queue, text).map_err(|error| error.to_string())?;
    Ok(target.name().to_owned())
}

#[derive(Serialize)]
struct Document<'a> {
    /// The inbox's name in `outbox.toml`.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    ok: bool,
    dry_run: bool,
    #[serde(flatten)]
    report: &'a RepairReport,
}

/// Fails if a difference is left. The producers of an inbox are repaired together, since shards have an order.
pub(super) async fn execute(jobs: &[Job], args: &RepairArgs, output: Output) -> anyhow::Result<()> {
    // Until the first change, a signal ends the process at once.
    let mut stop = None;
    let mut codes = Vec::new();
    for jobs in jobs.chunk_by(|one, other| one.inbox_name() == other.inbox_name()) {
        if stop.as_ref().is_some_and(CancellationToken::is_cancelled) {
            return Err(failure(RestoreError::Interrupted));
        }
        codes.push(exit_code(Box::pin(repair_inbox(jobs, args, &mut stop, output)).await));
    }
    conclude(codes)
}

async fn repair_inbox(
    jobs: &[Job],
    args: &RepairArgs,
    stop: &mut Option<CancellationToken>,
    output: Output,
) -> anyhow::Result<()> {
    let name = jobs[0].inbox_name();
    let inbox = &jobs[0].advice.consumer;
    if let Some(name) = &name {
        output.heading(name)?;
    }

    let (request, schema) = Box::pin(request(jobs, args)).await.map_err(|error| error.context(NoVerdict))?;
    let planned = Box::pin(Repair::plan(request, &schema, name.as_deref(), args.reported)).await;
    let (mut repair, plan) = planned.map_err(failure)?;

    let mut passes = Passes { args, stop, output, first_result: None };
    let ended = Box::pin(passes.run(&mut repair, plan)).await;
    repair.close().await;

    let document = |ok, report| Document { name: name.clone(), ok, dry_run: args.dry_run, report };
    if let (Err(_), Some(report), true) = (&ended, &passes.first_result, output.is_json()) {
        output.write(&document(false, report), String::new)?;
    }
    let (plan, result) = ended?;
    let last = result.as_ref().unwrap_or(&plan);

    // Only the file can vouch that two sides without a common message belong together.
    let may_be_empty = name.is_some() && (args.reported || jobs[0].pair.scope.since.is_none());
    let is_empty = last.backfills.iter().all(|route| route.compared + route.held + route.backfill.excluded == 0);
    if is_empty && !may_be_empty && last.decisions.is_empty() {
        return Err(anyhow!("nothing was compared: check the databases and the filters").context(NoVerdict));
    }

    // JSON has one document for each inbox, so that adds up the passes.
    let total = passes.first_result.iter().fold(last.clone(), RepairReport::including);
    let ok = last.decisions.is_empty() && (result.is_some() || !plan.has_work());
    output.write(&document(ok, &total), || {
        let main = result.as_ref().map_or_else(|| plan_text(&plan), result_text);
        paragraphs([Some(main), late_advice(last, inbox)])
    })?;
    ensure!(ok, "the two sides still differ: see the report");
    Ok(())
}

/// Finds both sides as a reconciliation does. Also returns the inbox's schema.
pub(super) async fn request(jobs: &[Job], args: &RepairArgs) -> anyhow::Result<(Request, String)> {
    let mut producers = Vec::new();
    let mut inbox_schema = String::new();
    for job in jobs {
        let Pair { producer, scope, declared, .. } = &job.pair;
        let stores = job.connect().await?;
        let started = Reconciliation::start(&stores.producer, &stores.consumer, scope.clone()).await;
        let place = inspect::surroundings(&stores.producer).await;
        stores.close().await;

        let parties = started?.parties().clone();
        if !parties.inbox {
            let problem = "this consumer has no inbox to store messages in: leave out --repair, and follow the report";
            return Err(BadUsage::new(problem).into());
        }
        inbox_schema = parties.consumer;
        let place = place?;

        producers.push(Peer {
            name: declared.as_ref().map_or(place.database, |declared| declared.outbox.clone()),
            login: place.schema.as_deref().into_iter().fold(producer.clone(), Login::in_schema),
            locator: job.advice.producer.clone(),
            has_schema: true,
            local_schema: None,
            source: Some(parties.source),
            marks_name: None,
            filter: Filter {
                destinations: args.destination.iter().cloned().collect(),
                // The types of the file's routes say nothing about a subscription's filter.
                aggregate_types: job.typed_aggregate_types.clone(),
                event_types: scope.event_types.clone(),
                since: scope.since,
            },
            excluded_before: scope.excluded_before,
            file: declared.as_ref().and_then(|declared| declared.routes.clone()),
        });
    }
    let request = Request {
        database: jobs[0].pair.consumer.clone(),
        locator: jobs[0].advice.consumer.clone(),
        producers,
        consumers: Vec::new(),
        backup_time: None,
        ignored_sources: args.ignore_source.iter().cloned().collect(),
        ignored_schemas: [].into(),
        event_types: BTreeMap::new(),
        overrides: Overrides {
            includes_filtered: args.include_filtered,
            needs_no_receivers: args.without_receivers,
            includes_excluded: jobs[0].pair.scope.includes_excluded,
            allows_gaps: args.allow_gaps,
            is_first_consumer: args.not_taken_over,
        },
    };
    Ok((request, inbox_schema))
}

/// The one or two passes over an inbox. After a new server, the reported aggregates come first, since comparing all
/// others can take long, and meanwhile newer messages overtake the lost ones.
struct Passes<'a> {
    args: &'a RepairArgs,
    stop: &'a mut Option<CancellationToken>,
    output: Output,
    /// Set once the first of two passes has changed something.
    first_result: Option<RepairReport>,
}

impl Passes<'_> {
    /// Returns the last plan, and its result if it was carried out.
    async fn run(
        &mut self,
        repair: &mut Repair,
        plan: RepairReport,
    ) -> anyhow::Result<(RepairReport, Option<RepairReport>)> {
        let result = Box::pin(self.run_one(repair, &plan)).await?;
        if !repair.needs_second_pass() {
            return Ok((plan, result));
        }

        self.first_result = result;
        if let Some(result) = self.first_result.as_ref().filter(|_| !self.output.is_json()) {
            let next = "a database has a new server, so all other aggregates are compared next\n".to_owned();
            self.output.write(&(), || paragraphs(outcomes(result).chain([Some(next)])))?;
        }

        // The first pass has begun to catch signals.
        let signal = self.stop.clone().unwrap_or_default();
        let planned = signal.run_until_cancelled(Box::pin(repair.plan_second_pass())).await;
        let plan = planned.unwrap_or(Err(RestoreError::Interrupted)).map_err(failure)?;

        let result = Box::pin(self.run_one(repair, &plan)).await?;
        Ok((plan, result))
    }

    /// Returns `None` in a dry run, or if there is nothing to do.
    async fn run_one(&mut self, repair: &mut Repair, plan: &RepairReport) -> anyhow::Result<Option<RepairReport>> {
        let args = self.args;
        let Some(reason) = args.reason.as_deref().filter(|_| !args.dry_run && plan.has_work()) else { return Ok(None) };

        if !self.output.is_json() {
            writeln!(io::stderr(), "{}\n", completed(plan_text(plan))).ok();
        }
        if !args.yes {
            self.confirm(plan)?;
        }

        let mandate = Mandate { by: &args.by.clone().name(), reason, rate: args.rate.per_second() };
        let stop = match &mut *self.stop {
            Some(stop) => stop,
            stop => stop.insert(stop_token()?),
        };

        let bar = progress::bar(plan.to_store(), "stored");
        let result = repair.execute(mandate, stop, observer(&bar), |paid| bar.inc(paid)).await;
        bar.finish_and_clear();
        result.map(Some).map_err(failure)
    }

    fn confirm(&self, plan: &RepairReport) -> anyhow::Result<()> {
        let (to_store, to_exclude) = (plan.to_store(), plan.to_exclude());
        let exclusion = if to_exclude > 0 { format!(", and excludes {to_exclude}") } else { String::new() };
        let question = format!("this stores {} in the inbox{exclusion}", messages(to_store));

        let verb = if self.first_result.is_some() { "changed in the second pass" } else { "changed" };
        confirm(&question, (to_store + to_exclude) as usize, verb)
    }
}

fn plan_text(plan: &RepairReport) -> String {
    let routes = plan.backfills.iter().map(|route| Some(route_plan(route)));
    paragraphs(routes.chain([text::notes(&plan.notes), text::decisions("left to do", &plan.decisions)]))
}

fn route_plan(RepairedRoute { backfill, overtaken, differences, .. }: &RepairedRoute) -> String {
    let mut lines = vec![one_line(&text::step(backfill))];
    lines.extend(differences.iter().map(line));
    let listed: u64 = differences.iter().map(|difference| difference.ids.len() as u64).sum();
    if backfill.missing > listed {
        lines.push(format!("  and {} more", backfill.missing - listed));
    }
    if *overtaken > 0 {
        lines.push(format!("overtaken: {} will arrive late. {TAKES_ITS_PLACE}", messages(*overtaken)));
    }
    lines.join("\n")
}

fn outcomes(result: &RepairReport) -> impl Iterator<Item = Option<String>> {
    result.backfills.iter().map(|RepairedRoute { backfill, compared, .. }| {
        Some(one_line(&format!("{}, and {compared} compared again", text::outcome(backfill))))
    })
}

fn result_text(result: &RepairReport) -> String {
    let closing = text::decisions("left to do", &result.decisions).or_else(|| Some(result.conclusion().to_owned()));
    paragraphs(outcomes(result).chain([text::notes(&result.notes), closing]))
}

fn late_advice(report: &RepairReport, inbox: &Locator) -> Option<String> {
    let key = GateKind::LateArrival.code();
    report.backfills.iter().any(|route| route.late > 0).then(|| {
        format!(
            "late: a later message was tried first. If it has not taken effect, this restores the order:\n    {}\n  \
             Look at those that it refuses, since no later check notices a wrong decision.\n  \
             If their order does not matter, as for an amount that is added, repeat it with --out-of-order.\n  \
             If later messages have superseded them, as for an old address, dismiss them:\n    {}\n  \
             To decide on some of them, add --event-type or --aggregate.",
            inbox.command(&format!("retry --cause {key} --dead --include-blocked --reason TEXT")),
            inbox.command(&format!("skip --cause {key} --dead --include-blocked --reason TEXT"))
        )
    })
}

fn paragraphs(parts: impl IntoIterator<Item = Option<String>>) -> String {
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
}
