//! `outbox purge`

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;

use crate::cli::output::Output;
use crate::cli::progress;
use crate::config::input::values::Span;
use crate::config::options::database::DatabaseArgs;
use crate::dispatcher;
use crate::display::retention::kept_for_schedules;
use crate::display::text::{messages, one_line};
use crate::inspect::behind::{self, Kept};
use crate::repair::reconcile::retention::{self, KeptForSchedule, Needed};

/// What to delete.
#[derive(Args, Debug)]
pub(crate) struct PurgeArgs {
    /// Delete messages sent or skipped longer ago than this, for example 12h or 7d
    #[arg(long, value_name = "DURATION", value_parser = Span::any, allow_hyphen_values = true)]
    older_than: Span,
    /// Messages to delete per transaction, 1 to 100000
    #[arg(long, value_name = "MESSAGES", default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000))]
    batch_size: u32,
    /// Also delete messages that a schedule lists as missing or has yet to compare
    #[arg(long)]
    include_missing: bool,
}

#[derive(Serialize)]
struct Document {
    purged: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_owed: Option<Kept>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept_for_schedules: Vec<KeptForSchedule>,
}

/// Deletes done messages, batch by batch.
pub(crate) async fn execute(args: PurgeArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_to_write().await?;
    let done_for = args.older_than.0;

    let progress = progress::counter("purged");
    let (mut purged, mut from) = (0, None);
    loop {
        let batch = if args.include_missing {
            dispatcher::purge_except(&store, from, args.batch_size, done_for, &Needed::default()).await
        } else {
            dispatcher::purge(&store, from, args.batch_size, done_for).await
        };
        let batch = batch
            .with_context(|| format!("purged {} before it failed, run it again for the rest", messages(purged)))?;
        purged += batch.rows;
        progress.set_position(purged);
        if batch.ended {
            break;
        }
        from = Some(batch.reached);
    }
    progress.finish_and_clear();

    let uncounted = || format!("purged {}, but could not count those that it kept", messages(purged));
    let kept_owed = behind::kept(&store, done_for).await.with_context(uncounted)?;
    let kept_for_schedules =
        if args.include_missing { Vec::new() } else { retention::kept(&store).await.with_context(uncounted)? };
    let document = Document { purged, kept_owed, kept_for_schedules };
    output.write(&document, || text(&document))
}

fn text(document: &Document) -> String {
    let mut lines = vec![format!("purged {}", messages(document.purged))];
    lines.extend(document.kept_owed.as_ref().map(owed_text));
    lines.extend(kept_for_schedules(&document.kept_for_schedules));
    lines.join("\n")
}

fn owed_text(kept: &Kept) -> String {
    let at_least = if kept.is_capped { "at least " } else { "" };
    let count = messages(kept.messages);
    let inboxes = kept.inboxes.iter().map(|inbox| one_line(inbox)).collect::<Vec<_>>().join(", ");
    format!("kept {at_least}{count}, still owed to {inboxes}: see `outbox status`")
}
