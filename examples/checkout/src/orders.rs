//! Takes orders, and cancels those that are not paid in time.
//!
//! ```text
//! placed ─┬─> paid
//!         ├─> declined
//!         └─> cancelled ──> refunded
//! ```

mod api;

use ordered_outbox::service::{Event, EventType, Functions, Outbox, Service};
use sqlx::{PgPool, PgTransaction};

pub use self::api::api;
use crate::events::{
    Charge, Decline, ORDER_PLACED, Order, PAYMENT_CAPTURED, PAYMENT_DECLINED, PAYMENT_REFUNDED, REFUND_REQUESTED,
};

const OUTBOX: Outbox = Outbox::new();

// The two steps of a deadline. Both go to this service's own inbox, where the payment arrives too.
pub const DEADLINE_REACHED: EventType<()> = EventType::new("deadline", "DeadlineReached");
pub const CANCEL_UNLESS_PAID: EventType<()> = EventType::new("deadline", "CancelUnlessPaid");

/// The state of the functions.
struct Orders {
    outbox: Outbox,
}

pub fn service(pool: PgPool) -> Service {
    let functions = Functions::new(Orders { outbox: OUTBOX })
        .on(PAYMENT_CAPTURED, Orders::payment_captured)
        .on(PAYMENT_DECLINED, Orders::payment_declined)
        .on(PAYMENT_REFUNDED, Orders::payment_refunded)
        .on(DEADLINE_REACHED, Orders::deadline_reached)
        .on(CANCEL_UNLESS_PAID, Orders::cancel_unless_paid);
    Service::new("orders", pool).functions(functions)
}

/// The client chooses the id, such as a UUID. After a restore, a sequence would give a new order the id
/// of a lost one, and with it that order's idempotency key at the provider.
pub async fn place(pool: &PgPool, id: &str, order: &Order) -> anyhow::Result<()> {
    let mut tx = pool.begin().await?;
    let insert = "INSERT INTO orders (id, cents) VALUES ($1, $2) RETURNING pay_by";
    let pay_by = sqlx::query_scalar(insert).bind(id).bind(order.cents).fetch_one(&mut *tx).await?;
    OUTBOX.enqueue(&mut tx, ORDER_PLACED.message(id, order)?).await?;
    OUTBOX.enqueue(&mut tx, DEADLINE_REACHED.message(id, &())?.available_at(pay_by).unordered()).await?;
    Ok(tx.commit().await?)
}

impl Orders {
    async fn payment_captured(&self, event: Event<Charge>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        if transition(tx, &event.aggregate_id, "placed", "paid").await? == "cancelled" {
            self.outbox.enqueue(tx, REFUND_REQUESTED.message(event.aggregate_id, &event.payload)?).await?;
        }
        Ok(())
    }

    async fn payment_declined(&self, event: Event<Decline>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        transition(tx, &event.aggregate_id, "placed", "declined").await?;
        Ok(())
    }

    async fn payment_refunded(&self, event: Event<Charge>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        transition(tx, &event.aggregate_id, "cancelled", "refunded").await?;
        Ok(())
    }

    /// This event is unordered, so it can overtake a payment that waits in the inbox. It decides nothing.
    async fn deadline_reached(&self, event: Event<()>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        self.outbox.enqueue(tx, CANCEL_UNLESS_PAID.message(event.aggregate_id, &())?).await?;
        Ok(())
    }

    /// This one is ordered, so a payment that arrived before it has been applied.
    async fn cancel_unless_paid(&self, event: Event<()>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        transition(tx, &event.aggregate_id, "placed", "cancelled").await?;
        Ok(())
    }
}

/// Changes the status only if it is `from`, and returns the resulting one. An unknown order is an error.
async fn transition(tx: &mut PgTransaction<'_>, id: &str, from: &str, to: &str) -> sqlx::Result<String> {
    let update =
        "UPDATE orders SET status = CASE status WHEN $2 THEN $3 ELSE status END WHERE id = $1 RETURNING status";
    sqlx::query_scalar(update).bind(id).bind(from).bind(to).fetch_one(&mut **tx).await
}
