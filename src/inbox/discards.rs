//! The messages that an inbox has discarded, because its list lacks their event type.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::subscription;
use crate::store::{Store, StoreError, failed};

/// A sentence names no more types.
const MAX_NAMED: usize = 10;

/// The discarded messages of one event type, in all its versions.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Discard {
    /// `*` stands for the types that exceeded the limit of the table.
    pub(crate) event_type: String,
    /// A message counts each time that it arrives.
    pub(crate) messages: u64,
    pub(crate) first_at: DateTime<Utc>,
    pub(crate) last_at: DateTime<Utc>,
    pub(crate) state: DiscardState,
    /// Also if the inbox takes the type by now.
    #[serde(skip)]
    pub(crate) is_acknowledged: bool,
}

/// What an operator has decided about a discarded type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
pub(crate) enum DiscardState {
    /// Nothing yet, so discarding it may be a mistake.
    New,
    /// The inbox is meant to discard it.
    Acknowledged,
    /// The inbox takes it by now.
    Taken,
}

impl From<DiscardState> for &str {
    fn from(state: DiscardState) -> Self {
        match state {
            DiscardState::New => "new",
            DiscardState::Acknowledged => "acknowledged",
            DiscardState::Taken => "taken",
        }
    }
}

impl Discard {
    pub(crate) fn is_new(&self) -> bool {
        self.state == DiscardState::New
    }
}

/// By event type. An outbox has none.
pub(crate) async fn discards(store: &Store) -> Result<Vec<Discard>, StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/discards.sql");
    let rows = query.fetch_all(store.executor()).await.map_err(failed("count discarded messages"))?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let list = subscription::read(store).await?;
    let discards = rows.into_iter().map(|row| Discard {
        state: if list.takes(&row.event_type) {
            DiscardState::Taken
        } else if row.is_acknowledged {
            DiscardState::Acknowledged
        } else {
            DiscardState::New
        },
        is_acknowledged: row.is_acknowledged,
        event_type: row.event_type,
        messages: row.messages.unsigned_abs(),
        first_at: row.first_at,
        last_at: row.last_at,
    });
    Ok(discards.collect())
}

/// The types that the inbox has discarded, and takes by now. A consumer is reconciled whatever its schema version
/// and its grants, so there are none if this login cannot read the counts.
pub(crate) async fn since_taken(store: &Store) -> Result<Vec<Discard>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/discards_readable.sql");
    if !query.fetch_one(store.executor()).await.map_err(failed("count discarded messages"))? {
        return Ok(Vec::new());
    }

    let mut discards = discards(store).await?;
    discards.retain(|discard| discard.state == DiscardState::Taken);
    Ok(discards)
}

/// Names the new types and both remedies, if there are any. The text is not escaped.
pub(crate) fn warning(discards: &[Discard]) -> Option<String> {
    let new: Vec<_> = discards.iter().filter(|discard| discard.is_new()).collect();
    (!new.is_empty()).then(|| {
        format!(
            "the inbox has discarded messages of a new event type: {}. If it needs a type, add it to the inbox's \
             `event-type` list, and resend those messages before the producer purges them. If not, run \
             `outbox acknowledge --event-type NAME --reason TEXT`",
            counted(&new)
        )
    })
}

/// The first types, each with its count.
pub(crate) fn counted(discards: &[&Discard]) -> String {
    let named = discards.iter().take(MAX_NAMED).map(|it| format!("{} ({})", it.event_type, it.messages));
    let named = named.collect::<Vec<_>>().join(", ");
    match discards.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// The types that the inbox is meant to discard, including those of which no message has arrived.
#[cfg(feature = "cli")]
pub(crate) async fn acknowledged(store: &Store) -> Result<Vec<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inbox/sql/discards_acknowledged.sql");
    query.fetch_all(store.executor()).await.map_err(failed("read the acknowledged event types"))
}

/// Records that the inbox does not need what it discards or has discarded of these types, which have no version.
/// Audited.
#[cfg(feature = "cli")]
pub(crate) async fn acknowledge(store: &Store, names: &[String], by: &str, reason: &str) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/discards_acknowledge.sql", names, by, reason);
    query.execute(store.executor()).await.map(drop).map_err(failed("acknowledge discarded event types"))
}
