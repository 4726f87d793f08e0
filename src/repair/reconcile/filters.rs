//! Tells which missing messages a topic's subscription may have filtered out, so that a purge need not keep them.
//!
//! A schedule cannot read the filter, so it goes by what the inbox has seen. A message counts as lost if the inbox
//! waits for it, or if one of its type had arrived before it was sent.

use std::collections::BTreeSet;

use super::ReconcileError::{self, Consumer, Producer};
use super::pair::{Pair, Stores};
use super::producer::{self, Written};
use super::progress::Progress;
use super::{absent, server};
use crate::message::MessageId;
use crate::schema;
use crate::store::{Store, StoreError, failed};

impl Pair {
    /// Those of the messages that `progress` lists as missing which a filter may have excluded.
    pub(crate) async fn possibly_filtered(
        &self,
        stores: &Stores,
        progress: &Progress,
    ) -> Result<BTreeSet<MessageId>, ReconcileError> {
        let ids: Vec<_> = progress.listed_missing().map(|position| position.1).collect();
        if ids.is_empty() {
            return Ok(BTreeSet::new());
        }

        let [outbox, inbox] = [&stores.producer, &stores.consumer].map(|store| store.clone().with_query_timeout());
        let mut messages = producer::listed(&outbox, &ids).await.map_err(Producer)?;
        messages.retain(|message| message.queue.as_ref().is_some_and(|name| name.starts_with("sns:")));
        if messages.is_empty() {
            return Ok(BTreeSet::new());
        }

        let source = match &self.scope.source {
            Some(source) => source.clone(),
            None => schema::source(&outbox).await.map_err(Producer)?,
        };
        let expected = expected(&inbox, &source, &messages).await.map_err(Consumer)?;
        Ok(messages.iter().map(|message| message.id).filter(|id| !expected.contains(id)).collect())
    }
}

/// An inbox that never waits, as behind a filter on a header or the body, expects none.
async fn expected(inbox: &Store, source: &str, messages: &[Written]) -> Result<BTreeSet<MessageId>, StoreError> {
    let is_waiting = absent::is_readable(inbox).await?
        && schema::waits_for_predecessors(inbox).await.map_err(failed("read the inbox's settings"))?;
    if !is_waiting {
        return Ok(BTreeSet::new());
    }

    let ids: Vec<_> = messages.iter().map(|message| message.id).collect();
    let aggregate_ids: Vec<_> = messages.iter().map(|message| message.aggregate_id.as_str()).collect();
    let aggregate_types: Vec<_> = messages.iter().map(|message| message.aggregate_type.as_str()).collect();
    let event_types: Vec<_> = messages.iter().map(|message| message.event_type.as_str()).collect();
    let tried_at: Vec<_> = messages.iter().map(|it| it.first_tried_at.unwrap_or(it.created_at)).collect();

    let query = sqlx::query_file_scalar!(
        "src/repair/reconcile/sql/expected_from_topic.sql",
        source,
        &ids,
        &aggregate_ids as &[&str],
        &aggregate_types as &[&str],
        &event_types as &[&str],
        &tried_at
    );
    let expected = query.fetch_all(server::read_only(inbox)).await;
    expected.map(BTreeSet::from_iter).map_err(failed("look up awaited messages"))
}
