//! `outbox consumer retention`

use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::{Span, not_blank};
use crate::store::Store;
use crate::without_inbox;

#[derive(Args, Debug)]
pub(crate) struct RetentionArgs {
    /// The new retention for all consumers of this schema, for example `14d`
    #[arg(value_parser = Span::positive, requires = "reason")]
    duration: Option<Span>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, requires = "duration")]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
}

pub(super) async fn execute(args: RetentionArgs, store: &Store, output: Output) -> anyhow::Result<()> {
    if let Some((Span(duration), reason)) = args.duration.zip(args.reason) {
        without_inbox::set_consumer_retention(store, duration, &args.by.name(), &reason).await?;
    }
    let retention = without_inbox::consumer_retention(store).await?;
    output.write(&json!({ "retention_seconds": retention.as_secs() }), || {
        format!("the ids of applied messages are kept for {}", Span(retention))
    })
}
