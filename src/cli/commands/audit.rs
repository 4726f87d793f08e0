//! `outbox audit`

use clap::Args;
use serde::Serialize;

use crate::cli::output::Output;
use crate::cli::unordered;
use crate::config::input::message_ref::MessageRef;
use crate::config::input::name::Name;
use crate::config::options::database::DatabaseArgs;
use crate::display::consumers::change;
use crate::display::text::{self, one_line};
use crate::inspect;
use crate::inspect::audit::{Answered, AuditFilter};

/// Which audit entries to list.
#[derive(Args, Clone, Debug)]
pub(crate) struct AuditArgs {
    /// Only entries for this message
    #[arg(long, value_name = "ID", value_parser = MessageRef::parse, allow_negative_numbers = true)]
    message: Option<MessageRef>,
    /// Only entries for this aggregate and its ordered messages
    #[arg(long, value_name = "ID", value_parser = Name::parse, conflicts_with = "message")]
    aggregate: Option<Name>,
    /// List entries before this entry id
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(1..))]
    before: Option<i64>,
    /// Maximum entries to list, 1 to 10000
    #[arg(long, value_name = "ENTRIES", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
}

/// A page of audit entries, newest first.
#[derive(Serialize)]
struct Page {
    answers: Vec<Answered>,
    /// Where the next page begins; `None` on the last one.
    next_before: Option<i64>,
}

/// Prints a page of the audit log.
pub(crate) async fn execute(args: AuditArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open().await?;
    let message = match &args.message {
        Some(message) => Some(message.resolve(&store).await?),
        None => None,
    };
    let aggregate = match &args.aggregate {
        Some(aggregate) => Some(aggregate.resolve_audited(&store).await?),
        None => None,
    };
    if let Some(aggregate) = &aggregate {
        let newest = inspect::lookup::unordered(&store, aggregate, 1).await?;
        unordered::warn_of(&newest.into_iter().map(|row| row.aggregate_id).collect::<Vec<_>>());
    }
    let filter = AuditFilter { before: args.before, message, aggregate: aggregate.as_deref() };
    // one more than asked for shows whether there is a next page
    let mut answers = inspect::audit(&store, filter, args.limit + 1).await?;
    let more = answers.len() > args.limit as usize;
    answers.truncate(args.limit as usize);
    let next_before = answers.last().map(|answer| answer.id).filter(|_| more);
    let page = Page { answers, next_before };
    output.write_verbatim(&page, || text(&page))
}

fn name(answer: &Answered) -> String {
    let name = one_line(&answer.name);
    change(answer).map_or_else(|| name.clone(), |change| format!("{name} ({change})"))
}

fn text(page: &Page) -> String {
    if page.answers.is_empty() {
        return "no audit entries".to_owned();
    }
    let rows = page.answers.iter().map(|answer| {
        [
            answer.id.to_string(),
            answer.answered_at.to_rfc3339_opts(chrono::SecondsFormat::Secs, true),
            one_line(&answer.answered_by),
            answer.action.clone(),
            answer.kind.replace('_', " "),
            name(answer),
            one_line(answer.aggregate_id.as_deref().unwrap_or("-")),
            one_line(answer.reason.as_deref().unwrap_or("-")),
        ]
    });
    let table = text::table(["id", "at", "by", "action", "kind", "name", "aggregate", "reason"], rows);
    match page.next_before {
        Some(before) => format!("{table}\n\nmore: --before {before}"),
        None => table,
    }
}
