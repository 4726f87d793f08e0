//! A request whose events share transactions, and what follows a failure in one.
//!
//! A failure belongs to one event, the *culprit*. The others spend no attempt, and reach no `on_error`.
//!
//! | in a group | the events before the culprit | the culprit |
//! |---|---|---|
//! | a function fails or panics | run again | then runs alone, and only that result counts |
//! | a function times out | are released | has timed out |
//! | a function loses the transaction | are released | becomes a gate |
//! | the commit fails | each runs again alone | |
//! | the connection is lost | are released | has met an outage |
//!
//! Nothing runs again once half of the request's time has passed. A released event is marked as tried, so it is alone in
//! its next request. That has a new lease, which a commit in doubt needs: under this lease, its record would
//! contradict a failed rerun (P10).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sqlx::{Connection as _, PgConnection};
use tokio::time::{Instant, timeout_at};
use tracing::Instrument as _;

use super::connection::CallConnection;
use super::error::HandlerError;
use super::plan::{Plan, Step};
use super::shared_set::{Mode, SharedSet};
use super::transaction::{Deadline, OVERTIME, ensure_ended};
use super::{Event, Handler, IN_PROCESS_SHARING, TimeLimits, report};
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::telemetry::metrics::{self, Fallback};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// A group starts no further function after this, so that it holds its locks for well under a `deadlock_timeout`.
const MAX_GROUP_TIME: Duration = Duration::from_millis(250);

static FALLBACKS: LogRateLimiter = LogRateLimiter::new();

/// The set of each function that may share a transaction, by aggregate type and event type.
pub(crate) type SharedSets = BTreeMap<&'static str, BTreeMap<&'static str, Arc<SharedSet>>>;

/// One request in progress.
struct SharingRequest<'a, F> {
    handler: &'a Handler<F>,
    messages: &'a [Message],
    plan: Plan<'a>,
    limits: TimeLimits,
    /// No function runs again after this, and no group calls a further one.
    rerun_by: Instant,
    /// The event whose step is running.
    current: usize,
    /// Failed groups, each with the place of its culprit. If that succeeds alone, sharing was the cause.
    culprits: Vec<(usize, GroupStart<'a>)>,
}

#[derive(Clone, Copy)]
struct GroupStart<'a> {
    set: &'a SharedSet,
    at: Instant,
    mode: Mode,
}

/// How a group has failed.
enum Setback {
    /// A statement of our own has failed, before the first function or after the last.
    Transaction(HandlerError),
    Function {
        culprit: usize,
        error: HandlerError,
    },
}

impl GroupStart<'_> {
    fn give_way(self) {
        self.set.give_way(self.at, self.mode, Instant::now());
    }
}

impl<F> Handler<F> {
    pub(crate) fn sharing_transactions(self, shared_sets: SharedSets) -> Self {
        let destination = if shared_sets.is_empty() { self.destination } else { IN_PROCESS_SHARING.clone() };
        Self { shared_sets, destination, ..self }
    }

    /// `None` unless the message has the key of its first revision, which is the only one that a group can record.
    fn shared_set(&self, message: &Message) -> Option<&Arc<SharedSet>> {
        let set = self.shared_sets.get(message.aggregate_type.as_str())?.get(message.event_type.as_str())?;
        (message.revision == 0 && message.key_id.is_none()).then_some(set)
    }

    /// Whether two of these messages could share a transaction.
    pub(super) fn may_share(&self, messages: &[Message]) -> bool {
        messages.iter().filter_map(|message| self.shared_set(message)).nth(1).is_some()
    }

    /// Returns a result for each message.
    pub(super) async fn handle_sharing(&self, messages: &[Message], limits: TimeLimits) -> Vec<Outcome> {
        let plan = Plan::new(messages.iter().map(|message| (message.aggregate_id.as_str(), self.shared_set(message))));
        let rerun_by = limits.end_by - self.publish_timeout / 2;
        let mut request =
            SharingRequest { handler: self, messages, plan, limits, rerun_by, current: 0, culprits: Vec::new() };

        // The dispatcher's timeout would fail every message, also those that have committed.
        if timeout_at(limits.end_by + OVERTIME, request.run()).await.is_err() {
            request.plan.fail_if_unfinished(request.current, self.timed_out());
        }
        request.plan.into_outcomes()
    }
}

impl<'a, F> SharingRequest<'a, F> {
    async fn run(&mut self) {
        while let Some(step) = self.plan.next() {
            let is_rerun = self.plan.has_reruns();
            let start_by = if is_rerun { self.rerun_by } else { self.limits.start_by };
            if self.plan.has_started() && Instant::now() >= start_by {
                return;
            }

            self.current = step.first();
            let limits = TimeLimits { start_by, is_rerun, ..self.limits };
            let continues = match step {
                Step::Alone(place) => self.apply_alone(place, limits).await,
                Step::Group(set, places) => Box::pin(self.apply_group(set, &places, limits)).await,
            };
            if !continues {
                return;
            }
        }
    }

    /// Returns whether the request may continue.
    async fn apply_alone(&mut self, place: usize, limits: TimeLimits) -> bool {
        let (handler, message) = (self.handler, &self.messages[place..=place]);
        let connect_by = limits.end_by.min(Instant::now() + handler.connection_wait());
        let connect = || handler.check_out(connect_by);

        let mut applied = Vec::new();
        match handler.apply_on_one_connection(message, &handler.function, limits, connect, &mut applied).await {
            // It has not had its whole time.
            Err(Outcome::TimedOut { .. }) if limits.is_rerun => false,
            Err(failure) => {
                self.plan.set_outcome(place, failure);
                Box::pin(handler.note_if_without_function(&message[0], limits.end_by + OVERTIME)).await;
                false
            }
            Ok(()) => {
                self.plan.set_outcome(place, applied.remove(0));
                if let Some((_, group)) = self.culprits.iter().find(|(culprit, _)| *culprit == place) {
                    group.give_way();
                }
                true
            }
        }
    }

    /// Returns whether the request may continue.
    async fn apply_group(&mut self, set: &'a SharedSet, places: &[usize], limits: TimeLimits) -> bool {
        let takes_turns = set.mode(Instant::now()) == Mode::OneAtATime;
        let turn = if takes_turns { timeout_at(self.limits.start_by, set.turn.lock()).await.ok() } else { None };

        let start = match (set.mode(Instant::now()), &turn) {
            (Mode::Concurrent, _) => GroupStart { set, at: Instant::now(), mode: Mode::Concurrent },
            (Mode::OneAtATime, Some(_)) => GroupStart { set, at: Instant::now(), mode: Mode::OneAtATime },
            (Mode::OneAtATime | Mode::Paused, _) => {
                metrics::group_falls_back(Fallback::Paused);
                self.plan.separate(places);
                return true;
            }
        };

        let mut checkout = match self.handler.check_out(Instant::now() + self.handler.connection_wait()).await {
            Ok(checkout) => checkout,
            Err(failure) => {
                self.plan.set_outcome(places[0], failure);
                return false;
            }
        };

        match self.run_group(&mut checkout.connection, set, places, limits).await {
            Ok(()) => {
                checkout.is_reusable = true;
                true
            }
            Err(setback) => self.recover(setback, checkout, start, places, limits).await,
        }
    }

    async fn run_group(
        &mut self,
        connection: &mut PgConnection,
        set: &SharedSet,
        places: &[usize],
        limits: TimeLimits,
    ) -> Result<(), Setback> {
        let (handler, messages) = (self.handler, self.messages);
        let deadline = Some(Deadline { at: limits.end_by, store: &handler.store });

        let begun = connection.begin().await.map_err(HandlerError::of_own_step("BEGIN failed"));
        let mut tx = begun.map_err(Setback::Transaction)?;
        let keys: Vec<_> = places.iter().map(|place| (messages[*place].id, &*messages[*place].aggregate_id)).collect();
        let mut group = handler.groups.record(&mut tx, &handler.source, &keys).await.map_err(Setback::Transaction)?;

        let members: Vec<_> = group.members().into_iter().map(|index| places[index]).collect();
        if members.len() < places.len() {
            metrics::group_falls_back(Fallback::Unusual);
            self.plan.separate(places.iter().filter(|place| !members.contains(place)));
        }

        // Its time begins here, or a wait for the pool would leave a busy service only single events.
        let start_by = self.rerun_by.min(Instant::now() + MAX_GROUP_TIME);
        let mut called = 0;
        while called < members.len() && (called == 0 || Instant::now() < start_by) {
            let (place, message) = (members[called], &messages[members[called]]);
            self.current = place;
            self.plan.set_outcome(place, Outcome::RolledBack);

            let event = Event::new(message, &handler.source);
            let event = event.map_err(|error| Setback::Function { culprit: place, error })?;
            let span = report::span(message, &event);
            let result = group.call_next(&mut tx, event, &handler.function, deadline).instrument(span).await;
            result.map_err(|error| Setback::Function { culprit: place, error })?;
            called += 1;
        }

        let subtransactions = group.commit(tx).await.map_err(Setback::Transaction)?;
        ensure_ended(connection).map_err(Setback::Transaction)?;

        self.plan.set_applied(&members[..called]);
        if called > 0 {
            set.committed(called, subtransactions);
            metrics::group_commits(called);
        }
        Ok(())
    }

    /// Applies the table in this module's header. Returns whether the request may continue.
    async fn recover(
        &mut self,
        setback: Setback,
        mut checkout: CallConnection,
        start: GroupStart<'a>,
        places: &[usize],
        limits: TimeLimits,
    ) -> bool {
        match setback {
            Setback::Function { culprit, error } if error.is_transaction_ended() => {
                metrics::group_falls_back(Fallback::TransactionEnded);
                self.report(culprit, &error);
                self.plan.set_outcome(culprit, error.into_outcome(false));
                false
            }
            Setback::Function { culprit, error } if error.is_timed_out() => {
                metrics::group_falls_back(Fallback::Timeout);
                if !limits.is_rerun {
                    self.report(culprit, &error);
                    self.plan.set_outcome(culprit, self.handler.timed_out());
                }
                false
            }
            Setback::Function { culprit, error } => {
                let is_conflict = error.is_lock_conflict();
                metrics::group_falls_back(if is_conflict { Fallback::Lock } else { Fallback::Error });
                if !checkout.roll_back().await {
                    self.report(culprit, &error);
                    self.plan.set_outcome(culprit, error.into_outcome(true));
                    return false;
                }

                if is_conflict {
                    start.give_way();
                }
                self.culprits.push((culprit, start));
                self.plan.separate([&culprit]);
                true
            }
            Setback::Transaction(error) => {
                metrics::group_falls_back(Fallback::Transaction);
                repeated!(
                    FALLBACKS,
                    warn,
                    error = error.public_text(),
                    "a shared transaction has failed; each of its events gets a transaction of its own"
                );

                start.give_way();
                self.plan.separate(places);
                // Without the connection, nobody knows whether the functions that have run are committed.
                checkout.roll_back().await || !self.plan.has_reruns()
            }
        }
    }

    fn report(&self, place: usize, error: &HandlerError) {
        let (message, source) = (&self.messages[place], &self.handler.source);
        let span = Event::new(message, source).ok().map(|event| report::span(message, &event));
        let _entered = span.as_ref().map(tracing::Span::enter);
        report::error(error, self.handler.error_hook.as_ref(), message, source);
    }
}
