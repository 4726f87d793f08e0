//! Once a call has returned, a retry runs only the second step.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ordered_outbox::service::{Event, FailureKind, Functions, HandlerError, Service};
use sqlx::PgTransaction;
use test_support::{WithFunction as _, eventually, program};

use super::fixture::{Bank, CHARGE, Response, has_entries, has_failed, let_pass, shop};
use crate::fixture::{App, STEP, Started, assert_has, book, message, start, without_timeouts};

/// A gate whose call has succeeded, and its id. The second step works again.
async fn answered_gate(app: &App) -> (Arc<Bank>, Started, i64) {
    let bank = Bank::with_broken_ledger();
    let running = start(shop(app, bank.functions())).await;
    let id = app.enqueue([message(CHARGE, "10")]).await[0];

    app.reaches("public", &["dead"]).await;
    bank.mend_ledger();
    (bank, running, id)
}

fn replace(app: &App, id: i64, option: &str) -> program::Ran {
    let command = format!("replace {id} --payload-file=- --reason=test{option}");
    program::Outbox::on(&app.database).stdin(r#""20""#).run(&command.split(' ').collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_runs_only_the_second_step_however_late_it_comes() {
    let app = App::new().await;
    let (bank, running, id) = answered_gate(&app).await;

    let_pass(&app, "public", "3 days").await;
    assert_has(&app.run(&format!("retry {id}")), "exit 0");
    has_entries(&app, &["10 as txn-1"]).await;
    running.stop().await;

    assert_eq!(bank.calls(), ["10 in try 1"]);
    assert_eq!(app.texts("SELECT result FROM outbox_call").await, [""; 0]);
}

#[tokio::test]
async fn the_result_outlasts_a_timeout_of_the_second_step() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Approved);
    let service = shop(&app, bank.functions()).configure(|config| config.publish_timeout = Duration::from_secs(2));
    let running = start(service).await;
    let mut lock = app.pool.begin().await.unwrap();
    sqlx::query("LOCK entries").execute(&mut *lock).await.unwrap();

    app.enqueue([message(CHARGE, "10")]).await;
    let timeouts = "SELECT error FROM outbox_failure WHERE error ~ 'the second step exceeded its timeout of 2s'";
    eventually("it times out", || async { !app.texts(timeouts).await.is_empty() }).await;
    lock.rollback().await.unwrap();

    has_entries(&app, &["10 as txn-1"]).await;
    running.stop().await;
}

// P7
#[tokio::test]
async fn a_failing_second_step_spends_attempts_while_other_functions_succeed() {
    async fn fail(_: &Bank, _: Event<String>, _: String, _: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        Err("a bug".into())
    }

    let app = App::new().await;
    let bank = Bank::responding(Response::Approved);
    let functions = Functions::new(Arc::clone(&bank)).on_remote(CHARGE, Bank::call, fail);
    let service = shop(&app, functions).configure(|config| {
        config.patience.max_attempts = 2;
        config.patience.backoff.cap = Duration::from_millis(200);
    });
    let running = start(service).await;

    app.enqueue((0..5).map(|nth| CHARGE.message(format!("order-{nth}"), &"10".to_owned()).unwrap())).await;
    eventually("all are gates", || async {
        app.steps(&["step"]).await;
        app.texts("SELECT status FROM outbox WHERE status = 'dead'").await.len() == 5
    })
    .await;
    running.stop().await;

    assert_eq!(bank.calls().len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_say_that_the_call_has_succeeded() {
    let app = App::new().await;
    let (_, running, id) = answered_gate(&app).await;
    running.stop().await;

    for command in [format!("show {id}"), "blocked".into(), format!("skip {id} --reason=test --dry-run")] {
        assert_has(&app.run(&command).stdout, "the call to the provider has succeeded");
    }
    assert_has(&app.run("skip --aggregate=a --reason=test --dry-run").stderr, "the call to the provider has succeeded");
    assert_eq!(app.run("blocked --json").json()["blocked"][0]["call"]["state"], "succeeded");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_is_shown_only_with_the_payload_and_is_erased_with_it() {
    let app = App::new().await;
    let (_, running, id) = answered_gate(&app).await;
    running.stop().await;

    assert!(!app.run(&format!("show {id} --json")).stdout.contains("txn-1"));
    assert_has(&app.run(&format!("skip {id} --reason=test")), "exit 0");
    assert_eq!(app.run(&format!("show {id} --payload --json")).json()["call_result"], "txn-1");

    assert_has(&app.run(&format!("erase {id} --reason=test --yes")), "exit 0");
    assert_eq!(app.texts("SELECT result FROM outbox_call").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_is_deleted_with_its_message() {
    let app = App::new().await;
    let (_, running, _) = answered_gate(&app).await;
    running.stop().await;

    app.sql("DELETE FROM outbox").await;
    assert_eq!(app.texts("SELECT result FROM outbox_call").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_must_keep_or_discard_the_result() {
    for (option, entry) in [(" --keep-result", "20 as txn-1"), (" --discard-result", "20 as txn-2")] {
        let app = App::new().await;
        let (_, running, id) = answered_gate(&app).await;

        assert_has(&replace(&app, id, "").stderr, "its call to the provider has succeeded. Add --keep-result");
        assert_has(&replace(&app, id, option), "exit 0");
        has_entries(&app, &[entry]).await;
        running.stop().await;

        let audited = app.texts("SELECT action FROM outbox_audit WHERE kind = 'message' ORDER BY id").await;
        assert_eq!(audited, [option.trim_start_matches([' ', '-']), "replace"]);
    }
}

/// An event whose only try has had this response, and its id. No dispatcher runs any more.
async fn tried_once(app: &App, response: Response) -> i64 {
    let running = start(shop(app, Bank::responding(response).functions())).await;
    let id = app.enqueue([message(CHARGE, "10")]).await[0];

    has_failed(app, "public", 1).await;
    running.stop().await;
    id
}

// P14
#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_after_an_unconfirmed_call_must_say_that_it_was_not_executed() {
    let app = App::new().await;
    let id = tried_once(&app, Response::Unconfirmed).await;

    assert_has(&replace(&app, id, "").stderr, "the provider may have executed its call with the old contents");
    assert_eq!(app.texts("SELECT payload #>> '{}' FROM outbox").await, ["10"]);

    assert_has(&replace(&app, id, " --not-executed"), "exit 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_after_a_refused_connection_asks_nothing_about_the_call() {
    let app = App::new().await;
    let id = tried_once(&app, Response::Refused).await;

    assert_has(&replace(&app, id, " --not-delivered"), "exit 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_after_the_providers_refusal_asks_nothing_about_the_call() {
    let app = App::new().await;
    let id = tried_once(&app, Response::Declined).await;

    assert_has(&replace(&app, id, ""), "exit 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discarded_result_does_not_restart_the_lifetime_of_the_key() {
    let app = App::new().await;
    let (bank, running, id) = answered_gate(&app).await;

    let_pass(&app, "public", "1 day").await;
    assert_has(&replace(&app, id, " --discard-result"), "exit 0");
    has_failed(&app, "public", 2).await;
    running.stop().await;

    assert_eq!(app.run("blocked --json").json()["blocked"][0]["kind"], "KeyExpired");
    assert_eq!(bank.calls().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_has_succeeded_cannot_be_declared_as_not_executed() {
    let app = App::new().await;
    let (_, running, id) = answered_gate(&app).await;
    running.stop().await;

    assert_has(&app.run(&format!("retry {id} --not-executed --reason=test")).stderr, "--not-executed is wrong");
    app.reaches("public", &["dead"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supplied_result_cannot_overwrite_that_of_the_provider() {
    let app = App::new().await;
    let (_, running, id) = answered_gate(&app).await;
    running.stop().await;

    let program = program::Outbox::on(&app.database).stdin(r#""declined""#);
    let refused = program.run(&["retry", &id.to_string(), "--result-file=-", "--reason=test"]);
    assert_has(&refused.stderr, "would overwrite the provider's own result");
    assert_eq!(app.texts("SELECT result FROM outbox_call").await, [r#""txn-1""#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_without_a_call_never_runs_an_event_that_has_a_result() {
    let app = App::new().await;
    let (_, running, id) = answered_gate(&app).await;
    running.stop().await;

    let in_transaction = Service::new("shop", app.pool.clone()).handle_own("order").on(CHARGE, book);
    let running = start(in_transaction.configure(without_timeouts)).await;
    assert_has(&app.run(&format!("retry {id}")), "exit 0");
    has_failed(&app, "public", 2).await;
    running.stop().await;

    assert_has(&app.texts("SELECT last_error FROM outbox").await[0], "has the result of a call to a provider");
    assert_eq!(app.entries().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_that_the_next_release_cannot_read_waits_without_a_call() {
    async fn call(_: &Bank, _: &Event<String>) -> Result<u32, HandlerError> {
        panic!("it is called again")
    }
    async fn record(_: &Bank, _: Event<String>, _: u32, _: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        Ok(())
    }

    let app = App::new().await;
    let (bank, running, id) = answered_gate(&app).await;
    running.stop().await;

    let running = start(shop(&app, Functions::new(bank).on_remote(CHARGE, call, record))).await;
    assert_has(&app.run(&format!("retry {id}")), "exit 0");
    has_failed(&app, "public", 2).await;
    running.stop().await;

    let state = app.texts("SELECT concat(status, ' ', attempts, ' ', last_error) FROM outbox").await.remove(0);
    assert_has(&state, "pending 0 handler failed: InvalidPayload");
    let text = app.texts("SELECT text FROM outbox_failure_text ORDER BY number DESC").await.remove(0);
    assert_has(&text, "the result of the call for Charge");
    assert!(!text.contains("txn-1"), "{text}");
}

#[tokio::test]
async fn a_result_that_cannot_be_stored_makes_a_gate() {
    type Unstorable = HashMap<(u8, u8), u8>;
    async fn call(_: &Bank, _: &Event<String>) -> Result<Unstorable, HandlerError> {
        Ok([((1, 2), 3)].into())
    }
    async fn record(_: &Bank, _: Event<String>, _: Unstorable, _: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        Ok(())
    }

    let app = App::new().await;
    let running = start(shop(&app, Functions::new(Bank::default()).on_remote(CHARGE, call, record))).await;
    app.enqueue([message(CHARGE, "10")]).await;
    app.reaches("public", &["dead"]).await;
    running.stop().await;

    assert_has(&app.texts("SELECT last_error FROM outbox").await[0], "has succeeded, but its result cannot be stored");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_safe_to_repeat_stores_no_result_and_has_no_gate() {
    let app = App::new().await;
    let bank = Bank::with_broken_ledger();
    let running = start(shop(&app, bank.functions().safe_to_repeat(CHARGE))).await;
    let id = app.enqueue([message(CHARGE, "10")]).await[0];
    app.reaches("public", &["dead"]).await;
    assert_eq!(app.texts("SELECT result FROM outbox_call").await, [""; 0]);

    bank.mend_ledger();
    let_pass(&app, "public", "3 days").await;
    assert_has(&app.run(&format!("retry {id}")), "exit 0");
    has_entries(&app, &["10 as txn-2"]).await;
    running.stop().await;
}

#[tokio::test]
async fn the_test_helper_keeps_the_result_for_a_retry() {
    let app = App::new().await;
    let bank = Bank::with_broken_ledger();
    let test = shop(&app, bank.functions()).test().await.unwrap();

    test.deliver(CHARGE, "a", &"10".to_owned()).await.unwrap_err();
    bank.mend_ledger();
    test.deliver(CHARGE, "a", &"10".to_owned()).await.unwrap();

    assert_eq!((bank.calls().len(), app.entries().await), (1, vec!["10 as txn-1".to_owned()]));
}

// P3
#[tokio::test]
async fn the_test_helper_lets_no_event_overtake_an_unfinished_one() {
    let app = App::new().await;
    let bank = Bank::responding(Response::Unconfirmed);
    let test = shop(&app, bank.functions()).test().await.unwrap().without_rollback_check();
    let (payout, freeze) = ("10".to_owned(), "freeze".to_owned());
    test.deliver(CHARGE, "a", &payout).await.unwrap_err();

    let waiting = test.deliver(STEP, "a", &freeze).await.unwrap_err();
    assert_eq!(waiting.kind(), FailureKind::Deferred);
    assert_has(&waiting, "Step waits behind the unfinished Charge of a");
    test.deliver(STEP, "b", &"other".to_owned()).await.unwrap();

    bank.respond(Response::Approved);
    test.deliver(CHARGE, "a", &payout).await.unwrap();
    test.deliver(STEP, "a", &freeze).await.unwrap();
    assert_eq!(app.entries().await, ["other", "10 as txn-2", "freeze"]);
    assert_eq!(bank.calls(), ["10 in try 1", "10 in try 2"]);
}

#[tokio::test]
async fn the_test_helper_can_skip_an_unfinished_event() {
    let app = App::new().await;
    let test = shop(&app, Bank::responding(Response::Unconfirmed).functions()).test().await.unwrap();
    test.deliver(CHARGE, "a", &"10".to_owned()).await.unwrap_err();

    test.skip("a");
    test.deliver(STEP, "a", &"next".to_owned()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_an_event_that_calls_a_provider_needs_its_type_named() {
    let app = App::new().await;
    let running = start(shop(&app, Bank::responding(Response::Approved).functions())).await;
    app.enqueue([message(STEP, "step"), message(STEP, "step"), message(CHARGE, "10")]).await;
    app.reaches("public", &["done"; 3]).await;
    running.stop().await;

    let refused = app.run("resend again --since=1h --reason=bug --yes");
    assert_has(&refused.stderr, r#"a copy of "Charge" calls its provider again"#);
    assert_has(&refused.stderr, r#"1 of "Charge", 2 of "Step""#);
    app.reaches("public", &["done"; 3]).await;

    let named = app.run("resend again --event-type=Step --event-type=Charge --reason=bug --dry-run");
    assert_has(&named.stdout, "1 of Charge\n2 of Step");
}
