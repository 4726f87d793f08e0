//! A validated resolution, applied to one message.
//!
//! A head that is still retried gets a new `lease_version` with every try. So an action identifies such
//! a head by its cause, reads its current version, and is fenced by that version.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use sqlx::PgConnection;
use tokio::time::{Instant, sleep};

use super::error::OperatorError;
use super::late::InOrder;
use super::obstacle::{Obstacle, Risk, may_have_arrived};
use super::reorder::{Reordered, TRANSIENT_TIMEOUT};
use super::repair::{Repair, Repaired};
use super::resolution::{Answer, AnswerError, NewContents};
use super::{repair, resolution};
use crate::inbox::effects::{Contradiction, Effect};
use crate::inspect::blocked;
use crate::message::{MessageId, Status};
use crate::model::gate_kind::GateKind;
use crate::model::target::Death;
use crate::store::{Store, StoreError, failed};
use crate::validation::{json, text_body_size};
use crate::{inbox, inspect};

/// Why a refused message is not simply retried.
pub(super) const RECORDED: &str = "its handler committed outbox_apply and then failed, so it would now be dropped as a \
                                   duplicate: check your data, then add --apply-again if the effect is missing, or \
                                   skip it if the effect is there";

/// How long an action waits for a blocked head that is in flight. This is the default lease.
pub(super) const FLIGHT_TIMEOUT: Duration = Duration::from_mins(1);

/// Short enough to meet a message between two tries.
const FLIGHT_POLL: Duration = Duration::from_millis(50);

/// A retry, replacement or skip, with the operator's name and reason for the audit log.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    resolution: Answer<'a>,
    pub(super) repair: Option<Repair<'a>>,
    pub(super) by: &'a str,
    reason: Option<&'a str>,
    seen: Option<Seen<'a>>,
    pub(super) applies_again: bool,
    pub(super) allows_out_of_order: bool,
}

/// What the operator based the action on.
#[derive(Clone, Copy, Debug)]
enum Seen<'a> {
    Version(Status, i64),
    Cause(&'a str),
}

/// The result of an action on one message.
///
/// `obstacle`, and the `risk` of a retry, are best effort. The action is already committed when they
/// are queried, so a failed query leaves them empty.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// The status that the action set.
    pub status: Status,
    /// What still blocks the message or, after a skip, its aggregate.
    pub obstacle: Option<Obstacle>,
    /// Why the contents may still not reach the consumer.
    pub risk: Option<Risk>,
    /// Later messages that moved with it to a new aggregate.
    pub moved: Vec<MessageId>,
    /// The copy that is delivered instead, if a done message is [applied again](Action::applying_again).
    pub copy: Option<MessageId>,
    /// How a late message took its place.
    pub reordered: Option<Reordered>,
}

/// What an action would do to other messages than its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Preview {
    /// Later messages that would move with it to a new aggregate.
    pub moved: Vec<MessageId>,
    /// How a late message would take its place. Have the operator confirm that.
    pub reordered: Option<Reordered>,
}

impl Applied {
    const fn new(status: Status, obstacle: Option<Obstacle>) -> Self {
        Self { status, obstacle, risk: None, moved: Vec::new(), copy: None, reordered: None }
    }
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
            repair: None,
            by,
            reason,
            seen: None,
            applies_again: false,
            allows_out_of_order: false,
        }
    }

    /// Marks a message as done without sending it.
    #[must_use]
    pub const fn skip(by: &'a str, reason: &'a str) -> Self {
        Self { resolution: Answer::Skip, ..Self::retry(by, Some(reason)) }
    }

    /// Retries a blocked message with new contents, and keeps the old ones.
    ///
    /// # Errors
    /// The contents cannot be sent, or PostgreSQL would not store all of them.
    pub fn replace(contents: NewContents<'a>, by: &'a str, reason: &'a str) -> Result<Self, OperatorError> {
        contents.check()?;
        for (part, text) in [("payload", contents.payload), ("headers object", contents.headers)] {
            text.map_or(Ok(()), json::check).map_err(|reason| OperatorError::InvalidJson { part, reason })?;
        }
        Ok(Self { resolution: Answer::ReplaceContents(contents), ..Self::retry(by, Some(reason)) })
    }

    /// Like [`replace`](Self::replace), but can also change aggregate and event type, and send text.
    ///
    /// # Errors
    /// As for [`replace`](Self::replace).
    pub fn repair(
        contents: NewContents<'a>,
        repair: Repair<'a>,
        by: &'a str,
        reason: &'a str,
    ) -> Result<Self, OperatorError> {
        let mut json = contents;
        if let Some(body) = json.payload.take_if(|_| repair.is_text) {
            text_body_size(body).map_err(AnswerError::Payload)?;
        }
        let repair = (repair != Repair::default()).then_some(repair);
        Ok(Self { resolution: Answer::ReplaceContents(contents), repair, ..Self::replace(json, by, reason)? })
    }

    /// Like [`repair`](Self::repair), for an inbox, where the limits of SQS do not apply.
    ///
    /// # Errors
    /// The payload is not JSON although it should be, or the headers are invalid.
    pub fn repair_received(
        contents: NewContents<'a>,
        repair: Repair<'a>,
        by: &'a str,
        reason: &'a str,
    ) -> Result<Self, OperatorError> {
        let invalid = |part, reason: &str| Err(OperatorError::InvalidJson { part, reason: reason.to_owned() });

        if let Some(payload) = contents.payload {
            if payload.contains('\0') {
                return invalid("payload", "contains NUL, which PostgreSQL cannot store: remove it");
            }
            if !repair.is_text && serde_json::from_str::<serde::de::IgnoredAny>(payload).is_err() {
                return invalid("payload", "is not JSON: correct it, or pass --text");
            }
        }

        if let Some(headers) = contents.headers {
            json::check(headers).map_err(|reason| OperatorError::InvalidJson { part: "headers object", reason })?;
            let headers = serde_json::from_str::<BTreeMap<String, String>>(headers);
            if !headers.is_ok_and(|headers| headers.keys().all(|name| !name.starts_with("outbox:"))) {
                return invalid("headers object", "needs string values, and no name that starts with `outbox:`");
            }
        }

        Ok(Self {
            resolution: Answer::ReplaceContents(contents),
            repair: Some(repair),
            ..Self::retry(by, Some(reason))
        })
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

    /// Checks that [`apply`](Self::apply) would accept the message, and returns the later messages
    /// that would move with it. Read-only.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub async fn dry_run(&self, store: &Store, id: MessageId) -> Result<Vec<MessageId>, OperatorError> {
        Ok(self.preview(store, id).await?.moved)
    }

    /// Like [`dry_run`](Self::dry_run), and also says how a late message would take its place. Read-only.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub async fn preview(&self, store: &Store, id: MessageId) -> Result<Preview, OperatorError> {
        let deadline = Instant::now() + FLIGHT_TIMEOUT;
        loop {
            let (death, status) = self.settled_target(store, id, deadline).await?;
            if status == Status::Done {
                return Ok(Preview::default());
            }
            match self.repair_if_needed(store, (&death, status), true).await {
                Err(error) if was_claimed_meanwhile(&error, status) && Instant::now() < deadline => {}
                moved => {
                    let moved = moved?.unwrap_or_default();
                    return Ok(Preview { moved, reordered: self.reordering(store, id).await? });
                }
            }
        }
    }

    /// Resolves one message that is dead, or a head that has failed, is scheduled and blocks due
    /// messages, is held or has no route. If that is in flight, it waits for up to a minute. A retry
    /// accepts only the first three. A skip also accepts a done message whose response and record disagree.
    ///
    /// # Errors
    /// The message is unknown, has another status, would be invalid or out of order, waits for
    /// a predecessor, or was resolved concurrently; or the database failed.
    pub async fn apply(&self, store: &Store, id: MessageId) -> Result<Applied, OperatorError> {
        let started = Instant::now();
        let deadline = started + FLIGHT_TIMEOUT;
        loop {
            let (death, status) = self.settled_target(store, id, deadline).await?;
            match Box::pin(self.apply_to(store, death, status)).await {
                Err(OperatorError::Late(it)) if it.obstacle.is_transient() && started.elapsed() < TRANSIENT_TIMEOUT => {
                    sleep(FLIGHT_POLL).await;
                }
                Err(error) if was_claimed_meanwhile(&error, status) && Instant::now() < deadline => {}
                result => return result,
            }
        }
    }

    async fn apply_to(&self, store: &Store, death: Death, status: Status) -> Result<Applied, OperatorError> {
        let id = death.id;
        if status == Status::Done && self.applies_again {
            let copy = resolution::copy_contradicted(store, death, self.by, self.reason)
                .await?
                .ok_or(AnswerError::Changed(id))?;
            let obstacle = Obstacle::find(store, copy).await.ok().flatten();
            return Ok(Applied { copy: Some(copy), ..Applied::new(Status::Pending, obstacle) });
        }
        if let Some(applied) = self.apply_if_late(store, &death, status).await? {
            return Ok(applied);
        }

        let risk = self.replacement_risk(store, id).await?;
        let moved = self.repair_if_needed(store, (&death, status), false).await?;
        if moved.is_none() && self.resolve(store, &[death], status).await?.is_empty() {
            return Err(AnswerError::Changed(id).into());
        }
        if self.resolution == Answer::Skip {
            let obstacle = Obstacle::after_skip(store, id).await.ok().flatten();
            return Ok(Applied::new(Status::Done, obstacle));
        }
        let risk =
            if self.resolution == Answer::Retry { Risk::after_retry(store, id).await.ok().flatten() } else { risk };
        let obstacle = Obstacle::find(store, id).await.ok().flatten();
        Ok(Applied { risk, moved: moved.unwrap_or_default(), ..Applied::new(Status::Pending, obstacle) })
    }

    /// Gives a late message its place, and resolves it. `None` if it is resolved where it is.
    async fn apply_if_late(
        &self,
        store: &Store,
        death: &Death,
        status: Status,
    ) -> Result<Option<Applied>, OperatorError> {
        let id = death.id;
        let Some(order) = self.reordering(store, id).await.transpose() else { return Ok(None) };
        // Invalid contents are reported first, since no option helps against those.
        let moved = self.repair_if_needed(store, (death, status), true).await?;
        order?;

        let needs_repair = moved.iter().map(|_| id).collect();
        match self.resolve_in_order(store, std::slice::from_ref(death), status, &needs_repair).await? {
            InOrder::Restored { reordered, .. } => {
                let obstacle = Obstacle::find(store, reordered.new_id(id)).await.ok().flatten();
                let moved = moved.unwrap_or_default();
                Ok(Some(Applied { moved, reordered: Some(reordered), ..Applied::new(Status::Pending, obstacle) }))
            }
            InOrder::Refused(refusal) => Err(refusal.of(id).into()),
            InOrder::Changed => Err(AnswerError::Changed(id).into()),
        }
    }

    /// The risk of replacing this blocked message. `None` for a retry or a skip.
    pub(crate) async fn replacement_risk(&self, store: &Store, id: MessageId) -> Result<Option<Risk>, StoreError> {
        Ok(self.may_be_deduplicated(store, &[id]).await?.first().map(|_| Risk::Deduplicated))
    }

    /// Those of these blocked messages whose new contents a consumer may drop, by ascending id.
    pub(super) async fn may_be_deduplicated(
        &self,
        store: &Store,
        ids: &[MessageId],
    ) -> Result<Vec<MessageId>, StoreError> {
        if self.resolution.new_contents().is_some() { may_have_arrived(store, ids).await } else { Ok(Vec::new()) }
    }

    /// Writes the plain resolution, and returns the messages that took it.
    pub(super) async fn resolve(
        &self,
        store: &Store,
        deaths: &[Death],
        status: Status,
    ) -> Result<Vec<MessageId>, StoreError> {
        resolution::resolve(store, deaths, status, self.resolution, self.by, self.reason, self.applies_again).await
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

    /// As [`target`](Self::target), once a blocked head is no longer in flight.
    async fn settled_target(
        &self,
        store: &Store,
        id: MessageId,
        deadline: Instant,
    ) -> Result<(Death, Status), OperatorError> {
        loop {
            let target = self.target(store, id).await;
            let is_leased =
                matches!(target, Err(OperatorError::Resolve(AnswerError::NotDead { status: Status::Processing, .. })));
            if !is_leased || blocked::of(store, id).await?.is_none() {
                return target;
            }
            if Instant::now() >= deadline {
                return Err(OperatorError::InFlight(id));
            }
            sleep(FLIGHT_POLL).await;
        }
    }

    /// The failure to resolve. The write is fenced by the same status and lease version (P4).
    async fn target(&self, store: &Store, id: MessageId) -> Result<(Death, Status), OperatorError> {
        if inspect::gate_kinds(store, &[id]).await?.main(id) == GateKind::MissingPredecessor {
            return Err(OperatorError::Waiting(id));
        }

        let (death, status) = match self.inapplicable(store, &[id]).await?.pop() {
            Some(Contradiction { status: Status::Done, aggregate_id, lease_version, effect, .. }) => {
                if !self.applies_again || self.resolution != Answer::Retry {
                    return Err(OperatorError::Contradicted { id, effect: effect.label() });
                }
                (Death { id, aggregate_id, lease_version }, Status::Done)
            }
            Some(_) if !self.applies_again => {
                return Err(OperatorError::Unsendable { id, reason: RECORDED.to_owned() });
            }
            _ => match resolution::resolvable(store, id, self.resolution).await {
                Err(AnswerError::NotDead { status: Status::Done, .. }) if self.applies_again => {
                    return Err(OperatorError::NotContradicted(id));
                }
                Err(AnswerError::NotDead { status: Status::Pending, .. })
                    if self.reordering(store, id).await?.is_some() =>
                {
                    let row = inspect::show(store, id).await?.ok_or(AnswerError::Changed(id))?;
                    (Death { id, aggregate_id: row.aggregate_id, lease_version: row.lease_version }, Status::Pending)
                }
                resolvable => resolvable?,
            },
        };

        let is_as_seen = match self.seen {
            None => true,
            Some(Seen::Version(seen, lease_version)) => (seen, lease_version) == (status, death.lease_version),
            Some(Seen::Cause(key)) => blocked::of(store, id).await?.is_some_and(|head| head.cause.is(key)),
        };
        if is_as_seen { Ok((death, status)) } else { Err(AnswerError::Changed(id).into()) }
    }

    /// Returns the messages that moved, or `None` if the plain resolution applies instead.
    async fn repair_if_needed(
        &self,
        store: &Store,
        (death, status): (&Death, Status),
        is_dry_run: bool,
    ) -> Result<Option<Vec<MessageId>>, OperatorError> {
        let id = death.id;
        if !self.needs_repair(store, std::slice::from_ref(death)).await?.contains(&id) {
            return Ok(None);
        }
        match self.repair_one(store, (death, status), is_dry_run).await? {
            Repaired::Done { moved } => Ok(Some(moved)),
            Repaired::Rejected(reason) => Err(OperatorError::Unsendable { id, reason }),
            Repaired::Changed => Err(AnswerError::Changed(id).into()),
        }
    }

    /// The gates that must go through [`repair_one`](Self::repair_one).
    pub(super) async fn needs_repair(&self, store: &Store, deaths: &[Death]) -> Result<HashSet<MessageId>, StoreError> {
        let ids: Vec<_> = deaths.iter().map(|death| death.id).collect();
        let may_displace_link = self.resolution.new_contents().is_some_and(|contents| contents.may_displace_link());
        Ok(match (self.resolution, self.repair) {
            (Answer::Skip, _) => HashSet::new(),
            (_, Some(_)) => ids.into_iter().collect(),
            (_, None) if may_displace_link => ids.into_iter().collect(),
            (_, None) => repair::placeholders(store, &ids).await?.into_iter().collect(),
        })
    }

    pub(super) async fn repair_one(
        &self,
        store: &Store,
        (death, status): (&Death, Status),
        is_dry_run: bool,
    ) -> Result<Repaired, StoreError> {
        let failed = failed("replace");

        // Read committed: the order checks must see what was committed before the locks were taken.
        let mut tx = store.begin().await.map_err(&failed)?;
        if self.applies_again && !is_dry_run {
            let deaths = std::slice::from_ref(death);
            resolution::apply_again(store, &mut tx, deaths, self.by, self.reason).await.map_err(&failed)?;
        }
        let repaired = self.repair_within(store, &mut tx, (death, status), is_dry_run).await?;

        match repaired {
            Repaired::Done { .. } if !is_dry_run => resolution::commit(store, tx).await.map_err(&failed)?,
            _ => tx.rollback().await.map_err(&failed)?,
        }
        Ok(repaired)
    }

    pub(super) async fn repair_within(
        &self,
        store: &Store,
        tx: &mut PgConnection,
        (death, status): (&Death, Status),
        is_dry_run: bool,
    ) -> Result<Repaired, StoreError> {
        let Some(contents) = self.resolution.new_contents() else {
            return Ok(Repaired::Rejected(format!(
                "it was invalid when it was written, so it needs `outbox replace`: see `outbox show {}`",
                death.id
            )));
        };
        let audit = (!is_dry_run).then_some((self.by, self.reason.unwrap_or_default()));
        let repair = self.repair.unwrap_or_default();
        repair::repair_gate(store, tx, (death, status), contents, repair, audit).await
    }
}

/// Whether a dispatcher has begun another try since the message was read with this status.
fn was_claimed_meanwhile(error: &OperatorError, status: Status) -> bool {
    status == Status::Pending && matches!(error, OperatorError::Resolve(AnswerError::Changed(_)))
}
