//! `outbox consumer erase`

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::resolve::confirm;
use crate::config::input::name::Name;
use crate::config::input::values::not_blank;
use crate::display::text::messages;
use crate::store::Store;
use crate::without_inbox;
use crate::without_inbox::Resolution;

/// Entries per query.
const PAGE: u32 = 10_000;

#[derive(Args, Debug)]
pub(crate) struct EraseArgs {
    /// The exact aggregate id; includes its unordered messages, for every consumer and source
    #[arg(long, value_name = "ID", value_parser = Name::parse)]
    aggregate: Name,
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

/// Dismisses the aggregate's unresolved entries. No other entry has a stored copy.
pub(super) async fn execute(args: EraseArgs, store: &Store, output: Output) -> anyhow::Result<()> {
    let EraseArgs { aggregate, reason, by, dry_run, yes } = args;
    let entries = entries_of(aggregate.typed(), store).await?;

    // Erased entries are no longer listed, so a repetition could hit another aggregate if this guessed.
    for spelling in aggregate.spellings().into_iter().skip(1).filter(|_| entries.is_empty()) {
        ensure!(
            entries_of(spelling, store).await?.is_empty(),
            "nothing was erased: no late message has the id {:?}; if you mean {spelling:?}, pass exactly that",
            aggregate.typed()
        );
    }

    let count = messages(entries.len() as u64);
    if !dry_run && !entries.is_empty() {
        if !yes {
            confirm(&format!("this erases {count} that the consumer will then never apply"), entries.len(), "erased")?;
        }
        without_inbox::resolve_late(store, &entries, Resolution::Dismiss, &by.name(), &reason)
            .await?
            .context("nothing was erased")?;
    }

    output.write(&json!({ "dismissed": entries, "dry_run": dry_run }), || {
        let would_be = if dry_run { "would be " } else { "" };
        format!(
            "{would_be}dismissed and erased: {count}\nnot erased: aggregate ids, backups, and the consumer's own data"
        )
    })
}

async fn entries_of(aggregate: &str, store: &Store) -> anyhow::Result<Vec<i64>> {
    let (mut entries, mut after) = (Vec::new(), None);
    loop {
        let page = without_inbox::late_messages(store, after, PAGE).await?;
        let Some(last) = page.last() else { return Ok(entries) };
        after = Some(last.entry);
        let own = page
            .iter()
            .filter(|late| late.aggregate_id == aggregate || late.aggregate_id == format!("{aggregate}#{}", late.id));
        entries.extend(own.map(|late| late.entry));
    }
}
