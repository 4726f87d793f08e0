//! Finds the few aggregates that hold nearly a whole backlog. No concurrency helps those, since each is delivered in order.

use serde::Serialize;

use super::blocked::Blocked;
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// More aggregates than these are not few.
const MAX_HOT: i64 = 10;

/// Fewer due messages are ordinary traffic.
const MIN_BACKLOG: i64 = 100;

/// The part of a backlog that a hot aggregate has at least, and the part that all of them have together.
const MIN_PERCENT_EACH: i64 = 2;
const MIN_PERCENT_TOGETHER: i64 = 90;

/// The session's plans suit statements that read few rows.
const SETTINGS: &str = "SET LOCAL enable_seqscan = on; SET LOCAL plan_cache_mode = force_custom_plan";

/// An aggregate with a large part of the backlog.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HotAggregate {
    pub(crate) aggregate_id: String,
    pub(crate) due_messages: i64,
}

/// The largest first. Empty unless few aggregates have nearly all due messages that are not behind a blocked head.
pub(crate) async fn hot_aggregates(store: &Store, blocked: &[Blocked]) -> Result<Vec<HotAggregate>, StoreError> {
    let blocked: Vec<_> = blocked.iter().map(|head| head.seen.aggregate_id.as_str()).collect();
    let largest = sqlx::query_file!("src/inspect/sql/backlog_largest.sql", &blocked as &[&str], MAX_HOT)
        .fetch_all(store.through(To::OwnTransaction(store, Some(SETTINGS))))
        .await
        .map_err(failed("count the backlog by aggregate"))?;

    let total = largest.first().map_or(0, |row| row.total);
    let hot: Vec<_> = largest
        .into_iter()
        .filter(|row| row.messages * 100 >= total * MIN_PERCENT_EACH)
        .map(|row| HotAggregate { aggregate_id: row.aggregate_id, due_messages: row.messages })
        .collect();

    let together: i64 = hot.iter().map(|aggregate| aggregate.due_messages).sum();
    let holds_backlog = total >= MIN_BACKLOG && together * 100 >= total * MIN_PERCENT_TOGETHER;
    Ok(if holds_backlog { hot } else { Vec::new() })
}
