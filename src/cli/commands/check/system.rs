//! `outbox check` on each selected part, and on what only the whole system shows.

use std::collections::BTreeMap;

use super::CheckArgs;
use crate::cli::output::Output;
use crate::cli::system::{conclude, exit_code};
use crate::config::system::{Part, System, findings, reconciling};
use crate::inspect::check::budget::check_budgets;
use crate::model::check::Check;

pub(crate) async fn execute(args: CheckArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let parts = system.with_options(args)?;
    if !system.has_file {
        return Box::pin(system.each(parts, output, super::execute)).await;
    }
    let parts = parts.into_iter().map(|(part, args)| (part, of_part(part, args)));
    let parts = Box::pin(system.each(parts, output, super::execute_part)).await;
    let mut checks = findings::of_file(system);
    checks.extend(findings::shared_sources(system));
    checks.extend(findings::of_databases(system).await);
    if checks.is_empty() {
        checks.push(Check::ok("consumers", "every destination and every recent event type has one"));
        checks.push(Check::ok("sources", "no two inboxes share a queue or a consumer group"));
    }
    checks.extend(reconciling::unfed_queues(system));
    checks.extend(reconciling::check_schedules(system).await);
    checks.extend(budgets(system).await);
    output.heading("the system")?;
    let whole = super::report(checks, "", output);
    conclude([exit_code(parts), exit_code(whole)])
}

fn of_part(part: &Part, args: CheckArgs) -> CheckArgs {
    CheckArgs { is_listed_inbox: part.is_inbox(), ..args }
}

/// Each service is one process. A part with invalid options has been reported already.
async fn budgets(system: &System) -> Vec<Check> {
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for part in system.selected() {
        let Ok(args) = part.options() else { continue };
        let Ok(setup) = super::setup(of_part(part, args), &part.database).await else { continue };
        services.entry(&part.service).or_default().extend(setup.pools());
    }
    let processes: Vec<_> = services.into_values().collect();
    check_budgets(&processes).await
}
