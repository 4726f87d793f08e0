//! Events that share a transaction, in a running service and in the helper for tests.

mod fixture;
mod records;
mod requests;

use ordered_outbox::service::{FailureKind, Functions, Service};
use test_support::eventually;

use self::fixture::{Calls, event, sharing};
use crate::fixture::{App, BILLED, STEP, assert_has, refusal, start};

async fn statuses(app: &App) -> Vec<String> {
    app.texts("SELECT status || ' ' || count(*) FROM outbox GROUP BY status ORDER BY status").await
}

// P10
#[tokio::test]
async fn a_backlog_is_applied_once_and_in_order_in_shared_transactions() {
    let app = App::new().await;
    let values: Vec<_> = (0..300).map(|number| format!("{}{number}", ["a", "b", "c"][number % 3])).collect();
    app.enqueue(values.iter().map(|value| event(value))).await;

    let running = start(sharing(&app, &Calls::default()).route("order", "inbox:ledger").inbox_schema("ledger")).await;
    app.reaches("ledger", &["done"; 300]).await;
    running.stop().await;

    let mut expected = values;
    expected.sort_by_key(|value| value.as_bytes()[0]);
    assert_eq!(app.texts("SELECT value FROM entries ORDER BY left(value, 1), position").await, expected);
    assert!(app.texts("SELECT DISTINCT xmin::text FROM entries").await.len() < 300);
    assert_has(&app.run("--schema=ledger verify"), "exit 0");
}

// P7, P10
#[tokio::test]
async fn a_culprit_becomes_the_only_gate_and_its_predecessors_spend_no_attempt() {
    for (mistake, most_calls) in [("reject", 2), ("rollback", 1)] {
        let (app, calls) = (App::new().await, Calls::default());
        let culprit = format!("a {mistake}");
        let mut values: Vec<_> = (0..30).map(|number| format!("a{number}")).collect();
        app.enqueue(values.iter().chain([&culprit, &"a31".to_owned()]).map(|value| event(value))).await;

        let running = start(sharing(&app, &calls).handle_own("order")).await;
        eventually("it is a gate", || async { statuses(&app).await == ["dead 1", "done 30", "pending 1"] }).await;
        running.stop().await;

        assert_eq!(app.texts("SELECT DISTINCT attempts::text FROM outbox WHERE status = 'done'").await, ["1"]);
        assert!(calls.made().iter().filter(|value| **value == culprit).count() <= most_calls);
        assert_eq!(calls.failed(), [culprit]);
        values.sort();
        assert_eq!(app.texts("SELECT value FROM entries ORDER BY value COLLATE \"C\"").await, values);
    }
}

#[tokio::test]
async fn the_start_refuses_sharing_without_shared_requests() {
    let app = App::new().await;

    let refused = refusal(sharing(&app, &Calls::default()).handle_own("order").batching(false)).await;

    assert_has(&refused, "so `share_transactions` would have no effect");
}

#[tokio::test]
async fn the_helper_delivers_several_events_in_one_transaction() {
    let (app, calls) = (App::new().await, Calls::default());
    let test = sharing(&app, &calls).inbox_schema("ledger").test().await.unwrap();

    test.deliver_together(["a1", "b1", "a2"].map(event)).await.unwrap();

    assert_eq!(fixture::transactions(&app).await, ["a1,b1,a2"]);
    assert_eq!(calls.made(), ["a1", "b1", "a2", "a1", "b1", "a2"]);
}

#[tokio::test]
async fn the_helper_returns_the_first_error_of_a_group_and_applies_nothing() {
    let app = App::new().await;
    let test = sharing(&app, &Calls::default()).handle_own("order").test().await.unwrap();

    let error = test.deliver_together(["a1", "b reject"].map(event)).await.unwrap_err();

    assert_eq!(error.kind(), FailureKind::Permanent);
    assert_eq!(app.entries().await, [""; 0]);
}

#[tokio::test]
#[should_panic(expected = "Step shares no transaction")]
async fn the_helper_makes_no_group_that_production_would_not() {
    let app = App::new().await;
    let functions = Functions::new(Calls::default()).on(STEP, Calls::act);
    let test = Service::new("shop", app.pool.clone()).functions(functions).handle_own("order").test().await.unwrap();

    let _panics = test.deliver_together(["a1", "b1"].map(event)).await;
}

#[tokio::test]
#[should_panic(expected = "Billed never shares a transaction with Step")]
async fn the_helper_makes_no_group_of_two_sets() {
    let app = App::new().await;
    let billing = Functions::new(Calls::default()).share_transactions().on(BILLED, Calls::act);
    let test = sharing(&app, &Calls::default()).functions(billing).inbox_schema("ledger").test().await.unwrap();

    let _panics = test.deliver_together([event("a1"), BILLED.message("b", &"b1".to_owned()).unwrap()]).await;
}
