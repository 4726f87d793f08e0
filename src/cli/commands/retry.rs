//! `outbox retry`

use clap::Args;

use crate::cli::options::by::By;
use crate::cli::options::target::{Consent, Target, Wait};
use crate::cli::output::Output;
use crate::cli::resolve;
use crate::input::values::not_blank;
use crate::operator::Action;
use crate::options::database::DatabaseArgs;

/// Which dead or failing messages to send again.
#[derive(Args, Debug)]
pub(crate) struct RetryArgs {
    #[command(flatten)]
    target: Target,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    by: By,
    #[command(flatten)]
    wait: Wait,
}

/// Makes the messages due.
pub(crate) async fn execute(args: RetryArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let RetryArgs { target, reason, consent, by, wait } = args;
    let by = by.name();
    resolve::execute(consent.of(Action::retry(&by, reason.as_deref())), target, wait.timeout(), database, output).await
}
