//! Results of the checks that run before a dispatcher starts.
//!
//! The checks themselves are where what they check is: [`DispatcherConfig::checks`](crate::DispatcherConfig::checks),
//! [`Store::checks`](crate::Store::checks), [`SqsPublisher::checks`](crate::transport::sqs::SqsPublisher::checks).

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// The timeout of one check, far above any healthy response time.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// What is wrong with a database that takes no writes.
pub(crate) const READ_ONLY: &str = "the server is read-only and may be a standby: point the \
    database URL at the primary";

// Names of the checks whose warnings are problems to `Check::strict`.
pub(crate) const DRIFT: &str = "schema drift";
pub(crate) const ADOPTION: &str = "adoption";
pub(crate) const COMPACTION: &str = "compaction";
pub(crate) const STATEMENTS: &str = "statements";
pub(crate) const PAUSE: &str = "pause";
pub(crate) const SHARED_ROLES: &str = "shared roles";

/// What a migration did about schema drift.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DriftFixes {
    /// The faults that were fixed.
    pub fixed: Vec<String>,
    /// The faults that remain, each with its remedy.
    pub remaining: Vec<String>,
}

/// The severity of a check's result, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The check passed.
    Ok,
    /// Dispatching works, but may be degraded or at risk.
    Warning,
    /// Inconclusive, because a prerequisite failed or timed out. Not a pass.
    Unknown,
    /// A promise would be broken, or nothing would be sent.
    Problem,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Problem => "problem",
        })
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// A stable name, for example `clock skew`.
    pub name: &'static str,
    /// The resource checked, if there can be several, for example a queue URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The severity.
    pub state: State,
    /// What was found. Includes the remedy unless the check passed.
    pub finding: String,
}

impl Check {
    /// A result with the given severity.
    #[must_use]
    pub fn new(name: &'static str, state: State, finding: impl Into<String>) -> Self {
        Self { name, subject: None, state, finding: finding.into() }
    }

    /// A passed check.
    #[must_use]
    pub fn ok(name: &'static str, finding: impl Into<String>) -> Self {
        Self::new(name, State::Ok, finding)
    }

    /// A failed check. The finding should name the remedy.
    #[must_use]
    pub fn problem(name: &'static str, finding: &(impl ToString + ?Sized)) -> Self {
        Self::new(name, State::Problem, finding.to_string())
    }

    /// As `outbox check` reports it. Schema drift that breaks a promise is only a warning to a dispatcher that starts,
    /// since staying down would not help. This makes it a problem.
    #[must_use]
    pub(crate) fn strict(self) -> Self {
        let is_fault = [ADOPTION, COMPACTION, DRIFT, PAUSE, SHARED_ROLES, STATEMENTS].contains(&self.name);
        if is_fault && self.state == State::Warning { Self { state: State::Problem, ..self } } else { self }
    }

    /// The same finding, for this destination.
    pub(crate) fn of(self, subject: &str) -> Self {
        Self { subject: Some(subject.to_owned()), ..self }
    }
}
