//! A position among rows, from which a scan of them continues.

use chrono::{DateTime, Utc};

use crate::message::MessageId;

/// A place in the order of a time and ids, as the database gave it: of due rows `available_at`, of done ones `done_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub(in crate::store) at: DateTime<Utc>,
    pub(in crate::store) id: MessageId,
}

impl Position {
    /// Before every row that the table allows (years 1 to 9999, ids above 0).
    pub(in crate::store) const FRONT: Self =
        Self { at: DateTime::from_timestamp(-62_135_596_800, 0).expect("0001-01-01 00:00:00 UTC"), id: 0 };
}

impl Position {
    /// The place of a row that is due, or done, since `at`.
    #[must_use]
    pub const fn new(at: DateTime<Utc>, id: MessageId) -> Self {
        Self { at, id }
    }
}
