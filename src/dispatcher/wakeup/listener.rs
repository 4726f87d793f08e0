//! The listener: wakes the claimer when there are new messages, and when a person has answered.
//!
//! For speed only: what is not heard is found by the next poll.

use std::sync::Arc;
use std::time::Duration;

use sqlx::Executor as _;
use sqlx::postgres::{PgListener, PgPoolOptions};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{Reason, Wakeup};
use crate::dispatcher::tasks::DATABASE_BACKOFF;
use crate::store::pool::{ACQUIRE_TIMEOUT, needs_session};
use crate::store::{Session, Store, StoreError, failed};
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::claim::listener";

/// Listens until asked to stop.
pub(crate) async fn run(store: Store, wakeup: Arc<Wakeup>, stop: CancellationToken) {
    let failed = Repeated::default();
    let mut failures = 0;
    loop {
        let Err(error) = tokio::select! {
            () = stop.cancelled() => return,
            ended = receive(&store, &wakeup, &mut failures) => ended,
        };
        wakeup.is_notified(false);
        failures += 1;
        repeated!(target: LOG, failed, warn, %error, failures, "listen failed; polling for new messages and resolutions");
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(DATABASE_BACKOFF.full_jitter(failures)) => {}
        }
    }
}

async fn receive(store: &Store, wakeup: &Wakeup, failures: &mut u32) -> Result<std::convert::Infallible, StoreError> {
    let mut listener = store.listen().await?;
    *failures = 0;
    wakeup.is_notified(true);
    // something may have come before
    wakeup.wake(Reason::Answered);
    loop {
        wakeup.wake(match listener.next().await? {
            News::Enqueued => Reason::Enqueued,
            News::Answered => Reason::Answered,
        });
    }
}

/// The channel that `sql/wake.sql` notifies. Both names end with the oid of the outbox.
const ANSWERED: &str = "outbox_answered_";

/// The channel that the trigger `outbox_wake` notifies.
const ENQUEUED: &str = "outbox_enqueued_";

/// What PostgreSQL keeps for a listener that does not read would grow for ever, and with it the time that each NOTIFY takes. It
/// sends one away that has not said a word for so long; or, where it waits to be rid of what it has to report, that does not take it.
const SILENCE: &str = "SET idle_session_timeout = '2min'; SET tcp_user_timeout = '20s'";

/// How often it says one, however much it hears: to hear is not to speak. So a connection that a firewall has forgotten is
/// found, too.
const SPEAK_EVERY: Duration = Duration::from_secs(30);

/// What was heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    /// An operator has answered, or released a hold.
    Answered,
    /// There are new messages. Told once after each [`Session::sleep`].
    Enqueued,
}

/// Hears what is committed. Has a connection of its own.
#[derive(Debug)]
pub struct Listener {
    listener: PgListener,
    spoke: Instant,
}

/// Listens from now on. The connection does not come from the pool, which has none to spare.
///
/// # Errors
/// No connection could be opened, it goes through a pooler in transaction mode, or a statement
/// failed.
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
    // the caller decides when: it has to search for what it did not hear
    listener.eager_reconnect(false);
    listener.execute(SILENCE).await.map_err(failed("listen"))?;
    let listening = sqlx::query_file!("src/dispatcher/sql/listening.sql", outbox);
    listening.fetch_one(&mut listener).await.map_err(failed("listen"))?;
    let channels = [ANSWERED, ENQUEUED].map(|prefix| format!("{prefix}{}", outbox.cast_unsigned()));
    listener.listen_all(channels.iter().map(String::as_str)).await.map_err(failed("listen"))?;
    Ok(Listener { listener, spoke: Instant::now() })
}

impl Listener {
    /// Waits for the next. Dropped half-way, it has missed nothing.
    ///
    /// # Errors
    /// The connection was lost; what is reported from then on is not heard.
    pub async fn next(&mut self) -> Result<News, StoreError> {
        loop {
            if self.spoke.elapsed() >= SPEAK_EVERY {
                self.speak().await.map_err(failed("listen"))?;
            }
            match timeout_at(self.spoke + SPEAK_EVERY, self.listener.try_recv()).await {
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

    async fn speak(&mut self) -> sqlx::Result<()> {
        let spoken = timeout(ACQUIRE_TIMEOUT, self.listener.execute("SELECT 1")).await;
        spoken.map_err(|_elapsed| std::io::Error::from(std::io::ErrorKind::TimedOut))??;
        self.spoke = Instant::now();
        Ok(())
    }
}

/// Asks to be notified of the next message that is committed. `false` if that was asked before, and no notice came since; then
/// nothing is new. Otherwise check once more before you wait: a message may have come in between.
///
/// # Errors
/// The statement failed; new messages are found by the next poll.
pub(crate) async fn sleep(session: &mut Session) -> Result<bool, StoreError> {
    let mut connection = session.connection("sleep").await?;
    let said =
        sqlx::query_file!("src/dispatcher/sql/sleep.sql").fetch_optional(session.executor(&mut connection)).await;
    let said = said.map_err(failed("sleep"))?;
    session.keep(connection);
    Ok(said.is_some())
}
