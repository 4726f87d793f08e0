//! Applies an inbox's messages with an async function, in the application's database.
//!
//! The function's changes and the record that the message was applied commit together, so a
//! repeated delivery has no effect.
//!
//! ```no_run
//! use ordered_outbox::handler::{Event, Handler, HandlerError};
//! use ordered_outbox::{Dispatcher, DispatcherConfig, Store};
//! use sqlx::{PgConnection, PgPool};
//!
//! async fn book(event: Event, tx: &mut PgConnection) -> Result<(), HandlerError> {
//!     let cents: i64 = event.body.parse().map_err(HandlerError::invalid_payload)?;
//!     sqlx::query("INSERT INTO ledger VALUES ($1)").bind(cents).execute(tx).await?;
//!     Ok(())
//! }
//!
//! # async fn run(pool: PgPool, inbox: Store) -> Result<(), Box<dyn std::error::Error>> {
//! let config = DispatcherConfig::default();
//! let handler = Handler::new(pool, &inbox, config.publish_timeout, book).await?;
//! let dispatcher = Dispatcher::new(inbox, handler, config)?;
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, PgPool, Postgres};

use crate::binary::{self, BINARY_HEADER};
use crate::database_error::describe;
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::reply::Reply;
use crate::model::unordered;
use crate::publisher::{Destination, Limits, Publisher};
use crate::schema;
use crate::store::{Store, StoreError};

mod error;

pub use crate::model::cause::Cause;
pub use error::HandlerError;

/// An `async fn(Event, &mut PgConnection) -> Result<(), HandlerError>`, or such an async closure.
/// A closure is cloned for each message.
pub trait HandlerFn<'t>: FnOnce(Event, &'t mut PgConnection) -> Self::Future + Clone + Send + Sync + 'static {
    /// What the function returns.
    type Future: Future<Output = Result<(), HandlerError>> + Send;
}

impl<'t, F, R> HandlerFn<'t> for F
where
    F: FnOnce(Event, &'t mut PgConnection) -> R + Clone + Send + Sync + 'static,
    R: Future<Output = Result<(), HandlerError>> + Send,
{
    type Future = R;
}

/// A [`Publisher`] that calls a function for each message, in a transaction. Its destination is
/// named `handler`.
pub struct Handler<F> {
    pool: PgPool,
    function: F,
    source: String,
    /// Calls `outbox_apply` by its qualified name, so that `search_path` stays the application's.
    apply: Arc<str>,
    acquire_timeout: Duration,
    destination: Destination,
    /// Each call that has a connection holds a clone.
    calls: Arc<()>,
}

impl<F> fmt::Debug for Handler<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").field("source", &self.source).finish_non_exhaustive()
    }
}

/// Closes the connection if a call is cancelled. A rollback would wait for the running statement.
struct Checkout {
    connection: PoolConnection<Postgres>,
    is_reusable: bool,
}

impl Drop for Checkout {
    fn drop(&mut self) {
        if !self.is_reusable {
            self.connection.close_on_drop();
        }
    }
}

impl<F: for<'t> HandlerFn<'t>> Handler<F> {
    /// `pool` is the application's, and must connect to the database of `inbox`. A call waits for a
    /// connection for a quarter of the dispatcher's `publish_timeout`.
    ///
    /// # Errors
    /// The database is unavailable, or the inbox is not migrated.
    pub async fn new(pool: PgPool, inbox: &Store, publish_timeout: Duration, function: F) -> Result<Self, StoreError> {
        let failed = |source| StoreError::Query { step: "find the inbox (see `outbox migrate --inbox`)", source };
        let mut tx = inbox.transaction().await.map_err(failed)?;
        // unnamed, because the store may connect through a pooler
        let schema = sqlx::query_file_scalar!("src/inbox/handler/sql/schema.sql").persistent(false);
        let schema = schema.fetch_one(&mut *tx).await.map_err(failed)?;
        tx.commit().await.map_err(failed)?;
        Ok(Self {
            pool,
            function,
            source: schema::source(inbox).await?,
            apply: include_str!("handler/sql/apply.sql").replace("{schema}", &schema).into(),
            acquire_timeout: publish_timeout / 4,
            destination: Destination::new("handler"),
            calls: Arc::default(),
        })
    }

    async fn handle(&self, message: &Message) -> (Outcome, Reply) {
        let connection = tokio::time::timeout(self.acquire_timeout, self.pool.acquire()).await;
        let mut checkout = match connection.unwrap_or(Err(sqlx::Error::PoolTimedOut)) {
            Ok(connection) => Checkout { connection, is_reusable: false },
            Err(error) => {
                // if other calls have the connections, fewer concurrent calls are the remedy
                let is_busy = matches!(error, sqlx::Error::PoolTimedOut) && Arc::strong_count(&self.calls) > 1;
                let trouble = if is_busy { Trouble::Throttled } else { Trouble::Network };
                let error = format!("no connection: {}; check the database and the pool size", describe(&error));
                return (Outcome::Unavailable { trouble, error }, Reply::NoConnection);
            }
        };
        let _call = Arc::clone(&self.calls);
        let result = self.transact(message, &mut checkout.connection).await;
        // the ping also sends the rollback
        checkout.is_reusable = result.is_ok() || checkout.connection.ping().await.is_ok();
        result.map_or_else(|error| error.into_outcome(!checkout.is_reusable), |()| (Outcome::published(), Reply::None))
    }

    async fn transact(&self, message: &Message, connection: &mut PgConnection) -> Result<(), HandlerError> {
        let event = Event::new(message, &self.source)?;
        let mut tx = connection.begin().await.map_err(HandlerError::of("BEGIN failed"))?;
        let (is_new, began): (bool, String) = sqlx::query_as(AssertSqlSafe(Arc::clone(&self.apply)))
            .bind(message.idempotency_key(&self.source))
            .fetch_one(&mut *tx)
            .await
            .map_err(HandlerError::of("outbox_apply failed"))?;
        if is_new {
            let call = AssertUnwindSafe(async { self.function.clone()(event, &mut tx).await });
            call.catch_unwind().await.map_err(|panic| HandlerError::panicked(&*panic))??;
            // COMMIT reports success for an aborted transaction, and outside of one.
            let current =
                sqlx::query_file_scalar!("src/inbox/handler/sql/transaction.sql")
                    .fetch_one(&mut *tx)
                    .await
                    .map_err(HandlerError::of("the function ignored an SQL error: return it, or use a savepoint"))?;
            if current != began {
                return Err(HandlerError::of("the function ended the transaction")("remove its COMMIT or ROLLBACK"));
            }
        }
        tx.commit().await.map_err(HandlerError::of("COMMIT failed"))
    }
}

impl<F: for<'t> HandlerFn<'t>> Publisher for Handler<F> {
    fn destination(&self, _message: &Message) -> Option<Destination> {
        Some(self.destination.clone())
    }

    fn destinations(&self) -> Vec<Destination> {
        vec![self.destination.clone()]
    }

    fn limits(&self, _destination: &Destination) -> Limits {
        Limits { entries: 1, bytes: usize::MAX }
    }

    fn size(&self, message: &Message) -> usize {
        message.size_bytes()
    }

    fn is_handler(&self, _destination: &Destination) -> bool {
        true
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.publish_with_replies(destination, messages).await.into_iter().map(|(outcome, _)| outcome).collect()
    }

    async fn publish_with_replies(&self, _destination: &Destination, messages: &[Message]) -> Vec<(Outcome, Reply)> {
        let mut outcomes: Vec<(Outcome, Reply)> = Vec::with_capacity(messages.len());
        for message in messages {
            let is_blocked = std::iter::zip(messages, &outcomes)
                .any(|(earlier, (outcome, _))| earlier.aggregate_id == message.aggregate_id && !outcome.is_published());
            outcomes.push(if is_blocked { (Outcome::Untried, Reply::None) } else { self.handle(message).await });
        }
        outcomes
    }
}

/// A message to apply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The producer's source. With `id`, it identifies the message.
    pub source: String,
    /// The id that the producer knows.
    pub id: String,
    /// The aggregate type.
    pub aggregate_type: String,
    /// The order key.
    pub aggregate_id: String,
    /// What happened.
    pub event_type: String,
    /// The body as it was received, which need not be JSON. A binary body is Base64 here.
    pub body: String,
    /// A [binary body](crate::NewMessage::from_bytes). The header `outbox-binary` has its content type.
    pub bytes: Option<Vec<u8>>,
    /// The producer's headers.
    pub headers: BTreeMap<String, String>,
    cause: Option<Cause>,
}

impl Event {
    /// The message whose handler enqueued this one. `None` if it was enqueued outside a handler.
    #[must_use]
    pub const fn cause(&self) -> Option<&Cause> {
        self.cause.as_ref()
    }

    /// The aggregate id as its producer enqueued it. That of an [unordered](crate::NewMessage::unordered)
    /// message is stored with the suffix `#ID`, which [`aggregate_id`](Self::aggregate_id) includes.
    #[must_use]
    pub fn enqueued_aggregate_id(&self) -> &str {
        // An inbox appends to an id that it already knows.
        let id = self.id.split('-').next().and_then(|id| id.parse().ok());
        id.map_or(&self.aggregate_id, |id| unordered::key(&self.aggregate_id, id))
    }

    /// A message that was not received from a queue has the identity of its own row.
    pub(super) fn new(message: &Message, own_source: &str) -> Result<Self, HandlerError> {
        let headers = message.headers().map_err(HandlerError::of("the headers are invalid"))?;
        let mut headers = BTreeMap::from_iter(headers);
        let bytes = headers.contains_key(BINARY_HEADER).then(|| binary::decode_unless_json(&message.payload));
        let received = headers.remove("outbox:source").zip(headers.remove("outbox:id"));
        let (source, id) = received.unwrap_or_else(|| (own_source.to_owned(), message.id.to_string()));
        headers.retain(|name, _| !name.starts_with("outbox:"));
        Ok(Self {
            cause: Cause::take(&mut headers, &id),
            source,
            id,
            aggregate_type: message.aggregate_type.clone(),
            aggregate_id: message.aggregate_id.clone(),
            event_type: message.event_type.clone(),
            body: message.payload.clone(),
            bytes: bytes.transpose().map_err(HandlerError::permanent)?.flatten(),
            headers,
        })
    }
}
