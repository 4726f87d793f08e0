//! Rust's service for the conformance suite. README.md describes it.

use std::time::Duration;

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use ordered_outbox::config::{Backoff, Patience};
use ordered_outbox::handler::{Event, Handler, HandlerError};
use ordered_outbox::store::Login;
use ordered_outbox::{Dispatcher, DispatcherConfig, EnqueueError, NewMessage, Store, enqueue_many};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Executor as _, PgConnection, PgPool};
use tokio_util::sync::CancellationToken;

#[derive(Debug, thiserror::Error)]
#[error("Boom: no account")]
struct Boom;

#[derive(Deserialize)]
struct Production {
    order: String,
    mode: String,
    events: Vec<Produced>,
}

#[derive(Deserialize)]
struct Produced {
    aggregate_id: String,
    cents: Option<String>,
    text: Option<String>,
    hex: Option<String>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::var("DATABASE_URL")?;
    let options = url.parse::<PgConnectOptions>()?.options([("search_path", "messages,public")]);
    let pool = PgPoolOptions::new().max_connections(4).connect_with(options).await?;
    let inbox = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("billing"), 4).await?;
    let quick = Backoff { base: Duration::from_millis(100), cap: Duration::from_millis(300) };
    let config = DispatcherConfig {
        lease: Duration::from_secs(5),
        publish_timeout: Duration::from_millis(1_500),
        poll_interval: Duration::from_millis(100),
        patience: Patience { max_attempts: 1_000, backoff: quick, ..Patience::default() },
        breaker: quick,
        ..DispatcherConfig::default()
    };
    let handler = Handler::new(pool.clone(), &inbox, config.publish_timeout, handle).await?;
    tokio::spawn(Dispatcher::new(inbox, handler, config)?.run(CancellationToken::new()));

    let router = Router::new().route("/health", get(async || ())).route("/produce", post(produce)).with_state(pool);
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:{}", std::env::var("PORT")?)).await?;
    Ok(axum::serve(listener, router).await?)
}

async fn handle(event: Event, tx: &mut PgConnection) -> Result<(), HandlerError> {
    let payload = serde_json::from_str::<Value>(&event.body).unwrap_or_default();
    let value = match event.event_type.as_str() {
        "Booked" => payload["cents"].as_i64().ok_or(HandlerError::invalid_payload("cents is no integer"))?.to_string(),
        "Noted" => event.body.clone(),
        "Scanned" => event.bytes.iter().flatten().flat_map(|byte| [byte >> 4, byte & 15]).map(hex_digit).collect(),
        "Scripted" => payload["action"].as_str().unwrap_or_default().to_owned(),
        "Ignored" => return Ok(()),
        other => return Err(format!("no function for {other}").into()),
    };
    book(&event, &value, tx).await?;
    match payload["action"].as_str().unwrap_or_default() {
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
            let query = sqlx::query(r#"SELECT outbox_enqueue('order', $1, 'Booked', '{"cents": 1}')"#);
            query.bind(&event.aggregate_id).execute(tx).await?;
        }
        "forward" => {
            let query =
                sqlx::query(r#"SELECT outbox_enqueue('order', $1, 'Scripted', '{"action": "cause"}', $2::jsonb)"#);
            query.bind(&event.aggregate_id).bind(json!(event.headers).to_string()).execute(tx).await?;
        }
        "key" => book(&event, event.enqueued_aggregate_id(), tx).await?,
        "cause" => {
            let cause = event.cause().map_or("none".to_owned(), |cause| format!("{} {}", cause.source, cause.id));
            book(&event, &cause, tx).await?;
        }
        _ => {}
    }
    Ok(())
}

fn hex_digit(value: u8) -> char {
    char::from_digit(value.into(), 16).unwrap()
}

async fn book(event: &Event, value: &str, tx: &mut PgConnection) -> sqlx::Result<()> {
    let query = sqlx::query("INSERT INTO ledger (aggregate_id, event_id, value) VALUES ($1, $2, $3)");
    query.bind(&event.aggregate_id).bind(&event.id).bind(value).execute(tx).await.map(drop)
}

async fn produce(State(pool): State<PgPool>, Json(production): Json<Production>) -> Json<Value> {
    let message = |event: Produced| match (event.cents, event.hex, event.text) {
        (_, Some(hex), _) => {
            let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
            NewMessage::from_bytes(
                "order",
                event.aggregate_id,
                "Scanned",
                bytes.collect::<Vec<_>>(),
                "application/x-scan",
            )
        }
        (Some(cents), ..) => {
            NewMessage::from_json("order", event.aggregate_id, "Booked", format!(r#"{{"cents": {cents}}}"#))
        }
        (None, None, text) => NewMessage::from_text("order", event.aggregate_id, "Noted", text.unwrap_or_default()),
    };
    let messages: Vec<_> = production.events.into_iter().map(message).collect();
    let mut tx = pool.begin().await.unwrap();
    tx.execute("SET LOCAL lock_timeout = '1s'").await.unwrap();
    sqlx::query("INSERT INTO orders VALUES ($1)").bind(production.order).execute(&mut *tx).await.unwrap();
    Json(match enqueue_many(&mut tx, &messages).await {
        Ok(ids) => {
            if production.mode == "commit" {
                tx.commit().await.unwrap();
            }
            json!({ "ids": ids.iter().map(ToString::to_string).collect::<Vec<_>>() })
        }
        Err(EnqueueError::Invalid { .. }) => json!({ "error": "invalid_message" }),
        Err(EnqueueError::Insert(sqlx::Error::Database(error))) if error.code().as_deref() == Some("55P03") => {
            json!({ "error": "lock_timeout" })
        }
        Err(error) => panic!("{error}"),
    })
}
