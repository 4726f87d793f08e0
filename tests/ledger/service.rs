//! The ledger's consumer and sender as Rust services, and the faults that only they can have.
//!
//! Each replica of the consumer receives, dispatches and handles, so a kill hits all three at once.

use std::net::Ipv4Addr;
use std::time::Duration;

use ordered_outbox::service::{Event, HandlerError, Outbox, ReconcileSchedule};
use serde::{Deserialize, Serialize};
use sqlx::{Executor as _, PgConnection, PgTransaction};
use test_support::link::{Link, State};
use test_support::server::Server;
use tokio::time::{Instant, sleep};

use crate::database::Database;
use crate::direct::wait_for;
use crate::entries::Entry;
use crate::mistakes::Mistake;
use crate::provider::Payments;
use crate::replica::{self, BOOKED, variable};
use crate::system::System;
use crate::tap::{Caught, Point, Remote};

/// How the error of a message begins after [`HandlerError::permanent`].
pub(crate) const REJECTED: &str = "the function rejected the message";

/// With sharing, the accounts contend for eight rows.
pub(crate) const TOTALS: &str = "CREATE TABLE totals AS SELECT generate_series(0, 7) AS id, 0::bigint AS cents";
const ADD_TO_TOTAL: &str = "UPDATE totals SET cents = cents + $2 WHERE id = $1 % 8";
const IS_IN_GROUP: &str = "SELECT coalesce(current_setting('outbox.group', true) = 'on', false)";

const LAST_SWITCHOVER: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the chaos run"]
async fn sender() {
    replica::run("bank", |service, _| {
        // It looks at the inbox often, so that the queue soon gets runs again after a fault.
        let schedule = ReconcileSchedule::new("billing", variable("LEDGER_INBOX_URL")).inbox_schema("billing");
        service.send_to(variable("LEDGER_QUEUE_URL")).reconcile(schedule.short_every(Some(Duration::from_secs(2))))
    })
    .await;
}

/// Without a queue, it handles the messages of its own outbox.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the chaos run"]
async fn consumer() {
    replica::run("billing", |service, tap| {
        let service = service.functions(Payments::functions(tap.clone()));
        let service = service.functions(replica::functions(tap).on(BOOKED, book_event));
        match std::env::var("LEDGER_QUEUE_URL") {
            Ok(queue) => service.inbox_schema("billing").receive_from(queue),
            Err(_) => service.outbox(Outbox::in_schema("billing")).handle_own("account"),
        }
    })
    .await;
}

async fn book_event(tap: &Remote, event: Event<Entry>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    book(tap, event.payload, tx).await
}

pub(crate) async fn book(tap: &Remote, entry: Entry, tx: &mut PgConnection) -> Result<(), HandlerError> {
    if !tap.pass(Point::Requested, entry).await {
        return Err(HandlerError::permanent("injected rejection"));
    }
    let is_in_group = replica::shares_transactions() && sqlx::query_scalar(IS_IN_GROUP).fetch_one(&mut *tx).await?;
    let mistake = tap.mistake(entry, is_in_group).await;

    // The row gets its position after a stall, so the ledger shows whatever overtook it.
    replica::begin(tap, entry, tx).await?;
    entry.insert(tx).await?;
    if replica::shares_transactions() {
        sqlx::query(ADD_TO_TOTAL).bind(entry.account).bind(entry.cents).execute(&mut *tx).await?;
    }

    let Some(Mistake::InFunction(failure)) = mistake else { return Ok(()) };
    tap.pass(Point::Mistaken, entry).await;
    failure.cause(tx).await
}

/// How a function ends after it has written its entry. That must be rolled back, and retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Failure {
    Error,
    Deferral,
    Panic,
    /// The function succeeds, but its transaction is aborted.
    IgnoredSqlError,
    /// The function succeeds outside of a transaction. That is a gate, which the operator retries.
    Rollback,
    /// The function sends COMMIT in a group. That fails, and is a gate too.
    Commit,
}

impl Failure {
    async fn cause(self, tx: &mut PgConnection) -> Result<(), HandlerError> {
        match self {
            Self::Error => return Err("injected error".into()),
            Self::Deferral => return Err(HandlerError::deferred("injected deferral", Duration::from_secs(1))),
            // Unlike `panic!`, this writes nothing to the log, where it would count as a crash.
            Self::Panic => std::panic::resume_unwind(Box::new("injected panic")),
            Self::IgnoredSqlError => drop(tx.execute("SELECT 1 / 0").await),
            Self::Commit => _ = tx.execute("COMMIT").await?,
            Self::Rollback => _ = tx.execute("ROLLBACK").await?,
        }
        Ok(())
    }
}

/// The address by which the replicas reach their database. It can lead to a standby instead.
pub(crate) struct Address {
    link: Link,
    primary_port: u16,
    standby: Server,
}

impl Address {
    pub(crate) async fn of(database: &Database) -> Self {
        let standby = database.copy(Server::standby).await;
        standby.start();
        Self { link: Link::new(Ipv4Addr::LOCALHOST, database.port()).await, primary_port: database.port(), standby }
    }

    pub(crate) fn url(&self) -> String {
        format!("postgres://outbox@{}/postgres", self.link.address)
    }

    /// Resets every connection, and leads to the standby for a while. What connects meanwhile stays there.
    async fn switch_over(&self, outage: Duration) {
        self.link.lead_to(self.standby.port());
        self.link.set(State::Cut);
        sleep(Duration::from_millis(200)).await;
        self.link.set(State::Open);
        sleep(outage).await;
        self.link.lead_to(self.primary_port);
    }
}

/// Each hits a replica while its function has a transaction open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Replica {
    KilledBeforeCommit,
    KilledAfterCommit,
    Frozen,
    FunctionHangs,
    SwitchedToStandby,
}

impl Replica {
    /// Returns `Some` if the effect was seen. Either way, everything is running again.
    pub(crate) async fn inject(self, system: &System, outage: Duration) -> Option<()> {
        let tap = &system.tap;
        let caught = tap.catch(Point::Applying).await?;
        let Caught { entry, receiver, mark, .. } = caught;
        let replica = &system.receivers[receiver?];
        match self {
            Self::KilledBeforeCommit => {
                replica.restart();
                tap.reaches(mark, entry, Point::Applying).await?;
            }
            Self::KilledAfterCommit => kill_after_commit(system, caught).await?,
            Self::Frozen => {
                replica.signal("-STOP");
                drop(caught);
                // Another replica takes over, and has to wait for this one's transaction.
                let taken_over = has_message(system, entry, "lease_expired_at IS NOT NULL").await;
                sleep(outage / 4).await;
                replica.signal("-CONT");
                taken_over?;
            }
            // The timeout cancels the call, and closes its connection.
            Self::FunctionHangs => tap.reaches(mark, entry, Point::Applying).await?,
            Self::SwitchedToStandby => {
                system.address.as_ref()?.switch_over(outage).await;
                drop(caught);
                tap.reaches(mark, entry, Point::Applying).await?;
            }
        }
        is_done(system, entry).await
    }
}

/// No code of the application runs after the commit. So a lock on the message keeps its result from
/// being written until the replica is dead, and its successor must find the record.
async fn kill_after_commit(system: &System, caught: Caught) -> Option<()> {
    let (entry, replica) = (caught.entry, &system.receivers[caught.receiver?]);
    let mut lock = system.inbox.pool.begin().await.ok()?;
    let lock_message = format!("{} FOR NO KEY UPDATE", message(entry, "status = 'processing'"));
    sqlx::query(sqlx::AssertSqlSafe(lock_message)).fetch_one(&mut *lock).await.ok()?;
    drop(caught);

    let Entry { account, sequence, .. } = entry;
    wait_for(&system.inbox, &format!("SELECT FROM ledger WHERE (account, sequence) = ({account}, {sequence})")).await?;
    replica.restart();

    // The server would still run a statement that the replica has sent.
    let end_waiters = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                       WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))";
    lock.execute(end_waiters).await.ok()?;
    lock.rollback().await.ok()?;
    has_message(system, entry, "lease_expired_at IS NOT NULL").await
}

/// Selects the message of this entry, if it meets the condition.
fn message(entry: Entry, condition: &str) -> String {
    let (account, payload) = (entry.account, serde_json::json!(entry));
    format!(
        "SELECT FROM billing.outbox
         WHERE aggregate_id = 'account-{account}' AND (payload #>> '{{}}')::jsonb = '{payload}' AND {condition}"
    )
}

pub(crate) async fn has_message(system: &System, entry: Entry, condition: &str) -> Option<()> {
    wait_for(&system.inbox, &message(entry, condition)).await.map(drop)
}

pub(crate) async fn is_done(system: &System, entry: Entry) -> Option<()> {
    has_message(system, entry, "status = 'done'").await
}

/// Waits until each replica has called a function, and returns those that do not.
pub(crate) async fn idle_replicas(system: &System) -> Vec<usize> {
    let mut idle: Vec<_> = (0..system.receivers.len()).collect();
    let deadline = Instant::now() + CALL_TIMEOUT;
    while !idle.is_empty() && Instant::now() < deadline {
        let caller = system.tap.catch(Point::Applying).await.and_then(|caught| caught.receiver);
        idle.retain(|number| Some(*number) != caller);
    }
    idle
}

/// A kill cures whatever is wrong with a replica. So one more switchover follows the faults, after which
/// each replica must call functions again, and serve its API.
pub(crate) async fn recovery_violations(system: &System) -> Vec<String> {
    let Some(address) = &system.address else { return Vec::new() };
    address.switch_over(LAST_SWITCHOVER).await;
    let idle = idle_replicas(system).await;

    let mut violations = replica::api_violations(&Vec::from_iter(&system.receivers)).await;
    violations.extend(idle.iter().map(|number| format!("replica {number} calls no function after a switchover")));
    violations
}

/// With sharing, the contended totals must add up to the ledger.
pub(crate) async fn total_violation(system: &System) -> Option<String> {
    let sums = "SELECT (SELECT sum(cents) FROM totals)::bigint, (SELECT sum(cents) FROM ledger)";
    let (totals, ledger): (i64, i64) = sqlx::query_as(sums).fetch_one(&system.inbox.pool).await.unwrap();
    (replica::shares_transactions() && totals != ledger).then(|| format!("the totals have {totals} cents of {ledger}"))
}
