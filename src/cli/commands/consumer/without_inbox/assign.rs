//! `outbox consumer assign`

use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::{name, not_blank};
use crate::display::text::one_line;
use crate::store::Store;
use crate::without_inbox;
use crate::without_inbox::Assignment;

#[derive(Args, Debug)]
pub(crate) struct AssignArgs {
    /// The name that the consumer passes to `outbox_deduplicate`
    #[arg(value_parser = not_blank)]
    consumer: String,
    /// The producer's source: a deduplication id without its last hyphen and number
    #[arg(long, value_name = "NAME", value_parser = name, required_unless_present = "none")]
    source: Option<String>,
    /// Assign no high-water marks: the consumer is new, or with --source, that source is new to it
    #[arg(long)]
    none: bool,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

pub(super) async fn execute(args: AssignArgs, store: &Store, output: Output) -> anyhow::Result<()> {
    let AssignArgs { consumer, source, none, reason, by } = args;
    let (assignment, effect) = match source.as_deref() {
        Some(source) if none => {
            (Assignment::NotSource(source), format!("ignores the legacy marks for source {source}"))
        }
        Some(source) => (Assignment::Source(source), format!("shares the legacy marks for source {source}")),
        None => (Assignment::Nothing, "ignores the legacy marks, except for sources assigned to it".to_owned()),
    };
    without_inbox::assign_marks(store, &consumer, assignment, &by.name(), &reason).await?;
    let document = json!({ "consumer": consumer, "source": source, "has_marks": !none });
    output.write(&document, || one_line(&format!("{consumer} {effect}")))
}
