//! The form of function that [`Service::on`](super::Service::on) takes, and its transaction.

use std::ops::{Deref, DerefMut};

use sqlx::PgConnection;

use super::error::Error;
use super::event::Event;
use super::function_table::Call;
use super::outbox::Outbox;
use crate::inbox::handler::HandlerError;
use crate::message::{MessageId, NewMessage};

/// The transaction of one event. It commits when the function returns `Ok`, so it has no `commit`.
///
/// It dereferences to a [`PgConnection`]. Run a query with `.execute(&mut **tx)`, and pass `tx` itself
/// to a function that takes a `&mut PgConnection`. If yours take a `&mut Transaction`, register with
/// [`Functions`](super::Functions) instead, which passes sqlx's own transaction.
#[derive(Debug)]
pub struct Tx<'t> {
    connection: &'t mut PgConnection,
    outbox: &'t Outbox,
}

impl Tx<'_> {
    /// Enqueues in the service's outbox. The message has the event as its cause, and continues its trace.
    ///
    /// # Errors
    /// As [`Outbox::enqueue`]. The event then fails, even if the function ignores the error.
    pub async fn enqueue(&mut self, message: NewMessage) -> Result<MessageId, Error> {
        self.outbox.write_one(self.connection, message).await
    }

    /// The same for [several messages](Outbox::enqueue_many).
    ///
    /// # Errors
    /// As [`enqueue`](Self::enqueue).
    pub async fn enqueue_many(
        &mut self,
        messages: impl IntoIterator<Item = NewMessage>,
    ) -> Result<Vec<MessageId>, Error> {
        self.outbox.write_many(self.connection, messages.into_iter().collect()).await
    }
}

impl Deref for Tx<'_> {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        self.connection
    }
}

impl DerefMut for Tx<'_> {
    fn deref_mut(&mut self) -> &mut PgConnection {
        self.connection
    }
}

/// An `async fn(Event<T>, &mut Tx<'_>) -> Result<(), HandlerError>`, or such an async closure.
#[diagnostic::on_unimplemented(
    message = "this is no function for an event with the payload `{T}`",
    note = "write `async fn name(event: Event<{T}>, tx: &mut Tx<'_>) -> Result<(), HandlerError>`",
    note = "a closure needs the same annotations, and what it captures must be `Clone + Send + Sync`"
)]
pub trait EventFn<'t, T>: FnOnce(Event<T>, &'t mut Tx<'t>) -> Self::Future + Clone + Send + Sync + 'static {
    /// What the function returns.
    type Future: Future<Output = Result<(), HandlerError>> + Send;
}

impl<'t, T, F, R> EventFn<'t, T> for F
where
    F: FnOnce(Event<T>, &'t mut Tx<'t>) -> R + Clone + Send + Sync + 'static,
    R: Future<Output = Result<(), HandlerError>> + Send,
{
    type Future = R;
}

/// Calls `function` in the transaction that is open on `connection`.
pub(super) fn call<'a, T: Send + 'static>(
    function: impl for<'t> EventFn<'t, T>,
    event: Event<T>,
    connection: &'a mut PgConnection,
    outbox: &'a Outbox,
) -> Call<'a> {
    Box::pin(async move { function(event, &mut Tx { connection, outbox }).await })
}
