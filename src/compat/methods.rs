//! The released methods of `Store` and `Session`. Each forwards to the function of its feature.
#![allow(clippy::missing_errors_doc, reason = "hidden methods are documented where they lead")]

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::config::DispatcherConfig;
use crate::consumer::{self, Assignment, AuditRecord, LateMessage, Refusal, Resolution};
use crate::message::MessageId;
use crate::model::check::{Check, Repairs};
use crate::schema::{self, MigrateError, Migrated, RolePrefix, RolesError, SchemaError};
use crate::store::Session;
use crate::store::{
    Access, Answered, AuditFilter, Contents, CountedGate, Death, Failing, FoundOfAKind, Gate, GateFilter, GateGroup,
    GateOrder, Head, History, HistoryPart, Hold, HoldError, HoldKind, InTrouble, Inversions, Left, Listener, Marks,
    NewSource, Original, Overtaken, Parked, PastSample, Position, Purged, Receipt, Recovered, Replaced, Resend, Resent,
    RouteConflict, Row, Sample, SourceError, Stats, Store, StoreError, Surroundings, Swept, Verification, Verified,
    WaitsForRoute,
};
use crate::{dispatcher, inbox, inspect, operator, resend, routes};

impl Store {
    /// Whether a message of this inbox is done only with its record; see
    /// [`require_apply`](Self::require_apply).
    ///
    /// # Errors
    /// The statement failed.
    pub async fn requires_apply(&self) -> Result<bool, StoreError> {
        inbox::effects::requires_apply(self).await
    }

    /// Up to 100 resends: unfinished ones first, then the newest.
    ///
    /// # Errors
    /// A statement failed.
    pub async fn resends(&self) -> Result<Vec<Resend>, StoreError> {
        resend::records::resends(self).await
    }

    /// Whether this installation is an inbox.
    ///
    /// # Errors
    /// The statement failed.
    pub async fn is_inbox(&self) -> Result<bool, StoreError> {
        inbox::is_inbox(self).await
    }

    /// Checks server, connections, clock, schema, privileges, indexes and statements. Read-only,
    /// with a 15 s timeout.
    ///
    /// Do not start a dispatcher if a check reports a problem. Schema drift that does not prevent
    /// dispatching is a warning.
    pub async fn checks(&self) -> Vec<Check> {
        inspect::check::checks(self).await
    }

    /// Checks the `DELETE` privileges needed for [retention](crate::DispatcherConfig::retention).
    /// Read-only, with a 15 s timeout.
    pub async fn check_retention(&self) -> Check {
        inspect::check::check_retention(self).await
    }

    /// Checks for waiting messages of other aggregate types, which a dispatcher with only these
    /// routes would never send. Read-only, with a 15 s timeout.
    pub async fn check_routes(&self, aggregate_types: &[String]) -> Check {
        inspect::check::check_routes(self, aggregate_types).await
    }

    /// The name of this outbox, 12 characters by default.
    ///
    /// SQS and consumers use it to tell the messages of two outboxes apart. It is stored in the
    /// database, so it survives failovers, restores and `pg_upgrade`. A copy of the database needs
    /// its own: run `outbox source --renew`.
    ///
    /// # Errors
    /// The statement failed.
    pub async fn source(&self) -> Result<String, StoreError> {
        schema::source::source(self).await
    }

    /// Applies pending migrations; see [`migrate::run`](crate::migrate::run). Creates the configured schema if it is
    /// missing.
    ///
    /// # Errors
    /// As [`migrate::run`](crate::migrate::run), or a migration is pending and the connection goes through a pooler in
    /// transaction mode.
    pub async fn migrate(&self) -> Result<Migrated, MigrateError> {
        schema::install::migrate(self).await
    }

    /// Installs only a consumer's tables and functions; see [`migrate::create_consumer`](crate::migrate::create_consumer). Creates
    /// the configured schema if it is missing.
    ///
    /// # Errors
    /// As [`migrate::create_consumer`](crate::migrate::create_consumer).
    pub async fn migrate_consumer(&self) -> Result<(), sqlx::Error> {
        schema::install::migrate_consumer(self).await
    }

    /// Serializes plain `INSERT`s per aggregate; see [`migrate::guard_inserts`](crate::migrate::guard_inserts).
    ///
    /// # Errors
    /// As [`migrate::guard_inserts`](crate::migrate::guard_inserts).
    pub async fn guard_inserts(&self) -> Result<(), sqlx::Error> {
        schema::install::install_guard(self).await
    }

    /// Creates the roles and grants their privileges; see [`migrate::grant_roles`](crate::migrate::grant_roles).
    ///
    /// # Errors
    /// As [`migrate::grant_roles`](crate::migrate::grant_roles).
    pub async fn grant_roles(&self, prefix: &RolePrefix) -> Result<Vec<String>, RolesError> {
        schema::install::install_roles(self, prefix).await
    }

    /// Checks that the schema version is compatible; see [`migrate::check`](crate::migrate::check).
    ///
    /// # Errors
    /// As [`migrate::check`](crate::migrate::check).
    pub async fn check_schema(&self) -> Result<(), SchemaError> {
        schema::install::check_schema(self).await
    }

    /// Like [`migrate`](Self::migrate), but installs an inbox. Give it a schema of its own with
    /// [`Login::in_schema`](crate::store::Login::in_schema).
    ///
    /// # Errors
    /// As [`migrate`](Self::migrate), or the schema has an outbox that is in use.
    pub async fn migrate_inbox(&self) -> Result<Migrated, MigrateError> {
        schema::install::migrate_inbox(self).await
    }

    /// Sets whether a message of this inbox is done only once its handler has committed
    /// `outbox_apply`. The setting is stored, and running dispatchers obey it immediately.
    ///
    /// # Errors
    /// This is not a migrated inbox, the role does not own it, or the database failed.
    pub async fn require_apply(&self, is_required: bool) -> Result<(), MigrateError> {
        schema::install::require_apply(self, is_required).await
    }
}

#[doc(hidden)]
impl Store {
    pub async fn census(&self, limit: usize) -> Result<Vec<CountedGate>, StoreError> {
        super::census::census(self, limit).await
    }

    pub async fn check_work(&self, wants_to_dispatch: bool) -> Option<Vec<Check>> {
        inspect::check::work::check_work(self, wants_to_dispatch).await
    }

    pub async fn gates(&self, filter: &GateFilter, order: GateOrder, limit: u32) -> Result<Vec<Gate>, StoreError> {
        inspect::gates::gates(self, filter, order, limit).await
    }

    pub async fn gate_groups(&self, filter: &GateFilter) -> Result<Vec<GateGroup>, StoreError> {
        inspect::gates::gate_groups(self, filter).await
    }

    pub async fn deaths(&self, filter: &GateFilter) -> Result<Vec<Death>, StoreError> {
        inspect::gates::deaths(self, filter).await
    }

    pub async fn history(&self, aggregate_id: &str, part: HistoryPart) -> Result<History, StoreError> {
        inspect::history::history(self, aggregate_id, part).await
    }

    pub async fn access(&self) -> Result<Access, StoreError> {
        inspect::lookup::access(self).await
    }

    pub async fn oldest_waiting(&self, limit: u32) -> Result<Vec<Row>, StoreError> {
        Ok(inspect::lookup::oldest_waiting(self, limit).await?.into_iter().map(|it| it.row).collect())
    }

    pub async fn unordered(&self, key: &str, limit: u32) -> Result<Vec<Row>, StoreError> {
        inspect::lookup::unordered(self, key, limit).await
    }

    pub async fn traceparent(&self, id: MessageId) -> Result<Option<String>, StoreError> {
        inspect::lookup::traceparent(self, id).await
    }

    pub async fn head(&self, aggregate_id: &str) -> Result<Option<Head>, StoreError> {
        inspect::show::head(self, aggregate_id).await
    }

    pub async fn show(&self, id: MessageId) -> Result<Option<Row>, StoreError> {
        inspect::show::show(self, id).await
    }

    pub async fn rows(&self, ids: &[MessageId]) -> Result<Vec<Row>, StoreError> {
        inspect::show::rows(self, ids).await
    }

    pub async fn original(&self, id: MessageId) -> Result<Option<Original>, StoreError> {
        inspect::show::original(self, id).await
    }

    pub async fn contents(&self, id: MessageId) -> Result<Option<Contents>, StoreError> {
        inspect::show::contents(self, id).await
    }

    pub async fn surroundings(&self) -> Result<Surroundings, StoreError> {
        inspect::surroundings::surroundings(self).await
    }

    pub async fn verify(
        &self,
        listed: usize,
        patience: Duration,
        progress: impl FnMut(u64, u64),
    ) -> Result<Verified, StoreError> {
        inspect::verify::verify(self, listed, patience, progress).await
    }

    pub async fn verification(
        &self,
        listed: usize,
        patience: Duration,
        progress: impl FnMut(u64, u64),
    ) -> Result<Verification, StoreError> {
        inspect::verify::verification(self, listed, patience, progress).await
    }

    pub async fn unapplied(&self, listed: usize) -> Result<Option<FoundOfAKind>, StoreError> {
        inspect::verify::unapplied(self, listed).await
    }

    pub async fn recover(&self, by: &str, reason: Option<&str>) -> Result<Recovered, StoreError> {
        operator::recover::recover(self, by, reason).await
    }

    pub async fn resent(&self, ids: &[MessageId]) -> Result<Vec<Resent>, StoreError> {
        resend::records::resent(self, ids).await
    }

    pub async fn park(&self, from: Option<Position>, limit: u32, due_for: Duration) -> Result<Parked, StoreError> {
        dispatcher::tasks::parking::park(self, from, limit, due_for).await
    }

    pub async fn sweep(&self, after: &str, limit: u32) -> Result<Swept, StoreError> {
        dispatcher::tasks::parking::sweep(self, after, limit).await
    }

    pub async fn purge(&self, from: Option<Position>, limit: u32, done_for: Duration) -> Result<Purged, StoreError> {
        dispatcher::tasks::purge::purge(self, from, limit, done_for).await
    }

    pub async fn purge_turn(&self, lasts: Duration) -> Result<bool, StoreError> {
        dispatcher::tasks::purge::purge_turn(self, lasts).await
    }

    pub async fn inversions(
        &self,
        tried: &[MessageId],
        from: Option<MessageId>,
        limit: u32,
    ) -> Result<Inversions, StoreError> {
        dispatcher::tasks::inversions::inversions(self, tried, from, limit).await
    }

    pub async fn listen(&self) -> Result<Listener, StoreError> {
        dispatcher::tasks::listener::listen(self).await
    }

    pub async fn troubles(&self) -> Result<Vec<InTrouble>, StoreError> {
        routes::troubles(self).await
    }

    pub async fn waiting_for_route(&self, aggregate_types: &[String]) -> Result<Vec<WaitsForRoute>, StoreError> {
        routes::waiting_for_route(self, aggregate_types).await
    }

    pub async fn is_unrouted(&self, aggregate_type: &str) -> Result<bool, StoreError> {
        routes::is_unrouted(self, aggregate_type).await
    }

    pub async fn known(&self, kind: HoldKind, name: &str) -> Result<Vec<String>, StoreError> {
        routes::known(self, kind, name).await
    }

    pub async fn route_conflicts(&self) -> Result<Vec<RouteConflict>, StoreError> {
        routes::lease::route_conflicts(self).await
    }

    pub async fn running_dispatchers(&self) -> Result<usize, StoreError> {
        routes::lease::running_dispatchers(self).await
    }

    pub async fn receipts(&self, ids: &[MessageId]) -> Result<BTreeMap<MessageId, Receipt>, StoreError> {
        inbox::receipts(self, ids).await
    }

    pub async fn find_received(&self, source: Option<&str>, producer_id: &str) -> Result<Vec<Receipt>, StoreError> {
        inbox::find_received(self, source, producer_id).await
    }

    pub async fn arrivals(&self, sent: &[Row], sources: &[String]) -> Result<Vec<Receipt>, StoreError> {
        inspect::lookup::arrivals(self, sent, sources).await
    }

    pub async fn stats(&self) -> Result<Stats, StoreError> {
        inspect::stats::stats(self).await
    }

    pub async fn left(&self) -> Result<Left, StoreError> {
        inspect::stats::left(self).await
    }

    pub async fn failing(&self) -> Result<Vec<Failing>, StoreError> {
        inspect::stats::failing(self, None).await
    }

    pub async fn sample_history(&self) -> Result<Vec<PastSample>, StoreError> {
        inspect::sample::sample_history(self).await
    }

    pub async fn sample(&self, interval: Duration) -> Result<Sample, StoreError> {
        inspect::sample::sample(self, interval, 0).await
    }

    pub async fn audit(&self, filter: AuditFilter<'_>, limit: u32) -> Result<Vec<Answered>, StoreError> {
        inspect::audit::audit(self, filter, limit).await
    }

    pub async fn broken_adoptions(&self) -> Result<Vec<String>, StoreError> {
        inspect::check::broken_adoptions(self).await
    }

    pub async fn repair(&self) -> Result<Repairs, StoreError> {
        schema::drift::repair::repair(self).await
    }

    pub async fn overtaken(&self, deaths: &[Death]) -> Result<Vec<Overtaken>, StoreError> {
        operator::resolution::overtaken(self, deaths).await
    }

    pub async fn replaced_contents(&self, id: MessageId) -> Result<Vec<Replaced>, StoreError> {
        operator::resolution::replaced_contents(self, id).await
    }

    pub async fn can_skip(&self, row: &Row) -> Result<bool, StoreError> {
        operator::resolution::can_skip(self, row).await
    }

    pub async fn hold(&self, kind: HoldKind, name: &str, by: &str, reason: &str) -> Result<(), HoldError> {
        operator::hold::hold(self, kind, name, by, reason).await
    }

    pub async fn unhold(
        &self,
        kind: HoldKind,
        name: &str,
        by: &str,
        reason: Option<&str>,
    ) -> Result<Option<MessageId>, HoldError> {
        operator::hold::unhold(self, kind, name, by, reason).await
    }

    pub async fn has_messages(&self, kind: HoldKind, name: &str) -> Result<bool, StoreError> {
        operator::hold::has_messages(self, kind, name).await
    }

    pub async fn holds(&self, after: Option<(HoldKind, &str)>, limit: u32) -> Result<Vec<Hold>, StoreError> {
        operator::hold::holds(self, after, limit).await
    }

    pub async fn holds_from(
        &self,
        first: Option<(HoldKind, &str)>,
        limit: u32,
        max_waiting: i64,
    ) -> Result<Vec<Hold>, StoreError> {
        operator::hold::holds_from(self, first, limit, max_waiting).await
    }

    pub async fn set_source(&self, new: NewSource<'_>, by: &str, reason: &str) -> Result<String, SourceError> {
        schema::source::set_source(self, new, by, reason).await
    }

    pub async fn check_identity(&self, configured: Option<&str>) -> Check {
        schema::source::check_identity(self, configured).await
    }

    pub async fn has_consumer_schema(&self) -> Result<bool, StoreError> {
        consumer::marks::has_consumer_schema(self).await
    }

    pub async fn marks(&self) -> Result<Marks, StoreError> {
        consumer::marks::marks(self).await
    }

    pub async fn consumer_drift(&self) -> Result<Vec<Check>, StoreError> {
        consumer::marks::consumer_drift(self).await
    }

    pub async fn late_messages(&self, after: Option<i64>, limit: u32) -> Result<Vec<LateMessage>, StoreError> {
        consumer::marks::late_messages(self, after, limit).await
    }

    pub async fn resolve_late(
        &self,
        entries: &[i64],
        resolution: Resolution,
        by: &str,
        reason: &str,
    ) -> Result<Result<(), Refusal>, StoreError> {
        consumer::marks::resolve_late(self, entries, resolution, by, reason).await
    }

    pub async fn late_checks(&self) -> Vec<Check> {
        consumer::marks::late_checks(self).await
    }

    pub async fn assign_marks(
        &self,
        consumer: &str,
        assignment: Assignment<'_>,
        by: &str,
        reason: &str,
    ) -> Result<(), StoreError> {
        consumer::marks::assign_marks(self, consumer, assignment, by, reason).await
    }

    pub async fn consumer_retention(&self) -> Result<Duration, StoreError> {
        consumer::marks::consumer_retention(self).await
    }

    pub async fn set_consumer_retention(&self, retention: Duration, by: &str, reason: &str) -> Result<(), StoreError> {
        consumer::marks::set_consumer_retention(self, retention, by, reason).await
    }

    pub async fn consumer_audit(&self, before: Option<i64>, limit: u32) -> Result<Vec<AuditRecord>, StoreError> {
        consumer::marks::consumer_audit(self, before, limit).await
    }
}

#[doc(hidden)]
impl DispatcherConfig {
    #[must_use]
    pub fn checks_for_handlers(&self) -> Vec<Check> {
        self.checks_without_window()
    }
}

#[doc(hidden)]
impl Session {
    pub async fn sleep(&mut self) -> Result<bool, StoreError> {
        dispatcher::tasks::listener::sleep(self).await
    }
}
