//! A shorthand for tests whose functions have no state, or are closures.

use futures::future::BoxFuture;
use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Service};
use sqlx::PgTransaction;

/// An `async fn(Event<T>, &mut PgTransaction<'_>) -> Result<(), HandlerError>`, or such a closure.
pub trait TestFn<T, Tx>: FnOnce(Event<T>, Tx) -> Self::Future + Clone + Send + Sync + 'static {
    type Future: Future<Output = Result<(), HandlerError>> + Send;
}

impl<T, Tx, F, R> TestFn<T, Tx> for F
where
    F: FnOnce(Event<T>, Tx) -> R + Clone + Send + Sync + 'static,
    R: Future<Output = Result<(), HandlerError>> + Send,
{
    type Future = R;
}

/// Gives a service a function without a state.
pub trait WithFunction {
    /// Adds a set of `Functions` that has only this one.
    fn on<T: Send + 'static, F: for<'a, 'c> TestFn<T, &'a mut PgTransaction<'c>>>(
        self,
        event_type: EventType<T>,
        function: F,
    ) -> Self;
}

impl WithFunction for Service {
    fn on<T: Send + 'static, F: for<'a, 'c> TestFn<T, &'a mut PgTransaction<'c>>>(
        self,
        event_type: EventType<T>,
        function: F,
    ) -> Self {
        self.functions(Functions::<F, HandlerError>::new(function).on(event_type, call))
    }
}

/// The function is the state of its set.
fn call<'a, T: Send + 'static, F: for<'t, 'c> TestFn<T, &'t mut PgTransaction<'c>>>(
    function: &'a F,
    event: Event<T>,
    tx: &'a mut PgTransaction<'_>,
) -> BoxFuture<'a, Result<(), HandlerError>> {
    Box::pin(async move { function.clone()(event, tx).await })
}
