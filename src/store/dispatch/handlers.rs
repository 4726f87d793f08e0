//! Statements for messages that go to handlers. A dispatcher without a handler runs none of them.

use std::collections::HashMap;

use serde::Serialize;

use crate::message::{Message, MessageId};
use crate::model::outcome::{HANDLER_FAILED, without_response};
use crate::store::{Session, Store, StoreError, failed};

/// A set of aggregate types. The empty name stands for all of them, also in SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TypeSet(Vec<String>);

impl TypeSet {
    /// `None`: all types.
    pub(crate) fn new(names: Option<Vec<String>>) -> Self {
        Self(names.unwrap_or_else(|| vec![String::new()]))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    pub(crate) fn contains(&self, message: &Message) -> bool {
        self.0.iter().any(|name| name.is_empty() || *name == message.aggregate_type)
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.iter().any(String::is_empty)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A message that has failed at its handler and is still being retried.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Failing {
    /// The message.
    pub id: MessageId,
    /// The aggregate that it blocks.
    pub aggregate_id: String,
    /// Seconds since its first try.
    pub age_seconds: f64,
    /// Its last error, without the handler's response.
    pub error: String,
}

impl Store {
    /// The ten oldest messages that are failing at a handler. May read every undelivered row.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn failing(&self) -> Result<Vec<Failing>, StoreError> {
        let rows = sqlx::query_file_as!(Failing, "src/store/dispatch/sql/failing.sql", HANDLER_FAILED)
            .fetch_all(self.executor())
            .await
            .map_err(failed("list failing messages"))?;
        Ok(rows.into_iter().map(|row| Failing { error: without_response(&row.error).to_owned(), ..row }).collect())
    }

    /// Like [`reap`](Self::reap), but spares the messages of handlers. A claim releases those.
    pub(crate) async fn reap_except(
        &self,
        handlers: &TypeSet,
        max_attempts: u32,
        limit: u32,
    ) -> Result<Vec<MessageId>, StoreError> {
        if handlers.is_empty() {
            return self.reap(max_attempts, limit).await;
        }
        sqlx::query_file_scalar!(
            "src/store/dispatch/sql/reap_except.sql",
            i32::try_from(max_attempts).unwrap_or(i32::MAX),
            i64::from(limit),
            self.bounds().fronts.leased,
            handlers.names()
        )
        .fetch_all(self.executor())
        .await
        .map_err(failed("reap"))
    }
}

impl Session {
    /// Sets the revision of the claimed messages that go to handlers. It matches their payload,
    /// because an operator cannot retry or replace a leased message.
    pub(crate) async fn add_revisions(
        &mut self,
        messages: &mut [Message],
        handlers: &TypeSet,
    ) -> Result<(), StoreError> {
        let messages: Vec<_> = messages.iter_mut().filter(|message| handlers.contains(message)).collect();
        if messages.is_empty() {
            return Ok(());
        }
        let ids: Vec<_> = messages.iter().map(|message| message.id).collect();
        let mut connection = self.connection("claim").await?;
        let rows = sqlx::query_file!("src/store/dispatch/sql/revisions.sql", &ids)
            .fetch_all(self.executor(&mut connection))
            .await
            .map_err(failed("read revisions"))?;
        self.keep(connection);
        let revisions: HashMap<_, _> = rows.into_iter().map(|row| (row.id, row.revision)).collect();
        for message in messages {
            message.set_revision(revisions.get(&message.id).copied());
        }
        Ok(())
    }
}
