//! Runs the real statements in a transaction that is rolled back.

use sqlx::{AssertSqlSafe, Executor as _};
use tokio::time::Instant;

use super::probes::{self, Probe};
use crate::model::check::{Check, STATEMENTS, State};
use crate::schema::{RoleSet, inbox};
use crate::store::error::query_by;
use crate::store::{Store, failed};

const MISSING_PRIVILEGES: &str = "missing privileges";

const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// SQLSTATEs that say nothing about the statement: connection, deadlock, resources, lock timeout, cancellation.
const TRANSIENT: [&str; 5] = ["08", "40", "53", "55P03", "57"];

/// One check for each cause of failure; none if this role may not write.
pub(crate) async fn check_statements(store: &Store, deadline: Instant, may_dispatch: bool) -> Vec<Check> {
    let checks = query_by(deadline, Box::pin(run_probes(store, may_dispatch))).await;
    checks.unwrap_or_else(|failed| vec![Check::new(STATEMENTS, State::Unknown, failed.finding)])
}

async fn run_probes(store: &Store, may_dispatch: bool) -> Result<Vec<Check>, sqlx::Error> {
    let is_inbox = inbox::is_marked(store.executor()).await?;
    let roles = RoleSet::of(is_inbox, &inbox::required_types(store.executor()).await?);
    // Selected by privileges, so that a start leaves no "permission denied" in the server's log.
    let mut tasks = if may_dispatch { probes::of("dispatcher", roles) } else { Vec::new() };
    let works = match sqlx::query_file!("src/inspect/sql/check_work.sql").fetch_all(store.executor()).await {
        // It names an object that is missing, which is reported as drift.
        Err(sqlx::Error::Database(error)) if error.code().is_some_and(|code| code.starts_with("42")) => Vec::new(),
        works => works?,
    };
    let others = works.iter().filter(|work| work.name != "dispatcher" && work.is_meant && work.has_all);
    tasks.extend(others.flat_map(|work| probes::of(&work.name, roles)));
    let mut passed: Vec<_> = tasks.iter().map(|(task, _)| *task).collect();
    let probes: Vec<_> =
        tasks.into_iter().flat_map(|(task, probes)| probes.into_iter().map(move |probe| (task, probe))).collect();

    let (mut denied, mut causes, mut checks) = (Vec::new(), Vec::new(), Vec::new());
    let mut tx = store.begin().await?;
    tx.execute("SET LOCAL lock_timeout = '2s'; SET LOCAL outbox.dry_run = on; SAVEPOINT probe").await?;
    for (task, Probe { name, sql, arguments, is_essential }) in probes {
        let arguments = arguments.map_err(sqlx::Error::Encode)?.unwrap_or_default();
        let query = sqlx::query_with(AssertSqlSafe(sql), arguments).persistent(false);
        let result = query.execute(store.within(&mut tx)).await;
        // Also after a success: locks that add up could deadlock with a migration.
        tx.execute("ROLLBACK TO probe").await?;
        let Err(error) = result else { continue };
        passed.retain(|other| *other != task);
        let Some(cause) = error.as_database_error() else { return Err(error) };
        let (code, cause) = (cause.code().unwrap_or_default().into_owned(), cause.message().to_owned());
        if TRANSIENT.iter().any(|class| code.starts_with(class)) {
            checks.push(Check::new(STATEMENTS, State::Unknown, format!("{}: check again", failed(name)(error))));
            break;
        }
        if !is_essential && code == INSUFFICIENT_PRIVILEGE {
            denied.push(name);
        } else if !causes.contains(&cause) {
            let (state, remedy) = (if is_essential { State::Problem } else { State::Warning }, remedy(&error));
            let error = failed(name)(error).to_string();
            checks.push(Check::new(STATEMENTS, state, format!("{}; {remedy}", error.trim_end_matches('.'))));
            causes.push(cause);
        }
    }
    tx.rollback().await?;
    if checks.is_empty() && !passed.is_empty() {
        checks.push(Check::ok(STATEMENTS, format!("these writes succeed in a dry run: {}", passed.join(", "))));
    }
    // Not a problem, since a role may have been given only a part of this work.
    if !denied.is_empty() {
        let finding = format!(
            "this role may not run some statements ({}): if it needs them, run `outbox migrate --roles` as the \
             owner of the tables, and grant it those roles",
            denied.join(", ")
        );
        checks.push(Check::new(MISSING_PRIVILEGES, State::Warning, finding));
    }
    Ok(checks)
}

fn remedy(error: &sqlx::Error) -> &'static str {
    // Unlike the message, the name of the routine is not translated.
    let error = error.as_database_error().and_then(|error| error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>());
    if error.and_then(|error| error.routine()) == Some("CheckCmdReplicaIdentity") {
        "set REPLICA IDENTITY DEFAULT on that table and publish it without a row filter or column list, or remove it \
         from the publication"
    } else {
        "undo the schema change that causes this; `outbox check` lists the differences"
    }
}
