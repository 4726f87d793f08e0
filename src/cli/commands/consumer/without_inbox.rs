//! The subcommands of `outbox consumer` for the database of a consumer without an inbox.

use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::display::text::one_line;
use crate::model::shell::shell_word;
use crate::store::Store;
use crate::without_inbox;
use crate::without_inbox::Resolution;
use clap::Subcommand;

mod assign;
mod audit;
mod erase;
mod late;
mod resolve;
mod retention;

/// The commands for a consumer's database, which needs no outbox.
#[derive(Debug, Subcommand)]
pub(super) enum WithoutInbox {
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

/// Runs the subcommand, if the consumer's tables exist.
pub(super) async fn execute(command: WithoutInbox, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_unchecked().await?;

    if !without_inbox::has_consumer_schema(&store).await? {
        let marks = without_inbox::marks(&store).await?;
        let remedy = match marks.others.first() {
            Some(other) if !marks.are_here => format!("use --schema={}", shell_word(other)),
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
pub(in crate::cli::commands) async fn warn_of_drift(store: &Store) -> anyhow::Result<()> {
    for check in without_inbox::consumer_drift(store).await? {
        tracing::warn!(check = check.name, "{}", one_line(&check.finding));
    }
    Ok(())
}
