//! What the database knows of a message's calls to a provider: their result, and since when the provider may
//! know their idempotency key.
//!
//! A first try that succeeds runs none of these statements. They use the dispatcher's pool, because a result must
//! be stored precisely when the application's is full.

use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::message::Message;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// A thousand calls can fail together, and claims must not wait behind them for a connection.
const MAX_CONNECTIONS: usize = 2;

/// How long the end of a try waits for the database. That outlasts a usual failover.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_mins(1);

const WRITE_PAUSE: Duration = Duration::from_millis(250);

/// What a message's earlier tries allow this one to do.
#[derive(Debug)]
pub(super) enum EarlierTries {
    MayCall,
    /// A call has returned this result.
    Answered(String),
    /// The provider may have executed a call that began at this time, and may have forgotten its key.
    KeyExpired(DateTime<Utc>),
    LeaseLost,
}

/// What a try has shown about a message's call.
#[derive(Clone, Copy, Debug)]
pub(super) enum TryEnding<'a> {
    /// The call has returned this result, and the second step has failed.
    Answered(&'a str),
    NotExecuted,
    /// An earlier try has applied the message.
    Recorded,
}

/// Reads and writes `outbox_call`.
#[derive(Debug)]
pub(super) struct CallRecords {
    store: Store,
    connections: Semaphore,
    failures: LogRateLimiter,
}

impl CallRecords {
    pub(super) fn new(store: Store) -> Self {
        Self { store, connections: Semaphore::new(MAX_CONNECTIONS), failures: LogRateLimiter::default() }
    }

    /// Lets operators' commands know that these event types, each after its aggregate type, call a provider.
    pub(super) async fn declare(&self, types: Vec<(&str, &str)>) -> Result<(), StoreError> {
        if types.is_empty() {
            return Ok(());
        }

        let (aggregate_types, event_types): (Vec<_>, Vec<_>) = types.into_iter().unzip();
        let query = sqlx::query_file!(
            "src/inbox/handler/sql/declare_remote_types.sql",
            &aggregate_types as &[&str],
            &event_types as &[&str]
        );
        query.fetch_one(self.store.executor()).await.map(drop).map_err(failed("declare the types that call a provider"))
    }

    /// A key without a lifetime never expires.
    pub(super) async fn begin_try(
        &self,
        message: &Message,
        key_lifetime: Option<Duration>,
    ) -> Result<EarlierTries, StoreError> {
        let _connection = self.connections.acquire().await;
        let query = sqlx::query_file!(
            "src/inbox/handler/sql/begin_call.sql",
            message.id,
            message.lease_version,
            message.first_tried.is_some(),
            key_lifetime.map(|lifetime| lifetime.as_secs_f64())
        );
        let row =
            query.fetch_optional(self.store.executor()).await.map_err(failed("read a message's earlier calls"))?;

        let Some(row) = row else { return Ok(EarlierTries::LeaseLost) };
        Ok(match (row.result, row.called_at) {
            (Some(result), _) => EarlierTries::Answered(result),
            (None, Some(called_at)) if row.is_key_expired => EarlierTries::KeyExpired(called_at),
            (None, _) => EarlierTries::MayCall,
        })
    }

    /// Waits out a short outage. After a longer one, or a lost lease, the try counts as a call without a result.
    ///
    /// # Errors
    /// The database rejects the result.
    pub(super) async fn end_try(&self, message: &Message, ending: TryEnding<'_>) -> Result<(), StoreError> {
        let writing = async {
            loop {
                match self.write(message, ending).await {
                    Ok(is_noted) => return Ok(is_noted),
                    Err(error) if error.is_of_a_row() => return Err(error),
                    Err(error) => repeated!(self.failures, warn, %error, "the end of a call was not stored; retrying"),
                }
                sleep(WRITE_PAUSE).await;
            }
        };

        let is_noted = timeout(WRITE_TIMEOUT, writing).await.unwrap_or(Ok(false))?;
        if !is_noted && matches!(ending, TryEnding::Answered(_)) {
            tracing::warn!(message.id = message.id, "a call's result is lost, so the call will be repeated");
        }
        Ok(())
    }

    /// Returns false if the lease is lost (P4).
    async fn write(&self, message: &Message, ending: TryEnding<'_>) -> Result<bool, StoreError> {
        let (name, result) = match ending {
            TryEnding::Answered(result) => ("answered", Some(result)),
            TryEnding::NotExecuted => ("not_executed", None),
            TryEnding::Recorded => ("recorded", None),
        };

        let _connection = self.connections.acquire().await;
        let query = sqlx::query_file_scalar!(
            "src/inbox/handler/sql/end_call.sql",
            message.id,
            message.lease_version,
            message.first_tried.is_some(),
            name,
            result
        );
        query.fetch_one(self.store.executor()).await.map_err(failed("store the end of a call"))
    }
}
