//! A freeze does not wait behind the payout that it should stop. The guide quotes these functions.

use std::time::Duration;

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Outbox, Service};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, PgTransaction};

use super::fixture::{has_entries, has_failed, let_pass};
use crate::fixture::{App, start, without_timeouts};

const OUTBOX: Outbox = Outbox::new();

const PAYOUT_REQUESTED: EventType<Payout> = EventType::new("seller", "PayoutRequested");
const SELLER_FROZEN: EventType<()> = EventType::new("seller", "SellerFrozen");
const TRANSFER: EventType<Payout> = EventType::new("payout", "Transfer");

#[derive(Serialize, Deserialize)]
struct Payout {
    id: String,
    seller: String,
    cents: i64,
}

async fn reserve(_: &PgPool, event: Event<Payout>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    let payout = &event.payload;
    let reserve = sqlx::query("UPDATE sellers SET cents = cents - $2 WHERE id = $1 AND cents >= $2 AND NOT is_frozen");
    if reserve.bind(&payout.seller).bind(payout.cents).execute(&mut **tx).await?.rows_affected() == 1 {
        OUTBOX.enqueue(tx, TRANSFER.message(&payout.id, payout)?).await?;
    }
    Ok(())
}

async fn freeze(_: &PgPool, event: Event<()>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    sqlx::query("UPDATE sellers SET is_frozen = true WHERE id = $1")
        .bind(event.aggregate_id)
        .execute(&mut **tx)
        .await?;
    sqlx::query("INSERT INTO entries (value) VALUES ('frozen')").execute(&mut **tx).await?;
    Ok(())
}

/// The bank is closed.
async fn transfer(pool: &PgPool, event: &Event<Payout>) -> Result<(), HandlerError> {
    let is_frozen = sqlx::query_scalar("SELECT is_frozen FROM sellers WHERE id = $1").bind(&event.payload.seller);
    let reason = if is_frozen.fetch_one(pool).await? { "the seller is frozen" } else { "the bank is closed" };
    Err(HandlerError::deferred(reason, Duration::from_hours(1)).not_executed())
}

async fn record(_: &PgPool, _: Event<Payout>, (): (), _: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    Ok(())
}

#[tokio::test]
async fn a_freeze_passes_a_deferred_transfer_of_another_aggregate() {
    let app = App::new().await;
    app.sql("CREATE TABLE sellers AS SELECT 'ann' AS id, 100::bigint AS cents, false AS is_frozen").await;
    let functions = Functions::new(app.pool.clone())
        .on(PAYOUT_REQUESTED, reserve)
        .on(SELLER_FROZEN, freeze)
        .on_remote(TRANSFER, transfer, record);
    let service = Service::new("shop", app.pool.clone()).handle_own("seller").handle_own("payout");
    let running = start(service.functions(functions).configure(without_timeouts)).await;

    let payout = Payout { id: "payout-1".into(), seller: "ann".into(), cents: 60 };
    app.enqueue([PAYOUT_REQUESTED.message("ann", &payout).unwrap()]).await;
    has_failed(&app, "public", 1).await;
    app.enqueue([SELLER_FROZEN.message("ann", &()).unwrap()]).await;
    has_entries(&app, &["frozen"]).await;

    let_pass(&app, "public", "1 hour").await;
    has_failed(&app, "public", 2).await;
    running.stop().await;

    let reasons = "SELECT text FROM outbox_failure_text ORDER BY number";
    assert_eq!(app.texts(reasons).await, ["the bank is closed", "the seller is frozen"]);
}
