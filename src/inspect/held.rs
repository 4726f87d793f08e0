//! Counts the messages that wait under the hold of an aggregate type or a destination.

use std::collections::BTreeMap;

use super::behind::{Behind, behind};
use crate::registry::lease::{RouteTable, destination, route_leases};
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};
use crate::transport::inbox::members;

/// No more unfinished messages are read (P8).
const MAX_READ: i64 = 10_000;

#[derive(Clone, Copy)]
pub(crate) struct HeldCount {
    pub(crate) messages: i64,
    /// There may be more.
    pub(crate) is_capped: bool,
}

/// The messages that have yet to be delivered, and where they go.
pub(crate) struct Undelivered {
    by_type: BTreeMap<String, i64>,
    is_capped: bool,
    labels: RouteTable,
    behind: Vec<Behind>,
}

impl Undelivered {
    pub(crate) async fn read(store: &Store) -> Result<Self, StoreError> {
        // Without statistics, a bitmap scan would collect and sort all unfinished messages.
        let executor = store.through(To::OwnTransaction(store, Some("SET LOCAL enable_bitmapscan = off")));
        let query = sqlx::query_file!("src/inspect/sql/unfinished_types.sql", MAX_READ + 1);
        let rows = query.fetch_all(executor).await.map_err(failed("count held messages"))?;

        Ok(Self {
            is_capped: rows.iter().map(|row| row.messages).sum::<i64>() > MAX_READ,
            by_type: rows.into_iter().map(|row| (row.aggregate_type, row.messages)).collect(),
            labels: route_leases(store).await?.into_iter().flat_map(|lease| lease.labels).collect(),
            behind: behind(store).await?,
        })
    }

    pub(crate) fn of_type(&self, aggregate_type: &str) -> HeldCount {
        HeldCount { messages: self.by_type.get(aggregate_type).copied().unwrap_or(0), is_capped: self.is_capped }
    }

    /// `None` while no dispatcher reports its routes.
    ///
    /// If only some inboxes of a direct route are held, its messages are done, and owed to those (P12).
    pub(crate) fn of_destination(&self, name: &str) -> Option<HeldCount> {
        if self.labels.is_empty() {
            return None;
        }

        let is_held = |label: &str| members(label).any(|member| members(name).any(|held| held == member));
        let routed = self.by_type.iter().filter(|(it, _)| destination(&self.labels, it).is_some_and(is_held));
        let owed = self.behind.iter().filter(|it| is_held(&it.consumer.inbox)).map(|it| it.owed);
        let owed = owed.max_by_key(|owed| owed.messages).unwrap_or_default();
        Some(HeldCount {
            messages: routed.map(|(_, messages)| messages).sum::<i64>() + owed.messages,
            is_capped: self.is_capped || owed.is_capped,
        })
    }
}
