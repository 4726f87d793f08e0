//! What an outbox has recorded about the server of one inbox, and the statements that change that.

use chrono::{DateTime, Utc};
use sqlx::types::Json;

use super::verdict::{Loss, Wait};
use crate::message::MessageId;
use crate::model::server::{ServerKey, ServerStart};
use crate::registry::consumers::catch_up::PayError;
use crate::registry::consumers::debts::ConsumerId;
use crate::store::{Store, StoreError, failed};
use crate::transport::inbox::watermark::Server;

/// One reading. A change is refused if the recorded server, or the outbox's own, has changed since.
#[derive(Clone, Debug)]
pub(super) struct ServerRecord {
    pub(super) id: ConsumerId,
    pub(super) watermark_id: String,
    /// The last watermark that the accepted server has confirmed.
    pub(super) watermark: Option<DateTime<Utc>>,
    /// When the accepted server was last found in service.
    pub(super) answered_at: Option<DateTime<Utc>>,
    /// The new server while the inbox is suspended, and otherwise the accepted one.
    pub(super) known_key: Option<ServerKey>,
    pub(super) former_key: Option<ServerKey>,
    /// Set while the inbox is suspended.
    pub(super) suspected_at: Option<DateTime<Utc>>,
    pub(super) waits_for: Option<Wait>,
    pub(super) behind_since: Option<DateTime<Utc>>,
    pub(super) is_held: bool,
    pub(super) read_at: DateTime<Utc>,
    read_on: ServerStart,
}

/// A server on which an inbox may get messages. The default allows any.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Accepted<'k> {
    pub(super) key: Option<&'k ServerKey>,
    pub(super) watermark: Option<DateTime<Utc>>,
    /// `None` if it was not compared.
    pub(super) loss: Option<Loss>,
}

impl ServerRecord {
    /// `None` if the inbox is not recorded.
    pub(super) async fn read(store: &Store, inbox: &str) -> Result<Option<Self>, StoreError> {
        let query = sqlx::query_file_as!(Self, "src/registry/consumers/sql/heal_record.sql", inbox);
        query.fetch_optional(store.executor()).await.map_err(failed("read the recorded server of an inbox"))
    }

    /// Call it after the inbox has committed the time of this reading as its watermark.
    pub(super) async fn note_watermark(&self, store: &Store) -> Result<(), StoreError> {
        let query = sqlx::query_file_scalar!(
            "src/registry/consumers/sql/heal_watermark.sql",
            self.id,
            self.key(),
            self.read_at
        );
        query.fetch_one(store.executor()).await.map(drop).map_err(failed("note the watermark of an inbox"))
    }

    /// Whether this is the accepted server, and the inbox is not suspended.
    pub(super) fn accepts(&self, server: &Server) -> bool {
        server.key == self.known_key && self.suspected_at.is_none()
    }

    /// Call it after the accepted server has answered a request that followed this reading. A server that takes
    /// no commits can lose none, so its answers belong to the outage.
    pub(super) async fn note_answer(&self, store: &Store, server: &Server) -> Result<(), StoreError> {
        if !server.is_ready || self.known_key.is_none() {
            return Ok(());
        }
        let query =
            sqlx::query_file_scalar!("src/registry/consumers/sql/heal_answer.sql", self.id, self.key(), self.read_at);
        query.fetch_one(store.executor()).await.map(drop).map_err(failed("note that an inbox has answered"))
    }

    /// Stops all stores to the inbox. Another dispatcher may have been first, so read the record again.
    pub(super) async fn suspend(&self, store: &Store, new_key: &ServerKey) -> Result<(), StoreError> {
        let query = sqlx::query_file_scalar!(
            "src/registry/consumers/sql/heal_suspend.sql",
            self.id,
            self.key(),
            self.suspected_at,
            self.read_on,
            new_key.as_str()
        );
        query.fetch_one(store.executor()).await.map(drop).map_err(failed("suspend an inbox"))
    }

    /// Records debts for these messages, and for those in flight.
    pub(super) async fn owe(&self, store: &Store, lost: &[MessageId]) -> Result<(), PayError> {
        let query = sqlx::query_file_scalar!(
            "src/registry/consumers/sql/heal_owe.sql",
            self.id,
            self.key(),
            self.suspected_at,
            self.read_on,
            lost
        );
        fenced(query.fetch_one(store.executor()).await.map_err(failed("record what an inbox has lost"))?)
    }

    pub(super) async fn set_wait(&self, store: &Store, wait: Option<Wait>) -> Result<(), PayError> {
        let query = sqlx::query_file_scalar!(
            "src/registry/consumers/sql/heal_wait.sql",
            self.id,
            self.key(),
            self.suspected_at,
            self.read_on,
            wait as Option<Wait>
        );
        fenced(query.fetch_one(store.executor()).await.map_err(failed("record why an inbox waits"))?)
    }

    /// Ends a suspension. A loss is audited under the name of `dispatcher`.
    pub(super) async fn accept(&self, store: &Store, server: Accepted<'_>, dispatcher: &str) -> Result<(), PayError> {
        let query = sqlx::query_file_scalar!(
            "src/registry/consumers/sql/heal_accept.sql",
            self.id,
            self.key(),
            self.suspected_at,
            self.read_on,
            server.key.map(ServerKey::as_str),
            server.watermark,
            server.loss.map(Json) as Option<Json<Loss>>,
            dispatcher
        );
        fenced(query.fetch_one(store.executor()).await.map_err(failed("accept the server of an inbox"))?)
    }

    fn key(&self) -> Option<&str> {
        self.known_key.as_ref().map(ServerKey::as_str)
    }
}

/// Turns a write that its fence has refused into an error.
pub(super) const fn fenced(is_written: bool) -> Result<(), PayError> {
    if is_written { Ok(()) } else { Err(PayError::OtherServer) }
}
