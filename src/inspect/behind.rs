//! The inboxes of direct routes that are behind (P12). Their messages are done, so nothing that
//! watches unfinished messages sees them.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use super::sample::SETTINGS;
use crate::message::MessageId;
use crate::registry::consumers::{self, Backlog, Consumer, Owed};
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// How many messages a sample reads for one inbox, and a purge for its report.
const MAX_COUNT: i64 = 10_000;

/// An inbox that is behind, and how far.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Behind {
    #[serde(flatten)]
    pub(crate) consumer: Consumer,
    pub(crate) owed: Backlog,
}

impl Behind {
    /// False for an inbox on no route that has missed nothing yet.
    pub(crate) const fn may_lack_messages(&self) -> bool {
        self.owed.messages > 0 || self.owed.is_capped || self.consumer.waits_for.is_some()
    }
}

/// By name. They include every inbox that is on no route.
pub(crate) async fn behind(store: &Store) -> Result<Vec<Behind>, StoreError> {
    let mut behind = Vec::new();
    for consumer in consumers::recorded(store).await?.into_iter().filter(|it| it.behind_since.is_some()) {
        behind.push(Behind { owed: consumers::backlog(store, &consumer).await?, consumer });
    }
    Ok(behind)
}

/// What each recorded inbox is owed, within the limits of a sample. It takes one statement, and one more
/// for each inbox that is behind.
pub(crate) async fn sample_backlogs(store: &Store) -> Result<Vec<Behind>, StoreError> {
    let mut backlogs = Vec::new();
    for consumer in consumers::recorded(store).await? {
        let mut owed = Backlog::default();
        if consumer.behind_since.is_some() {
            owed = sqlx::query_file_as!(Backlog, "src/registry/consumers/sql/backlog.sql", consumer.id, MAX_COUNT)
                .fetch_one(store.through(To::OwnTransaction(store, Some(SETTINGS))))
                .await
                .map_err(failed("sample what an inbox is owed"))?;
        }
        let sampled = Behind { consumer, owed };
        let owed = if sampled.may_lack_messages() { owed } else { Backlog::default() };
        backlogs.push(Behind { owed, ..sampled });
    }
    Ok(backlogs)
}

/// Which inboxes are still owed some done messages.
#[derive(Debug, Default)]
pub(crate) struct OwedMessages {
    behind: Vec<Consumer>,
    owed: Vec<Owed>,
}

impl OwedMessages {
    pub(crate) async fn read(store: &Store, ids: &[MessageId]) -> Result<Self, StoreError> {
        let mut behind = consumers::recorded(store).await?;
        behind.retain(|consumer| consumer.behind_since.is_some());
        // A login that reads the tables without one of our roles may not call the function.
        let owed = if behind.is_empty() { Vec::new() } else { consumers::owed(store, ids).await? };
        Ok(Self { behind, owed })
    }

    /// The consumers that are owed this message, by name.
    pub(crate) fn consumers(&self, id: MessageId) -> impl Iterator<Item = &Consumer> {
        let is_owed = move |it: &&Consumer| self.owed.iter().any(|owed| owed.id == id && owed.inbox == it.inbox);
        self.behind.iter().filter(is_owed)
    }

    pub(crate) fn inboxes(&self, id: MessageId) -> Vec<&str> {
        self.consumers(id).map(|consumer| consumer.inbox.as_str()).collect()
    }
}

/// The expired messages that a purge keeps because they are owed.
#[derive(Debug, Serialize)]
pub(crate) struct Kept {
    pub(crate) messages: u64,
    /// There may be more.
    pub(crate) is_capped: bool,
    pub(crate) inboxes: BTreeSet<String>,
}

/// For after a purge. It needs no privilege beyond those of the purge itself.
pub(crate) async fn kept(store: &Store, done_for: Duration) -> Result<Option<Kept>, StoreError> {
    let expired = sqlx::query_file_scalar!("src/inspect/sql/expired.sql", done_for.as_secs_f64(), MAX_COUNT)
        .fetch_all(store.executor())
        .await
        .map_err(failed("search for kept messages"))?;
    if expired.is_empty() {
        return Ok(None);
    }
    let owed = consumers::owed(store, &expired).await?;
    let ids: BTreeSet<_> = owed.iter().map(|it| it.id).collect();
    Ok((!ids.is_empty()).then(|| Kept {
        messages: ids.len() as u64,
        is_capped: expired.len() as i64 == MAX_COUNT,
        inboxes: owed.into_iter().map(|it| it.inbox).collect(),
    }))
}
