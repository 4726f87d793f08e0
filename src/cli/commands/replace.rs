//! `outbox replace`

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use crate::cli::options::by::By;
use crate::cli::options::target::{Consent, FILTERS, Target, Wait};
use crate::cli::output::Output;
use crate::cli::resolve;
use crate::config::input::payload::{read_headers, read_payload};
use crate::config::input::values::{name, not_blank};
use crate::config::options::database::DatabaseArgs;
use crate::operator::replacement::NewFields;
use crate::operator::resolution::NewContents;
use crate::operator::{Action, CallDecision};
use crate::registry;

/// Which dead messages to send with which changes.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("contents").required(true).multiple(true)))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    target: Target,
    /// File with the new payload, one JSON value unless --text is given; `-` is standard input. The
    /// original is archived
    // Not an argument, because other users of the machine can read those.
    #[arg(long, value_name = "PATH", group = "contents")]
    payload_file: Option<PathBuf>,
    /// File with the complete new headers, a JSON object of strings; `-` is standard input. The
    /// originals are archived. A binary body keeps its header outbox-binary
    #[arg(long, value_name = "PATH", group = "contents")]
    headers_file: Option<PathBuf>,
    /// Remove this header and keep the others; repeatable
    #[arg(long, value_name = "NAME", group = "contents")]
    remove_header: Vec<String>,
    /// Send the payload byte for byte, even if it is not JSON: that of --payload-file, or else the
    /// one that was written
    #[arg(long, group = "contents")]
    text: bool,
    /// Move the message to this aggregate, if that keeps the order. If its aggregate id is invalid,
    /// the messages behind it move too
    #[arg(long, value_name = "ID", value_parser = name, group = "contents", conflicts_with_all = FILTERS)]
    set_aggregate_id: Option<String>,
    /// The new aggregate type, which selects the destination
    #[arg(long, value_name = "NAME", value_parser = name, group = "contents")]
    set_aggregate_type: Option<String>,
    /// The new event type
    #[arg(long, value_name = "NAME", value_parser = name, group = "contents")]
    set_event_type: Option<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    consent: Consent,
    /// If the original may have arrived, as after a timeout: confirm that no consumer and no queue has it
    #[arg(long)]
    not_delivered: bool,
    /// If its call to a provider has succeeded: run only the second step, with the stored result
    #[arg(long, group = "call")]
    keep_result: bool,
    /// If its call to a provider has succeeded: delete the stored result, and call the provider again
    /// unless the idempotency key has expired
    #[arg(long, group = "call")]
    discard_result: bool,
    #[command(flatten)]
    by: By,
    #[command(flatten)]
    wait: Wait,
}

/// Resends dead messages with new contents.
pub(crate) async fn execute(args: ReplaceArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let ReplaceArgs { target, payload_file, headers_file, remove_header, reason, consent, by, wait, .. } = args;
    let fields = NewFields {
        aggregate_type: args.set_aggregate_type.as_deref(),
        aggregate_id: args.set_aggregate_id.as_deref(),
        event_type: args.set_event_type.as_deref(),
        is_text: args.text,
        ..NewFields::default()
    };

    let payload = payload_file.as_deref().map(read_payload).transpose()?;
    let headers = headers_file.as_deref().map(read_headers).transpose()?;
    let contents =
        NewContents { payload: payload.as_deref(), headers: headers.as_deref(), without_headers: &remove_header };

    let by = by.name();
    let action = match Action::replace_fields(contents, fields, &by, &reason) {
        Err(_) if database.is_inbox().await => Action::replace_received(contents, fields, &by, &reason)?,
        action => action?,
    };

    if let Some(name) = fields.aggregate_type
        && registry::lease::lacks_route(&database.open().await?, name).await?
    {
        tracing::warn!(aggregate.type = name, "no running dispatcher has a route for the new aggregate type");
    }

    let action = if args.not_delivered { action.confirming_not_delivered() } else { action };
    let keeps = args.keep_result.then_some(CallDecision::KeepResult);
    let action = consent.of(action, keeps.or(args.discard_result.then_some(CallDecision::DiscardResult)))?;
    resolve::execute(action, target, wait.timeout(), database, output).await
}
