//! `outbox restore`

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Write as _};

use anyhow::ensure;
use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use super::resend::observer;
use crate::cli::failure::NoVerdict;
use crate::cli::options::by::By;
use crate::cli::options::peer::PeerArg;
use crate::cli::output::Output;
use crate::cli::progress;
use crate::cli::resolve::confirm;
use crate::cli::signals::stop_token;
use crate::config::input::time::time;
use crate::config::input::values::{Rate, name, not_blank};
use crate::config::options::usage::BadUsage;
use crate::config::system::{Link, System};
use crate::display::suggestion::completed;
use crate::display::text::messages;
use crate::inbox::subscription::Subscription;
use crate::repair::restore::{Mandate, Overrides, Report, Request, Restore, RestoreError};

pub(super) mod text;

const AFTER_HELP: &str = "\
Databases: with outbox.toml, name the restored service with --service, and the file supplies its producers and \
consumers. Otherwise set DATABASE_URL to the restored database. Each of its outboxes and inboxes is repaired, whatever \
--schema says. The URL of the service `orders` is in ORDERS_DATABASE_URL, or in the file that \
ORDERS_DATABASE_URL_FILE names.

Keys of a service: `url-env` or `url-file` for another place of its URL; `schema` for its own schema; \
`source` if dispatchers run with --source; `destination`, `aggregate-type` and `event-type`, each \
repeatable, for the messages that the consumer takes; `since` for when it began to take them.

Exit codes: 0 nothing is left to do; 1 the closing list is not empty; 2 invalid command line or \
environment; 3 failed or interrupted.";

/// The services around the restored database.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct RestoreArgs {
    /// A service that sends to an inbox of this database; repeatable. The key `inbox` says to which
    #[arg(long, value_name = "NAME[,KEY=VALUE]...", value_parser = PeerArg::producer)]
    producer: Vec<PeerArg>,
    /// A service that receives from an outbox of this database; repeatable. The key `outbox` says from
    /// which, and `name` is what it passes to `outbox_deduplicate`, if it has no inbox
    #[arg(long, value_name = "NAME[,KEY=VALUE]...", value_parser = PeerArg::consumer)]
    consumer: Vec<PeerArg>,
    /// The time of the last commit that survived, or earlier; shows whether a producer has purged too much,
    /// and since when calls to a provider may be lost
    /// [default: as an inbox with a direct route has recorded it]
    #[arg(long, value_name = "TIME", value_parser = time)]
    backup_time: Option<DateTime<Utc>>,
    /// A source of an inbox that needs no backfill, such as a retired producer; repeatable
    #[arg(long, value_name = "NAME", value_parser = name)]
    ignore_source: Vec<String>,
    /// A schema of this database to leave as it is; repeatable
    #[arg(long, value_name = "SCHEMA", value_parser = name)]
    ignore_schema: Vec<String>,
    /// Also store what a fixed `reconcile-since`, a takeover, an acknowledged discard or an earlier repair excludes
    #[arg(long)]
    include_excluded: bool,
    /// Store an aggregate's later messages even if `since` or a type leaves out an earlier one that the inbox lacks
    #[arg(long)]
    allow_gaps: bool,
    /// Confirm that no earlier consumer has handled what was sent before an inbox first read its queue, and store
    /// that too; --yes does not say that
    #[arg(long)]
    not_taken_over: bool,
    /// Store an SNS topic's messages even if the subscription filters on a header or the body, or cannot be read
    #[arg(long)]
    include_filtered: bool,
    /// Confirm that this database is the original, and no copy for a rehearsal; --yes does not say that
    #[arg(long)]
    original: bool,
    /// Reason for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, required_unless_present = "dry_run")]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
    /// Show the plan, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
    /// Maximum messages per second of a backfill
    #[arg(long, value_name = "MESSAGES/s", value_parser = Rate::parse, default_value = "500/s")]
    rate: Rate,
}

#[derive(Serialize)]
struct Document<'a> {
    ok: bool,
    dry_run: bool,
    #[serde(flatten)]
    report: &'a Report,
}

/// Fails unless nothing is left to do.
pub(crate) async fn execute(mut args: RestoreArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let mut event_types = BTreeMap::new();

    let database = &if system.has_file {
        let service = system.one_service()?;
        add_peers(&mut args, system, service)?;
        for inbox in system.inboxes().filter(|inbox| inbox.service == service) {
            event_types.insert(inbox.schema.clone(), Subscription::new(inbox.event_types()));
        }
        system.database.named(service, None)?
    } else {
        system.database.clone()
    };

    let resolve = |option, peers: Vec<PeerArg>| {
        peers.into_iter().map(|peer| peer.resolve(option, database)).collect::<anyhow::Result<_>>()
    };
    let request = Request {
        database: database.login_with(None, None, None)?,
        locator: database.locator(),
        producers: resolve("--producer", args.producer)?,
        consumers: resolve("--consumer", args.consumer)?,
        backup_time: args.backup_time,
        ignored_sources: args.ignore_source.into_iter().collect(),
        ignored_schemas: args.ignore_schema.into_iter().collect(),
        event_types,
        overrides: Overrides {
            includes_filtered: args.include_filtered,
            includes_excluded: args.include_excluded,
            allows_gaps: args.allow_gaps,
            is_first_consumer: args.not_taken_over,
            ..Overrides::default()
        },
    };

    let (mut restore, plan) = Box::pin(Restore::plan(request)).await.map_err(failure)?;

    let report = match args.reason.filter(|_| !args.dry_run) {
        Some(reason) => {
            let mandate = Mandate { by: &args.by.name(), reason: &reason, rate: args.rate.per_second() };
            let answers = Answers { is_original: args.original, is_confirmed: args.yes };
            Box::pin(run(&mut restore, &plan, mandate, answers, output)).await
        }
        None => Ok(plan),
    };
    restore.close().await;

    let report = report?;
    let dry_run = args.dry_run;
    let document = Document { ok: report.decisions.is_empty(), dry_run, report: &report };
    output.write(&document, || if dry_run { text::plan(&report) } else { text::result(&report) })?;

    let verb = if dry_run { "would not be" } else { "is not" };
    ensure!(document.ok, "the restore {verb} complete: settle what is listed, and repeat the command");
    Ok(())
}

/// Adds the producers and consumers that the file has for the restored service.
fn add_peers(args: &mut RestoreArgs, system: &System, service: &str) -> anyhow::Result<()> {
    let mut producers = Vec::new();
    let mut consumers = Vec::new();

    for link in system.links() {
        let Link { outbox, inbox, .. } = link;
        let (peers, other, local) = if inbox.service == service {
            (&mut producers, outbox, inbox)
        } else if outbox.service == service {
            (&mut consumers, inbox, outbox)
        } else {
            continue;
        };

        let source = outbox.setting("source")?;
        let mut peer = PeerArg::of_service(&other.service, &other.schema, &local.schema, source, link.described());
        peer.excluded_before = link.fixed_start()?;
        peers.push(peer);
    }

    merge(&mut args.producer, &producers);
    merge(&mut args.consumer, &consumers);
    Ok(())
}

/// A typed peer replaces those of the file that it can be. If that is only one, it gets that one's schemas.
fn merge(typed: &mut Vec<PeerArg>, known: &[PeerArg]) {
    let untyped: Vec<_> = known.iter().filter(|it| !typed.iter().any(|peer| peer.may_be(it))).cloned().collect();
    for peer in typed.iter_mut() {
        if let [only] = known.iter().filter(|it| peer.may_be(it)).collect::<Vec<_>>()[..] {
            peer.complete(only);
        }
    }
    typed.extend(untyped);
}

/// What the command line says in place of the prompts.
#[derive(Clone, Copy)]
struct Answers {
    is_original: bool,
    is_confirmed: bool,
}

/// A copy that is confirmed would take the messages of the original, and send its own to the same consumers.
fn ask_whether_original() -> anyhow::Result<()> {
    const QUESTION: &str = "this database has moved, so it may be a copy whose original continues";
    const IF_A_COPY: &str = "For a rehearsal or any other copy, first run `outbox source --renew --reason TEXT`";

    if !io::stdin().is_terminal() {
        return Err(BadUsage::new(format!("{QUESTION}: if it is the original, add --original. {IF_A_COPY}")).into());
    }
    write!(io::stderr(), "{QUESTION}. If it is the original, type `original`: ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    ensure!(answer.trim().eq_ignore_ascii_case("original"), "nothing was changed. {IF_A_COPY}");
    Ok(())
}

async fn run(
    restore: &mut Restore,
    plan: &Report,
    mandate: Mandate<'_>,
    Answers { is_original, is_confirmed }: Answers,
    output: Output,
) -> anyhow::Result<Report> {
    if !output.is_json() {
        writeln!(io::stderr(), "{}\n", completed(text::plan(plan))).ok();
    }
    if !is_original && plan.schemas.iter().any(|schema| schema.confirms_source) {
        ask_whether_original().map_err(|error| error.context(NoVerdict))?;
    }

    let count = plan.backfills.iter().filter(|it| !it.is_blocked).map(|it| it.missing).sum();
    if !is_confirmed {
        let question = format!("this advances the ids, and backfills {}", messages(count));
        confirm(&question, count as usize, "changed").map_err(|error| error.context(NoVerdict))?;
    }
    let (stop, bar) = (stop_token()?, progress::bar(count, "backfilled"));
    let result = restore.execute(mandate, &stop, observer(&bar), |paid| bar.inc(paid)).await;
    bar.finish_and_clear();
    result.map_err(failure)
}

pub(super) fn failure(error: RestoreError) -> anyhow::Error {
    match error {
        RestoreError::Request(problem) => BadUsage::new(problem).into(),
        other => anyhow::Error::new(other).context(NoVerdict),
    }
}
