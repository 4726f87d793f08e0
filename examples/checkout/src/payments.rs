//! Charges and refunds orders at the provider.
//!
//! Each call runs outside any transaction, and a second function then records its result. A crash between
//! the two repeats the call, so each has an idempotency key. That is made from the order's id, because a
//! message that is enqueued again after a restore has a new `event.id`.

mod webhook;

use ordered_outbox::service::{Event, Functions, HandlerError, Outbox, Service};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, PgTransaction};

pub use self::webhook::webhook;
use self::webhook::{CHARGE_CHANGED, Notice};
use crate::events::{
    Charge, Decline, ORDER_PLACED, Order, PAYMENT_CAPTURED, PAYMENT_DECLINED, PAYMENT_REFUNDED, REFUND_REQUESTED,
};
use crate::provider::{Decision, Provider, ProviderError};

const OUTBOX: Outbox = Outbox::new();

pub fn service(pool: PgPool, provider: Provider) -> Service {
    let key_lifetime = provider.key_lifetime;

    let functions = Functions::with_classifier(provider, classify)
        .on_remote(ORDER_PLACED, charge, record_charge)
        .key_lifetime(ORDER_PLACED, key_lifetime)
        .on_remote(REFUND_REQUESTED, refund, record_refund)
        .key_lifetime(REFUND_REQUESTED, key_lifetime)
        .on_remote(CHARGE_CHANGED, look_up, record_change)
        .safe_to_repeat(CHARGE_CHANGED);
    Service::new("payments", pool).functions(functions)
}

/// Says what each error means for its event. Any other error is retried with backoff.
fn classify(error: anyhow::Error) -> HandlerError {
    match error.downcast_ref() {
        Some(&ProviderError::Unconfirmed { retry_after, .. }) => HandlerError::deferred(error, retry_after),
        Some(&ProviderError::Refused { retry_after, .. }) => HandlerError::deferred(error, retry_after).not_executed(),
        Some(&ProviderError::Throttled { retry_after }) => HandlerError::throttled(error, retry_after),
        Some(ProviderError::Rejected) => HandlerError::permanent(error),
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
    record_decision(tx, &event.aggregate_id, decision).await
}

async fn record_decision(tx: &mut PgTransaction<'_>, order_id: &str, decision: Decision) -> anyhow::Result<()> {
    let outcome = match decision {
        Decision::Approved { id } => {
            let insert = "INSERT INTO payments (order_id, charge_id) VALUES ($1, $2)";
            sqlx::query(insert).bind(order_id).bind(&id).execute(&mut **tx).await?;
            PAYMENT_CAPTURED.message(order_id, &Charge { id })?
        }
        Decision::Declined { reason } => PAYMENT_DECLINED.message(order_id, &Decline { reason })?,
        Decision::Pending { id } => return await_webhook(tx, order_id, &id).await,
    };
    OUTBOX.enqueue(tx, outcome).await?;
    Ok(())
}

/// The provider has the request, so the event is done. Calling again would only repeat this answer.
async fn await_webhook(tx: &mut PgTransaction<'_>, order_id: &str, charge_id: &str) -> anyhow::Result<()> {
    let insert = "INSERT INTO pending_charges (order_id, charge_id) VALUES ($1, $2)";
    sqlx::query(insert).bind(order_id).bind(charge_id).execute(&mut **tx).await?;
    Ok(())
}

/// Anybody could have sent the webhook, so this asks the provider.
async fn look_up(provider: &Provider, event: &Event<Notice>) -> anyhow::Result<Decision> {
    provider.look_up(&format!("charge-{}", event.aggregate_id)).await
}

async fn record_change(
    _: &Provider,
    event: Event<Notice>,
    decision: Decision,
    tx: &mut PgTransaction<'_>,
) -> anyhow::Result<()> {
    let delete = sqlx::query("DELETE FROM pending_charges WHERE order_id = $1").bind(&event.aggregate_id);
    let was_pending = delete.execute(&mut **tx).await?.rows_affected() == 1;
    if was_pending { record_decision(tx, &event.aggregate_id, decision).await } else { Ok(()) }
}

/// A decline has no id, so it fails until an operator decides: the customer is still owed this money.
#[derive(Serialize, Deserialize)]
struct Refund {
    id: String,
}

async fn refund(provider: &Provider, event: &Event<Charge>) -> anyhow::Result<Refund> {
    provider.post("refunds", &format!("refund-{}", event.aggregate_id), &event.payload).await
}

async fn record_refund(
    _: &Provider,
    event: Event<Charge>,
    refund: Refund,
    tx: &mut PgTransaction<'_>,
) -> anyhow::Result<()> {
    let order_id = &event.aggregate_id;
    let update = "UPDATE payments SET refund_id = $2 WHERE order_id = $1 RETURNING order_id";
    sqlx::query(update).bind(order_id).bind(refund.id).fetch_one(&mut **tx).await?;
    OUTBOX.enqueue(tx, PAYMENT_REFUNDED.message(order_id, &event.payload)?).await?;
    Ok(())
}
