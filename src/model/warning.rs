//! The warnings that a setting can turn off.

use super::check::{Check, State};

/// A warning that a message could be lost unnoticed. Ignore it if something else protects you.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// The server has physical standbys, but no synchronous one. Ignore it if no failover promotes them, as with
    /// RDS Multi-AZ and a read replica.
    Replication,
    /// Messages go through SQS or SNS, and no reconciliation is scheduled, or no outbox of the file feeds an
    /// inbox's queue. For an outbox of the file, ignoring it turns the default schedule off.
    Reconciliation,
}

impl Warning {
    /// The name of its check, which `ignore-warning` takes.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Replication => "replication",
            Self::Reconciliation => "reconciliation",
        }
    }

    #[cfg(feature = "config-file")]
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let is_named = |warning: &Self| super::setting::bare(text).eq_ignore_ascii_case(warning.name());
        [Self::Replication, Self::Reconciliation]
            .into_iter()
            .find(is_named)
            .ok_or("expected replication or reconciliation")
    }

    /// The finding, followed by the way to turn it off.
    pub(crate) fn check(self, finding: &str) -> Check {
        let (name, variant) = (self.name(), format!("{self:?}"));
        let finding = format!(
            "{finding}. To turn this warning off, add `{name}` to `ignore-warning`, or in a Rust service without \
             outbox.toml, call `ignore_warning(Warning::{variant})`"
        );
        Check::new(name, State::Warning, finding)
    }
}
