//! Puts an inbox's late messages before their successors, if none of those has taken effect (P10).
//!
//! The SQL function `outbox_reorder` decides and writes. Each aggregate has a transaction of its own, so
//! that one guard is never held during the wait for another.

use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// Aggregates per statement.
const PAGE: usize = 1_000;

/// A failing successor is in flight for a moment with every try, so such a refusal is checked again.
const FLIGHT_TIMEOUT: Duration = Duration::from_secs(3);
const FLIGHT_POLL: Duration = Duration::from_millis(50);

/// Why the order of an aggregate is not restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Refusal {
    #[error("a later message has taken effect, or may have: admit or dismiss the late one")]
    Applied,
    #[error(
        "a later message may have had an effect that has no apply record: look in your data, then admit or \
         dismiss the late one"
    )]
    Unrecorded,
    #[error(
        "its handler keeps no apply records, so a later message may have taken effect: admit or dismiss the late \
         one. If the handler does call outbox_apply, migrate with --require-apply, and repeat this"
    )]
    NoRecords,
    #[error("a later message is in flight: repeat this, and hold the aggregate first if that happens again")]
    InFlight,
    #[error("a handler's transaction is still open: repeat this once it has ended; `outbox status` names it")]
    OpenTransaction,
    #[error(
        "it has moved between shards, or has a message without a source, so the right order is unknown: admit or \
         dismiss the late one"
    )]
    UnknownOrder,
    #[error("more than 10,000 messages would have to move: admit or dismiss the late one")]
    TooMany,
    #[error("this schema has a newer rule against it: use the newer program")]
    Unknown,
}

impl Refusal {
    fn of(code: &str) -> Self {
        match code {
            "applied" => Self::Applied,
            "unrecorded" => Self::Unrecorded,
            "no_records" => Self::NoRecords,
            "in_flight" => Self::InFlight,
            "open_transaction" => Self::OpenTransaction,
            "unknown_order" => Self::UnknownOrder,
            "too_many" => Self::TooMany,
            _ => Self::Unknown,
        }
    }

    const fn is_transient(self) -> bool {
        matches!(self, Self::InFlight | Self::OpenTransaction)
    }
}

/// An aggregate that is left as it was.
#[derive(Debug, Serialize)]
pub(crate) struct Refused {
    pub(crate) aggregate_id: String,
    pub(crate) refusal: Refusal,
    /// The later message that is the reason.
    pub(crate) id: Option<MessageId>,
}

/// An aggregate whose order is restored. Its messages are named by the ids that they had.
#[derive(Debug, Serialize)]
pub(crate) struct Reordered {
    pub(crate) aggregate_id: String,
    /// The late messages that are no longer gates.
    pub(crate) admitted: Vec<MessageId>,
    /// In their new order.
    pub(crate) moved: Vec<Moved>,
    /// The moved messages that a handler has been called with.
    pub(crate) tried: Vec<MessageId>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Moved {
    pub(crate) id: MessageId,
    /// A dry run has none.
    pub(crate) new_id: Option<MessageId>,
}

/// An aggregate that is already in order is in neither list.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) reordered: Vec<Reordered>,
    pub(crate) refused: Vec<Refused>,
}

/// What to do with each aggregate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode<'a> {
    DryRun,
    Audited { by: &'a str, reason: &'a str },
}

/// The aggregates with an unfinished message that arrived late. It reads all unfinished messages.
pub(crate) async fn late_aggregates(store: &Store) -> Result<Vec<String>, StoreError> {
    let mut aggregates: Vec<String> = Vec::new();
    loop {
        let after = aggregates.last().map_or("", String::as_str);
        let query = sqlx::query_file_scalar!("src/operator/sql/late_aggregates.sql", after, PAGE as i64);
        let page = query.fetch_all(store.executor()).await.map_err(failed("list late messages"))?;

        let is_last = page.len() < PAGE;
        aggregates.extend(page);
        if is_last {
            return Ok(aggregates);
        }
    }
}

/// Restores the order of each aggregate. After an error, those before it stay reordered.
pub(crate) async fn reorder(store: &Store, aggregates: Vec<String>, mode: Mode<'_>) -> Result<Report, StoreError> {
    let mut report = Report::default();
    for aggregate_id in aggregates {
        reorder_one(store, aggregate_id, mode, &mut report).await?;
    }

    let deadline = Instant::now() + FLIGHT_TIMEOUT;
    while report.refused.iter().any(|it| it.refusal.is_transient()) && Instant::now() < deadline {
        sleep(FLIGHT_POLL).await;
        let busy: Vec<_> = report.refused.extract_if(.., |it| it.refusal.is_transient()).collect();
        for refused in busy {
            reorder_one(store, refused.aggregate_id, mode, &mut report).await?;
        }
    }
    Ok(report)
}

async fn reorder_one(
    store: &Store,
    aggregate_id: String,
    mode: Mode<'_>,
    report: &mut Report,
) -> Result<(), StoreError> {
    let failed = failed("reorder");
    let (by, reason, is_dry_run) = match mode {
        Mode::DryRun => ("", "", true),
        Mode::Audited { by, reason } => (by, reason, false),
    };

    // Read committed, whatever the default is: it must see what others commit while it waits for their locks.
    let mut tx = store.begin().await.map_err(&failed)?;
    let query = sqlx::query_file!("src/operator/sql/reorder.sql", aggregate_id, by, reason, is_dry_run);
    let row = query.fetch_one(store.within(&mut tx)).await.map_err(&failed)?;
    tx.commit().await.map_err(&failed)?;

    if let Some(code) = row.obstacle {
        report.refused.push(Refused { aggregate_id, refusal: Refusal::of(&code), id: row.obstacle_id });
    } else if !row.admitted.is_empty() || !row.moved.is_empty() {
        let mut new_ids = row.new_ids.into_iter();
        let moved = row.moved.into_iter().map(|id| Moved { id, new_id: new_ids.next() }).collect();
        report.reordered.push(Reordered { aggregate_id, admitted: row.admitted, moved, tried: row.tried });
    }
    Ok(())
}
