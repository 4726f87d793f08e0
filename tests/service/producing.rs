//! What a producer's `enqueue` refuses.

use futures::FutureExt as _;
use ordered_outbox::service::{ErrorKind, Outbox};
use ordered_outbox::{EnqueueError, enqueue, enqueue_many};
use sqlx::{Connection as _, Executor as _};

use crate::fixture::{App, STEP, message};

#[tokio::test]
async fn no_message_commits_after_a_cancelled_begin_has_rolled_back_its_change() {
    let app = App::new().await;
    let (outbox, step) = (Outbox::new(), || message(STEP, "placed"));
    let mut tx = app.pool.begin().await.unwrap();
    tx.execute("INSERT INTO entries (value) VALUES ('order')").await.unwrap();

    assert!(tx.begin().now_or_never().is_none());

    assert_eq!(outbox.enqueue(&mut tx, step()).await.unwrap_err().kind(), ErrorKind::NoTransaction);
    assert_eq!(outbox.enqueue_many(&mut tx, [step()]).await.unwrap_err().kind(), ErrorKind::NoTransaction);
    assert!(matches!(enqueue(&mut tx, &step()).await, Err(EnqueueError::NoTransaction)));
    assert!(matches!(enqueue_many(&mut tx, &[step()]).await, Err(EnqueueError::NoTransaction)));
    tx.commit().await.unwrap();
    assert_eq!(app.texts("SELECT value FROM entries UNION ALL SELECT event_type FROM outbox").await, [""; 0]);
}

#[tokio::test]
async fn a_savepoint_that_was_rolled_back_leaves_the_transaction_open() {
    let app = App::new().await;
    let mut tx = app.pool.begin().await.unwrap();
    drop(tx.begin().await.unwrap());

    Outbox::new().enqueue(&mut tx, message(STEP, "placed")).await.unwrap();
    tx.commit().await.unwrap();

    assert_eq!(app.texts("SELECT event_type FROM outbox").await, ["Step"]);
}
