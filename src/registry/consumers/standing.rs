//! Whether an inbox gets new messages directly, and who lets it catch up.
//!
//! An inbox's circuit breaker is in the database, because only the dispatcher that pays its debts
//! learns that it works again.

use std::time::Duration;

use super::debts::ConsumerId;
use crate::model::server::{ServerFence, ServerKey, ServerStart};
use crate::store::{Store, StoreError, failed};

/// How long a dispatcher's turn lasts after its last step.
const TURN: Duration = Duration::from_secs(5);

/// What all dispatchers know of one inbox. The default is that of a healthy one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent columns")]
pub(crate) struct ConsumerStanding {
    /// `None` if it is not recorded.
    pub(crate) id: Option<ConsumerId>,
    pub(crate) is_behind: bool,
    /// Its circuit breaker is open: it has failed, or responds much later than the others.
    pub(crate) has_trouble: bool,
    pub(crate) is_held: bool,
    /// It is owed messages that have no debt yet, so that any other could overtake them.
    pub(crate) has_unlisted: bool,
    /// The record does not route one of the aggregate types to this name, for example during a rename.
    /// So the other fields may miss its hold and its debts.
    pub(crate) is_off_route: bool,
    /// It has a new server that is not accepted yet, so it may lack messages that have no debt (P13).
    pub(crate) is_suspended: bool,
    /// The accepted server. `None` allows any.
    pub(crate) key: Option<ServerKey>,
    /// Where this was read.
    pub(crate) server: ServerStart,
}

impl ConsumerStanding {
    pub(crate) const fn fence(&self) -> ServerFence<'_> {
        ServerFence { outbox: Some(self.server), inbox: self.key.as_ref() }
    }
}

/// One for each inbox, in order.
pub(crate) async fn standings(
    store: &Store,
    inboxes: &[&str],
    aggregate_types: &[&str],
) -> Result<Vec<ConsumerStanding>, StoreError> {
    let query = sqlx::query_file_as!(
        ConsumerStanding,
        "src/registry/consumers/sql/standings.sql",
        inboxes as &[&str],
        aggregate_types as &[&str]
    );
    query.fetch_all(store.executor()).await.map_err(failed("read which inboxes are behind"))
}

/// Opens the circuit breaker of a consumer that is behind, or closes it with `None`.
pub(crate) async fn set_trouble(store: &Store, consumer: ConsumerId, trouble: Option<&str>) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/registry/consumers/sql/trouble.sql", consumer, trouble);
    query.execute(store.executor()).await.map(drop).map_err(failed("record the state of an inbox"))
}

/// Whether this dispatcher has the turn. Turns only save work: several may pay the same debts safely.
pub(crate) async fn take_turn(store: &Store, consumer: ConsumerId, dispatcher: &str) -> Result<bool, StoreError> {
    let query =
        sqlx::query_file_scalar!("src/registry/consumers/sql/turn.sql", consumer, dispatcher, TURN.as_secs_f64());
    query.fetch_one(store.executor()).await.map_err(failed("take the turn at an inbox"))
}

/// Lets another dispatcher try, which may reach the inbox.
pub(crate) async fn end_turn(store: &Store, consumer: ConsumerId, dispatcher: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/registry/consumers/sql/turn_end.sql", consumer, dispatcher);
    query.execute(store.executor()).await.map(drop).map_err(failed("end the turn at an inbox"))
}

/// Clears the mark of a consumer that is owed nothing any more. Returns whether it did.
pub(crate) async fn end_catch_up(store: &Store, consumer: ConsumerId) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/consumers/sql/end.sql", consumer);
    query.fetch_one(store.executor()).await.map_err(failed("end the catching up of an inbox"))
}
