//! `outbox unhold`

use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::options::held::What;
use crate::cli::output::Output;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::display::text::exact_name;

/// What to release.
#[derive(Args, Clone, Debug)]
pub(crate) struct UnholdArgs {
    #[command(flatten)]
    what: What,
    /// Release the hold of a move that cannot be completed; its messages may be reordered
    #[arg(long, requires = "reason")]
    abandon_move: bool,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
}

/// Releases a hold.
pub(crate) async fn execute(args: UnholdArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let places = args.what.clone().places(system)?.into_iter();
    system.one_or_each(places.map(|(part, what)| (part, UnholdArgs { what, ..args.clone() })), output, unhold).await
}

async fn unhold(args: UnholdArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let UnholdArgs { what, abandon_move, reason, by } = args;
    let by = by.name();
    let store = database.open_to_write().await?;
    let target = what.target(&store).await?;
    let target = if abandon_move { target.abandoning_move() } else { target };
    let (kind, name) = (target.kind(), target.unhold(&store, &by, reason.as_deref()).await?);
    output.write(&json!({ "kind": kind, "name": name, "held": false, "released_by": by }), || {
        format!("{kind} {} is no longer held", exact_name(name))
    })
}
