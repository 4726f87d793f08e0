//! Erasure of personal data: select the messages first, then erase them in batches.

use serde::Serialize;

use super::error::OperatorError;
use crate::message::{MessageId, Status};
use crate::store::{AnswerError, Erasable, Store};

/// Maximum messages per statement and transaction.
const BATCH: usize = 500;

/// Which messages to erase.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum EraseTarget<'a> {
    /// All messages of this aggregate, including its unordered ones.
    Aggregate(&'a str),
    /// These messages.
    Messages(&'a [MessageId]),
}

/// What an erasure covers, in id order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Erased {
    /// Messages that lose their payload, headers, archived contents and error texts.
    pub erased: Vec<MessageId>,
    /// The unsent ones among them, which will never be sent.
    pub skipped: Vec<MessageId>,
}

/// A fixed selection of messages to erase. Messages that are written later are left alone.
#[derive(Debug)]
pub struct Erasure {
    planned: Erased,
}

impl Erasure {
    /// Selects the messages that still have data. Read-only.
    ///
    /// # Errors
    /// The target is unknown; a message is in flight, or is unsent without `skip_unsent`; or the
    /// database failed.
    pub async fn new(store: &Store, target: EraseTarget<'_>, skip_unsent: bool) -> Result<Self, OperatorError> {
        let mut ids = match target {
            EraseTarget::Aggregate(aggregate_id) => match store.ids_of_aggregate(aggregate_id).await? {
                ids if ids.is_empty() => return Err(OperatorError::NothingToErase),
                ids => ids,
            },
            EraseTarget::Messages(ids) => ids.to_vec(),
        };
        ids.sort_unstable();
        ids.dedup();
        let mut planned = Erased::default();
        for batch in ids.chunks(BATCH) {
            let found = store.erasable(batch).await?;
            if matches!(target, EraseTarget::Messages(_))
                && let Some(id) = batch.iter().find(|id| found.iter().all(|message| message.id != **id))
            {
                return Err(AnswerError::Unknown(*id).into());
            }
            for Erasable { id, status, .. } in found.into_iter().filter(|message| message.has_data) {
                check(id, status, skip_unsent)?;
                planned.erased.push(id);
                planned.skipped.extend((status != Status::Done).then_some(id));
            }
        }
        Ok(Self { planned })
    }

    /// What [`execute`](Self::execute) would do.
    #[must_use]
    pub const fn planned(&self) -> &Erased {
        &self.planned
    }

    /// Erases the selected messages, and audits each.
    ///
    /// # Errors
    /// A message has been claimed since the selection, or the database failed. Earlier batches
    /// stay erased: select again for the rest.
    pub async fn execute(self, store: &Store, by: &str, reason: &str) -> Result<Erased, OperatorError> {
        let Erased { erased, skipped: confirmed } = self.planned;
        let mut skipped = Vec::new();
        // Newest first. Skipping a gate earlier would release messages that are yet to be erased.
        for batch in erased.rchunks(BATCH) {
            let check = |id, status| check(id, status, confirmed.binary_search(&id).is_ok());
            skipped.extend(store.erase(batch, check, by, reason).await?);
        }
        skipped.sort_unstable();
        Ok(Erased { erased, skipped })
    }
}

const fn check(id: MessageId, status: Status, may_skip: bool) -> Result<(), OperatorError> {
    match status {
        Status::Processing => Err(OperatorError::InFlight(id)),
        Status::Pending | Status::Dead if !may_skip => Err(OperatorError::Unsent { id, status }),
        Status::Pending | Status::Dead | Status::Done => Ok(()),
    }
}
