//! `outbox replace`

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use ordered_outbox::operator::Action;
use ordered_outbox::store::NewContents;

use crate::options::by::By;
use crate::options::database::DatabaseArgs;
use crate::options::payload::{read_headers, read_payload};
use crate::options::target::Target;
use crate::options::values::not_blank;
use crate::options::wait::Wait;
use crate::output::Output;
use crate::resolve;

/// Which dead messages to send with another payload, or other headers.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("contents").required(true).multiple(true)))]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    target: Target,
    /// File with the new payload, one JSON value; `-` is standard input. The original is archived
    // Not an argument, because other users of the machine can read those.
    #[arg(long, value_name = "PATH", group = "contents")]
    payload_file: Option<PathBuf>,
    /// File with the complete new headers, a JSON object of strings; `-` is standard input. The
    /// originals are archived
    #[arg(long, value_name = "PATH", group = "contents")]
    headers_file: Option<PathBuf>,
    /// Remove this header and keep the others; repeatable
    #[arg(long, value_name = "NAME", group = "contents", conflicts_with = "headers_file")]
    remove_header: Vec<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
    #[command(flatten)]
    wait: Wait,
}

/// Resends dead messages with new contents.
pub(crate) async fn execute(args: ReplaceArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let ReplaceArgs { target, payload_file, headers_file, remove_header, reason, by, wait } = args;
    let payload = payload_file.as_deref().map(read_payload).transpose()?;
    let headers = headers_file.as_deref().map(read_headers).transpose()?;
    let contents =
        NewContents { payload: payload.as_deref(), headers: headers.as_deref(), without_headers: &remove_header };
    resolve::execute(Action::replace(contents, &by.name(), &reason)?, target, wait.timeout(), database, output).await
}
