//! Which database server a fact was read from.

use chrono::{DateTime, Utc};

/// The start time of a PostgreSQL server. It changes with a failover, which can undo commits, and
/// also with a restart.
pub(crate) type ServerStart = DateTime<Utc>;
