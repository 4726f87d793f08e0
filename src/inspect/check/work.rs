//! What a login is for, where that is not to dispatch.

use tokio::time::Instant;

use super::{WRITABLE, check_objects, check_session, check_version};
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::store::Store;
use crate::store::error::query_by;
use crate::without_inbox;

const LOGIN: &str = "login";

/// The work of a role of `src/schema/roles.sql`, its name aside: for whom it is, and what they do.
fn purpose(work: &str) -> &'static str {
    match work {
        "operator" => "operators: retry, replace, skip, hold, unhold, recover, and all read-only commands",
        "responder" => "responders: retry, hold, unhold, and all read-only commands",
        "housekeeper" => "jobs that delete old messages: purge",
        "producer" => "services that write messages: enqueue",
        "receiver" => "functions that fill an inbox: outbox_receive",
        "handler" => "handlers that record what they apply: outbox_apply",
        _ => "read-only access: status, gates, show, history, holds, audit, verify",
    }
}

/// If this login is for other work than a dispatcher's: what for, and whether all is well for that. `None` if it may dispatch, has
/// no right to anything, or nobody knows: `checks` says what is missing then. So it is for a login that only
/// checks where somebody `wants_to_dispatch` by it. Changes nothing.
pub(crate) async fn check_work(store: &Store, wants_to_dispatch: bool) -> Option<Vec<Check>> {
    let deadline = Instant::now() + CHECK_TIMEOUT;
    let query = sqlx::query_file!("src/inspect/sql/check_work.sql").fetch_all(store.executor());
    let work = query_by(deadline, query).await.ok()?.into_iter().find(|work| work.is_meant)?;

    if work.name == "dispatcher" || ["reader", "receiver", "handler"].contains(&&*work.name) && wants_to_dispatch {
        return None;
    }

    let mut checks = check_session(store, deadline).await.ok()?;
    if work.name == "reader" {
        // a standby will do
        checks.retain(|check| check.name != WRITABLE);
    }

    let (schema, version) = check_version(store, deadline).await;
    checks.push(schema);

    let (role, purpose) = (&work.role, purpose(&work.name));
    checks.push(if work.has_all {
        Check::ok(LOGIN, format!("{role} is for {purpose}"))
    } else if version.is_some() {
        let remedy = "repeat `outbox migrate --roles` as the owner of the tables";
        Check::problem(LOGIN, &format!("{role} is for {purpose}; but it lacks some privileges: {remedy}"))
    } else {
        Check::new(LOGIN, State::Unknown, "fix the schema version first, then check again")
    });

    if let Some(version) = version {
        check_objects(store, deadline, version, &mut checks).await;
    }
    checks.extend(without_inbox::late_checks_until(store, deadline).await);
    Some(checks)
}
