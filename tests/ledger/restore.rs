//! The restore of a service that stores its messages once (P11).
//!
//! The shop's handler applies an order and enqueues an invoice. It applies that too, and enqueues a
//! booking for the inbox of the books. Each step writes the next entry of the order's account.
//! Each test runs with webhooks, and with Rust services.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use ordered_outbox::service::{self, EventType, HandlerError};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgConnection, PgExecutor, PgPool, PgTransaction};
use test_support::WithFunction as _;
use test_support::eventually_within;
use test_support::server::Server;
use tokio::process::Command;

use crate::checks::{self, Findings};
use crate::database::Database;
use crate::entries::Entry;
use crate::process::{self, Process};
use crate::system::SETTINGS;
use crate::tap::{self, Remote, Tap};
use crate::{Handler, replica};

const TIMEOUT: Duration = Duration::from_mins(1);
const TO_BOOKS: &str = "inbox:books@books";

/// The sequence of each step's entry.
const ORDER: i32 = 1;
const INVOICE: i32 = 2;
const BOOKING: i32 = 3;

/// Of two accounts, so that one's booking could be mistaken for a replay of the other's.
fn entries(sequence: i32) -> [Entry; 2] {
    [1, 2].map(|account| Entry { account, sequence, cents: 100 })
}

#[derive(Deserialize)]
struct Event {
    idempotencykey: String,
    data: Entry,
}

async fn enqueue(database: impl PgExecutor<'_>, aggregate_type: &str, entry: Entry) -> sqlx::Result<()> {
    let query = sqlx::query("SELECT outbox_enqueue($1, 'account-' || $2, 'Created', $3)");
    query.bind(aggregate_type).bind(entry.account).bind(json!(entry)).execute(database).await.map(drop)
}

/// What the shop and the books do with an entry.
async fn apply(entry: Entry, tx: &mut PgConnection) -> sqlx::Result<()> {
    entry.insert(tx).await?;
    match entry.sequence {
        ORDER => enqueue(tx, "invoice", Entry { sequence: INVOICE, ..entry }).await,
        INVOICE => enqueue(tx, "booking", Entry { sequence: BOOKING, ..entry }).await,
        _ => Ok(()),
    }
}

async fn function(tap: &Remote, entry: Entry, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    replica::begin(tap, entry, tx).await?;
    Ok(apply(entry, tx).await?)
}

/// Runs a Rust service with a function for each of these aggregate types.
async fn run_service(name: &str, types: &[&'static str], add_routes: fn(service::Service) -> service::Service) {
    replica::run(name, |mut service, tap| {
        let call = async move |event: service::Event<Entry>, tx: &mut PgTransaction<'_>| {
            function(&tap, event.payload, tx).await
        };
        for aggregate_type in types {
            service = service.on(EventType::new(aggregate_type, "Created"), call.clone());
        }
        add_routes(service)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the other tests"]
async fn shop() {
    run_service("shop", &["order", "invoice"], |service| {
        let service = service.handle_own("order").handle_own("invoice");
        service.route("booking", TO_BOOKS).database("books", replica::variable("BOOKS_DATABASE_URL"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the other tests"]
async fn books() {
    run_service("books", &["booking"], |service| service.inbox_schema("books")).await;
}

async fn handle(State((pool, schema)): State<(PgPool, &'static str)>, body: String) -> StatusCode {
    let Event { idempotencykey: key, data: entry } = serde_json::from_str(&body).unwrap();
    let applied = async {
        let mut tx = pool.begin().await?;
        let is_new = sqlx::query_scalar(AssertSqlSafe(format!("SELECT {schema}.outbox_apply($1)")));
        if is_new.bind(key).fetch_one(&mut *tx).await? {
            apply(entry, &mut tx).await?;
        }
        tx.commit().await
    };
    applied.await.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::NO_CONTENT)
}

/// Serves the handler of this database, and returns its URL.
async fn serve(database: &Database) -> String {
    tap::serve(Router::new().route("/", post(handle)).with_state((database.pool.clone(), database.schema))).await
}

/// Fields drop in order: the processes before their servers.
struct Services {
    at_shop: Process,
    at_books: Process,
    /// Only Rust services report to it.
    tap: Arc<Tap>,
    shop: Database,
    books: Database,
}

impl Services {
    /// The books have applied the bookings. The shop is stopped, and back where its orders were pending.
    async fn after_loss(log_name: &str, handler: Handler) -> Self {
        std::fs::create_dir_all(process::logs()).unwrap();
        let migrate = ["migrate", "--require-apply-for=order", "--require-apply-for=invoice"];
        let shop = Database::start("public", &migrate).await;
        let books = Database::start("books", &["migrate", "--inbox", "--require-apply"]).await;
        for order in entries(ORDER) {
            enqueue(&shop.pool, "order", order).await.unwrap();
        }
        let backup = shop.copy(Server::restored_from_dump).await;

        let tap = Arc::new(Tap::default());
        let (mut at_shop, at_books) = match handler {
            Handler::Webhook => {
                let webhook = serve(&shop).await;
                let mut at_shop = shop.command(&["run", &format!("--route=booking={TO_BOOKS}")]);
                at_shop
                    .args(["order", "invoice"].map(|name| format!("--route={name}=webhook:{webhook}")))
                    .args(SETTINGS);
                let mut at_books = books.command(&["run", "--webhook", &serve(&books).await]);
                at_books.args(SETTINGS);
                (at_shop, at_books)
            }
            Handler::Service => {
                let tap_url = Arc::clone(&tap).listen().await;
                let command = |entry, database, number| replica::command(entry, database, &SETTINGS, &tap_url, number);
                (command("restore::shop", &shop, 0), command("restore::books", &books, 1))
            }
        };
        at_shop.env("BOOKS_DATABASE_URL", &books.url);
        let mut services = Self {
            at_shop: Process::start(&format!("{log_name}-{handler:?}-shop"), at_shop),
            at_books: Process::start(&format!("{log_name}-{handler:?}-books"), at_books),
            tap,
            shop,
            books,
        };
        services.drain().await;
        assert_eq!(checks::compare(&entries(BOOKING), &services.books.ledger().await), Findings::default());

        services.at_shop.kill();
        services.shop.control(Server::stop).await;
        services.shop.replace(backup).await;
        assert_eq!(services.shop.ledger().await, []);
        services
    }

    async fn drain(&self) {
        for database in [&self.shop, &self.books] {
            let is_drained = || async { database.unfinished().await.unwrap().is_empty() };
            eventually_within(TIMEOUT, "every message is done", is_drained).await;
        }
    }

    /// Runs `outbox restore`, and returns the kinds in its closing list.
    async fn restore(&self) -> Vec<String> {
        let mut command =
            self.shop.command(&["restore", "--consumer=books", "--reason=test", "--yes", "--original", "--json"]);
        command.env("BOOKS_DATABASE_URL", &self.books.url);
        let output = Command::from(command).kill_on_drop(true).output().await.unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        println!("{report}");
        let decisions = report["decisions"].as_array().unwrap();
        decisions.iter().map(|decision| decision["kind"].as_str().unwrap().to_owned()).collect()
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_consumer_drops_the_replay_of_a_chain_that_is_stored_once() {
    let services = Box::pin(Services::after_loss("replayed", Handler::Webhook)).await;
    services.restore().await;
    services.at_shop.restart();
    assert_replay_is_dropped(&services).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_consumer_drops_the_replay_of_a_service_that_is_killed_and_frozen_meanwhile() {
    let services = Box::pin(Services::after_loss("replayed", Handler::Service)).await;
    services.restore().await;
    services.at_shop.restart();
    let disturbed = replica::kill_and_freeze(&services.tap, &[&services.at_shop, &services.at_books]).await;
    disturbed.expect("the shop has called no function");
    assert_replay_is_dropped(&services).await;
}

async fn assert_replay_is_dropped(services: &Services) {
    services.drain().await;

    let own_entries = [entries(ORDER), entries(INVOICE)].concat();
    assert_eq!(checks::compare(&own_entries, &services.shop.ledger().await), Findings::default());
    assert_eq!(checks::compare(&entries(BOOKING), &services.books.ledger().await), Findings::default());
    // With their former ids, the bookings would have been dropped as plain duplicates.
    let replays = sqlx::query_scalar("SELECT count(*) FROM books.outbox_received_cause WHERE is_dropped");
    let replays: i64 = replays.fetch_one(&services.books.pool).await.unwrap();
    assert_eq!(replays, 2);
    assert_eq!(services.restore().await, [""; 0]);
    assert_eq!([&services.at_shop, &services.at_books].map(Process::finish), [None, None]);
}

/// An operator who took the bookings for lost would reverse them, and their replays would still be dropped.
#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn restore_expects_a_replay_while_a_message_that_is_stored_once_is_pending() {
    for handler in [Handler::Webhook, Handler::Service] {
        let services = Box::pin(Services::after_loss("pending", handler)).await;
        assert_eq!(services.restore().await, ["replaying"], "{handler:?}");
    }
}
