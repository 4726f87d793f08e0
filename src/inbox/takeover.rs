//! The messages that were sent to a queue before its inbox first read it.
//!
//! An earlier consumer of that queue may have handled them, or the queue may have lost them. The inbox cannot know
//! which, so it waits for such a predecessor (P10) until an operator has said. The operator either declares the queue
//! as *taken over*, or lets a repair bring the messages back.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};

use crate::store::{Store, StoreError, failed};

/// When an inbox first read each of its queues, and what it knows of the time before.
#[derive(Clone, Debug, Default)]
pub(crate) struct FirstReads {
    /// By the queue's name, which is empty if a caller of `outbox_receive` has passed none.
    pub(crate) times: BTreeMap<String, DateTime<Utc>>,
    /// It can have a queue that the inbox has not read yet.
    pub(crate) taken_over: BTreeSet<String>,
    /// Whether the inbox waits for earlier messages of its other queues. One from before schema 68 does not.
    #[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "only a repair asks about those messages"))]
    pub(crate) awaits_unread: bool,
}

impl FirstReads {
    /// The inbox needs the tables for waiting, and the login must be able to read them.
    pub(crate) async fn read(inbox: &Store) -> Result<Self, StoreError> {
        let query = sqlx::query_file!("src/inbox/sql/first_reads.sql");
        let row = query.fetch_optional(inbox.executor()).await.map_err(failed("list the inbox's queues"))?;

        Ok(row.map_or_default(|row| Self {
            times: row.queues.into_iter().zip(row.times).collect(),
            taken_over: row.taken_over.into_iter().collect(),
            awaits_unread: row.awaits_unread,
        }))
    }
}

/// Declares that an earlier consumer has handled all that was sent to `queue` before the inbox first read it. Returns
/// the number of aggregates that waited for such a message. The audit log names the login if `by` is `None`.
#[cfg(feature = "config-file")]
pub(crate) async fn declare(inbox: &Store, queue: &str, by: Option<&str>, reason: &str) -> Result<u64, StoreError> {
    let failed = failed("declare a queue as taken over");

    // Read committed, whatever the default is: it must see what a receiver commits while it waits for that.
    let mut tx = inbox.begin().await.map_err(&failed)?;
    let query = sqlx::query_file_scalar!("src/inbox/sql/take_over.sql", queue, by, reason);
    let aggregates = query.fetch_one(inbox.within(&mut tx)).await.map_err(&failed)?;

    tx.commit().await.map_err(&failed)?;
    Ok(aggregates.unsigned_abs())
}

/// Those of these queues that are not declared as taken over.
#[cfg(feature = "config-file")]
pub(crate) async fn undeclared<'q>(inbox: &Store, queues: &'q [String]) -> Result<Vec<&'q String>, StoreError> {
    if queues.is_empty() {
        return Ok(Vec::new());
    }
    let declared = FirstReads::read(inbox).await?.taken_over;
    Ok(queues.iter().filter(|queue| !declared.contains(*queue)).collect())
}

/// For a migration: declares those of these queues that are not declared yet, and returns them. If there are none,
/// it only reads.
#[cfg(feature = "config-file")]
pub(crate) async fn declare_missing<'q>(inbox: &Store, queues: &'q [String]) -> Result<Vec<&'q String>, StoreError> {
    let missing = undeclared(inbox, queues).await?;
    for queue in &missing {
        declare(inbox, queue, None, crate::schema::inbox::TAKEOVER_REASON).await?;
    }
    Ok(missing)
}
