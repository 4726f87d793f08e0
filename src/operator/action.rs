//! A validated resolution, and how it is written. [`single`](super::single) applies it to one message, and
//! [`bulk`](super::bulk) to many.

use std::collections::{BTreeMap, HashSet};

use sqlx::PgConnection;

use super::calls::{self, CallDecision};
use super::error::OperatorError;
use super::obstacle::{Risk, may_have_arrived};
use super::overrides::{OverridableGate, consequence};
use super::replacement::{NewFields, Replacement};
use super::resolution::{Answer, AnswerError, NewContents};
use super::{replacement, resolution};
use crate::inbox;
use crate::inbox::effects::{Contradiction, Effect};
use crate::inspect::gate_kinds::GateKinds;
use crate::message::validation::{json, text_body_size};
use crate::message::{MessageId, Status};
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};

/// Why a refused message is not simply retried.
pub(super) const RECORDED: &str = "its handler committed outbox_apply and then failed, so it would now be dropped as a \
                                   duplicate: check your data, then add --apply-again if the effect is missing, or \
                                   skip it if the effect is there";

/// Why a message that may have been delivered is not replaced.
pub(super) const MAY_HAVE_ARRIVED: &str = "it may have arrived before, and its consumer would then drop the new \
    contents as a duplicate. Skip it, and enqueue them as a new message. Or add --not-delivered, if you have checked \
    that no consumer and no queue has it";

/// A retry, replacement or skip, with the operator's name and reason for the audit log.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    resolution: Answer<'a>,
    pub(super) fields: NewFields<'a>,
    pub(super) by: &'a str,
    reason: Option<&'a str>,
    pub(super) seen: Option<Seen<'a>>,
    pub(super) applies_again: bool,
    pub(super) allows_out_of_order: bool,
    /// Whether it names each kind.
    overridden: [bool; OverridableGate::ALL.len()],
    is_confirmed_undelivered: bool,
    pub(super) call_decision: Option<CallDecision<'a>>,
}

/// What the operator based the action on.
#[derive(Clone, Copy, Debug)]
pub(super) enum Seen<'a> {
    Version(Status, i64),
    Cause(&'a str),
}

impl<'a> Action<'a> {
    /// Makes a dead or failing message, or a scheduled head that blocks others, due, with its attempts reset.
    ///
    /// A late message of an inbox first gets its place before its successors, which needs the operator role. Where
    /// that is impossible, the action fails, unless it [allows another order](Self::allowing_out_of_order). The same
    /// holds for a replacement.
    #[must_use]
    pub const fn retry(by: &'a str, reason: Option<&'a str>) -> Self {
        Self {
            resolution: Answer::Retry,
            fields: NewFields { aggregate_type: None, aggregate_id: None, event_type: None, is_text: false },
            by,
            reason,
            seen: None,
            applies_again: false,
            allows_out_of_order: false,
            overridden: [false; OverridableGate::ALL.len()],
            is_confirmed_undelivered: false,
            call_decision: None,
        }
    }

    /// Marks a message as done without sending it.
    #[must_use]
    pub const fn skip(by: &'a str, reason: &'a str) -> Self {
        Self { resolution: Answer::Skip, ..Self::retry(by, Some(reason)) }
    }

    /// Retries a blocked message with new contents, and keeps the old ones.
    ///
    /// The message keeps its id, so a consumer that has the original would drop it. The action therefore fails if the
    /// original may have arrived, unless you [confirm that it has not](Self::confirming_not_delivered).
    ///
    /// # Errors
    /// The contents cannot be sent, or PostgreSQL would not store all of them.
    pub fn replace(contents: NewContents<'a>, by: &'a str, reason: &'a str) -> Result<Self, OperatorError> {
        contents.check()?;
        for (part, text) in [("payload", contents.payload), ("headers object", contents.headers)] {
            text.map_or(Ok(()), json::check).map_err(|reason| OperatorError::InvalidJson { part, reason })?;
        }
        Ok(Self { resolution: Answer::Replace(contents), ..Self::retry(by, Some(reason)) })
    }

    /// Like [`replace`](Self::replace), but can also change aggregate and event type, and send text.
    ///
    /// # Errors
    /// As for [`replace`](Self::replace).
    pub fn replace_fields(
        contents: NewContents<'a>,
        fields: NewFields<'a>,
        by: &'a str,
        reason: &'a str,
    ) -> Result<Self, OperatorError> {
        let mut json = contents;
        if let Some(body) = json.payload.take_if(|_| fields.is_text) {
            text_body_size(body).map_err(AnswerError::Payload)?;
        }
        Ok(Self { resolution: Answer::Replace(contents), fields, ..Self::replace(json, by, reason)? })
    }

    /// Like [`replace_fields`](Self::replace_fields), for an inbox, where the limits of SQS do not apply.
    ///
    /// # Errors
    /// The payload is not JSON although it should be, or the headers are invalid.
    pub fn replace_received(
        contents: NewContents<'a>,
        fields: NewFields<'a>,
        by: &'a str,
        reason: &'a str,
    ) -> Result<Self, OperatorError> {
        let invalid = |part, reason: &str| Err(OperatorError::InvalidJson { part, reason: reason.to_owned() });

        if let Some(payload) = contents.payload {
            if payload.contains('\0') {
                return invalid("payload", "contains NUL, which PostgreSQL cannot store: remove it");
            }
            if !fields.is_text
                && let Err(error) = serde_json::from_str::<serde::de::IgnoredAny>(payload)
            {
                return invalid("payload", &format!("is not JSON ({error}): correct it, or pass --text"));
            }
        }

        if let Some(headers) = contents.headers {
            json::check(headers).map_err(|reason| OperatorError::InvalidJson { part: "headers object", reason })?;
            let headers = serde_json::from_str::<BTreeMap<String, String>>(headers);
            if !headers.is_ok_and(|headers| headers.keys().all(|name| !name.starts_with("outbox:"))) {
                return invalid("headers object", "needs string values, and no name that starts with `outbox:`");
            }
        }

        Ok(Self { resolution: Answer::Replace(contents), fields, ..Self::retry(by, Some(reason)) })
    }

    /// Restricts [`apply`](Self::apply) and [`dry_run`](Self::dry_run) to the failure that the
    /// operator saw. They fail if the message's status or lease version differs by then.
    #[must_use]
    pub const fn expecting(self, status: Status, lease_version: i64) -> Self {
        Self { seen: Some(Seen::Version(status, lease_version)), ..self }
    }

    /// Like [`expecting`](Self::expecting), for a head that is still being retried, and so gets a new
    /// lease version with every try. `key` is that of its cause.
    #[must_use]
    pub(crate) const fn expecting_cause(self, key: &'a str) -> Self {
        Self { seen: Some(Seen::Cause(key)), ..self }
    }

    /// Lets a retry or replacement take effect although the handler has committed `outbox_apply` and
    /// then failed. Use it only if the effect is missing: otherwise the message is applied twice.
    ///
    /// A retry then also accepts a done message whose response and record disagree. It appends a
    /// copy, which arrives after any later messages.
    #[must_use]
    pub const fn applying_again(self) -> Self {
        Self { applies_again: !matches!(self.resolution, Answer::Skip), ..self }
    }

    /// Lets a retry or replacement admit a late message whose order cannot be restored, so that it can overwrite
    /// newer state. Where the order can be restored, it still is.
    #[must_use]
    pub const fn allowing_out_of_order(self) -> Self {
        Self { allows_out_of_order: true, ..self }
    }

    /// Lets a retry or replacement admit the gates of this kind, which needs the operator role. Look at your data
    /// first: the effect can be applied twice. Call it once for each kind.
    #[must_use]
    pub const fn overriding(mut self, gate: OverridableGate) -> Self {
        self.overridden[gate as usize] = true;
        self
    }

    /// Lets a replacement take a message whose send was never confirmed or rejected, as after a timeout. Use it only
    /// if no consumer and no queue has the original: otherwise the new contents are dropped as a duplicate.
    #[must_use]
    pub const fn confirming_not_delivered(self) -> Self {
        Self { is_confirmed_undelivered: true, ..self }
    }

    /// Says what becomes of the message's call to a provider. A `KeyExpired` gate needs that, and so does the
    /// replacement of a message whose call has succeeded. A skip ignores it.
    ///
    /// # Errors
    /// A supplied result is not JSON, or exceeds 1 MiB.
    pub fn deciding(self, decision: CallDecision<'a>) -> Result<Self, OperatorError> {
        decision.check().map_err(|reason| OperatorError::InvalidJson { part: "result", reason })?;
        Ok(Self { call_decision: (self.resolution != Answer::Skip).then_some(decision), ..self })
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

    /// The risk of skipping this blocked message. `None` for any other action.
    pub(crate) async fn foreseen_risk(&self, store: &Store, id: MessageId) -> Result<Option<Risk>, StoreError> {
        if self.resolution != Answer::Skip {
            return Ok(None);
        }
        Ok(calls::succeeded(store, &[id]).await?.first().map(|_| Risk::CallSucceeded))
    }

    /// Why this action must leave the message alone, if that is a gate of a kind which it does not name (P10, P11).
    pub(super) fn unnamed_override(&self, kinds: &GateKinds, id: MessageId) -> Option<String> {
        if self.resolution == Answer::Skip {
            return None;
        }

        // To apply a message again is to say that its effect is missing, which settles `NotApplied` too.
        let is_named = |gate: OverridableGate| {
            self.overridden[gate as usize] || gate == OverridableGate::NotApplied && self.applies_again
        };
        let mut gates = kinds.all(id).iter().copied().filter_map(OverridableGate::of);
        let kind = gates.find(|gate| !is_named(*gate))?.kind();

        Some(format!(
            "it is a {} gate. {} {}",
            kind.code(),
            consequence(kind, self.resolution),
            kind.guidance().check.trim_end_matches('.')
        ))
    }

    /// Those of these blocked messages that this action must leave alone, since a consumer may drop its new contents.
    pub(super) async fn may_be_deduplicated(
        &self,
        store: &Store,
        ids: &[MessageId],
    ) -> Result<Vec<MessageId>, StoreError> {
        if self.resolution.new_contents().is_none() || self.is_confirmed_undelivered {
            return Ok(Vec::new());
        }
        may_have_arrived(store, ids).await
    }

    /// Writes the plain resolution, and returns the messages that took it.
    pub(super) async fn resolve(
        &self,
        store: &Store,
        deaths: &[Death],
        status: Status,
    ) -> Result<Vec<MessageId>, StoreError> {
        let failed = failed(resolution::step(self.resolution));

        // Read committed, whatever the default is: unpark_next.sql must see what was parked before skip.sql had its locks.
        let mut tx = store.begin().await.map_err(&failed)?;
        self.write_consent(store, &mut tx, deaths, status).await?;
        let resolved = resolution::write(store, &mut tx, deaths, status, self.resolution, self.by, self.reason).await?;

        resolution::commit(store, tx).await.map_err(&failed)?;
        Ok(resolved)
    }

    /// Writes what the operator has allowed beyond the resolution, which must follow in the same transaction.
    async fn write_consent(
        &self,
        store: &Store,
        tx: &mut PgConnection,
        deaths: &[Death],
        status: Status,
    ) -> Result<(), StoreError> {
        if self.applies_again {
            let applying = resolution::apply_again(store, tx, deaths, self.by, self.reason);
            applying.await.map_err(failed(resolution::step(self.resolution)))?;
        }
        match self.call_decision {
            Some(decision) => decision.write(store, tx, (deaths, status), (self.by, self.reason)).await,
            None => Ok(()),
        }
    }

    /// Those of these messages that a plain retry or replacement could not apply.
    pub(super) async fn inapplicable(
        &self,
        store: &Store,
        ids: &[MessageId],
    ) -> Result<Vec<Contradiction>, StoreError> {
        let mut found =
            if self.resolution == Answer::Skip { Vec::new() } else { inbox::after_grace(store, ids, true).await? };
        found.retain(|it| it.status == Status::Done || it.effect == Effect::Refused);
        Ok(found)
    }

    /// The gates that must go through [`replace_one`](Self::replace_one).
    pub(super) async fn needs_replacement(
        &self,
        store: &Store,
        deaths: &[Death],
    ) -> Result<HashSet<MessageId>, StoreError> {
        let ids: Vec<_> = deaths.iter().map(|death| death.id).collect();
        Ok(match self.resolution {
            Answer::Skip => HashSet::new(),
            Answer::Replace(_) => ids.into_iter().collect(),
            // These have no contents that a retry could send.
            Answer::Retry => replacement::placeholders(store, &ids).await?.into_iter().collect(),
        })
    }

    pub(super) async fn replace_one(
        &self,
        store: &Store,
        (death, status): (&Death, Status),
        is_dry_run: bool,
    ) -> Result<Replacement, StoreError> {
        let failed = failed("replace");

        // Read committed: the order checks must see what was committed before the locks were taken.
        let mut tx = store.begin().await.map_err(&failed)?;
        if !is_dry_run {
            self.write_consent(store, &mut tx, std::slice::from_ref(death), status).await?;
        }
        let replaced = self.replace_within(store, &mut tx, (death, status), is_dry_run).await?;

        match replaced {
            Replacement::Done { .. } if !is_dry_run => resolution::commit(store, tx).await.map_err(&failed)?,
            _ => tx.rollback().await.map_err(&failed)?,
        }
        Ok(replaced)
    }

    pub(super) async fn replace_within(
        &self,
        store: &Store,
        tx: &mut PgConnection,
        (death, status): (&Death, Status),
        is_dry_run: bool,
    ) -> Result<Replacement, StoreError> {
        let Some(contents) = self.resolution.new_contents() else {
            return Ok(Replacement::Rejected(format!(
                "it was invalid when it was written, so it needs `outbox replace`: see `outbox show {}`",
                death.id
            )));
        };
        let audit = (!is_dry_run).then_some((self.by, self.reason.unwrap_or_default()));
        replacement::replace_head(store, tx, (death, status), contents, self.fields, audit).await
    }
}
