//! History: the messages of one aggregate in order, those that are sent and purged by nobody yet, too.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::audit::Answered;
use super::show;
use super::show::Row;
use crate::message::MessageId;
use crate::model::moment::Moment;
use crate::store::{Store, StoreError, failed};

/// Which part of a history to read.
#[derive(Clone, Copy, Debug)]
pub struct HistoryPart {
    /// Only messages before this one.
    pub before: Option<MessageId>,
    /// Only messages written in the last so much time, by the database clock.
    pub since: Option<Duration>,
    /// Most messages; the newest are taken.
    pub limit: u32,
}

/// A part of the history of one aggregate.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct History {
    /// Its messages, by rising id.
    pub messages: Vec<Row>,
    /// What people answered to them, oldest first.
    pub answers: Vec<Answered>,
    /// Give this as [`before`](HistoryPart::before) to continue; `None`: there is nothing earlier.
    pub next_before: Option<MessageId>,
    /// Always `None`; kept for compatibility.
    pub read_back_to: Option<DateTime<Utc>>,
    /// Always `None`; kept for compatibility.
    pub passed_over: Option<PassedOver>,
}

/// A range of ids. Unused; kept for compatibility.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PassedOver {
    /// They come after this one.
    pub after: MessageId,
    /// And before this one.
    pub before: MessageId,
}

/// A page of an aggregate's history: its newest messages before a given one.
///
/// # Errors
/// A statement failed, or a row has a status this version does not know.
pub(crate) async fn history(store: &Store, aggregate_id: &str, part: HistoryPart) -> Result<History, StoreError> {
    Ok(history_since(store, aggregate_id, part, part.since.map(Moment::Ago)).await?.0)
}

/// Like `history`, with `since` in place of [`HistoryPart::since`]. Also returns
/// the time that it stands for.
///
/// # Errors
/// As for `history`.
pub(crate) async fn history_since(
    store: &Store,
    aggregate_id: &str,
    part: HistoryPart,
    since: Option<Moment>,
) -> Result<(History, Option<DateTime<Utc>>), StoreError> {
    let since = match since {
        Some(since) => {
            let now = sqlx::query_file_scalar!("src/inspect/sql/check_clock.sql").fetch_one(store.executor());
            Some(since.resolve(now.await.map_err(failed("read the clock"))?))
        }
        None => None,
    };

    let before = part.before.unwrap_or(MessageId::MAX);
    // one more than requested shows whether there is another page
    let limit = i64::from(part.limit) + 1;
    let ids = sqlx::query_file_scalar!("src/inspect/sql/history.sql", aggregate_id, before, limit, since)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list messages"))?;

    let newest: Vec<_> = ids.iter().take(part.limit as usize).rev().copied().collect();
    let next_before = newest.first().copied().filter(|_| ids.len() > newest.len());

    let messages = show::rows(store, &newest).await?;
    let answers = resolutions(store, &newest).await?;
    Ok((History { messages, answers, next_before, read_back_to: None, passed_over: None }, since))
}

/// The latest 100 audit entries of each message, oldest first, without views.
pub(crate) async fn resolutions(store: &Store, ids: &[MessageId]) -> Result<Vec<Answered>, StoreError> {
    let names: Vec<_> = ids.iter().map(ToString::to_string).collect();
    sqlx::query_file_as!(Answered, "src/inspect/sql/history_answers.sql", &names)
        .fetch_all(store.executor())
        .await
        .map_err(failed("list answers"))
}
