//! P10 and P11 for the aggregate types that an outbox's own service handles.

use ordered_outbox::service::Service;
use test_support::handler::Handler;
use test_support::program::{Outbox, TempFile};
use test_support::running::Running;
use test_support::{Database, Postgres, WithFunction as _, eventually};

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, start};

async fn requiring_orders() -> App {
    let app = App::new().await;
    app.sql("SELECT outbox_require_apply_for('order')").await;
    app
}

async fn apply(app: &App, id: i64) -> Result<bool, sqlx::Error> {
    let query = sqlx::query_scalar("SELECT outbox_apply(source || '-' || $1) FROM outbox_identity");
    query.bind(id).fetch_one(&app.pool).await
}

#[tokio::test]
async fn an_aggregate_keeps_its_order_across_destinations() {
    for (postgres, _) in Postgres::all() {
        let app = App::of(Database::with_inbox(postgres).await).await;
        app.enqueue([message(STEP, "1"), message(BILLED, "2"), message(STEP, "continue")]).await;
        let running = start(app.service().handle_own("order").route("invoice", "inbox:ledger")).await;
        app.reaches("public", &["done"; 4]).await;
        running.stop().await;
        assert_eq!(app.entries().await, ["1", "continue", "next"]);
        assert_eq!(app.texts("SELECT event_type FROM ledger.outbox").await, ["Billed"]);
        assert_has(&app.run("verify"), "exit 0");
    }
}

#[tokio::test]
async fn only_a_predecessor_of_a_required_type_needs_a_record() {
    let app = requiring_orders().await;
    let ids = app.enqueue([message(STEP, "1"), message(BILLED, "2"), message(STEP, "3")]).await;
    assert_has(&apply(&app, ids[2]).await.unwrap_err(), &format!("is behind message {}", ids[0]));
    assert!(apply(&app, ids[0]).await.unwrap());
    assert!(apply(&app, ids[2]).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_required_type_fails_without_its_record() {
    let app = requiring_orders().await;
    app.enqueue([message(BILLED, "1"), message(STEP, "2")]).await;
    let sign_in_page = Handler::start();
    let _program = Running::begin(&app.database, &["--webhook", &sign_in_page.url()]).await;
    let query = "SELECT CASE WHEN last_error LIKE '%NotApplied%check the URL%' THEN 'caught' ELSE status END \
                 FROM outbox ORDER BY id";
    eventually("it is caught", || async { app.texts(query).await == ["done", "caught"] }).await;
}

#[tokio::test]
async fn the_database_rejects_done_without_a_record() {
    let app = requiring_orders().await;
    app.enqueue([message(BILLED, "1"), message(STEP, "2")]).await;
    app.sql("UPDATE outbox SET status = 'processing', lease_owner = 'released', lease_until = now()").await;
    app.sql("UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL").await;
    assert_eq!(app.texts("SELECT status FROM outbox ORDER BY id").await, ["done", "pending"]);
}

#[tokio::test]
async fn an_early_commit_is_a_gate_that_a_plain_retry_does_not_pass() {
    let app = App::new().await;
    let id = app.steps(&["commit", "2"]).await[0];
    let running = start(app.service().handle_own("order")).await;
    app.reaches("public", &["dead", "pending"]).await;
    running.stop().await;
    assert_eq!(app.run("status --json").json()["contradictions"]["first"][0]["effect"], "refused");
    assert_has(&app.run(&format!("retry {id}")), "--apply-again");
    assert_eq!(app.texts("SELECT status FROM outbox ORDER BY id").await, ["dead", "pending"]);
}

#[tokio::test]
async fn only_a_required_type_is_recorded_as_a_cause() {
    let app = requiring_orders().await;
    let ids = app.enqueue([message(STEP, "1"), message(BILLED, "2")]).await;
    for id in &ids {
        let apply = format!("SELECT outbox_apply(source || '-{id}') FROM outbox_identity");
        app.sql(&format!("{apply}; SELECT outbox_enqueue('mail', 'b', 'Sent', '{{}}')")).await;
    }
    assert_eq!(app.texts("SELECT producer_id FROM outbox_cause").await, [ids[0].to_string()]);
}

#[tokio::test]
async fn earlier_messages_of_the_type_are_no_contradictions() {
    let app = App::new().await;
    app.steps(&["1"]).await;
    app.sql("UPDATE outbox SET status = 'done', done_at = now() - interval '2 days'").await;
    app.sql("SELECT outbox_require_apply_for('order')").await;
    assert_eq!(app.texts("SELECT effect FROM outbox_effects(ARRAY(SELECT id FROM outbox))").await, ["resolved"]);
    assert_has(&app.run("verify"), "exit 0");
}

#[tokio::test]
async fn a_required_type_cannot_go_elsewhere() {
    let app = requiring_orders().await;
    for route in ["--queue-url=inbox:ledger", "--route=order=inbox:ledger"] {
        assert_has(&app.run(&format!("run --drain {route}")), "--waive-apply-for");
    }
    let error = app.consumer().send_to("inbox:ledger").run(std::future::pending::<()>()).await.unwrap_err();
    assert_has(&error, "--waive-apply-for");
}

#[tokio::test]
async fn a_type_moves_to_an_inbox_only_after_its_applied_messages_are_done() {
    let app = requiring_orders().await;
    let ids = app.steps(&["1", "2"]).await;
    apply(&app, ids[0]).await.unwrap();
    assert_has(&app.run("migrate --waive-apply-for=order"), "may be applied but is not done");
    app.sql(&format!("UPDATE outbox SET status = 'done', queue = 'handler', done_at = now() WHERE id = {}", ids[0]))
        .await;
    assert_has(&app.run("migrate --waive-apply-for=order"), "exit 0");
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    app.reaches("ledger", &["done"]).await;
    assert_eq!(app.entries().await, ["2"]);
    running.stop().await;
    let file =
        TempFile::new("[service.shop]\noutbox.route.order = 'inbox:ledger'\ninbox.ledger.embedded-handler = true");
    let program = Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", app.database.url());
    assert_has(&program.run(&["reconcile", "--older-than=0s"]), "1 message compared: no difference");
    for inbox in ["ledger", "mail"] {
        let history = app.run(&format!("consumer add inbox:{inbox} --aggregate-type=order --from=all --reason=test"));
        assert_has(&history, "it applies them again");
        assert_eq!(history.code, 2);
    }
}

#[tokio::test]
async fn a_migration_adds_types_and_keeps_their_names() {
    let app = requiring_orders().await;
    let awkward = r#"{ü'"\$$}"#;
    app.sql(&app.run(&format!("migrate --print --require-apply-for={awkward}")).stdout).await;
    let migrated = app.run("migrate --require-apply-for=NULL --json").json();
    assert_eq!(migrated["require_apply_for"], serde_json::json!(["order", awkward, "NULL"]));
}

#[tokio::test]
async fn a_type_is_not_required_while_a_dispatcher_sends_it_elsewhere() {
    let app = App::new().await;
    app.steps(&["1"]).await;
    let running = start(app.consumer().route("order", "inbox:ledger")).await;
    app.reaches("public", &["done"]).await;
    assert_has(&app.service().handle_own("order").migrate().await.unwrap_err(), "stop it first");
    running.stop().await;
}

#[tokio::test]
async fn the_first_handle_own_is_deployed_in_two_steps_and_rolled_back() {
    const TWO_STEPS: &str = "first deploy a release with a `route` for each type in place of `send_to`, and then one \
                             that adds `handle_own`";
    let app = App::new().await;
    let shop = || Service::new("shop", app.pool.clone());
    let with_send_to = shop().send_to("inbox:ledger");
    let with_route = shop().route("invoice", "inbox:ledger");
    let with_handle_own = with_route.clone().handle_own("order").on(STEP, book);

    // The direct way is refused before it changes anything.
    let first = start(with_send_to.clone()).await;
    app.enqueue([message(BILLED, "1")]).await;
    app.reaches("public", &["done"]).await;
    assert_has(&with_handle_own.migrate().await.unwrap_err(), TWO_STEPS);

    // Each release starts beside its predecessor.
    let second = start(with_route.clone()).await;
    first.stop().await;
    app.expire_route_leases("public", "routes ? ''").await;
    app.enqueue([message(BILLED, "2")]).await;
    app.reaches("public", &["done"; 2]).await;
    let third = start(with_handle_own.clone()).await;
    app.enqueue([message(STEP, "3"), message(BILLED, "4")]).await;
    app.reaches("public", &["done"; 4]).await;
    second.stop().await;

    // After a rollback, the type waits for its function.
    let second = start(with_route).await;
    third.stop().await;
    app.enqueue([STEP.message("b", &"5".to_owned()).unwrap()]).await;
    app.enqueue([message(BILLED, "6")]).await;
    app.reaches("public", &["done", "done", "done", "done", "pending", "done"]).await;
    assert_has(&with_send_to.run(std::future::pending::<()>()).await.unwrap_err(), TWO_STEPS);

    let third = start(with_handle_own).await;
    app.reaches("public", &["done"; 6]).await;
    tokio::join!(second.stop(), third.stop());
    assert_eq!(app.entries().await, ["3", "5"]);
    let sent = app.texts(r#"SELECT btrim(payload::json #>> '{}', '"') FROM ledger.outbox ORDER BY id"#).await;
    assert_eq!(sent, ["1", "2", "4", "6"]);
}

#[tokio::test]
async fn a_late_commit_waits_for_an_operator() {
    let app = App::new().await;
    let running = start(app.service().handle_own("order")).await;
    let mut slow = app.pool.begin().await.unwrap();
    sqlx::query("SET LOCAL outbox.guarded = 'on'").execute(&mut *slow).await.unwrap();
    let insert = r#"INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
                    VALUES ('order', 'a', 'Step', '"1"') RETURNING id"#;
    let id: i64 = sqlx::query_scalar(insert).fetch_one(&mut *slow).await.unwrap();
    app.steps(&["2"]).await;
    app.reaches("public", &["done"]).await;
    slow.commit().await.unwrap();
    let failed = "SELECT status FROM outbox WHERE last_error LIKE '%out of order%'";
    eventually("it is rejected", || async { !app.texts(failed).await.is_empty() }).await;
    running.stop().await;

    assert_has(&app.run(&format!("retry {id}")), "exit 0");
    let running = start(app.service().handle_own("order")).await;
    app.reaches("public", &["done"; 2]).await;
    assert_eq!(app.entries().await, ["2", "1"]);
    running.stop().await;
}
