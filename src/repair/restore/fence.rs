//! Binds a restore or a repair to the database server that it has compared (P10).
//!
//! A failover can undo what was stored so far. A backfill has no links, so the inbox would apply the remaining
//! messages without the undone ones. Each write therefore names the server, and the command ends once that differs.

use tokio_util::sync::CancellationToken;

use super::error::{RestoreError, at};
use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::model::server::{ServerFence, ServerKey};
use crate::publisher::{Destination, Limits, Publisher};
use crate::store::Store;
use crate::transport::inbox::{Failure, InboxPublisher, Receipt, entries, watermark};

/// The key of the server that has this outbox or inbox now.
pub(super) async fn server_key(store: &Store, subject: &str) -> Result<ServerKey, RestoreError> {
    let server = watermark::server(store).await.map_err(at(subject))?;
    server.key.ok_or_else(|| at(subject)("its table outbox_watermark is missing: run `outbox check`"))
}

/// Stores the messages of a resend in one inbox, as long as that has the same server.
#[derive(Debug)]
pub(super) struct FencedInbox {
    pub(super) inbox: InboxPublisher,
    pub(super) server: ServerKey,
    /// It cancels this at the first refusal, which interrupts the resend.
    pub(super) stop: CancellationToken,
}

impl Publisher for FencedInbox {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.inbox.destination(message)
    }

    fn limits(&self, destination: &Destination) -> Limits {
        self.inbox.limits(destination)
    }

    fn size(&self, message: &Message) -> usize {
        self.inbox.size(message)
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let source = self.inbox.source();
        let (valid, outcomes) = entries(source, messages);
        let fence = ServerFence { outbox: None, inbox: Some(&self.server) };

        match self.inbox.store(destination, source, &valid, fence).await {
            Ok(Receipt::Stored) => outcomes,
            Ok(Receipt::Refused) => {
                self.stop.cancel();
                let error = "the inbox's database has another server".to_owned();
                Failure { trouble: Trouble::Internal, error }.applied_to(outcomes)
            }
            Err(failure) => failure.applied_to(outcomes),
        }
    }
}
