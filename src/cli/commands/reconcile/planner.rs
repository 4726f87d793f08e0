//! Lets the console plan what a plain `outbox reconcile --repair` does for one inbox.

use std::sync::Arc;

use clap::{Args as _, Command, FromArgMatches as _};

use super::{ReconcileArgs, jobs, repair};
use crate::cli::output::Output;
use crate::config::system::{Part, System};
use crate::console::declared::RepairPlanner;
use crate::repair::restore::Repair;

/// `None` unless the file connects an outbox with this inbox, and the URLs of all those databases are set.
pub(crate) fn repair_planner(system: &System, inbox: &Part) -> Option<RepairPlanner> {
    let name = inbox.name();
    let mut links = system.links();
    links.retain(|link| link.inbox.name() == name);
    if links.is_empty() {
        return None;
    }

    let command = ReconcileArgs::augment_args(Command::new("reconcile"));
    let args = ReconcileArgs::from_arg_matches(&command.try_get_matches_from(["reconcile", "--repair"]).ok()?).ok()?;
    let jobs = jobs(&args, system, links, Output::new(false)).ok()?;

    let inputs = Arc::new((jobs, args, name));
    Some(RepairPlanner(Arc::new(move || {
        let inputs = Arc::clone(&inputs);
        Box::pin(async move {
            let (jobs, args, name) = &*inputs;
            let (request, schema) = Box::pin(repair::request(jobs, &args.repair)).await?;
            Ok(Box::pin(Repair::plan(request, &schema, Some(name), false)).await?)
        })
    })))
}
