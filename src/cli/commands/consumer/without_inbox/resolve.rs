//! `outbox consumer admit` and `outbox consumer dismiss`

use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::not_blank;
use crate::display::text::messages;
use crate::store::Store;
use crate::without_inbox;
use crate::without_inbox::Resolution;

#[derive(Args, Debug)]
pub(crate) struct ResolveArgs {
    /// Entry numbers from `outbox consumer late`; resolved atomically
    #[arg(required = true, value_name = "ENTRY", value_parser = clap::value_parser!(i64).range(1..))]
    entries: Vec<i64>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

pub(super) async fn execute(
    args: ResolveArgs,
    resolution: Resolution,
    store: &Store,
    output: Output,
) -> anyhow::Result<()> {
    let ResolveArgs { mut entries, reason, by } = args;
    entries.sort_unstable();
    entries.dedup();
    without_inbox::resolve_late(store, &entries, resolution, &by.name(), &reason)
        .await?
        .context("nothing was changed")?;
    let (state, note) = match resolution {
        Resolution::Dismiss => ("dismissed", ""),
        _ => ("admitted", "; listed by `outbox consumer late` until applied"),
    };
    output.write(&json!({ state: entries }), || format!("{} {state}{note}", messages(entries.len() as u64)))
}
