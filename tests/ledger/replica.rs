//! A process with a Rust [`Service`]: how a run starts it, and what all of its functions do.

use std::process::Command;
use std::time::Duration;

use ordered_outbox::DispatcherConfig;
use ordered_outbox::service::{EventType, Functions, HandlerError, Service};
use sqlx::{AssertSqlSafe, PgConnection};
use tokio::time::{Instant, sleep};

use crate::application::{self, API_SERVED};
use crate::database::Database;
use crate::entries::Entry;
use crate::process::{Process, entry_point};
use crate::system::LEASE;
use crate::tap::{Point, Remote, Tap};

pub(crate) const BOOKED: EventType<Entry> = EventType::new("account", "Booked");

const API_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs the ignored test `entry`, which calls [`run`]. The tap knows the process by this number.
pub(crate) fn command(entry: &str, database: &Database, settings: &[&str], tap_url: &str, number: usize) -> Command {
    let mut command = entry_point(entry, &database.url);
    command.env("LEDGER_SETTINGS", settings.join(" "));
    command.env("LEDGER_TAP", tap_url).env("LEDGER_REPLICA", number.to_string());
    command
}

/// The main function of such a process. It returns only if no run has started it.
pub(crate) async fn run(name: &str, describe: impl FnOnce(Service, Remote) -> Service) {
    let Ok(url) = std::env::var("LEDGER_DATABASE_URL") else { return };
    let pool = application::pool(&url);
    let tap = Remote::new(variable("LEDGER_TAP"), variable("LEDGER_REPLICA").parse().ok());
    let service = Service::new(name, pool.clone()).configure(apply_settings);
    match application::run(describe(service, tap), pool).await {}
}

/// Whether the run has `SHARING=1`. Its processes inherit that variable.
pub(crate) fn shares_transactions() -> bool {
    crate::choice("SHARING", &["0", "1"]) == "1"
}

/// An empty set of functions, which shares transactions if the run says so.
pub(crate) fn functions(tap: Remote) -> Functions<Remote, HandlerError> {
    let functions = Functions::new(tap);
    if shares_transactions() { functions.share_transactions() } else { functions }
}

pub(crate) fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"))
}

/// Reads the options that the run would give to the program.
fn apply_settings(config: &mut DispatcherConfig) {
    for setting in variable("LEDGER_SETTINGS").split(' ') {
        let (option, value) = setting.split_once('=').unwrap();
        let duration = || humantime::parse_duration(value).unwrap();
        match option {
            "--lease" => config.lease = duration(),
            "--publish-timeout" => config.publish_timeout = duration(),
            "--backoff-base" => config.patience.backoff.base = duration(),
            "--backoff-cap" => config.patience.backoff.cap = duration(),
            "--breaker-base" => config.breaker.base = duration(),
            "--breaker-cap" => config.breaker.cap = duration(),
            "--concurrency" => config.concurrency = value.parse().unwrap(),
            "--listen" => assert_eq!(value, "off"),
            _ => panic!("a service does not read {option} yet"),
        }
    }
}

/// The start of every function. The tap may stall it here, with its transaction open.
pub(crate) async fn begin(tap: &Remote, entry: Entry, tx: &mut PgConnection) -> Result<(), HandlerError> {
    // The pool's hooks do not run between the functions of a group.
    if !shares_transactions() {
        application::enter_tenant(tx, &format!("tenant-{}", entry.account)).await?;
    }
    tap.pass(Point::Applying, entry).await;
    Ok(())
}

/// Kills the next replica that calls a function. Then freezes the next one beyond its lease.
pub(crate) async fn kill_and_freeze(tap: &Tap, replicas: &[&Process]) -> Option<()> {
    let caught = tap.catch(Point::Applying).await?;
    replicas[caught.receiver?].restart();
    drop(caught);

    let caught = tap.catch(Point::Applying).await?;
    let frozen = replicas[caught.receiver?];
    frozen.signal("-STOP");
    drop(caught);
    sleep(LEASE + Duration::from_secs(1)).await;
    frozen.signal("-CONT");
    Some(())
}

/// The API of each replica must still get its connections.
pub(crate) async fn api_violations(replicas: &[&Process]) -> Vec<String> {
    let served = |replica: &Process| replica.log().matches(API_SERVED).count();
    let mut waiting: Vec<_> = replicas.iter().map(|replica| (replica, served(replica))).collect();
    let deadline = Instant::now() + API_TIMEOUT;
    while !waiting.is_empty() && Instant::now() < deadline {
        sleep(Duration::from_millis(250)).await;
        waiting.retain(|(replica, before)| served(replica) == *before);
    }
    waiting.iter().map(|(replica, _)| format!("the API of {} serves no request", replica.name)).collect()
}

/// With sharing, the run must have had groups in this inbox.
pub(crate) async fn sharing_violation(database: &Database) -> Option<String> {
    if !shares_transactions() {
        return None;
    }

    let select = format!(
        "SELECT count(*), coalesce(sum(events), 0)::bigint
         FROM (SELECT count(*) AS events FROM {}.outbox_applied GROUP BY transaction_id HAVING count(*) > 1) AS shared",
        database.schema
    );
    let (groups, events): (i64, i64) = sqlx::query_as(AssertSqlSafe(select)).fetch_one(&database.pool).await.unwrap();
    println!("{}: {events} events were applied in {groups} shared transactions", database.schema);
    (groups == 0).then(|| format!("{}: no events have shared a transaction", database.schema))
}
