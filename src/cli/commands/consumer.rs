//! `outbox consumer`: an outbox's record of its consumers, and the database of a consumer without an inbox.

use clap::{Args, Subcommand};

use crate::cli::output::Output;
use crate::consumers::changes::ALL_TYPES;
use crate::display;
use crate::display::text::one_line;
use crate::input::values::name;
use crate::options::database::DatabaseArgs;
use crate::store::Store;
use crate::system::System;
use crate::without_inbox;
use crate::without_inbox::Resolution;

mod add;
mod assign;
mod audit;
mod erase;
mod late;
mod list;
mod remove;
mod rename;
mod resolve;
mod retention;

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
    WithoutInbox(WithoutInbox),
}

/// The commands for a consumer's database, which needs no outbox.
#[derive(Debug, Subcommand)]
enum WithoutInbox {
    /// List out-of-order messages (late, or unknown if possibly duplicates) not yet applied or
    /// dismissed; exits with 1 if there are any
    Late(late::LateArgs),
    /// Let the consumer apply late messages, out of order
    Admit {
        #[command(flatten)]
        args: resolve::ResolveArgs,
        /// Also admit unknown messages, which may have been applied already
        #[arg(long)]
        allow_unknown: bool,
    },
    /// Never apply these late messages, and delete their stored copies
    Dismiss(resolve::ResolveArgs),
    /// Dismiss all late messages of one aggregate, to erase their stored copies
    Erase(erase::EraseArgs),
    /// Assign the highest applied ids that `outbox_consume` and `is_new` stored to a consumer and a source
    /// (a producing outbox)
    Assign(assign::AssignArgs),
    /// Show or set how long the ids of applied messages are kept
    Retention(retention::RetentionArgs),
    /// Show the audit log of operator actions
    Audit(audit::AuditArgs),
}

pub(crate) async fn execute(args: ConsumerArgs, system: &System, output: Output) -> anyhow::Result<()> {
    match args.command {
        Command::List => list::execute(system, output).await,
        Command::Add(args) => add::execute(args, system, output).await,
        Command::Remove(args) => remove::execute(args, system, output).await,
        Command::Rename(args) => rename::execute(args, system, output).await,
        Command::WithoutInbox(command) => {
            let part = system.one_part()?;
            system.on(part, without_inbox(command, &part.database, output)).await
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

/// Runs the subcommand, if the consumer's tables exist.
async fn without_inbox(command: WithoutInbox, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_unchecked().await?;

    if !without_inbox::has_consumer_schema(&store).await? {
        let marks = without_inbox::marks(&store).await?;
        let remedy = match marks.others.first() {
            Some(other) if !marks.are_here => format!("use --schema={other:?}"),
            _ => "connect to the consumer's database, and run `outbox migrate --consumer` there".to_owned(),
        };
        anyhow::bail!(
            "the consumer tables are missing or outdated in this schema of database {}: {remedy}",
            marks.database
        );
    }

    warn_of_drift(&store).await?;

    match command {
        WithoutInbox::Late(args) => late::execute(args, &store, output).await,
        WithoutInbox::Admit { args, allow_unknown } => {
            let resolution = if allow_unknown { Resolution::AdmitUnknown } else { Resolution::Admit };
            resolve::execute(args, resolution, &store, output).await
        }
        WithoutInbox::Dismiss(args) => resolve::execute(args, Resolution::Dismiss, &store, output).await,
        WithoutInbox::Erase(args) => erase::execute(args, &store, output).await,
        WithoutInbox::Assign(args) => assign::execute(args, &store, output).await,
        WithoutInbox::Retention(args) => retention::execute(args, &store, output).await,
        WithoutInbox::Audit(args) => audit::execute(args, &store, output).await,
    }
}

/// `outbox check` needs an outbox, which a consumer's database may not have.
pub(super) async fn warn_of_drift(store: &Store) -> anyhow::Result<()> {
    for check in without_inbox::consumer_drift(store).await? {
        tracing::warn!(check = check.name, "{}", one_line(&check.finding));
    }
    Ok(())
}
