//! Compares each response of a handler with the record of `outbox_apply` (P10): in an inbox, and for
//! the aggregate types for which an outbox requires that record.
//!
//! This happens before the lane continues, so the rest of the dispatcher sees one outcome and treats
//! a missing record like any other failure. One task reads the records of all waiting requests in
//! one statement.
//!
//! | response | record | with `--require-apply` | without |
//! |---|---|---|---|
//! | success | none | a failure, after a wait for a late commit | not read here; the sampler finds it |
//! | the handler's own failure | written by this request | a gate | noted, and retried as usual |
//! | none, or a gateway's error | any | retried; `outbox_apply` returns false | the same |
//!
//! A missing record is retried, because its cause can go away. A failure with a record is a gate,
//! because its retry would look like a success. A gateway's error contradicts no record, or every
//! deployment that cuts a connection after a commit would need an operator.
//!
//! The finalizer would be too late for this comparison: a sign-in page would count as a success for the
//! circuit breaker, and get every message of a lane.

use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::finalizer::statements::Settlement;
use super::tasks::DATABASE_BACKOFF;
use crate::inbox;
use crate::inbox::effects::{COMMIT_GRACE, Effect, Response};
use crate::message::{Message, MessageId};
use crate::model::outcome::{Outcome, Trouble};
use crate::model::publish_error::Origin;
use crate::store::{Session, Store, StoreError};
use crate::telemetry::health::{Obstacle, Pulse};
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

const NOT_APPLIED: &str = "NotApplied: the handler reported success, but did not commit outbox_apply: check the \
                           URL, and that the handler calls it for every event type and commits";
const REFUSED: &str = "RefusedButRecorded: the handler committed outbox_apply and then failed: make it roll back";
/// Retries share one key, so the record cannot tell two running requests apart.
const REFUSED_RETRY: &str = "RefusedButRecorded: outbox_apply was committed during a retry that failed: unless an \
                             earlier request applied it, make the handler roll back";

/// Most responses of one statement.
const MAX_BATCH: usize = 500;
/// How soon a dispatcher notices `--require-apply`. Until then, the database enforces it alone.
const MODE_MAX_AGE: Duration = Duration::from_secs(1);
/// The wait for a late commit starts with this, and doubles.
const FIRST_POLL: Duration = Duration::from_millis(2);
/// Without a response for this long, the connection returns to the pool.
const IDLE_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum RecordMode {
    Unknown,
    /// An outbox that requires no record.
    Outbox {
        read_at: Instant,
    },
    Optional {
        read_at: Instant,
    },
    Required,
}

#[derive(Debug)]
struct RecordQuery {
    response: (MessageId, i64, Response),
    reply: oneshot::Sender<Option<Effect>>,
}

/// The handle through which requests reach the [`RecordReader`].
#[derive(Clone, Debug)]
pub(super) struct Records {
    questions: mpsc::Sender<RecordQuery>,
    mode: watch::Receiver<RecordMode>,
}

/// The task that reads the records.
#[derive(Debug)]
pub(super) struct RecordReader {
    questions: mpsc::Receiver<RecordQuery>,
    mode: watch::Sender<RecordMode>,
}

pub(super) fn open() -> (Records, RecordReader) {
    let (asking, questions) = mpsc::channel(MAX_BATCH);
    let (mode, watching) = watch::channel(RecordMode::Unknown);
    (Records { questions: asking, mode: watching }, RecordReader { questions, mode })
}

impl Records {
    /// Whether this outcome has to go through [`settle`](Self::settle).
    pub(super) fn can_change(&self, outcome: &Outcome, is_retry: bool) -> bool {
        classify(outcome).is_some_and(|response| match *self.mode.borrow() {
            // If a type has become required since, the database turns a success without a record into a retry.
            RecordMode::Outbox { read_at } => {
                (is_retry || response != Response::Success) && read_at.elapsed() >= MODE_MAX_AGE
            }
            RecordMode::Optional { read_at } => response != Response::Success || read_at.elapsed() >= MODE_MAX_AGE,
            RecordMode::Unknown | RecordMode::Required => true,
        })
    }

    /// The outcome that response and record give together. Waits while the database is down.
    pub(super) async fn settle(&self, message: &Message, outcome: Outcome) -> Outcome {
        let Some(response) = classify(&outcome) else { return outcome };
        let ask = |response| self.ask((message.id, message.lease_version, response));

        let deadline = Instant::now() + COMMIT_GRACE;
        let mut effect = ask(response).await;
        let mut pause = FIRST_POLL;
        let lacks_record = |effect| {
            response == Response::Success
                && self.is_required()
                && matches!(effect, Some(Effect::Waiting | Effect::Unapplied))
        };
        while (effect.is_none() || lacks_record(effect)) && Instant::now() < deadline {
            sleep(pause.min(deadline - Instant::now())).await;
            effect = ask(response).await;
            pause *= 2;
        }

        if lacks_record(effect) && lacks_record(ask(Response::Unrecorded).await) {
            metrics::contradiction("unapplied");
            return Outcome::Backoff { error: NOT_APPLIED.into() };
        }

        if effect == Some(Effect::Refused) && (self.is_required() || !outcome.is_published()) {
            metrics::contradiction("refused");
            let cause = if message.first_tried.is_some() { REFUSED_RETRY } else { REFUSED };
            return refused(outcome, cause, self.is_required());
        }

        outcome
    }

    /// The results that may be written again after a crash of the database. In an inbox, the crash
    /// can have undone the handler's commit too. A message without a record is delivered again.
    pub(super) async fn replayable(&self, results: Vec<Settlement>) -> Vec<Settlement> {
        let asked = results.iter().map(|it| self.ask((it.id, it.lease_version, Response::Success)));
        let effects = join_all(asked).await;
        let has_record = |effect: &Option<Effect>| matches!(effect, Some(Effect::Applied | Effect::Refused));
        results.into_iter().zip(effects).filter(|(_, effect)| has_record(effect)).map(|(result, _)| result).collect()
    }

    fn is_required(&self) -> bool {
        matches!(*self.mode.borrow(), RecordMode::Required)
    }

    /// `None` while a refused request may yet commit.
    async fn ask(&self, response: (MessageId, i64, Response)) -> Option<Effect> {
        let (reply, effect) = oneshot::channel();
        self.questions.send(RecordQuery { response, reply }).await.ok()?;
        effect.await.ok()?
    }
}

impl RecordReader {
    /// Runs until every handle is dropped.
    pub(super) async fn run(mut self, store: Store, pulse: Pulse) {
        let mut session = store.session();
        let failed = LogRateLimiter::default();
        let mut batch = Vec::new();

        loop {
            let received = timeout(IDLE_AFTER, self.questions.recv_many(&mut batch, MAX_BATCH)).await;
            if received.is_err() {
                session.rest();
                self.questions.recv_many(&mut batch, MAX_BATCH).await;
            }
            if batch.is_empty() {
                return;
            }

            let responses: Vec<_> = batch.iter().map(|question| question.response).collect();
            let mut failures = 0;
            let effects = loop {
                let read = pulse.during(self.read(&store, &mut session, &responses)).await;
                pulse.report(read.as_ref().err().map(Obstacle::from));
                match read {
                    Ok(effects) => break effects,
                    Err(error) => repeated!(failed, warn, %error, "the records could not be read; retrying"),
                }
                failures += 1;
                sleep(DATABASE_BACKOFF.full_jitter(failures)).await;
            };

            for (question, effect) in batch.drain(..).zip(effects) {
                // A request that was aborted no longer waits.
                let _ = question.reply.send(effect);
            }
        }
    }

    async fn read(
        &self,
        store: &Store,
        session: &mut Session,
        responses: &[(MessageId, i64, Response)],
    ) -> Result<Vec<Option<Effect>>, StoreError> {
        let mode = *self.mode.borrow();

        if matches!(mode, RecordMode::Unknown | RecordMode::Outbox { .. }) && !inbox::expects_records(store).await? {
            // There are no records, so every response stands.
            self.mode.send_replace(RecordMode::Outbox { read_at: Instant::now() });
            return Ok(vec![Some(Effect::Applied); responses.len()]);
        }

        if matches!(mode, RecordMode::Required) && responses.iter().all(|(.., response)| *response == Response::Success)
        {
            let ids: Vec<_> = responses.iter().map(|(id, ..)| *id).collect();
            if inbox::confirmed(session, &ids).await?.len() == ids.len() {
                return Ok(vec![Some(Effect::Applied); ids.len()]);
            }
        }

        let (is_required, effects) = inbox::compare(session, responses).await?;
        self.mode.send_replace(if is_required {
            RecordMode::Required
        } else {
            RecordMode::Optional { read_at: Instant::now() }
        });
        Ok(effects)
    }
}

/// `None` if the record is known, or if the response may have been lost, so that a record would
/// contradict nothing.
fn classify(outcome: &Outcome) -> Option<Response> {
    match (outcome, outcome.origin()) {
        (
            Outcome::Applied
            | Outcome::Unclassified { .. }
            | Outcome::Untried
            | Outcome::Withheld
            | Outcome::RolledBack,
            _,
        ) => None,
        (Outcome::Published { .. }, _) => Some(Response::Success),
        (Outcome::TimedOut { .. }, _) | (_, Origin::GatewayTimeout) => Some(Response::Timeout),
        (_, Origin::Deferral | Origin::InvalidPayload) => Some(Response::Refusal),
        (Outcome::Defer { .. } | Outcome::Unavailable { trouble: Trouble::Throttled, .. }, _) => {
            Some(Response::Conflict)
        }
        (Outcome::Permanent { .. }, _) | (_, Origin::Handler | Origin::SecondStep | Origin::Pause) => {
            Some(Response::Refusal)
        }
        _ => None,
    }
}

/// Names the mistake. A retry would get false from `outbox_apply`, so only an operator can decide.
fn refused(mut outcome: Outcome, cause: &str, is_gate: bool) -> Outcome {
    let error = match outcome.error_mut() {
        Some(error) => {
            *error = error.with_text(format!("{cause}; {error}"));
            error.clone()
        }
        None => cause.into(),
    };
    if is_gate { Outcome::Permanent { error } } else { outcome }
}
