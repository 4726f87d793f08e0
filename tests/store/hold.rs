//! Holds pause an aggregate, an aggregate type or a queue; answers are on record.

use ordered_outbox::internals::{self, Answered, AuditFilter, ClaimRequest, QueueOf, Settlement, Verdict};
use ordered_outbox::operator::Action;
use ordered_outbox::store::HoldKind::{Aggregate, AggregateType, Queue};
use ordered_outbox::{MessageId, NewMessage, Store, enqueue};
use serde_json::json;

use test_support::{Database, Postgres, execute, expire_leases, ids, request, seed};

/// One message of a type.
async fn write(store: &Store, aggregate_type: &str, aggregate: &str) -> MessageId {
    let message = NewMessage::from_json(aggregate_type, aggregate, "e", "{}");
    let mut tx = store.pool().begin().await.unwrap();
    let id = enqueue(&mut tx, &message).await.unwrap();
    tx.commit().await.unwrap();
    id
}

/// Claims runs, and hands them back.
async fn claimable(store: &Store, queues: &[(&str, Option<&str>)]) -> Vec<MessageId> {
    let queues = queues.iter().map(|(queue, aggregate_type)| QueueOf {
        aggregate_type: aggregate_type.map(str::to_owned),
        queue: (*queue).to_owned(),
    });
    let request = ClaimRequest { queues: queues.collect(), run_length: 10, ..request("w", 100) };
    let messages = internals::claim(store, &request).await.unwrap().messages;
    internals::release(store, &messages.iter().map(internals::Settlement::untried).collect::<Vec<_>>()).await.unwrap();
    ids(&messages)
}

#[tokio::test]
async fn a_held_aggregate_is_not_claimed_until_released() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "1"), ("b", "1"), ("a", "2"), ("b", "2")]).await;
        let as_they_are = "SELECT md5(string_agg(o::text, ',' ORDER BY id)) FROM outbox AS o";
        let before: String = sqlx::query_scalar(as_they_are).fetch_one(store.pool()).await.unwrap();
        store.hold(Aggregate, "a", "ann", "wrong totals").await.unwrap();
        let held: String = sqlx::query_scalar(as_they_are).fetch_one(store.pool()).await.unwrap();
        assert_eq!(held, before);
        assert_eq!(claimable(&store, &[]).await, [2, 4]);
        store.unhold(Aggregate, "a", "bob", Some("totals are right")).await.unwrap();
        assert_eq!(claimable(&store, &[]).await, [1, 3, 2, 4]);
    }
}

#[tokio::test]
async fn nothing_of_a_held_aggregate_type_or_queue_is_claimed_until_it_is_released() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        for (aggregate_type, aggregate) in [("order", "o"), ("payment", "p"), ("refund", "r")] {
            write(&store, aggregate_type, aggregate).await;
        }
        let routes = [("orders.fifo", Some("order")), ("money.fifo", Some("payment")), ("money.fifo", Some("refund"))];
        assert_eq!(claimable(&store, &routes).await, [1, 2, 3]);
        store.hold(AggregateType, "payment", "ann", "why").await.unwrap();
        assert_eq!(claimable(&store, &routes).await, [1, 3]);
        store.hold(Queue, "money.fifo", "ann", "why").await.unwrap();
        assert_eq!(claimable(&store, &routes).await, [1]);
        // to a dispatcher that sends everything to another queue
        assert_eq!(claimable(&store, &[("all.fifo", None)]).await, [1, 3]);
        assert_eq!(claimable(&store, &[("money.fifo", None)]).await, [0; 0]);
        store.unhold(AggregateType, "payment", "ann", None).await.unwrap();
        store.unhold(Queue, "money.fifo", "ann", None).await.unwrap();
        assert_eq!(claimable(&store, &routes).await, [1, 2, 3]);
    }
}

#[tokio::test]
async fn a_held_expired_lease_can_still_be_finalized() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "1"), ("a", "2"), ("b", "1")]).await;
    let claimed = internals::claim(&store, &request("w", 100)).await.unwrap().messages;
    assert_eq!(ids(&claimed), [1, 3]);
    store.hold(Aggregate, "a", "ann", "why").await.unwrap();
    expire_leases(&store).await;
    assert_eq!(ids(&internals::claim(&store, &request("x", 100)).await.unwrap().messages), [3]);
    store.hold(AggregateType, "order", "ann", "why").await.unwrap();
    expire_leases(&store).await;
    assert_eq!(ids(&internals::claim(&store, &request("x", 100)).await.unwrap().messages), [0; 0]);
    let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
    internals::finalize(&store, &[Settlement::tried(&claimed[0], done)]).await.unwrap();
    store.unhold(AggregateType, "order", "ann", None).await.unwrap();
    assert_eq!(ids(&internals::claim(&store, &request("x", 100)).await.unwrap().messages), [3]);
    store.unhold(Aggregate, "a", "ann", None).await.unwrap();
    assert_eq!(ids(&internals::claim(&store, &request("x", 100)).await.unwrap().messages), [2]);
}

#[tokio::test]
async fn an_expired_lease_of_what_goes_to_a_held_queue_is_not_taken_over() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "1")]).await;
    assert_eq!(ids(&internals::claim(&store, &request("w", 100)).await.unwrap().messages), [1]);
    expire_leases(&store).await;
    store.hold(Queue, "orders.fifo", "ann", "why").await.unwrap();
    for aggregate_type in [None, Some("order")] {
        assert_eq!(claimable(&store, &[("orders.fifo", aggregate_type)]).await, [0; 0]);
    }
    assert_eq!(claimable(&store, &[("all.fifo", None)]).await, [1]);
}

#[tokio::test]
async fn a_hold_holds_nothing_of_another_kind_that_has_the_same_name() {
    let database = Database::new().await;
    let store = database.store().await;
    // all of them of the type `order`
    seed(&store, &[("order", "1"), ("a", "1")]).await;
    store.hold(Aggregate, "order", "ann", "why").await.unwrap();
    store.hold(AggregateType, "a", "ann", "why").await.unwrap();
    store.hold(Queue, "a", "ann", "why").await.unwrap();
    assert_eq!(claimable(&store, &[("orders.fifo", None)]).await, [2]);
}

#[tokio::test]
async fn what_is_held_cannot_be_held_again_and_what_is_not_cannot_be_released() {
    let database = Database::new().await;
    let store = database.store().await;
    store.hold(Queue, "orders.fifo", "ann", "first").await.unwrap();
    let again = store.hold(Queue, "orders.fifo", "bob", "second").await.unwrap_err();
    assert_eq!(again.to_string(), "queue `orders.fifo` is already held: see `outbox holds`");
    let other = store.unhold(AggregateType, "orders.fifo", "bob", None).await.unwrap_err();
    assert_eq!(other.to_string(), "aggregate type `orders.fifo` is not held: list current holds with `outbox holds`");
    let holds = store.holds(None, 10).await.unwrap();
    assert_eq!(holds.len(), 1);
    assert_eq!((holds[0].held_by.as_str(), holds[0].reason.as_str()), ("ann", "first"));
    assert_eq!(store.audit(AuditFilter::default(), 10).await.unwrap().len(), 1);
}

#[tokio::test]
async fn unhold_releases_and_audits_one_hold() {
    let database = Database::new().await;
    let store = database.store().await;
    for (kind, name) in [(Aggregate, "a"), (Aggregate, "b"), (AggregateType, "a")] {
        store.hold(kind, name, "ann", "why").await.unwrap();
    }
    for kind in [AggregateType, Aggregate] {
        store.unhold(kind, "a", "ann", None).await.unwrap();
    }
    let left: Vec<_> = store.holds(None, 10).await.unwrap().into_iter().map(|hold| (hold.kind, hold.name)).collect();
    assert_eq!(left, [(Aggregate, "b".to_owned())]);
    let record = store.audit(AuditFilter::default(), 10).await.unwrap();
    let aggregates: Vec<_> = record.iter().map(|entry| entry.aggregate_id.as_deref()).collect();
    assert_eq!(aggregates, [Some("a"), None, None, Some("b"), Some("a")]);
}

#[tokio::test]
async fn holds_are_listed_page_by_page_with_what_waits() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "1"), ("a", "2")]).await;
    for (kind, name) in [(Queue, "q.fifo"), (Aggregate, "b"), (AggregateType, "order"), (Aggregate, "a")] {
        store.hold(kind, name, "ann", "why").await.unwrap();
    }
    let mut listed = Vec::new();
    loop {
        let after = listed.last().map(|(kind, name, _): &(_, String, _)| (*kind, name.as_str()));
        let page = store.holds(after, 3).await.unwrap();
        if page.is_empty() {
            break;
        }
        listed.extend(page.into_iter().map(|hold| (hold.kind, hold.name, hold.waiting)));
    }
    let expected = [
        (Aggregate, "a".to_owned(), Some(2)),
        (Aggregate, "b".to_owned(), Some(0)),
        (AggregateType, "order".to_owned(), None),
        (Queue, "q.fifo".to_owned(), None),
    ];
    assert_eq!(listed, expected);
    assert_eq!(store.sample(std::time::Duration::ZERO).await.unwrap().held_aggregates, 2);
    let shown = store.show(1).await.unwrap().unwrap().held.unwrap();
    assert_eq!((shown.kind, shown.held_by.as_str()), (Aggregate, "ann"));
    store.unhold(Aggregate, "a", "ann", None).await.unwrap();
    assert_eq!(store.show(1).await.unwrap().unwrap().held.unwrap().kind, AggregateType);
}

/// Claims and declares dead.
async fn kill(store: &Store) {
    for message in internals::claim(store, &request("w", 100)).await.unwrap().messages {
        internals::finalize(store, &[test_support::death(&message, "broken".into())]).await.unwrap();
    }
}

#[tokio::test]
async fn every_answer_is_on_record_with_who_what_why_before_and_after() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "1"), ("b", "1")]).await;
        kill(&store).await;
        Action::retry("ann", Some("the queue is back")).apply(&store, 1).await.unwrap();
        Action::skip("bob", "a duplicate").apply(&store, 2).await.unwrap();
        store.hold(Aggregate, "a", "ann", "wait").await.unwrap();
        store.unhold(Aggregate, "a", "cem", None).await.unwrap();
        store.hold(AggregateType, "order", "dee", "stop").await.unwrap();
        // refused, and so not on record
        Action::retry("ann", None).apply(&store, 1).await.unwrap_err();
        Action::skip("ann", "x").apply(&store, 99).await.unwrap_err();
        store.hold(AggregateType, "order", "eve", "stop").await.unwrap_err();
        let mut record = store.audit(AuditFilter::default(), 100).await.unwrap();
        for answer in &mut record[3..] {
            assert!(answer.before.as_object_mut().unwrap().remove("died_at").unwrap().is_string());
        }
        let told: Vec<_> = record
            .iter()
            .map(|answer| {
                let Answered { answered_by, action, kind, name, aggregate_id, reason, before, after, .. } = answer;
                json!([answered_by, action, kind, name, aggregate_id, reason, before, after])
            })
            .collect();
        let dead = json!({"status": "dead", "attempts": 1, "last_error": "broken", "error_code": "permanent"});
        let held = &record[1].before;
        assert_eq!((&held["held_by"], &held["reason"], &held["held"]), (&json!("ann"), &json!("wait"), &json!(true)));
        let no = json!({"held": false});
        let yes = json!({"held": true});
        assert_eq!(
            told,
            [
                json!(["dee", "hold", "aggregate_type", "order", null, "stop", no, yes]),
                json!(["cem", "unhold", "aggregate", "a", "a", null, held, no]),
                json!(["ann", "hold", "aggregate", "a", "a", "wait", no, yes]),
                json!(["bob", "skip", "message", "2", "b", "a duplicate", dead, {"status": "done"}]),
                json!(["ann", "retry", "message", "1", "a", "the queue is back", dead, {"status": "pending", "attempts": 0}]),
            ]
        );
        let names = |filter: AuditFilter<'static>| {
            let store = store.clone();
            async move {
                let record = store.audit(filter, 2).await.unwrap();
                record.into_iter().map(|answer| answer.action).collect::<Vec<_>>()
            }
        };
        assert_eq!(names(AuditFilter { aggregate: Some("a"), ..AuditFilter::default() }).await, ["unhold", "hold"]);
        assert_eq!(names(AuditFilter { message: Some(2), ..AuditFilter::default() }).await, ["skip"]);
        let before = Some(record[2].id);
        assert_eq!(names(AuditFilter { before, ..AuditFilter::default() }).await, ["skip", "retry"]);
    }
}

#[tokio::test]
async fn nobody_can_change_the_record() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        store.hold(Aggregate, "a", "ann", "wait").await.unwrap();
        for change in
            ["UPDATE outbox_audit SET answered_by = 'eve'", "DELETE FROM outbox_audit", "TRUNCATE outbox_audit"]
        {
            let refused = sqlx::query(change).execute(store.pool()).await.unwrap_err().to_string();
            assert!(refused.contains("outbox_audit is append-only"), "{refused}");
        }
        assert_eq!(execute(&store, "SELECT FROM outbox_audit").await, 1);
    }
}
