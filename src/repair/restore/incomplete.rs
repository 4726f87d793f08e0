//! The aggregates of which a consumer may lack a message. A repair reads only those again, to list and to select.

use std::collections::BTreeSet;

use crate::repair::reconcile::Histories;

/// This bounds the memory. With more, storing their messages takes longer than reading all.
const MAX_AGGREGATES: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Incomplete {
    aggregates: BTreeSet<String>,
}

impl Incomplete {
    pub(super) fn add(&mut self, aggregate_id: &str) {
        if !self.has_overflowed() && !self.aggregates.contains(aggregate_id) {
            self.aggregates.insert(aggregate_id.to_owned());
        }
    }

    /// If there are too many, only some of them.
    pub(super) fn aggregates(&self) -> Vec<&str> {
        self.aggregates.iter().map(String::as_str).collect()
    }

    /// `None` if there are too many.
    pub(super) fn histories(&self) -> Option<Histories> {
        (!self.has_overflowed()).then(|| Histories { aggregates: self.aggregates.clone(), ..Histories::default() })
    }

    fn has_overflowed(&self) -> bool {
        self.aggregates.len() > MAX_AGGREGATES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_names_all_of_its_aggregates_or_none() {
        let mut incomplete = Incomplete::default();
        (0..MAX_AGGREGATES).for_each(|number| incomplete.add(&number.to_string()));
        assert_eq!(incomplete.histories().unwrap().aggregates.len(), MAX_AGGREGATES);

        incomplete.add("one more");

        assert!(incomplete.histories().is_none());
    }
}
