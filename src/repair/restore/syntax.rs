//! How the operator answers a question, which depends on the command that asks it.

use crate::model::locator::option;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    /// `restore` takes keys in the option that names the other service, such as `--producer orders`.
    KeysOf(String),
    /// `reconcile --repair` has an option for each key.
    Options,
}

impl Syntax {
    /// A key without a value, in backticks.
    pub(super) fn key(&self, key: &str) -> String {
        match self {
            Self::KeysOf(_) => format!("`{key}=`"),
            Self::Options => format!("`--{key}`"),
        }
    }

    /// A key with its value, in backticks.
    pub(super) fn setting(&self, key: &str, value: &str) -> String {
        match self {
            Self::KeysOf(_) => format!("`{key}={value}`"),
            Self::Options => format!("`{}`", option(key, value)),
        }
    }

    /// Where a key is added.
    pub(super) fn place(&self) -> String {
        match self {
            Self::KeysOf(option) => format!("`{option}`"),
            Self::Options => "this command".to_owned(),
        }
    }
}
