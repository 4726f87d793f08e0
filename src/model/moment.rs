//! A time that is given absolutely or as an age.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

/// A point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// This time.
    At(DateTime<Utc>),
    /// This long ago, by the database clock.
    Ago(Duration),
}

impl Moment {
    pub(crate) fn resolve(self, now: DateTime<Utc>) -> DateTime<Utc> {
        match self {
            Self::At(time) => time,
            Self::Ago(age) => TimeDelta::from_std(age)
                .ok()
                .and_then(|age| now.checked_sub_signed(age))
                .unwrap_or(DateTime::<Utc>::MIN_UTC),
        }
    }
}
