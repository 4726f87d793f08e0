//! `outbox source`

use std::time::Duration;

use clap::{ArgGroup, Args};
use humantime::format_duration;
use serde_json::json;
use tracing::info;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::{Span, name, not_blank};
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::schema::source::NewSource;
use crate::schema::{self, SchemaError};
use crate::store::Store;
use crate::transport::webhook::source_warning;

mod renew;

/// A backup that is taken in this time can confirm itself as the original.
const LONGEST_EXPECTED_MOVE: Duration = Duration::from_hours(7 * 24);

/// How to change the source, if at all.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("change").requires("reason")))]
pub(crate) struct SourceArgs {
    /// This database is a copy: give each of its outboxes and inboxes a new source, and leave their queues to the
    /// original; --schema selects one
    #[arg(long, group = "change")]
    renew: bool,
    /// This database is the original: keep its source, and end its pause
    #[arg(long, group = "change")]
    keep: bool,
    /// Store this name as the source
    #[arg(long, group = "change", value_name = "NAME", value_parser = name)]
    set: Option<String>,
    /// With --keep: the database that this one becomes within this time, as by `pg_upgrade`, is the original too
    #[arg(long, requires = "keep", conflicts_with_all = ["renew", "set"], value_name = "DURATION", value_parser = move_within)]
    expect_move: Option<Duration>,
    /// Let a copy use the queues of its original, as a shard does
    #[arg(long, requires = "change")]
    share_queues: bool,
    /// Reason, for the audit log
    #[arg(long, requires = "change", value_name = "TEXT", value_parser = not_blank)]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
}

fn move_within(text: &str) -> Result<Duration, String> {
    let Span(duration) = Span::positive(text)?;
    if duration > LONGEST_EXPECTED_MOVE {
        return Err("must be at most 7d, since a backup from that time would confirm itself too".to_owned());
    }
    Ok(duration)
}

pub(crate) async fn execute(args: SourceArgs, system: &System, output: Output) -> anyhow::Result<()> {
    if let Some(reason) = args.reason.as_deref().filter(|_| args.renew) {
        return renew::execute(&args, reason, system, output).await;
    }
    let part = system.one_part()?;
    system.on(part, print(args, &part.database, output)).await
}

/// Prints the source, after the change if there is one.
async fn print(args: SourceArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let source = match &args.reason {
        Some(reason) => change(&args, reason, database).await?,
        None => schema::source(&database.open().await?).await?,
    };
    if let Some(warning) = args.set.as_deref().and_then(source_warning) {
        tracing::warn!(warning, "the source is not valid in CloudEvents");
    }
    output.write(&json!({ "source": source }), || source)
}

/// The database, if its schema allows this change.
async fn open(args: &SourceArgs, database: &DatabaseArgs) -> anyhow::Result<Store> {
    let store = database.open_unchecked().await?;
    store.check_writable().await?;
    match schema::check_schema(&store).await {
        // An upgrade asks for this answer before it changes anything.
        Err(SchemaError::Older { .. }) if args.expect_move.is_none() && !args.share_queues => {}
        checked => checked?,
    }
    Ok(store)
}

async fn change(args: &SourceArgs, reason: &str, database: &DatabaseArgs) -> anyhow::Result<String> {
    let store = open(args, database).await?;

    let by = args.by.clone().name();
    let source = match (&args.set, args.expect_move) {
        (Some(name), _) => schema::set_source(&store, NewSource::Named(name), &by, reason).await?,
        (None, Some(duration)) => schema::source::confirm_original(&store, Some(duration), &by, reason).await?,
        (None, None) => schema::set_source(&store, NewSource::Keep, &by, reason).await?,
    };
    if args.share_queues {
        schema::source::share_queues(&store, &by, reason).await?;
    }

    // Standard output has only the source, for scripts.
    match args.expect_move {
        Some(within) => info!(within = %format_duration(within), "a move will not pause this database"),
        None if args.keep => info!("this database is the original"),
        None => {}
    }
    Ok(source)
}
