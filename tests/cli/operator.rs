//! The library's `operator` module, called without the binary.

use std::future::pending;
use std::num::NonZeroU32;
use std::time::Duration;

use ordered_outbox::Store;
use ordered_outbox::operator::{Action, Delay, HoldTarget, NotSent, Obstacle, OperatorError, Plan, wait_until_sent};
use ordered_outbox::store::{GateFilter, HoldKind, NewContents};
use test_support::program::{die, publish_heads};
use test_support::{Database, seed};
use tokio_util::sync::CancellationToken;

const RETRY: Action<'_> = Action::retry("ann", None);

async fn two_gates() -> (Database, Store) {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "placed"), ("order-2", "placed")]).await;
    die(&store, "timed out").await;
    (database, store)
}

async fn plan(store: &Store) -> Plan<'static> {
    let filter = GateFilter { event_type: Some("placed".into()), ..GateFilter::default() };
    Plan::new(store, RETRY, &filter).await.unwrap()
}

fn replace(payload: &str) -> Result<Action<'_>, OperatorError> {
    Action::replace(NewContents { payload: Some(payload), ..NewContents::default() }, "ann", "corrected")
}

#[test]
fn a_replacement_with_a_duplicate_key_is_rejected() {
    assert!(matches!(replace(r#"{"a":1,"a":2}"#), Err(OperatorError::InvalidJson { part: "payload", .. })));
}

#[tokio::test]
async fn a_replacement_after_a_timeout_needs_a_confirmation() {
    let (_database, store) = two_gates().await;
    RETRY.apply(&store, 1).await.unwrap();
    die(&store, "retries exhausted after 12 attempts: timed out").await;

    let action = replace("{}").unwrap();
    assert!(matches!(action.apply(&store, 1).await, Err(OperatorError::Unsendable { id: 1, .. })));
    action.confirming_not_delivered().apply(&store, 1).await.unwrap();
}

#[tokio::test]
async fn a_retry_reports_a_hold() {
    let (_database, store) = two_gates().await;
    HoldTarget::new(HoldKind::Aggregate, "order-1").unwrap().hold(&store, "bob", "audit").await.unwrap();
    let obstacle = RETRY.apply(&store, 1).await.unwrap().obstacle;
    assert!(matches!(obstacle, Some(Obstacle::Held(hold)) if hold.held_by == "bob"));
}

#[tokio::test]
async fn a_misspelled_hold_is_rejected_with_suggestions() {
    let (_database, store) = two_gates().await;
    let result = HoldTarget::new(HoldKind::AggregateType, "Order").unwrap().hold(&store, "bob", "audit").await;
    assert!(matches!(result, Err(OperatorError::UnknownName { suggestions, .. }) if suggestions == ["order"]));
}

#[tokio::test]
async fn a_plan_needs_a_filter() {
    let (_database, store) = two_gates().await;
    assert!(matches!(Plan::new(&store, RETRY, &GateFilter::default()).await, Err(OperatorError::NoFilter)));
}

#[tokio::test]
async fn a_stale_plan_leaves_a_newer_failure_alone() {
    let (_database, store) = two_gates().await;
    let plan = plan(&store).await;
    RETRY.apply(&store, 1).await.unwrap();
    die(&store, "another cause").await;
    // Spawned, as in a server: the future must be `Send`.
    let task = tokio::spawn(async move { plan.execute(&store, NonZeroU32::MAX, pending(), |_| {}).await });
    let progress = task.await.unwrap().unwrap();
    assert_eq!((progress.resolved, progress.changed), (vec![2], vec![1]));
}

#[tokio::test]
async fn cancellation_reports_what_was_committed() {
    let (_database, store) = two_gates().await;
    let stop = CancellationToken::new();
    let result = plan(&store).await.execute(&store, NonZeroU32::MIN, stop.cancelled(), |_| stop.cancel()).await;
    let stopped = result.unwrap_err();
    assert!(stopped.failure.is_none());
    assert_eq!(stopped.progress.resolved, [1]);
    assert!(plan(&store).await.accepted().eq([2]));
}

#[tokio::test]
async fn a_database_failure_stops_a_plan() {
    let (_database, store) = two_gates().await;
    let plan = plan(&store).await;
    store.close().await;
    assert!(plan.execute(&store, NonZeroU32::MAX, pending(), |_| {}).await.unwrap_err().failure.is_some());
}

#[tokio::test]
async fn waiting_succeeds_only_for_a_sent_message() {
    let (_database, store) = two_gates().await;
    let sent = async |id| wait_until_sent(&store, id, Duration::ZERO).await.unwrap().sent;
    assert_eq!(sent(1).await, Err(NotSent::Dead("timed out".into())));
    RETRY.apply(&store, 1).await.unwrap();
    assert_eq!(sent(1).await, Err(NotSent::TimedOut(Duration::ZERO, Delay::Unclaimed)));
    Action::skip("ann", "refunded").apply(&store, 2).await.unwrap();
    publish_heads(&store).await;
    assert_eq!((sent(1).await, sent(2).await), (Ok(()), Err(NotSent::Skipped)));
}
