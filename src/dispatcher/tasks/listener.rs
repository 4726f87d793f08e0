//! Wakes the claimer when a message is enqueued, or an operator acts.
//!
//! For latency only: the next poll finds whatever a lost notification announced.
//!
//! The dispatchers of a process that spare connections, and have the same database URL, share one
//! listener. The first one *leads*: it owns the connection, on its own runtime, and wakes the others.
//! When it stops or loses the connection, all subscriptions end, and another one takes the lead.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use sqlx::Executor as _;
use sqlx::postgres::{PgListener, PgPoolOptions};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::{DATABASE_BACKOFF, Task};
use crate::dispatcher::wakeup::{WakeReason, Wakeup};
use crate::store::health::with_timeout;
use crate::store::pool::{ACQUIRE_TIMEOUT, needs_session};
use crate::store::{Address, Session, Store, StoreError, failed, refusal};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// The channel that `wake.sql` notifies. Both names end with the oid of the outbox.
const ANSWERED: &str = "outbox_answered_";

/// The channel that the trigger `outbox_wake` notifies.
const ENQUEUED: &str = "outbox_enqueued_";

/// A listener that does not read makes PostgreSQL's queue grow, and every NOTIFY slower. So the
/// server disconnects one that is idle or does not accept data.
const TIMEOUTS: &str = "SET idle_session_timeout = '2min'; SET tcp_user_timeout = '20s'";

/// Notifications do not count as activity. The keepalive also finds a connection that a firewall dropped.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// Further dispatchers wait until the leader has read these subscriptions.
const MAX_UNREAD: usize = 16;

/// How to subscribe with each leader of this process.
static LEADERS: Mutex<Vec<(Address, mpsc::Sender<Subscription>)>> = Mutex::new(Vec::new());

pub(in crate::dispatcher) struct Notifications {
    store: Store,
    wakeup: Arc<Wakeup>,
    leader: Option<Leader>,
}

impl Notifications {
    pub(in crate::dispatcher) const fn new(store: Store, wakeup: Arc<Wakeup>) -> Self {
        Self { store, wakeup, leader: None }
    }

    /// Takes the lead, or follows a leader until that stops listening.
    async fn join(&mut self) -> Result<(), StoreError> {
        loop {
            let outbox = outbox_oid(&self.store).await?;
            let (active, ended) = oneshot::channel();
            let subscription = Subscription { outbox, wakeup: Arc::clone(&self.wakeup), active };
            let leader = match elect(&self.store) {
                Role::Follower(leader) => leader,
                Role::Leader(requests) => {
                    let listener = connect(&self.store).await?;
                    let leader =
                        self.leader.insert(Leader { listener, requests, subscriptions: Vec::new(), _own: ended });
                    return leader.subscribe(subscription).await;
                }
            };
            // If the leader has just ended, this drops the subscription.
            drop(leader.send(subscription).await);
            let _ended = ended.await;
            // Following a leader that never connected is no success, which would reset the backoff.
            if self.wakeup.is_listening() {
                self.wakeup.set_listening(false);
                return Ok(());
            }
        }
    }
}

impl Task for Notifications {
    const NAME: &'static str = "listener";
    const IS_PROMPT: bool = false;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        match &mut self.leader {
            Some(leader) => leader.step().await?,
            None => self.join().await?,
        }
        Ok(Duration::ZERO)
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, failures: u32) -> Duration {
        self.leader = None;
        self.wakeup.set_listening(false);
        repeated!(log, warn, %error, failures, "listen failed; polling for new messages and resolutions");
        DATABASE_BACKOFF.full_jitter(failures)
    }
}

enum Role {
    Leader(mpsc::Receiver<Subscription>),
    Follower(mpsc::Sender<Subscription>),
}

fn elect(store: &Store) -> Role {
    let address = store.is_sparing().then(|| store.address()).flatten();
    let mut leaders = LEADERS.lock().unwrap_or_else(PoisonError::into_inner);
    leaders.retain(|(_, leader)| !leader.is_closed());
    if let Some((_, leader)) = leaders.iter().find(|(known, _)| Some(*known) == address) {
        return Role::Follower(leader.clone());
    }
    let (leader, requests) = mpsc::channel(MAX_UNREAD);
    leaders.extend(address.map(|address| (address, leader)));
    Role::Leader(requests)
}

/// One dispatcher's interest in the notifications of its outbox.
struct Subscription {
    outbox: i32,
    wakeup: Arc<Wakeup>,
    /// Either side ends the subscription by dropping its half.
    active: oneshot::Sender<()>,
}

struct Leader {
    listener: Listener,
    requests: mpsc::Receiver<Subscription>,
    subscriptions: Vec<Subscription>,
    /// Keeps the leader's own subscription active.
    _own: oneshot::Receiver<()>,
}

impl Leader {
    /// Handles one notification or one new subscription.
    async fn step(&mut self) -> Result<(), StoreError> {
        tokio::select! {
            Some(subscription) = self.requests.recv() => self.subscribe(subscription).await,
            channel = self.listener.next_channel() => {
                self.wake(&channel?);
                Ok(())
            }
        }
    }

    async fn subscribe(&mut self, subscription: Subscription) -> Result<(), StoreError> {
        self.listener.add(subscription.outbox).await.map_err(failed("listen"))?;
        subscription.wakeup.set_listening(true);
        // A notification may have been missed.
        subscription.wakeup.wake(WakeReason::Resolved);
        self.subscriptions.retain(|subscription| !subscription.active.is_closed());
        self.subscriptions.push(subscription);
        Ok(())
    }

    fn wake(&self, channel: &str) {
        let reason = if channel.starts_with(ENQUEUED) { WakeReason::Enqueued } else { WakeReason::Resolved };
        for subscription in &self.subscriptions {
            if channels(subscription.outbox).iter().any(|own| own == channel) {
                subscription.wakeup.wake(reason);
            }
        }
    }
}

fn channels(outbox: i32) -> [String; 2] {
    [ANSWERED, ENQUEUED].map(|prefix| format!("{prefix}{}", outbox.cast_unsigned()))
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

/// Listens to the store's outbox alone. Fails through a pooler.
pub(crate) async fn listen(store: &Store) -> Result<Listener, StoreError> {
    let mut listener = connect(store).await?;
    listener.add(outbox_oid(store).await?).await.map_err(failed("listen"))?;
    Ok(listener)
}

async fn outbox_oid(store: &Store) -> Result<i32, StoreError> {
    let outbox = sqlx::query_file_scalar!("src/dispatcher/sql/outbox_oid.sql").fetch_one(store.executor()).await;
    outbox.map_err(failed("listen"))
}

/// Opens a connection outside the pool, which has none to spare.
async fn connect(store: &Store) -> Result<Listener, StoreError> {
    if store.shares_backends().await.map_err(failed("listen"))? {
        return Err(failed("listen")(needs_session()));
    }
    let open = || async {
        let options = store.pool.connect_options();
        let own = PgPoolOptions::new().max_connections(1).acquire_timeout(ACQUIRE_TIMEOUT);
        match PgListener::connect_with(&own.connect_lazy_with((*options).clone())).await {
            Err(timeout @ sqlx::Error::PoolTimedOut) => Err(refusal::find(&options).await.unwrap_or(timeout)),
            opened => opened,
        }
    };
    let mut listener = store.log_in(open).await.map_err(failed("listen"))?;
    // The caller reconnects, since it has to poll for what it missed.
    listener.eager_reconnect(false);
    listener.execute(TIMEOUTS).await.map_err(failed("listen"))?;
    Ok(Listener { listener, pinged_at: Instant::now() })
}

impl Listener {
    /// Also listens to the outbox with this oid.
    async fn add(&mut self, outbox: i32) -> sqlx::Result<()> {
        let adding = async {
            sqlx::query_file!("src/dispatcher/sql/listening.sql", outbox).fetch_one(&mut self.listener).await?;
            self.listener.listen_all(channels(outbox).iter().map(String::as_str)).await
        };
        with_timeout(ACQUIRE_TIMEOUT, adding).await
    }

    /// Waits for the next notification. Cancel safe.
    ///
    /// # Errors
    /// The connection was lost, and so are later notifications.
    pub async fn next(&mut self) -> Result<News, StoreError> {
        let channel = self.next_channel().await?;
        Ok(if channel.starts_with(ENQUEUED) { News::Enqueued } else { News::Answered })
    }

    async fn next_channel(&mut self) -> Result<String, StoreError> {
        loop {
            if self.pinged_at.elapsed() >= KEEPALIVE {
                self.ping().await.map_err(failed("listen"))?;
            }
            match timeout_at(self.pinged_at + KEEPALIVE, self.listener.try_recv()).await {
                Ok(Ok(Some(notification))) => return Ok(notification.channel().to_owned()),
                Ok(Ok(None)) => {
                    return Err(failed("listen")(std::io::Error::from(std::io::ErrorKind::ConnectionAborted).into()));
                }
                Ok(Err(error)) => return Err(failed("listen")(error)),
                Err(_elapsed) => {}
            }
        }
    }

    async fn ping(&mut self) -> sqlx::Result<()> {
        with_timeout(ACQUIRE_TIMEOUT, self.listener.execute("SELECT 1")).await?;
        self.pinged_at = Instant::now();
        Ok(())
    }
}

/// Requests a notification of the next message. `false` if the previous request is still open, so
/// that nothing is new. Otherwise scan once more before waiting: a message may have come in between.
pub(crate) async fn request_notification(session: &mut Session) -> Result<bool, StoreError> {
    let mut connection = session.connection("sleep").await?;
    let row = sqlx::query_file!("src/dispatcher/sql/sleep.sql").fetch_optional(session.executor(&mut connection)).await;
    let row = row.map_err(failed("sleep"))?;
    session.keep(connection);
    Ok(row.is_some())
}
