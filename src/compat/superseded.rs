//! Released methods and types that the crate has replaced. Each names its successor.
#![allow(clippy::missing_errors_doc, reason = "documented where they lead")]

use std::time::Duration;

use super::census::{CountedGate, census};
use crate::dispatcher::claim::request::{Claim, ClaimRequest, Extension};
use crate::dispatcher::claim::statements::{self as claims, ClaimOptions};
use crate::dispatcher::destination::policy::TypeSet;
use crate::dispatcher::finalizer::statements::{self as results, Finalized, Settlement};
use crate::dispatcher::tasks::recovery;
use crate::message::{Message, MessageId, Status};
use crate::model::check::Check;
use crate::model::config::DispatcherConfig;
use crate::model::outcome::Verdict;
use crate::model::target::Death;
use crate::operator::resolution::{self, Answer, AnswerError, NewContents, resolve_one};
use crate::store::{Session, Store, StoreError};

#[doc(hidden)]
impl Store {
    #[deprecated(since = "0.5.0", note = "use `operator::Action::retry`")]
    #[cfg(feature = "internals")]
    pub async fn retry(&self, id: MessageId, by: &str, reason: Option<&str>) -> Result<(), AnswerError> {
        resolve_one(self, id, Answer::Retry, by, reason).await
    }

    #[deprecated(since = "0.5.0", note = "use `operator::Action::replace`")]
    #[cfg(feature = "internals")]
    pub async fn replace(&self, id: MessageId, payload: &str, by: &str, reason: &str) -> Result<(), AnswerError> {
        self.replace_contents(id, NewContents { payload: Some(payload), ..NewContents::default() }, by, reason).await
    }

    #[deprecated(since = "0.5.0", note = "use `operator::Action::replace`")]
    #[cfg(feature = "internals")]
    pub async fn replace_contents(
        &self,
        id: MessageId,
        contents: NewContents<'_>,
        by: &str,
        reason: &str,
    ) -> Result<(), AnswerError> {
        contents.check()?;
        resolve_one(self, id, Answer::ReplaceContents(contents), by, Some(reason)).await
    }

    #[deprecated(since = "0.5.0", note = "use `operator::Action::skip`")]
    pub async fn skip(&self, id: MessageId, by: &str, reason: &str) -> Result<(), AnswerError> {
        resolve_one(self, id, Answer::Skip, by, Some(reason)).await
    }

    #[deprecated(since = "0.5.0", note = "use `operator::Plan`")]
    #[cfg(feature = "internals")]
    pub async fn answer(
        &self,
        deaths: &[Death],
        answer: Answer<'_>,
        by: &str,
        reason: Option<&str>,
    ) -> Result<Vec<MessageId>, StoreError> {
        resolution::resolve(self, deaths, Status::Dead, answer, by, reason).await
    }

    #[deprecated(since = "0.5.0", note = "use `operator::Action::dry_run`")]
    pub async fn death(&self, id: MessageId, answer: Answer<'_>) -> Result<Death, AnswerError> {
        Ok(resolution::resolvable(self, id, answer).await?.0)
    }

    #[deprecated(since = "0.5.0", note = "use `operator::view`")]
    pub async fn replaced(&self, id: MessageId) -> Result<Vec<(i64, String)>, StoreError> {
        let replaced = resolution::replaced_contents(self, id).await?;
        Ok(replaced.into_iter().filter_map(|replaced| Some((replaced.audit_id, replaced.payload?))).collect())
    }

    #[deprecated(since = "0.5.0", note = "use `gates` or `gate_groups`")]
    pub async fn census(&self, limit: usize) -> Result<Vec<CountedGate>, StoreError> {
        census(self, limit).await
    }
}

#[doc(hidden)]
impl DispatcherConfig {
    #[must_use]
    #[deprecated(since = "0.5.0", note = "`Dispatcher::new` applies the limits of its destinations")]
    pub fn checks_for_handlers(&self) -> Vec<Check> {
        self.checks_without_window()
    }
}

/// These treat every destination as a broker.
#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "run a `Dispatcher`")]
impl Store {
    pub async fn claim(&self, request: &ClaimRequest) -> Result<Claim, StoreError> {
        self.session().claim(request).await
    }

    pub async fn finalize(&self, verdicts: &[Finalize]) -> Result<Vec<Finalized>, StoreError> {
        self.session().finalize(verdicts).await
    }

    pub async fn release(&self, untried: &[Release]) -> Result<Vec<Finalized>, StoreError> {
        self.session().release(untried).await
    }

    pub async fn reap(&self, max_attempts: u32, limit: u32) -> Result<Vec<MessageId>, StoreError> {
        recovery::reap(self, &TypeSet::default(), max_attempts, limit).await
    }

    pub async fn give_back(&self, owners: &[String], lease: Duration) -> Result<Vec<MessageId>, StoreError> {
        recovery::release_lost(self, owners, lease).await
    }
}

#[doc(hidden)]
#[deprecated(since = "0.5.0", note = "run a `Dispatcher`")]
impl Session {
    pub async fn claim(&mut self, request: &ClaimRequest) -> Result<Claim, StoreError> {
        Ok(claims::claim(self, request, &ClaimOptions::default()).await?.0)
    }

    pub async fn extend(&mut self, request: &ClaimRequest, lanes: &[Extension]) -> Result<Vec<Message>, StoreError> {
        claims::extend(self, request, &request.owner, lanes, &ClaimOptions::default()).await
    }

    pub async fn finalize(&mut self, verdicts: &[Finalize]) -> Result<Vec<Finalized>, StoreError> {
        let settlement = |Finalize { id, lease_version, verdict, ends_lane, insists }| Settlement {
            id,
            lease_version,
            verdict: Some(verdict),
            ends_lane,
            is_forced: insists,
            ..Settlement::default()
        };
        results::finalize(self, &verdicts.iter().cloned().map(settlement).collect::<Vec<_>>()).await
    }

    pub async fn release(&mut self, untried: &[Release]) -> Result<Vec<Finalized>, StoreError> {
        let settlement = |&Release { id, lease_version, is_first_try }| Settlement {
            id,
            lease_version,
            is_first_try,
            ..Settlement::default()
        };
        results::release(self, &untried.iter().map(settlement).collect::<Vec<_>>()).await
    }
}

/// A verdict on one claimed message.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(since = "0.5.0", note = "run a `Dispatcher`")]
pub struct Finalize {
    /// The message.
    pub id: MessageId,
    /// The lease version of its claim.
    pub lease_version: i64,
    /// What to write.
    pub verdict: Verdict,
    /// Its successor was not claimed with it, and becomes due once this one is done.
    pub ends_lane: bool,
    /// Write it even if that successor is locked. Otherwise the result is [`Finalized::Busy`].
    pub insists: bool,
}

impl Finalize {
    /// For the last message of a lane.
    #[must_use]
    pub const fn new(message: &Message, verdict: Verdict) -> Self {
        Self { id: message.id, lease_version: message.lease_version, verdict, ends_lane: true, insists: false }
    }
}

/// A claimed message that was not tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[deprecated(since = "0.5.0", note = "run a `Dispatcher`")]
pub struct Release {
    /// The message.
    pub id: MessageId,
    /// The lease version of its claim.
    pub lease_version: i64,
    /// This was its first claim.
    pub is_first_try: bool,
}

impl Release {
    /// Releases this message.
    #[must_use]
    pub const fn new(message: &Message) -> Self {
        Self { id: message.id, lease_version: message.lease_version, is_first_try: message.first_tried.is_none() }
    }
}
