//! No call is repeated once the provider may have forgotten its idempotency key.

use std::sync::Arc;
use std::time::Duration;

use ordered_outbox::service::{Event, HandlerError, Service};
use sqlx::PgTransaction;
use test_support::WithFunction as _;
use test_support::{eventually, program};

use super::fixture::{Bank, CHARGE, LONG, Response, has_entries, has_failed, let_pass, shop};
use crate::fixture::{App, STEP, Started, assert_has, message, start, without_timeouts};

/// An event whose first try has had this response, and its id. The bank approves from then on.
async fn tried_once(app: &App, response: Response) -> (Arc<Bank>, Started, i64) {
    let bank = Bank::responding(response);
    let running = start(shop(app, bank.functions())).await;
    let id = app.enqueue([message(CHARGE, "10")]).await[0];

    has_failed(app, "public", 1).await;
    bank.respond(Response::Approved);
    (bank, running, id)
}

async fn expired_gate(app: &App) -> (Arc<Bank>, Started, i64) {
    let tried = tried_once(app, Response::Unconfirmed).await;
    let_pass(app, "public", "23 hours").await;
    app.reaches("public", &["dead"]).await;
    tried
}

fn supply(app: &App, target: &str, result: &str) -> program::Ran {
    program::Outbox::on(&app.database).stdin(result).run(&["retry", target, "--result-file=-", "--reason=found"])
}

async fn audited(app: &App) -> Vec<String> {
    app.texts("SELECT action FROM outbox_audit WHERE kind = 'message' ORDER BY id").await
}

#[tokio::test]
async fn a_call_is_repeated_while_its_key_lasts() {
    let app = App::new().await;
    let (bank, running, _) = tried_once(&app, Response::Unconfirmed).await;

    let_pass(&app, "public", "22 hours 50 minutes").await;
    has_entries(&app, &["10 as txn-2"]).await;
    running.stop().await;

    assert_eq!(bank.calls(), ["10 in try 1", "10 in try 2"]);
}

// P7
#[tokio::test(flavor = "multi_thread")]
async fn an_expired_key_makes_a_gate_instead_of_a_call() {
    let app = App::new().await;
    let (bank, running, id) = expired_gate(&app).await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 1);
    assert_eq!(app.run("blocked --json").json()["blocked"][0]["kind"], "KeyExpired");
    assert_has(&app.run(&format!("show {id}")).stdout, "Look the charge up at the provider");
}

#[tokio::test]
async fn the_lifetime_counts_from_the_first_call_that_may_have_arrived() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Unconfirmed);
    let running = start(shop(&app, bank.functions().key_lifetime(CHARGE, Duration::from_hours(5)))).await;
    app.enqueue([message(CHARGE, "10")]).await;

    for (tries, next_response) in [(1, Response::Refused), (2, Response::Unconfirmed), (3, Response::Approved)] {
        has_failed(&app, "public", tries).await;
        bank.respond(next_response);
        let_pass(&app, "public", "2 hours").await;
    }
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 3);
}

#[tokio::test]
async fn tries_that_were_not_executed_start_no_clock() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Refused);
    let running = start(shop(&app, bank.functions())).await;
    app.enqueue([message(CHARGE, "10")]).await;

    let steps = [(Response::Refused, "2 days"), (Response::Unconfirmed, "2 days"), (Response::Approved, "22 hours")];
    for (tried, (next_response, time)) in steps.into_iter().enumerate() {
        has_failed(&app, "public", tried + 1).await;
        bank.respond(next_response);
        let_pass(&app, "public", time).await;
    }
    has_entries(&app, &["10 as txn-4"]).await;
    running.stop().await;
}

#[tokio::test]
async fn an_old_event_that_was_never_tried_is_called() {
    let app = App::new().await;
    let service = shop(&app, Bank::responding(Response::Approved).functions());
    service.migrate().await.unwrap();
    app.enqueue([message(CHARGE, "10")]).await;
    app.sql("UPDATE outbox SET created_at = now() - interval '9 days', lease_version = 4").await;

    let running = start(service).await;
    has_entries(&app, &["10 as txn-1"]).await;
    running.stop().await;
}

#[tokio::test]
async fn an_expired_lease_counts_as_a_call_even_after_a_refusal() {
    let app = App::new().await;
    let (bank, running, _) = tried_once(&app, Response::Refused).await;
    running.stop().await;

    let killed =
        "UPDATE outbox SET status = 'processing', lease_version = 2, lease_owner = 'killed', lease_until = now()";
    app.sql(killed).await;
    let_pass(&app, "public", "1 day").await;
    let running = start(shop(&app, bank.functions())).await;
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 1);
}

#[tokio::test]
async fn the_try_of_a_function_without_a_call_counts_as_a_call() {
    async fn defer(_: Event<String>, _: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        Err(HandlerError::deferred("500", LONG))
    }

    let app = App::new().await;
    let in_transaction = Service::new("shop", app.pool.clone()).handle_own("order").on(CHARGE, defer);
    let running = start(in_transaction.configure(without_timeouts)).await;
    app.enqueue([message(CHARGE, "10")]).await;
    has_failed(&app, "public", 1).await;
    running.stop().await;

    let_pass(&app, "public", "1 day").await;
    let bank = Bank::responding(Response::Approved);
    let running = start(shop(&app, bank.functions())).await;
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_eq!(bank.calls(), [""; 0]);
}

/// Runs a release without a function for the charge, until so many tries have failed in all.
async fn fail_without_function(app: &App, tries: usize) {
    let running = start(app.service().handle_own("order").configure(without_timeouts)).await;
    eventually(&format!("{tries} tries have failed"), || async {
        app.sql("UPDATE outbox SET available_at = now() WHERE status = 'pending'").await;
        app.texts("SELECT error FROM outbox_failure").await.len() >= tries
    })
    .await;
    running.stop().await;
}

#[tokio::test]
async fn an_event_that_waits_for_its_function_does_not_age() {
    let app = App::new().await;
    app.enqueue([message(CHARGE, "10")]).await;
    fail_without_function(&app, 2).await;

    let_pass(&app, "public", "2 days").await;
    let running = start(shop(&app, Bank::responding(Response::Approved).functions())).await;
    has_entries(&app, &["10 as txn-1"]).await;
    running.stop().await;
}

#[tokio::test]
async fn a_rollback_to_a_release_without_the_function_keeps_the_age_of_a_call() {
    let app = App::new().await;
    let (bank, running, _) = tried_once(&app, Response::Unconfirmed).await;
    running.stop().await;

    let_pass(&app, "public", "22 hours").await;
    fail_without_function(&app, 3).await;

    let_pass(&app, "public", "1 hour").await;
    let running = start(shop(&app, bank.functions())).await;
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_has(&app.texts("SELECT last_error FROM outbox").await[0], "KeyExpired");
    assert_eq!(bank.calls(), ["10 in try 1"]);
}

// P10
#[tokio::test]
async fn a_recorded_event_is_done_although_its_key_has_expired() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Approved);
    let running = start(shop(&app, bank.functions())).await;
    app.enqueue([message(CHARGE, "10")]).await;
    app.reaches("public", &["done"]).await;

    app.sql("UPDATE outbox SET status = 'pending', done_at = NULL, first_tried_at = now() - interval '2 days'").await;
    app.reaches("public", &["done"]).await;
    running.stop().await;

    assert_eq!(app.texts("SELECT message_id::text FROM outbox_call").await, [""; 0]);
    assert_eq!(bank.calls().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_routine_retry_passes_the_gate() {
    let app = App::new().await;
    let (_, running, id) = expired_gate(&app).await;
    running.stop().await;

    assert_has(
        &app.run(&format!("retry {id}")).stderr,
        "retry it with --result-file, and otherwise add --not-executed",
    );
    assert_has(&app.run("retry --aggregate-type=order --yes").stdout, "rejected");

    let retry_of_0_9_0 = sqlx::query(include_str!("../../inbox/stop_waiting/retry_0_9_0.sql"));
    let refused =
        retry_of_0_9_0.bind([id]).bind([2_i64]).bind("ann").bind("routine").bind("dead").execute(&app.pool).await;
    assert_has(&refused.unwrap_err(), "may have been executed by a provider");
    app.reaches("public", &["dead"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supplied_result_runs_only_the_second_step() {
    let app = App::new().await;
    let (bank, running, id) = expired_gate(&app).await;

    assert_has(&supply(&app, &id.to_string(), r#""txn-found""#), "exit 0");
    has_entries(&app, &["10 as txn-found"]).await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 1);
    assert_eq!(audited(&app).await, ["supply-result", "retry"]);
    assert_eq!(app.texts("SELECT action FROM outbox_audit AS entry WHERE entry::text ~ 'txn'").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supplied_result_that_the_function_cannot_read_can_be_supplied_again() {
    let app = App::new().await;
    let (_, running, id) = expired_gate(&app).await;
    assert_has(&supply(&app, &id.to_string(), "7"), "exit 0");
    has_failed(&app, "public", 3).await;
    assert_has(&app.run(&format!("show {id}")).stdout, "supply it again");

    assert_has(&supply(&app, &id.to_string(), r#""txn-found""#), "exit 0");
    has_entries(&app, &["10 as txn-found"]).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supplied_result_must_be_json_and_for_one_message() {
    let app = App::new().await;
    let (_, running, id) = expired_gate(&app).await;
    running.stop().await;

    assert_has(&supply(&app, &id.to_string(), "txn-found").stderr, "the new result is not JSON");
    assert_has(&supply(&app, "--aggregate=a", r#""txn-found""#), "exit 2");
    assert_eq!(audited(&app).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmation_that_nothing_was_executed_restarts_the_clock_in_bulk() {
    let app = App::new().await;
    let (bank, running, _) = expired_gate(&app).await;

    bank.respond(Response::Unconfirmed);
    assert_has(&app.run("retry --event-type=Charge --not-executed --reason=checked --yes"), "exit 0");
    has_failed(&app, "public", 3).await;
    assert_eq!(audited(&app).await, ["not-executed", "retry"]);

    let_pass(&app, "public", "23 hours").await;
    has_failed(&app, "public", 4).await;
    running.stop().await;

    app.reaches("public", &["dead"]).await;
    assert_eq!(bank.calls(), ["10 in try 1", "10 in try 3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_on_a_call_is_refused_for_a_type_that_makes_none() {
    let app = App::new().await;
    let running = start(shop(&app, Bank::responding(Response::Approved).functions())).await;
    let id = app.enqueue([message(STEP, "reject")]).await[0];
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_has(&app.run(&format!("retry {id} --not-executed --reason=test")).stderr, "calls no provider");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skip_passes_the_gate() {
    let app = App::new().await;
    let (_, running, id) = expired_gate(&app).await;
    app.steps(&["next"]).await;

    assert_has(&app.run(&format!("skip {id} --reason=refunded")), "exit 0");
    has_entries(&app, &["next"]).await;
    running.stop().await;
}
