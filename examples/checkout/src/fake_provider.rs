//! A payment provider in memory. It approves everything but the card token `declined`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Result;
use axum::routing::{post, put};
use axum::{Json, Router};
use serde_json::Value;

use crate::provider::Decision;

#[derive(Clone, Default)]
pub struct FakeProvider(Arc<Mutex<Books>>);

#[derive(Default)]
pub struct Books {
    pub is_down: bool,
    pub latency: Duration,
    pub requests: usize,
    /// The first request with each idempotency key, and its decision.
    pub by_key: BTreeMap<String, (Value, Decision)>,
}

impl FakeProvider {
    pub fn api(&self) -> Router {
        let set_down = |is_down| move |State(fake): State<Self>| async move { fake.books().is_down = is_down };
        Router::new()
            .route("/charges", post(decide))
            .route("/refunds", post(decide))
            .route("/outage", put(set_down(true)).delete(set_down(false)))
            .route("/latency/{milliseconds}", put(set_latency))
            .with_state(self.clone())
    }

    pub fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().expect("no request panics")
    }
}

async fn set_latency(State(fake): State<FakeProvider>, Path(milliseconds): Path<u64>) {
    fake.books().latency = Duration::from_millis(milliseconds);
}

async fn decide(
    State(fake): State<FakeProvider>,
    headers: HeaderMap,
    Json(body): Json<Value>,
) -> Result<Json<Decision>> {
    let latency = fake.books().latency;
    tokio::time::sleep(latency).await;

    let mut books = fake.books();
    books.requests += 1;
    if books.is_down {
        return Err((StatusCode::SERVICE_UNAVAILABLE, [("retry-after", "1")]).into());
    }
    let key = headers.get("idempotency-key").and_then(|key| key.to_str().ok()).ok_or(StatusCode::BAD_REQUEST)?;
    let decision = match body["card_token"].as_str() {
        Some("declined") => Decision::Declined { reason: "insufficient funds".into() },
        _ => Decision::Approved { id: format!("txn-{}", books.by_key.len() + 1) },
    };
    let (first_body, decision) = books.by_key.entry(key.to_owned()).or_insert((body.clone(), decision));
    if *first_body == body { Ok(Json(decision.clone())) } else { Err(StatusCode::BAD_REQUEST.into()) }
}
