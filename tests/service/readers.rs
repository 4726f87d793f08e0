//! A login that can only read the tables sees what their owner sees.

use ordered_outbox::service::{ExternalEvent, Service};
use sqlx::{AssertSqlSafe, Executor as _};

use test_support::program::Outbox;

use crate::fixture::{App, assert_has, start};

const COMMANDS: [&str; 7] = ["status", "show 1", "show 2", "history a", "blocked", "audit", "verify"];

async fn role(app: &App) -> String {
    let role = format!("reader{:08x}", rand::random::<u32>());
    app.sql(&format!("CREATE ROLE {role}")).await;
    role
}

/// Lets the service apply a message, and make a gate of one whose function commits by itself.
async fn handle(app: &App, service: Service, schema: &str) {
    let running = start(service).await;
    app.steps(&["1", "commit"]).await;
    app.reaches(schema, &["done", "dead"]).await;
    running.stop().await;
}

async fn assert_readers_can_run(app: &App, schema: &str, commands: &[&str]) {
    let granted = role(app).await;
    app.sql(&format!("GRANT USAGE ON SCHEMA {schema} TO {granted}")).await;
    app.sql(&format!("GRANT SELECT ON ALL TABLES IN SCHEMA {schema} TO {granted}")).await;
    for command in commands {
        let words: Vec<_> = command.split(' ').chain(["--schema", schema]).collect();
        let of_owner = Outbox::on(&app.database).run(&words);
        for role in ["pg_read_all_data", &granted] {
            let url = format!("{}?options[role]={role}", app.database.url());
            let ran = Outbox::new().env("DATABASE_URL", &url).run(&words);
            assert!(!ran.to_string().contains("permission denied"), "{command} as {role}: {ran}");
            assert_eq!(ran.code, of_owner.code, "{command} as {role}: {ran}");
        }
    }
}

#[tokio::test]
async fn a_reader_can_inspect_messages_that_are_stored_once() {
    let app = App::new().await;
    handle(&app, app.service().handle_own("order"), "public").await;
    assert_readers_can_run(&app, "public", &COMMANDS).await;
}

#[tokio::test]
async fn a_reader_can_inspect_an_inbox() {
    let app = App::new().await;
    handle(&app, app.consumer().send_to("inbox:ledger"), "ledger").await;
    assert_readers_can_run(&app, "ledger", &COMMANDS).await;
}

#[tokio::test]
async fn a_reader_can_inspect_a_skipped_event() {
    let app = App::new().await;
    let event = ExternalEvent {
        source: "stripe",
        id: "evt_1",
        aggregate_type: "order",
        aggregate_id: "a",
        event_type: "Unknown",
        body: "{}",
    };
    app.consumer().receive_or_skip(event).await.unwrap();
    assert_readers_can_run(&app, "ledger", &["status", "show 1"]).await;
}

#[tokio::test]
async fn a_role_that_cannot_read_the_tables_learns_nothing_from_the_functions() {
    let app = App::new().await;
    let role = role(&app).await;
    for call in ["effects('{1}')", "unapplied('{1}')", "refused_gates()", "unskip_obstacle(1)"] {
        let mut tx = app.pool.begin().await.unwrap();
        let sql = format!("SET LOCAL ROLE {role}; SELECT outbox_read_{call}");
        assert_has(&tx.execute(AssertSqlSafe(sql)).await.unwrap_err(), "permission denied for table outbox");
    }
}
