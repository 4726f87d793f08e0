//! Functions that have the application's own state, transaction type and errors.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::PgTransaction;

use super::event::Event;
use super::event_type::EventType;
use super::function_table::{Call, FunctionTable};
use crate::inbox::handler::HandlerError;
use crate::inbox::handler::remote::KeyLifetime;

const MAX_CALL_TIMEOUT: Duration = Duration::from_mins(30);

/// A longer lifetime makes no difference, and could overflow in the database.
const MAX_KEY_LIFETIME: Duration = Duration::from_hours(100 * 365 * 24);

/// Functions for events, which share the state `S` and fail with `E`. Pass them to
/// [`Service::functions`](super::Service::functions).
///
/// ```
/// use ordered_outbox::service::{Event, EventType, Functions, Outbox, Service};
/// use sqlx::{PgPool, PgTransaction};
///
/// const PAID: EventType<i64> = EventType::new("order", "OrderPaid");
/// const BOOKED: EventType<i64> = EventType::new("entry", "Booked");
///
/// struct Ledger {
///     outbox: Outbox,
/// }
///
/// impl Ledger {
///     async fn book(&self, event: Event<i64>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
///         sqlx::query("INSERT INTO entries VALUES ($1)").bind(event.payload).execute(&mut **tx).await?;
///         self.outbox.enqueue(tx, BOOKED.message(event.aggregate_id, &event.payload)?).await?;
///         Ok(())
///     }
/// }
///
/// fn service(pool: PgPool, ledger: Ledger) -> Service {
///     Service::new("ledger", pool).functions(Functions::new(ledger).on(PAID, Ledger::book))
/// }
/// ```
///
/// The transaction also records the event as applied, and commits when the function returns `Ok`.
/// The function cannot commit it, since that takes the transaction by value:
///
/// ```compile_fail,E0507
/// async fn book(tx: &mut sqlx::PgTransaction<'_>) -> sqlx::Result<()> {
///     tx.commit().await
/// }
/// ```
#[must_use = "pass them to `Service::functions`"]
pub struct Functions<S, E> {
    state: Arc<S>,
    classify: Arc<dyn Fn(E) -> HandlerError + Send + Sync>,
    table: FunctionTable,
    shares_transactions: bool,
}

impl<S, E> fmt::Debug for Functions<S, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.table.fmt(f)
    }
}

impl<S, E> Functions<S, E> {
    pub(super) fn into_table(mut self) -> FunctionTable {
        if self.shares_transactions {
            self.table.share_transactions();
        }
        self.table
    }
}

impl<S: Send + Sync + 'static, E: 'static> Functions<S, E> {
    /// Starts a set of functions whose errors are retried with backoff. `state` is a value or an
    /// `Arc` of one.
    ///
    /// `E` can be any type that implements `std::error::Error`, `anyhow::Error`, or [`HandlerError`].
    pub fn new(state: impl Into<Arc<S>>) -> Self
    where
        E: Into<HandlerError>,
    {
        Self::with_classifier(state, E::into)
    }

    /// Like [`new`](Self::new), but `classify` says which errors are permanent or deferred. `E` can
    /// then be any type.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use ordered_outbox::service::{Functions, HandlerError};
    /// #[derive(Debug, thiserror::Error)]
    /// enum AppError {
    ///     #[error("the provider is unavailable")]
    ///     ProviderDown,
    ///     #[error("the account is closed")]
    ///     AccountClosed,
    ///     #[error(transparent)]
    ///     Database(#[from] sqlx::Error),
    /// }
    ///
    /// fn classify(error: AppError) -> HandlerError {
    ///     match error {
    ///         AppError::ProviderDown => HandlerError::deferred(error, Duration::from_secs(15)),
    ///         AppError::AccountClosed => HandlerError::permanent(error),
    ///         AppError::Database(_) => error.into(),
    ///     }
    /// }
    /// # struct App;
    /// # let _: Functions<App, _> = Functions::with_classifier(App, classify);
    /// ```
    ///
    /// Pass the error on, and not only its text. An outage of the database is then recognized among
    /// its sources, and spends no attempt.
    pub fn with_classifier(
        state: impl Into<Arc<S>>,
        classify: impl Fn(E) -> HandlerError + Send + Sync + 'static,
    ) -> Self {
        Self {
            state: state.into(),
            classify: Arc::new(classify),
            table: FunctionTable::default(),
            shares_transactions: false,
        }
    }

    /// Calls `function` for each event of this type. An event without a function fails and is
    /// retried. One whose payload cannot be read waits for a release that can read it.
    ///
    /// # Panics
    /// The event type has a function already.
    #[track_caller]
    pub fn on<T: Send + 'static>(
        mut self,
        event_type: EventType<T>,
        function: impl for<'a, 'c> StateFn<&'a S, T, &'a mut PgTransaction<'c>, E>,
    ) -> Self {
        self.table.add(event_type, bound(Arc::clone(&self.state), Arc::clone(&self.classify), function));
        self
    }

    /// Lets waiting events of these functions share a transaction, which works off a backlog several times as fast.
    ///
    /// **It is not the default, because it asks more of each function:**
    ///
    /// * A function that has succeeded runs again if a later one of its transaction fails. So all of its effects must
    ///   be in `tx`.
    /// * The events also share `now()`, whatever one of them sets with `SET LOCAL`, their row locks and their deferred
    ///   constraints. The pool's hooks do not run between them.
    /// * A slow function holds the locks of all the others.
    ///
    /// The functions are called one by one, and each event still takes effect once and in order. A failure counts
    /// only against its own event. No event waits for others to arrive, and [remote calls](Self::on_remote) never share.
    ///
    /// ```
    /// # use ordered_outbox::service::{Event, EventType, Functions};
    /// # const PAID: EventType<i64> = EventType::new("order", "OrderPaid");
    /// # struct Ledger;
    /// # impl Ledger {
    /// #     async fn book(&self, _: Event<i64>, _: &mut sqlx::PgTransaction<'_>) -> anyhow::Result<()> { Ok(()) }
    /// # }
    /// let functions = Functions::new(Ledger).on(PAID, Ledger::book).share_transactions();
    /// ```
    ///
    /// [`Test::deliver_together`](super::Test::deliver_together) tries that in a test.
    pub fn share_transactions(self) -> Self {
        Self { shares_transactions: true, ..self }
    }

    /// Handles each event of this type in two steps, so that no transaction waits for another system.
    ///
    /// 1. `call` holds no connection, lock or transaction. It starts after its aggregate's earlier events have
    ///    committed, and may read through the pool.
    /// 2. `record` gets its result, and is a function like that of [`on`](Self::on): it takes effect once and
    ///    in order. Another writer may have changed your rows during the call, so check their state here.
    ///
    /// ```
    /// # use ordered_outbox::service::{Event, EventType, Functions};
    /// # use sqlx::PgTransaction;
    /// # const PLACED: EventType<i64> = EventType::new("order", "OrderPlaced");
    /// # struct Provider;
    /// # impl Provider {
    /// #     async fn charge(&self, _key: &str, _cents: i64) -> anyhow::Result<String> { Ok(String::new()) }
    /// # }
    /// struct Payments {
    ///     provider: Provider,
    /// }
    ///
    /// impl Payments {
    ///     async fn charge(&self, event: &Event<i64>) -> anyhow::Result<String> {
    ///         self.provider.charge(&format!("charge-{}", event.aggregate_id), event.payload).await
    ///     }
    ///
    ///     async fn record(&self, event: Event<i64>, charge_id: String, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
    ///         let insert = sqlx::query("INSERT INTO payments VALUES ($1, $2)");
    ///         insert.bind(event.aggregate_id).bind(charge_id).execute(&mut **tx).await?;
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # let payments = Payments { provider: Provider };
    /// let functions = Functions::new(payments).on_remote(PLACED, Payments::charge, Payments::record);
    /// ```
    ///
    /// If `record` fails, the result is stored as JSON of up to 1 MiB, and a retry runs only `record`.
    ///
    /// **Give the provider an idempotency key.** The call is repeated if it fails or the process dies before the
    /// commit, and a paused process can make it late. It is not repeated after the [key's lifetime](Self::key_lifetime).
    ///
    /// The type has a [limit](Self::concurrency) and a circuit breaker of its own, so its backlog or outage delays
    /// no other type. Each step has a [timeout](Self::call_timeout), and the classifier gets the errors of both.
    ///
    /// # Panics
    /// The event type has a function already.
    #[track_caller]
    pub fn on_remote<T: Send + Sync + 'static, R: Serialize + DeserializeOwned + Send + 'static>(
        mut self,
        event_type: EventType<T>,
        call: impl for<'a> RemoteFn<&'a S, &'a Event<T>, R, E>,
        record: impl for<'a, 'c> RecordFn<&'a S, T, R, &'a mut PgTransaction<'c>, E>,
    ) -> Self {
        let for_call = Arc::new((Arc::clone(&self.state), Arc::clone(&self.classify), call));
        let for_record = Arc::new((Arc::clone(&self.state), Arc::clone(&self.classify), record));

        self.table.add_remote(
            event_type,
            move |event| {
                let shared = Arc::clone(&for_call);
                Box::pin(async move {
                    let (state, classify, call) = &*shared;
                    call(state, &event).await.map_err(&**classify)
                })
            },
            move |event, result, tx| {
                let shared = Arc::clone(&for_record);
                Box::pin(async move {
                    let (state, classify, record) = &*shared;
                    record(state, event, result, tx).await.map_err(&**classify)
                })
            },
        );
        self
    }

    /// Sets how long the provider of a [remote](Self::on_remote) type keeps an idempotency key. The default is
    /// 23 hours. Choose a little less than the provider promises.
    ///
    /// If an earlier call of an event may have reached the provider, and began longer ago than this, the event becomes
    /// a `KeyExpired` gate instead of another call. Every try may have, unless its error says
    /// [otherwise](HandlerError::not_executed).
    ///
    /// Another version of the event, such as `Paid.v2`, does not inherit the lifetime. If this one is below the
    /// default, the service starts only if each remote version has its own, or is
    /// [safe to repeat](Self::safe_to_repeat).
    ///
    /// # Panics
    /// These functions have no earlier `on_remote` for the type.
    #[track_caller]
    pub fn key_lifetime<T>(mut self, event_type: EventType<T>, lifetime: Duration) -> Self {
        let lifetime = KeyLifetime::Stated(lifetime.min(MAX_KEY_LIFETIME));
        self.table.call_settings(event_type, "key_lifetime").key_lifetime = lifetime;
        self
    }

    /// Declares that the call of a [remote](Self::on_remote) type does no harm however often and however late it is
    /// repeated, as when it fetches a quote or looks its charge up first.
    ///
    /// The type then has no [key's lifetime](Self::key_lifetime), and stores no result: each retry makes the call.
    ///
    /// # Panics
    /// These functions have no earlier `on_remote` for the type.
    #[track_caller]
    pub fn safe_to_repeat<T>(mut self, event_type: EventType<T>) -> Self {
        self.table.call_settings(event_type, "safe_to_repeat").key_lifetime = KeyLifetime::SafeToRepeat;
        self
    }

    /// Sets the timeout of a [remote](Self::on_remote) type's call. The default is that of any function, which is 10 s
    /// unless you change it. The second step keeps that one.
    ///
    /// The lease of such an event, and the default grace period of a shutdown, grow to fit both steps.
    ///
    /// # Panics
    /// `timeout` is zero or above 30 minutes, or these functions have no earlier `on_remote` for the type.
    #[track_caller]
    pub fn call_timeout<T>(mut self, event_type: EventType<T>, timeout: Duration) -> Self {
        assert!(
            !timeout.is_zero() && timeout <= MAX_CALL_TIMEOUT,
            "the call timeout of {} is out of range: choose more than zero, and at most 30 minutes",
            event_type.name()
        );
        self.table.call_settings(event_type, "call_timeout").timeout = Some(timeout);
        self
    }

    /// Sets how many events of a [remote](Self::on_remote) type each replica handles at once. Further ones wait
    /// in the table. The default is the dispatcher's `concurrency`, which is 64 unless you change it.
    ///
    /// A replica then makes up to `calls` divided by the provider's latency in seconds, per second.
    ///
    /// # Panics
    /// `calls` is 0, or these functions have no earlier `on_remote` for the type.
    #[track_caller]
    pub fn concurrency<T>(mut self, event_type: EventType<T>, calls: u32) -> Self {
        assert!(calls > 0, "the concurrency of {} is 0: choose 1 or more", event_type.name());
        self.table.call_settings(event_type, "concurrency").concurrency = Some(calls);
        self
    }

    /// Calls `function` for each Kafka tombstone of this type. Otherwise one counts as an unreadable
    /// payload.
    ///
    /// # Panics
    /// Its tombstones have a function already.
    #[track_caller]
    pub fn on_tombstone<T>(
        mut self,
        event_type: EventType<T>,
        function: impl for<'a, 'c> StateFn<&'a S, (), &'a mut PgTransaction<'c>, E>,
    ) -> Self {
        let function = bound(Arc::clone(&self.state), Arc::clone(&self.classify), function);
        self.table.add_for_tombstones(event_type, function);
        self
    }
}

/// Binds `function` to its state and its classifier, which gives it the form of the table.
fn bound<S: Send + Sync + 'static, T: Send + 'static, E: 'static>(
    state: Arc<S>,
    classify: Arc<dyn Fn(E) -> HandlerError + Send + Sync>,
    function: impl for<'a, 'c> StateFn<&'a S, T, &'a mut PgTransaction<'c>, E>,
) -> impl for<'a, 'c> Fn(Event<T>, &'a mut PgTransaction<'c>) -> Call<'a> + Send + Sync + 'static {
    let shared = Arc::new((state, classify, function));
    move |event, tx| {
        let shared = Arc::clone(&shared);
        Box::pin(async move {
            let (state, classify, function) = &*shared;
            function(state, event, tx).await.map_err(&**classify)
        })
    }
}

/// An `async fn(&S, Event<T>, &mut PgTransaction<'_>) -> Result<(), E>`, or such a method with `&self`.
#[diagnostic::on_unimplemented(
    message = "this is no function for an event with the payload `{T}`",
    note = "write `async fn name(state: &S, event: Event<{T}>, tx: &mut PgTransaction<'_>) -> Result<(), E>`",
    note = "all functions of one `Functions` have the same `S` and `E`, and their futures must be `Send`"
)]
pub trait StateFn<State, T, Tx, E>: Fn(State, Event<T>, Tx) -> Self::Future + Send + Sync + 'static {
    /// What the function returns.
    type Future: Future<Output = Result<(), E>> + Send;
}

impl<State, T, Tx, E, F, R> StateFn<State, T, Tx, E> for F
where
    F: Fn(State, Event<T>, Tx) -> R + Send + Sync + 'static,
    R: Future<Output = Result<(), E>> + Send,
{
    type Future = R;
}

/// The first step of [`Functions::on_remote`]: an `async fn(&S, &Event<T>) -> Result<R, E>`, or such a method
/// with `&self`.
#[diagnostic::on_unimplemented(
    message = "this is no remote call for `{EventRef}`",
    note = "write `async fn name(state: &S, event: &Event<T>) -> Result<R, E>`, which borrows the event",
    note = "all functions of one `Functions` have the same `S` and `E`, and their futures must be `Send`"
)]
pub trait RemoteFn<State, EventRef, R, E>: Fn(State, EventRef) -> Self::Future + Send + Sync + 'static {
    /// What the function returns.
    type Future: Future<Output = Result<R, E>> + Send;
}

impl<State, EventRef, R, E, F, Returned> RemoteFn<State, EventRef, R, E> for F
where
    F: Fn(State, EventRef) -> Returned + Send + Sync + 'static,
    Returned: Future<Output = Result<R, E>> + Send,
{
    type Future = Returned;
}

/// The second step of [`Functions::on_remote`]: an
/// `async fn(&S, Event<T>, R, &mut PgTransaction<'_>) -> Result<(), E>`, or such a method with `&self`.
#[diagnostic::on_unimplemented(
    message = "this function cannot record a result of the type `{R}` for an event with the payload `{T}`",
    note = "write `async fn name(state: &S, event: Event<{T}>, result: {R}, tx: &mut PgTransaction<'_>) -> Result<(), E>`",
    note = "all functions of one `Functions` have the same `S` and `E`, and their futures must be `Send`"
)]
pub trait RecordFn<State, T, R, Tx, E>: Fn(State, Event<T>, R, Tx) -> Self::Future + Send + Sync + 'static {
    /// What the function returns.
    type Future: Future<Output = Result<(), E>> + Send;
}

impl<State, T, R, Tx, E, F, Returned> RecordFn<State, T, R, Tx, E> for F
where
    F: Fn(State, Event<T>, R, Tx) -> Returned + Send + Sync + 'static,
    Returned: Future<Output = Result<(), E>> + Send,
{
    type Future = Returned;
}
