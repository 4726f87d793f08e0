//! Stores what an inbox has lost, as `outbox reconcile --repair` does.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::ensure;

use super::job::{Job, Request};
use crate::console::declared::RepairPlanner;
use crate::display::sentence::{safe, sentence};
use crate::display::text::messages;
use crate::repair::resend::Wait;
use crate::repair::resend::records::Resend;
use crate::repair::restore::{Mandate, Repair, RepairReport, RepairedRoute};

pub(crate) async fn run(job: Arc<Job>, planner: RepairPlanner) -> Result<(), String> {
    let result = async {
        let Some(outcome) = job.stop.run_until_cancelled(planner.plan()).await else { return Ok(()) };
        let (mut repair, plan) = outcome?;
        let result = Box::pin(execute(&job, &mut repair, &plan)).await;
        repair.close().await;
        result
    };
    result.await.map_err(|error| safe(&sentence(&error)))
}

async fn execute(job: &Job, repair: &mut Repair, plan: &RepairReport) -> anyhow::Result<()> {
    if !plan.has_work() {
        job.skip_confirmation();
        return conclude(job, plan);
    }

    job.update(|state| state.notes = plan.backfills.iter().flat_map(route_plan).chain(remarks(plan)).collect());
    if !job.confirmed(plan.to_store() + plan.to_exclude()).await {
        return Ok(());
    }

    // Each producer has a resend of its own.
    let mut resent = BTreeMap::new();
    let observe = |resend: &Resend, wait: Option<&Wait>| {
        resent.insert((resend.source.clone(), resend.id), resend.resent as u64);
        job.update(|state| (state.done, state.problem) = (resent.values().sum(), wait.map(Wait::to_string)));
    };
    let Request { by, reason, rate, .. } = &job.request;
    let mandate = Mandate { by, reason, rate: rate.per_second() };
    match Box::pin(repair.execute(mandate, &job.stop, observe, drop)).await {
        Ok(result) => conclude(job, &result),
        Err(_) if job.stop.is_cancelled() => anyhow::bail!("it was stopped, and keeps any holds: repeat it to finish"),
        Err(error) => Err(error.into()),
    }
}

/// Records the result. Fails if anything is left to do.
fn conclude(job: &Job, result: &RepairReport) -> anyhow::Result<()> {
    let routes = result.backfills.iter().map(|RepairedRoute { backfill, compared, .. }| {
        format!("{}: {} stored, and {compared} compared.", backfill.producer, messages(backfill.resent))
    });
    let conclusion = result.decisions.is_empty().then(|| format!("Result: {}.", result.conclusion()));
    job.update(|state| {
        state.done = result.backfills.iter().map(|route| route.backfill.resent + route.backfill.excluded).sum();
        state.notes.clear();
        state.results = routes.chain(remarks(result)).chain(conclusion).collect();
    });

    ensure!(result.decisions.is_empty(), "the two sides still differ: see what is left to do below");
    Ok(())
}

fn route_plan(RepairedRoute { backfill, overtaken, differences, .. }: &RepairedRoute) -> Vec<String> {
    const MAX_LISTED: usize = 10;

    if backfill.is_blocked {
        return vec![format!("{}: nothing is stored until what is left to do is settled.", backfill.producer)];
    }
    let mut lines = vec![format!("{}: the inbox lacks {}.", backfill.producer, messages(backfill.missing))];
    lines.extend(differences.iter().take(MAX_LISTED).map(|difference| {
        let ids: Vec<_> = difference.ids.iter().map(|id| format!("{}/{id}", backfill.source)).collect();
        format!("{} lacks {}.", difference.aggregate_id, ids.join(", "))
    }));
    if differences.len() > MAX_LISTED {
        lines.push("More aggregates lack messages.".to_owned());
    }

    if backfill.to_exclude > 0 {
        lines.push(format!("The inbox goes on without {} left out on purpose.", messages(backfill.to_exclude)));
    }
    if *overtaken > 0 {
        lines.push(format!(
            "{} will arrive after a later one. Each takes its place, unless that one was tried: then it is a gate.",
            messages(*overtaken)
        ));
    }
    lines
}

fn remarks(report: &RepairReport) -> impl Iterator<Item = String> {
    let decisions = report.decisions.iter().map(|it| format!("Left to do for {}: {}", it.subject, it.text));
    report.notes.iter().cloned().chain(decisions)
}
