//! History: the messages of one aggregate in order, those that are sent and purged by nobody yet, too.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;
use tokio::time::Instant;

use crate::message::MessageId;
use crate::store::{Answered, Row, Store, StoreError, failed};

/// Messages of all aggregates that one statement scans.
const STEP: i64 = 10_000;

/// Which part of a history to read.
#[derive(Clone, Copy, Debug)]
pub struct HistoryPart {
    /// Only messages before this one.
    pub before: Option<MessageId>,
    /// Only messages written in the last so much time, by the database clock.
    pub since: Option<Duration>,
    /// Most messages; the newest are taken.
    pub limit: u32,
    /// How long to scan backwards for what was sent. One step is always taken.
    pub within: Duration,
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
    /// The time was over before the part was full: when the last message was written that was scanned.
    pub read_back_to: Option<DateTime<Utc>>,
    /// Where only unfinished messages were searched for.
    pub passed_over: Option<PassedOver>,
}

/// Messages behind the oldest unfinished one of the aggregate, too many to scan. None of its messages is sent among them, as long as
/// the order was kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PassedOver {
    /// They come after this one.
    pub after: MessageId,
    /// And before this one.
    pub before: MessageId,
}

/// How far a scan came.
struct Found {
    /// Messages of the aggregate.
    ids: BTreeSet<MessageId>,
    /// Where to continue; `None` at the end.
    next: Option<(MessageId, Option<DateTime<Utc>>)>,
    passed_over: Option<PassedOver>,
}

impl Store {
    /// A part of the history of an aggregate: its newest messages before a given one.
    ///
    /// Unfinished messages are found by an index. Those that are sent have none, so this reads what is in front of the oldest
    /// unfinished one, or at the end of the table, for as long as [`within`](HistoryPart::within) says.
    ///
    /// # Errors
    /// A statement failed, or a row has a status this version does not know.
    #[doc(hidden)]
    pub async fn history(&self, aggregate_id: &str, part: HistoryPart) -> Result<History, StoreError> {
        let Found { ids, next, passed_over } = self.read_back(aggregate_id, part).await?;
        let limit = part.limit as usize;
        let newest: Vec<_> = ids.iter().rev().take(limit).rev().copied().collect();
        let (next_before, read_back_to) = match next {
            _ if ids.len() > limit => (newest.first().copied(), None),
            Some((id, at)) => (Some(id), at),
            None => (None, None),
        };
        let messages = self.rows(&newest).await?;
        let names: Vec<_> = newest.iter().map(ToString::to_string).collect();
        let answers = sqlx::query_file_as!(Answered, "src/store/inspection/sql/history_answers.sql", &names)
            .fetch_all(self.executor())
            .await
            .map_err(failed("list answers"))?;
        Ok(History { messages, answers, next_before, read_back_to, passed_over })
    }

    async fn read_back(&self, aggregate_id: &str, part: HistoryPart) -> Result<Found, StoreError> {
        let deadline = Instant::now() + part.within;
        let since = part.since.map(|since| since.as_secs_f64());
        // one more than asked for shows whether there are others
        let (limit, mut at) = (part.limit as usize, part.before.unwrap_or(MessageId::MAX));
        let most = i64::from(part.limit) + 1;
        let unfinished =
            sqlx::query_file_scalar!("src/store/inspection/sql/history_unfinished.sql", aggregate_id, at, most, since)
                .fetch_all(self.executor())
                .await
                .map_err(failed("search for unfinished messages"))?;
        let oldest = unfinished.last().copied();
        let mut ids: BTreeSet<_> = unfinished.into_iter().collect();
        let mut passed_over = None;
        loop {
            let step = sqlx::query_file!("src/store/inspection/sql/history.sql", aggregate_id, at, STEP, since)
                .fetch_one(self.executor())
                .await
                .map_err(failed("scan backwards"))?;
            ids.extend(step.found);
            let Some(reached) = step.reached_id.filter(|_| !step.ended) else {
                return Ok(Found { ids, next: None, passed_over });
            };
            at = reached;
            // what was sent of it is in front of what is not
            let jump = oldest.filter(|oldest| *oldest < reached && ids.range(reached..).count() <= limit);
            if let Some(oldest) = jump {
                passed_over = Some(PassedOver { after: oldest, before: reached });
                at = oldest;
            }
            let is_full = ids.range(at..).count() > limit;
            if is_full || jump.is_none() && Instant::now() >= deadline {
                return Ok(Found { ids, next: Some((at, step.reached_at)), passed_over });
            }
        }
    }
}
