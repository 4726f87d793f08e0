//! A validated resolution, applied to one message.

use super::error::OperatorError;
use super::json;
use super::obstacle::{Obstacle, Risk};
use crate::message::{MessageId, Status};
use crate::store::{Answer, NewContents, Store};

/// A retry, replacement or skip, with the operator's name and reason for the audit log.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    resolution: Answer<'a>,
    pub(super) by: &'a str,
    reason: Option<&'a str>,
}

/// The result of an action on one message.
///
/// `obstacle` and `risk` are best effort. The action is already committed when they are queried,
/// so a failed query leaves them empty.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// The status that the action set.
    pub status: Status,
    /// What still blocks the message or, after a skip, its aggregate.
    pub obstacle: Option<Obstacle>,
    /// Why the contents may still not reach the consumer.
    pub risk: Option<Risk>,
}

impl<'a> Action<'a> {
    /// Sends a dead message again, with its attempts reset.
    #[must_use]
    pub const fn retry(by: &'a str, reason: Option<&'a str>) -> Self {
        Self { resolution: Answer::Retry, by, reason }
    }

    /// Marks a message as done without sending it.
    #[must_use]
    pub const fn skip(by: &'a str, reason: &'a str) -> Self {
        Self { resolution: Answer::Skip, by, reason: Some(reason) }
    }

    /// Retries a dead message with new contents, and keeps the old ones.
    ///
    /// # Errors
    /// The contents cannot be sent, or PostgreSQL would not store all of them.
    pub fn replace(contents: NewContents<'a>, by: &'a str, reason: &'a str) -> Result<Self, OperatorError> {
        contents.check()?;
        for (part, text) in [("payload", contents.payload), ("headers object", contents.headers)] {
            text.map_or(Ok(()), json::check).map_err(|reason| OperatorError::InvalidJson { part, reason })?;
        }
        Ok(Self { resolution: Answer::ReplaceContents(contents), by, reason: Some(reason) })
    }

    /// What the action does to a message.
    #[must_use]
    pub const fn resolution(&self) -> Answer<'a> {
        self.resolution
    }

    /// The reason for the audit log.
    #[must_use]
    pub const fn reason(&self) -> Option<&'a str> {
        self.reason
    }

    /// Checks that [`apply`](Self::apply) would accept the message. Read-only.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub async fn dry_run(&self, store: &Store, id: MessageId) -> Result<(), OperatorError> {
        store.death(id, self.resolution).await?;
        Ok(())
    }

    /// Resolves one dead message. A skip also accepts a pending one that is held or has no route.
    ///
    /// # Errors
    /// The message is unknown, has another status, would be sent out of order or was resolved
    /// concurrently; or the database failed.
    pub async fn apply(&self, store: &Store, id: MessageId) -> Result<Applied, OperatorError> {
        let reason = self.reason.unwrap_or_default();
        if self.resolution == Answer::Skip {
            store.skip(id, self.by, reason).await?;
            let obstacle = Obstacle::after_skip(store, id).await.ok().flatten();
            return Ok(Applied { status: Status::Done, obstacle, risk: None });
        }
        let risk = if let Some(contents) = self.resolution.new_contents() {
            store.replace_contents(id, contents, self.by, reason).await?;
            Risk::after_replace(store, id).await
        } else {
            store.retry(id, self.by, self.reason).await?;
            Risk::after_retry(store, id).await
        };
        let obstacle = Obstacle::find(store, id).await.ok().flatten();
        Ok(Applied { status: Status::Pending, obstacle, risk: risk.ok().flatten() })
    }
}
