//! One shard's part in moving aggregates: where they stand, their holds, and the shard's ids.

use chrono::{DateTime, Utc};

use crate::message::MessageId;
use crate::repair::resend;
use crate::store::{Store, StoreError, failed};

/// Where an aggregate stands on one shard.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent columns")]
pub(crate) struct ShardStanding {
    /// By a move, a resend or an operator.
    pub(crate) is_held: bool,
    pub(crate) moving_from: Option<String>,
    pub(crate) moved_to: Option<String>,
    /// Its first unfinished message.
    pub(crate) head_id: Option<MessageId>,
    pub(crate) is_gated: bool,
    /// Its last message, which the next two fields describe.
    pub(crate) last_id: Option<MessageId>,
    pub(crate) aggregate_type: Option<String>,
    pub(crate) written_at: Option<DateTime<Utc>>,
    /// Where it moved after that message, according to the audit log. Outlasts the hold.
    pub(crate) left_for: Option<String>,
    /// Whether a running resend still has messages of it.
    pub(crate) is_resent: bool,
    /// Whether an inbox is still owed messages of it.
    pub(crate) is_owed: bool,
}

/// A hold of a move, with the source of the other shard.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MoveHold<'a> {
    MovingFrom(&'a str),
    MovedTo(&'a str),
}

/// Which holds to release.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MoveRelease<'a> {
    /// Those of a move from this source. Their messages are sent.
    Arrived(&'a str),
    /// Those of a move from this source, unless a message waits.
    Cancelled(&'a str),
    /// Those of aggregates that moved away, unless a message waits.
    Left,
}

/// One for each aggregate, in the same order.
pub(crate) async fn standings(store: &Store, aggregates: &[String]) -> Result<Vec<ShardStanding>, StoreError> {
    let query = sqlx::query_file_as!(ShardStanding, "src/operator/sql/move_standings.sql", aggregates);
    query.fetch_all(store.executor()).await.map_err(failed("read the aggregates"))
}

pub(crate) async fn is_held_by_move(store: &Store, aggregates: &[String]) -> Result<bool, StoreError> {
    let query = sqlx::query_file_scalar!("src/operator/sql/move_held.sql", aggregates);
    query.fetch_one(store.executor()).await.map_err(failed("read the hold"))
}

/// The open transactions that write to the outbox.
pub(crate) async fn writers(store: &Store) -> Result<Vec<String>, StoreError> {
    let writers = sqlx::query_file!("src/dispatcher/sql/horizon_writers.sql").fetch_one(store.executor());
    Ok(writers.await.map_err(failed("list open transactions"))?.transactions)
}

/// Makes new ids exceed `minimum`, and returns the last id that was issued.
pub(crate) async fn raise_ids(
    store: &Store,
    minimum: MessageId,
    by: &str,
    reason: &str,
) -> Result<MessageId, StoreError> {
    let query = sqlx::query_file_scalar!("src/operator/sql/move_raise_ids.sql", minimum, by, reason);
    query.fetch_one(store.executor()).await.map_err(failed("raise ids"))
}

/// Holds the aggregates that have no unfinished message, and returns their number. One that
/// moves back loses the hold of its earlier move.
pub(crate) async fn place_move_holds(
    store: &Store,
    aggregates: &[String],
    hold: MoveHold<'_>,
    by: &str,
    reason: &str,
) -> Result<u64, StoreError> {
    let (from, to, reason) = match hold {
        MoveHold::MovingFrom(source) => (Some(source), None, format!("move from source {source}: {reason}")),
        MoveHold::MovedTo(source) => (None, Some(source), format!("moved to source {source}: {reason}")),
    };
    let placed = async {
        let mut tx = resend::begin_resending(store).await?;
        if from.is_some() {
            sqlx::query_file!("src/operator/sql/move_unhold.sql", aggregates, by, reason, None::<&str>, false)
                .execute(store.within(&mut tx))
                .await?;
        }
        let query = sqlx::query_file!("src/operator/sql/move_hold.sql", aggregates, by, reason, from, to);
        let placed = query.execute(store.within(&mut tx)).await?.rows_affected();
        tx.commit().await.map(|()| placed)
    };
    placed.await.map_err(failed("hold"))
}

/// Returns the number of holds that were released. A resend keeps those that it needs.
pub(crate) async fn release_move_holds(
    store: &Store,
    aggregates: &[String],
    release: MoveRelease<'_>,
    by: &str,
    reason: &str,
) -> Result<u64, StoreError> {
    let (from, may_wait) = match release {
        MoveRelease::Arrived(source) => (Some(source), true),
        MoveRelease::Cancelled(source) => (Some(source), false),
        MoveRelease::Left => (None, false),
    };
    let released = async {
        let mut tx = resend::begin_resending(store).await?;
        let query = sqlx::query_file!("src/operator/sql/move_unhold.sql", aggregates, by, reason, from, may_wait);
        let released = query.execute(store.within(&mut tx)).await?.rows_affected();
        resend::hold_for_resends(store, &mut tx, aggregates, None).await?;
        sqlx::query_file!("src/repair/resend/sql/unpark.sql", aggregates).execute(store.within(&mut tx)).await?;
        sqlx::query_file!("src/store/sql/wake.sql").execute(store.within(&mut tx)).await?;
        tx.commit().await.map(|()| released)
    };
    released.await.map_err(failed("unhold"))
}
