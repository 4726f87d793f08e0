//! `outbox stop-waiting --taken-over-queue`

use anyhow::ensure;
use serde::Serialize;

use super::StopWaitingArgs;
use crate::cli::output::Output;
use crate::cli::resolve::confirm;
use crate::display::gates::aggregates;
use crate::display::text::one_line;
use crate::inbox::takeover::{self, FirstReads};
use crate::inspect::waits::Missing;
use crate::operator::stop_waiting::awaited;
use crate::store::Store;

/// The result as `--json` prints it.
#[derive(Serialize)]
struct Report<'a> {
    taken_over_queue: &'a str,
    /// The aggregates that waited, or with `dry_run` wait, for a message from before the first read.
    aggregates: usize,
    dry_run: bool,
}

/// Declares the queue as taken over. Fails if the inbox has never read it.
pub(super) async fn execute(store: &Store, queue: &str, args: StopWaitingArgs, output: Output) -> anyhow::Result<()> {
    let name = one_line(queue);
    let read_queues = FirstReads::read(store).await?.times;
    ensure!(
        read_queues.contains_key(queue),
        "this inbox has never read {name}, only [{}]: check the name, or declare a future queue with the option \
         --taken-over-queue of the command migrate",
        one_line(&Vec::from_iter(read_queues.keys().map(String::as_str)).join(", "))
    );

    let is_unread = |message: &Missing| message.unread_queue.as_deref() == Some(queue) && !message.is_from_run;
    let mut count = awaited(store, None).await?.iter().filter(|wait| wait.missing.iter().any(is_unread)).count();

    if !args.dry_run {
        if !args.yes {
            let question = format!(
                "this declares that an earlier consumer has handled all that was sent to {name} before the inbox first \
                 read it. Later messages are then applied without those, at once for {}, and no comparison looks for \
                 them any more. This cannot be undone",
                aggregates(count)
            );
            confirm(&question, count, "changed")?;
        }
        let reason = args.reason.as_deref().unwrap_or_default();
        count = takeover::declare(store, queue, Some(&args.by.name()), reason).await? as usize;
    }

    output.write(&Report { taken_over_queue: queue, aggregates: count, dry_run: args.dry_run }, || {
        let (is, stop) = if args.dry_run { ("would be", "would stop") } else { ("is", "stopped") };
        format!("{name} {is} taken over, and {} {stop} waiting", aggregates(count))
    })
}
