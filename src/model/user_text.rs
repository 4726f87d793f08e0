//! Remembers the users' texts that look like a suggested command, so that the output leaves them as they are.
//!
//! The program adds options to each `` `outbox …` `` in its output. An id, an event type or a reason can contain the
//! same characters, and once it is part of a sentence, nothing tells it from the program's own words. So such a text
//! is noted where it enters: on the command line, or in a row from the database. No code that prints has to know.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// How a suggested command begins.
const START: &str = "`outbox";

/// How many characters on each side of a backtick identify it.
const CONTEXT_CHARS: usize = 64;

/// As many as the longest list that a command prints.
const MAX_NOTED: usize = 10_000;

static NOTED: Mutex<BTreeSet<Lookalike>> = Mutex::new(BTreeSet::new());
static WATCHES_ROWS: AtomicBool = AtomicBool::new(false);

/// A place in a user's text where a command seems to begin.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Lookalike {
    before: String,
    /// From the backtick on.
    after: String,
}

impl Lookalike {
    /// The context ends at any character that the output may escape or quote.
    fn new(before: &str, after: &str) -> Self {
        let is_shown_unchanged =
            |c: &char| c.is_alphanumeric() || *c == ' ' || c.is_ascii_punctuation() && !matches!(c, '\'' | '"' | '\\');

        let reversed: String = before.chars().rev().take_while(is_shown_unchanged).take(CONTEXT_CHARS).collect();
        let after: String = after.chars().take_while(is_shown_unchanged).take(CONTEXT_CHARS).collect();
        Self { before: reversed.trim_end().chars().rev().collect(), after: after.trim_end().to_owned() }
    }

    fn is_between(&self, before: &str, after: &str) -> bool {
        let is_shortened = || after.split_once('…').is_some_and(|(shown, _)| self.after.starts_with(shown));
        before.ends_with(&self.before) && (after.starts_with(&self.after) || is_shortened())
    }
}

/// From now on, the store notes the users' texts in the rows that it reads. A dispatcher saves itself that work.
pub(crate) fn watch_rows() {
    WATCHES_ROWS.store(true, Ordering::Relaxed);
}

pub(crate) fn watches_rows() -> bool {
    WATCHES_ROWS.load(Ordering::Relaxed)
}

/// Has the output leave this text as it is, wherever it appears.
pub(crate) fn note(text: &str) {
    let inside = text.match_indices(START).map(|(at, _)| Lookalike::new(&text[..at], &text[at..]));
    // A sentence may put a name in backticks.
    let quoted = text.starts_with("outbox ").then(|| Lookalike::new("", &format!("`{text}`")));

    for lookalike in inside.chain(quoted) {
        let mut noted = NOTED.lock().unwrap_or_else(PoisonError::into_inner);
        if noted.len() < MAX_NOTED {
            noted.insert(lookalike);
        }
    }
}

/// Whether the backtick at this byte of an output belongs to a text that was noted.
pub(crate) fn has_backtick(output: &str, at: usize) -> bool {
    let (before, after) = output.split_at(at);
    let rest_of_line = after.lines().next().unwrap_or_default();
    let noted = NOTED.lock().unwrap_or_else(PoisonError::into_inner);
    noted.iter().any(|lookalike| lookalike.is_between(before, rest_of_line))
}
