//! `outbox consumer`: an outbox's record of its consumers, and the database of a consumer without an inbox.

use clap::{Args, Subcommand};

use crate::cli::output::Output;
use crate::config::input::values::name;
use crate::config::system::System;
use crate::display;
use crate::registry::consumers::changes::ALL_TYPES;

mod add;
mod list;
mod remove;
mod rename;
pub(super) mod without_inbox;

/// The subcommands by feature, as the help lists them.
pub(crate) const TASKS: [(&str, &[&str]); 2] = [
    ("Inboxes on direct routes", &["list", "add", "remove", "rename"]),
    ("A consumer without an inbox", &["late", "admit", "dismiss", "erase", "assign", "retention", "audit"]),
];

const AFTER_HELP: &str = "\
Database: the commands for direct routes work on the producer's outbox. The others work on the consumer's database.";

/// For a command of direct routes that was run on the consumer's side.
const ON_AN_INBOX: &str =
    "this is an inbox, and only its producers know what it is owed: run this command on the outbox that sends to it";

/// What to do about a consumer.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct ConsumerArgs {
    #[command(subcommand)]
    command: Command,
}

impl ConsumerArgs {
    pub(crate) const fn changes_a_route(&self) -> bool {
        matches!(self.command, Command::Add(_) | Command::Remove(_) | Command::Rename(_))
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the inboxes, the aggregate types that each takes, and what it is owed
    List,
    /// Let an inbox take messages, also past ones; run it before you deploy the new route
    Add(add::AddArgs),
    /// Forget an inbox and what it is owed; run it after you have deployed a route without it
    Remove(remove::RemoveArgs),
    /// Keep an inbox's record under a new name; run it before you deploy the new route
    Rename(rename::RenameArgs),
    #[command(flatten)]
    WithoutInbox(without_inbox::WithoutInbox),
}

pub(crate) async fn execute(args: ConsumerArgs, system: &System, output: Output) -> anyhow::Result<()> {
    match args.command {
        Command::List => list::execute(system, output).await,
        Command::Add(args) => add::execute(args, system, output).await,
        Command::Remove(args) => remove::execute(args, system, output).await,
        Command::Rename(args) => rename::execute(args, system, output).await,
        Command::WithoutInbox(command) => {
            let part = system.one_part()?;
            system.on(part, without_inbox::execute(command, &part.database, output)).await
        }
    }
}

/// Reads `--aggregate-type`.
fn aggregate_type(text: &str) -> Result<String, String> {
    name(text).map(|name| if name == display::consumers::ALL_TYPES { ALL_TYPES.to_owned() } else { name })
}

fn listed_types(names: &[String]) -> String {
    display::consumers::types(names.iter().map(|name| Some(name.as_str()).filter(|name| *name != ALL_TYPES)))
}
