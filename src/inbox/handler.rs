//! Applies an inbox's messages with an async function, in the application's database.
//!
//! The function's changes and the record that the message was applied commit together, so a
//! repeated delivery has no effect. [`Service`](crate::service::Service) builds on this module, and adds
//! typed events, and functions with the application's state and errors.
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

use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::BoxFuture;
use humantime::format_duration;
use sqlx::{Connection as _, PgConnection, PgPool, PgTransaction};
use tokio::time::Instant;
use tracing::Instrument as _;

use self::calls::CallRecords;
use self::connection::CallConnection;
use self::group::GroupApplier;
use self::remote::RemoteType;
use self::report::ErrorHook;
use self::sharing::SharedSets;
use self::transaction::{APPLY_FAILED, Applier, Deadline, OVERTIME, ensure_ended};
use crate::database_error::describe;
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::publish_error::Origin;
use crate::publisher::{Destination, Limits, Publisher};
use crate::schema;
use crate::store::{Store, StoreError};

pub(crate) mod calls;
mod connection;
mod error;
mod event;
pub(crate) mod group;
mod plan;
mod pool_share;
pub(crate) mod remote;
pub(crate) mod report;
pub(crate) mod shared_set;
pub(crate) mod sharing;
pub(crate) mod transaction;

pub use crate::model::cause::Cause;
pub use error::{FailureKind, HandlerError};
pub use event::Event;
pub(crate) use event::EventTimes;

pub(crate) const DESTINATION: &str = "handler";

/// The destination of every [`Handler`]. A dispatcher knows by it that a function runs in its own process,
/// also behind a publisher that wraps the handler.
pub(crate) static IN_PROCESS: LazyLock<Destination> = LazyLock::new(|| Destination::new(DESTINATION));

/// The same for a handler whose functions share transactions.
pub(crate) static IN_PROCESS_SHARING: LazyLock<Destination> = LazyLock::new(|| Destination::new(DESTINATION));

/// A request starts no further message after this, so that each has nearly the whole timeout.
const MAX_BATCH_TIME: Duration = Duration::from_millis(250);

const MAX_BATCH_MESSAGES: usize = 100;

/// How much longer than its timeout the dispatcher waits for a request, which ends by itself and can then say why.
pub(crate) const REQUEST_OVERTIME: Duration = OVERTIME.saturating_add(Duration::from_millis(50));

/// The time that a request has.
#[derive(Clone, Copy)]
struct TimeLimits {
    /// No further message starts after this.
    start_by: Instant,
    /// A function that is still running is cancelled then.
    end_by: Instant,
    /// The functions have run before in this request, in a group that was rolled back.
    is_rerun: bool,
}

/// The result of a message that was not applied.
type Failure = Outcome;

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

/// The form in which every function is called: with the whole transaction of its message.
pub(crate) type TransactionFn =
    Arc<dyn for<'a, 'c> Fn(Event, &'a mut PgTransaction<'c>) -> BoxFuture<'a, Result<(), HandlerError>> + Send + Sync>;

/// What consecutive calls share, unless their functions share a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    Nothing,
    /// Each call takes a connection from the pool, so the pool's hooks run between any two.
    Request,
    /// They also share the request's connection, and so whatever a function leaves in its session.
    Connection,
}

impl Sharing {
    pub(crate) const fn of_batching(is_batching: bool) -> Self {
        if is_batching { Self::Connection } else { Self::Nothing }
    }
}

/// A [`Publisher`] that calls a function for each message, in a transaction. Its destination is
/// named `handler`.
pub struct Handler<F> {
    pool: PgPool,
    store: Store,
    function: TransactionFn,
    /// The public type names the function that `new` was given.
    function_type: PhantomData<fn() -> F>,
    error_hook: Option<ErrorHook>,
    source: String,
    applier: Applier,
    groups: GroupApplier,
    shared_sets: SharedSets,
    publish_timeout: Duration,
    sharing: Sharing,
    /// `None`: all types.
    aggregate_types: Option<Vec<String>>,
    destination: Destination,
    /// The event types that have a function, each after its aggregate type. `None`: one function takes all.
    types_with_function: Option<Vec<(&'static str, &'static str)>>,
    remote_types: Vec<RemoteType>,
    call_records: CallRecords,
    /// Each call that has a connection holds a clone.
    calls: Arc<()>,
}

impl<F> fmt::Debug for Handler<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").field("source", &self.source).finish_non_exhaustive()
    }
}

impl<F: for<'t> HandlerFn<'t>> Handler<F> {
    /// `pool` is the application's, and must connect to the database of `inbox`. `publish_timeout` is the
    /// dispatcher's. A call is cancelled after it, and waits for a connection for a quarter of it.
    ///
    /// # Errors
    /// The database is unavailable, or the inbox is not migrated.
    pub async fn new(pool: PgPool, inbox: &Store, publish_timeout: Duration, function: F) -> Result<Self, StoreError> {
        let function: TransactionFn = Arc::new(move |event, tx| {
            let function = function.clone();
            Box::pin(async move { function(event, tx).await })
        });
        Self::of_transactions(pool, inbox, publish_timeout, function).await
    }
}

impl<F> Handler<F> {
    /// Like [`new`](Self::new), for a function that takes the transaction itself.
    pub(crate) async fn of_transactions(
        pool: PgPool,
        inbox: &Store,
        publish_timeout: Duration,
        function: TransactionFn,
    ) -> Result<Self, StoreError> {
        let failed = |source| StoreError::Query { step: "find the inbox (see `outbox migrate --inbox`)", source };
        let mut tx = inbox.transaction().await.map_err(failed)?;
        // unnamed, because the store may connect through a pooler
        let schema = sqlx::query_file_scalar!("src/inbox/handler/sql/schema.sql").persistent(false);
        let schema = schema.fetch_one(&mut *tx).await.map_err(failed)?;
        tx.commit().await.map_err(failed)?;

        Ok(Self {
            pool,
            store: inbox.clone(),
            function,
            function_type: PhantomData,
            error_hook: None,
            source: schema::own_source(inbox).await?,
            applier: Applier::new(&schema),
            groups: GroupApplier::new(&schema),
            shared_sets: SharedSets::new(),
            publish_timeout,
            sharing: Sharing::Nothing,
            aggregate_types: None,
            destination: IN_PROCESS.clone(),
            types_with_function: None,
            remote_types: Vec::new(),
            call_records: CallRecords::new(inbox.clone()),
            calls: Arc::default(),
        })
    }

    /// Lets quick calls follow each other on one connection, each in its own transaction. It is off by
    /// default.
    ///
    /// That is faster, but **the pool's hooks do not run between those calls**. What a function leaves in
    /// its session, such as a tenant that it sets without `LOCAL`, then applies to the next message.
    #[must_use]
    pub fn batching(self, is_batching: bool) -> Self {
        self.sharing(Sharing::of_batching(is_batching))
    }

    pub(crate) fn sharing(self, sharing: Sharing) -> Self {
        Self { sharing, ..self }
    }

    pub(crate) fn reporting_to(self, error_hook: Option<ErrorHook>) -> Self {
        Self { error_hook, ..self }
    }

    /// Takes only these aggregate types.
    pub(crate) fn for_types(self, aggregate_types: Option<Vec<String>>) -> Self {
        Self { aggregate_types, ..self }
    }

    /// Says that no other event types have a function. Each follows its aggregate type.
    pub(crate) fn with_functions_for(self, types: Vec<(&'static str, &'static str)>) -> Self {
        Self { types_with_function: Some(types), ..self }
    }

    /// Returns a result for each message that it has started, and so at least one. Only the last can be
    /// a failure: if a later call hung, the dispatcher would never learn of it.
    async fn handle(&self, messages: &[Message]) -> Vec<Outcome> {
        if let [message] = messages
            && let Some(remote) = self.remote_type(message)
        {
            let recorded = Box::pin(self.call_and_record(remote, message)).await;
            return vec![recorded.unwrap_or_else(|failure| failure)];
        }

        let start_by = Instant::now() + MAX_BATCH_TIME.min(self.publish_timeout / 2);
        let limits = TimeLimits { start_by, end_by: Instant::now() + self.publish_timeout, is_rerun: false };
        if self.may_share(messages) {
            return Box::pin(self.handle_sharing(messages, limits)).await;
        }

        let per_connection = if self.sharing == Sharing::Connection { usize::MAX } else { 1 };
        let mut results = Vec::with_capacity(messages.len());

        let applying = async {
            for messages in messages.chunks(per_connection) {
                let connect_by = Instant::now() + self.connection_wait();
                let connect = || self.check_out(connect_by);
                self.apply_on_one_connection(messages, &self.function, limits, connect, &mut results).await?;
                if Instant::now() >= start_by {
                    break;
                }
            }
            Ok(())
        };

        // The dispatcher's timeout would fail every message of a batch.
        let deadline = limits.end_by + OVERTIME;
        let ended = tokio::time::timeout_at(deadline, applying).await;

        if let Err(failure) = ended.unwrap_or_else(|_elapsed| Err(self.timed_out())) {
            if let Some(failed) = messages.get(results.len()) {
                Box::pin(self.note_if_without_function(failed, deadline)).await;
            }
            results.push(failure);
        }
        results
    }

    fn timed_out(&self) -> Failure {
        let error = format!("no response within the publish timeout of {}", format_duration(self.publish_timeout));
        Outcome::TimedOut { error: error.into() }
    }

    /// Adds a result for each message that it applies, and returns the first failure.
    ///
    /// A connection that was opened to a standby stays read-only when the address leads to the primary
    /// again, and the application's own queries can keep it open for ever. So it is closed, and the
    /// pool's next one is tried at once.
    async fn apply_on_one_connection<C: Future<Output = Result<CallConnection, Failure>>>(
        &self,
        messages: &[Message],
        function: &TransactionFn,
        limits: TimeLimits,
        mut connect: impl FnMut() -> C,
        applied: &mut Vec<Outcome>,
    ) -> Result<(), Failure> {
        let applied_before = applied.len();
        let mut untested_connections = self.pool.size();

        loop {
            let mut checkout = connect().await?;
            let result = self.apply_each(messages, function, limits, &mut checkout.connection, applied).await;
            let Err(error) = result else {
                checkout.is_reusable = true;
                return Ok(());
            };

            if error.is_timed_out() {
                return Err(self.timed_out());
            }

            let may_try_another = untested_connections > 0 && applied.len() == applied_before;
            if !(error.is_read_only_in(APPLY_FAILED) && may_try_another) {
                return Err(checkout.attribute(error).await);
            }
            untested_connections -= 1;
        }
    }

    /// How long a function waits for its connection.
    fn connection_wait(&self) -> Duration {
        self.publish_timeout / 4
    }

    async fn check_out(&self, deadline: Instant) -> Result<CallConnection, Failure> {
        let acquired = tokio::time::timeout_at(deadline, self.pool.acquire()).await;
        let connection = acquired.unwrap_or(Err(sqlx::Error::PoolTimedOut)).map_err(|error| {
            // If other calls have the connections, fewer concurrent calls are the remedy.
            let is_busy = matches!(error, sqlx::Error::PoolTimedOut) && Arc::strong_count(&self.calls) > 1;
            let trouble = if is_busy { Trouble::Throttled } else { Trouble::Network };
            let error = format!("no connection: {}; check the database and the pool size", describe(&error));
            Outcome::Unavailable { trouble, error: Origin::NoConnection.error(error) }
        })?;
        Ok(CallConnection::new(connection, &self.calls, None))
    }

    /// Applies these messages, each in its own transaction, until one fails or ends after `limits.start_by`.
    async fn apply_each(
        &self,
        messages: &[Message],
        function: &TransactionFn,
        limits: TimeLimits,
        connection: &mut PgConnection,
        applied: &mut Vec<Outcome>,
    ) -> Result<(), HandlerError> {
        let mut tx = connection.begin().await.map_err(HandlerError::of_own_step("BEGIN failed"))?;
        let mut rest = messages;
        let deadline = Some(Deadline { at: limits.end_by, store: &self.store });
        let rerun_hook = self.error_hook.as_ref().filter(|_| limits.is_rerun).map(ErrorHook::except_timeouts);
        let error_hook = rerun_hook.as_ref().or(self.error_hook.as_ref());

        let last_outcome = loop {
            let [message, later @ ..] = rest else { return Ok(()) };
            rest = later;

            let key = message.idempotency_key(&self.source);
            let event = Event::new(message, &self.source)?;
            let span = report::span(message, &event);

            // Returns the transaction for the next message, if one follows.
            let call = async {
                let uncommitted = self.applier.apply(&mut tx, &key, event, function, deadline).await?;
                if later.is_empty() || Instant::now() >= limits.start_by {
                    return Ok((self.applier.commit(tx, uncommitted).await?, None));
                }
                Ok((self.applier.commit_and_begin(&mut tx, uncommitted).await?, Some(tx)))
            };
            let call = report::errors(call, error_hook, message, &self.source);

            let (outcome, next_tx) = call.instrument(span).await?;
            let Some(next_tx) = next_tx else { break outcome };
            applied.push(outcome);
            tx = next_tx;
        };

        ensure_ended(connection)?;
        applied.push(last_outcome);
        Ok(())
    }
}

impl<F: 'static> Publisher for Handler<F> {
    fn destination(&self, message: &Message) -> Option<Destination> {
        let is_own = self.aggregate_types.as_ref().is_none_or(|types| types.contains(&message.aggregate_type));
        is_own.then(|| self.remote_type(message).map_or(&self.destination, |remote| &remote.destination).clone())
    }

    fn aggregate_types(&self, _destination: &Destination) -> Option<Vec<String>> {
        self.aggregate_types.clone()
    }

    fn accepts_runs(&self, destination: &Destination) -> bool {
        self.sharing != Sharing::Nothing && destination.event_type().is_none()
    }

    fn pool_size(&self, destination: &Destination) -> Option<u32> {
        destination.event_type().is_none().then(|| self.pool.options().get_max_connections())
    }

    fn retry_after(&self, destination: &Destination) -> Option<Duration> {
        self.remote_types.iter().find(|remote| remote.destination.is_clone_of(destination))?.pause()
    }

    fn destinations(&self) -> Vec<Destination> {
        let remote = self.remote_types.iter().map(|remote| &remote.destination);
        std::iter::once(&self.destination).chain(remote).cloned().collect()
    }

    fn limits(&self, destination: &Destination) -> Limits {
        let entries = if self.shared_sets.is_empty() { MAX_BATCH_MESSAGES } else { shared_set::MAX_EVENTS };
        Limits { entries: if self.accepts_runs(destination) { entries } else { 1 }, bytes: usize::MAX }
    }

    fn size(&self, message: &Message) -> usize {
        message.size_bytes()
    }

    fn is_handler(&self, _destination: &Destination) -> bool {
        true
    }

    async fn publish(&self, _destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let mut outcomes = self.handle(messages).await;
        outcomes.resize(messages.len(), Outcome::Withheld);
        outcomes
    }
}
