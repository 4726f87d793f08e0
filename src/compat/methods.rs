//! Released methods that are hidden from the documentation, since only the program and the tests of its
//! statements need them. Each forwards to the function of its feature.
#![allow(clippy::missing_errors_doc, reason = "documented where they lead")]

use std::collections::BTreeMap;
use std::time::Duration;

use crate::message::MessageId;
use crate::model::check::{Check, Repairs};
use crate::store::{
    Access, Answered, AuditFilter, Contents, Death, Failing, FoundOfAKind, Gate, GateFilter, GateGroup, GateOrder,
    Head, History, HistoryPart, Hold, HoldError, HoldKind, InTrouble, Inversions, Left, Listener, Marks, NewSource,
    Original, Overtaken, Parked, PastSample, Position, Purged, Receipt, Recovered, Replaced, Resent, RouteConflict,
    Row, Sample, Session, SourceError, Stats, Store, StoreError, Surroundings, Swept, Verification, Verified,
    WaitsForRoute,
};
use crate::without_inbox::{self, Assignment, AuditRecord, LateMessage, Refusal, Resolution};
use crate::{dispatcher, inbox, inspect, operator, registry, resend, schema};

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
    check_work(wants_to_dispatch: bool) -> Option<Vec<Check>> = inspect::check::work;
    gates(filter: &GateFilter, order: GateOrder, limit: u32) -> Result<Vec<Gate>, StoreError> = inspect::gates;
    gate_groups(filter: &GateFilter) -> Result<Vec<GateGroup>, StoreError> = inspect::gates;
    deaths(filter: &GateFilter) -> Result<Vec<Death>, StoreError> = inspect::gates;
    history(aggregate_id: &str, part: HistoryPart) -> Result<History, StoreError> = inspect::history;
    access() -> Result<Access, StoreError> = inspect::lookup;
    unordered(key: &str, limit: u32) -> Result<Vec<Row>, StoreError> = inspect::lookup;
    traceparent(id: MessageId) -> Result<Option<String>, StoreError> = inspect::lookup;
    head(aggregate_id: &str) -> Result<Option<Head>, StoreError> = inspect::show;
    show(id: MessageId) -> Result<Option<Row>, StoreError> = inspect::show;
    rows(ids: &[MessageId]) -> Result<Vec<Row>, StoreError> = inspect::show;
    original(id: MessageId) -> Result<Option<Original>, StoreError> = inspect::show;
    contents(id: MessageId) -> Result<Option<Contents>, StoreError> = inspect::show;
    surroundings() -> Result<Surroundings, StoreError> = inspect::surroundings;
    verify(listed: usize, patience: Duration, progress: impl FnMut(u64, u64))
        -> Result<Verified, StoreError> = inspect::verify;
    verification(listed: usize, patience: Duration, progress: impl FnMut(u64, u64))
        -> Result<Verification, StoreError> = inspect::verify;
    unapplied(listed: usize) -> Result<Option<FoundOfAKind>, StoreError> = inspect::verify;
    recover(by: &str, reason: Option<&str>) -> Result<Recovered, StoreError> = operator::recover;
    resent(ids: &[MessageId]) -> Result<Vec<Resent>, StoreError> = resend::records;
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
    waiting_for_route(aggregate_types: &[String]) -> Result<Vec<WaitsForRoute>, StoreError> = registry;
    is_unrouted(aggregate_type: &str) -> Result<bool, StoreError> = registry;
    known(kind: HoldKind, name: &str) -> Result<Vec<String>, StoreError> = registry;
    route_conflicts() -> Result<Vec<RouteConflict>, StoreError> = registry::lease;
    running_dispatchers() -> Result<usize, StoreError> = registry::lease;
    receipts(ids: &[MessageId]) -> Result<BTreeMap<MessageId, Receipt>, StoreError> = inbox;
    find_received(source: Option<&str>, producer_id: &str) -> Result<Vec<Receipt>, StoreError> = inbox;
    arrivals(sent: &[Row], sources: &[String]) -> Result<Vec<Receipt>, StoreError> = inspect::lookup;
    stats() -> Result<Stats, StoreError> = inspect::stats;
    left() -> Result<Left, StoreError> = inspect::stats;
    sample_history() -> Result<Vec<PastSample>, StoreError> = inspect::sample;
    audit(filter: AuditFilter<'_>, limit: u32) -> Result<Vec<Answered>, StoreError> = inspect::audit;
    broken_adoptions() -> Result<Vec<String>, StoreError> = inspect::check;
    repair() -> Result<Repairs, StoreError> = schema::drift::repair;
    overtaken(deaths: &[Death]) -> Result<Vec<Overtaken>, StoreError> = operator::resolution;
    replaced_contents(id: MessageId) -> Result<Vec<Replaced>, StoreError> = operator::resolution;
    can_skip(row: &Row) -> Result<bool, StoreError> = operator::resolution;
    hold(kind: HoldKind, name: &str, by: &str, reason: &str) -> Result<(), HoldError> = operator::hold;
    unhold(kind: HoldKind, name: &str, by: &str, reason: Option<&str>)
        -> Result<Option<MessageId>, HoldError> = operator::hold;
    has_messages(kind: HoldKind, name: &str) -> Result<bool, StoreError> = operator::hold;
    holds(after: Option<(HoldKind, &str)>, limit: u32) -> Result<Vec<Hold>, StoreError> = operator::hold;
    holds_from(first: Option<(HoldKind, &str)>, limit: u32, max_waiting: i64)
        -> Result<Vec<Hold>, StoreError> = operator::hold;
    set_source(new: NewSource<'_>, by: &str, reason: &str) -> Result<String, SourceError> = schema::source;
    check_identity(configured: Option<&str>) -> Check = schema::source;
    has_consumer_schema() -> Result<bool, StoreError> = without_inbox::marks;
    marks() -> Result<Marks, StoreError> = without_inbox::marks;
    consumer_drift() -> Result<Vec<Check>, StoreError> = without_inbox::marks;
    late_messages(after: Option<i64>, limit: u32) -> Result<Vec<LateMessage>, StoreError> = without_inbox::marks;
    resolve_late(entries: &[i64], resolution: Resolution, by: &str, reason: &str)
        -> Result<Result<(), Refusal>, StoreError> = without_inbox::marks;
    late_checks() -> Vec<Check> = without_inbox::marks;
    assign_marks(consumer: &str, assignment: Assignment<'_>, by: &str, reason: &str)
        -> Result<(), StoreError> = without_inbox::marks;
    consumer_retention() -> Result<Duration, StoreError> = without_inbox::marks;
    set_consumer_retention(retention: Duration, by: &str, reason: &str)
        -> Result<(), StoreError> = without_inbox::marks;
    consumer_audit(before: Option<i64>, limit: u32) -> Result<Vec<AuditRecord>, StoreError> = without_inbox::marks;
}

#[doc(hidden)]
impl Store {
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
