//! The program `outbox`.
//!
//! `args` parses the command line, and `config` reads it and `outbox.toml` into a `System`. `commands`
//! has a module per subcommand. They use `resolve`, `options`, `failure` and `output`.
//! Results go to standard output, everything else to standard error.

use std::process::ExitCode;

use clap::ArgMatches;

use self::args::Cli;
use self::output::Output;
use crate::model::user_text;

pub(crate) mod args;
mod commands;
mod config;
mod execute;
mod failure;
mod help;
mod logging;
mod options;
mod output;
mod progress;
mod resolve;
mod roles;
mod signals;
mod system;
#[cfg(feature = "opentelemetry")]
mod traces;
mod unordered;

/// Runs the program `outbox` with this process's arguments.
pub fn main() -> ExitCode {
    let (cli, matches) = match args::parse(std::env::args_os()) {
        Ok(parsed) => parsed,
        Err(error) => return failure::usage(&error, &args::command_path()),
    };
    failure::use_format(cli.global.log_format());
    failure::explain_denials(roles::requirement(&cli.command));
    note_user_texts(&cli.command);
    let output = Output::new(cli.global.json);
    match start(cli, &matches, output) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => failure::report(&error).into(),
    }
}

/// Has the output leave the users' texts as they are: the arguments, and the names that the command will read.
fn note_user_texts(command: &args::Command) {
    for argument in std::env::args_os() {
        let argument = argument.to_string_lossy();
        let option = argument.strip_prefix("--").and_then(|option| option.split_once('='));
        user_text::note(option.map_or(&*argument, |(_, value)| value));
    }
    if !matches!(command, args::Command::Run(_) | args::Command::Receive(_)) {
        user_text::watch_rows();
    }
}

fn start(cli: Cli, matches: &ArgMatches, output: Output) -> anyhow::Result<()> {
    logging::init(&cli.global.log, cli.global.log_format())?;
    // dropped last, and outside of the runtime: it blocks
    #[cfg(feature = "opentelemetry")]
    let _exporting =
        if matches!(cli.command, args::Command::Run(_) | args::Command::Receive(_)) { traces::export() } else { None };
    let runtime = tokio::runtime::Runtime::new()?;
    let result = runtime.block_on(async {
        signals::end_process_1()?;
        let system = config::system(&cli, matches)?;
        Box::pin(execute::execute(cli.command, &system, output)).await
    });
    // Do not wait for tasks that outlived the dispatcher's grace period.
    runtime.shutdown_background();
    result
}
