//! Debts: the messages that one inbox is owed.
//!
//! A status for each consumer would cost every healthy message, and a position alone cannot follow late
//! commits. Debts are written before a request returns. If they were written with its results, the
//! lane's next message would have to see unwritten results, and those would have to commit
//! synchronously.
//!
//! A consumer that is new, or on no route, has only a position, after which all done messages are owed.
//! Otherwise every dispatcher would have to write debts for an inbox that it does not know. The first
//! dispatcher that leases a route with that inbox *lists* those messages as debts before it pays any.
//! `outbox_owed` covers both forms.

use std::collections::HashMap;
use std::time::Duration;

use crate::message::validation::MAX_HEADERS;
use crate::message::validation::preflight::CREATED_AT;
use crate::message::{MOVED_TO_HEADER, Message, MessageId};
use crate::model::server::{ServerFence, ServerKey, ServerStart};
use crate::store::{Store, StoreError, failed};

/// Stays the same when a consumer is renamed.
pub(crate) type ConsumerId = i32;

/// How many done messages one statement turns into debts.
const LISTED_PER_STATEMENT: i32 = 2_000;

/// One message that an inbox is owed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Debt {
    pub(crate) aggregate_id: String,
    pub(crate) id: MessageId,
    /// The source that it was sent under, which is part of its identity. `None` if that is unknown.
    pub(crate) source: Option<String>,
    /// The source of the shard that its aggregate has moved to since.
    pub(crate) moved_to: Option<String>,
    pub(crate) size_bytes: i32,
    /// If not, it also keeps back the later debts of its aggregate.
    pub(crate) is_due: bool,
    /// Where it was read. Only there can it be paid, since a failover can undo the store of an inbox too.
    pub(crate) server: ServerStart,
}

/// An inbox that has not taken some messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Missed {
    pub(crate) inbox: String,
    /// Opens its circuit breaker. `None` if it was not tried.
    pub(crate) trouble: Option<String>,
}

/// Who sends debts, which decides when one is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    /// It obeys the holds on aggregates and types, and waits for history that is not listed yet.
    Dispatcher,
    /// It obeys those holds too. Its comparison has recorded a debt for the history that the inbox lacks.
    Repair,
    /// It waits for neither, since a hold does not concern what the inbox had before.
    Restore,
}

/// Records that these inboxes are owed these messages, given by aggregate and id. The debts are durable
/// when it returns.
///
/// Fails while a dispatcher that knows no debts sends to one of the inboxes.
pub(crate) async fn owe(
    store: &Store,
    missed: &[Missed],
    messages: &[(&str, MessageId)],
    source: &str,
) -> Result<(), StoreError> {
    let inboxes: Vec<_> = missed.iter().map(|missed| missed.inbox.as_str()).collect();
    let troubles: Vec<_> = missed.iter().map(|missed| missed.trouble.as_deref()).collect();
    let (aggregates, ids): (Vec<_>, Vec<_>) = messages.iter().copied().unzip();
    let query = sqlx::query_file_scalar!(
        "src/registry/consumers/sql/owe.sql",
        &inboxes as &[&str],
        &troubles as &[Option<&str>],
        &aggregates as &[&str],
        &ids,
        source
    );
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("record what an inbox is owed"))
}

/// Whether a statement has failed because nothing can be owed to an inbox now.
pub(crate) fn is_refusal(error: &StoreError) -> bool {
    const NOT_IN_PREREQUISITE_STATE: &str = "55000";
    let StoreError::Query { source, .. } = error else { return false };
    source.as_database_error().is_some_and(|error| error.code().as_deref() == Some(NOT_IN_PREREQUISITE_STATE))
}

/// Records debts for the next messages that were sent while the consumer was on no route.
pub(crate) async fn list(store: &Store, consumer: ConsumerId) -> Result<(), StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/consumers/sql/list.sql", consumer, LISTED_PER_STATEMENT);
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("list what an inbox has missed"))
}

/// The first debts after this aggregate and id, in that order.
pub(crate) async fn next(
    store: &Store,
    consumer: ConsumerId,
    (aggregate, id): (&str, MessageId),
    limit: usize,
    sender: Sender,
) -> Result<Vec<Debt>, StoreError> {
    let obeys_holds = sender != Sender::Restore;
    let awaits_listing = sender == Sender::Dispatcher;
    let query = sqlx::query_file_as!(
        Debt,
        "src/registry/consumers/sql/next.sql",
        consumer,
        aggregate,
        limit as i64,
        obeys_holds,
        id,
        awaits_listing
    );
    query.fetch_all(store.executor()).await.map_err(failed("read what an inbox is owed"))
}

/// The debts ahead of these messages, which were claimed on `server`, by aggregate and id.
/// Name an aggregate at most once.
pub(crate) async fn earlier(
    store: &Store,
    consumer: ConsumerId,
    heads: &[(&str, MessageId)],
    server: ServerStart,
    limit: usize,
) -> Result<Vec<Debt>, StoreError> {
    let (aggregates, ids): (Vec<_>, Vec<_>) = heads.iter().copied().unzip();
    let aggregates = aggregates.as_slice();
    let query = sqlx::query_file_as!(
        Debt,
        "src/registry/consumers/sql/earlier.sql",
        consumer,
        aggregates as &[&str],
        &ids,
        limit as i64,
        server
    );
    query.fetch_all(store.executor()).await.map_err(failed("read what an inbox is owed"))
}

/// The messages of these debts, in their order. One that was skipped or erased is left out.
pub(super) async fn messages(store: &Store, debts: &[Debt]) -> Result<Vec<Message>, StoreError> {
    let (aggregates, ids) = columns(debts);
    let query = sqlx::query_file!("src/registry/consumers/sql/contents.sql", &aggregates as &[&str], &ids);
    let rows = query.fetch_all(store.executor()).await.map_err(failed("read owed messages"))?;
    let mut rows: HashMap<_, _> = rows.into_iter().map(|row| ((row.aggregate_id.clone(), row.id), row)).collect();
    let messages = debts.iter().filter_map(|debt| {
        let row = rows.remove(&(debt.aggregate_id.clone(), debt.id))?;
        let message = Message {
            id: row.id,
            lease_version: 0,
            attempts: 1,
            aggregate_type: row.aggregate_type,
            aggregate_id: row.aggregate_id,
            event_type: row.event_type,
            payload: row.payload,
            headers_json: row.headers,
            first_tried: None,
            created_at: row.created_at,
            age: Duration::ZERO,
            ..Message::default()
        };
        Some(with_move(message.decoded(), debt.moved_to.as_deref()))
    });
    Ok(messages.collect())
}

/// P10: an inbox compares ids within a source, unless it is told of a move. That header must not
/// displace `created-at`, which is part of the message's digest.
fn with_move(mut message: Message, moved_to: Option<&str>) -> Message {
    let has_room = |headers: Vec<(String, String)>| {
        let own = headers.iter().filter(|(name, _)| name != CREATED_AT).count();
        own + 2 <= MAX_HEADERS && headers.iter().all(|(name, _)| name != MOVED_TO_HEADER)
    };
    if moved_to.is_some() && message.headers().is_ok_and(has_room) {
        message.set_header(MOVED_TO_HEADER, moved_to);
    }
    message
}

/// Call it only after the inbox has committed their messages within this fence.
pub(super) async fn delete(
    store: &Store,
    consumer: ConsumerId,
    debts: &[Debt],
    fence: ServerFence<'_>,
) -> Result<(), StoreError> {
    let (aggregates, ids) = columns(debts);
    let key = fence.inbox.map(ServerKey::as_str);
    let query = sqlx::query_file!(
        "src/registry/consumers/sql/paid.sql",
        consumer,
        &aggregates as &[&str],
        &ids,
        fence.outbox,
        key
    );
    query.execute(store.executor()).await.map(drop).map_err(failed("delete paid debts"))
}

fn columns(debts: &[Debt]) -> (Vec<&str>, Vec<MessageId>) {
    debts.iter().map(|debt| (debt.aggregate_id.as_str(), debt.id)).unzip()
}
