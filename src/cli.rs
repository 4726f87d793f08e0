//! The program `outbox`.
//!
//! `args` parses the command line, and `commands` has a module per subcommand. They use `resolve`,
//! `options`, `failure` and `output`. Results go to standard output, everything else to standard error.

use std::process::ExitCode;

use self::args::{Cli, Command};
use self::commands::{
    acknowledge, adopt, audit, blocked, check, consumer, enqueue, erase, gates, history, hold, holds, migrate, moves,
    purge, receive, reconcile, recover, repartition, replace, resend, restore, retry, run, show, skip, source, status,
    unhold, verify,
};
use self::output::Output;

pub(crate) mod args;
mod commands;
mod failure;
mod logging;
mod options;
mod output;
mod progress;
mod resolve;
mod signals;
#[cfg(feature = "opentelemetry")]
mod traces;

/// Runs the program `outbox` with this process's arguments.
#[must_use]
pub fn main() -> ExitCode {
    let cli = match args::parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => return failure::usage(&error, &args::command_path()),
    };
    let (output, log_format) = (Output::new(cli.global.json), cli.global.log_format());
    match start(cli, output) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => failure::report(&error, log_format),
    }
}

fn start(cli: Cli, output: Output) -> anyhow::Result<()> {
    logging::init(&cli.global.log, cli.global.log_format())?;
    // dropped last, and outside of the runtime: it blocks
    #[cfg(feature = "opentelemetry")]
    let _exporting = if matches!(cli.command, Command::Run(_) | Command::Receive(_)) { traces::export() } else { None };
    let runtime = tokio::runtime::Runtime::new()?;
    let result = runtime.block_on(execute(cli, output));
    // Do not wait for tasks that outlived the dispatcher's grace period.
    runtime.shutdown_background();
    result
}

async fn execute(cli: Cli, output: Output) -> anyhow::Result<()> {
    let database = &cli.global.database;
    signals::end_process_1()?;
    match cli.command {
        #[cfg(feature = "console")]
        Command::Dev(args) => Box::pin(commands::dev::execute(args, database, output)).await,
        Command::Migrate(args) => migrate::execute(args, database, output).await,
        Command::Adopt(args) => Box::pin(adopt::execute(args, database, output)).await,
        Command::Check(args) => check::execute(args, database, output).await,
        Command::Run(args) => Box::pin(run::execute(args, None, database, output)).await,
        Command::Receive(args) => Box::pin(receive::execute(args, database, output)).await,
        Command::Enqueue(args) => enqueue::execute(args, database, output).await,
        Command::Status => status::execute(database, output).await,
        #[cfg(feature = "console")]
        Command::Console(args) => commands::console::execute(args, database, output).await,
        Command::Blocked(args) => blocked::execute(args, database, output).await,
        Command::Gates(args) => gates::execute(args, database, output).await,
        Command::Show(args) => show::execute(args, database, output).await,
        Command::History(args) => history::execute(args, database, output).await,
        Command::Retry(args) => retry::execute(args, database, output).await,
        Command::Replace(args) => replace::execute(args, database, output).await,
        Command::Skip(args) => skip::execute(args, database, output).await,
        Command::Hold(args) => hold::execute(args, database, output).await,
        Command::Unhold(args) => unhold::execute(args, database, output).await,
        Command::Holds(args) => holds::execute(args, database, output).await,
        Command::Audit(args) => audit::execute(args, database, output).await,
        Command::Verify(args) => verify::execute(args, database, output).await,
        Command::Reconcile(args) => Box::pin(reconcile::execute(args, database, output)).await,
        Command::Resend(args) => Box::pin(resend::execute(args, database, output)).await,
        Command::Acknowledge(args) => acknowledge::execute(args, database, output).await,
        Command::Restore(args) => Box::pin(restore::execute(args, database, output)).await,
        Command::Move(args) => Box::pin(moves::execute(args, database, output)).await,
        Command::Repartition(args) => repartition::execute(args, database, output).await,
        Command::Purge(args) => purge::execute(args, database, output).await,
        Command::Erase(args) => erase::execute(args, database, output).await,
        Command::Source(args) => source::execute(args, database, output).await,
        Command::Recover(args) => recover::execute(args, database, output).await,
        Command::Consumer(args) => consumer::execute(args, database, output).await,
    }
}
