//! The event types that an inbox takes.
//!
//! The inbox stores this list. In a route, it would not cover brokers and resends, and a reconciliation
//! could not read it. A listed type covers its versions, or a consumer that forgot to list `Paid.v2`
//! would lose those messages without an error.

use std::collections::BTreeSet;

use crate::model::event_type::unversioned;
use crate::store::{Store, StoreError, failed};

const UNDEFINED_TABLE: &str = "42P01";

/// A name stands for all of its versions, so that an inbox never discards `Paid.v2` while it takes `Paid`.
/// Without a name, it takes every type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription(BTreeSet<String>);

impl Subscription {
    pub(crate) fn new(names: &[String]) -> Self {
        Self(names.iter().map(|name| unversioned(name).to_owned()).collect())
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.0.iter().cloned().collect()
    }

    pub(crate) fn takes_all(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn takes(&self, event_type: &str) -> bool {
        self.takes_all() || self.0.contains(unversioned(event_type))
    }

    /// Whether it takes everything that `other` takes.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.takes_all() || !other.takes_all() && self.0.is_superset(&other.0)
    }

    /// Its names that `other` discards.
    pub(crate) fn beyond(&self, other: &Self) -> Vec<String> {
        self.0.iter().filter(|name| !other.takes(name)).cloned().collect()
    }
}

pub(crate) async fn read(store: &Store) -> Result<Subscription, StoreError> {
    match sqlx::query_file_scalar!("src/inbox/sql/subscription.sql").fetch_all(store.executor()).await {
        // A consumer is reconciled whatever its schema version.
        Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(UNDEFINED_TABLE) => {
            Ok(Subscription::default())
        }
        names => Ok(Subscription::new(&names.map_err(failed("read the inbox's event types"))?)),
    }
}

pub(crate) async fn subscribe(store: &Store, subscription: &Subscription) -> Result<(), StoreError> {
    let names = subscription.names();
    let query = sqlx::query_file!("src/inbox/sql/subscribe.sql", &names);
    query.execute(store.executor()).await.map(drop).map_err(failed("set the inbox's event types"))
}

/// Extends the inbox's list. It never makes the inbox discard anything, even beside another change.
pub(crate) async fn add(store: &Store, names: &[String]) -> Result<(), StoreError> {
    let query = sqlx::query_file!("src/inbox/sql/subscription_add.sql", names);
    query.execute(store.executor()).await.map(drop).map_err(failed("add to the inbox's event types"))
}

/// Records the aggregate types and event types for which the inbox's service has a function, and the event types that
/// it ignores. Behind a topic, the inbox waits for a predecessor of a handled type even if none has ever arrived (P10).
pub(crate) async fn declare_handled_types(
    store: &Store,
    handled: &[(&str, &str)],
    ignored: &BTreeSet<String>,
) -> Result<(), StoreError> {
    let (aggregate_types, event_types): (Vec<_>, Vec<_>) = handled.iter().copied().unzip();
    let ignored = Vec::from_iter(ignored.iter().cloned());
    let query = sqlx::query_file!(
        "src/inbox/sql/declare_handled_types.sql",
        &aggregate_types as &[&str],
        &event_types as &[&str],
        &ignored
    );
    query.fetch_one(store.executor()).await.map(drop).map_err(failed("record the service's event types"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stands_for_all_its_versions() {
        let subscription = Subscription::new(&["Paid.v2".to_owned()]);
        let sent = ["Paid", "Paid.v10", "Paid.v", "Paid.voided", "PaidOut"];
        assert_eq!(sent.map(|name| subscription.takes(name)), [true, true, false, false, false]);
    }
}
