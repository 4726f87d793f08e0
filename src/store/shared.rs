//! One connection for the stores of several schemas in a database.
//!
//! A statement that finds it in use waits briefly, and then uses its store's own pool. So a store
//! whose statements hang cannot starve the others.
//!
//! PostgreSQL plans a statement again after a change of `search_path`. That suits the console, but
//! would cost a dispatcher more than its claims do.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};
use tokio::time::{Instant, timeout};

use super::health::{PING_AFTER_IDLE, PING_TIMEOUT, is_writable, with_timeout};
use super::login::Address;
use super::{Store, quoted};

/// After waiting in vain, a store does not wait again for this long.
const IMPATIENT_FOR: Duration = Duration::from_secs(5);

/// Empty until the first statement, during each, and after one that was cancelled or lost the connection.
type Slot = tokio::sync::Mutex<Option<Open>>;

/// The shared connections of this process.
static SLOTS: Mutex<Vec<(Address, Weak<Slot>)>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct Open {
    connection: PgConnection,
    /// Its `search_path`. `None`: the role's.
    schema: Option<Arc<str>>,
    checked_at: Instant,
}

/// One store's access to the shared connection of its database.
#[derive(Debug)]
pub(crate) struct Shared {
    slot: Arc<Slot>,
    patience: Duration,
    impatient_until: Mutex<Instant>,
}

impl Shared {
    fn join(address: Address, patience: Duration) -> Self {
        let mut slots = SLOTS.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|(_, slot)| slot.strong_count() > 0);
        let existing = slots.iter().filter(|(known, _)| *known == address).find_map(|(_, slot)| slot.upgrade());
        let slot = existing.unwrap_or_else(|| {
            let slot = Arc::default();
            slots.push((address, Arc::downgrade(&slot)));
            slot
        });
        Self { slot, patience, impatient_until: Mutex::new(Instant::now()) }
    }

    /// The connection, in the schema of `store`. `None` if it stays in use.
    async fn borrow(&self, store: &Store) -> Result<Option<Borrowed<'_>>, sqlx::Error> {
        let Some(mut slot) = self.lock().await else { return Ok(None) };
        let mut open = slot.take();
        if let Some(unchecked) = &mut open
            && !unchecked.is_usable().await
        {
            open = None;
        }
        let mut open = if let Some(open) = open { open } else { Open::new(store).await? };
        open.enter(store.schema.as_ref()).await?;
        Ok(Some(Borrowed { slot, open }))
    }

    async fn lock(&self) -> Option<tokio::sync::MutexGuard<'_, Option<Open>>> {
        let impatient_until = || self.impatient_until.lock().unwrap_or_else(PoisonError::into_inner);
        if Instant::now() < *impatient_until() {
            return self.slot.try_lock().ok();
        }
        let locked = timeout(self.patience, self.slot.lock()).await;
        locked.inspect_err(|_| *impatient_until() = Instant::now() + IMPATIENT_FOR).ok()
    }

    pub(super) async fn close(&self) {
        if let Some(open) = self.slot.lock().await.take() {
            let _closed = open.connection.close().await;
        }
    }
}

impl Open {
    /// Takes a connection out of the store's pool, which has its settings and current credentials.
    async fn new(store: &Store) -> Result<Self, sqlx::Error> {
        let connection = store.acquire().await?.detach();
        Ok(Self { connection, schema: store.schema.clone(), checked_at: Instant::now() })
    }

    /// After a failover a connection may be read-only for good. A new one reaches the primary.
    async fn is_usable(&mut self) -> bool {
        if self.checked_at.elapsed() < PING_AFTER_IDLE {
            return true;
        }
        self.checked_at = Instant::now();
        with_timeout(PING_TIMEOUT, is_writable(&mut self.connection)).await.unwrap_or(false)
    }

    async fn enter(&mut self, schema: Option<&Arc<str>>) -> Result<(), sqlx::Error> {
        if self.schema.as_ref() != schema {
            let path = schema.map_or_else(|| "DEFAULT".to_owned(), |schema| quoted(schema));
            self.connection.execute(AssertSqlSafe(format!("SET search_path = {path}"))).await?;
            self.schema = schema.cloned();
        }
        Ok(())
    }
}

/// The shared connection during one statement. Dropping this closes it, since its state is unknown.
pub(super) struct Borrowed<'s> {
    slot: tokio::sync::MutexGuard<'s, Option<Open>>,
    open: Open,
}

impl Borrowed<'_> {
    pub(super) const fn connection(&mut self) -> &mut PgConnection {
        &mut self.open.connection
    }

    /// After a failure, the ping sends a pending rollback, and shows whether the connection has survived.
    pub(super) async fn give_back(mut self, has_failed: bool) {
        if !has_failed || with_timeout(PING_TIMEOUT, self.open.connection.ping()).await.is_ok() {
            *self.slot = Some(self.open);
        }
    }
}

impl Store {
    /// Shares a connection with the other stores of this process that do so and have the same URL. They
    /// must all run on one runtime. The store's own pool serves transactions, and statements that
    /// have waited for `patience`. Through a pooler, which shares connections itself, it serves all.
    #[cfg_attr(not(feature = "console"), expect(dead_code, reason = "only the console shares a connection"))]
    pub(crate) fn sharing_a_connection(self, patience: Duration) -> Self {
        self.spare_connections();
        let address = self.address().filter(|_| !self.is_pooled);
        Self { shared: address.map(|address| Arc::new(Shared::join(address, patience))), ..self }
    }

    /// `None` if the statement must use the pool.
    pub(super) async fn borrow_shared(&self) -> Result<Option<Borrowed<'_>>, sqlx::Error> {
        match &self.shared {
            Some(shared) => Box::pin(shared.borrow(self)).await,
            None => Ok(None),
        }
    }
}
