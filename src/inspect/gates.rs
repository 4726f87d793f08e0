//! Gates: the dead heads, why they died, and what waits behind them.

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::withheld::Withheld;
use crate::inbox;
use crate::inbox::effects::STEP;
use crate::message::MessageId;
use crate::model::fingerprint::Fingerprint;
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};

/// The number of heads that one statement reads.
const PAGE: u32 = 10_000;

/// A scan of all gates counts at most this many messages behind each.
pub(crate) const MOST_COUNTED: i64 = 1_000;

/// A dead head. It blocks its aggregate until an operator resolves it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Gate {
    /// The dead row.
    pub id: MessageId,
    /// The aggregate type.
    pub aggregate_type: String,
    /// The gated aggregate.
    pub aggregate_id: String,
    /// The event type.
    pub event_type: String,
    /// Attempts used.
    pub attempts: i32,
    /// Why it died.
    pub last_error: Option<String>,
    /// A hash of the error without its ids, numbers and quoted parts. Groups errors by cause.
    pub fingerprint: String,
    /// When its producer's transaction began.
    pub created_at: DateTime<Utc>,
    /// Age in seconds since it first became due, by the database clock.
    pub age_seconds: f64,
    /// Unfinished rows of the aggregate behind it.
    pub waiting: i64,
    /// Age in seconds of the first of them.
    pub oldest_waiting_seconds: Option<f64>,
}

/// Selects gates. All fields that are set must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateFilter {
    /// Of this aggregate.
    pub aggregate: Option<String>,
    /// Of this aggregate type.
    pub aggregate_type: Option<String>,
    /// Of this event type.
    pub event_type: Option<String>,
    /// Whose error has the fingerprint with this key or this text.
    pub fingerprint: Option<String>,
    /// Older than this, by the database clock.
    pub older_than: Option<Duration>,
}

impl GateFilter {
    fn takes(&self, fingerprint: &Fingerprint) -> bool {
        self.fingerprint.as_ref().is_none_or(|wanted| fingerprint.is(wanted))
    }
}

/// The sort order and pagination cursor for listing gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateOrder {
    /// By descending id, starting below this id.
    Newest(MessageId),
    /// By ascending id, starting above this id.
    Oldest(MessageId),
    /// By descending number of waiting messages (capped at 1,000), then by ascending id, starting
    /// after this pair.
    Widest(i64, MessageId),
}

impl GateOrder {
    /// The first page, newest first.
    pub const NEWEST: Self = Self::Newest(MessageId::MAX);
    /// The first page, oldest first.
    pub const OLDEST: Self = Self::Oldest(0);
    /// The first page, largest backlog first.
    pub const WIDEST: Self = Self::Widest(i64::MAX, 0);

    /// The same order, after this gate.
    #[must_use]
    pub fn after(self, gate: &Gate) -> Self {
        match self {
            Self::Newest(_) => Self::Newest(gate.id),
            Self::Oldest(_) => Self::Oldest(gate.id),
            Self::Widest(..) => Self::Widest(gate.waiting.min(MOST_COUNTED), gate.id),
        }
    }

    /// The sort key. The gate with the lowest key is listed first.
    pub(crate) const fn key(self, waiting: i64, id: MessageId) -> (i64, MessageId) {
        match self {
            Self::Newest(_) => (0, -id),
            Self::Oldest(_) => (0, id),
            Self::Widest(..) => (-waiting, id),
        }
    }

    /// The sort key at which the previous page ended.
    pub(crate) const fn begins_after(self) -> (i64, MessageId) {
        match self {
            Self::Newest(id) | Self::Oldest(id) => self.key(0, id),
            Self::Widest(waiting, id) => self.key(waiting, id),
        }
    }
}

/// A dead head as it was read, and its fingerprint.
pub(crate) struct DeadHead {
    pub(crate) death: Death,
    pub(crate) aggregate_type: String,
    pub(crate) event_type: String,
    attempts: i32,
    last_error: Option<String>,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) created_at: DateTime<Utc>,
    pub(crate) due_at: DateTime<Utc>,
    age_seconds: f64,
}

/// The messages that wait behind one head.
#[derive(Clone, Copy)]
pub(crate) struct Waiting {
    pub(crate) rows: i64,
    pub(crate) oldest_seconds: Option<f64>,
}

/// Up to `limit` gates that `filter` takes, in that order.
///
/// Reads every gate, at most 10,000 at a time, and keeps `limit` of them.
pub(crate) async fn gates(
    store: &Store,
    filter: &GateFilter,
    order: GateOrder,
    limit: u32,
) -> Result<Vec<Gate>, StoreError> {
    let limit = limit as usize;

    let mut first = BTreeMap::new();
    let mut after = 0;
    while let Some(heads) = dead_heads(store, filter, false, PAGE, &mut after).await? {
        let counts = match order {
            GateOrder::Widest(..) => count_waiting(store, &deaths_of(&heads), MOST_COUNTED).await?,
            GateOrder::Newest(_) | GateOrder::Oldest(_) => vec![0; heads.len()],
        };

        for (head, rows) in heads.into_iter().zip(counts) {
            let key = order.key(rows, head.death.id);
            if key > order.begins_after() {
                first.insert(key, head);
            }
            if first.len() > limit {
                first.pop_last();
            }
        }
    }

    let heads: Vec<_> = first.into_values().collect();
    let waiting = waiting(store, &deaths_of(&heads), i64::MAX).await?;
    Ok(heads.into_iter().zip(waiting).map(|(head, waiting)| head.with(waiting)).collect())
}

/// The gates that match the filter, by ascending id, as a bulk action selects them.
pub(crate) async fn deaths(store: &Store, filter: &GateFilter) -> Result<Vec<Death>, StoreError> {
    dead_messages(store, filter, false).await
}

/// Like [`deaths`]. `include_blocked` adds the dead messages behind an unfinished one.
pub(crate) async fn dead_messages(
    store: &Store,
    filter: &GateFilter,
    include_blocked: bool,
) -> Result<Vec<Death>, StoreError> {
    let mut deaths = Vec::new();
    let mut after = 0;
    while let Some(heads) = dead_heads(store, filter, include_blocked, PAGE, &mut after).await? {
        deaths.extend(heads.into_iter().map(|head| head.death));
    }
    Ok(deaths)
}

/// A page of dead heads after the id `after`, which it moves on. `None` if there are no more.
pub(crate) async fn dead_heads(
    store: &Store,
    filter: &GateFilter,
    include_blocked: bool,
    limit: u32,
    after: &mut MessageId,
) -> Result<Option<Vec<DeadHead>>, StoreError> {
    let rows = sqlx::query_file!(
        "src/inspect/sql/gates.sql",
        *after,
        i64::from(limit),
        filter.aggregate,
        filter.aggregate_type,
        filter.event_type,
        filter.older_than.map(|age| age.as_secs_f64()),
        include_blocked
    )
    .fetch_all(store.executor())
    .await
    .map_err(failed("list gates"))?;

    let Some(last) = rows.last() else { return Ok(None) };
    *after = last.id;

    let errors: Vec<_> = rows.iter().map(|row| (row.id, row.last_error.as_deref())).collect();
    let withheld = Withheld::of_last_errors(store, &errors).await?;

    let heads = rows.into_iter().map(|row| {
        let last_error = withheld.last_error(row.id, row.last_error);
        DeadHead {
            death: Death { id: row.id, aggregate_id: row.aggregate_id, lease_version: row.lease_version },
            aggregate_type: row.aggregate_type,
            event_type: row.event_type,
            attempts: row.attempts,
            fingerprint: withheld.fingerprint(row.id, last_error.as_deref().unwrap_or_default()),
            last_error,
            created_at: row.created_at,
            due_at: row.due_at,
            age_seconds: row.age_seconds,
        }
    });
    Ok(Some(heads.filter(|head| filter.takes(&head.fingerprint)).collect()))
}

/// How many messages wait behind each of these heads, up to `most`.
pub(crate) async fn count_waiting(store: &Store, heads: &[&Death], most: i64) -> Result<Vec<i64>, StoreError> {
    let (ids, aggregates) = columns(heads);
    let query = sqlx::query_file_scalar!("src/inspect/sql/gates_waiting.sql", &ids, &aggregates as &[&str], most);
    query.fetch_all(store.executor()).await.map_err(failed("count messages behind gates"))
}

/// Like [`count_waiting`], with the age of the first of them.
pub(crate) async fn waiting(store: &Store, heads: &[&Death], most: i64) -> Result<Vec<Waiting>, StoreError> {
    let counts = count_waiting(store, heads, most).await?;

    let (ids, aggregates) = columns(heads);
    let query = sqlx::query_file_scalar!("src/inspect/sql/gates_next_age.sql", &ids, &aggregates as &[&str]);
    let ages = query.fetch_all(store.executor()).await.map_err(failed("read messages behind gates"))?;
    Ok(counts.into_iter().zip(ages).map(|(rows, oldest_seconds)| Waiting { rows, oldest_seconds }).collect())
}

fn columns<'a>(heads: &[&'a Death]) -> (Vec<MessageId>, Vec<&'a str>) {
    heads.iter().map(|head| (head.id, head.aggregate_id.as_str())).unzip()
}

fn deaths_of(heads: &[DeadHead]) -> Vec<&Death> {
    heads.iter().map(|head| &head.death).collect()
}

impl DeadHead {
    fn with(self, waiting: Waiting) -> Gate {
        Gate {
            id: self.death.id,
            aggregate_type: self.aggregate_type,
            aggregate_id: self.death.aggregate_id,
            event_type: self.event_type,
            attempts: self.attempts,
            last_error: self.last_error,
            fingerprint: self.fingerprint.key(),
            created_at: self.created_at,
            age_seconds: self.age_seconds,
            waiting: waiting.rows,
            oldest_waiting_seconds: waiting.oldest_seconds,
        }
    }
}

/// A done message without a record.
pub(crate) struct Unapplied {
    pub(crate) seen: Death,
    #[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "only the commands name other versions"))]
    pub(crate) event_type: String,
}

/// The done messages without a record that match the filter. Reads every message.
pub(crate) async fn done_unapplied(store: &Store, filter: &GateFilter) -> Result<Vec<Unapplied>, StoreError> {
    let GateFilter { aggregate, aggregate_type, event_type, older_than, .. } = filter;
    let mut found = Vec::new();
    let mut next = inbox::is_inbox(store).await?.then_some(0);
    while let Some(above) = next {
        let query = sqlx::query_file!(
            "src/inspect/sql/unapplied_done.sql",
            above,
            STEP,
            aggregate.as_deref(),
            aggregate_type.as_deref(),
            event_type.as_deref(),
            older_than.map(|age| age.as_secs_f64())
        );
        let rows = query.fetch_all(store.executor()).await.map_err(failed("search for unapplied messages"))?;
        next = rows.last().map(|row| row.id);
        let matching = rows.into_iter().filter(|row| row.matches);
        found.extend(matching.map(|row| Unapplied {
            seen: Death { id: row.id, aggregate_id: row.aggregate_id, lease_version: row.lease_version },
            event_type: row.event_type,
        }));
    }
    Ok(found)
}
