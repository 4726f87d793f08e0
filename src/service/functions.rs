//! Functions that have the application's own state, transaction type and errors.

use std::fmt;
use std::sync::Arc;

use sqlx::PgTransaction;

use super::event::Event;
use super::event_type::EventType;
use super::function_table::{Call, FunctionTable};
use super::outbox::Outbox;
use crate::inbox::handler::HandlerError;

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
    pub(super) table: FunctionTable,
}

impl<S, E> fmt::Debug for Functions<S, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.table.fmt(f)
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
        Self { state: state.into(), classify: Arc::new(classify), table: FunctionTable::default() }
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
) -> impl for<'a, 'c> Fn(Event<T>, &'a mut PgTransaction<'c>, &'a Outbox) -> Call<'a> + Send + Sync + 'static {
    let shared = Arc::new((state, classify, function));
    move |event, tx, _| {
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
