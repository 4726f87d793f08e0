//! `outbox consumer late`

use chrono::SecondsFormat;
use clap::Args;
use serde_json::json;

use crate::cli::output::Output;
use crate::display::text::{self, one_line};
use crate::store::Store;
use crate::without_inbox;
use crate::without_inbox::LateMessage;

#[derive(Args, Debug)]
pub(crate) struct LateArgs {
    /// List the entries after this one
    #[arg(long, value_name = "ENTRY", value_parser = clap::value_parser!(i64).range(1..))]
    after: Option<i64>,
    /// Maximum entries to list, 1 to 10000
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
}

/// Prints a page of entries; fails unless it is empty.
pub(super) async fn execute(args: LateArgs, store: &Store, output: Output) -> anyhow::Result<()> {
    let mut late = without_inbox::late_messages(store, args.after, args.limit + 1).await?;
    let has_more = late.len() > args.limit as usize;
    late.truncate(args.limit as usize);
    let next_after = late.last().map(|message| message.entry).filter(|_| has_more);
    output.write(&json!({ "late": late, "next_after": next_after }), || text(&late, next_after))?;
    if late.iter().any(|message| message.state == "open") {
        anyhow::bail!("messages were not applied: resolve each entry with `outbox consumer admit` or `dismiss`");
    }
    anyhow::ensure!(
        late.is_empty(),
        "admitted messages are not applied yet: check that the consumer polls outbox_admitted"
    );
    Ok(())
}

fn text(late: &[LateMessage], next_after: Option<i64>) -> String {
    if late.is_empty() {
        return "no late messages".to_owned();
    }
    let optional = |name: Option<&str>| one_line(name.unwrap_or("-"));
    let rows = late.iter().map(|message| {
        [
            message.entry.to_string(),
            message.state.clone(),
            format!("{} ({})", message.result, message.cause),
            optional(message.consumer.as_deref()),
            optional(message.source.as_deref()),
            optional(message.aggregate_type.as_deref()),
            one_line(&message.aggregate_id),
            message.id.to_string(),
            message.received_at.to_rfc3339_opts(SecondsFormat::Secs, true),
        ]
    });
    let header = ["entry", "state", "result", "consumer", "source", "type", "aggregate", "message", "received"];
    text::table(header, rows) + &next_after.map_or_default(|after| format!("\n\nmore: --after {after}"))
}
