//! Every gate in a compact form. Superseded by `inspect::blocked`, which also has heads that are not dead.

use std::collections::HashMap;
use std::sync::Arc;

use chrono::{DateTime, Utc};

use crate::inspect::gates;
use crate::inspect::gates::{GateFilter, MOST_COUNTED};
use crate::message::MessageId;
use crate::model::fingerprint::Fingerprint;
use crate::store::{Store, StoreError};

/// Gates per statement, so that each is short.
const PAGE: u32 = 1_000;

/// What the errors of some gates have in common.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause {
    /// The fingerprint's key.
    pub key: String,
    /// The fingerprint's text.
    pub text: String,
}

/// A gate without its error.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CountedGate {
    /// The dead message.
    pub id: MessageId,
    /// The aggregate type.
    pub aggregate_type: String,
    /// The gated aggregate.
    pub aggregate_id: String,
    /// The event type.
    pub event_type: String,
    /// Shared by the gates of one fingerprint.
    pub cause: Arc<Cause>,
    /// When its producer's transaction began.
    pub created_at: DateTime<Utc>,
    /// Unfinished messages behind it, capped at 1,000.
    pub waiting: i64,
    due_at: DateTime<Utc>,
}

impl CountedGate {
    /// Whether a command with this filter would select it at `now`.
    #[must_use]
    pub fn matches(&self, filter: &GateFilter, now: DateTime<Utc>) -> bool {
        let allows = |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|wanted| wanted == name);
        allows(&filter.aggregate, &self.aggregate_id)
            && allows(&filter.aggregate_type, &self.aggregate_type)
            && allows(&filter.event_type, &self.event_type)
            && (allows(&filter.fingerprint, &self.cause.key) || allows(&filter.fingerprint, &self.cause.text))
            && filter.older_than.is_none_or(|min| (now - self.due_at).to_std().is_ok_and(|age| age > min))
    }
}

/// The oldest `limit` gates, by ascending id. Reads only gates and what waits behind them.
pub(crate) async fn census(store: &Store, limit: usize) -> Result<Vec<CountedGate>, StoreError> {
    let mut causes = HashMap::<String, Arc<Cause>>::new();
    let cause = |fingerprint: &Fingerprint| Cause { key: fingerprint.key(), text: fingerprint.text().to_owned() };

    let (mut gates, mut after) = (Vec::new(), 0);
    while gates.len() < limit
        && let Some(heads) = gates::dead_heads(store, &GateFilter::default(), false, PAGE, &mut after).await?
    {
        let waiting = gates::waiting(store, gates::ids(&heads), MOST_COUNTED).await?;
        gates.extend(heads.into_iter().map(|head| {
            let shared = causes.entry(head.fingerprint.text().to_owned());
            CountedGate {
                id: head.death.id,
                aggregate_type: head.aggregate_type,
                aggregate_id: head.death.aggregate_id,
                event_type: head.event_type,
                cause: Arc::clone(shared.or_insert_with(|| Arc::new(cause(&head.fingerprint)))),
                created_at: head.created_at,
                due_at: head.due_at,
                waiting: waiting.get(&head.death.id).map_or(0, |waiting| waiting.rows),
            }
        }));
    }

    gates.truncate(limit);
    Ok(gates)
}
