//! How the commands and the console word a wait for a predecessor, and the ways to end it.

use std::collections::BTreeSet;

use serde::Serialize;

use super::suggestion::literal;
use super::text::{self, age, one_line};
use crate::inspect::waits::{Missing, Wait};
use crate::model::locator::{Locator, UrlSource, option};
use crate::model::shell::shell_word;

/// Stands for the URL of a producer that `outbox.toml` does not name.
const PRODUCER_VARIABLE: &str = "PRODUCER_DATABASE_URL";

/// The commands that end the waits of one inbox.
#[derive(Clone, Debug)]
pub(crate) struct WaitRemedies {
    pub(crate) inbox: Locator,
    /// Whether `outbox.toml` connects an outbox with it, so that a repair finds the producer by itself.
    pub(crate) has_declared_producer: bool,
}

/// A wait as JSON.
#[derive(Serialize)]
pub(crate) struct WaitWithCommands<'a> {
    #[serde(flatten)]
    wait: &'a Wait,
    repair_command: String,
    stop_waiting_command: String,
}

impl WaitRemedies {
    pub(crate) fn document<'a>(&self, wait: &'a Wait) -> WaitWithCommands<'a> {
        let bare = |command: String| command.trim_matches('`').to_owned();
        WaitWithCommands {
            wait,
            repair_command: bare(self.repair_command()),
            stop_waiting_command: bare(self.stop_command(&wait.aggregate_id)),
        }
    }

    /// What to do about these waits, a sentence for each case. Its commands are complete.
    pub(crate) fn advice(&self, waits: &[Wait]) -> Vec<String> {
        let missing: Vec<_> = waits.iter().flat_map(|wait| &wait.missing).collect();
        let Some(first) = missing.first() else { return Vec::new() };

        let mut advice = Vec::from_iter(missing.iter().find(|message| message.is_from_run).map(|message| {
            format!(
                "Look for message {} in the outbox {} first, since its queue may have refused it. If it is blocked \
                 there, its retry, replacement or skip ends the wait. If it is skipped already, `outbox status` there \
                 says whether this inbox has yet to be told.",
                message.producer_id, message.source
            )
        }));

        if waits.iter().any(|wait| wait.reads_several_queues) {
            advice.push(
                "If a route has just moved to another queue, what is missing may still be in the former one, and the \
                 wait ends when it arrives."
                    .to_owned(),
            );
        }

        let unread_queues: BTreeSet<_> = missing.iter().filter_map(|message| message.unread_queue.as_deref()).collect();
        advice.extend(unread_queues.iter().map(|queue| self.takeover_advice(queue)));
        advice.push(self.repair_advice(&first.source, !unread_queues.is_empty()));

        advice.push(match waits {
            [only] => format!("If it is gone for good, go on without it: {}.", self.stop_command(&only.aggregate_id)),
            _ => format!("If one is gone for good, go on without it: {}.", self.stop_command("AGGREGATE")),
        });

        if missing.iter().any(|message| message.is_from_topic) {
            advice.push(
                "If the filter of the topic's subscription lacks that event type, add the type before you repair."
                    .to_owned(),
            );
            advice.push(format!(
                "If the topic's subscription filters on a header or the body, the inbox waits in vain: set its \
                 `wait-for-predecessors = false`, and run {}.",
                self.inbox.command(if self.inbox.service.is_some() {
                    "migrate"
                } else {
                    "migrate --inbox --wait-for-predecessors=false"
                })
            ));
        }
        advice
    }

    /// For a terminal: a table of these waits, of `total` in all, and the advice. `None` without a wait.
    pub(crate) fn text(&self, waits: &[Wait], total: u64) -> Option<String> {
        if waits.is_empty() {
            return None;
        }

        let rows = waits.iter().map(|wait| [literal(&wait.aggregate_id), age(wait.age_seconds), literal(&lacks(wait))]);
        let mut lines = vec![text::wrapped(["waiting aggregate", "for", "missing message"], rows)];
        if total > waits.len() as u64 {
            lines.push(format!("and {} more", total - waits.len() as u64));
        }

        lines.extend(self.advice(waits).iter().map(|sentence| literal(sentence)));
        Some(lines.join("\n"))
    }

    /// For a message that was sent to this queue before the inbox first read it. The other way on is the repair.
    fn takeover_advice(&self, queue: &str) -> String {
        format!(
            "What is missing was sent to {queue} before this inbox first read that queue. If an earlier consumer has \
             handled it, or this inbox is not meant to get it, end all such waits for good: {}.",
            self.inbox.command(&format!("stop-waiting {} --reason TEXT", option("taken-over-queue", queue)))
        )
    }

    fn repair_advice(&self, source: &str, is_in_doubt: bool) -> String {
        let repair = self.repair_command();
        let preparation = if self.has_declared_producer {
            String::new()
        } else {
            format!("set {PRODUCER_VARIABLE} to the database of the outbox {source}, and ")
        };

        if is_in_doubt {
            format!("If it was lost instead, {preparation}add --not-taken-over to the repair: {repair}.")
        } else {
            format!("To bring back what is missing, {preparation}run {repair}. All are then applied in order.")
        }
    }

    fn repair_command(&self) -> String {
        if self.has_declared_producer {
            return self.inbox.command("reconcile --repair --reason TEXT");
        }
        let url = UrlSource::Variable(PRODUCER_VARIABLE.to_owned());
        Locator { service: None, url, schema: None, ..self.inbox.clone() }
            .reconcile(&self.inbox, " --repair --reason TEXT")
    }

    fn stop_command(&self, aggregate: &str) -> String {
        let separator = if aggregate.starts_with('-') { "-- " } else { "" };
        self.inbox.command(&format!("stop-waiting --reason TEXT {separator}{}", shell_word(aggregate)))
    }
}

/// Such as `shop/12 (OrderPlaced)`.
pub(crate) fn lacks(wait: &Wait) -> String {
    if wait.missing.is_empty() {
        return "nothing more: a dispatcher is about to put the messages in order".to_owned();
    }

    let names: Vec<_> = wait.missing.iter().map(Missing::to_string).collect();
    one_line(&(names.join(", ") + if wait.has_more_missing { " and more" } else { "" }))
}
