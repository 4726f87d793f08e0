//! `outbox skip`

use clap::Args;

use crate::cli::options::by::By;
use crate::cli::options::target::Target;
use crate::cli::output::Output;
use crate::cli::resolve;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::operator::Action;

/// Which messages are never sent.
#[derive(Args, Debug)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    target: Target,
    /// In an inbox: select done messages without a record of `outbox_apply` instead of gates, such as
    /// those from before the handler called it. Needs a filter, such as --older-than
    #[arg(long, conflicts_with_all = ["id", "cause", "dead", "include_blocked"])]
    unapplied: bool,
    /// Reason, stored with the message and in the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

/// Declares messages done without sending them.
pub(crate) async fn execute(args: SkipArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let SkipArgs { target, unapplied, reason, by } = args;
    if unapplied {
        return resolve::skip_unapplied(target, &by.name(), &reason, database, output).await;
    }
    resolve::execute(Action::skip(&by.name(), &reason), target, None, database, output).await
}
