//! The chain's handler as a Rust service, in a process of its own that is killed and frozen.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ordered_outbox::service::{self, Event, EventType, HandlerError};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction};
use tempfile::NamedTempFile;
use test_support::WithFunction as _;

use crate::application;
use crate::chain::count;
use crate::service::{Service, wait_until};

const EVENTS: [EventType<Value>; 3] =
    [EventType::new("order", "Placed"), EventType::new("invoice", "Placed"), EventType::new("invoice", "Issued")];

/// While the test holds this lock, a function waits with its effect uncommitted.
const STALL: &str = "SELECT pg_advisory_xact_lock(1)";
const AWAIT_STALL: &str = "SELECT pg_advisory_xact_lock_shared(1)";
const STALLED: &str = "pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'
                       AND query LIKE '%lock_shared(1)'";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the other tests"]
async fn process() {
    let Ok(url) = std::env::var("HANDLER_DATABASE_URL") else { return };
    let pool = application::pool(&url);
    let mut service = service::Service::new("chain", pool.clone()).inbox_schema("ledger").configure(|config| {
        config.lease = Duration::from_secs(4);
        config.publish_timeout = Duration::from_secs(2);
    });
    for event_type in EVENTS {
        service = service.on(event_type, apply);
    }
    match application::run(service, pool).await {}
}

async fn apply(event: Event<Value>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    application::enter_tenant(tx, &format!("tenant-{}", event.payload)).await?;
    let effect = std::env::var("HANDLER_EFFECT")?;
    sqlx::query(AssertSqlSafe(effect)).bind(&event.payload).execute(&mut **tx).await?;
    tx.execute(AWAIT_STALL).await?;
    Ok(())
}

/// Killed when dropped.
struct Replica(Child);

impl Replica {
    fn start(service: &Service, effect: &str, log: &NamedTempFile) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["functions::process", "--exact", "--ignored", "--nocapture"]);
        command.env("HANDLER_DATABASE_URL", service.database.url()).env("HANDLER_EFFECT", effect);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.as_file().try_clone().unwrap());
        Self(command.spawn().unwrap())
    }

    fn signal(&self, signal: &str) {
        assert!(Command::new("kill").args([signal, &self.0.id().to_string()]).status().unwrap().success());
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Applies each message of the inbox with this statement, whose parameter is the payload. A first process
/// is killed before its commit, and a second one is frozen there until its lease has expired.
pub(crate) async fn drain(service: &Service, effect: &str) {
    let has = async |rows: &str| count(service, rows).await > 0;
    let unfinished = "ledger.outbox WHERE status IN ('pending', 'processing')";
    // What waits behind a gate would never be finished.
    let unblocked =
        format!("{unfinished} AND aggregate_id NOT IN (SELECT aggregate_id FROM ledger.outbox WHERE status = 'dead')");
    if !has(&unblocked).await {
        return;
    }
    let log = NamedTempFile::new().unwrap();
    let mut stall = service.pool.begin().await.unwrap();
    stall.execute(STALL).await.unwrap();

    let killed = Replica::start(service, effect, &log);
    wait_until("the first process calls a function", async || has(STALLED).await).await;
    drop(killed);
    wait_until("its transaction has ended", async || !has(STALLED).await).await;

    let frozen = Replica::start(service, effect, &log);
    wait_until("the second process calls a function", async || has(STALLED).await).await;
    frozen.signal("-STOP");
    stall.rollback().await.unwrap();
    let leased = "ledger.outbox WHERE status = 'processing' AND lease_until > now()";
    wait_until("its lease has expired", async || !has(leased).await).await;
    frozen.signal("-CONT");

    wait_until("the inbox is drained", async || !has(&unblocked).await).await;
    drop(frozen);
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(!log.contains("panicked at"), "{log}");
}
