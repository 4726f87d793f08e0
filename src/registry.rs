//! What dispatchers record about their destinations: names, outages and route leases.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::model::outcome::Trouble;
use crate::model::target::HoldKind;
use crate::store::{Store, StoreError, failed, has_sqlstate};
use crate::transport::lines::{FILE_PREFIX, STDOUT};

pub(crate) mod agreement;
pub(crate) mod consumers;
pub(crate) mod identity;
pub(crate) mod lease;
pub(crate) mod readers;
pub(crate) mod receivers;
pub(crate) mod services;
pub(crate) mod shared_inbox;

#[cfg(feature = "console")]
pub(crate) use lease::other_sessions;
pub(crate) use lease::{release_route_lease, renew_route_lease, route_conflicts, route_leases, running_dispatchers};
pub(crate) use shared_inbox::shared_inbox;

/// The name of all dispatchers of `outbox dev`.
pub(crate) const DEV_OWNER: &str = "outbox dev";

/// Identifies the host and process that own a lease.
pub(crate) fn default_owner() -> String {
    // shells know HOSTNAME but seldom export it
    let host = std::env::var("HOSTNAME").or_else(|_| std::fs::read_to_string("/proc/sys/kernel/hostname"));
    let host = host.unwrap_or_default();
    let host = host.trim();
    format!("{}-{}", if host.is_empty() { "outbox" } else { host }, std::process::id())
}

/// A destination outage, or an aggregate type without a route.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct InTrouble {
    /// Whether it concerns a destination or an aggregate type.
    pub kind: HoldKind,
    /// The destination's label, or the aggregate type.
    pub name: String,
    /// The cause, as [`Trouble::as_str`] names it.
    pub trouble: String,
    /// The last error.
    pub error: String,
    /// When it began.
    pub since: DateTime<Utc>,
    /// Its duration in seconds, by the database clock.
    pub age_seconds: f64,
    /// The dispatcher that reported it last.
    pub reported_by: String,
}

/// The aggregates that wait because their type has no route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct WaitsForRoute {
    /// The type without a route.
    pub(crate) aggregate_type: String,
    /// How many aggregates wait.
    pub(crate) aggregates: i64,
    /// Up to three of them.
    pub(crate) first: Vec<String>,
}

/// An outage or a missing route that a dispatcher reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FoundTrouble<'a> {
    pub(crate) kind: HoldKind,
    pub(crate) name: &'a str,
    pub(crate) trouble: Trouble,
    pub(crate) error: &'a str,
    /// How long ago it began.
    pub(crate) since: Duration,
}

/// Current outages and missing routes, as dispatchers report them. The 1,000 oldest.
pub(crate) async fn troubles(store: &Store) -> Result<Vec<InTrouble>, StoreError> {
    let rows = sqlx::query_file!("src/registry/sql/troubles.sql")
        .fetch_all(store.executor())
        .await
        .map_err(failed("list failing destinations"))?;
    let troubles = rows.into_iter().filter_map(|row| {
        Some(InTrouble {
            // The table's constraint allows no other kind.
            kind: HoldKind::parse(&row.kind)?,
            name: row.name,
            trouble: row.trouble,
            error: row.error,
            since: row.since,
            age_seconds: row.age_seconds,
            reported_by: row.reported_by,
        })
    });
    Ok(troubles.collect())
}

/// The aggregates of these types among the first 10,000 due messages.
pub(crate) async fn waiting_for_route(
    store: &Store,
    aggregate_types: &[String],
) -> Result<Vec<WaitsForRoute>, StoreError> {
    sqlx::query_file!("src/registry/sql/unrouted.sql", aggregate_types)
        .map(|row| WaitsForRoute {
            aggregate_type: row.aggregate_type,
            aggregates: row.aggregates,
            first: row.first_aggregates,
        })
        .fetch_all(store.executor())
        .await
        .map_err(failed("search for messages without a route"))
}

/// Whether a dispatcher has messages of this aggregate type and no route for them.
pub(crate) async fn is_unrouted(store: &Store, aggregate_type: &str) -> Result<bool, StoreError> {
    let troubles = troubles(store).await?;
    Ok(troubles.iter().any(|known| known.kind == HoldKind::AggregateType && known.name == aggregate_type))
}

/// Candidates for a mistyped name: reported queues, recent aggregate types, or the aggregates that
/// sort next to it.
pub(crate) async fn known(store: &Store, kind: HoldKind, name: &str) -> Result<Vec<String>, StoreError> {
    let known = match kind {
        HoldKind::Queue | HoldKind::AggregateType => {
            sqlx::query_file_scalar!("src/registry/sql/known_names.sql", kind.as_str())
                .fetch_all(store.executor())
                .await
        }
        HoldKind::Aggregate => {
            let names = [name.to_owned(), name.trim().to_lowercase()];
            sqlx::query_file_scalar!("src/registry/sql/known_aggregates.sql", &names).fetch_all(store.executor()).await
        }
    };
    known.map_err(failed("search for similar names"))
}

/// The queues, topics, inboxes and handlers that would miss a message which is only printed (P1). They are known
/// while no dispatcher runs, too. It also works before a migration.
pub(crate) async fn real_destinations(store: &Store) -> Result<Vec<String>, StoreError> {
    const UNDEFINED_TABLE: &str = "42P01";

    let query = sqlx::query_file_scalar!("src/registry/sql/real_destinations.sql", DEV_OWNER, STDOUT, FILE_PREFIX);
    match query.fetch_all(store.executor()).await {
        Err(error) if has_sqlstate(&error, &[UNDEFINED_TABLE]) => Ok(Vec::new()),
        found => found.map_err(failed("list the destinations")),
    }
}

/// Records the destinations of `dispatcher`, and deletes those that no dispatcher reports any more.
pub(crate) async fn record_names(
    store: &Store,
    names: &[(HoldKind, String)],
    dispatcher: &str,
) -> Result<(), StoreError> {
    let failed = failed("record destinations");
    let (kinds, names): (Vec<_>, Vec<_>) =
        names.iter().map(|(kind, name)| (kind.as_str().to_owned(), name.clone())).unzip();
    let query = sqlx::query_file!("src/registry/sql/destinations_known.sql", &kinds, &names, dispatcher, DEV_OWNER);
    query.execute(store.executor()).await.map_err(&failed)?;
    let forgotten = sqlx::query_file!("src/registry/sql/destinations_forgotten.sql");
    forgotten.execute(store.executor()).await.map_err(&failed)?;
    Ok(())
}

/// Records an outage. The record expires after `lasts`, unless it is reported again.
pub(crate) async fn record_outage(
    store: &Store,
    found: &FoundTrouble<'_>,
    dispatcher: &str,
    lasts: Duration,
) -> Result<(), StoreError> {
    let query = sqlx::query_file!(
        "src/registry/sql/trouble_found.sql",
        found.kind.as_str(),
        found.name,
        dispatcher,
        found.trouble.as_str(),
        found.error,
        found.since.as_secs_f64(),
        lasts.as_secs_f64()
    );
    query.execute(store.executor()).await.map_err(failed("record an outage"))?;
    Ok(())
}

/// Records the end of an outage.
pub(crate) async fn end_outage(store: &Store, kind: HoldKind, name: &str, dispatcher: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/registry/sql/trouble_over.sql", kind.as_str(), name, dispatcher);
    query.execute(store.executor()).await.map_err(failed("record the end of an outage"))?;
    Ok(())
}
