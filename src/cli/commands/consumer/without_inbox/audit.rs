//! `outbox consumer audit`

use chrono::SecondsFormat;
use clap::Args;
use serde_json::json;

use crate::cli::output::Output;
use crate::display::text::{self, one_line};
use crate::store::Store;
use crate::without_inbox;
use crate::without_inbox::AuditRecord;

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// List the actions before this one
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(1..))]
    before: Option<i64>,
    /// Maximum actions to list, 1 to 10000
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
}

/// Prints a page of actions, newest first.
pub(super) async fn execute(args: AuditArgs, store: &Store, output: Output) -> anyhow::Result<()> {
    let mut actions = without_inbox::consumer_audit(store, args.before, args.limit + 1).await?;
    let has_more = actions.len() > args.limit as usize;
    actions.truncate(args.limit as usize);
    let next_before = actions.last().map(|action| action.id).filter(|_| has_more);
    output.write_verbatim(&json!({ "actions": actions, "next_before": next_before }), || text(&actions, next_before))
}

fn text(actions: &[AuditRecord], next_before: Option<i64>) -> String {
    if actions.is_empty() {
        return "no audit entries".to_owned();
    }
    let rows = actions.iter().map(|record| {
        let (id, at) = (record.id.to_string(), record.acted_at.to_rfc3339_opts(SecondsFormat::Secs, true));
        [&id, &at, &record.acted_by, &record.role, &record.action, &record.subject, &record.reason]
            .map(|text| one_line(text))
    });
    text::table(["id", "at", "by", "role", "action", "subject", "reason"], rows)
        + &next_before.map_or_default(|before| format!("\n\nmore: --before {before}"))
}
