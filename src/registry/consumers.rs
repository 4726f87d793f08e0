//! The consumers of direct routes: which inbox takes which aggregate types, and what each is owed.
//!
//! A message has one status. If an inbox does not take a message that others of its route have taken,
//! the message is done all the same, and a *debt* records that the inbox is owed it (P12). An inbox
//! with debts is *behind*, and *catches up* from the done messages. A new consumer and a restored one
//! catch up in the same way.
//!
//! A trigger on the route leases keeps the record. It refuses a lease that conflicts with an earlier one, so a dispatcher that loses changes nothing.
//!
//! An inbox that leaves its route stays in the record, and is owed what it misses, since a rollback looks
//! just like a removal. Only an operator removes it.

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

pub(crate) mod catch_up;
pub(crate) mod changes;
pub(crate) mod debts;
pub(crate) mod healing;
pub(crate) mod standing;

use debts::ConsumerId;
use healing::verdict::Wait;

/// How many messages a count reads at most.
const MAX_COUNT: i64 = 100_000;

/// An inbox of a direct route, as its producer's outbox has recorded it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Consumer {
    #[serde(skip)]
    pub(crate) id: ConsumerId,
    /// Its name on the route.
    pub(crate) inbox: String,
    /// Set from a rename until a dispatcher has the new name on its route.
    pub(crate) next_name: Option<String>,
    /// Its name before the last rename, which it gets back if the route is rolled back.
    pub(crate) former_name: Option<String>,
    /// The inbox's own source, once a dispatcher has connected to it. A restore keeps that.
    pub(crate) inbox_source: Option<String>,
    /// `None` while it is owed nothing.
    pub(crate) behind_since: Option<DateTime<Utc>>,
    /// Why new messages do not go to it directly.
    pub(crate) trouble: Option<String>,
    pub(crate) is_held: bool,
    /// Names its watermark in the inbox.
    #[serde(skip)]
    pub(crate) watermark_id: String,
    /// Set while it gets nothing, because its new server is not accepted yet (P13).
    pub(crate) suspected_at: Option<DateTime<Utc>>,
    /// Why it does not heal without an operator.
    pub(crate) waits_for: Option<Wait>,
    /// How many lost messages it was ever sent again.
    pub(crate) healed_messages: i64,
    pub(crate) healed_at: Option<DateTime<Utc>>,
    /// Never empty.
    pub(crate) routes: Vec<ConsumerRoute>,
}

/// An aggregate type that a consumer takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ConsumerRoute {
    /// `None`: all types.
    pub(crate) aggregate_type: Option<String>,
    /// It takes the messages that were sent from then on. `None`: all that the outbox had.
    pub(crate) since: Option<DateTime<Utc>>,
    /// An operator has added it, so earlier messages are not meant for it. Otherwise a route lease has
    /// recorded it, and nothing is known about earlier ones.
    pub(crate) is_declared: bool,
    /// Whether the latest route lease for this type has the inbox. If not, it is owed what it misses.
    pub(crate) is_routed: bool,
}

impl Consumer {
    /// Whether a route has this name for it, or is going to.
    pub(crate) fn is_named(&self, inbox: &str) -> bool {
        self.inbox == inbox || self.next_name.as_deref() == Some(inbox)
    }

    #[cfg(feature = "cli")]
    pub(crate) fn takes(&self, aggregate_type: &str) -> bool {
        self.routes.iter().any(|route| route.aggregate_type.as_deref().is_none_or(|name| name == aggregate_type))
    }

    /// The aggregate types that it takes, although no dispatcher sends them to it.
    pub(crate) fn unrouted(&self) -> impl Iterator<Item = &ConsumerRoute> {
        self.routes.iter().filter(|route| !route.is_routed)
    }
}

/// How far a consumer is behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Backlog {
    /// How many messages it is owed.
    pub(crate) messages: i64,
    /// There may be more.
    pub(crate) is_capped: bool,
    /// For how long the oldest has been owed. For a new consumer, that starts when it was added.
    pub(crate) age_seconds: f64,
}

/// The recorded consumers, by name.
pub(crate) async fn recorded(store: &Store) -> Result<Vec<Consumer>, StoreError> {
    let rows = sqlx::query_file!("src/registry/consumers/sql/consumers.sql").fetch_all(store.executor()).await;

    let mut consumers: Vec<Consumer> = Vec::new();
    for row in rows.map_err(failed("read the consumers"))? {
        let route = ConsumerRoute {
            aggregate_type: row.aggregate_type,
            since: row.since,
            is_declared: row.is_declared,
            is_routed: row.is_routed,
        };

        match consumers.last_mut().filter(|consumer| consumer.id == row.id) {
            Some(consumer) => consumer.routes.push(route),
            None => consumers.push(Consumer {
                id: row.id,
                inbox: row.inbox,
                next_name: row.next_name,
                former_name: row.former_name,
                inbox_source: row.inbox_source,
                behind_since: row.behind_since,
                trouble: row.trouble,
                is_held: row.is_held,
                watermark_id: row.watermark_id,
                suspected_at: row.suspected_at,
                waits_for: row.waits_for,
                healed_messages: row.healed_messages,
                healed_at: row.healed_at,
                routes: vec![route],
            }),
        }
    }
    Ok(consumers)
}

/// Runs no query for a consumer that is not behind.
pub(crate) async fn backlog(store: &Store, consumer: &Consumer) -> Result<Backlog, StoreError> {
    if consumer.behind_since.is_none() {
        return Ok(Backlog::default());
    }
    let query = sqlx::query_file_as!(Backlog, "src/registry/consumers/sql/backlog.sql", consumer.id, MAX_COUNT);
    query.fetch_one(store.executor()).await.map_err(failed("count what a consumer is owed"))
}

/// A done message that an inbox has not got yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owed {
    pub(crate) id: MessageId,
    pub(crate) inbox: String,
}

/// Which inboxes are still owed these messages, by id and name.
pub(crate) async fn owed(store: &Store, ids: &[MessageId]) -> Result<Vec<Owed>, StoreError> {
    let query = sqlx::query_file_as!(Owed, "src/registry/consumers/sql/owed.sql", ids);
    query.fetch_all(store.executor()).await.map_err(failed("search for owed messages"))
}

/// Records the own source of the inbox with this name, by which a restore recognizes it.
pub(crate) async fn identify(store: &Store, inbox: &str, source: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/registry/consumers/sql/identify.sql", inbox, source);
    query.execute(store.executor()).await.map(drop).map_err(failed("record the source of an inbox"))
}
