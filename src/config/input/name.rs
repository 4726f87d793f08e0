//! The one reader of aggregate ids and other stored names, for commands, files and the console.

use std::collections::BTreeSet;

use super::values::{bare, not_blank, unquoted};
use crate::inspect::audit::AuditFilter;
use crate::model::target::HoldKind;
use crate::store::{Store, StoreError};
use crate::{inspect, operator};

/// A name as typed. Whitespace and quotes around it are usually from pasting, but can be part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name(String);

impl Name {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        not_blank(text).map(Self)
    }

    pub(crate) fn typed(&self) -> &str {
        &self.0
    }

    /// What it means if no spelling is stored: whitespace counts only inside quotes.
    pub(crate) fn stripped(&self) -> &str {
        if bare(&self.0).is_empty() { &self.0 } else { unquoted(&self.0) }
    }

    /// What it could mean, the most literal first.
    pub(crate) fn spellings(&self) -> Vec<&str> {
        let mut spellings = vec![self.typed(), self.stripped(), bare(&self.0)];
        spellings.retain(|spelling| !spelling.is_empty());
        spellings.dedup();
        spellings
    }

    /// The spellings to look up: none, if there is only one.
    fn alternatives(&self) -> Vec<&str> {
        Some(self.spellings()).filter(|spellings| spellings.len() > 1).unwrap_or_default()
    }

    fn choose(&self, is_stored: impl Fn(&str) -> bool) -> &str {
        self.spellings().into_iter().find(|spelling| is_stored(spelling)).unwrap_or_else(|| self.stripped())
    }

    /// The first spelling that messages have.
    pub(crate) async fn resolve(&self, kind: HoldKind, store: &Store) -> Result<String, StoreError> {
        for spelling in self.alternatives() {
            if operator::has_messages(store, kind, spelling).await? {
                return Ok(spelling.to_owned());
            }
        }
        Ok(self.stripped().to_owned())
    }

    /// Like [`resolve`](Self::resolve) for an aggregate, whose audit entries outlive its messages.
    pub(crate) async fn resolve_audited(&self, store: &Store) -> Result<String, StoreError> {
        for spelling in self.alternatives() {
            let filter = AuditFilter { before: None, message: None, aggregate: Some(spelling) };
            if operator::has_messages(store, HoldKind::Aggregate, spelling).await?
                || !inspect::audit(store, filter, 1).await?.is_empty()
            {
                return Ok(spelling.to_owned());
            }
        }
        Ok(self.stripped().to_owned())
    }

    /// Like [`resolve`](Self::resolve) for many aggregates, in one query.
    pub(crate) async fn resolve_all(names: &[Self], store: &Store) -> Result<BTreeSet<String>, StoreError> {
        let alternatives: Vec<_> = names.iter().flat_map(Self::alternatives).map(str::to_owned).collect();
        let stored = operator::stored_aggregates(store, &alternatives).await?;
        Ok(names.iter().map(|name| name.choose(|spelling| stored.contains(spelling)).to_owned()).collect())
    }
}

#[cfg(test)]
mod properties {
    use proptest::prelude::*;

    use super::*;

    const ID: &str = "[!#-&(-~]{1,12}";
    const BEFORE: &str = "[ \t\u{a0}]{0,2}";
    const AFTER: &str = "[ \t\r\n]{0,2}";

    proptest! {
        #[test]
        fn a_stored_id_is_always_reachable(id in "[ \"'\ta]{0,6}|\\PC{1,9}") {
            match Name::parse(&id) {
                Ok(name) => prop_assert_eq!(name.choose(|_| true), &id),
                Err(_) => prop_assert!(id.trim().is_empty()),
            }
        }

        #[test]
        fn pasted_whitespace_and_quotes_are_ignored(
            id in ID, before in BEFORE, after in AFTER, quote in "[\"']?", is_stored: bool,
        ) {
            let name = Name::parse(&format!("{before}{quote}{id}{quote}{after}")).unwrap();
            prop_assert_eq!(name.choose(|spelling| is_stored && spelling == id), &id);
        }

        #[test]
        fn quoted_whitespace_counts_unless_only_the_rest_exists(id in ID, after in " {1,2}") {
            let (name, spaced) = (Name::parse(&format!("\"{id}{after}\"")).unwrap(), format!("{id}{after}"));
            prop_assert_eq!(name.choose(|_| false), &spaced);
            prop_assert_eq!(name.choose(|spelling| spelling == spaced || spelling == id), &spaced);
            prop_assert_eq!(name.choose(|spelling| spelling == id), &id);
        }

        #[test]
        fn no_spelling_is_blank(text in "[ \"'\ta]{1,6}") {
            if let Ok(name) = Name::parse(&text) {
                prop_assert!(name.spellings().iter().all(|spelling| !spelling.trim().is_empty()));
            }
        }
    }
}
