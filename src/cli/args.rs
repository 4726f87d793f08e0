//! The command line: subcommands, and what they share.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::EnumValueParser;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use super::commands::{
    acknowledge, adopt, audit, blocked, check, consumer, enqueue, erase, history, hold, holds, moves, purge, reconcile,
    recover, repartition, replace, resend, restore, retry, show, skip, source, stop_waiting, unhold, unskip, verify,
};
use super::help;
use super::output::LogFormat;
use crate::config::input::values::Bare;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::migrate::MigrateArgs;
use crate::config::options::run::{QUEUE_VARIABLE, ReceiveArgs, RunArgs};
use crate::config::options::usage::without_empty_variable;

/// Below the help of every subcommand.
const AFTER_HELP: &str = "\
Database: set DATABASE_URL=postgres://user:password@host:5432/database, or use --database-url-file. The \
URL is never an argument, because other users of the machine can read arguments.

Exit codes: 0 success; 1 failed or rejected; 2 invalid command line or environment.";

/// The subcommands by task, as the help lists them.
pub(crate) const TASKS: [(&str, &[&str]); 7] = [
    ("Set up", &["dev", "migrate", "adopt", "check"]),
    ("Deliver", &["run", "receive", "enqueue"]),
    ("Inspect", &["status", "console", "blocked", "show", "history", "holds", "audit", "verify"]),
    ("Unblock and pause", &["retry", "replace", "skip", "unskip", "stop-waiting", "hold", "unhold"]),
    ("Repair", &["restore", "reconcile", "resend", "acknowledge", "consumer"]),
    ("Maintain", &["purge", "erase", "recover", "source"]),
    ("Scale", &["move", "repartition"]),
];

/// Transactional outbox and inbox for PostgreSQL, in order per aggregate: SQS, SNS, Kafka and webhooks
#[derive(Debug, Parser)]
#[command(name = "outbox", version, max_term_width = 100, arg_required_else_help = false)]
pub(crate) struct Cli {
    /// Options shared by all subcommands.
    #[command(flatten)]
    pub(crate) global: Global,
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options shared by all subcommands.
#[derive(Args, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Write JSON to standard output, one document for each outbox and inbox; errors and logs are JSON
    /// lines on standard error
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Log filter, for example `debug` or `info,ordered_outbox=debug`
    #[arg(long, global = true, env = "OUTBOX_LOG", hide_env_values = true, value_name = "FILTER")]
    #[arg(default_value = "info")]
    pub(crate) log: String,
    /// Format of logs and errors [default: `json` with --json, otherwise `human`]
    #[arg(
        long,
        global = true,
        env = "OUTBOX_LOG_FORMAT",
        hide_env_values = true,
        value_name = "FORMAT",
        value_parser = Bare(EnumValueParser::<LogFormat>::new()),
        ignore_case = true
    )]
    pub(crate) log_format: Option<LogFormat>,
    /// File that describes the services [default: outbox.toml, with --service or if no database is given]
    #[arg(long, global = true, env = "OUTBOX_CONFIG", hide_env_values = true, value_name = "PATH")]
    pub(crate) config: Option<PathBuf>,
    /// The service of outbox.toml to work on, or one of its outboxes and inboxes as SERVICE.SCHEMA
    #[arg(long, global = true, env = "OUTBOX_SERVICE", hide_env_values = true, value_name = "NAME")]
    pub(crate) service: Option<String>,
    /// Where the database is.
    #[command(flatten)]
    pub(crate) database: DatabaseArgs,
}

impl Global {
    /// The explicit format, or else the format of the results.
    pub(crate) fn log_format(&self) -> LogFormat {
        let by_default = if self.json { LogFormat::Json } else { LogFormat::Human };
        self.log_format.unwrap_or(by_default)
    }
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the whole pipeline on this machine for development: database, inbox, handler and console
    #[cfg(feature = "console")]
    Dev(crate::cli::commands::dev::DevArgs),
    /// Create or upgrade the schema, and repair schema drift; idempotent
    Migrate(MigrateArgs),
    /// Take over an existing outbox table without changing its producers
    Adopt(adopt::AdoptArgs),
    /// Check settings, database and destinations, and report each problem; sends nothing
    Check(check::CheckArgs),
    /// Dispatch messages to queues, topics, inboxes or webhooks until SIGTERM, SIGINT or SIGHUP
    Run(RunArgs),
    /// Store the messages of an SQS queue or Kafka topics in an inbox, and dispatch them to a handler
    Receive(ReceiveArgs),
    /// Write messages into the outbox
    Enqueue(enqueue::EnqueueArgs),
    /// Show the backlog and what blocks it
    Status,
    /// Serve a web console to find and resolve what is stuck
    #[cfg(feature = "console")]
    Console(crate::cli::commands::console::ConsoleArgs),
    /// List aggregates whose head is dead, keeps failing, is deferred, is held or has no route
    Blocked(blocked::BlockedArgs),
    /// Show one message, its history, and what blocks it
    Show(show::ShowArgs),
    /// List an aggregate's messages in order, with the state of each
    History(history::HistoryArgs),
    /// Send dead or failing messages now, with their attempts reset; by id, cause or filter
    Retry(retry::RetryArgs),
    /// Resend blocked messages with a new payload, headers, type or aggregate; the originals are kept
    Replace(replace::ReplaceArgs),
    /// Mark dead or blocked messages as done without sending them
    Skip(skip::SkipArgs),
    /// In an inbox: have a provider's skipped events applied after all; audited
    Unskip(unskip::UnskipArgs),
    /// In an inbox: go on without a missing message that is gone for good; audited
    StopWaiting(stop_waiting::StopWaitingArgs),
    /// Pause dispatch for an aggregate, an aggregate type or a destination
    Hold(hold::HoldArgs),
    /// Release a hold
    Unhold(unhold::UnholdArgs),
    /// List holds, with their operators and reasons
    Holds(holds::HoldsArgs),
    /// Show the audit log of operator actions
    Audit(audit::AuditArgs),
    /// Check that messages were sent in order, and find stuck ones; read-only
    Verify(verify::VerifyArgs),
    /// Compare the outbox with a consumer's inbox or marks; read-only, unless you add --repair
    Reconcile(reconcile::ReconcileArgs),
    /// Deliver sent messages that a consumer is missing, or have them processed again; audited
    #[command(arg_required_else_help = false)]
    Resend(resend::ResendArgs),
    /// Close a Kafka topic's gaps, or confirm that an inbox does not need an event type; audited
    Acknowledge(acknowledge::AcknowledgeArgs),
    /// Repair a database that lost commits in a restore or a failover; audited, and safe to repeat
    Restore(restore::RestoreArgs),
    /// Move aggregates to another shard, in order; audited
    #[command(arg_required_else_help = false)]
    Move(moves::MoveArgs),
    /// Accept a Kafka topic's new partition count or cluster, and send to it again; audited
    Repartition(repartition::RepartitionArgs),
    /// Delete old sent and skipped messages
    Purge(purge::PurgeArgs),
    /// Erase the contents of one aggregate's messages, or of given messages; audited
    Erase(erase::EraseArgs),
    /// After a restore, advance message ids past every id used before; safe to repeat
    Recover(recover::RecoverArgs),
    /// Show or change the source: this outbox's name, which prefixes its deduplication ids
    Source(source::SourceArgs),
    /// Manage the inboxes on direct routes, or a consumer without an inbox
    #[command(arg_required_else_help = false)]
    Consumer(consumer::ConsumerArgs),
}

/// Reads the command line and the environment.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<(Cli, ArgMatches), clap::Error> {
    let args: Vec<_> = args.into_iter().collect();
    let program = Cli::command().mut_subcommand("consumer", |command| grouped(command, &consumer::TASKS));
    let command = recursively(grouped(program, &TASKS), |command| {
        if command.get_after_help().is_some() { command } else { command.after_help(AFTER_HELP) }
    });

    // `--to` takes precedence over the environment variables of the options that it replaces.
    let is_to = |arg: &OsString| arg.to_str().is_some_and(|arg| arg == "--to" || arg.starts_with("--to="));
    let has_to = args.iter().any(is_to);
    let without_replaced = move |arg: Arg| {
        let is_source = arg.get_env().is_some_and(|name| name == QUEUE_VARIABLE);
        if has_to && !is_source && ["queue_url", "route", "webhook"].contains(&arg.get_id().as_str()) {
            arg.env(None::<&'static str>)
        } else {
            arg
        }
    };

    let without_empty =
        move |command: clap::Command| command.mut_args(without_empty_variable).mut_args(without_replaced);

    let reading = recursively(command.clone(), without_empty);
    match reading.try_get_matches_from(&args) {
        // help names every variable, whatever it is set to
        Err(error) if error.kind() == ErrorKind::DisplayHelp => {
            let command = if args.iter().any(|arg| arg == "-h") {
                help::shortened(grouped(command, &help::COMMON))
            } else {
                command
            };
            Err(command.try_get_matches_from(args).err().unwrap_or(error))
        }
        matches => {
            let matches = matches?;
            let mut cli = Cli::from_arg_matches(&matches)?;

            // `dev` prints its own line for everything that a dispatcher logs.
            if matches.subcommand_name() == Some("dev")
                && matches.value_source("log") == Some(ValueSource::DefaultValue)
            {
                "off".clone_into(&mut cli.global.log);
            }
            Ok((cli, matches))
        }
    }
}

/// The program and subcommands as invoked, such as `outbox consumer late`, ignoring usage errors.
pub(crate) fn command_path() -> String {
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let mut path = vec![program.file_name().and_then(|name| name.to_str()).unwrap_or("outbox")];
    let matches = Cli::command().ignore_errors(true).try_get_matches().unwrap_or_default();
    path.extend(std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand()).map(|(name, _)| name));
    path.join(" ")
}

/// Lists the subcommands by task. Clap has one heading for all, so each task is rendered by itself.
fn grouped(command: clap::Command, tasks: &[(&'static str, &[&'static str])]) -> clap::Command {
    let list = |(task, names): (&'static str, &[&'static str])| {
        let about = |name| Some(clap::Command::new(name).about(command.find_subcommand(name)?.get_about()?.clone()));
        let task =
            clap::Command::new("").subcommand_help_heading(task).subcommands(names.iter().copied().filter_map(about));
        let mut task =
            task.disable_help_flag(true).disable_help_subcommand(true).max_term_width(100).help_template("{all-args}");
        format!("{}\n", task.render_help().ansi())
    };
    let tasks: String = tasks.iter().copied().map(list).collect();
    command.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{tasks}Options:\n{{options}}{{after-help}}"
    ))
}

/// Changes a command and its subcommands at every depth.
fn recursively(command: clap::Command, change: impl Fn(clap::Command) -> clap::Command + Copy) -> clap::Command {
    change(command).mut_subcommands(|command| recursively(command, change))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_subcommand_has_one_task() {
        let program = Cli::command();
        let consumers = program.find_subcommand("consumer").unwrap();
        for (parent, tasks) in [(&program, &TASKS[..]), (consumers, &consumer::TASKS[..])] {
            for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
                let own = tasks.iter().filter(|(_, names)| names.contains(&command.get_name()));
                assert_eq!(own.count(), 1, "{}", command.get_name());
            }
        }
    }
}
