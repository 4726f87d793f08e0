//! `outbox check`

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;

use crate::cli::output::Output;
use crate::config::input::values::bare;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::dispatch::DispatchArgs;
use crate::config::options::kafka::SubscriptionArgs;
use crate::config::options::run::QUEUE_VARIABLE;
use crate::display::sentence::safe;
use crate::display::text;
use crate::inspect::check::budget::check_budgets;
use crate::model::check::{Check, State};
use crate::registry::agreement::check_read_queues;
use crate::runtime::consumers::consumer_checks;
use crate::runtime::protection::protection_checks;
use crate::runtime::setup::{Inflow, Queues, Setup};
use crate::schema::pause;

pub(crate) mod system;

const NO_DISPATCHER: &str = "\n\nto check a dispatcher, connect with its role";

/// The options of the `run` to check. Roles other than the dispatcher's do not need them.
#[derive(Args, Debug)]
// Unlike `mut_arg`, this keeps the order of the options.
#[command(mut_args(|arg| if arg.get_id() == "queue_url" { arg.action(clap::ArgAction::Append) } else { arg }))]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    dispatch: DispatchArgs,
    #[command(flatten)]
    topics: SubscriptionArgs,
    #[command(flatten)]
    _of_run: OfRun,
    /// Whether the file lists this part as an inbox, which an unmigrated or unreachable database cannot confirm.
    #[arg(skip)]
    is_listed_inbox: bool,
}

/// Accepted and ignored, so that the command line of `run` or `receive` works unchanged.
#[derive(Args, Debug)]
struct OfRun {
    #[arg(long, hide = true)]
    drain: bool,
    #[arg(long, hide = true)]
    fail_if_left: bool,
    #[arg(long, hide = true, value_name = "ADDRESS:PORT")]
    listen: Option<String>,
    #[arg(long, hide = true, value_name = "DURATION")]
    visibility_timeout: Option<String>,
    #[arg(long, hide = true, value_name = "DURATION")]
    counter_lag: Option<String>,
}

/// Reports every problem of a process with one dispatcher; fails unless everything is known to be fine.
pub(crate) async fn execute(args: CheckArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let setup = setup(args, database).await?;
    if let Some(checks) = work_checks(&setup, database).await {
        return report(checks, NO_DISPATCHER, output);
    }
    let mut checks = dispatcher_checks(&setup).await;
    checks.extend(check_budgets(&[setup.pools()]).await);
    report(checks, "", output)
}

/// The same for a part of a service, whose connections are added up with those of the others.
async fn execute_part(args: CheckArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let setup = setup(args, database).await?;
    match work_checks(&setup, database).await {
        Some(checks) => report(checks, NO_DISPATCHER, output),
        None => report(dispatcher_checks(&setup).await, "", output),
    }
}

async fn dispatcher_checks(setup: &Setup) -> Vec<Check> {
    let mut checked = setup.check().await;
    if let Some((store, _)) = &checked.opened {
        checked.checks.extend(protection_checks(setup, store).await);
        if let Some(Inflow::Queues(queues)) = &setup.inflow {
            checked.checks.extend(check_read_queues(store, &queues.urls).await);
        }
    }
    checked.checks
}

/// `None` for a dispatcher's role.
async fn work_checks(setup: &Setup, database: &DatabaseArgs) -> Option<Vec<Check>> {
    let mut checks = setup.check_work().await?;
    let is_known = |check: &Check| check.state != State::Unknown;

    // The checks above report a database that cannot be opened.
    if let Ok(store) = database.open_unchecked().await {
        checks.extend(pause::check(&store, setup.source.as_deref(), &setup.addresses()).await.filter(is_known));
        checks.extend(consumer_checks(setup, &store).await);
        checks.extend(protection_checks(setup, &store).await);
        store.close().await;
    }
    Some(checks)
}

async fn setup(mut args: CheckArgs, database: &DatabaseArgs) -> anyhow::Result<Setup> {
    let variable = std::env::var(QUEUE_VARIABLE).ok().map(|url| bare(&url).to_owned()).filter(|url| !url.is_empty());
    let topics = args.topics.subscription();
    let may_receive = variable.is_some() || topics.is_some() || args.dispatch.has_queue_and_handler();

    if may_receive && (args.is_listed_inbox || database.is_inbox().await) {
        if topics.is_some() && std::env::var_os("OUTBOX_QUEUE_URL").is_some() {
            args.dispatch.clear_queue_url();
        }
        args.dispatch.receive(Queues::new(Vec::from_iter(variable)), topics)?;
    }
    Ok(args.dispatch.read(database))
}

/// Writes the findings, followed by `more`. Fails unless all are fine or warnings.
pub(crate) fn report(checks: Vec<Check>, more: &str, output: Output) -> anyhow::Result<()> {
    let checks: Vec<_> = checks.into_iter().map(Check::strict).collect();
    let failed = count(&checks, State::Problem) + count(&checks, State::Unknown);
    output.write(&json!({ "ok": failed == 0, "checks": checks }), || text(&checks) + more)?;
    if failed == 0 {
        Ok(())
    } else {
        Err(anyhow::anyhow!("{}: apply the remedies in the report, then check again", sum(&checks)))
    }
}

/// How many found this.
fn count(checks: &[Check], state: State) -> usize {
    checks.iter().filter(|check| check.state == state).count()
}

fn text(checks: &[Check]) -> String {
    let queues: BTreeSet<_> = checks.iter().filter_map(|check| check.subject.as_deref()).collect();
    let rows = checks.iter().map(|check| {
        // the queue is named where there are several to mix up
        let of = check.subject.as_deref().filter(|_| queues.len() > 1);
        let name = of.map_or_else(|| check.name.to_owned(), |queue| format!("{} of {queue}", check.name));
        [check.state.to_string(), name, safe(&check.finding)]
    });
    format!("{}\n\n{}", text::wrapped(["state", "check", "found"], rows), sum(checks))
}

fn sum(checks: &[Check]) -> String {
    let names = [(State::Ok, ""), (State::Warning, "s"), (State::Unknown, ""), (State::Problem, "s")];
    let counts = names.map(|(state, plural)| (count(checks, state), state, plural));
    let counts = counts.iter().filter(|(count, ..)| *count > 0);
    let counts: Vec<_> = counts
        .map(|(count, state, plural)| format!("{count} {state}{}", if *count > 1 { plural } else { "" }))
        .collect();
    format!("{} check{}: {}", checks.len(), if checks.len() == 1 { "" } else { "s" }, counts.join(", "))
}
