//! Finds the debts that a resend to an inbox would overtake (P12).

use std::collections::{BTreeMap, BTreeSet};

use super::items::Item;
use crate::message::MessageId;
use crate::registry::consumers;
use crate::store::{Store, StoreError, failed};
use crate::transport::Kind;
use crate::transport::inbox::members;

/// The owed messages that are ahead of the selected ones, or among them.
#[derive(Debug, Default)]
pub(super) struct DebtsAhead {
    /// The recorded names of the resend's inboxes that are behind.
    inboxes: Vec<String>,
    selected: BTreeSet<MessageId>,
    overtaken: BTreeSet<MessageId>,
}

impl DebtsAhead {
    /// `destination` is `None` for copies, which take the usual route.
    pub(super) async fn new(store: &Store, destination: Option<&str>) -> Result<Self, StoreError> {
        let Some(destination) = destination.filter(|name| Kind::Inbox.matches(name)) else {
            return Ok(Self::default());
        };
        let mut behind = consumers::recorded(store).await?;
        behind.retain(|consumer| {
            let is_its_name = |name| consumer.is_named(name) || consumer.former_name.as_deref() == Some(name);
            consumer.behind_since.is_some() && members(destination).any(is_its_name)
        });
        Ok(Self { inboxes: behind.into_iter().map(|consumer| consumer.inbox).collect(), ..Self::default() })
    }

    /// Adds selected messages. Returns the first owed message that the whole selection now overtakes.
    pub(super) async fn add(&mut self, store: &Store, items: &[Item]) -> Result<Option<MessageId>, StoreError> {
        if self.inboxes.is_empty() {
            return Ok(None);
        }
        let mut last = BTreeMap::new();
        for item in items {
            let id = last.entry(item.aggregate_id.clone()).or_default();
            *id = item.id.max(*id);
        }
        let (aggregates, ids): (Vec<_>, Vec<_>) = last.into_iter().unzip();
        let query = sqlx::query_file_scalar!("src/repair/resend/sql/owed_ahead.sql", &self.inboxes, &aggregates, &ids);
        let owed = query.fetch_all(store.executor()).await.map_err(failed("search for owed messages"))?;
        self.overtaken.extend(owed.into_iter().filter(|id| !self.selected.contains(id)));
        self.selected.extend(items.iter().filter_map(|item| self.overtaken.take(&item.id)));
        Ok(self.overtaken.first().copied())
    }
}
