//! Waiting for the result of a retry or replacement.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::error::OperatorError;
use super::obstacle::Obstacle;
use super::resolution::AnswerError;
use crate::inbox;
use crate::inspect::{self, blocked};
use crate::message::{MessageId, Status};
use crate::store::Store;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of a message at the end of [`wait_until_sent`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the message may not have been sent"]
pub struct Waited {
    /// Its last observed status.
    pub status: Status,
    /// `Ok` if it was sent.
    pub sent: Result<(), NotSent>,
}

/// Why a message was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSent {
    /// An operator skipped it.
    #[error("another operator has since skipped it")]
    Skipped,
    /// It is done, but its handler's response and record disagree in this way.
    #[error("it is listed as \"{0}\": fix the handler, and see `outbox status`")]
    Contradicted(&'static str),
    /// It is dead again, with this error.
    #[error("it is dead again: {0}")]
    Dead(String),
    /// It was still unfinished after this timeout.
    #[error("it is not sent after {timeout}: {1}", timeout = humantime::format_duration(*.0))]
    TimedOut(Duration, Delay),
}

/// Why a message is still unfinished.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Delay {
    /// It cannot be claimed.
    #[error("{0}")]
    Blocked(Obstacle),
    /// A dispatcher has claimed it.
    #[error("it is leased to a dispatcher")]
    Leased,
    /// An attempt failed with this error, and another will follow.
    #[error("it will be retried after a failure: {0}")]
    Retrying(String),
    /// No dispatcher has claimed it.
    #[error("no dispatcher has claimed it: check that one is running")]
    Unclaimed,
}

/// Polls until the message is done or dead, or the timeout expires. It follows a message that a late one moves.
///
/// # Errors
/// The message does not exist, or the database failed.
pub async fn wait_until_sent(store: &Store, mut id: MessageId, timeout: Duration) -> Result<Waited, OperatorError> {
    let started = Instant::now();

    let row = loop {
        let Some(row) = inspect::show(store, id).await? else {
            id = Some(inbox::current_id(store, id).await?).filter(|new| *new != id).ok_or(AnswerError::Unknown(id))?;
            continue;
        };
        if matches!(row.status, Status::Done | Status::Dead) || started.elapsed() >= timeout {
            break row;
        }
        sleep(POLL_INTERVAL).await;
    };

    let error = row.last_error.unwrap_or_default();
    let sent = match row.status {
        Status::Done if row.skip_reason.is_none() => match inbox::after_grace(store, &[id], true).await?.pop() {
            Some(contradiction) => Err(NotSent::Contradicted(contradiction.effect.label())),
            None => Ok(()),
        },
        Status::Done => Err(NotSent::Skipped),
        Status::Dead => Err(NotSent::Dead(error)),
        Status::Pending | Status::Processing => {
            let delay = match Obstacle::find(store, id).await? {
                Some(obstacle) => Delay::Blocked(obstacle),
                None if row.status == Status::Processing => Delay::Leased,
                None if row.attempts > 0 || blocked::of(store, id).await?.is_some() => Delay::Retrying(error),
                None => Delay::Unclaimed,
            };
            Err(NotSent::TimedOut(timeout, delay))
        }
    };

    Ok(Waited { status: row.status, sent })
}
