//! What `outbox.toml` says about an outbox or inbox of the console.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;

use crate::inbox::subscription::Subscription;
use crate::inspect::show::Row;
use crate::model::locator::UrlSource;
use crate::repair::restore::{Repair, RepairReport};

pub(crate) struct Declared {
    pub(crate) service: String,
    /// Whether the service has functions in Rust, and so runs its dispatchers itself.
    pub(crate) is_embedded: bool,
    /// Where its database's URL is.
    pub(crate) url: UrlSource,
    /// The inboxes that its routes lead to, by name.
    pub(crate) readers: BTreeMap<String, Reader>,
    /// Whether it is an inbox that an outbox of the file sends to.
    pub(crate) has_producer: bool,
    /// Set for such an inbox if the URLs of its producers are known.
    pub(crate) repair_planner: Option<RepairPlanner>,
}

type Planning = BoxFuture<'static, anyhow::Result<(Repair, RepairReport)>>;

/// Plans an inbox's repair. The command supplies this, so that both read the file in the same way.
#[derive(Clone)]
pub(crate) struct RepairPlanner(pub(crate) Arc<dyn Fn() -> Planning + Send + Sync>);

impl RepairPlanner {
    pub(super) fn plan(&self) -> Planning {
        self.0()
    }
}

/// Which of an outbox's messages one inbox is meant to have.
#[derive(Debug)]
pub(crate) struct Reader {
    /// Empty if it gets all.
    pub(crate) aggregate_types: Vec<String>,
    pub(crate) event_types: Subscription,
}

impl Declared {
    pub(super) fn sends(&self, message: &Row, inbox: &str) -> bool {
        self.readers.get(inbox).is_some_and(|reader| {
            (reader.aggregate_types.is_empty() || reader.aggregate_types.contains(&message.aggregate_type))
                && reader.event_types.takes(&message.event_type)
        })
    }
}
