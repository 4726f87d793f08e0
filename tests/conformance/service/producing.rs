//! `POST /produce` with typed events.

use axum::Json;
use axum::extract::State;
use ordered_outbox::service::{Error, ErrorKind, Outbox};
use ordered_outbox::{MessageId, NewMessage};
use serde_json::{Value, json};
use sqlx::{PgPool, PgTransaction};

use super::contract::{self, Body, Mode, OUTBOX_SCHEMA, Produced, Production, from_hex};
use super::events::{BOOKED, Booked, NOTED, SCANNED};
use super::vectors;

pub(super) async fn produce(State(pool): State<PgPool>, Json(production): Json<Production>) -> Json<Value> {
    let mut tx = production.begin(&pool).await;
    let call = enqueue(&mut tx, &production);
    #[cfg(feature = "opentelemetry")]
    let call = opentelemetry::context::FutureExt::with_context(call, trace_context(&production));
    let result = call.await;
    Json(match (production.mode, result) {
        (Mode::Ignoring, _) => {
            tx.commit().await.ok();
            contract::enqueued(&[])
        }
        (Mode::Rollback, Ok(ids)) => {
            tx.rollback().await.unwrap();
            contract::enqueued(&ids)
        }
        (Mode::Commit | Mode::Separately, Ok(ids)) => {
            tx.commit().await.unwrap();
            contract::enqueued(&ids)
        }
        (_, Err(error)) => {
            let name = match error.kind() {
                ErrorKind::InvalidMessage => "invalid_message",
                ErrorKind::LockTimeout => "lock_timeout",
                _ => panic!("{error}"),
            };
            json!({ "error": name, "text": error.to_string() })
        }
    })
}

async fn enqueue(tx: &mut PgTransaction<'_>, production: &Production) -> Result<Vec<MessageId>, Error> {
    let outbox = Outbox::in_schema(OUTBOX_SCHEMA);
    let messages = production.events.iter().map(message).collect::<Result<Vec<_>, _>>()?;
    if messages.len() > 1 && production.mode != Mode::Separately {
        return outbox.enqueue_many(tx, messages).await;
    }
    let mut ids = Vec::new();
    for message in messages {
        ids.push(outbox.enqueue(tx, message).await?);
    }
    Ok(ids)
}

fn message(event: &Produced) -> Result<NewMessage, Error> {
    let id = &event.aggregate_id;
    match &event.body {
        Body::Booked { cents } => BOOKED.message(id, &Booked { cents: cents.parse().unwrap() }),
        Body::Noted { text } => NOTED.message(id, text),
        Body::Scanned { hex } => SCANNED.message(id, &from_hex(hex)),
        Body::Vector { kind, meaning } => vectors::message(kind, id, meaning),
    }
}

#[cfg(feature = "opentelemetry")]
fn trace_context(production: &Production) -> opentelemetry::Context {
    use opentelemetry::propagation::TextMapPropagator as _;

    let header = production.traceparent.clone().map(|value| ("traceparent".to_owned(), value));
    let headers: std::collections::HashMap<_, _> = header.into_iter().collect();
    opentelemetry_sdk::propagation::TraceContextPropagator::new().extract(&headers)
}
