//! What an operator decides about a message's call to a provider, before its retry or replacement.

use sqlx::PgConnection;

use super::resolution::Answer;
use crate::inspect::calls::{self, CallState};
use crate::message::validation::MAX_BYTES;
use crate::message::{MessageId, Status};
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};

const KEY_EXPIRED: &str = "the provider may have executed its call, and forgotten the idempotency key. Look it up \
                           there. If it was executed, retry it with --result-file, and otherwise add --not-executed";

const UNCONFIRMED: &str = "the provider may have executed its call with the old contents, as after a timeout. Look it \
                           up there. If it was executed, retry it unchanged, and otherwise add --not-executed";

const UNDECIDED_RESULT: &str = "its call to the provider has succeeded. Add --keep-result to run only the second step \
                                with that result, or --discard-result to delete the result and call again, which can \
                                charge twice";

const EXECUTED: &str = "its call to the provider has succeeded, so --not-executed is wrong. Retry it without that \
                        option, which runs only the second step";

const ANSWERED: &str = "its call to the provider has succeeded, and --result-file would overwrite the provider's own \
                        result. Retry it without that option, which runs only the second step";

const NO_CALL: &str = "its event type calls no provider, so leave out --not-executed and --result-file";

/// What an operator knows or wants of the call that a remote function has made for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallDecision<'a> {
    /// The provider has executed none of its calls. The lifetime of its idempotency key starts anew.
    NotExecuted,
    /// The provider has executed it, with this result as JSON. Only the second step runs. It cannot overwrite a
    /// result that the call has returned.
    SupplyResult(&'a str),
    /// The second step gets the stored result, beside the new contents.
    KeepResult,
    /// The stored result is deleted, so the provider is called again, unless the key has expired meanwhile.
    DiscardResult,
}

impl<'a> CallDecision<'a> {
    /// Says what is wrong with a supplied result. Only the function can tell whether it has the right type.
    pub(super) fn check(self) -> Result<(), String> {
        let Some(result) = self.result() else { return Ok(()) };
        if result.len() > MAX_BYTES {
            return Err("exceeds 1 MiB: supply only what the call returns".to_owned());
        }

        let parsed = serde_json::from_str::<serde::de::IgnoredAny>(result);
        parsed
            .map(drop)
            .map_err(|error| format!("is not JSON ({error}): supply what the call returns, as serde writes it"))
    }

    const fn result(self) -> Option<&'a str> {
        if let Self::SupplyResult(result) = self { Some(result) } else { None }
    }

    /// Its action in the audit log.
    const fn name(self) -> &'static str {
        match self {
            Self::NotExecuted => "not-executed",
            Self::SupplyResult(_) => "supply-result",
            Self::KeepResult => "keep-result",
            Self::DiscardResult => "discard-result",
        }
    }

    /// Writes and audits it, in the transaction that then resolves these messages.
    pub(super) async fn write(
        self,
        store: &Store,
        tx: &mut PgConnection,
        (deaths, status): (&[Death], Status),
        (by, reason): (&str, Option<&str>),
    ) -> Result<(), StoreError> {
        let (ids, versions): (Vec<_>, Vec<_>) = deaths.iter().map(|it| (it.id, it.lease_version)).unzip();
        let query = sqlx::query_file!(
            "src/operator/sql/decide_call.sql",
            &ids,
            &versions,
            status.as_str(),
            self.name(),
            self.result(),
            by,
            reason
        );
        query.fetch_one(store.within(tx)).await.map(drop).map_err(failed("decide on a call"))
    }
}

/// Those of these messages that this resolution may not touch with this decision, each with the reason.
pub(super) async fn refusals(
    store: &Store,
    ids: &[MessageId],
    resolution: Answer<'_>,
    decision: Option<CallDecision<'_>>,
) -> Result<Vec<(MessageId, &'static str)>, StoreError> {
    if resolution == Answer::Skip {
        return Ok(Vec::new());
    }

    let says_whether_executed = matches!(decision, Some(CallDecision::NotExecuted | CallDecision::SupplyResult(_)));
    let reason = |call| match (call, decision) {
        (CallState::KeyExpired { .. }, _) if !says_whether_executed => Some(KEY_EXPIRED),
        (CallState::Succeeded { .. }, Some(CallDecision::NotExecuted)) => Some(EXECUTED),
        (CallState::Succeeded { .. }, Some(CallDecision::SupplyResult(_))) => Some(ANSWERED),
        (CallState::Succeeded { .. } | CallState::Supplied { .. }, None) if resolution != Answer::Retry => {
            Some(UNDECIDED_RESULT)
        }
        _ => None,
    };
    let calls = calls::of(store, ids).await?;
    let mut refusals: Vec<_> = calls.iter().filter_map(|(id, call)| Some((*id, reason(*call)?))).collect();

    if resolution != Answer::Retry && !says_whether_executed {
        let unconfirmed = calls::unconfirmed(store, ids).await?;
        refusals.extend(unconfirmed.into_iter().filter(|id| !calls.contains_key(id)).map(|id| (id, UNCONFIRMED)));
    }

    if says_whether_executed {
        let query = sqlx::query_file_scalar!("src/operator/sql/without_call.sql", ids);
        let without_call = query.fetch_all(store.executor()).await.map_err(failed("read the messages' calls"))?;
        refusals.extend(without_call.into_iter().map(|id| (id, NO_CALL)));
    }
    Ok(refusals)
}

/// Those of these messages whose call has succeeded, in ascending order.
pub(super) async fn succeeded(store: &Store, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let calls = calls::of(store, ids).await?;
    Ok(calls.into_iter().filter(|(_, call)| call.has_succeeded()).map(|(id, _)| id).collect())
}
