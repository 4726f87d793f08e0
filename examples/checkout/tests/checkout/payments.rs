//! The functions of payments, without a queue.

use axum::Router;
use checkout::events::{ORDER_PLACED, PAYMENT_CAPTURED};
use checkout::fake_provider::FakeProvider;
use checkout::payments;
use checkout::provider::{Decision, Provider};
use ordered_outbox::service::{Event, FailureKind, Test};
use sqlx::PgPool;

use crate::support::{Result, order, serve};

async fn payments(pool: PgPool, provider: Router) -> Result<Test> {
    Ok(payments::service(pool, Provider::new(serve(provider).await?)?).test().await?)
}

#[tokio::test]
async fn the_call_needs_no_database() -> Result {
    let provider = Provider::new(serve(FakeProvider::default().api()).await?)?;
    let event = Event::for_test(ORDER_PLACED, "order-1", order("declined"));
    assert!(matches!(payments::charge(&provider, &event).await?, Decision::Declined { .. }));
    Ok(())
}

#[sqlx::test(migrations = "migrations/payments")]
async fn a_retry_after_a_rollback_charges_once(pool: PgPool) -> Result {
    let provider = FakeProvider::default();
    let test = payments(pool, provider.api()).await?;

    // This runs both steps twice, and rolls the first record back.
    test.deliver(ORDER_PLACED, "order-1", &order("visa")).await?;

    assert_eq!(provider.books().requests, 2);
    assert_eq!(provider.books().executed.len(), 1);
    assert_eq!(test.enqueued(PAYMENT_CAPTURED).await?.len(), 1);
    Ok(())
}

#[sqlx::test(migrations = "migrations/payments")]
async fn a_decline_is_an_event(pool: PgPool) -> Result {
    let test = payments(pool, FakeProvider::default().api()).await?;

    test.deliver(ORDER_PLACED, "order-1", &order("declined")).await?;

    assert_eq!(test.enqueued_types().await?, ["PaymentDeclined"]);
    Ok(())
}

#[sqlx::test(migrations = "migrations/payments")]
async fn a_pending_charge_is_no_event_yet(pool: PgPool) -> Result {
    let test = payments(pool, FakeProvider::default().api()).await?;

    test.deliver(ORDER_PLACED, "order-1", &order("pending")).await?;

    assert_eq!(test.enqueued_types().await?, [""; 0]);
    Ok(())
}

#[sqlx::test(migrations = "migrations/payments")]
async fn only_a_refusal_counts_as_not_executed(pool: PgPool) -> Result {
    let provider = FakeProvider::default();
    let test = payments(pool, provider.api()).await?;

    for (status, is_not_executed) in [(401, true), (429, true), (409, false), (500, false), (503, false)] {
        provider.books().outage = Some(status.try_into()?);
        let error = test.deliver(ORDER_PLACED, "order-1", &order("visa")).await.unwrap_err();
        assert_eq!((error.kind(), error.is_not_executed()), (FailureKind::Deferred, is_not_executed), "{status}");
    }
    Ok(())
}

#[sqlx::test(migrations = "migrations/payments")]
async fn a_provider_that_hangs_defers_the_order(pool: PgPool) -> Result {
    let test = payments(pool, Router::new().fallback(std::future::pending::<()>)).await?;

    let error = test.deliver(ORDER_PLACED, "order-1", &order("visa")).await.unwrap_err();

    assert_eq!((error.kind(), error.is_not_executed()), (FailureKind::Deferred, false));
    Ok(())
}
