//! `outbox retry`

use std::path::PathBuf;

use clap::Args;

use crate::cli::options::by::By;
use crate::cli::options::target::{Consent, FILTERS, Target, Wait};
use crate::cli::output::Output;
use crate::cli::resolve;
use crate::config::input::payload::read_result;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::operator::{Action, CallDecision};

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
    /// With an ID: file with the result of a call that the provider has executed, as the JSON of the
    /// call's return value; `-` is standard input. Only the second step then runs
    #[arg(long, value_name = "PATH", requires = "reason", group = "call", conflicts_with_all = FILTERS)]
    result_file: Option<PathBuf>,
    #[command(flatten)]
    by: By,
    #[command(flatten)]
    wait: Wait,
}

/// Makes the messages due.
pub(crate) async fn execute(args: RetryArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let RetryArgs { target, reason, consent, result_file, by, wait } = args;
    let result = result_file.as_deref().map(read_result).transpose()?;

    let by = by.name();
    let action =
        consent.of(Action::retry(&by, reason.as_deref()), result.as_deref().map(CallDecision::SupplyResult))?;
    resolve::execute(action, target, wait.timeout(), database, output).await
}
