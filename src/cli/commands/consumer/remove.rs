//! `outbox consumer remove`

use clap::Args;
use serde_json::json;

use super::{ON_AN_INBOX, aggregate_type, listed_types};
use crate::cli::options::by::By;
use crate::cli::options::consumer::{ConsumerName, producers};
use crate::cli::output::Output;
use crate::cli::resolve::confirm;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::{Part, System};
use crate::display::consumers::owed;
use crate::inbox;
use crate::registry::consumers::changes::{self, ALL_TYPES};
use crate::registry::consumers::{self, Consumer};

/// Which inbox stops.
#[derive(Args, Clone, Debug)]
pub(super) struct RemoveArgs {
    /// Its service, or its name on the route: inbox:SCHEMA or inbox:SCHEMA@NAME
    #[arg(value_parser = ConsumerName::parse)]
    inbox: ConsumerName,
    /// Remove only this aggregate type; repeatable. By default all, except those that outbox.toml still routes to it
    #[arg(long, value_name = "TYPE", value_parser = aggregate_type)]
    aggregate_type: Vec<String>,
    /// Reason for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, required_unless_present = "dry_run")]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
    /// Show what it is owed, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the prompt that appears if it is owed messages
    #[arg(long)]
    yes: bool,
}

pub(super) async fn execute(args: RemoveArgs, system: &System, output: Output) -> anyhow::Result<()> {
    if !system.has_file {
        args.inbox.on_route()?;
    }
    let outboxes = producers(system).into_iter().map(|outbox| (outbox, (&args, outbox)));
    system.one_or_each(outboxes, output, remove).await
}

async fn remove((args, outbox): (&RemoveArgs, &Part), database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_to_write().await?;

    let Some(consumer) = args.inbox.recorded(outbox, consumers::recorded(&store).await?)? else {
        let document = json!({ "inbox": args.inbox.to_string(), "removed": [], "owed": 0, "dry_run": args.dry_run });
        let warning = inbox::is_inbox(&store).await?.then(|| ON_AN_INBOX.to_owned());
        return output.write_or_warn(&document, warning, || {
            format!("{} is not among the consumers, and is owed nothing: see `outbox consumer list`", args.inbox)
        });
    };

    let mut removed = selection(args, outbox, &consumer)?;
    let backlog = consumers::backlog(&store, &consumer).await?;
    let inbox = &consumer.inbox;

    // A consumer that stays gets its debts all the same, but not what it has missed on no route.
    let extent = if removed.len() == consumer.routes.len() { "" } else { "up to " };
    let loss = (backlog.messages > 0).then(|| format!("{extent}{} that it is owed", owed(backlog)));

    if let Some(reason) = args.reason.as_ref().filter(|_| !args.dry_run) {
        if let Some(loss) = loss.as_ref().filter(|_| !args.yes) {
            confirm(&format!("{inbox} will never get {loss}"), backlog.messages as usize, "removed")?;
        }
        removed = changes::remove(&store, inbox, &removed, &args.by.clone().name(), reason).await?;
    }

    let document = json!({ "inbox": inbox, "removed": removed, "owed": backlog.messages, "dry_run": args.dry_run });
    output.write(&document, || {
        let verb = if args.dry_run { "would no longer take" } else { "no longer takes" };
        let loss = loss.map_or_default(|loss| format!(", and does not get {loss}"));
        format!("{inbox} {verb} {}{loss}", listed_types(&removed))
    })
}

/// The recorded aggregate types to remove. Never empty.
fn selection(args: &RemoveArgs, outbox: &Part, consumer: &Consumer) -> Result<Vec<String>, BadUsage> {
    let inbox = &consumer.inbox;
    let recorded = consumer.routes.iter().map(|route| route.aggregate_type.as_deref().unwrap_or(ALL_TYPES).to_owned());
    let mut types: Vec<_> = recorded.collect();
    if !args.aggregate_type.iter().all(|name| types.contains(name)) {
        return Err(BadUsage::new(format!("{inbox} takes only {}: correct --aggregate-type", listed_types(&types))));
    }
    let routed = args.inbox.routed(outbox)?.map_or_default(|routed| routed.aggregate_types);
    types.retain(|name| args.aggregate_type.is_empty() || args.aggregate_type.contains(name));
    types.retain(|name| !routed.iter().any(|it| it == name || it == ALL_TYPES));
    if types.is_empty() {
        return Err(BadUsage::new(format!(
            "outbox.toml still routes to {inbox}: take it off the route, and replace the dispatchers first"
        )));
    }
    Ok(types)
}
