//! A message that was committed after a later one of its aggregate had been sent.

use ordered_outbox::internals::{ClaimRequest, Inversions};
use ordered_outbox::{MessageId, Store, internals};

use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, Postgres, eventually, execute, ids, insert_unguarded, request, rows, seed};

async fn claim_all(store: &Store) {
    internals::claim(store, &request("w", 100)).await.unwrap();
}

/// 1 and 2 are late, 4 is of another aggregate, 5 is the one that was sent before.
#[tokio::test]
async fn only_a_try_after_a_successor_is_an_inversion() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut late = store.pool().begin().await.unwrap();
        assert_eq!(
            [
                insert_unguarded(&mut late, "a").await,
                insert_unguarded(&mut late, "a").await,
                insert_unguarded(&mut late, "b").await
            ],
            [1, 2, 3]
        );
        assert_eq!(seed(&store, &[("c", "e")]).await, [4]);
        let mut early = store.pool().begin().await.unwrap();
        assert_eq!(insert_unguarded(&mut early, "a").await, 5);
        early.commit().await.unwrap();
        claim_all(&store).await;
        late.commit().await.unwrap();
        claim_all(&store).await;
        claim_all(&store).await;
        assert_eq!(seed(&store, &[("a", "e")]).await, [6]);
        let all = store.inversions(&[1, 2, 3, 4, 5, 6], None, 100).await.unwrap();
        // 2 was claimed as soon as it could be, behind 1; it waits for it still
        assert_eq!(all, Inversions { inverted: vec![1], reached: 6, ended: true }, "PostgreSQL {major}");
        assert_eq!(store.inversions(&[2, 3, 4, 5], Some(1), 100).await.unwrap().inverted, [0; 0], "PostgreSQL {major}");
        let near = store.inversions(&[1], None, 2).await.unwrap();
        assert_eq!(near, Inversions { inverted: vec![], reached: 3, ended: false }, "PostgreSQL {major}");
        assert_eq!(store.inversions(&[1], Some(near.reached), 2).await.unwrap().inverted, [1], "PostgreSQL {major}");
        // behind the messages that were tried, and 1 of those that were not, there is nothing to look for
        seed(&store, &[("d", "e"), ("d", "e")]).await;
        let backlog = store.inversions(&[1], Some(6), 1).await.unwrap();
        assert_eq!(backlog, Inversions { inverted: vec![], reached: 7, ended: true }, "PostgreSQL {major}");
        // it was there all the while, and waited for its time: nothing has to be read to know that
        execute(&store, "UPDATE outbox SET available_at = created_at + interval '1 ms' WHERE id = 1").await;
        let scheduled = store.inversions(&[1], None, 100).await.unwrap();
        assert_eq!(scheduled, Inversions { inverted: vec![], reached: 0, ended: true }, "PostgreSQL {major}");
    }
}

/// A message that was skipped was never sent, and one that failed waits for its turn again.
#[tokio::test]
async fn only_a_sent_or_claimed_message_overtakes() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("a", "e")]).await;
    execute(&store, "UPDATE outbox SET first_tried_at = now() - id * interval '1 second'").await;
    for (change, inverted) in [
        ("UPDATE outbox SET status = 'processing', lease_owner = 'w', lease_until = now() WHERE id = 2", vec![1]),
        ("UPDATE outbox SET status = 'pending', lease_owner = NULL, lease_until = NULL WHERE id = 2", vec![]),
        ("UPDATE outbox SET status = 'done', done_at = now() WHERE id = 2", vec![1]),
        ("UPDATE outbox SET skip_reason = 'not needed' WHERE id = 2", vec![]),
    ] {
        assert_eq!(execute(&store, change).await, 1);
        for claimed in [&[1][..], &[1, 2]] {
            assert_eq!(store.inversions(claimed, None, 100).await.unwrap().inverted, inverted, "{change}");
        }
    }
}

#[tokio::test]
async fn one_claim_is_no_inversion() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("a", "e"), ("a", "e")]).await;
    let run = ClaimRequest { run_length: 3, ..request("w", 100) };
    assert_eq!(ids(&internals::claim(&store, &run).await.unwrap().messages), [1, 2, 3]);
    assert_eq!(store.inversions(&[1, 2, 3], None, 100).await.unwrap().inverted, [0; 0]);
    execute(&store, "UPDATE outbox SET first_tried_at = now() - id * interval '1 second'").await;
    assert_eq!(store.inversions(&[1], None, 100).await.unwrap().inverted, [1]);
}

/// It is sent, counted and logged, and nobody else waits.
#[tokio::test]
async fn a_late_message_is_sent_to_localstack_and_counted() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    let running = Running::start(&database, queue.url()).await;
    let is_done = async |id: MessageId| rows(&store).await.iter().any(|(of, status, _)| *of == id && status == "done");
    let mut late = store.pool().begin().await.unwrap();
    let late_id = insert_unguarded(&mut late, "a").await;
    let mut early = store.pool().begin().await.unwrap();
    let (early_id, other_id) = (insert_unguarded(&mut early, "a").await, insert_unguarded(&mut early, "b").await);
    early.commit().await.unwrap();
    eventually("the others are sent", || async { is_done(early_id).await && is_done(other_id).await }).await;
    assert!(running.metrics().await.contains("\noutbox_order_inversions_total 0\n"));
    late.commit().await.unwrap();
    eventually("it is sent", || async { is_done(late_id).await }).await;
    eventually("it is counted", || async { running.metrics().await.contains("\noutbox_order_inversions_total 1\n") })
        .await;
}
