//! TODO

use crate::message::Message;

/// A set of aggregate types. The empty name stands for all of them, also in SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TypeSet(Vec<String>);

impl TypeSet {
    /// `None`: all types.
    pub(crate) fn new(names: Option<Vec<String>>) -> Self {
        Self(names.unwrap_or_else(|| vec![String::new()]))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn contains(&self, message: &Message) -> bool {
        self.0.iter().any(|name| name.is_empty() || *name == message.aggregate_type)
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.iter().any(String::is_empty)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
