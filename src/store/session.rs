//! Session: a connection kept for one caller's statements.
//!
//! Each checkout from the pool adds a round trip. So the claimer and the finalizer each keep a
//! connection while they are busy and the pool has one to spare.
//!
//! A finalizer that keeps no connection cannot see a crash as a broken connection. It therefore repeats
//! its unflushed results whenever its pool has opened a connection in between.

use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::{Connection as _, Postgres};
use tokio::time::Instant;

use super::Store;
use super::error::{StoreError, failed};
use super::executor::{StoreExecutor, To};
use super::health::{PING_TIMEOUT, with_timeout};

/// A connection idle for longer goes back first: a firewall may have forgotten it, and a statement on it would wait for
/// minutes. The pool asks it whether it is well, and gives another one meanwhile.
const MAX_IDLE: Duration = Duration::from_secs(10);

/// A connection kept between one caller's claims or finalizes.
///
/// A pool asks every connection that comes back whether it is well. That is a round trip per statement, and the next
/// statement may get another connection, where what it reads of the catalog is not cached yet. Where the pool has none to
/// spare, nothing is kept.
#[derive(Debug)]
pub struct Session {
    pub(crate) store: Store,
    kept: Option<(PoolConnection<Postgres>, Instant)>,
    /// If the last statement's connection went back to the pool: how many that had opened by then.
    opened_before: Option<u64>,
    has_reconnected: bool,
}

impl Session {
    /// The kept connection, or one of the pool. Give it to [`keep`](Self::keep) unless a statement on it failed: dropped,
    /// it goes back into the pool, which checks it.
    pub(crate) async fn connection(&mut self, step: &'static str) -> Result<PoolConnection<Postgres>, StoreError> {
        if let Some((connection, since)) = self.kept.take() {
            if !is_stale(since, Instant::now()) && !self.store.pool.is_closed() {
                return Ok(connection);
            }
            // before the next one is asked for: it may be the only one
            drop(connection);
        }
        self.store.acquire().await.map_err(failed(step))
    }

    /// To the server by this connection.
    pub(crate) fn executor<'c>(&self, connection: &'c mut PoolConnection<Postgres>) -> StoreExecutor<'c> {
        let to = if self.store.is_pooled { To::PooledConnection(connection) } else { To::Connection(connection) };
        self.store.through(to)
    }

    /// Gives the connection back: nothing is to be sent for a while.
    pub fn rest(&mut self) {
        self.kept = None;
        self.opened_before = None;
        self.has_reconnected = false;
    }

    /// Whether the server has not crashed since the last statement. Unknown through a pooler, which counts as no.
    pub(crate) async fn is_unbroken(&mut self) -> bool {
        if self.store.is_pooled {
            return false;
        }
        let Some((mut connection, since)) = self.kept.take() else { return self.is_pool_unbroken().await };
        let is_unbroken = with_timeout(PING_TIMEOUT, connection.ping()).await.is_ok();
        if is_unbroken {
            self.kept = Some((connection, since));
        }
        is_unbroken
    }

    /// Whether a connection answers that was already open at the last statement.
    async fn is_pool_unbroken(&self) -> bool {
        let ping = async { self.store.acquire().await?.ping().await };
        self.opened_before.is_some()
            && with_timeout(PING_TIMEOUT, ping).await.is_ok()
            && self.opened() == self.opened_before
    }

    /// Whether the server may have crashed between two statements, although neither failed. That
    /// takes a new connection, since a crash breaks all others. Asking resets the answer.
    pub(crate) fn may_have_missed_a_crash(&mut self) -> bool {
        std::mem::take(&mut self.has_reconnected)
    }

    fn opened(&self) -> Option<u64> {
        self.store.growth.as_ref().map(|growth| growth.opened())
    }

    /// Whether a connection is kept.
    #[must_use]
    pub const fn is_resting(&self) -> bool {
        self.kept.is_none()
    }

    /// Keeps it, unless others may be waiting for one.
    pub(crate) fn keep(&mut self, connection: PoolConnection<Postgres>) {
        let opened = self.opened();
        self.has_reconnected |= self.opened_before.take().is_some_and(|before| Some(before) != opened);
        let pool = &self.store.pool;
        let is_scarce = pool.num_idle() == 0 && pool.size() >= pool.options().get_max_connections();
        let takes_turns = self.store.growth.as_ref().is_some_and(|growth| growth.demand().takes_turns(Instant::now()));
        if is_scarce || takes_turns || pool.is_closed() {
            self.opened_before = opened;
        } else {
            self.kept = Some((connection, Instant::now()));
        }
    }
}

fn is_stale(since: Instant, now: Instant) -> bool {
    now - since >= MAX_IDLE
}

impl Store {
    /// A session. It takes a connection out of the pool with its first statement, and keeps it for less than 10 s without
    /// another one, until it [rests](Session::rest) or is dropped, which has to be inside of a Tokio runtime.
    #[must_use]
    pub(crate) fn session(&self) -> Session {
        Session { store: self.clone(), kept: None, opened_before: None, has_reconnected: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_kept_for_less_than_ten_seconds_without_a_statement() {
        let now = Instant::now();
        assert!(!is_stale(now, now));
        assert!(!is_stale(now, now + Duration::from_millis(9_999)));
        assert!(is_stale(now, now + Duration::from_secs(10)));
    }
}
