//! The statements of each feature as methods of [`Store`], for their tests.

use std::time::Duration;

use super::{
    Access, Contents, DriftFixes, Failing, FoundOfAKind, History, HistoryPart, InTrouble, Inversions, Listener,
    NewSource, Original, Parked, PastSample, Purged, Receipt, Recovered, RouteConflict, Row, Sample, SourceError,
    Stats, Swept, Verification, Verified,
};
use super::{Answered, AuditFilter, Death, Gate, GateOrder, Hold, Position, Replaced, Session};
use crate::message::MessageId;
use crate::model::check::Check;
use crate::store::{GateFilter, Head, HoldError, HoldKind, Overtaken, Store, StoreError};
use crate::without_inbox::{self, Assignment, LateMessage, Refusal, Resolution};
use crate::{dispatcher, inbox, inspect, operator, registry, schema};

/// Makes a method of each line, which calls the function of the same name in that module.
macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty = $($module:ident)::+;)*) => {
        #[doc(hidden)]
        impl Store {$(
            pub async fn $name(&self, $($argument: $type),*) -> $result {
                $($module)::+::$name(self, $($argument),*).await
            }
        )*}
    };
}

forward! {
    gates(filter: &GateFilter, order: GateOrder, limit: u32) -> Result<Vec<Gate>, StoreError> = inspect::gates;
    deaths(filter: &GateFilter) -> Result<Vec<Death>, StoreError> = inspect::gates;
    history(aggregate_id: &str, part: HistoryPart) -> Result<History, StoreError> = inspect::history;
    access() -> Result<Access, StoreError> = inspect::lookup;
    unordered(key: &str, limit: u32) -> Result<Vec<Row>, StoreError> = inspect::lookup;
    head(aggregate_id: &str) -> Result<Option<Head>, StoreError> = inspect::show;
    show(id: MessageId) -> Result<Option<Row>, StoreError> = inspect::show;
    rows(ids: &[MessageId]) -> Result<Vec<Row>, StoreError> = inspect::show;
    original(id: MessageId) -> Result<Option<Original>, StoreError> = inspect::show;
    contents(id: MessageId) -> Result<Option<Contents>, StoreError> = inspect::show;
    verify(listed: usize, patience: Duration, progress: impl FnMut(u64, u64))
        -> Result<Verified, StoreError> = inspect::verify;
    verification(listed: usize, patience: Duration, progress: impl FnMut(u64, u64))
        -> Result<Verification, StoreError> = inspect::verify;
    unapplied(listed: usize) -> Result<Option<FoundOfAKind>, StoreError> = inspect::verify;
    recover(by: &str, reason: Option<&str>) -> Result<Recovered, StoreError> = operator::recover;
    park(from: Option<Position>, limit: u32, due_for: Duration)
        -> Result<Parked, StoreError> = dispatcher::tasks::parking;
    sweep(after: &str, limit: u32) -> Result<Swept, StoreError> = dispatcher::tasks::parking;
    purge(from: Option<Position>, limit: u32, done_for: Duration)
        -> Result<Purged, StoreError> = dispatcher::tasks::purge;
    purge_turn(lasts: Duration) -> Result<bool, StoreError> = dispatcher::tasks::purge;
    inversions(tried: &[MessageId], from: Option<MessageId>, limit: u32)
        -> Result<Inversions, StoreError> = dispatcher::tasks::inversions;
    listen() -> Result<Listener, StoreError> = dispatcher::tasks::listener;
    troubles() -> Result<Vec<InTrouble>, StoreError> = registry;
    route_conflicts() -> Result<Vec<RouteConflict>, StoreError> = registry::lease;
    find_received(source: Option<&str>, producer_id: &str) -> Result<Vec<Receipt>, StoreError> = inbox;
    arrivals(sent: &[Row], sources: &[String]) -> Result<Vec<Receipt>, StoreError> = inspect::lookup;
    is_inbox() -> Result<bool, StoreError> = inbox;
    requires_apply() -> Result<bool, StoreError> = inbox::effects;
    check_retention() -> Check = inspect::check;
    migrate_consumer() -> Result<(), sqlx::Error> = schema;
    stats() -> Result<Stats, StoreError> = inspect::stats;
    sample_history() -> Result<Vec<PastSample>, StoreError> = inspect::sample;
    audit(filter: AuditFilter<'_>, limit: u32) -> Result<Vec<Answered>, StoreError> = inspect::audit;
    broken_adoptions() -> Result<Vec<String>, StoreError> = inspect::check;
    fix_drift() -> Result<DriftFixes, StoreError> = schema::drift::fix;
    overtaken(deaths: &[Death]) -> Result<Vec<Overtaken>, StoreError> = operator::resolution;
    replaced_contents(id: MessageId) -> Result<Vec<Replaced>, StoreError> = operator::resolution;
    hold(kind: HoldKind, name: &str, by: &str, reason: &str) -> Result<(), HoldError> = operator::hold;
    unhold(kind: HoldKind, name: &str, by: &str, reason: Option<&str>)
        -> Result<Option<MessageId>, HoldError> = operator::hold;
    holds(after: Option<(HoldKind, &str)>, limit: u32) -> Result<Vec<Hold>, StoreError> = operator::hold;
    set_source(new: NewSource<'_>, by: &str, reason: &str) -> Result<String, SourceError> = schema::source;
    check_identity(configured: Option<&str>) -> Check = schema::source;
    consumer_drift() -> Result<Vec<Check>, StoreError> = without_inbox::marks;
    late_messages(after: Option<i64>, limit: u32) -> Result<Vec<LateMessage>, StoreError> = without_inbox::marks;
    resolve_late(entries: &[i64], resolution: Resolution, by: &str, reason: &str)
        -> Result<Result<(), Refusal>, StoreError> = without_inbox::marks;
    late_checks() -> Vec<Check> = without_inbox::marks;
    assign_marks(consumer: &str, assignment: Assignment<'_>, by: &str, reason: &str)
        -> Result<(), StoreError> = without_inbox::marks;
}

#[doc(hidden)]
impl Store {
    #[must_use]
    pub fn new_session(&self) -> Session {
        self.session()
    }

    pub async fn grant_roles(&self, prefix: &super::RolePrefix) -> Result<Vec<String>, super::RolesError> {
        schema::install_roles(self, prefix).await
    }

    pub async fn may_write(&self) -> Result<bool, StoreError> {
        self.is_writable().await
    }

    pub async fn oldest_waiting(&self, limit: u32) -> Result<Vec<Row>, StoreError> {
        Ok(inspect::lookup::oldest_waiting(self, limit).await?.into_iter().map(|it| it.row).collect())
    }

    pub async fn failing(&self) -> Result<Vec<Failing>, StoreError> {
        inspect::stats::failing(self, None).await
    }

    pub async fn sample(&self, interval: Duration) -> Result<Sample, StoreError> {
        inspect::sample::sample(self, interval, 0).await
    }
}

#[doc(hidden)]
impl Session {
    pub async fn sleep(&mut self) -> Result<bool, StoreError> {
        dispatcher::tasks::listener::request_notification(self).await
    }
}
