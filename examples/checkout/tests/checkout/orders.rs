//! The functions and the API of orders, without a queue.

use checkout::events::{Charge, Decline, Order, PAYMENT_CAPTURED, PAYMENT_DECLINED, REFUND_REQUESTED};
use checkout::orders::{self, CANCEL_UNLESS_PAID};
use sqlx::PgPool;

use crate::support::{Result, order, put_order, serve};

#[sqlx::test(migrations = "migrations/orders")]
async fn a_payment_after_the_cancellation_requests_a_refund(pool: PgPool) -> Result {
    let test = orders::service(pool.clone()).test().await?;
    orders::place(&pool, "order-1", &order("visa")).await?;

    test.deliver(CANCEL_UNLESS_PAID, "order-1", &()).await?;
    test.deliver(PAYMENT_CAPTURED, "order-1", &Charge { id: "txn-1".into() }).await?;

    assert_eq!(test.enqueued(REFUND_REQUESTED).await?[0].payload.id, "txn-1");
    Ok(())
}

#[sqlx::test(migrations = "migrations/orders")]
async fn a_decline_ends_the_order(pool: PgPool) -> Result {
    let test = orders::service(pool.clone()).test().await?;
    orders::place(&pool, "order-1", &order("declined")).await?;

    test.deliver(PAYMENT_DECLINED, "order-1", &Decline { reason: "expired".into() }).await?;

    let status: String = sqlx::query_scalar("SELECT status FROM orders").fetch_one(&pool).await?;
    assert_eq!(status, "declined");
    Ok(())
}

#[sqlx::test(migrations = "migrations/orders")]
async fn only_an_accepted_order_enqueues(pool: PgPool) -> Result {
    let test = orders::service(pool.clone()).test().await?;
    let api = serve(orders::api(pool)).await?;

    assert_eq!(put_order(&api, "order-1", &order("visa")).await?, 201);
    assert_eq!(put_order(&api, "order-1", &order("visa")).await?, 409);
    assert_eq!(put_order(&api, "order 2", &order("visa")).await?, 422);
    assert_eq!(put_order(&api, "order-3", &Order { cents: 0, ..order("visa") }).await?, 422);

    assert_eq!(test.enqueued_types().await?, ["OrderPlaced", "DeadlineReached"]);
    Ok(())
}
