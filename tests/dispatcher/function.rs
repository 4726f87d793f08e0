//! The Rust handler: a function's effect and the record that it was applied commit together.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::handler::{Event, Handler, HandlerError};
use ordered_outbox::publisher::Destination;
use ordered_outbox::{Dispatcher, DispatcherConfig, Message, Outcome, Publisher, Store, internals};
use sqlx::postgres::PgPoolOptions;
use sqlx::{Executor as _, PgConnection, PgPool};
use tokio_util::sync::CancellationToken;

use test_support::{Database, Postgres, eventually, request, seed};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Books the message, then does what its event type says.
async fn book(event: Event, tx: &mut PgConnection) -> Result<(), HandlerError> {
    sqlx::query("INSERT INTO ledger (id) VALUES ($1)").bind(&event.id).execute(&mut *tx).await?;
    match event.event_type.as_str() {
        "error" => Err(anyhow::anyhow!("no account").context("booking"))?,
        "permanent" => return Err(HandlerError::permanent("negative amount")),
        "wait" => return Err(HandlerError::deferred("no customer", Duration::ZERO)),
        "panic" => panic!("a bug"),
        "swallow" => drop(tx.execute("SELECT 1 / 0").await),
        "rollback" => _ = tx.execute("ROLLBACK").await?,
        "deferred" => _ = tx.execute("INSERT INTO ledger SELECT * FROM ledger").await?,
        "disconnect" => _ = tx.execute("SELECT pg_terminate_backend(pg_backend_pid())").await?,
        "hang" => _ = tx.execute("SELECT pg_sleep(600)").await?,
        _ => {}
    }
    Ok(())
}

/// The table is in a schema that is not in the application's `search_path`.
struct Application {
    store: Store,
    pool: PgPool,
    _database: Database,
}

impl Application {
    async fn on(postgres: Postgres) -> Self {
        let database = Database::unmigrated(postgres).await;
        let store = Store::connect(&format!("{}?schema=Billing", database.url()), 4).await.unwrap();
        store.migrate().await.unwrap();
        let pool = PgPoolOptions::new().max_connections(1).connect(database.url()).await.unwrap();
        pool.execute("CREATE TABLE ledger (n serial, id text UNIQUE INITIALLY DEFERRED)").await.unwrap();
        Self { store, pool, _database: database }
    }

    async fn handler(&self) -> impl Publisher + use<> {
        Handler::new(self.pool.clone(), &self.store, TIMEOUT, book).await.unwrap()
    }

    async fn claim(&self) -> Message {
        seed(&self.store, &[("a", "ok")]).await;
        internals::claim(&self.store, &request("test", 1)).await.unwrap().messages.remove(0)
    }

    async fn ledger(&self) -> Vec<String> {
        sqlx::query_scalar("SELECT id FROM ledger ORDER BY n").fetch_all(&self.pool).await.unwrap()
    }
}

async fn call(handler: &impl Publisher, message: &Message, event_type: &str) -> Outcome {
    let message = Message { event_type: event_type.into(), ..message.clone() };
    handler.publish(&Destination::new("handler"), &[message]).await.remove(0)
}

#[tokio::test]
async fn a_dispatcher_applies_messages_in_order() {
    let app = Application::on(Postgres::Latest).await;
    let ids = seed(&app.store, &[("a", "ok"); 20]).await;
    let dispatcher = Dispatcher::new(app.store.clone(), app.handler().await, DispatcherConfig::default()).unwrap();
    dispatcher.drain(CancellationToken::new()).await.unwrap();
    assert_eq!(app.ledger().await, ids.iter().map(ToString::to_string).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_message_takes_effect_once_whatever_failed_before() {
    for (postgres, _) in Postgres::all() {
        let app = Application::on(postgres).await;
        let (handler, message) = (app.handler().await, app.claim().await);
        for (event_type, class, text, booked) in [
            ("error", "backoff", "; response: booking: no account", 0),
            ("permanent", "permanent", "; response: negative amount", 0),
            ("wait", "defer", "not ready for it; response: no customer", 0),
            ("panic", "backoff", "panicked; response: a bug", 0),
            ("swallow", "backoff", "ignored an SQL error", 0),
            ("rollback", "permanent", "TransactionEnded", 0),
            ("deferred", "backoff", "COMMIT failed", 0),
            ("disconnect", "unavailable", "database is unavailable", 0),
            ("ok", "published", "", 1),
            ("ok", "published", "", 1),
        ] {
            let outcome = call(&handler, &message, event_type).await;
            assert!(outcome.class() == class && format!("{outcome:?}").contains(text), "{event_type}: {outcome:?}");
            assert_eq!(app.ledger().await.len(), booked, "{event_type}");
        }
    }
}

#[tokio::test]
async fn a_timeout_rolls_back_a_running_statement() {
    let app = Application::on(Postgres::Latest).await;
    let (handler, message) = (app.handler().await, app.claim().await);
    let sleeps =
        "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";
    let sleeps = || async { sqlx::query_scalar(sleeps).fetch_one(app.store.pool()).await.unwrap() };
    tokio::select! {
        outcome = call(&handler, &message, "hang") => panic!("{outcome:?}"),
        () = eventually("the statement runs", sleeps) => {}
    }
    let retrying = async { while !call(&handler, &message, "ok").await.is_published() {} };
    tokio::time::timeout(TIMEOUT, retrying).await.unwrap();
    assert_eq!(app.ledger().await.len(), 1);
}

#[tokio::test]
async fn an_exhausted_pool_is_an_outage() {
    let app = Application::on(Postgres::Latest).await;
    let _taken = app.pool.acquire().await.unwrap();
    assert_eq!(call(&app.handler().await, &app.claim().await, "ok").await.class(), "unavailable");
}

#[tokio::test]
async fn a_closure_sees_the_identity_of_the_producer() {
    let app = Application::on(Postgres::Latest).await;
    let seen = Arc::new(Mutex::new(Event::default()));
    let captured = Arc::clone(&seen);
    let closure = async move |event: Event, tx: &mut PgConnection| {
        tx.execute("SELECT 1").await?;
        *captured.lock().unwrap() = event;
        Ok(())
    };
    let handler = Handler::new(app.pool.clone(), &app.store, TIMEOUT, closure).await.unwrap();
    let headers_json = r#"{"outbox:source": "shop", "outbox:id": "7", "outbox:time": "", "tenant": "x"}"#.into();
    call(&handler, &Message { headers_json, ..app.claim().await }, "ok").await;
    let event = seen.lock().unwrap();
    assert_eq!(format!("{}/{} {:?}", event.source, event.id, event.headers), r#"shop/7 {"tenant": "x"}"#);
}
