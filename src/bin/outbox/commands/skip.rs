//! `outbox skip`

use clap::Args;
use ordered_outbox::operator::Action;

use crate::options::by::By;
use crate::options::database::DatabaseArgs;
use crate::options::target::Target;
use crate::options::values::not_blank;
use crate::output::Output;
use crate::resolve;

/// Which messages are never sent.
#[derive(Args, Debug)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    target: Target,
    /// Reason, stored with the message and in the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

/// Declares messages done without sending them.
pub(crate) async fn execute(args: SkipArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let SkipArgs { target, reason, by } = args;
    resolve::execute(Action::skip(&by.name(), &reason), target, None, database, output).await
}
