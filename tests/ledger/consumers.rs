//! The further inboxes of the direct route, and the faults that leave them behind (P12).
//!
//! They share a third server, the annex. They have no handler, so their rows are their ledgers.
//!
//! While the annex is cut off, hangs or is slow, or the *mirror* is held, new messages must still reach
//! the handler's inbox. The *newcomer* joins after a third of the run, and must get every message. From
//! then on, a purge runs every two seconds, and must delete no message that an inbox lacks.

use std::cell::Cell;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

use sqlx::{AssertSqlSafe, Row as _};
use test_support::link::{Link, State};
use tokio::time::{Instant, sleep};

use crate::checks;
use crate::database::Database;
use crate::direct::{self, reaches_billing};
use crate::entries::Entry;
use crate::system::System;

const MIRROR: &str = "inbox:mirror@annex";
/// It joins during the run.
const NEWCOMER: &str = "inbox:newcomer@annex";
pub(crate) const FIRST_ROUTE: &str = "--route=account=inbox:billing@bank+inbox:mirror@annex";
const LATER_ROUTE: &str = "--route=account=inbox:billing@bank+inbox:mirror@annex+inbox:newcomer@annex";

/// In each direction. A store is then late, but ends within the publish timeout.
const DELAY: Duration = Duration::from_millis(400);
const PURGE_INTERVAL: Duration = Duration::from_secs(2);
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) struct Annex {
    /// Every sender's own link leads to this one.
    pub(crate) link: Link,
    database: Database,
    is_newcomer_added: Cell<bool>,
}

impl Annex {
    pub(crate) async fn start() -> Self {
        let database = Database::start("mirror", &["migrate", "--inbox"]).await;
        database.run(&["migrate", "--inbox", "--schema=newcomer"]).await.unwrap();
        let link = Link::new(Ipv4Addr::LOCALHOST, database.port()).await;
        Self { link, database, is_newcomer_added: Cell::new(false) }
    }

    /// Each inbox must have every entry once and in order, and no gate.
    pub(crate) async fn violations(&self, produced: &[Entry]) -> Vec<String> {
        let mut violations = Vec::new();
        for schema in ["mirror", "newcomer"] {
            let query = format!("SELECT payload #>> '{{}}', last_error FROM {schema}.outbox ORDER BY id");
            let rows: Vec<(String, Option<String>)> =
                sqlx::query_as(AssertSqlSafe(query)).fetch_all(&self.database.pool).await.unwrap();
            let stored: Vec<Entry> = rows.iter().map(|(entry, _)| serde_json::from_str(entry).unwrap()).collect();
            let findings = checks::compare(produced, &stored);
            println!("{} stored in {schema}: {findings}", stored.len());
            let mut own = findings.violations();
            own.extend(checks::gates_on_arrival(rows.iter().filter_map(|(_, cause)| cause.as_ref())));
            own.extend(self.database.run(&["verify", "--schema", schema]).await.err());
            violations.extend(own.into_iter().map(|violation| format!("{schema}: {violation}")));
        }
        violations
    }
}

/// What happens to the mirror. Only a hold spares the newcomer, with which it shares a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mirror {
    CutOff,
    Hangs,
    Slow,
    Held,
}

impl Mirror {
    /// Returns `Some` if billing went on meanwhile, and the mirror then caught up beside live traffic.
    pub(crate) async fn inject(self, system: &System, outage: Duration) -> Option<()> {
        let link = &system.annex.as_ref()?.link;
        let outbox = &system.outbox;
        let is_held = "EXISTS (SELECT FROM outbox_hold)";
        match self {
            Self::CutOff => link.set(State::Cut),
            Self::Hangs => link.set(State::Stuck),
            Self::Slow => link.set(State::Slow(DELAY)),
            Self::Held => run_until(outbox, &["hold", "--destination", MIRROR], is_held).await,
        }
        sleep(outage).await;
        let overtaken = billing_overtakes_mirror(system).await;
        match self {
            Self::CutOff | Self::Hangs | Self::Slow => link.set(State::Open),
            Self::Held => run_until(outbox, &["unhold", "--destination", MIRROR], &format!("NOT {is_held}")).await,
        }
        overtaken?;
        let caught_up = format!("SELECT FROM outbox_direct_consumer WHERE inbox = '{MIRROR}' AND behind_since IS NULL");
        direct::wait_for(outbox, &caught_up).await.map(drop)
    }
}

/// Waits for a message that is enqueued from now on, is owed to the mirror, and arrives at billing.
async fn billing_overtakes_mirror(system: &System) -> Option<()> {
    let now: String = direct::wait_for(&system.outbox, "SELECT now()::text").await?.get(0);
    let owed = format!(
        "created_at > '{now}' AND id IN (
             SELECT d.message_id FROM outbox_debt AS d JOIN outbox_direct_consumer AS c ON c.id = d.consumer_id
             WHERE c.inbox = '{MIRROR}')"
    );
    reaches_billing(system, direct::find(system, &owed).await?).await
}

/// Repeats an operator's command until the condition holds, since the database may crash at any time.
async fn run_until(outbox: &Database, command: &[&str], condition: &str) {
    let deadline = Instant::now() + COMMAND_TIMEOUT;
    loop {
        let result = outbox.run(&[command, &["--reason=chaos"]].concat()).await;
        let query = sqlx::query_scalar(AssertSqlSafe(format!("SELECT {condition}")));
        if query.fetch_one(&outbox.pool).await.unwrap_or(false) {
            return;
        }
        assert!(Instant::now() < deadline, "{command:?} has had no effect: {result:?}");
        sleep(Duration::from_millis(500)).await;
    }
}

/// After this time, adds the newcomer with all history, and then replaces one sender after the other.
pub(crate) async fn add_newcomer(system: &System, after: Duration) {
    let Some(annex) = &system.annex else { return };
    sleep(after).await;
    direct::find(system, "status = 'done'").await.expect("no message was sent, so there is no history");
    let add = ["consumer", "add", NEWCOMER, "--aggregate-type=account", "--from=all"];
    let is_added = format!("EXISTS (SELECT FROM outbox_direct_consumer WHERE inbox = '{NEWCOMER}')");
    run_until(&system.outbox, &add, &is_added).await;
    annex.is_newcomer_added.set(true);
    println!("the newcomer is added, and the purge begins");
    for (number, sender) in system.senders.iter().enumerate() {
        sleep(PURGE_INTERVAL).await;
        sender.replace(direct::sender(&system.outbox, number, &system.links[number], LATER_ROUTE));
    }
}

/// Purges all that the outbox allows. It waits for the newcomer, whose history must be complete.
pub(crate) async fn purge(system: &System) -> Infallible {
    loop {
        if system.annex.as_ref().is_some_and(|annex| annex.is_newcomer_added.get()) {
            // It fails while the database is down. The run's end checks that messages were purged.
            let _failed = system.outbox.run(&["purge", "--older-than=0s"]).await;
        }
        sleep(PURGE_INTERVAL).await;
    }
}

/// The inboxes that are marked as behind, or have debts.
pub(crate) async fn behind(outbox: &Database) -> Vec<String> {
    let query = "SELECT inbox FROM outbox_direct_consumer
                 WHERE behind_since IS NOT NULL OR id IN (SELECT consumer_id FROM outbox_debt)";
    sqlx::query_scalar(query).fetch_all(&outbox.pool).await.unwrap()
}

/// How many of the committed messages the outbox no longer has.
pub(crate) async fn purged(outbox: &Database) -> i64 {
    let query = "SELECT (SELECT count(*) FROM ledger) - (SELECT count(*) FROM outbox)";
    sqlx::query_scalar(query).fetch_one(&outbox.pool).await.unwrap()
}
