//! A function in two steps: a call that holds no connection (P5), and a transaction that records its result.
//!
//! | step | connection | the message then is |
//! |---|---|---|
//! | a retry asks whether the message is recorded | briefly | done without a call, if so |
//! | the call | none | failed or deferred, if the call says so |
//! | the record, which is an ordinary function | for its transaction | applied once and in order (P10) |
//!
//! Only the lease protects the call, so it can be repeated. Each such event type is a destination of its own:
//! the adaptive limit would take a slow provider for a queue, and under one shared limit, a provider's backlog
//! would delay every other event.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use sqlx::Connection as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::Instrument as _;

use super::error::{FailureKind, HandlerError};
use super::{CallConnection, Event, Failure, Handler, OWN_TIMEOUT_SHARE, TransactionFn, report};
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::reply::Reply;
use crate::publisher::{Destination, SelectedEventType};

/// Between two tries to get a connection from a pool that has given up.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// Makes the call for an event, and returns the function that records its result.
pub(crate) type FirstStep = Arc<dyn Fn(Event) -> BoxFuture<'static, Result<TransactionFn, HandlerError>> + Send + Sync>;

/// An event type whose function has two steps.
pub(super) struct RemoteType {
    pub(super) destination: Destination,
    first_step: FirstStep,
    /// Calls that end together queue here. In the pool's own queue, the application would wait behind them all.
    connections: Arc<Semaphore>,
}

impl<F> Handler<F> {
    /// Gives each of these event types a destination, whose messages begin with `first_step`.
    pub(crate) fn calling_remotely(self, event_types: Vec<SelectedEventType>, first_step: &FirstStep) -> Self {
        let pool_share = (self.pool.options().get_max_connections() as usize * 4 / 5).max(1);
        let remote_types = event_types.into_iter().map(|event_type| RemoteType {
            destination: self.destination.for_event_type(event_type),
            first_step: Arc::clone(first_step),
            connections: Arc::new(Semaphore::new(pool_share)),
        });
        Self { remote_types: remote_types.collect(), ..self }
    }

    pub(super) fn remote_type(&self, message: &Message) -> Option<&RemoteType> {
        let takes_it = |selected: &SelectedEventType| selected.has(message);
        self.remote_types.iter().find(|remote| remote.destination.event_type().is_some_and(takes_it))
    }

    /// Runs both steps for one message.
    pub(super) async fn call_and_record(&self, remote: &RemoteType, message: &Message) -> Result<Reply, Failure> {
        // The dispatcher's own timeout would count against the message, so a wait for the pool ends just before it.
        let connect_by = Instant::now() + self.publish_timeout.mul_f64(OWN_TIMEOUT_SHARE);
        let event = Event::new(message, &self.source).map_err(|error| error.into_outcome(false))?;
        let span = report::span(message, &event);

        let calling = async {
            if message.first_tried.is_some() && self.is_recorded(remote, message).await? {
                return Ok(None);
            }
            self.call(remote, message, event, connect_by).await.map(Some)
        };
        let Some(record) = calling.instrument(span.clone()).await? else { return Ok(Reply::None) };

        let connect = || self.connect(remote, message, connect_by).instrument(span.clone());
        let mut applied = Vec::new();
        let messages = std::slice::from_ref(message);
        self.apply_on_one_connection(messages, &record, connect_by, connect, &mut applied).await?;
        Ok(applied.pop().map_or(Reply::None, |(_, reply)| reply))
    }

    /// Whether an earlier try has committed. It also rejects a stale request before the provider hears of it.
    async fn is_recorded(&self, remote: &RemoteType, message: &Message) -> Result<bool, Failure> {
        let mut checkout = self.connect(remote, message, Instant::now() + self.connection_wait()).await?;
        let key = message.idempotency_key(&self.source);

        let asking = self.applier.is_recorded(&mut checkout.connection, &key);
        match report::errors(asking, self.error_hook.as_ref(), message, &self.source).await {
            Ok(is_recorded) => {
                checkout.is_reusable = true;
                Ok(is_recorded)
            }
            Err(error) => Err(checkout.attribute(error).await),
        }
    }

    async fn call(
        &self,
        remote: &RemoteType,
        message: &Message,
        event: Event,
        connect_by: Instant,
    ) -> Result<TransactionFn, Failure> {
        let call = AssertUnwindSafe(async { (remote.first_step)(event).await }).catch_unwind();
        let call = call.map(|ended| ended.unwrap_or_else(|panic| Err(HandlerError::panicked(&*panic))));
        let error = match report::errors(call, self.error_hook.as_ref(), message, &self.source).await {
            Ok(record) => return Ok(record),
            Err(error) => error,
        };

        // These spend no attempt in any case.
        if matches!(error.kind(), FailureKind::Deferred | FailureKind::InvalidPayload) {
            return Err(error.into_outcome(false));
        }

        // The call may have read through the pool. Only a connection can tell whether that is down (P7).
        let deadline = connect_by.min(Instant::now() + self.connection_wait());
        let is_connected = match self.wait_for_connection(remote, deadline).await {
            Ok(mut checkout) => {
                checkout.is_reusable = checkout.connection.ping().await.is_ok();
                checkout.is_reusable
            }
            Err(_unavailable) => false,
        };
        Err(error.into_outcome(!is_connected))
    }

    /// Fewer calls are no remedy for a full pool, since a call holds no connection. So this is an outage.
    async fn connect(
        &self,
        remote: &RemoteType,
        message: &Message,
        deadline: Instant,
    ) -> Result<CallConnection, Failure> {
        let waiting = self.wait_for_connection(remote, deadline).map(|waited| waited.map_err(HandlerError::from));
        report::errors(waiting, self.error_hook.as_ref(), message, &self.source).await.map_err(|error| {
            let error = format!("no connection: {error}; check the database and the pool size");
            (Outcome::Unavailable { trouble: Trouble::Network, error }, Reply::NoConnection)
        })
    }

    /// Outlasts the pool's own timeout, and a short outage. To give up would cost another call.
    async fn wait_for_connection(&self, remote: &RemoteType, deadline: Instant) -> sqlx::Result<CallConnection> {
        let mut last_error = sqlx::Error::PoolTimedOut;
        let waiting = async {
            let turn = Arc::clone(&remote.connections).acquire_owned().await.ok();
            loop {
                match self.pool.acquire().await {
                    Ok(connection) => return Ok(CallConnection::new(connection, &self.calls, turn)),
                    Err(error @ sqlx::Error::PoolClosed) => return Err(error),
                    Err(error) => last_error = error,
                }
                sleep(RECONNECT_PAUSE).await;
            }
        };

        let waited = timeout_at(deadline, waiting).await;
        waited.unwrap_or(Err(last_error))
    }
}
