//! Reads a database's schema and reports how it differs from `schema.sql`.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection};
use tokio::time::Instant;

use self::compare::{Catalog, Drift, Severity, Table};
use self::object::Object;
use super::history::RESTORE_SOURCE;
use crate::model::check::{Check, DRIFT, State};
use crate::store::Store;
use crate::store::error::query_by;
use crate::without_inbox;

mod compare;
pub(crate) mod fix;
pub(crate) mod object;

/// Fixes the settings that change how PostgreSQL prints and reads DDL, and limits lock waits.
pub(super) const SETTINGS: &str = "SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; \
    SET LOCAL IntervalStyle = 'postgres'; SET LOCAL quote_all_identifiers = off; \
    SET LOCAL standard_conforming_strings = on; SET LOCAL lock_timeout = '2s'; \
    SET LOCAL client_min_messages = error";

/// The result of a comparison.
pub(super) struct Compared {
    pub(super) drift: Vec<Drift>,
    /// Whether this role could also read the required rows and the sequence positions.
    is_complete: bool,
}

pub(crate) async fn check_drift(store: &Store, deadline: Instant) -> Vec<Check> {
    let Compared { drift, is_complete } = match query_by(deadline, Box::pin(drift(store))).await {
        Ok(compared) => compared,
        Err(failed) => {
            return [INDEXES, DRIFT].map(|name| Check::new(name, State::Unknown, &failed.finding)).into();
        }
    };

    let check = |drift: &Drift| match drift.severity {
        Severity::Review => Check::new(REVIEW, State::Warning, drift.to_string()),
        Severity::Broken => Check::new(DRIFT, State::Warning, drift.to_string()),
        Severity::Fatal => Check::problem(DRIFT, drift),
        Severity::Index => Check::problem(INDEXES, drift),
    };
    let mut checks: Vec<_> = drift.iter().map(check).collect();
    match tokio::time::timeout_at(deadline, without_inbox::consumer_drift(store)).await {
        Ok(Ok(found)) => checks.extend(found),
        Ok(Err(error)) => checks.push(Check::new(DRIFT, State::Unknown, error.to_string())),
        Err(_) => checks.push(Check::new(DRIFT, State::Unknown, "the comparison timed out: check again")),
    }

    if checks.iter().all(|check| check.name != INDEXES) {
        let indexes = object::expected().iter().filter(|it| it.is_dispatch_index()).count();
        checks.insert(0, Check::ok(INDEXES, format!("{indexes} present and valid")));
    }
    if checks.iter().all(|check| check.name != DRIFT) {
        let partly = "none in the catalog; check as the owner to include sequence positions and required rows";
        checks.push(Check::ok(DRIFT, if is_complete { "none" } else { partly }));
    }
    checks
}

async fn drift(store: &Store) -> Result<Compared, sqlx::Error> {
    let expected = object::expected();
    let titles: Vec<_> = expected.iter().map(|it| it.title.to_owned()).collect();
    let relations: Vec<_> = expected.iter().filter(|it| it.is_relation()).map(|it| it.name.to_owned()).collect();
    let mut tx = store.begin().await?;
    tx.execute(SETTINGS).await?;
    let objects = sqlx::query_file!("src/schema/sql/check_catalog.sql", &relations);
    let objects = objects.fetch_all(store.within(&mut tx)).await?;
    let tables = sqlx::query_file_as!(Table, "src/schema/sql/check_tables.sql", &relations);
    let tables = tables.fetch_all(store.within(&mut tx)).await?;
    let additions = sqlx::query_file!("src/schema/sql/check_additions.sql", &relations, &titles);
    let additions = additions.fetch_all(store.within(&mut tx)).await?;

    let definitions = objects.into_iter().map(|object| (object.title, object.definition)).collect();
    let catalog = Catalog { definitions, tables };
    let mut compared = Compared { drift: catalog.compare(expected), is_complete: true };
    for object in expected {
        if let Some(table) = catalog.table(object.parent) {
            compare_contents(store, &mut tx, object, table, &mut compared).await?;
        }
    }
    tx.rollback().await?;
    compared.drift.extend(additions.into_iter().map(|addition| {
        let severity = match addition.severity.as_str() {
            "review" => Severity::Review,
            "fatal" => Severity::Fatal,
            _ => Severity::Broken,
        };
        Drift { severity, ..Drift::manual(addition.fault, addition.remedy) }
    }));
    Ok(compared)
}

/// Required rows and sequence positions. The names vary, so these queries cannot be in files.
async fn compare_contents(
    store: &Store,
    tx: &mut PgConnection,
    object: &Object<'_>,
    table: &Table,
    compared: &mut Compared,
) -> Result<(), sqlx::Error> {
    let name = object.parent;

    let (is_allowed, query, drift) = match (object.kind, &table.sequence) {
        ("row", _) if name == "outbox_identity" => (
            table.is_readable,
            format!("SELECT NOT EXISTS (SELECT FROM {name})"),
            Drift::fixable(
                format!("the row of {name} is missing (restored with the last audited source, or else the default)"),
                RESTORE_SOURCE,
            ),
        ),
        ("row", _) => (
            table.is_readable,
            format!("SELECT NOT EXISTS (SELECT FROM {name})"),
            Drift::fixable(format!("the row of {name} is missing"), object.definition),
        ),
        ("sequence", Some(sequence)) => {
            let fix = if name == "outbox" {
                // Purged messages may have had higher ids than any in the table.
                "SELECT outbox_recover()".to_owned()
            } else {
                format!("LOCK {name}; SELECT setval(pg_get_serial_sequence('{name}', 'id'), max(id)) FROM {name}")
            };
            let query = format!(
                "SELECT coalesce(last_value - (NOT is_called)::int < (SELECT max(id) FROM {name}), false) \
                 FROM {sequence}"
            );
            let fault = format!("sequence {sequence} is behind the highest id in {name}");
            (table.may_read_ids, query, Drift::fixable(fault, fix))
        }
        _ => return Ok(()),
    };

    compared.is_complete &= is_allowed;
    if is_allowed && sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(store.within(tx)).await? {
        compared.drift.push(drift);
    }
    Ok(())
}

pub(crate) const INDEXES: &str = "indexes";

pub(crate) const REVIEW: &str = "schema review";
