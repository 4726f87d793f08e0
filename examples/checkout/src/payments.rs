//! Charges and refunds orders at the provider.
//!
//! Each call runs outside any transaction, and a second function then records its result. A crash between
//! the two repeats the call, so each has an idempotency key. That is made from the order's id, because a
//! message that is enqueued again after a restore has a new `event.id`.

use ordered_outbox::service::{Event, Functions, HandlerError, Outbox, Service};
use sqlx::{PgPool, PgTransaction};

use crate::events::{
    Charge, Decline, ORDER_PLACED, Order, PAYMENT_CAPTURED, PAYMENT_DECLINED, PAYMENT_REFUNDED, REFUND_REQUESTED,
};
use crate::provider::{Decision, Provider, ProviderError};

const OUTBOX: Outbox = Outbox::new();

pub fn service(pool: PgPool, provider: Provider) -> Service {
    let functions = Functions::with_classifier(provider, classify)
        .on_remote(ORDER_PLACED, charge, record_charge)
        .on_remote(REFUND_REQUESTED, refund, record_refund);
    Service::new("payments", pool).functions(functions)
}

/// Says what each error means for its event. Any other error is retried with backoff.
fn classify(error: anyhow::Error) -> HandlerError {
    match error.downcast_ref() {
        Some(&ProviderError::Unavailable { retry_after, .. }) => HandlerError::deferred(error, retry_after),
        Some(ProviderError::Rejected(_)) => HandlerError::permanent(error),
        None => error.into(),
    }
}

pub async fn charge(provider: &Provider, event: &Event<Order>) -> anyhow::Result<Decision> {
    provider.post("charges", &format!("charge-{}", event.aggregate_id), &event.payload).await
}

async fn record_charge(
    _: &Provider,
    event: Event<Order>,
    decision: Decision,
    tx: &mut PgTransaction<'_>,
) -> anyhow::Result<()> {
    let order_id = &event.aggregate_id;
    let outcome = match decision {
        Decision::Approved { id } => {
            let insert = "INSERT INTO payments (order_id, charge_id) VALUES ($1, $2)";
            sqlx::query(insert).bind(order_id).bind(&id).execute(&mut **tx).await?;
            PAYMENT_CAPTURED.message(order_id, &Charge { id })?
        }
        Decision::Declined { reason } => PAYMENT_DECLINED.message(order_id, &Decline { reason })?,
    };
    OUTBOX.enqueue(tx, outcome).await?;
    Ok(())
}

/// Returns the refund's id.
async fn refund(provider: &Provider, event: &Event<Charge>) -> anyhow::Result<String> {
    match provider.post("refunds", &format!("refund-{}", event.aggregate_id), &event.payload).await? {
        Decision::Approved { id } => Ok(id),
        // The customer is still owed this money, so an operator must decide.
        Decision::Declined { reason } => Err(ProviderError::Rejected(reason).into()),
    }
}

async fn record_refund(
    _: &Provider,
    event: Event<Charge>,
    refund_id: String,
    tx: &mut PgTransaction<'_>,
) -> anyhow::Result<()> {
    let order_id = &event.aggregate_id;
    let update = "UPDATE payments SET refund_id = $2 WHERE order_id = $1 RETURNING order_id";
    sqlx::query(update).bind(order_id).bind(refund_id).fetch_one(&mut **tx).await?;
    OUTBOX.enqueue(tx, PAYMENT_REFUNDED.message(order_id, &event.payload)?).await?;
    Ok(())
}
