//! What output gains on an inbox: the producer's ids, and `--schema` in suggested commands.

use std::collections::BTreeMap;

use serde::Serialize;

use super::suggestion;
use super::text::one_line;
use crate::inbox::Receipt;
use crate::message::MessageId;
use crate::store::{Store, StoreError};
use crate::telemetry::scope;
use crate::{inbox, inspect};

pub(crate) type Receipts = BTreeMap<MessageId, Receipt>;

/// Returns whether the store is an inbox. If so, suggested commands name its schema from now on.
pub(crate) async fn detect(store: &Store) -> Result<bool, StoreError> {
    let is_inbox = inbox::is_inbox(store).await?;
    if is_inbox
        && scope::current().is_none()
        && let Some(schema) = inspect::surroundings(store).await?.schema
    {
        suggestion::repeat_schema(&schema);
    }
    Ok(is_inbox)
}

/// In the form that commands accept.
pub(crate) fn identity(receipt: &Receipt) -> String {
    one_line(&format!("{}/{}", receipt.source, receipt.producer_id))
}

/// A message as JSON, with its record if it has one.
#[derive(Serialize)]
pub(crate) struct WithReceipt<'a, T> {
    #[serde(flatten)]
    pub(crate) message: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) received: Option<&'a Receipt>,
}

pub(crate) fn id_heading(receipts: &Receipts) -> &'static str {
    if receipts.is_empty() { "id" } else { "id, producer's id" }
}

pub(crate) fn id_cell(id: MessageId, receipts: &Receipts) -> String {
    receipts.get(&id).map_or_else(|| id.to_string(), |receipt| format!("{id}  {}", identity(receipt)))
}
