//! The result of a bulk action.

use ordered_outbox::MessageId;
use ordered_outbox::store::Answer;
use serde::Serialize;

use super::words::{new, past};
use crate::output::{messages, one_line};

/// Maximum ids in text output; JSON has them all.
const LISTED: usize = 10;

/// The result as `--json` prints it.
#[derive(Serialize)]
pub(crate) struct Report {
    /// Gates that the filters matched.
    pub(crate) matched: usize,
    /// Resolved or, with `dry_run`, resolvable.
    #[serde(rename = "answered")]
    pub(crate) resolved: Vec<MessageId>,
    /// Resolved by another operator, or dead again, since planning.
    pub(crate) changed: Vec<MessageId>,
    /// Would be invalid, or sent out of order.
    #[serde(rename = "refused")]
    pub(crate) rejected: Vec<Rejection>,
    pub(crate) dry_run: bool,
}

/// A message that was left unchanged, and why.
#[derive(Serialize)]
pub(crate) struct Rejection {
    pub(crate) id: MessageId,
    pub(crate) reason: String,
}

impl Report {
    /// The human-readable form.
    pub(crate) fn text(&self, resolution: Answer<'_>) -> String {
        let would_be = if self.dry_run { "would be " } else { "" };
        let is_shared = resolution.new_contents().is_some() && self.resolved.len() > 1;
        let same = if is_shared { format!(", each by the same new {}", new(resolution)) } else { String::new() };
        let mut lines = vec![format!(
            "{would_be}{}{same}: {}{}",
            past(resolution),
            messages(self.resolved.len() as u64),
            listed(&self.resolved)
        )];
        if !self.changed.is_empty() {
            let changed = &self.changed;
            lines.push(format!(
                "already resolved by another operator: {}{}",
                messages(changed.len() as u64),
                listed(changed)
            ));
        }
        lines.extend(
            self.rejected.iter().take(LISTED).map(|rejection| format!("rejected: {}", one_line(&rejection.reason))),
        );
        if self.rejected.len() > LISTED {
            lines.push(format!("rejected: {} more, use --json to list all", self.rejected.len() - LISTED));
        }
        lines.join("\n")
    }
}

/// The first ids, in parentheses.
pub(crate) fn listed(ids: &[MessageId]) -> String {
    let first: Vec<_> = ids.iter().take(LISTED).map(ToString::to_string).collect();
    match ids.len() {
        0 => String::new(),
        1..=LISTED => format!(" ({})", first.join(", ")),
        _ => format!(" ({}, ...)", first.join(", ")),
    }
}
