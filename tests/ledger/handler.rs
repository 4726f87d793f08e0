//! The handler process. It reports each step to the tap, which may stall it there or mislead it.

use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use futures::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::PgPool;
use sqlx::error::DatabaseError;
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::database;
use crate::entries::Entry;
use crate::tap::{Point, Remote};

/// After this long, a request starts no further message.
const TIME_LIMIT: Duration = Duration::from_millis(250);

#[derive(Deserialize)]
struct Event {
    idempotencykey: String,
    data: Entry,
}

#[tokio::test]
#[ignore = "a child process of the chaos run"]
async fn process() {
    let Ok(url) = std::env::var("LEDGER_DATABASE_URL") else { return };
    let state = (database::pool(&url), Remote::new(std::env::var("LEDGER_TAP").unwrap(), None));
    let listener = TcpListener::bind(std::env::var("LEDGER_ADDRESS").unwrap()).await.unwrap();
    axum::serve(listener, Router::new().route("/", post(handle)).with_state(state)).await.unwrap();
}

async fn handle(State((pool, tap)): State<(PgPool, Remote)>, body: String) -> impl IntoResponse {
    let envelopes = body.trim_start_matches('\x1e').split('\x1e');
    let events: Vec<Event> = envelopes.map(|envelope| serde_json::from_str(envelope).unwrap()).collect();
    // A task of its own continues after the dispatcher has timed out and closed the connection.
    let task = tokio::spawn(async move { Request { pool, tap, started: Instant::now() }.handle(&events).await });
    let mut responses = task.await.unwrap();
    let response = if body.starts_with('\x1e') { results(responses).await } else { responses.remove(0).unwrap() };
    ([("Outbox-Batch", "100")], response)
}

async fn results(responses: Vec<Option<Response>>) -> Response {
    let result = async |response: Option<Response>| {
        let (head, body) = response?.into_parts();
        let headers: Value = head.headers.iter().map(|(name, it)| (name.as_str(), it.to_str().unwrap())).collect();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        Some(json!({ "status": head.status.as_u16(), "headers": headers, "body": String::from_utf8_lossy(&body) }))
    };
    Json(json!({ "results": join_all(responses.into_iter().map(result)).await })).into_response()
}

/// Handles one message, or a batch as the packages do.
struct Request {
    pool: PgPool,
    tap: Remote,
    started: Instant,
}

/// How a message ended.
type End = (Point, Response);

impl Request {
    async fn handle(&self, events: &[Event]) -> Vec<Option<Response>> {
        let mut responses = Vec::new();
        for (place, event) in events.iter().enumerate() {
            let is_in_run = place > 0 && events[place - 1].data.account == event.data.account;
            let (point, response) = self.transact(event, is_in_run).await.unwrap_or_else(|error| failure(&error));
            self.tap.pass(point, event.data).await;
            let has_failed = response.status() != StatusCode::NO_CONTENT;
            responses.push(Some(response));
            if has_failed || self.started.elapsed() > TIME_LIMIT {
                break;
            }
        }
        responses.resize_with(events.len(), || None);
        responses
    }

    async fn transact(&self, Event { idempotencykey: key, data }: &Event, is_in_run: bool) -> sqlx::Result<End> {
        let Self { pool, tap, started } = self;
        if is_in_run && !tap.pass(Point::Joined, *data).await || !tap.pass(Point::Requested, *data).await {
            let marker = [("Outbox-Failure", "permanent")];
            let rejection = (StatusCode::UNPROCESSABLE_ENTITY, marker, "injected rejection");
            return Ok((Point::Rejected, rejection.into_response()));
        }
        if let Some(mistake) = tap.mistake(*data, false).await
            && let Some(response) = mistake.make(pool, key, *data, *started).await?
        {
            return Ok((Point::Mistaken, response));
        }
        let mut tx = pool.begin().await?;
        let is_new = sqlx::query_scalar("SELECT billing.outbox_apply($1)").bind(key).fetch_one(&mut *tx).await?;
        if is_new {
            // The row gets its position after a stall, so the ledger shows whatever overtook it.
            tap.pass(Point::Applying, *data).await;
            data.insert(&mut tx).await?;
        }
        tx.commit().await?;
        Ok((if is_new { Point::Committed } else { Point::Fenced }, StatusCode::NO_CONTENT.into_response()))
    }
}

fn failure(error: &sqlx::Error) -> End {
    eprintln!("{error}");
    // Without a connection, nobody knows whether the commit happened.
    let code = error.as_database_error().and_then(DatabaseError::code);
    let is_outage = code.is_none_or(|code| code.starts_with("57P"));
    let status = if is_outage { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR };
    (Point::Failed, (status, error.to_string()).into_response())
}
