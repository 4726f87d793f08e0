//! Inversions: messages that were committed after a later one of their aggregate had been sent. They are sent all the same; this
//! finds them, a moment after they were claimed, so that a person can take care of the consumer.
//!
//! What is committed late is found by a claim that begins at the front again, or by the one after a claim that has seen everything. So what
//! those find is scanned, and not the rest of a backlog.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::stopped;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{Repeated, repeated};

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::upkeep::inversions";

/// How long messages are gathered, to be scanned together.
const GATHER: Duration = Duration::from_millis(200);

/// Most messages that are scanned together.
const MOST: usize = 10_000;

/// Ids of one step.
const STEP: u32 = 10_000;

/// Steps of one scan. A transaction during which more than these ids were drawn is not followed to its end.
const STEPS: u32 = 100;

/// The pause after a step is this many times as long as the step.
const PAUSE_SHARE: u32 = 9;

/// Scans what the claimer hands over, until asked to stop.
pub(crate) async fn run(store: Store, mut claimed: mpsc::Receiver<Vec<MessageId>>, stop: CancellationToken) {
    let failed = Repeated::default();
    loop {
        let mut tried = Vec::new();
        tokio::select! {
            () = stop.cancelled() => return,
            first = claimed.recv() => match first {
                Some(first) => tried.extend(first),
                None => return,
            },
        }
        if stopped(&stop, GATHER).await {
            return;
        }
        while tried.len() < MOST
            && let Ok(more) = claimed.try_recv()
        {
            tried.extend(more);
        }
        if let Err(error) = search(&store, &tried, &stop).await {
            repeated!(target: LOG, failed, warn, %error, "order inversion check failed; messages are still sent");
        }
    }
}

async fn search(store: &Store, tried: &[MessageId], stop: &CancellationToken) -> Result<(), StoreError> {
    let mut known = BTreeSet::new();
    let mut from = None;
    for _ in 0..STEPS {
        let started = Instant::now();
        let found = store.inversions(tried, from, STEP).await?;
        for id in found.inverted {
            if known.insert(id) {
                metrics::order_inversion();
                tracing::error!(
                                    target: LOG,
                { message.id = id },
                "order inversion: committed after a later message of its aggregate had been sent"
                                );
            }
        }
        if found.ended || stopped(stop, started.elapsed() * PAUSE_SHARE).await {
            break;
        }
        from = Some(found.reached);
    }
    Ok(())
}

/// What one step of the search for inversions came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inversions {
    /// Messages that were tried after a later one of their aggregate.
    pub inverted: Vec<MessageId>,
    /// The last id that was scanned.
    pub reached: MessageId,
    /// There is none after it, or none that was scanned has been tried: a backlog begins.
    pub ended: bool,
}

/// Which of these messages, tried just now for the first time, come after a later one of their aggregate, as far as that is
/// among the `limit` messages behind the id `from`. `None`: behind the first of them that could be one.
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
