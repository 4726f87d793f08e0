//! The senders that store in inboxes directly, and the faults between them and the whole route.

use std::process::Command;
use std::time::Duration;

use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row as _};
use test_support::link::{Link, State};
use test_support::server::Server;
use tokio::time::{sleep, timeout};

use crate::database::Database;
use crate::system::{SETTINGS, System};

const WAIT: Duration = Duration::from_secs(20);

/// One sender's links to the servers of the inboxes.
pub(crate) struct Links {
    pub(crate) bank: Link,
    pub(crate) annex: Link,
}

impl Links {
    fn set(&self, state: State) {
        self.bank.set(state);
        self.annex.set(state);
    }
}

pub(crate) fn sender(outbox: &Database, number: usize, links: &Links, route: &str) -> Command {
    let url = |link: &Link| format!("postgres://outbox@{}/postgres", link.address);
    let mut command = outbox.command(&["run", route, &format!("--owner=sender-{number}")]);
    command.args(SETTINGS).env("BANK_DATABASE_URL", url(&links.bank)).env("ANNEX_DATABASE_URL", url(&links.annex));
    command
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Direct {
    /// P9: the statement arrives after the other sender has stored the message and its successors.
    StoreArrivesLate,
    SenderKilled,
    OutboxCrashed,
    /// P7: if no inbox can be reached, the messages wait.
    InboxesUnreachable,
}

impl Direct {
    /// Returns `Some` if the effect was seen. Either way, everything is running again.
    pub(crate) async fn inject(self, system: &System, outage: Duration) -> Option<()> {
        let set = |state| system.links.iter().for_each(|links| links.set(state));
        if matches!(self, Self::InboxesUnreachable) {
            set(State::Cut);
            let deferred = find(system, "status = 'pending' AND last_error LIKE 'destination unavailable%'").await;
            sleep(outage).await;
            set(State::Open);
            return is_delivered(system, deferred?).await;
        }
        system.links[0].set(State::Stuck);
        let is_stuck = "lease_owner LIKE 'sender-0%' AND lease_until < now() + interval '4.5 seconds'";
        let caught = find(system, is_stuck).await;
        match (self, caught) {
            (Self::StoreArrivesLate, Some(id)) => {
                is_delivered(system, id).await;
                sleep(outage / 4).await;
            }
            (Self::SenderKilled, _) => system.senders[0].restart(),
            (Self::OutboxCrashed, _) => {
                system.outbox.control(Server::stop).await;
                set(State::Open);
                sleep(outage).await;
                system.outbox.control(Server::start).await;
            }
            _ => {}
        }
        set(State::Open);
        is_delivered(system, caught?).await
    }
}

/// A message can be done while billing is still owed it (P12).
async fn is_delivered(system: &System, id: i64) -> Option<()> {
    is_done(system, id).await?;
    reaches_billing(system, id).await
}

/// A message that is done may be purged at once.
pub(crate) async fn is_done(system: &System, id: i64) -> Option<()> {
    let query = format!("SELECT WHERE NOT EXISTS (SELECT FROM outbox WHERE id = {id} AND status <> 'done')");
    wait_for(&system.outbox, &query).await.map(drop)
}

pub(crate) async fn reaches_billing(system: &System, id: i64) -> Option<()> {
    wait_for(&system.inbox, &format!("SELECT FROM billing.outbox_received WHERE outbox_id = {id}")).await.map(drop)
}

/// Waits for a message of the outbox that meets the condition.
pub(crate) async fn find(system: &System, condition: &str) -> Option<i64> {
    let row = wait_for(&system.outbox, &format!("SELECT id FROM outbox WHERE {condition} LIMIT 1")).await?;
    Some(row.get("id"))
}

/// Waits until the query returns a row.
pub(crate) async fn wait_for(database: &Database, query: &str) -> Option<PgRow> {
    let polling = async {
        loop {
            if let Ok(row) = sqlx::query(AssertSqlSafe(query)).fetch_one(&database.pool).await {
                return row;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT, polling).await.ok()
}
