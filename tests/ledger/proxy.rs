//! Forwards SQS requests to the fake, and reports their messages to the tap. It lets runs fail in part.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use serde_json::{Value, json};

use crate::entries::Entry;
use crate::tap::{self, Point, Tap};

/// In seconds, so that many faults fit into a run. It is set here, because a `Service` has no such setting.
const VISIBILITY_TIMEOUT: u64 = 3;

pub(crate) struct Proxy {
    upstream: String,
    client: reqwest::Client,
    tap: Arc<Tap>,
    /// The delivered messages, by receipt handle.
    delivered: Mutex<HashMap<String, Entry>>,
    runs: AtomicUsize,
    refused: Mutex<BTreeSet<i64>>,
}

impl Proxy {
    pub(crate) fn new(upstream: &str, tap: Arc<Tap>) -> Arc<Self> {
        Arc::new(Self {
            upstream: upstream.to_owned(),
            client: tap::client(),
            tap,
            delivered: Mutex::default(),
            runs: AtomicUsize::new(0),
            refused: Mutex::default(),
        })
    }

    /// Returns an endpoint for one process.
    pub(crate) async fn listen(self: &Arc<Self>, receiver: Option<usize>) -> String {
        let proxy = Arc::clone(self);
        let forward = move |headers: HeaderMap, body: String| async move {
            // The poll of a killed receiver still takes messages, so it is recorded too.
            let result = tokio::spawn(async move { proxy.forward(receiver, headers, body).await }).await;
            let (status, body) = result.ok().and_then(Result::ok).unwrap_or((StatusCode::BAD_GATEWAY, json!({})));
            (status, [(CONTENT_TYPE, "application/x-amz-json-1.0")], body.to_string())
        };
        tap::serve(Router::new().route("/", post(forward))).await
    }

    async fn forward(
        &self,
        receiver: Option<usize>,
        mut headers: HeaderMap,
        body: String,
    ) -> anyhow::Result<(StatusCode, Value)> {
        let mut request: Value = serde_json::from_str(&body)?;
        let items = request["Entries"].as_array().cloned().unwrap_or_default();
        let known = |item: &Value| self.delivered.lock().unwrap().get(item["ReceiptHandle"].as_str()?).copied();
        let deleted: Vec<_> = items.iter().filter_map(known).collect();
        if !self.tap.pass(Point::Deleting, receiver, &deleted).await {
            let ids: Vec<_> = items.iter().map(|item| json!({ "Id": item["Id"] })).collect();
            return Ok((StatusCode::OK, json!({ "Successful": ids, "Failed": [] })));
        }

        if let Some(timeout) = request.get_mut("VisibilityTimeout") {
            *timeout = VISIBILITY_TIMEOUT.into();
        }
        let (refused, items) = self.refuse_within_run(&mut request, items);
        headers.remove(HOST);
        headers.remove(CONTENT_LENGTH);
        let response = self.client.post(&self.upstream).headers(headers).body(request.to_string()).send().await?;
        let status = response.status();
        let mut response: Value = serde_json::from_str(&response.text().await?)?;
        if let Some(id) = refused.filter(|_| status.is_success()) {
            let mut failed = response["Failed"].as_array().cloned().unwrap_or_default();
            failed.push(json!({ "Id": id, "Code": "InternalError", "SenderFault": false }));
            response["Failed"] = failed.into();
        }

        let sent: Vec<_> = items.iter().filter_map(|item| entry(&item["MessageBody"])).collect();
        self.tap.pass(Point::Sent, receiver, &sent).await;
        let with_handle =
            |message: &Value| Some((message["ReceiptHandle"].as_str()?.to_owned(), entry(&message["Body"])?));
        let messages: Vec<_> = response["Messages"].as_array().into_iter().flatten().filter_map(with_handle).collect();
        let entries: Vec<_> = messages.iter().map(|(_, entry)| *entry).collect();
        self.delivered.lock().unwrap().extend(messages);
        self.tap.pass(Point::Received, receiver, &entries).await;
        Ok((status, response))
    }

    /// Takes a message out of every other request that also has its successor. Returns its id, and the other items.
    fn refuse_within_run(&self, request: &mut Value, mut items: Vec<Value>) -> (Option<Value>, Vec<Value>) {
        let is_run = |pair: &[Value]| pair[0].get("MessageGroupId").is_some_and(|it| *it == pair[1]["MessageGroupId"]);
        let place = items.windows(2).position(is_run);
        let Some(place) = place.filter(|_| self.runs.fetch_add(1, Relaxed).is_multiple_of(2)) else {
            return (None, items);
        };

        let refused = items.remove(place);
        request["Entries"] = items.clone().into();
        let id = refused["MessageAttributes"]["outbox-id"]["StringValue"].as_str().unwrap();
        self.refused.lock().unwrap().insert(id.parse().unwrap());
        (Some(refused["Id"].clone()), items)
    }

    /// The producer's ids of the messages that were taken out of a run. Their successors wait for them.
    pub(crate) fn refused(&self) -> BTreeSet<i64> {
        self.refused.lock().unwrap().clone()
    }

    /// How many requests have had a run.
    pub(crate) fn runs(&self) -> usize {
        self.runs.load(Relaxed)
    }
}

fn entry(body: &Value) -> Option<Entry> {
    serde_json::from_str(body.as_str()?).ok()
}
