//! `resend again`: appends a copy of each message to its aggregate.

use tokio::time::Instant;

use super::error::ResendError;
use super::run::{Report, Run, Wait};
use crate::store::{Item, Resend};

/// Each copy is a subtransaction, and more than 64 in one transaction slow down other sessions.
const MAX_BATCH: usize = 50;

impl<F: FnMut(&Resend, Option<&Wait>)> Run<F> {
    /// Makes one copy of each remaining message, in order. Dispatchers deliver the copies.
    ///
    /// # Errors
    /// The resend has a queue, it was cancelled or taken over, or the database rejected a statement.
    pub async fn copy(mut self) -> Result<Report, ResendError> {
        if self.resend.queue_url.is_some() {
            return Err(ResendError::OtherPurpose(self.resend.id));
        }
        while let Err(error) = self.copy_pending().await {
            self.tolerate(error).await?;
        }
        self.finish(Vec::new()).await
    }

    async fn copy_pending(&mut self) -> Result<(), ResendError> {
        let mut after = Item::default();
        while !self.stop.is_cancelled() {
            let began = Instant::now();
            let items = self.store.resend_items(self.resend.id, "pending", &after, self.batch_size(MAX_BATCH)).await?;
            let Some(first) = items.first() else { break };
            let copied = self.lease.copy(&items).await?;
            let wait = (copied == 0).then(|| Wait::Locked(first.aggregate_id.clone()));
            after = items[..copied].last().cloned().unwrap_or(after);
            self.pause(began + self.time_for(items.len()), wait).await?;
        }
        Ok(())
    }
}
