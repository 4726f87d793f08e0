//! The syntax of the secret and headers files. Sections keep one host's credentials from another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::endpoint::Endpoint;
use crate::encoding::without_mark;

/// What a file holds for one origin.
pub(super) trait Entries: Default + Send + Sync + 'static {
    /// What errors call the file.
    const FILE: &'static str;

    /// Adds a line. The error must not quote it.
    fn add(&mut self, line: &str) -> Result<(), &'static str>;
}

pub(super) type ByOrigin<T> = BTreeMap<String, Arc<T>>;

pub(super) fn parse<T: Entries>(text: &str, origins: &BTreeSet<String>) -> Result<ByOrigin<T>, String> {
    let choices = || origins.iter().map(|origin| format!("[{origin}]")).collect::<Vec<_>>().join(", ");
    let mut entries = BTreeMap::<&String, T>::new();
    let mut scope: Vec<_> = origins.iter().filter(|_| origins.len() == 1).collect();
    for (number, line) in lines(text) {
        if let Some(section) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            scope = origins.iter().filter(|origin| selects(section.trim(), origin)).collect();
            if scope.is_empty() {
                return Err(format!("line {number} is not the origin of a webhook: write {} or [*]", choices()));
            }
        } else if scope.is_empty() {
            return Err(format!("line {number} would apply to several hosts: put it below {} or [*]", choices()));
        } else {
            for origin in &scope {
                entries.entry(origin).or_default().add(line).map_err(|problem| format!("line {number} {problem}"))?;
            }
        }
    }
    // A file that is being rewritten is empty for a moment.
    if entries.is_empty() {
        return Err("it is empty: write one entry per line".to_owned());
    }
    Ok(entries.into_iter().map(|(origin, entries)| (origin.clone(), Arc::new(entries))).collect())
}

/// Describes the first line whose value has syntax of a shell or an env file. That is not removed, since a
/// header may really contain it.
pub(super) fn misreading(text: &str) -> Option<String> {
    lines(text).find_map(|(number, line)| Some(format!("line {number} {}", stray_syntax(line.split_once(':')?.1)?)))
}

fn stray_syntax(value: &str) -> Option<&'static str> {
    let words = || value.split_whitespace();
    let is_variable = |word: &str| {
        word.strip_prefix('$')
            .is_some_and(|name| name.starts_with(|c: char| c.is_ascii_uppercase() || "{(".contains(c)))
    };
    if words().enumerate().any(|(place, word)| word == "#" || place > 0 && word.starts_with('#')) {
        Some("has a #, which is sent with the value: give a comment its own line")
    } else if words().take(2).any(|word| word.starts_with(['"', '\''])) {
        Some("has quotes, which are sent with the value: remove them, unless the handler expects them")
    } else if words().any(is_variable) {
        Some("has a variable, which is not expanded: write its value")
    } else {
        None
    }
}

/// Numbered and trimmed, without blank lines and comments.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().flat_map(|line| line.split('\r')).map(|line| without_mark(line).trim());
    (1..).zip(lines).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// A section with a path selects nothing, since its lines would reach other paths too.
fn selects(section: &str, origin: &str) -> bool {
    section == "*" || Endpoint::parse(section).is_ok_and(|named| named.url.as_str().strip_suffix('/') == Some(origin))
}
