//! `outbox holds`

use clap::Args;
use serde::Serialize;

use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::display::text::{self, age, exact_name, one_line};
use crate::operator;
use crate::operator::hold::Hold;

/// Rows read at a time.
const PAGE: u32 = 1_000;

/// How many to list.
#[derive(Args, Clone, Debug)]
pub(crate) struct HoldsArgs {
    /// Maximum holds to list, 1 to 10000
    #[arg(long, value_name = "HOLDS", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
}

#[derive(Serialize)]
struct Document {
    holds: Vec<Hold>,
    /// Whether there are more than these.
    more: bool,
}

/// Prints what is held.
pub(crate) async fn execute(args: HoldsArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open().await?;
    let wanted = args.limit as usize;
    let mut holds: Vec<Hold> = Vec::new();
    loop {
        let after = holds.last().map(|hold| (hold.kind, hold.name.as_str()));
        let page = operator::holds(&store, after, PAGE).await?;
        let is_last = page.len() < PAGE as usize;
        holds.extend(page);
        if is_last || holds.len() > wanted {
            break;
        }
    }
    let more = holds.len() > wanted;
    holds.truncate(wanted);
    let document = Document { holds, more };
    output.write(&document, || text(&document, args.limit))
}

fn text(document: &Document, limit: u32) -> String {
    if document.holds.is_empty() {
        return "nothing is held".to_owned();
    }
    let rows = document.holds.iter().map(|hold| {
        [
            hold.kind.to_string(),
            exact_name(&hold.name),
            hold.waiting.map_or_else(|| "-".to_owned(), |waiting| waiting.to_string()),
            age(hold.age_seconds),
            one_line(&hold.held_by),
            one_line(&hold.reason),
        ]
    });
    let table = text::table(["kind", "name", "waiting", "age", "by", "reason"], rows);
    let next = if document.more {
        format!("more than {limit}: outbox holds --limit N")
    } else {
        "release one with `outbox unhold AGGREGATE`, `--aggregate-type TYPE` or `--destination NAME`".to_owned()
    };
    format!("{table}\n\n{next}")
}
