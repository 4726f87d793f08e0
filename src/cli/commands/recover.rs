//! `outbox recover`

use clap::Args;
use serde::Serialize;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::display::text::messages;
use crate::operator::recover::{Recovered, Untried};
use crate::{inspect, operator};

/// Details for the audit log.
#[derive(Args, Debug)]
pub(crate) struct RecoverArgs {
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
}

#[derive(Serialize)]
struct Document {
    #[serde(flatten)]
    recovered: Recovered,
    /// Why lost ids may be reused all the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Makes ids jump ahead, and reports where they continue.
pub(crate) async fn execute(args: RecoverArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_to_write().await?;
    let recovered = operator::recover(&store, &args.by.name(), args.reason.as_deref()).await?;
    let warning = inspect::check_ids(&store, recovered.next_id).await.map(|check| check.finding);
    let document = Document { recovered, warning };
    output.write(&document, || text(&document))
}

fn text(Document { recovered, warning }: &Document) -> String {
    let next = match warning {
        None => format!("message ids continue from {}, above every id used before", recovered.next_id),
        Some(warning) => format!("message ids continue from {}\nwarning: {warning}", recovered.next_id),
    };
    let Untried { messages: count, first_id: Some(first), last_id: Some(last) } = recovered.untried else {
        return next;
    };
    format!(
        "{next}\n{} never attempted, with ids from {first} to {last}: if you restored data on a running \
         server and enqueued any of them afterwards, those may be dropped as duplicates; enqueue them again",
        messages(count as u64)
    )
}
