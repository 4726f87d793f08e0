//! The deprecated methods, which no other test calls, still do their work.

use ordered_outbox::outcome::Verdict;
use ordered_outbox::store::{Answer, AnswerError, Finalize, Finalized, Release};
use test_support::{Database, LEASE, expire_leases, ids, kill, request, rows, seed};

#[tokio::test]
async fn the_old_methods_claim_release_and_finalize() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("b", "e"), ("c", "e")]).await;
    let claimed = store.claim(&request("w1", 3)).await.unwrap().messages;
    let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
    assert_eq!(store.finalize(&[Finalize::new(&claimed[0], done)]).await.unwrap(), [Finalized::Finalized]);
    assert_eq!(store.release(&[Release::new(&claimed[1])]).await.unwrap(), [Finalized::Finalized]);
    assert_eq!(store.give_back(&["w1".to_owned()], LEASE).await.unwrap(), [3]);

    assert_eq!(ids(&store.claim(&request("w2", 1)).await.unwrap().messages), [2]);
    expire_leases(&store).await;
    assert_eq!(store.reap(1, 10).await.unwrap(), [2]);
}

#[tokio::test]
async fn the_old_methods_resolve_gates() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("b", "e"), ("c", "e"), ("d", "e")]).await;
    kill(&store, |_| "broken".into()).await;
    assert_eq!(store.census(10).await.unwrap().len(), 4);
    store.retry(1, "ann", None).await.unwrap();
    store.replace(2, "{}", "ann", "wrong").await.unwrap();
    store.skip(3, "ann", "obsolete").await.unwrap();
    let death = store.death(4, Answer::Skip).await.unwrap();
    assert_eq!(store.answer(&[death], Answer::Skip, "ann", Some("obsolete")).await.unwrap(), [4]);

    let statuses: Vec<_> = rows(&store).await.into_iter().map(|(_, status, _)| status).collect();
    assert_eq!(statuses, ["pending", "pending", "done", "done"]);
    assert_eq!(store.replaced(2).await.unwrap(), [(2, r#"{"event": "e"}"#.to_owned())]);
    assert!(matches!(store.skip(3, "ann", "again").await, Err(AnswerError::NotDead { .. })));
}
