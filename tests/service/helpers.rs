//! The helpers for an application's tests.

use ordered_outbox::NewMessage;
use ordered_outbox::service::{Event, EventType, FailureKind, HandlerError, Outbox};
use serde::{Deserialize, Serialize};
use sqlx::{Executor as _, PgTransaction};
use test_support::WithFunction as _;

use crate::fixture::{App, BILLED, STEP, message};

#[tokio::test]
async fn a_delivery_takes_effect_once_and_lists_only_its_messages() {
    for is_stored_once in [false, true] {
        let app = App::new().await;
        let service = if is_stored_once { app.service().handle_own("order") } else { app.consumer() };
        let test = service.test().await.unwrap();
        test.deliver(STEP, "a", &"continue".to_owned()).await.unwrap();
        assert_eq!(app.entries().await, ["continue"]);
        assert_eq!(test.enqueued_types().await.unwrap(), ["Step"]);
        assert_eq!(test.enqueued(STEP).await.unwrap()[0].payload, "next");
    }
}

#[tokio::test]
async fn a_failure_has_its_kind_and_no_effect() {
    let app = App::new().await;
    let test = app.consumer().test().await.unwrap();
    for (message, kind) in [
        (message(STEP, "reject"), FailureKind::Permanent),
        (message(BILLED, "it has no function"), FailureKind::Retryable),
        (NewMessage::from_json("order", "a", "Step", "1"), FailureKind::InvalidPayload),
    ] {
        assert_eq!(test.deliver_message(message).await.unwrap_err().kind(), kind);
        test.skip("a");
    }
    assert_eq!(app.entries().await, [""; 0]);
}

#[tokio::test]
#[should_panic(expected = "public.entries kept a write")]
async fn a_write_outside_the_transaction_is_found() {
    let app = App::new().await;
    let pool = app.pool.clone();
    let careless = async move |_: Event<String>, _: &mut PgTransaction<'_>| -> Result<(), HandlerError> {
        pool.execute("INSERT INTO entries DEFAULT VALUES").await?;
        Ok(())
    };
    let test = app.consumer().on(BILLED, careless).test().await.unwrap();
    test.deliver_message(message(BILLED, "1")).await.unwrap();
}

#[tokio::test]
#[should_panic(expected = "would arrive changed")]
async fn a_payload_that_loses_a_field_is_found() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Lossy {
        #[serde(skip)]
        cents: i64,
    }

    let app = App::new().await;
    let test = app.consumer().test().await.unwrap();
    test.deliver(EventType::new("order", "Paid"), "a", &Lossy { cents: 1 }).await.unwrap();
}

#[tokio::test]
async fn a_message_is_listed_only_after_its_commit() {
    let app = App::new().await;
    let test = app.consumer().test().await.unwrap();
    let mut tx = app.pool.begin().await.unwrap();
    Outbox::new().enqueue(&mut tx, message(STEP, "1").unordered()).await.unwrap();
    assert_eq!(test.enqueued(STEP).await.unwrap(), []);
    tx.commit().await.unwrap();
    assert_eq!(test.enqueued(STEP).await.unwrap()[0].aggregate_id, "a");
}

#[tokio::test]
async fn a_computed_price_arrives_as_the_same_number() {
    const PRICED: EventType<Vec<f64>> = EventType::new("order", "Priced");

    let app = App::new().await;
    let prices: Vec<_> = (1_000..1_100).map(|cents| f64::from(cents) / 100.0 * 1.19).collect();
    let forward = async |event: Event<Vec<f64>>, tx: &mut PgTransaction<'_>| -> Result<(), HandlerError> {
        Outbox::new().enqueue(tx, PRICED.message("b", &event.payload)?).await?;
        Ok(())
    };
    let test = app.consumer().on(PRICED, forward).test().await.unwrap();
    test.deliver(PRICED, "a", &prices).await.unwrap();
    assert_eq!(test.enqueued(PRICED).await.unwrap()[0].payload, prices);
}
