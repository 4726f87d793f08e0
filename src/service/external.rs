//! Stores a provider's webhooks in the service's inbox.

use sqlx::{AssertSqlSafe, PgTransaction};

use super::builder::Service;
use super::error::{Error, ErrorKind};
use super::outbox::in_schema;

/// An event of a provider, for [`Service::receive`].
#[derive(Clone, Copy, Debug)]
pub struct ExternalEvent<'a> {
    /// The provider, such as `stripe`.
    pub source: &'a str,
    /// The provider's id of the event, by which a repeat is recognized.
    pub id: &'a str,
    /// With `event_type`, it selects the function.
    pub aggregate_type: &'a str,
    /// Events with the same aggregate id are handled in the order of their arrival.
    pub aggregate_id: &'a str,
    /// What happened, such as `charge.refunded`.
    pub event_type: &'a str,
    /// The body, which is stored unchanged.
    pub body: &'a str,
}

impl Service {
    /// Stores a provider's webhook in the inbox, from where it reaches its function like any other event.
    /// Returns `false` for a repeat.
    ///
    /// Verify the provider's signature first. The event is committed when this returns, so then
    /// acknowledge the webhook.
    ///
    /// # Errors
    /// See [`ErrorKind`]. Respond with a failure, so that the provider retries.
    pub async fn receive(&self, event: ExternalEvent<'_>) -> Result<bool, Error> {
        self.store_external(event, false).await
    }

    /// Like [`receive`](Self::receive), but stores an event as skipped if it has no function and is not
    /// ignored. So a type that the provider adds blocks nothing, and `outbox status` reports it.
    ///
    /// # Errors
    /// As [`receive`](Self::receive), or the service has no function at all.
    pub async fn receive_or_skip(&self, event: ExternalEvent<'_>) -> Result<bool, Error> {
        if self.functions.aggregate_types().next().is_none() {
            return Err(ErrorKind::Configuration.because("every event would be skipped: add the functions first"));
        }
        self.store_external(event, !self.functions.expect(event.aggregate_type, event.event_type)).await
    }

    async fn store_external(&self, event: ExternalEvent<'_>, is_skipped: bool) -> Result<bool, Error> {
        let missing = || ErrorKind::Configuration.because("a provider's events need an inbox: call `inbox_schema`");
        let schema = self.inbox().ok_or_else(missing)?;

        let storing = async {
            let mut tx = self.begin_with_timeouts(schema).await?;
            let is_new = sqlx::query_scalar(AssertSqlSafe(in_schema(include_str!("sql/receive.sql"), schema)))
                .bind(event.source)
                .bind(event.id)
                .bind(event.aggregate_type)
                .bind(event.aggregate_id)
                .bind(event.event_type)
                .bind(event.body)
                .bind(is_skipped)
                .fetch_one(&mut *tx)
                .await?;
            tx.commit().await.map(|()| is_new)
        };
        storing.await.map_err(|error| Error::of_statement(schema, error))
    }

    /// The timeouts keep a request that hangs from holding its aggregate's lock.
    #[expect(clippy::disallowed_methods, reason = "the timeouts must be set before the statement starts")]
    async fn begin_with_timeouts(&self, schema: &str) -> Result<PgTransaction<'static>, sqlx::Error> {
        let milliseconds = self.config().publish_timeout.as_millis().to_string();
        let timeouts = in_schema(&include_str!("sql/begin_receive.sql").replace("{timeout}", &milliseconds), schema);
        self.pool.begin_with(AssertSqlSafe(format!("BEGIN ISOLATION LEVEL READ COMMITTED; {timeouts}"))).await
    }
}
