//! Holds: an operator pauses an aggregate, an aggregate type or a queue, and releases it again.
//!
//! One row serves an operator, a resend and a move. Released programs place holds with `ON CONFLICT
//! (kind, name)`, which needs that key to be unique, and their claims read no other table.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use serde::Serialize;
use sqlx::{Postgres, Transaction};

use crate::message::MessageId;
use crate::model::target::HoldKind;
use crate::repair::resend;
use crate::store::{Store, StoreError, failed};

pub(super) mod target;

/// An operator's hold. Messages that it covers are not claimed.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Hold {
    /// The kind of target.
    pub kind: HoldKind,
    /// The target's name.
    pub name: String,
    /// The reason given.
    pub reason: String,
    /// The operator who placed it.
    pub held_by: String,
    /// When it was placed.
    pub held_at: DateTime<Utc>,
    /// Its age in seconds, by the database clock.
    pub age_seconds: f64,
    /// Its unfinished messages. Of an aggregate only: counting those of a type would read the table.
    pub waiting: Option<i64>,
}

/// Placing or releasing a hold failed or was rejected.
#[derive(Debug, thiserror::Error)]
pub enum HoldError {
    /// The target is already held.
    #[error("{kind} `{name}` is already held: see `outbox holds`")]
    AlreadyHeld {
        /// The kind of target.
        kind: HoldKind,
        /// The target's name.
        name: String,
    },
    /// The target is not held.
    #[error("{kind} `{name}` is not held: list current holds with `outbox holds`")]
    NotHeld {
        /// The kind of target.
        kind: HoldKind,
        /// The target's name.
        name: String,
    },
    /// A database query failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Holds an aggregate, an aggregate type or a queue: from the next claim on nothing of it is taken. What is claimed
/// already is still sent. `by` names an operator; neither `reason` nor `by` is empty.
///
/// # Errors
/// It is held already, or the statement failed.
pub(crate) async fn hold(store: &Store, kind: HoldKind, name: &str, by: &str, reason: &str) -> Result<(), HoldError> {
    let may_be_resent = kind == HoldKind::Aggregate && resend::has_resends(store).await?;
    let mut tx = begin_hold(store, may_be_resent).await.map_err(failed("hold"))?;
    if may_be_resent {
        // The operator takes over the hold, so that it outlasts the resend.
        resend::drop_resend_holds(store, &mut tx, &[name.to_owned()], None).await.map_err(failed("hold"))?;
    }
    let held = sqlx::query_file_scalar!("src/operator/sql/hold.sql", kind.as_str(), name, reason, by)
        .fetch_optional(store.within(&mut tx))
        .await
        .map_err(failed("hold"))?;
    tx.commit().await.map_err(failed("hold"))?;
    held.map(|_| ()).ok_or_else(|| HoldError::AlreadyHeld { kind, name: name.to_owned() })
}

async fn begin_hold(store: &Store, may_be_resent: bool) -> sqlx::Result<Transaction<'static, Postgres>> {
    if may_be_resent { resend::begin_resending(store).await } else { store.transaction().await }
}

/// Releases what is held; the head of a held aggregate can be claimed at once.
/// An operator's hold passes to a resend that still needs it.
///
/// # Errors
/// It is not held, or a statement failed.
pub(crate) async fn unhold(
    store: &Store,
    kind: HoldKind,
    name: &str,
    by: &str,
    reason: Option<&str>,
) -> Result<Option<MessageId>, HoldError> {
    release_hold(store, kind, name, None, by, reason).await
}

/// With `held_at`, a hold that was placed at another time counts as none.
async fn release_hold(
    store: &Store,
    kind: HoldKind,
    name: &str,
    held_at: Option<DateTime<Utc>>,
    by: &str,
    reason: Option<&str>,
) -> Result<Option<MessageId>, HoldError> {
    let may_be_resent = kind == HoldKind::Aggregate && resend::has_resends(store).await?;

    // Read committed, whatever the default is: the second statement must see what was parked before the first one
    // had its lock.
    let mut tx = begin_hold(store, may_be_resent).await.map_err(failed("unhold"))?;
    let released = sqlx::query_file_scalar!("src/operator/sql/unhold.sql", kind.as_str(), name, by, reason, held_at)
        .fetch_optional(store.within(&mut tx))
        .await
        .map_err(failed("unhold"))?;

    if released.is_none() {
        return Err(HoldError::NotHeld { kind, name: name.to_owned() });
    }
    if may_be_resent && released == Some(true) {
        resend::hold_for_resends(store, &mut tx, &[name.to_owned()], None).await.map_err(failed("unhold"))?;
    }

    let head = match kind {
        HoldKind::Aggregate => sqlx::query_file_scalar!("src/operator/sql/unpark_head.sql", name)
            .fetch_optional(store.within(&mut tx))
            .await
            .map_err(failed("unhold, make the next message ready"))?,
        HoldKind::AggregateType | HoldKind::Queue => None,
    };

    let wake = sqlx::query_file!("src/store/sql/wake.sql").execute(store.within(&mut tx)).await;
    wake.map_err(failed("unhold, wake dispatchers"))?;
    tx.commit().await.map_err(failed("unhold"))?;
    Ok(head)
}

/// Whether messages have exactly this aggregate id or type. A route for it does not count.
pub(crate) async fn has_messages(store: &Store, kind: HoldKind, name: &str) -> Result<bool, StoreError> {
    match kind {
        HoldKind::Aggregate => Ok(!stored_aggregates(store, &[name.to_owned()]).await?.is_empty()),
        HoldKind::AggregateType => sqlx::query_file_scalar!("src/operator/sql/aggregate_type_used.sql", name)
            .fetch_one(store.executor())
            .await
            .map_err(failed("search for the aggregate type")),
        HoldKind::Queue => Ok(false),
    }
}

/// Those of these aggregate ids that messages have, or unordered messages as their key.
pub(crate) async fn stored_aggregates(store: &Store, ids: &[String]) -> Result<BTreeSet<String>, StoreError> {
    if ids.is_empty() {
        return Ok(BTreeSet::new());
    }
    let query = sqlx::query_file_scalar!("src/operator/sql/stored_aggregates.sql", ids);
    Ok(query.fetch_all(store.executor()).await.map_err(failed("search for aggregates"))?.into_iter().collect())
}

/// Up to `limit` of what is held, aggregates first, then types, then queues, each by name; beginning after `after`.
pub(crate) async fn holds(store: &Store, after: Option<(HoldKind, &str)>, limit: u32) -> Result<Vec<Hold>, StoreError> {
    let mut holds = holds_from(store, after, limit.saturating_add(1), i64::MAX).await?;
    holds.retain(|hold| Some((hold.kind, hold.name.as_str())) != after);
    holds.truncate(limit as usize);
    Ok(holds)
}

/// Like `holds`, but includes `first`, and caps each count at `max_waiting`.
pub(crate) async fn holds_from(
    store: &Store,
    first: Option<(HoldKind, &str)>,
    limit: u32,
    max_waiting: i64,
) -> Result<Vec<Hold>, StoreError> {
    let (kind, name) = first.map_or(("", ""), |(kind, name)| (kind.as_str(), name));
    let rows = sqlx::query_file!("src/operator/sql/holds.sql", kind, name, i64::from(limit), max_waiting)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list holds"))?;

    let holds = rows.into_iter().filter_map(|row| {
        Some(Hold {
            // the table's constraint knows no other
            kind: HoldKind::parse(&row.kind)?,
            name: row.name,
            reason: row.reason,
            held_by: row.held_by,
            held_at: row.held_at,
            age_seconds: row.age_seconds,
            waiting: row.waiting,
        })
    });
    Ok(holds.collect())
}
