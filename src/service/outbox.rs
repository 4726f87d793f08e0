//! Enqueues in the caller's transaction, with sqlx or with any other driver.

use std::borrow::Cow;
use std::fmt;

use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgConnection, Postgres, Transaction};

use super::error::{Error, ErrorKind};
use super::trace;
use crate::enqueue::{ensure_open, headers};
use crate::message::{MessageId, NewMessage};

/// Where a service enqueues. It is only the name of a schema, and holds no connection.
#[derive(Clone, Debug)]
pub struct Outbox {
    pub(super) schema: Cow<'static, str>,
}

impl Default for Outbox {
    fn default() -> Self {
        Self::new()
    }
}

impl Outbox {
    /// The outbox in the schema `public`.
    #[must_use]
    pub const fn new() -> Self {
        Self { schema: Cow::Borrowed("public") }
    }

    /// The outbox in another schema. Your connections keep their `search_path`.
    #[must_use]
    pub fn in_schema(schema: impl Into<String>) -> Self {
        Self { schema: Cow::Owned(schema.into()) }
    }

    /// Writes a message, which is delivered if, and only if, `tx` commits.
    ///
    /// This locks the aggregate until `tx` ends, so enqueue after all other changes, and commit
    /// promptly. With the feature `opentelemetry`, the message continues the active span's trace.
    ///
    /// In a service's function, the message has the event as its cause, and continues its trace.
    ///
    /// # Errors
    /// See [`ErrorKind`]. Every error aborts `tx`, so the change cannot commit without its message.
    pub async fn enqueue(&self, tx: &mut Transaction<'_, Postgres>, message: NewMessage) -> Result<MessageId, Error> {
        self.write_one(tx, message).await
    }

    /// Writes several messages with one statement, and returns their ids in the order given. It locks
    /// their aggregates in sorted order, so two such calls cannot deadlock. Ids rise within each aggregate.
    ///
    /// # Errors
    /// As [`enqueue`](Self::enqueue).
    pub async fn enqueue_many(
        &self,
        tx: &mut Transaction<'_, Postgres>,
        messages: impl IntoIterator<Item = NewMessage>,
    ) -> Result<Vec<MessageId>, Error> {
        self.write_many(tx, messages.into_iter().collect()).await
    }

    /// What [`enqueue_many`](Self::enqueue_many) would run, for Diesel, `SeaORM`, tokio-postgres or
    /// another version of sqlx. Run it in the transaction of your change.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidMessage`]. Roll your transaction back.
    pub fn statement(&self, messages: impl IntoIterator<Item = NewMessage>) -> Result<Statement, Error> {
        let records = messages.into_iter().map(|message| {
            let message = prepared(message)?;
            Ok(json!({
                "aggregate_type": message.aggregate_type,
                "aggregate_id": message.aggregate_id,
                "event_type": message.event_type,
                "payload": message.payload,
                "headers": headers(&message),
                "available_at": message.available_at,
                "ordered": message.ordered,
            }))
        });
        let parameter = records.collect::<Result<Value, Error>>()?.to_string();
        Ok(Statement { sql: in_schema(include_str!("sql/enqueue_many.sql"), &self.schema), parameter })
    }

    async fn write_one(&self, tx: &mut PgConnection, message: NewMessage) -> Result<MessageId, Error> {
        ensure_open(tx).map_err(|error| ErrorKind::NoTransaction.because(error))?;
        let message = abort_on_error(tx, prepared(message)).await?;
        sqlx::query_scalar(AssertSqlSafe(in_schema(include_str!("sql/enqueue_one.sql"), &self.schema)))
            .bind(&message.aggregate_type)
            .bind(&message.aggregate_id)
            .bind(&message.event_type)
            .bind(&message.payload)
            .bind(headers(&message))
            .bind(message.available_at)
            .bind(message.ordered)
            .fetch_one(tx)
            .await
            .map_err(|error| Error::of_statement(&self.schema, error))
    }

    async fn write_many(&self, tx: &mut PgConnection, messages: Vec<NewMessage>) -> Result<Vec<MessageId>, Error> {
        ensure_open(tx).map_err(|error| ErrorKind::NoTransaction.because(error))?;
        let Statement { sql, parameter } = abort_on_error(tx, self.statement(messages)).await?;
        let query = sqlx::query_scalar(AssertSqlSafe(sql)).bind(parameter);
        query.fetch_all(tx).await.map_err(|error| Error::of_statement(&self.schema, error))
    }
}

/// Messages as SQL with one parameter. It returns a row for each message, in the order given, with the
/// `bigint` column `id`.
#[derive(Clone)]
#[must_use = "nothing is enqueued until your driver runs it"]
pub struct Statement {
    sql: String,
    parameter: String,
}

impl Statement {
    /// The text, which is the same for all messages of an outbox.
    #[must_use]
    pub fn sql(&self) -> &str {
        &self.sql
    }

    /// The value of `$1`. Bind it as `text`.
    #[must_use]
    pub fn parameter(&self) -> &str {
        &self.parameter
    }
}

/// Omits the payloads.
impl fmt::Debug for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Statement").field("sql", &self.sql).finish_non_exhaustive()
    }
}

fn prepared(mut message: NewMessage) -> Result<NewMessage, Error> {
    trace::pass_on(&mut message);
    message.validate().map_err(|error| ErrorKind::InvalidMessage.because(error))?;
    Ok(message)
}

/// A caller that ignores the error must not be able to commit (P1).
async fn abort_on_error<T>(tx: &mut PgConnection, result: Result<T, Error>) -> Result<T, Error> {
    if result.is_err() {
        let _always_fails = sqlx::query_file!("src/service/sql/abort.sql").execute(tx).await;
    }
    result
}

/// The statement of a file, without its header. These run on the application's connections, so they name
/// their schema, and tests check them instead of the compiler.
pub(super) fn in_schema(file: &str, schema: &str) -> String {
    let lines: Vec<_> = file.lines().skip_while(|line| line.starts_with("--")).collect();
    lines.join("\n").replace("{schema}", &format!("\"{}\"", schema.replace('"', "\"\"")))
}
