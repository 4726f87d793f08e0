//! The cheaper claim of live traffic: what it takes, and what it leaves to the full one.

use chrono::DateTime;
use ordered_outbox::internals::{ClaimRequest, Look, Position, claim_live};
use ordered_outbox::store::HoldKind;
use ordered_outbox::{MessageId, Store};

use test_support::{Database, Postgres, execute, ids, kill, request, seed};

/// As after a claim that found nothing, long ago.
pub(crate) fn at_the_tail(request: ClaimRequest) -> ClaimRequest {
    let from = Some(Position::new(DateTime::UNIX_EPOCH, 0));
    ClaimRequest { look: Look { takes_over: false, from, tail: from, ..request.look }, ..request }
}

fn live() -> ClaimRequest {
    at_the_tail(ClaimRequest { run_length: 10, ..request("w", 100) })
}

/// The claimed ids, and whether the cheaper statement sufficed.
async fn claimed(store: &Store, request: &ClaimRequest) -> (Vec<MessageId>, bool) {
    let (claim, sufficed) = claim_live(store, request).await.unwrap();
    (ids(&claim.messages), sufficed)
}

#[tokio::test]
async fn lone_messages_need_no_other_statement() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let seeded = seed(&store, &[("a", "e"), ("b", "e")]).await;
        assert_eq!(claimed(&store, &live()).await, (seeded, true));
        assert_eq!(claimed(&store, &live()).await, (vec![], true));
    }
}

#[tokio::test]
async fn a_head_with_a_successor_still_gets_its_run() {
    let database = Database::new().await;
    let store = database.store().await;
    let seeded = seed(&store, &[("a", "e"), ("a", "e"), ("b", "e")]).await;
    assert_eq!(claimed(&store, &live()).await, (seeded, false));
}

// P2
#[tokio::test]
async fn a_message_waits_behind_one_in_flight() {
    let database = Database::new().await;
    let store = database.store().await;
    let first = seed(&store, &[("a", "e")]).await;
    assert_eq!(claimed(&store, &live()).await, (first, true));
    let [_, other] = seed(&store, &[("a", "e"), ("b", "e")]).await[..] else { panic!() };
    assert_eq!(claimed(&store, &live()).await, (vec![other], false));
}

// P3
#[tokio::test]
async fn a_message_waits_behind_a_gate() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    kill(&store, |_| "broken".into()).await;
    seed(&store, &[("a", "e")]).await;
    assert_eq!(claimed(&store, &live()).await, (vec![], false));
}

#[tokio::test]
async fn holds_and_paused_destinations_apply() {
    let database = Database::new().await;
    let store = database.store().await;
    let [_, free] = seed(&store, &[("held", "e"), ("free", "e")]).await[..] else { panic!() };
    store.hold(HoldKind::Aggregate, "held", "ann", "wait").await.unwrap();
    let paused = ClaimRequest { except: vec!["order".into()], ..live() };
    assert_eq!(claimed(&store, &paused).await, (vec![], false));
    assert_eq!(claimed(&store, &live()).await, (vec![free], false));
}

#[tokio::test]
async fn the_limits_of_a_batch_apply() {
    let database = Database::new().await;
    let store = database.store().await;
    let seeded = seed(&store, &["a", "b", "c", "d", "e"].map(|aggregate| (aggregate, "e"))).await;
    assert_eq!(claimed(&store, &ClaimRequest { batch_size: 2, ..live() }).await, (seeded[..2].to_vec(), false));
    execute(&store, "UPDATE outbox SET payload = to_jsonb(repeat('x', 1000))").await;
    assert_eq!(claimed(&store, &ClaimRequest { batch_bytes: 2_500, ..live() }).await, (seeded[2..4].to_vec(), false));
}
