//! Reports inversions: messages that were committed after a later one of their aggregate was sent.
//!
//! They are sent anyway. A late commit is found by a claim from the front, or by the one after a
//! claim that reached the end. So only the messages of those claims are checked, not a whole backlog.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc;

use super::Task;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// Claims that may wait to be checked. Further ones are not checked, so that nothing blocks.
const MAX_CLAIMS: usize = 1_000;

/// How long messages are collected for one search, and how many at most.
const COLLECT_FOR: Duration = Duration::from_millis(200);
const MAX_MESSAGES: usize = 10_000;

/// Ids per step.
const STEP: u32 = 10_000;

/// Steps per search. A transaction that spans more ids is not followed to its end.
const MAX_STEPS: u32 = 100;

pub(in crate::dispatcher) struct InversionCheck {
    store: Store,
    claims: mpsc::Receiver<Vec<MessageId>>,
    search: Option<Search>,
}

#[derive(Default)]
struct Search {
    tried: Vec<MessageId>,
    reported: BTreeSet<MessageId>,
    from: Option<MessageId>,
    steps: u32,
}

impl InversionCheck {
    /// The claimer sends it the ids of messages that are tried for the first time.
    pub(in crate::dispatcher) fn new(store: Store) -> (Self, mpsc::Sender<Vec<MessageId>>) {
        let (sender, claims) = mpsc::channel(MAX_CLAIMS);
        (Self { store, claims, search: None }, sender)
    }
}

impl Task for InversionCheck {
    const NAME: &'static str = "inversion check";
    const REST: u32 = 9;

    async fn ready(&mut self) {
        if self.search.is_some() {
            return;
        }
        let Some(mut tried) = self.claims.recv().await else { return std::future::pending().await };
        tokio::time::sleep(COLLECT_FOR).await;
        while tried.len() < MAX_MESSAGES
            && let Ok(more) = self.claims.try_recv()
        {
            tried.extend(more);
        }
        self.search = Some(Search { tried, ..Search::default() });
    }

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let Some(mut search) = self.search.take() else { return Ok(Duration::ZERO) };
        let found = inversions(&self.store, &search.tried, search.from, STEP).await?;
        for id in found.inverted.into_iter().filter(|id| search.reported.insert(*id)) {
            metrics::order_inversion();
            tracing::error!(
                { message.id = id },
                "order inversion: committed after a later message of its aggregate had been sent"
            );
        }
        if !found.ended && search.steps + 1 < MAX_STEPS {
            self.search = Some(Search { from: Some(found.reached), steps: search.steps + 1, ..search });
        }
        Ok(Duration::ZERO)
    }

    /// The search is given up.
    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "order inversion check failed; messages are still sent");
        Duration::ZERO
    }
}

/// The result of one step of a search for inversions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inversions {
    /// Messages that were tried after a later one of their aggregate.
    pub inverted: Vec<MessageId>,
    /// The last id that was scanned.
    pub reached: MessageId,
    /// No message follows, or none of those scanned has been tried: a backlog begins.
    pub ended: bool,
}

/// Compares messages that were just tried for the first time with the `limit` messages after `from`.
/// `None` starts at the first of them that could be inverted.
pub(crate) async fn inversions(
    store: &Store,
    tried: &[MessageId],
    from: Option<MessageId>,
    limit: u32,
) -> Result<Inversions, StoreError> {
    let found = sqlx::query_file!("src/dispatcher/sql/inversions.sql", tried, from, i64::from(limit));
    let found = found.fetch_one(store.executor()).await.map_err(failed("search for order inversions"))?;
    Ok(Inversions { inverted: found.inverted, reached: found.reached, ended: found.ended })
}
