//! Wakes the claimer when a message is enqueued, or an operator acts.
//!
//! For latency only: the next poll finds whatever a lost notification announced.

use std::sync::Arc;
use std::time::Duration;

use sqlx::Executor as _;
use sqlx::postgres::{PgListener, PgPoolOptions};
use tokio::time::{Instant, timeout, timeout_at};

use super::{DATABASE_BACKOFF, Task};
use crate::dispatcher::wakeup::{Reason, Wakeup};
use crate::store::pool::{ACQUIRE_TIMEOUT, needs_session};
use crate::store::{Session, Store, StoreError, failed};
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::claim::listener";

/// The channel that `wake.sql` notifies. Both names end with the oid of the outbox.
const ANSWERED: &str = "outbox_answered_";

/// The channel that the trigger `outbox_wake` notifies.
const ENQUEUED: &str = "outbox_enqueued_";

/// A listener that does not read makes PostgreSQL's queue grow, and every NOTIFY slower. So the
/// server disconnects one that is idle or does not accept data.
const TIMEOUTS: &str = "SET idle_session_timeout = '2min'; SET tcp_user_timeout = '20s'";

/// Notifications do not count as activity. The keepalive also finds a connection that a firewall dropped.
const KEEPALIVE: Duration = Duration::from_secs(30);

pub(in crate::dispatcher) struct Notifications {
    store: Store,
    wakeup: Arc<Wakeup>,
    listener: Option<Listener>,
}

impl Notifications {
    pub(in crate::dispatcher) const fn new(store: Store, wakeup: Arc<Wakeup>) -> Self {
        Self { store, wakeup, listener: None }
    }
}

impl Task for Notifications {
    const NAME: &'static str = "listener";
    const IS_PROMPT: bool = false;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let news = if let Some(listener) = &mut self.listener {
            listener.next().await?
        } else {
            self.listener = Some(listen(&self.store).await?);
            self.wakeup.set_listening(true);
            // One may have been missed.
            News::Answered
        };
        self.wakeup.wake(if news == News::Enqueued { Reason::Enqueued } else { Reason::Resolved });
        Ok(Duration::ZERO)
    }

    fn failed(&mut self, log: &Repeated, error: &StoreError, failures: u32) -> Duration {
        self.listener = None;
        self.wakeup.set_listening(false);
        repeated!(target: LOG, log, warn, %error, failures, "listen failed; polling for new messages and resolutions");
        DATABASE_BACKOFF.full_jitter(failures)
    }
}

/// A notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    /// An operator has resolved a gate, or released a hold.
    Answered,
    /// There are new messages. Sent once after each [`Session::sleep`].
    Enqueued,
}

/// Receives notifications on a connection of its own.
#[derive(Debug)]
pub struct Listener {
    listener: PgListener,
    pinged_at: Instant,
}

/// Opens a connection outside the pool, which has none to spare. Fails through a pooler.
pub(crate) async fn listen(store: &Store) -> Result<Listener, StoreError> {
    if store.shares_backends().await.map_err(failed("listen"))? {
        return Err(failed("listen")(needs_session()));
    }
    let outbox = sqlx::query_file_scalar!("src/dispatcher/sql/outbox_oid.sql").fetch_one(store.executor()).await;
    let outbox = outbox.map_err(failed("listen"))?;
    let open = || {
        let options = (*store.pool.connect_options()).clone();
        let own = PgPoolOptions::new().max_connections(1).acquire_timeout(ACQUIRE_TIMEOUT).connect_lazy_with(options);
        async move { PgListener::connect_with(&own).await }
    };
    let mut listener = store.log_in(open).await.map_err(failed("listen"))?;
    // The caller reconnects, since it has to poll for what it missed.
    listener.eager_reconnect(false);
    listener.execute(TIMEOUTS).await.map_err(failed("listen"))?;
    let listening = sqlx::query_file!("src/dispatcher/sql/listening.sql", outbox);
    listening.fetch_one(&mut listener).await.map_err(failed("listen"))?;
    let channels = [ANSWERED, ENQUEUED].map(|prefix| format!("{prefix}{}", outbox.cast_unsigned()));
    listener.listen_all(channels.iter().map(String::as_str)).await.map_err(failed("listen"))?;
    Ok(Listener { listener, pinged_at: Instant::now() })
}

impl Listener {
    /// Waits for the next notification. Cancel safe.
    ///
    /// # Errors
    /// The connection was lost, and so are later notifications.
    pub async fn next(&mut self) -> Result<News, StoreError> {
        loop {
            if self.pinged_at.elapsed() >= KEEPALIVE {
                self.ping().await.map_err(failed("listen"))?;
            }
            match timeout_at(self.pinged_at + KEEPALIVE, self.listener.try_recv()).await {
                Ok(Ok(Some(notification))) if notification.channel().starts_with(ENQUEUED) => {
                    return Ok(News::Enqueued);
                }
                Ok(Ok(Some(_))) => return Ok(News::Answered),
                Ok(Ok(None)) => {
                    return Err(failed("listen")(std::io::Error::from(std::io::ErrorKind::ConnectionAborted).into()));
                }
                Ok(Err(error)) => return Err(failed("listen")(error)),
                Err(_elapsed) => {}
            }
        }
    }

    async fn ping(&mut self) -> sqlx::Result<()> {
        let response = timeout(ACQUIRE_TIMEOUT, self.listener.execute("SELECT 1")).await;
        response.map_err(|_elapsed| std::io::Error::from(std::io::ErrorKind::TimedOut))??;
        self.pinged_at = Instant::now();
        Ok(())
    }
}

/// Requests a notification of the next message. `false` if the previous request is still open, so
/// that nothing is new. Otherwise scan once more before waiting: a message may have come in between.
pub(crate) async fn sleep(session: &mut Session) -> Result<bool, StoreError> {
    let mut connection = session.connection("sleep").await?;
    let row = sqlx::query_file!("src/dispatcher/sql/sleep.sql").fetch_optional(session.executor(&mut connection)).await;
    let row = row.map_err(failed("sleep"))?;
    session.keep(connection);
    Ok(row.is_some())
}
