//! An event for each kind of body, and the scripted one.

use std::time::Duration;

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Outbox, Service};
use serde::{Deserialize, Serialize};
use sqlx::{Executor as _, PgTransaction};

use super::contract::{self, Boom, describe_cause, to_hex};

pub(super) const BOOKED: EventType<Booked> = EventType::new("order", "Booked");
pub(super) const NOTED: EventType<String> = EventType::text("order", "Noted");
pub(super) const SCANNED: EventType<Vec<u8>> = EventType::binary("order", "Scanned", "application/x-scan");
const SCRIPTED: EventType<Scripted> = EventType::new("order", "Scripted");

const MEBIBYTE: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub(super) struct Booked {
    pub(super) cents: i64,
}

#[derive(Serialize, Deserialize)]
struct Scripted {
    action: String,
}

pub(super) fn add_functions(service: Service) -> Service {
    let functions = Functions::new(())
        .on(BOOKED, book_cents)
        .on(NOTED, book_note)
        .on(SCANNED, book_scan)
        .on_tombstone(SCANNED, book_tombstone)
        .on(SCRIPTED, act);
    service.functions(functions).ignore("Ignored").ignore(NOTED.name())
}

async fn book_cents((): &(), event: Event<Booked>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    book(&event, &event.payload.cents.to_string(), tx).await
}

async fn book_note((): &(), event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    book(&event, &event.payload, tx).await
}

async fn book_scan((): &(), event: Event<Vec<u8>>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    book(&event, &to_hex(&event.payload), tx).await
}

async fn book_tombstone((): &(), event: Event<()>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    book(&event, "tombstone", tx).await
}

pub(super) async fn book<T>(event: &Event<T>, value: &str, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    Ok(contract::book(tx, &event.aggregate_id, &event.id, value).await?)
}

async fn act((): &(), event: Event<Scripted>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    let id = &event.aggregate_id;
    let outbox = Outbox::in_schema(contract::OUTBOX_SCHEMA);
    book(&event, &event.payload.action, tx).await?;
    match event.payload.action.as_str() {
        "raise" => return Err(Boom.into()),
        "reject" => return Err(HandlerError::permanent("closed account")),
        "defer" => return Err(HandlerError::deferred("not yet", Duration::from_secs(30))),
        "sleep" => {
            tokio::time::sleep(Duration::from_millis(2_500)).await;
            book(&event, "late", tx).await.ok();
        }
        "swallow" => drop(tx.execute("SELECT 1/0").await),
        "rollback" => drop(tx.execute("ROLLBACK").await),
        "commit" => drop(tx.execute("COMMIT").await),
        "enqueue" => {
            outbox.enqueue(tx, BOOKED.message(id, &Booked { cents: 1 })?).await?;
        }
        "forward" => {
            let mut message = SCRIPTED.message(id, &Scripted { action: "cause".to_owned() })?;
            for (name, value) in &event.headers {
                message = message.header(name, value);
            }
            outbox.enqueue(tx, message).await?;
        }
        "lose" => drop(outbox.enqueue(tx, NOTED.message(id, &"a".repeat(MEBIBYTE))?).await),
        "tenant" => {
            contract::set_tenant(tx).await?;
            book(&event, "for the tenant", tx).await?;
        }
        "role" => {
            contract::restrict_role(tx).await?;
            book(&event, "restricted", tx).await?;
        }
        "key" => book(&event, id, tx).await?,
        "cause" => book(&event, &describe_cause(event.cause.as_ref()), tx).await?,
        other => panic!("unknown action {other}"),
    }
    Ok(())
}
