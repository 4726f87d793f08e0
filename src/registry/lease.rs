//! Route leases: which running dispatcher sends which aggregate type to which destination.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use sqlx::types::Json;

use crate::inbox::handler;
use crate::model::bottleneck::HandlerLoad;
use crate::store::{Store, StoreError, failed};

/// The destination of each aggregate type; `None` if it is not sent. The key `""` is the default.
pub(crate) type RouteTable = BTreeMap<String, Option<String>>;

pub(crate) fn destination<'r>(routes: &'r RouteTable, aggregate_type: &str) -> Option<&'r str> {
    routes.get(aggregate_type).or_else(|| routes.get(""))?.as_deref()
}

/// The routes that one dispatcher may use.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RouteLease {
    /// Unique, also among dispatchers that share a name.
    pub(crate) key: String,
    pub(crate) dispatcher: String,
    pub(crate) routes: RouteTable,
    /// Its configured destinations, as holds name them.
    pub(crate) labels: RouteTable,
    /// Why it does not use all of its configured routes.
    pub(crate) conflict: Option<String>,
    /// Set if it runs beside a receiver.
    pub(crate) consumer: Option<Consumer>,
    /// The Rust service that handles this inbox.
    pub(crate) service: Option<String>,
    /// Only for operators.
    pub(crate) handlers: Vec<HandlerLoad>,
}

impl RouteLease {
    pub(crate) fn has_embedded_handler(&self) -> bool {
        self.routes.values().flatten().any(|destination| destination == handler::DESTINATION)
    }
}

/// Where a process takes an inbox's messages from, and where it sends them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Consumer {
    /// Sorted, and never empty.
    pub(crate) queues: Vec<String>,
    /// By name, since a URL may contain a token. In `routes`, all webhooks are one destination.
    pub(crate) webhooks: RouteTable,
}

/// A dispatcher that waits, because another one sends the same aggregate type elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RouteConflict {
    /// The dispatcher that waits.
    pub dispatcher: String,
    /// The aggregate type, both destinations, the other dispatcher, and the remedy.
    pub reason: String,
}

/// The running dispatchers that wait because of a route conflict.
pub(crate) async fn route_conflicts(store: &Store) -> Result<Vec<RouteConflict>, StoreError> {
    let conflict = |lease: RouteLease| Some(RouteConflict { reason: lease.conflict?, dispatcher: lease.dispatcher });
    Ok(route_leases(store).await?.into_iter().filter_map(conflict).collect())
}

/// How many dispatchers have a route lease.
pub(crate) async fn running_dispatchers(store: &Store) -> Result<usize, StoreError> {
    Ok(route_leases(store).await?.len())
}

/// Whether dispatchers are running that know their routes, and none has one for this type.
pub(crate) async fn lacks_route(store: &Store, aggregate_type: &str) -> Result<bool, StoreError> {
    let labels: RouteTable = route_leases(store).await?.into_iter().flat_map(|lease| lease.labels).collect();
    Ok(!labels.is_empty() && destination(&labels, aggregate_type).is_none())
}

/// The leases that have not expired.
pub(crate) async fn route_leases(store: &Store) -> Result<Vec<RouteLease>, StoreError> {
    sqlx::query_file!("src/registry/sql/route_leases.sql")
        .map(|row| RouteLease {
            key: row.key,
            dispatcher: row.dispatcher,
            routes: row.routes.0,
            labels: row.labels.unwrap_or_default().0,
            conflict: row.conflict,
            consumer: row
                .webhooks
                .filter(|_| !row.source_queues.is_empty())
                .map(|Json(webhooks)| Consumer { queues: row.source_queues, webhooks }),
            service: row.service,
            handlers: row.handlers.unwrap_or_default().0,
        })
        .fetch_all(store.executor())
        .await
        .map_err(failed("read route leases"))
}

/// Also records that `source` is in use for that long. Returns false, and changes nothing, if the outbox has
/// direct routes and a conflicting lease was written first.
pub(crate) async fn renew_route_lease(
    store: &Store,
    lease: &RouteLease,
    source: Option<&str>,
    duration: Duration,
) -> Result<bool, StoreError> {
    const OBJECT_IN_USE: &str = "55006";
    let query = sqlx::query_file!(
        "src/registry/sql/route_lease_renew.sql",
        lease.key,
        lease.dispatcher,
        Json(&lease.routes) as _,
        lease.conflict,
        duration.as_secs_f64(),
        source,
        lease.consumer.as_ref().map(|consumer| consumer.queues.as_slice()),
        lease.consumer.as_ref().map(|consumer| Json(&consumer.webhooks)) as _,
        Json(&lease.labels) as _,
        Json(&lease.handlers) as _,
        lease.service
    );

    match query.execute(store.executor()).await {
        Ok(_) => Ok(true),
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(OBJECT_IN_USE) => Ok(false),
        Err(error) => Err(failed("renew the route lease")(error)),
    }
}

pub(crate) async fn release_route_lease(store: &Store, key: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/registry/sql/route_lease_release.sql", key);
    query.execute(store.executor()).await.map(drop).map_err(failed("release the route lease"))
}

/// The sessions that other `outbox` processes have in this database, whatever its schema. Those
/// that began after `since` count as the caller's.
#[cfg(feature = "console")]
pub(crate) async fn other_sessions(store: &Store, since: tokio::time::Instant) -> Result<i64, StoreError> {
    let failed = failed("search for other processes");
    let mut tx = store.begin().await.map_err(&failed)?;
    // Read after BEGIN, which sets now(), so that the period is never too short.
    let query = sqlx::query_file_scalar!("src/registry/sql/other_sessions.sql", since.elapsed().as_secs_f64());
    query.fetch_one(store.within(&mut tx)).await.map_err(failed)
}
