//! What is known of the calls that unfinished or skipped messages have made to a provider.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// Messages per statement, so that each is short.
const PAGE: usize = 1_000;

/// A call that an operator must know of before resolving its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(crate) enum CallState {
    /// Its result is stored, so a retry runs only the second step.
    Succeeded { answered_at: DateTime<Utc> },
    /// The same, with a result that an operator has supplied.
    Supplied { supplied_at: DateTime<Utc> },
    /// The provider may have executed it, and may have forgotten its idempotency key.
    KeyExpired { called_at: DateTime<Utc> },
}

impl CallState {
    pub(crate) const fn has_succeeded(self) -> bool {
        matches!(self, Self::Succeeded { .. } | Self::Supplied { .. })
    }
}

/// The calls of those of these messages that have one.
pub(crate) async fn of(store: &Store, ids: &[MessageId]) -> Result<BTreeMap<MessageId, CallState>, StoreError> {
    let mut calls = BTreeMap::new();
    for ids in ids.chunks(PAGE) {
        let query = sqlx::query_file!("src/inspect/sql/calls.sql", ids);
        for row in query.fetch_all(store.executor()).await.map_err(failed("read the messages' calls"))? {
            let state = match (row.answered_at, row.called_at) {
                (Some(supplied_at), _) if row.is_supplied => CallState::Supplied { supplied_at },
                (Some(answered_at), _) => CallState::Succeeded { answered_at },
                (None, Some(called_at)) => CallState::KeyExpired { called_at },
                (None, None) => continue,
            };
            calls.insert(row.id, state);
        }
    }
    Ok(calls)
}

/// Those of these messages whose call may have been executed, as after a timeout. It needs the operator role.
pub(crate) async fn unconfirmed(store: &Store, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let mut found = Vec::new();
    for ids in ids.chunks(PAGE) {
        let query = sqlx::query_file_scalar!("src/inspect/sql/calls_unconfirmed.sql", ids);
        found.extend(query.fetch_all(store.executor()).await.map_err(failed("read the messages' calls"))?);
    }
    Ok(found)
}

/// The stored result of a message's call, as JSON. Like a payload, it needs the operator role.
#[cfg(feature = "cli")]
pub(crate) async fn result(store: &Store, id: MessageId) -> Result<Option<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/call_result.sql", id);
    query.fetch_optional(store.executor()).await.map_err(failed("read a call's result"))
}
