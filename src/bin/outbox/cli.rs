//! The command line: subcommands, and what they share.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::commands::{
    adopt, audit, check, consumer, enqueue, gates, history, hold, holds, migrate, purge, recover, replace, retry, run,
    show, skip, source, unhold, verify,
};
use crate::options::database::DatabaseArgs;
use crate::options::values::bare;
use crate::output::log_format::LogFormat;

/// Below the help of every subcommand.
const AFTER_HELP: &str = "\
Database: set DATABASE_URL=postgres://user:password@host:5432/database, or name a file that holds it; it is never an \
argument, because every user of the machine can read those.

Exit codes: 0 done; 1 failed or refused; 2 bad usage: the command line or the environment has to change.";

/// Ordered per-aggregate transactional outbox: PostgreSQL to Amazon SQS FIFO
#[derive(Debug, Parser)]
#[command(name = "outbox", version, max_term_width = 100, arg_required_else_help = false)]
pub(crate) struct Cli {
    /// What every subcommand takes.
    #[command(flatten)]
    pub(crate) global: Global,
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// What every subcommand takes.
#[derive(Args, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Write one JSON document to standard output; errors and logs are JSON lines on standard error
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// What to log, for example `debug` or `info,ordered_outbox=debug`
    #[arg(long, global = true, env = "OUTBOX_LOG", hide_env_values = true, value_name = "FILTER")]
    #[arg(default_value = "info")]
    pub(crate) log: String,
    /// How logs and errors are written; by default `json` with --json, otherwise `human`
    #[arg(
        long,
        global = true,
        env = "OUTBOX_LOG_FORMAT",
        hide_env_values = true,
        value_name = "FORMAT",
        ignore_case = true
    )]
    pub(crate) log_format: Option<LogFormat>,
    /// Where the database is.
    #[command(flatten)]
    pub(crate) database: DatabaseArgs,
}

impl Global {
    /// As asked for; otherwise as results are written.
    pub(crate) fn log_format(&self) -> LogFormat {
        let by_default = if self.json { LogFormat::Json } else { LogFormat::Human };
        self.log_format.unwrap_or(by_default)
    }
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create or upgrade the schema, and repair schema drift; safe to repeat
    Migrate(migrate::MigrateArgs),
    /// Take over an outbox table that your service has: producers stay as they are
    Adopt(adopt::AdoptArgs),
    /// Check settings, database and queues, and report every problem with its remedy; sends nothing
    Check(check::CheckArgs),
    /// Dispatch messages to SQS FIFO queues until SIGTERM or SIGINT
    Run(run::RunArgs),
    /// Write messages into the outbox
    Enqueue(enqueue::EnqueueArgs),
    /// Show how much waits, and what blocks it
    Status,
    /// List the gates: dead heads, why they died, and how much waits behind each
    Gates(gates::GatesArgs),
    /// Show one message, its history, and what it waits behind
    Show(show::ShowArgs),
    /// List the messages of an aggregate in order, and what became of each
    History(history::HistoryArgs),
    /// Send dead messages again, their attempts afresh: one, or all that filters match
    Retry(retry::RetryArgs),
    /// Send a dead message with another payload or other headers, and keep those it had
    Replace(replace::ReplaceArgs),
    /// Never send a message that is dead or blocked, and let its aggregate continue
    Skip(skip::SkipArgs),
    /// Pause an aggregate, an aggregate type or a queue: nothing of it is claimed
    Hold(hold::HoldArgs),
    /// End a hold
    Unhold(unhold::UnholdArgs),
    /// List what is held, by whom and why
    Holds(holds::HoldsArgs),
    /// List what people answered: who did what, when and why
    Audit(audit::AuditArgs),
    /// Prove from the record that order was kept, and find what is stuck; changes nothing
    Verify(verify::VerifyArgs),
    /// Delete messages that have been done for long enough
    Purge(purge::PurgeArgs),
    /// After a restore: make message ids jump ahead of all that were ever used; safe to repeat
    Recover(recover::RecoverArgs),
    /// Show the identity of this outbox, or give a copy of the database its own
    Source(source::SourceArgs),
    /// In a consumer's database: list, admit or dismiss late messages, and assign legacy marks
    #[command(arg_required_else_help = false)]
    Consumer(consumer::ConsumerArgs),
}

/// Reads the command line and the environment.
pub(crate) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let args: Vec<_> = args.into_iter().collect();
    let command = recursively(Cli::command(), |command| command.after_help(AFTER_HELP));
    // an option goes before a variable, also before that of another option which it takes the place of
    let is_to = |arg: &OsString| arg.to_str().is_some_and(|arg| arg == "--to" || arg.starts_with("--to="));
    let has_to = args.iter().any(is_to);
    let without_replaced = move |arg: Arg| {
        if has_to && ["queue_url", "route"].contains(&arg.get_id().as_str()) {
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
            Err(command.try_get_matches_from(args).err().unwrap_or(error))
        }
        matches => Cli::from_arg_matches(&matches?),
    }
}

/// Changes a command and its subcommands at every depth.
fn recursively(command: clap::Command, change: impl Fn(clap::Command) -> clap::Command + Copy) -> clap::Command {
    change(command).mut_subcommands(|command| recursively(command, change))
}

/// A variable that is set to nothing is how a compose file says "not set".
fn without_empty_variable(arg: Arg) -> Arg {
    let value = arg.get_env().and_then(std::env::var_os);
    let is_empty = value.is_some_and(|value| value.to_str().is_some_and(|value| bare(value).is_empty()));
    if is_empty { arg.env(None::<&'static str>) } else { arg }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
