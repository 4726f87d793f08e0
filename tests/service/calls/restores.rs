//! The clock of a call across a restore, a repair and a change of the order.

use std::sync::Arc;

use ordered_outbox::service::Service;
use test_support::WithFunction as _;
use test_support::program;

use super::fixture::{Bank, CHARGE, Response, has_entries, has_failed, let_pass, shop};
use crate::fixture::{App, STEP, assert_has, book, message, start, without_timeouts};

fn behind_inbox(app: &App, bank: &Arc<Bank>) -> Service {
    let service = Service::new("shop", app.pool.clone()).inbox_schema("ledger").send_to("inbox:ledger");
    service.on(STEP, book).functions(bank.functions()).configure(without_timeouts)
}

/// Makes the enqueued messages look as if they had been sent to the inbox two days ago.
async fn lose_messages(app: &App) {
    let lose = "UPDATE outbox SET status = 'done', queue = 'ledger', created_at = now() - interval '2 days',
                                  done_at = now() - interval '2 days' WHERE status = 'pending'";
    app.sql(lose).await;
}

fn repair(app: &App) -> program::Ran {
    let repair = "reconcile --consumer-schema=ledger --repair --aggregate-type=order --since=9d --reason=lost --yes";
    let program = program::Outbox::on(&app.database).env("CONSUMER_DATABASE_URL", app.database.url());
    program.run(&repair.split(' ').collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_event_counts_as_called_since_the_backup_or_its_enqueueing() {
    for (backup_age, enqueue_age, status) in [
        (Some("2 days"), "3 days", "dead"),
        (Some("2 hours"), "3 days", "done"),
        (Some("2 days"), "2 hours", "done"),
        (None, "3 days", "dead"),
        (None, "2 hours", "done"),
    ] {
        let app = App::new().await;
        let service = shop(&app, Bank::responding(Response::Approved).functions());
        service.migrate().await.unwrap();
        app.enqueue([message(CHARGE, "10")]).await;
        app.sql(&format!("UPDATE outbox SET created_at = now() - interval '{enqueue_age}'")).await;

        let mut restore = "restore --ignore-schema=ledger --reason=test --yes".to_owned();
        if let Some(age) = backup_age {
            let time = app.texts(&format!("SELECT to_json(now() - interval '{age}') #>> '{{}}'")).await.remove(0);
            restore = format!("{restore} --backup-time={time}");
        }
        assert_has(&app.run(&restore), "exit 0");

        let running = start(service).await;
        app.reaches("public", &[status]).await;
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_the_clock_that_the_backup_holds() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Unconfirmed);
    let running = start(shop(&app, bank.functions())).await;
    app.enqueue([message(CHARGE, "10")]).await;
    has_failed(&app, "public", 1).await;
    running.stop().await;

    app.sql("UPDATE outbox SET created_at = now() - interval '3 days'").await;
    let_pass(&app, "public", "2 hours").await;
    assert_has(&app.run("restore --ignore-schema=ledger --reason=test --yes"), "exit 0");

    bank.respond(Response::Approved);
    let running = start(shop(&app, bank.functions())).await;
    has_entries(&app, &["10 as txn-2"]).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backfill_of_older_events_starts_no_clock() {
    let app = App::new().await;
    app.enqueue([message(CHARGE, "10")]).await;
    lose_messages(&app).await;
    let running = start(behind_inbox(&app, &Bank::responding(Response::Approved))).await;

    assert_has(&repair(&app), "exit 0");
    has_entries(&app, &["10 as txn-1"]).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_starts_the_clock_if_the_inbox_has_had_another_server_since_the_loss() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Approved);
    let running = start(behind_inbox(&app, &bank)).await;
    app.steps(&["step"]).await;
    has_entries(&app, &["step"]).await;
    running.stop().await;

    // The server is younger than both messages.
    app.sql("UPDATE outbox SET created_at = now() - interval '3 days', done_at = now() - interval '3 days'").await;
    app.enqueue([message(CHARGE, "10")]).await;
    app.sql(
        "UPDATE outbox SET status = 'done', queue = 'inbox:ledger', created_at = now() - interval '2 days',
                           done_at = now() - interval '2 days' WHERE status = 'pending';
         SELECT setval('ledger.outbox_server_since', (extract(epoch FROM now()) * 1e6)::bigint)",
    )
    .await;
    assert_has(&repair(&app), "exit 0");

    let running = start(behind_inbox(&app, &bank)).await;
    app.reaches("ledger", &["done", "dead"]).await;
    running.stop().await;
    assert_eq!(bank.calls(), [""; 0]);
}

/// A charge in the inbox that has been tried, and the late message that should have come before it.
async fn tried_before_a_late_message(app: &App, bank: &Arc<Bank>) {
    app.steps(&["step"]).await;
    lose_messages(app).await;
    app.enqueue([message(CHARGE, "10")]).await;

    let running = start(behind_inbox(app, bank)).await;
    has_failed(app, "ledger", 1).await;
    running.stop().await;
    assert_has(&repair(app), " retry ");
}

fn restore_order(app: &App) {
    assert_has(&app.run("retry --event-type=Step --include-blocked --schema=ledger --yes"), "exit 0");
}

// P10
#[tokio::test(flavor = "multi_thread")]
async fn the_result_moves_with_its_message() {
    let app = App::new().await;
    let bank = Bank::with_broken_ledger();
    tried_before_a_late_message(&app, &bank).await;

    bank.mend_ledger();
    restore_order(&app);
    let running = start(behind_inbox(&app, &bank)).await;
    has_entries(&app, &["step", "10 as txn-1"]).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clock_moves_with_its_message() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Unconfirmed);
    tried_before_a_late_message(&app, &bank).await;

    let_pass(&app, "ledger", "1 day").await;
    restore_order(&app);
    let running = start(behind_inbox(&app, &bank)).await;
    app.reaches("ledger", &["done", "dead"]).await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 1);
}
