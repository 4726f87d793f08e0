//! `outbox erase`

use anyhow::Context as _;
use clap::{ArgGroup, Args};
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::resolve::{confirm, listed};
use crate::config::input::message_ref::MessageRef;
use crate::config::input::name::Name;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::display::text::messages;
use crate::message::MessageId;
use crate::operator::{EraseTarget, Erased, Erasure, OperatorError};

const REMAINS: &str = "not erased: aggregate ids, types and reasons in the outbox and its audit log; copies in \
                       backups, logs, adopted tables, queues and consumers (erase there too)";

/// Which messages to erase.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("messages").required(true)))]
pub(crate) struct EraseArgs {
    /// Message ids
    #[arg(value_name = "ID", value_parser = MessageRef::parse, allow_negative_numbers = true, group = "messages")]
    ids: Vec<MessageRef>,
    /// All messages with exactly this aggregate id, including its unordered ones
    #[arg(long, value_name = "ID", value_parser = Name::parse, group = "messages")]
    aggregate: Option<Name>,
    /// Also erase messages that are pending, dead or owed to an inbox, which are then never sent
    #[arg(long)]
    skip_unsent: bool,
    /// Reason, for the audit log; keep personal data out of it
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
    /// Show what would be erased, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

/// Erases the contents of messages, after confirmation.
pub(crate) async fn execute(args: EraseArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let EraseArgs { ids, aggregate, skip_unsent, reason, by, dry_run, yes } = args;
    let store = if dry_run { database.open().await? } else { database.open_to_write().await? };

    let mut rows = Vec::new();
    for id in ids {
        rows.push(id.resolve(&store).await?);
    }

    let plan = async |aggregate: Option<&str>| {
        Erasure::new(&store, aggregate.map_or(EraseTarget::Messages(&rows), EraseTarget::Aggregate), skip_unsent).await
    };
    // An inbox can have records to erase but no message, so the id as typed is always tried first.
    let erasure = match (plan(aggregate.as_ref().map(Name::typed)).await, &aggregate) {
        // The audit log remembers an erased id, so a repetition after a purge cannot hit a similar one.
        (Err(OperatorError::NothingToErase), Some(name)) => plan(Some(&name.resolve_audited(&store).await?)).await,
        (erasure, _) => erasure,
    };
    let erasure = erasure.context("nothing was erased")?;

    let planned = erasure.planned();
    let Erased { erased, skipped, .. } = if dry_run || planned.erased.is_empty() {
        planned.clone()
    } else {
        if !yes {
            let (count, unsent) = (planned.erased.len(), planned.skipped.len());
            let question =
                format!("this permanently erases the contents of {} ({unsent} unsent)", messages(count as u64));
            confirm(&question, count, "erased")?;
        }
        erasure.execute(&store, &by.name(), &reason).await.context("the erasure is incomplete, run it again")?
    };

    output.write(&json!({ "erased": erased, "skipped": skipped, "dry_run": dry_run }), || {
        let would_be = if dry_run { "would be " } else { "" };
        let line = |verb, ids: &[MessageId]| format!("{would_be}{verb}: {}{}", messages(ids.len() as u64), listed(ids));
        let mut lines = vec![if erased.is_empty() { "already erased".to_owned() } else { line("erased", &erased) }];
        lines.extend((!skipped.is_empty()).then(|| line("skipped, never to be sent", &skipped)));
        lines.push(REMAINS.to_owned());
        lines.join("\n")
    })
}
