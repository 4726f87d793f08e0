//! Which SQS queues have an inbox that waits for predecessors, so that a request may carry an aggregate's run (P2).
//!
//! SQS can accept a message after it has refused an earlier one of the same request. Only an inbox puts those back
//! in order, and a wrong guess would break the order silently. So a scheduled reconciliation, which reads the
//! consumer's database anyway, notes what it sees there, and dispatchers rely on that for five minutes.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::lease::route_leases;
use crate::inbox::is_inbox;
use crate::publisher::Destination;
use crate::schema;
use crate::store::{Store, StoreError, failed, is_refusal};

/// From this schema on, an inbox waits within a run whatever its settings, and understands a notice of a skip.
const RUNS_SCHEMA: i64 = 67;

/// How long dispatchers rely on one look.
const VALID_FOR: Duration = Duration::from_mins(5);

/// Why a queue gets only one message of an aggregate per request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, sqlx::Type)]
#[serde(rename_all = "snake_case")]
#[sqlx(type_name = "text", rename_all = "snake_case")]
pub(crate) enum RunObstacle {
    /// No schedule has looked at a consumer of this queue lately.
    Unseen,
    NoInbox,
    OldSchema,
    /// No running receiver of the inbox reads this queue.
    NotReading,
}

/// What is known of the reader of one queue.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct QueueReader {
    /// As holds name it.
    pub(crate) queue: String,
    pub(crate) inbox: Option<String>,
    /// `None` if the queue gets runs.
    pub(crate) obstacle: Option<RunObstacle>,
    /// The queue's [identity](super::identity), as the inbox reads it.
    #[serde(skip)]
    pub(crate) address: Option<String>,
    #[serde(skip)]
    pub(crate) valid_for: Duration,
}

/// Whether this name, as holds have it, is that of an SQS FIFO queue.
fn is_queue(label: &str) -> bool {
    label.strip_suffix(".fifo").is_some_and(|name| !name.contains(':'))
}

/// Notes in `outbox` whether the `consumer`, whose name is `inbox`, waits behind each queue among `destinations`.
/// `now` is the outbox's time from before this call. A login that may not write there notes nothing.
pub(crate) async fn note(
    outbox: &Store,
    consumer: &Store,
    inbox: &str,
    destinations: &BTreeSet<String>,
    now: DateTime<Utc>,
) -> Result<(), StoreError> {
    let queues: Vec<_> = destinations.iter().filter(|label| is_queue(label)).collect();
    if queues.is_empty() {
        return Ok(());
    }

    let being_read = queues_being_read(consumer).await?;
    for queue in queues {
        let address = being_read.as_ref().map_err(|obstacle| *obstacle).and_then(|addresses| {
            addresses.iter().find(|address| Destination::new(address).label() == queue).ok_or(RunObstacle::NotReading)
        });
        let (obstacle, seconds) = (address.err(), VALID_FOR.as_secs_f64());
        let query = sqlx::query_file!(
            "src/registry/sql/queue_reader_note.sql",
            queue,
            inbox,
            address.ok(),
            obstacle as _,
            now,
            seconds
        );
        match query.execute(outbox.executor()).await {
            Err(error) if is_refusal(&error) => {}
            result => _ = result.map_err(failed("note the reader of a queue"))?,
        }
    }
    Ok(())
}

/// The addresses of the queues that a consumer's running receivers read, unless it could not wait within a run.
async fn queues_being_read(consumer: &Store) -> Result<Result<Vec<String>, RunObstacle>, StoreError> {
    if !is_inbox(consumer).await? {
        return Ok(Err(RunObstacle::NoInbox));
    }
    let installed = schema::installed(consumer.executor()).await.map_err(failed("read the consumer's schema"))?;
    if installed.is_none_or(|schema| schema.version < RUNS_SCHEMA) {
        return Ok(Err(RunObstacle::OldSchema));
    }

    let receivers = route_leases(consumer).await?.into_iter().filter_map(|lease| lease.consumer);
    Ok(Ok(receivers.flat_map(|receiver| receiver.queues).collect()))
}

/// What schedules have seen within the last five minutes. For each queue, an inbox that waits comes first.
pub(crate) async fn recent(outbox: &Store) -> Result<Vec<QueueReader>, StoreError> {
    let query = sqlx::query_file!("src/registry/sql/queue_readers.sql", VALID_FOR.as_secs_f64());
    let readers = query.map(|row| QueueReader {
        queue: row.queue,
        inbox: Some(row.inbox),
        obstacle: row.obstacle,
        address: row.address,
        valid_for: Duration::try_from_secs_f64(row.valid_seconds).unwrap_or_default(),
    });
    readers.fetch_all(outbox.executor()).await.map_err(failed("read the readers of the queues"))
}

/// One for each queue to which the dispatchers with these leases send.
#[cfg(feature = "cli")]
pub(crate) async fn of_routes(
    outbox: &Store,
    leases: &[super::lease::RouteLease],
) -> Result<Vec<QueueReader>, StoreError> {
    let mut queues = std::collections::BTreeMap::new();
    for lease in leases {
        let routes = lease.labels.iter().filter_map(|(name, label)| Some((label.as_ref()?, lease.routes.get(name)?)));
        queues.extend(routes.filter(|(label, _)| is_queue(label)));
    }
    let recent = recent(outbox).await?;

    let reader_of = |(queue, address): (&String, &Option<String>)| {
        // A queue of another account can have the same name.
        let is_its = |it: &&QueueReader| it.queue == *queue && (it.obstacle.is_some() || it.address == *address);
        recent.iter().find(is_its).cloned().unwrap_or_else(|| QueueReader {
            queue: queue.clone(),
            inbox: None,
            obstacle: Some(RunObstacle::Unseen),
            address: None,
            valid_for: Duration::ZERO,
        })
    };
    Ok(queues.into_iter().map(reader_of).collect())
}

/// How many skipped messages an inbox may still wait for, since no dispatcher has sent their notices.
#[cfg(feature = "cli")]
pub(crate) async fn unsent_notices(outbox: &Store) -> Result<u64, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/sql/unsent_notices.sql");
    let count = query.fetch_one(outbox.executor()).await.map_err(failed("count the notices of skips"))?;
    Ok(count.unsigned_abs())
}
