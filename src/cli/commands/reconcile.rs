//! `outbox reconcile`

use std::time::Duration;

use clap::Args;

use self::job::Job;
use self::repair::RepairArgs;
use crate::cli::failure::NoVerdict;
use crate::cli::output::Output;
use crate::cli::system::{conclude, exit_code};
use crate::config::input::name::Name;
use crate::config::input::time::moment;
use crate::config::input::values::{Span, SpanOrOff, bare, name, not_blank, unquoted};
use crate::config::options::database::ConsumerDatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::{Link, System, reconciling};
use crate::display::text::messages;
use crate::model::listen::Listen;
use crate::model::moment::Moment;
use crate::repair::reconcile::Scope;
use crate::repair::reconcile::progress::SHORT_INTERVAL;
use crate::runtime::host::Host;

mod job;
#[cfg(feature = "console")]
pub(super) mod planner;
mod repair;
mod report;
pub(super) mod schedule;
mod sources;

const FILTERS: &str = "Filters";
const SCHEDULE: &str = "Schedule";

const AFTER_HELP: &str = "\
Databases: set DATABASE_URL to the producer's and CONSUMER_DATABASE_URL to the consumer's, or use the \
options that name files. With outbox.toml, it compares every outbox with each of its inboxes. With --json, the report is JSON Lines.

Exit codes: 0 no difference; 1 a difference; 2 invalid command line or environment; 3 failed, or nothing \
was compared.";

/// What to compare.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct ReconcileArgs {
    #[command(flatten)]
    consumer_database: ConsumerDatabaseArgs,
    /// The name passed to `outbox_deduplicate`; required if the marks have several consumers
    #[arg(long, value_name = "NAME", value_parser = quotable_name)]
    consumer: Option<String>,
    /// The source that dispatchers send under [default: the stored name, see `outbox source`]
    #[arg(long, env = "OUTBOX_SOURCE", hide_env_values = true, value_name = "NAME", value_parser = name)]
    source: Option<String>,
    /// A message is missing only if it was sent longer ago than this [default: 5m, or a shorter
    /// `reconcile-older-than` of outbox.toml]
    #[arg(long, value_name = "DURATION", value_parser = Span::any)]
    older_than: Option<Span>,
    /// Only this aggregate; repeatable
    #[arg(long, alias = "aggregate-id", help_heading = FILTERS, value_name = "ID", value_parser = Name::parse)]
    aggregate: Vec<Name>,
    /// Only this aggregate type; repeatable
    #[arg(long, help_heading = FILTERS, value_name = "NAME", value_parser = quotable_name)]
    aggregate_type: Vec<String>,
    /// Only this event type and its versions (`NAME.v2`); repeatable
    #[arg(long, help_heading = FILTERS, value_name = "NAME", value_parser = quotable_name)]
    event_type: Vec<String>,
    /// Only messages created since this time or within this duration, for example 7d
    #[arg(long, help_heading = FILTERS, value_name = "TIME|DURATION", value_parser = moment)]
    since: Option<Moment>,
    /// Also the messages that a fixed `reconcile-since`, a takeover, an acknowledged discard or an earlier repair excludes
    #[arg(long, help_heading = FILTERS, conflicts_with = "every")]
    include_excluded: bool,
    /// Repeat at this interval until SIGTERM, SIGINT or SIGHUP, and export the totals as metrics
    #[arg(long, help_heading = SCHEDULE, value_name = "DURATION", value_parser = Span::positive)]
    every: Option<Span>,
    /// In between, compare the recently sent and the missing messages at this interval; `off` disables that
    #[arg(long, help_heading = SCHEDULE, value_name = "DURATION", value_parser = SpanOrOff::positive)]
    #[arg(requires = "every", default_value_t = SpanOrOff(Some(SHORT_INTERVAL)))]
    short_every: SpanOrOff,
    /// Address that serves /metrics, /healthz and /readyz; `off` disables them
    #[arg(long, help_heading = SCHEDULE, value_name = "ADDRESS:PORT", requires = "every")]
    #[arg(default_value = "127.0.0.1:9465")]
    listen: Listen,
    #[command(flatten)]
    repair: RepairArgs,
}

/// Whitespace counts only inside quotes.
fn quotable_name(text: &str) -> Result<String, String> {
    not_blank(unquoted(text))
}

/// Replaces the default age from which a message counts as missing.
fn with_age(scope: Scope, older_than: Option<Span>) -> Result<Scope, BadUsage> {
    let limit = older_than.unwrap_or(Span(scope.older_than));
    if matches!(scope.since, Some(Moment::Ago(period)) if period <= limit.0) {
        let problem = format!("no message could count as missing: make --since longer than --older-than ({limit})");
        return Err(BadUsage::new(problem));
    }
    Ok(Scope { older_than: limit.0, ..scope })
}

/// Reports the differences; fails if there are any.
pub(crate) async fn execute(args: ReconcileArgs, system: &System, output: Output) -> anyhow::Result<()> {
    args.repair.check()?;
    if system.has_file && (args.consumer.is_some() || args.consumer_database.is_typed()) {
        return Err(BadUsage::new(
            "the file names the consumers: remove the --consumer options, or name both sides by DATABASE_URL and \
             CONSUMER_DATABASE_URL, without --service and --config",
        )
        .into());
    }
    Host::Program.warn_of(&reconciling::unfed_queues(system));

    let links = if system.has_file { selected_links(system)? } else { Vec::new() };
    let jobs = jobs(&args, system, links, output)?;
    let covers_inbox = args.aggregate.is_empty() && !args.repair.reported;
    if let Some(interval) = args.every {
        return schedule::serve(jobs, interval, args.short_every, args.listen).await;
    }

    let code = if args.repair.repair {
        exit_code(Box::pin(repair::execute(&jobs, &args.repair, output)).await)
    } else {
        exit_code(compare_each(&jobs, output).await)
    };
    // Without a verdict, nothing could be mistaken for one.
    if covers_inbox && code <= 1 {
        sources::report_uncompared(&jobs, output).await?;
    }
    conclude([code])
}

/// A job for each of these links of the file or, without one, for the two databases of the options.
fn jobs(args: &ReconcileArgs, system: &System, links: Vec<Link<'_>>, output: Output) -> anyhow::Result<Vec<Job>> {
    let scope = Scope {
        source: args.source.clone(),
        consumer: args.consumer.clone(),
        aggregate_types: args.aggregate_type.iter().cloned().collect(),
        event_types: args.event_type.iter().cloned().collect(),
        since: args.since,
        includes_excluded: args.include_excluded,
        ..Scope::default()
    };
    let older_than = if args.repair.repair { Some(Span(Duration::ZERO)) } else { args.older_than };
    let jobs = if system.has_file {
        // A leftover OUTBOX_SOURCE could belong to any outbox.
        let is_typed = |source: &String| std::env::var("OUTBOX_SOURCE").ok().is_none_or(|it| bare(&it) != source);
        let scope = Scope { source: scope.source.filter(is_typed), ..scope };
        let job = |link: Link<'_>| {
            let scheduled =
                link.outbox.setting("reconcile-older-than").ok().flatten().and_then(|it| Span::any(it).ok());
            let older_than = older_than.or(scheduled.filter(|span| span.0 < scope.older_than));
            let scope = with_age(scope.clone(), older_than)?;
            Job::of_link(system, &link, scope, args.aggregate.clone(), output, args.every.is_some())
        };
        links.into_iter().map(job).collect::<anyhow::Result<_>>()?
    } else {
        let consumer = args.consumer_database.clone().database(&system.database);
        vec![Job::new(&system.database, &consumer, with_age(scope, older_than)?, args.aggregate.clone(), output)?]
    };
    Ok(jobs)
}

async fn compare_each(jobs: &[Job], output: Output) -> anyhow::Result<()> {
    let mut codes = Vec::new();
    for job in jobs {
        if let Some(declared) = &job.pair.declared {
            output.heading(&declared.name())?;
        }
        codes.push(exit_code(Box::pin(once(job)).await));
    }
    conclude(codes)
}

/// Each selected inbox with its producers, or else the selected outbox with its consumers.
fn selected_links(system: &System) -> Result<Vec<Link<'_>>, BadUsage> {
    let has_inbox = system.inboxes().any(|inbox| inbox.is_selected);
    let mut links = system.links();
    links.retain(|link| if has_inbox { link.inbox.is_selected } else { link.outbox.is_selected });
    if links.is_empty() {
        return Err(BadUsage::new("no route of the file connects this to another outbox or inbox: check --service"));
    }
    Ok(links)
}

async fn once(job: &Job) -> anyhow::Result<()> {
    match job.run().await.map_err(|error| error.context(NoVerdict))?.differences() {
        0 => Ok(()),
        count => Err(anyhow::anyhow!("the two sides differ in {}: see the report", messages(count))),
    }
}
