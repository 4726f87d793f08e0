//! Read-only checks of whether a dispatcher can run on this database.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use humantime::format_duration;
use tokio::time::{Instant, timeout_at};

use super::guard_waits::guard_waits;
use super::surroundings;
use crate::config::dispatcher::{ConfigError, MIN_CONNECTIONS};
use crate::inbox::effects::Contradictions;
use crate::model::check::{ADOPTION, CHECK_TIMEOUT, Check, READ_ONLY, State};
use crate::registry::shared_inbox;
use crate::schema::adopt::Installed;
use crate::schema::drift::{INDEXES, REVIEW};
use crate::schema::{self, POSTGRES_VERSIONS, SchemaError};
use crate::store::error::{Unchecked, query_by};
use crate::store::url::target;
use crate::store::{Store, StoreError, failed};
use crate::{inbox, registry, without_inbox};

pub(crate) mod budget;
mod probes;
pub(crate) mod risks;
mod roles;
mod statements;
pub(crate) mod work;

const CONNECTION: &str = "connection";
const VERSION: &str = "database version";
const TLS: &str = "TLS";
const WRITABLE: &str = "writable";
const ISOLATION: &str = "isolation level";
const PLANNER: &str = "planner settings";
const POOL: &str = "pool size";
const CLOCK: &str = "clock skew";
const SCHEMA: &str = "schema version";
const PRIVILEGES: &str = "privileges";
const RETENTION: &str = "retention";
const ROUTES: &str = "routes";
const GUARD: &str = "order guard";
const APPLYING: &str = "outbox_apply";
const GAPS: &str = "gaps";
const DISCARDS: &str = "discards";
const UNHANDLED: &str = "unhandled events";

/// How far apart clocks may be before somebody reading logs is misled.
const CLOCKS_APART: TimeDelta = TimeDelta::seconds(1);

/// Checks server, connections, clock, schema, privileges, indexes and statements. Read-only,
/// with a 15 s timeout.
///
/// Do not start a dispatcher if a check reports a problem. Schema drift that does not prevent
/// dispatching is a warning.
pub(crate) async fn checks(store: &Store) -> Vec<Check> {
    let deadline = Instant::now() + CHECK_TIMEOUT;
    let mut checks = match check_session(store, deadline).await {
        Ok(checks) => checks,
        Err(problem) => return vec![Check::problem(CONNECTION, &problem)],
    };
    checks.push(check_pool(store, deadline).await);
    checks.push(check_clock(store, deadline).await);
    let (schema, version) = check_version(store, deadline).await;
    checks.push(schema);
    if let Some(version) = version {
        checks.push(check_privileges(store, deadline).await);
        check_objects(store, deadline, version, &mut checks).await;
        checks.extend(without_inbox::late_checks_until(store, deadline).await);
        checks.extend(check_applying(store, deadline).await);
    } else {
        let later = |name| Check::new(name, State::Unknown, "fix the schema version first, then check again");
        checks.extend([PRIVILEGES, INDEXES].map(later));
    }
    checks
}

/// Only where records are expected. A failed query is left to the other checks.
async fn check_applying(store: &Store, deadline: Instant) -> Option<Check> {
    let read = async {
        inbox::expects_records(store).await.ok().filter(|are_expected| *are_expected)?;
        let types = inbox::required_types(store).await.ok()?.join(", ");
        let (is_required, found) =
            (inbox::requires_apply(store).await.ok()?, inbox::contradictions(store, 0, false).await.ok()?);
        let warning = |finding: &str| Check::new(APPLYING, State::Warning, finding);
        Some(match found.total() {
            0 if found.unverified => warning(Contradictions::UNVERIFIED),
            0 if !types.is_empty() => Check::ok(APPLYING, format!("required for the aggregate types {types}")),
            0 if is_required => Check::ok(APPLYING, "required: a message is done only with its record"),
            0 => Check::ok(APPLYING, "optional: a handler's mistake is only reported; see `migrate --require-apply`"),
            total => warning(&format!("response and record disagree for {total} of the messages: see `outbox status`")),
        })
    };
    timeout_at(deadline, read).await.ok()?
}

/// Adds drift, other roles, adoptions, risks and statements, as far as the `checks` so far allow.
async fn check_objects(store: &Store, deadline: Instant, version: i64, checks: &mut Vec<Check>) {
    let is_ok = |name| checks.iter().any(|check| check.name == name && check.state == State::Ok);
    let (is_writable, may_dispatch) = (is_ok(WRITABLE), is_ok(PRIVILEGES));

    if version == schema::known_version() {
        checks.extend(schema::check_drift(store, deadline).await);
    } else {
        let finding = format!("schema version {version} was not checked for drift: that needs the newer program");
        checks.push(Check::new(REVIEW, State::Warning, finding));
    }

    checks.extend(roles::check_other_roles(store, deadline).await);
    #[cfg(feature = "config-file")]
    checks.extend(timeout_at(deadline, schema::role_prefix::check(store)).await.unwrap_or_default());
    checks.extend(check_adoptions(store, deadline).await);
    checks.extend(risks::check_ids_until(store, deadline, 0).await);
    checks.extend(risks::check_causes(store, deadline).await);
    checks.extend(risks::check_wal(store, deadline).await);
    checks.extend(check_guard_waits(store, deadline).await);
    checks.extend(check_gaps(store, deadline).await);
    checks.extend(check_discards(store, deadline).await);
    checks.extend(check_unhandled(store, deadline).await);

    // Producers and handlers may not read the leases.
    let shared = timeout_at(deadline, registry::shared_inbox(store)).await.ok().and_then(Result::ok);
    checks.extend(shared.into_iter().flatten().map(shared_inbox::as_check));

    if is_writable {
        checks.extend(statements::check_statements(store, deadline, may_dispatch).await);
    }
}

/// Only a warning, since a receiver must start to read on. A role that may not read them gets no finding.
async fn check_gaps(store: &Store, deadline: Instant) -> Option<Check> {
    let gaps = timeout_at(deadline, inbox::gaps::gaps(store)).await.ok()?.ok()?;
    let finding = format!("records may have left {} unread: see `outbox status`", gaps.first()?.source);
    Some(Check::new(GAPS, State::Warning, finding))
}

/// A role that may not read them gets no finding.
async fn check_discards(store: &Store, deadline: Instant) -> Option<Check> {
    let discards = timeout_at(deadline, inbox::discards::discards(store)).await.ok()?.ok()?;
    inbox::discards::warning(&discards).map(|finding| Check::new(DISCARDS, State::Warning, finding))
}

/// A role that may not read them gets no finding.
async fn check_unhandled(store: &Store, deadline: Instant) -> Option<Check> {
    let unhandled = timeout_at(deadline, inbox::external::unhandled(store)).await.ok()?.ok()?;
    inbox::external::warning(&unhandled).map(|finding| Check::new(UNHANDLED, State::Warning, finding))
}

/// The ten longest. Never worse than a warning: a dispatcher must start, to export the metrics.
/// A role that may not read the guards gets no finding.
async fn check_guard_waits(store: &Store, deadline: Instant) -> Vec<Check> {
    let waits = timeout_at(deadline, guard_waits(store)).await.ok().and_then(Result::ok).unwrap_or_default();
    waits.iter().take(10).map(|wait| Check::new(GUARD, State::Warning, wait.to_string())).collect()
}

async fn check_session(store: &Store, deadline: Instant) -> Result<Vec<Check>, String> {
    let query = sqlx::query_file!("src/inspect/sql/check_session.sql").fetch_one(store.executor());
    let found = query_by(deadline, query).await.map_err(|failed| failed.finding)?;

    let (oldest, newest) = (POSTGRES_VERSIONS.start(), POSTGRES_VERSIONS.end());
    let version = format!("PostgreSQL {}", found.version);
    let options = store.pool.connect_options();

    let mut checks = vec![
        Check::ok(CONNECTION, target(&options)),
        if found.major < *oldest {
            Check::problem(VERSION, &format!("{version} is too old: use version {oldest} or later"))
        } else if found.major > *newest {
            let finding = format!("{version} is untested: this program is tested on versions {oldest} to {newest}");
            Check::new(VERSION, State::Warning, finding)
        } else {
            Check::ok(VERSION, version)
        },
        if found.is_read_only {
            Check::problem(WRITABLE, READ_ONLY)
        } else {
            Check::ok(WRITABLE, "the server accepts writes")
        },
        if found.isolation == "read committed" {
            Check::ok(ISOLATION, found.isolation)
        } else {
            let finding = format!(
                "transactions are {}, but claims must see the latest commits: set \
                 default_transaction_isolation to 'read committed' on these connections",
                found.isolation
            );
            Check::problem(ISOLATION, &finding)
        },
        if found.has_planner_settings {
            Check::ok(PLANNER, "set as required")
        } else {
            let finding = "a claim may scan the whole table or trigger JIT compilation: set plan_cache_mode = \
                           force_generic_plan, enable_seqscan = off and jit = off on these \
                           connections, and avoid poolers that reset session settings";
            Check::new(PLANNER, State::Warning, finding)
        },
    ];

    checks.extend(store.tls_weaknesses().await.into_iter().map(|finding| Check::new(TLS, State::Warning, finding)));
    Ok(checks)
}

/// Publishing takes no connection, so what counts is not how many requests are in flight.
async fn check_pool(store: &Store, deadline: Instant) -> Check {
    let most = store.pool.options().get_max_connections();
    if most < MIN_CONNECTIONS {
        return Check::problem(POOL, &ConfigError::Connections(most));
    }
    let query = sqlx::query_file!("src/inspect/sql/check_connections.sql").fetch_one(store.executor());
    let left = match query_by(deadline, query).await {
        Ok(found) => found.left,
        Err(failed) => return failed.of(POOL),
    };
    let more = i64::from(most.saturating_sub(store.pool.size()));
    if left < more {
        let finding = format!(
            "PostgreSQL lets this role open {} more connections, and the pool may open {more} \
             more: reduce the pool size (minimum 3), or raise the connection limit of the \
             server, the database or the role",
            left.max(0)
        );
        return Check::new(POOL, State::Warning, finding);
    }
    Check::ok(POOL, format!("{most} connections: one for claims, one for results, the rest for maintenance"))
}

async fn check_clock(store: &Store, deadline: Instant) -> Check {
    // the shortest of three: what a new connection or a busy server adds says nothing of the clocks
    let mut best: Option<(TimeDelta, TimeDelta)> = None;
    for _ in 0..3 {
        let (sent, started) = (host_clock(), Instant::now());
        let query = sqlx::query_file_scalar!("src/inspect/sql/check_clock.sql").fetch_one(store.executor());
        let there = match query_by(deadline, query).await {
            Ok(there) => there,
            Err(failed) => return failed.of(CLOCK),
        };
        let within = TimeDelta::from_std(started.elapsed() / 2).unwrap_or(TimeDelta::MAX);
        let within = within.max(TimeDelta::milliseconds(1));
        if best.is_none_or(|(_, least)| within < least) {
            best = Some((sent + within - there, within));
        }
    }
    let (ahead, within) = best.unwrap_or_default();
    skew(ahead, within)
}

/// Also returns the version, if this program can use it.
async fn check_version(store: &Store, deadline: Instant) -> (Check, Option<i64>) {
    let usable = async {
        schema::check(store.executor()).await?;
        schema::installed(store.executor()).await?.map(|schema| schema.version).ok_or(SchemaError::Unmigrated)
    };
    let problem = match timeout_at(deadline, usable).await {
        Ok(Ok(version)) => {
            return (Check::ok(SCHEMA, format!("{version}{}", place(store, deadline).await)), Some(version));
        }
        Ok(Err(SchemaError::Unmigrated)) => {
            let surroundings = timeout_at(deadline, surroundings::surroundings(store)).await.ok().and_then(Result::ok);
            let missing = surroundings.and_then(|surroundings| surroundings.missing());
            Check::problem(SCHEMA, &missing.unwrap_or_else(|| SchemaError::Unmigrated.to_string()))
        }
        Ok(Err(SchemaError::Query(sqlx::Error::Configuration(cause)))) => Check::problem(SCHEMA, &cause.to_string()),
        // on a schema of which nobody knows that it fits nothing is started, so this is a problem as well
        Ok(Err(SchemaError::Query(error))) => Check::problem(SCHEMA, &Unchecked::new(&error).finding),
        Ok(Err(error)) => Check::problem(SCHEMA, &error),
        Err(_) => Check::problem(SCHEMA, &Unchecked::late().finding),
    };
    (problem, None)
}

/// Where the schema is, as the end of a finding.
async fn place(store: &Store, deadline: Instant) -> String {
    let surroundings = timeout_at(deadline, surroundings::surroundings(store)).await.ok().and_then(Result::ok);
    let schema = surroundings.and_then(|surroundings| surroundings.schema);
    schema.map_or_default(|schema| format!(", in schema {schema}"))
}

async fn check_privileges(store: &Store, deadline: Instant) -> Check {
    let query = sqlx::query_file!("src/inspect/sql/check_privileges.sql").fetch_one(store.executor());
    match query_by(deadline, query).await {
        Err(failed) => failed.of(PRIVILEGES),
        Ok(found) if found.may_select && found.may_update => {
            Check::ok(PRIVILEGES, "the role has all privileges that a dispatcher needs")
        }
        Ok(found) => {
            let finding = format!(
                "role {} may not dispatch: grant it the dispatcher role, which `outbox migrate --roles` \
                 creates and updates",
                found.role
            );
            Check::problem(PRIVILEGES, &finding)
        }
    }
}

/// Checks the `DELETE` privileges needed for [retention](crate::DispatcherConfig::retention).
/// Read-only, with a 15 s timeout.
pub(crate) async fn check_retention(store: &Store) -> Check {
    let query = sqlx::query_file!("src/inspect/sql/check_privileges.sql").fetch_one(store.executor());
    match query_by(Instant::now() + CHECK_TIMEOUT, query).await {
        Err(failed) => failed.of(RETENTION),
        Ok(found) if found.may_purge => Check::ok(RETENTION, "DELETE on outbox, outbox_guard and outbox_replaced"),
        Ok(found) => {
            let finding = format!(
                "role {} may not purge: grant it the housekeeper role of `outbox migrate --roles`, or \
                 disable retention",
                found.role
            );
            Check::problem(RETENTION, &finding)
        }
    }
}

/// Checks for waiting messages of other aggregate types, which a dispatcher with only these
/// routes would never send. Read-only, with a 15 s timeout.
pub(crate) async fn check_routes(store: &Store, aggregate_types: &[String]) -> Check {
    let query =
        sqlx::query_file_scalar!("src/inspect/sql/check_routes.sql", aggregate_types).fetch_all(store.executor());
    let unrouted = match query_by(Instant::now() + CHECK_TIMEOUT, query).await {
        Ok(unrouted) => unrouted,
        Err(failed) => return failed.of(ROUTES),
    };
    let Some(first) = unrouted.first() else {
        return Check::ok(ROUTES, "every waiting message has a route");
    };
    let names: Vec<_> = unrouted.iter().map(|name| format!("`{name}`")).collect();
    let finding = format!(
        "waiting messages have no route for their aggregate type ({}): add one with --route \
         '{first}=URL', or skip them",
        names.join(", ")
    );
    Check::new(ROUTES, State::Warning, finding)
}

/// What both clocks say is distinguished from what the network adds: `ahead` is known to within `within`.
fn skew(ahead: TimeDelta, within: TimeDelta) -> Check {
    let apart = ahead.abs();
    let shown =
        |time: TimeDelta| format_duration(Duration::from_millis(time.num_milliseconds().unsigned_abs())).to_string();
    let least = apart - within;
    if least < CLOCKS_APART {
        return Check::ok(CLOCK, format!("{} apart, accurate to {}", shown(apart), shown(within)));
    }
    let side = if ahead > TimeDelta::zero() { "ahead of" } else { "behind" };
    let finding = format!(
        "this machine's clock is {} {side} the database's, so log timestamps will be misleading: \
         synchronize both with NTP",
        shown(apart)
    );
    Check::new(CLOCK, State::Warning, finding)
}

#[expect(clippy::disallowed_methods, reason = "what is compared here are the clocks themselves")]
fn host_clock() -> DateTime<Utc> {
    Utc::now()
}

/// The cause and remedy of each broken adoption.
pub(crate) async fn broken_adoptions(store: &Store) -> Result<Vec<String>, StoreError> {
    let all = Installed::all(store.executor()).await.map_err(failed("check adopted tables"))?;
    Ok(all.into_iter().filter_map(|adoption| adoption.fault).collect())
}

/// Never worse than a warning: a dispatcher must start, to send the rest and to export the gauge.
async fn check_adoptions(store: &Store, deadline: Instant) -> Vec<Check> {
    let check = |adoption: Installed| match adoption.fault {
        Some(fault) => Check::new(ADOPTION, State::Warning, fault),
        None => Check::ok(ADOPTION, format!("new rows of {} are forwarded", adoption.table)),
    };
    match query_by(deadline, Installed::all(store.executor())).await {
        Ok(all) => all.into_iter().map(check).collect(),
        Err(failed) => vec![Check::new(ADOPTION, State::Warning, failed.finding)],
    }
}

impl Store {
    /// Checks server, connections, clock, schema, privileges, indexes and statements. Read-only,
    /// with a 15 s timeout.
    ///
    /// Do not start a dispatcher if a check reports a problem. Schema drift that does not prevent
    /// dispatching is a warning.
    pub async fn checks(&self) -> Vec<Check> {
        checks(self).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_are_apart_by_what_the_network_cannot_explain() {
        let found = |ahead, within| {
            let check = skew(TimeDelta::milliseconds(ahead), TimeDelta::milliseconds(within));
            format!("{}: {}", check.state, check.finding)
        };
        let lines = [
            found(-12, 3),
            found(999, 0),
            found(1_900, 1_000),
            found(-1_000, 0),
            found(301_000, 2_000),
            found(300_000, 0),
            found(-300_000, 0),
        ];
        insta::assert_snapshot!(lines.join("\n"), @r"
            ok: 12ms apart, accurate to 3ms
            ok: 999ms apart, accurate to 0s
            ok: 1s 900ms apart, accurate to 1s
            warning: this machine's clock is 1s behind the database's, so log timestamps will be misleading: synchronize both with NTP
            warning: this machine's clock is 5m 1s ahead of the database's, so log timestamps will be misleading: synchronize both with NTP
            warning: this machine's clock is 5m ahead of the database's, so log timestamps will be misleading: synchronize both with NTP
            warning: this machine's clock is 5m behind the database's, so log timestamps will be misleading: synchronize both with NTP
            ");
    }
}
