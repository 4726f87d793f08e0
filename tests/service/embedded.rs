//! The program beside an application that has the handler.

use test_support::eventually;
use test_support::program::{Outbox, TempFile};
use test_support::queue::Queue;
use test_support::running::Running;

use crate::fixture::{App, BILLED, STEP, assert_has, message, start};

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_receives_and_leaves_the_messages_to_the_application() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let file = TempFile::new(format!(
        "[service.shop]
         listen = 'off'
         outbox.queue-url = '{0}'
         inbox.ledger = {{ queue-url = '{0}', embedded-handler = true }}",
        queue.url()
    ));
    let program =
        Outbox::new().with_aws().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", app.database.url());
    app.steps(&["1", "2"]).await;
    assert_has(&program.run(&["run", "--service=shop", "--drain"]), "exit 0");
    assert_eq!(app.texts("SELECT concat(status, lease_version) FROM ledger.outbox").await, ["pending0"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_looks_for_the_application() {
    let app = App::new().await;
    let _program = Running::begin(&app.database, &["--schema=ledger", "--embedded-handler"]).await;
    let state = || {
        let report = app.run("check --schema=ledger --embedded-handler --json").json();
        report["checks"].as_array().unwrap().iter().find(|check| check["name"] == "handler").unwrap()["state"].clone()
    };
    assert_eq!(state(), "warning");
    app.steps(&["1"]).await;
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    app.reaches("ledger", &["done"]).await;
    assert_eq!(state(), "ok");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_purges_and_reports_while_the_application_is_down() {
    let app = App::new().await;
    app.steps(&["1", "reject"]).await;
    let running = start(app.consumer().send_to("inbox:ledger")).await;
    app.reaches("ledger", &["done", "dead"]).await;
    running.stop().await;
    app.sql("UPDATE ledger.outbox SET done_at = now() - interval '2 days' WHERE status = 'done'").await;
    let options = ["--schema=ledger", "--embedded-handler", "--retention=1d", "--sample-interval=1s"];
    let program = Running::begin(&app.database, &options).await;
    app.reaches("ledger", &["dead"]).await;
    let gate = r#"outbox_blocked_aggregates{state="dead"} 1"#;
    eventually(gate, || async { program.metrics().await.contains(gate) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_and_the_application_leave_each_other_their_types() {
    let app = App::new().await;
    app.sql("SELECT outbox_require_apply_for('order')").await;
    app.enqueue([message(BILLED, "1"), message(STEP, "2"), message(BILLED, "3")]).await;
    let _program = Running::begin(&app.database, &["--embedded-handler", "--route=invoice=inbox:ledger"]).await;
    app.reaches("public", &["done", "pending", "pending"]).await;
    assert_eq!(app.texts("SELECT last_error FROM outbox WHERE last_error IS NOT NULL").await, [""; 0]);
    let running = start(app.service().handle_own("order")).await;
    app.reaches("public", &["done"; 3]).await;
    assert_eq!(app.entries().await, ["2"]);
    running.stop().await;
}
