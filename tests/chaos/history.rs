//! What became of each message in the database, change by change.

use std::net::SocketAddr;
use std::time::Duration;

use chrono::{DateTime, Utc};
use ordered_outbox::{MessageId, Store};
use sqlx::FromRow;

use crate::journal::Journal;

/// A change of one row.
#[derive(Clone, Debug, Default, FromRow)]
pub(crate) struct Change {
    /// Time since the start.
    #[sqlx(skip)]
    pub(crate) at: Duration,
    /// By the database.
    pub(crate) written_at: DateTime<Utc>,
    /// When its transaction began, by the database.
    pub(crate) begun: DateTime<Utc>,
    /// The process of a dispatcher; `None`: a person or a producer.
    pub(crate) by: Option<String>,
    pub(crate) id: MessageId,
    pub(crate) aggregate_id: String,
    /// `None`: it was not there.
    pub(crate) before: Option<String>,
    /// `None`: it was purged.
    pub(crate) after: Option<String>,
    pub(crate) attempts_before: Option<i32>,
    pub(crate) attempts: Option<i32>,
    pub(crate) version_before: Option<i64>,
    pub(crate) version: Option<i64>,
    pub(crate) owner_before: Option<String>,
    pub(crate) owner: Option<String>,
    /// The first claim of the lane that takes or held it. Extensions share it.
    pub(crate) lane: Option<String>,
    /// Whether the lease that it had was over.
    pub(crate) was_over: bool,
    pub(crate) error: Option<String>,
    pub(crate) is_skipped: bool,
}

/// The database on this machine.
pub(crate) fn url(port: u16) -> String {
    format!("postgres://outbox@127.0.0.1:{port}/postgres")
}

/// The database at this address, for a process of this name.
pub(crate) fn url_of(address: SocketAddr, name: &str) -> String {
    format!("postgres://outbox@{address}/postgres?options[chaos.by]={name}")
}

pub(crate) async fn keep(store: &Store) {
    sqlx::raw_sql(include_str!("history.sql")).execute(store.pool()).await.unwrap();
}

/// The database's clock.
pub(crate) async fn clock(store: &Store) -> DateTime<Utc> {
    sqlx::query_scalar("SELECT clock_timestamp()").fetch_one(store.pool()).await.unwrap()
}

/// Every change, those of each row in order.
pub(crate) async fn read(store: &Store, journal: &Journal) -> Vec<Change> {
    // Of one machine, so that the two clocks show the same time; only explanations rest on it.
    let (clock, now) = (clock(store).await, journal.now());
    let every = "SELECT at AS written_at, begun, by, id, aggregate_id, before, after, attempts_before, attempts, version_before, \
                        version, owner_before, owner, lane, was_over, error, is_skipped
                 FROM chaos_change
                 ORDER BY n";
    let mut changes: Vec<Change> = sqlx::query_as(every).fetch_all(store.pool()).await.unwrap();
    for change in &mut changes {
        change.at = now.saturating_sub((clock - change.written_at).to_std().unwrap_or_default());
    }
    changes
}

impl Change {
    /// In one line, without its row.
    pub(crate) fn text(&self) -> String {
        let state = |state: &Option<String>| state.clone().unwrap_or_else(|| "-".to_owned());
        let who = self.by.as_deref().unwrap_or("somebody");
        let mut parts = vec![format!("{} -> {} by {who}", state(&self.before), state(&self.after))];
        if let (Some(version), Some(attempts)) = (self.version, self.attempts) {
            parts.push(format!("lease version {version}, attempts {attempts}"));
        }
        if let Some(owner) = &self.owner_before {
            parts.push(format!("was {owner}'s{}", if self.was_over { " and over" } else { "" }));
        }
        parts.extend(self.error.clone());
        parts.join(", ")
    }
}
