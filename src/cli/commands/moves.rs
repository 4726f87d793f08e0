//! `outbox move`

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use crate::cli::options::aggregates::{Aggregates, reject_rows};
use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::unordered;
use crate::config::input::name::Name;
use crate::config::input::values::{Span, not_blank};
use crate::config::options::database::{DatabaseArgs, NewShardArgs};
use crate::display::text::{exact_name, one_line};
use crate::operator;
use crate::operator::moves::{Allowed, Move, Obstacle, Outcome, Phase};
use crate::store::Store;

/// Obstacles in the text; JSON has all.
const LISTED: usize = 20;

const AFTER_HELP: &str = "\
Databases: set DATABASE_URL to the old shard's and TO_DATABASE_URL to the new shard's, or use the \
options that name files. An interrupted step can be repeated.

Exit codes: 0 done, or safe with --dry-run; 1 not safe, or failed; 2 invalid command line or environment.";

/// Which step of a move.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct MoveArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Before the application switches: hold the aggregates on the new shard, and raise its ids
    Start(Common),
    /// After it has switched: once the old shard has sent everything, let the new shard send
    Finish(Common),
    /// When no producer can write them to the old shard any more: release its holds
    Close(Common),
    /// If the application did not switch: release the holds on the new shard
    Cancel(Common),
}

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
struct Common {
    #[command(flatten)]
    aggregates: Aggregates,
    #[command(flatten)]
    new_shard: NewShardArgs,
    /// Reason, stored with the holds and in the audit log of both shards
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    /// How long to wait for unsent messages, open transactions and dispatchers
    #[arg(long, value_name = "DURATION", value_parser = Span::any, default_value = "10s")]
    wait: Span,
    /// Accept an obstacle; repeatable
    #[arg(long, value_name = "OBSTACLE", value_delimiter = ',')]
    allow: Vec<Allow>,
    /// Only report whether the step is safe
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    by: By,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Allow {
    Unknown,
    OtherDestination,
    LowerIds,
}

#[derive(Serialize)]
struct Document<'a> {
    ok: bool,
    dry_run: bool,
    from: &'a str,
    to: &'a str,
    aggregates: usize,
    unknown: usize,
    blocked: Vec<Blocked<'a>>,
}

#[derive(Serialize)]
struct Blocked<'a> {
    aggregate_id: &'a str,
    #[serde(flatten)]
    obstacle: &'a Obstacle,
    reason: String,
}

/// Runs one step; fails unless it is complete for all aggregates.
pub(crate) async fn execute(args: MoveArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let (phase, args) = match args.command {
        Command::Start(args) => (Phase::Start, args),
        Command::Finish(args) => (Phase::Finish, args),
        Command::Close(args) => (Phase::Close, args),
        Command::Cancel(args) => (Phase::Cancel, args),
    };
    let names = args.aggregates.read()?;

    let new = args.new_shard.open_to_write(database).await?;
    let old = database.open_to_write().await.context("old shard")?;

    let allowed = Allowed {
        unknown: args.allow.contains(&Allow::Unknown),
        other_destination: args.allow.contains(&Allow::OtherDestination),
        lower_ids: args.allow.contains(&Allow::LowerIds),
    };
    if phase == Phase::Start && allowed.unknown {
        reject_rows(&names, &old).await?;
    }

    let aggregates = Vec::from_iter(Name::resolve_all(&names, &old).await.context("old shard")?);
    unordered::warn_of_unsent(&old, &aggregates).await.context("old shard")?;

    let planned =
        Move { old: &old, new: &new, aggregates: &aggregates, allowed, by: &args.by.name(), reason: &args.reason };
    let Outcome { from, to, unknown, blocked, .. } = planned.run(phase, args.wait.0, args.dry_run).await?;

    let blocked =
        blocked.iter().map(|(id, obstacle)| Blocked { aggregate_id: id, obstacle, reason: obstacle.to_string() });
    let blocked: Vec<_> = blocked.collect();
    let (ok, dry_run) = (blocked.is_empty(), args.dry_run);

    let document = Document { ok, dry_run, from: &from, to: &to, aggregates: aggregates.len(), unknown, blocked };
    let not_found =
        if phase == Phase::Start && unknown > 0 { not_found(&old, &aggregates).await? } else { String::new() };
    output
        .write(&document, || if ok { not_found + &success(phase, &document) } else { obstacles(&document.blocked) })?;
    ensure!(ok, failure(phase, &document));
    Ok(())
}

/// A line for each of the first aggregates of which the old shard has no message, since its id may be a typo.
async fn not_found(old: &Store, aggregates: &[String]) -> anyhow::Result<String> {
    let stored = operator::stored_aggregates(old, aggregates).await.context("old shard")?;
    let unknown = aggregates.iter().filter(|id| !stored.contains(*id)).take(LISTED);
    Ok(unknown.map(|id| exact_name(id) + ": not found on the old shard\n").collect())
}

fn success(phase: Phase, document: &Document<'_>) -> String {
    let Document { from, to, aggregates, unknown, .. } = document;
    let next = match phase {
        _ if document.dry_run => "this step is safe; nothing was changed",
        Phase::Start => "held on the new shard\nswitch the application's writes, then run `outbox move finish`",
        Phase::Finish => {
            "the new shard is sending\nrun `outbox move close` when no producer can write to the old shard any more"
        }
        Phase::Close => "no longer held on the old shard",
        _ => "no longer held on the new shard; keep writing to the old shard",
    };
    let unknown = match unknown {
        1.. if phase == Phase::Start => format!("{unknown} of them unknown on the old shard, "),
        _ => String::new(),
    };
    format!("{} from source {} to {}: {unknown}{next}", count(*aggregates), one_line(from), one_line(to))
}

fn obstacles(blocked: &[Blocked<'_>]) -> String {
    let line = |blocked: &Blocked<'_>| format!("{}: {}", exact_name(blocked.aggregate_id), one_line(&blocked.reason));
    let more = (blocked.len() > LISTED).then(|| format!("and {} more: --json lists all", blocked.len() - LISTED));
    blocked.iter().take(LISTED).map(line).chain(more).collect::<Vec<_>>().join("\n")
}

fn failure(phase: Phase, document: &Document<'_>) -> String {
    let effect = match phase {
        _ if document.dry_run => "nothing was changed",
        Phase::Start => "no move was started",
        _ if document.blocked.len() < document.aggregates => "the others are done",
        _ => "repeat the command when that is resolved",
    };
    format!("not safe for {} of {}: {effect}", document.blocked.len(), count(document.aggregates))
}

fn count(aggregates: usize) -> String {
    format!("{aggregates} aggregate{}", if aggregates == 1 { "" } else { "s" })
}
