//! Lets a pool grow only as far as it needs and the server allows, and shrinks it afterwards.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;

use sqlx::PgPool;
use tokio::time::{Instant, sleep, timeout};

use super::demand::Demand;
use super::refusal;

/// The driver does not announce an idle connection, so the first waiting statement polls for one.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A connection that takes this long to open may have been refused.
const SUSPECT_AFTER: Duration = Duration::from_millis(500);

/// A refusal is reported after this time, which is shortly before the timeouts of pool and statement.
/// Until then, the server may come back.
const REPORT_AFTER: Duration = Duration::from_secs(8);

/// The minimum time between two attempts that find no refusal.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(5);

const SHRINK_INTERVAL: Duration = Duration::from_secs(1);

/// A new connection whose first statement takes this long is waiting in a pooler's queue.
const QUEUED_AFTER: Duration = Duration::from_millis(300);

/// The connections that a pool has opened.
#[derive(Debug, Default)]
pub(super) struct Openings {
    count: AtomicU64,
    /// Each connection that waits in a pooler's queue holds a clone.
    queued: Arc<()>,
}

impl Openings {
    /// Runs a new connection's first statement. A full session pool refuses no connection, but lets that wait.
    pub(super) async fn observe<T>(&self, statement: impl Future<Output = T>) -> T {
        self.count.fetch_add(1, Ordering::Relaxed);
        let mut statement = pin!(statement);
        if let Ok(result) = timeout(QUEUED_AFTER, &mut statement).await {
            return result;
        }
        let _queued = Arc::clone(&self.queued);
        statement.await
    }

    fn queued(&self) -> u32 {
        Arc::strong_count(&self.queued) as u32 - 1
    }
}

/// The state of a pool that its store has opened.
#[derive(Debug)]
pub(crate) struct Growth {
    pool: PgPool,
    openings: Arc<Openings>,
    demand: Mutex<Demand>,
    /// Statements that take turns wait here, in order.
    queue: tokio::sync::Mutex<()>,
    /// When the server was last asked for a refusal in vain. Locked during an attempt.
    diagnosed_at: tokio::sync::Mutex<Option<Instant>>,
}

impl Growth {
    pub(super) fn new(pool: PgPool, openings: Arc<Openings>) -> Self {
        Self {
            pool,
            openings,
            demand: Mutex::new(Demand::new(Instant::now())),
            queue: tokio::sync::Mutex::default(),
            diagnosed_at: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn demand(&self) -> MutexGuard<'_, Demand> {
        self.demand.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn opened(&self) -> u64 {
        self.openings.count.load(Ordering::Relaxed)
    }

    /// From now on, the pool keeps only the connections that it needs.
    pub(super) fn spare(self: &Arc<Self>) {
        let was_sparing = std::mem::replace(&mut self.demand().is_sparing, true);
        if !was_sparing {
            tokio::spawn(shrink(Arc::downgrade(self)));
        }
    }

    /// Runs `acquire`, which takes a connection from the pool. If the server refuses a new one, this
    /// waits for one that is open, and finally fails with the refusal.
    pub(super) async fn take<T, F>(&self, acquire: impl Fn() -> F) -> Result<T, sqlx::Error>
    where
        F: Future<Output = Result<T, sqlx::Error>>,
    {
        let refused = async {
            sleep(REPORT_AFTER).await;
            self.diagnose().await
        };
        tokio::select! {
            biased;
            taken = self.take_open_or_new(acquire) => taken,
            Some(refusal) = refused => Err(refusal),
        }
    }

    async fn take_open_or_new<T, F: Future<Output = T>>(&self, acquire: impl Fn() -> F) -> T {
        loop {
            let turn = self.wait_for_turn().await;
            let is_suspect = self.would_open() && !self.demand().is_refused(Instant::now());
            let mut acquiring = pin!(acquire());
            // The first poll takes the idle connection, so the next statement cannot count on it too.
            if let Poll::Ready(taken) = futures::poll!(&mut acquiring) {
                return taken;
            }
            drop(turn);
            tokio::select! {
                biased;
                taken = acquiring => return taken,
                () = self.limit_reached(is_suspect) => self.demand().count_refusal(Instant::now()),
            }
        }
    }

    /// Whether the pool would open a connection for the next statement.
    fn would_open(&self) -> bool {
        self.pool.num_idle() == 0 && self.pool.size() < self.pool.options().get_max_connections()
    }

    async fn wait_for_turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let arrived = Instant::now();
        self.demand().count_statement(arrived);
        if !self.demand().takes_turns(arrived) {
            return None;
        }
        let turn = self.queue.lock().await;
        while self.must_wait(arrived) {
            sleep(POLL_INTERVAL).await;
        }
        Some(turn)
    }

    fn must_wait(&self, arrived: Instant) -> bool {
        let now = Instant::now();
        let mut demand = self.demand();
        let would_grow = self.would_open() && self.pool.size() > 0;
        would_grow && demand.takes_turns(now) && !demand.grows(arrived, now)
    }

    /// Returns once a statement is known to wait for a connection beyond a server's or a pooler's limit.
    /// Unless it `is_suspect`, it could also be waiting for a full pool, which has no idle connection.
    async fn limit_reached(&self, mut is_suspect: bool) {
        loop {
            sleep(SUSPECT_AFTER).await;
            // With no open connection to wait for, it keeps its place in the pooler's queue.
            if (1..self.pool.size()).contains(&self.openings.queued()) {
                return;
            }
            let is_opening = std::mem::take(&mut is_suspect) || self.pool.num_idle() > 0;
            if is_opening && self.diagnose().await.is_some_and(|refusal| refusal::is_limit(&refusal)) {
                return;
            }
        }
    }

    async fn diagnose(&self) -> Option<sqlx::Error> {
        let mut diagnosed_at = self.diagnosed_at.lock().await;
        if diagnosed_at.is_some_and(|at| at.elapsed() < DIAGNOSIS_INTERVAL) {
            return None;
        }
        *diagnosed_at = Some(Instant::now());
        let refusal = refusal::find(&self.pool.connect_options()).await?;
        *diagnosed_at = None;
        Some(refusal)
    }

    fn has_surplus(&self) -> bool {
        self.pool.size() > self.demand().needed(Instant::now())
    }
}

/// Closes surplus connections until the store is dropped. It closes one at a time, so that a pool
/// which still needs most of them loses only one.
async fn shrink(growth: Weak<Growth>) {
    loop {
        sleep(SHRINK_INTERVAL).await;
        let Some(growth) = growth.upgrade() else { return };
        if growth.has_surplus()
            && let Some(idle) = growth.pool.try_acquire()
        {
            let _closed = timeout(SHRINK_INTERVAL, idle.close()).await;
        }
    }
}
