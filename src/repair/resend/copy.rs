//! `resend again`: appends a copy of each message to its aggregate.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::error::ResendError;
use super::items;
use super::items::Item;
use super::records::Resend;
use super::run::{Report, Run, Wait};
use crate::message::MessageId;

/// A live message can queue behind this many unclaimed copies.
const MAX_BATCH: usize = 20;
/// So that one held or failing destination cannot stop the resend. Shorter than the lease.
const MAX_CLAIM_WAIT: Duration = Duration::from_secs(5);
const MIN_CLAIM_POLL: Duration = Duration::from_millis(10);

impl<F: FnMut(&Resend, Option<&Wait>)> Run<F> {
    /// Makes one copy of each remaining message, in order. Dispatchers deliver the copies.
    /// While one is running, each batch waits until the previous one is claimed.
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
            let items =
                items::resend_items(&self.store, self.resend.id, "pending", &after, self.batch_size(MAX_BATCH)).await?;
            let Some(first) = items.first() else { break };
            let copies = self.lease.copy(&items).await?;
            let wait = copies.is_empty().then(|| Wait::Locked(first.aggregate_id.clone()));
            after = items[..copies.len()].last().cloned().unwrap_or(after);
            self.pause(began + self.time_for(items.len()), wait).await?;
            self.await_claims(copies.into_iter().flatten().collect()).await?;
        }
        Ok(())
    }

    /// Backpressure: claims take the oldest due messages, so a backlog of copies would delay live ones.
    async fn await_claims(&mut self, mut copies: Vec<MessageId>) -> Result<(), ResendError> {
        let began = Instant::now();
        while began.elapsed() < MAX_CLAIM_WAIT {
            copies = self.lease.unclaimed(&copies).await?;
            if copies.is_empty() || self.resend.pending() == 0 || self.stop.is_cancelled() {
                return Ok(());
            }
            sleep(MIN_CLAIM_POLL.max(began.elapsed() / 4)).await;
        }
        self.pause(Instant::now(), Some(Wait::Backlog)).await
    }
}
