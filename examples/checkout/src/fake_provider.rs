//! A payment provider in memory, which treats idempotency keys as real ones document it.
//!
//! | the request | the response |
//! |---|---|
//! | has the card token `declined` | 402, with the decision |
//! | has the card token `pending` | 200, and a webhook once the charge is approved |
//! | has the card token `lost` | 500, although the card is charged |
//! | repeats a key that is still known | the first response, also a 402 or a 500 |
//! | repeats such a key with another body | 400 |
//! | repeats a key while its first request is running | 409 |
//! | repeats a key that has expired | that of a new request, which charges again |
//! | exceeds the rate limit | 429, which is not stored |

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::provider::Decision;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct FakeProvider(Arc<Mutex<Books>>);

pub struct Books {
    /// While this is set, every request gets this status, and is not executed.
    pub outage: Option<StatusCode>,
    pub latency: Duration,
    pub key_lifetime: Duration,
    pub requests_per_second: usize,
    pub webhook_url: Option<String>,
    pub requests: usize,
    /// Every charge and refund that was executed, with the key of its request.
    pub executed: Vec<(String, Decision)>,
    known_keys: BTreeMap<String, FirstRequest>,
    /// When each request of the last second was admitted.
    admitted: VecDeque<Instant>,
}

struct FirstRequest {
    received_at: Instant,
    body: Value,
    /// `None` while it is running.
    response: Option<(StatusCode, Value)>,
}

impl Default for Books {
    fn default() -> Self {
        Self {
            outage: None,
            latency: Duration::ZERO,
            key_lifetime: Duration::from_hours(24),
            requests_per_second: usize::MAX,
            webhook_url: None,
            requests: 0,
            executed: Vec::new(),
            known_keys: BTreeMap::new(),
            admitted: VecDeque::new(),
        }
    }
}

impl Books {
    /// The response to a request that is not to be executed. Any other one has its key noted.
    fn response_without_execution(&mut self, key: &str, body: &Value) -> Option<Response> {
        let now = Instant::now();
        self.requests += 1;
        self.admitted.retain(|admitted_at| now - *admitted_at < SECOND);

        let is_throttled = self.admitted.len() >= self.requests_per_second;
        if let Some(status) = self.outage.or(is_throttled.then_some(StatusCode::TOO_MANY_REQUESTS)) {
            return Some((status, [("retry-after", "1")]).into_response());
        }
        self.admitted.push_back(now);

        match self.known_keys.get(key).filter(|first| now - first.received_at < self.key_lifetime) {
            Some(first) if first.body != *body => Some(StatusCode::BAD_REQUEST.into_response()),
            Some(FirstRequest { response: Some(response), .. }) => Some(as_json(response.clone())),
            Some(FirstRequest { response: None, .. }) => Some(StatusCode::CONFLICT.into_response()),
            None => {
                let first = FirstRequest { received_at: now, body: body.clone(), response: None };
                self.known_keys.insert(key.to_owned(), first);
                None
            }
        }
    }

    fn execute(&mut self, key: &str, card_token: Option<&str>) -> (StatusCode, Value) {
        let id = format!("txn-{}", self.executed.len() + 1);
        let (status, decision) = match card_token {
            Some("declined") => {
                (StatusCode::PAYMENT_REQUIRED, Decision::Declined { reason: "insufficient funds".into() })
            }
            Some("pending") => (StatusCode::OK, Decision::Pending { id }),
            Some("lost") => (StatusCode::INTERNAL_SERVER_ERROR, Decision::Approved { id }),
            _ => (StatusCode::OK, Decision::Approved { id }),
        };

        let response = (status, if status.is_server_error() { json!("internal error") } else { json!(decision) });
        self.executed.push((key.to_owned(), decision));
        if let Some(first) = self.known_keys.get_mut(key) {
            first.response = Some(response.clone());
        }
        response
    }
}

impl FakeProvider {
    pub fn api(&self) -> Router {
        let set_outage = |outage| move |State(fake): State<Self>| async move { fake.books().outage = outage };
        Router::new()
            .route("/charges", post(decide))
            .route("/charges/{key}", get(look_up))
            .route("/refunds", post(decide))
            .route("/outage", put(set_outage(Some(StatusCode::SERVICE_UNAVAILABLE))).delete(set_outage(None)))
            .route("/latency/{milliseconds}", put(set_latency))
            .with_state(self.clone())
    }

    pub fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().expect("no request panics")
    }

    /// Approves a pending charge after a second, and repeats its webhook until that is acknowledged.
    async fn approve_later(self, key: String) {
        sleep(SECOND).await;
        for (_, decision) in self.books().executed.iter_mut().filter(|(its_key, _)| *its_key == key) {
            if let Decision::Pending { id } = decision {
                *decision = Decision::Approved { id: id.clone() };
            }
        }

        let Some(url) = self.books().webhook_url.clone() else { return };
        let notice = json!({ "id": format!("approved-{key}"), "key": key }).to_string();
        let post = || reqwest::Client::new().post(&url).body(notice.clone()).send();
        while !post().await.is_ok_and(|response| response.status().is_success()) {
            sleep(SECOND).await;
        }
    }
}

fn as_json((status, body): (StatusCode, Value)) -> Response {
    (status, Json(body)).into_response()
}

async fn set_latency(State(fake): State<FakeProvider>, Path(milliseconds): Path<u64>) {
    fake.books().latency = Duration::from_millis(milliseconds);
}

async fn look_up(State(fake): State<FakeProvider>, Path(key): Path<String>) -> Result<Json<Decision>, StatusCode> {
    let books = fake.books();
    let found = books.executed.iter().find(|(its_key, _)| *its_key == key);
    found.map(|(_, decision)| Json(decision.clone())).ok_or(StatusCode::NOT_FOUND)
}

async fn decide(State(fake): State<FakeProvider>, headers: HeaderMap, Json(body): Json<Value>) -> Response {
    let Some(key) = headers.get("idempotency-key").and_then(|key| key.to_str().ok()).map(str::to_owned) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    if let Some(response) = fake.books().response_without_execution(&key, &body) {
        return response;
    }

    // A task of its own finishes the request even if its client has gone.
    let executing = tokio::spawn(async move {
        let latency = fake.books().latency;
        sleep(latency).await;

        let card_token = body["card_token"].as_str();
        let response = fake.books().execute(&key, card_token);
        if card_token == Some("pending") {
            tokio::spawn(fake.approve_later(key));
        }
        response
    });
    executing.await.map_or(StatusCode::INTERNAL_SERVER_ERROR.into_response(), as_json)
}
