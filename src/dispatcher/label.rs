//! Keeps apart the metrics of unnamed dispatchers that share a recorder.
//!
//! Two outboxes with the same series would overwrite each other's gauges, and silence an alert. The
//! first outbox keeps its plain series. While it has a dispatcher, any other gets the label `outbox`.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::store::Store;
use crate::telemetry::scope::Scope;

static IN_USE: Mutex<Vec<Weak<Label>>> = Mutex::new(Vec::new());

/// The dispatchers of one outbox share it. It is free again when they have all ended.
#[derive(Debug)]
pub(super) struct Label {
    /// The address of the recorder, since tests can each have their own.
    recorder: usize,
    place: OutboxAddress,
    name: Option<String>,
}

/// What identifies an outbox without a query, since the database may be down.
#[derive(Debug, PartialEq, Eq)]
struct OutboxAddress {
    server: String,
    database: String,
    schema: Option<Arc<str>>,
    /// These can set the `search_path`.
    options: Option<String>,
}

impl OutboxAddress {
    fn of(store: &Store) -> Self {
        let login = store.pool().connect_options();
        Self {
            server: format!("{}:{}", login.get_host(), login.get_port()),
            database: login.get_database().unwrap_or(login.get_username()).to_owned(),
            schema: store.schema.clone(),
            options: login.get_options().map(str::to_owned),
        }
    }
}

impl Label {
    pub(super) fn of(store: &Store) -> Arc<Self> {
        let recorder = metrics::with_recorder(|recorder| std::ptr::from_ref(recorder).addr());
        let place = OutboxAddress::of(store);
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        in_use.retain(|label| label.strong_count() > 0);
        let others: Vec<_> = in_use.iter().filter_map(Weak::upgrade).filter(|it| it.recorder == recorder).collect();
        if let Some(same) = others.iter().find(|other| other.place == place) {
            return Arc::clone(same);
        }
        let plain = format!("{}.{}", place.database, place.schema.as_deref().unwrap_or("public"));
        let numbered = (2..=others.len()).map(|number| Some(format!("{plain}-{number}")));
        let mut candidates = [None, Some(plain.clone())].into_iter().chain(numbered);
        let name = candidates.find(|name| others.iter().all(|other| other.name != *name)).flatten();
        let label = Arc::new(Self { recorder, place, name });
        in_use.push(Arc::downgrade(&label));
        label
    }

    pub(super) fn scope(&self) -> Option<Scope> {
        self.name.as_deref().map(Scope::of_label)
    }
}
