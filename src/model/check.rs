//! What is checked before a dispatcher starts, and what was found.
//!
//! The checks themselves are where what they check is: [`DispatcherConfig::checks`](crate::DispatcherConfig::checks),
//! [`Store::checks`](crate::Store::checks), [`SqsPublisher::checks`](crate::publisher::SqsPublisher::checks).

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// How long one check may take. Far beyond any healthy answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);

/// What is wrong with a database that takes no writes.
pub(crate) const READ_ONLY: &str = "the server only reads, as a standby does: name the primary in the database URL";

// Names of the checks whose warnings are problems to `Check::strict`.
pub(crate) const DRIFT: &str = "schema drift";
pub(crate) const STATEMENTS: &str = "statements";

/// What [`Store::repair`](crate::Store::repair) did about schema drift.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repairs {
    /// The faults that were repaired.
    pub repaired: Vec<String>,
    /// The faults that remain, each with its remedy.
    pub remaining: Vec<String>,
}

/// What a check found, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// As it has to be.
    Ok,
    /// Works, but not as well as it could, or not for sure.
    Warning,
    /// Nobody knows: what it depends on failed, or gave no answer. Not a pass.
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

/// One thing that was checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// What: a few words that stay the same, for example `clock skew`.
    pub name: &'static str,
    /// Of what, where there can be several: the queue's URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Whether it is as it has to be.
    pub state: State,
    /// What was found; unless it is ok, a sentence that names the remedy.
    pub finding: String,
}

impl Check {
    /// What was found.
    #[must_use]
    pub fn new(name: &'static str, state: State, finding: impl Into<String>) -> Self {
        Self { name, subject: None, state, finding: finding.into() }
    }

    /// As it has to be.
    #[must_use]
    pub fn ok(name: &'static str, finding: impl Into<String>) -> Self {
        Self::new(name, State::Ok, finding)
    }

    /// Not as it has to be: a sentence that names the remedy.
    #[must_use]
    pub fn problem(name: &'static str, finding: &(impl ToString + ?Sized)) -> Self {
        Self::new(name, State::Problem, finding.to_string())
    }

    /// As `outbox check` reports it. Schema drift that breaks a promise is only a warning to a dispatcher that starts,
    /// since staying down would not help. This makes it a problem.
    #[must_use]
    pub fn strict(self) -> Self {
        let is_broken = self.state == State::Warning && [DRIFT, STATEMENTS].contains(&self.name);
        if is_broken { Self { state: State::Problem, ..self } } else { self }
    }

    /// The same, of this queue.
    #[cfg(feature = "sqs")]
    pub(crate) fn of(self, subject: &str) -> Self {
        Self { subject: Some(subject.to_owned()), ..self }
    }
}
