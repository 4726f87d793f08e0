//! A long aggregate still waits after its backfill, until a dispatcher has put its late messages in their places.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::error::{RestoreError, at};
use super::local::Local;
use crate::registry;
use crate::store::failed;

/// A dispatcher looks every few seconds, and moves about a thousand messages a second.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(200);

/// Gives a running dispatcher time for the placement. Returns whether there was anything to wait for.
pub(super) async fn wait(inbox: &Local, stop: &CancellationToken) -> Result<bool, RestoreError> {
    let deadline = Instant::now() + LONGEST_WAIT;
    let mut has_waited = false;

    while Instant::now() < deadline && unplaced(inbox).await? > 0 && has_dispatcher(inbox).await? {
        stop.run_until_cancelled(sleep(POLL)).await.ok_or(RestoreError::Interrupted)?;
        has_waited = true;
    }
    Ok(has_waited)
}

/// Says that the gates of such aggregates need no operator.
pub(super) async fn note(inbox: &Local) -> Result<Option<String>, RestoreError> {
    let count = unplaced(inbox).await?;
    if count == 0 {
        return Ok(None);
    }

    let when = if has_dispatcher(inbox).await? { "shortly" } else { "once you start one" };
    Ok(Some(format!(
        "{}: {count} of its aggregates have all of their messages, and still wait until those are put in order. \
         The inbox's dispatcher finishes that {when}, so neither retry these gates nor end their waits",
        inbox.subject
    )))
}

async fn unplaced(inbox: &Local) -> Result<i64, RestoreError> {
    let count = sqlx::query_file_scalar!("src/repair/restore/sql/unplaced.sql").fetch_one(inbox.store.executor()).await;
    count.map_err(failed("count the aggregates that are still to be put in order")).map_err(at(&inbox.subject))
}

async fn has_dispatcher(inbox: &Local) -> Result<bool, RestoreError> {
    Ok(registry::running_dispatchers(&inbox.store).await.map_err(at(&inbox.subject))? > 0)
}
