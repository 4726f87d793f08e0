//! Forwards SQS requests to LocalStack, and reports their messages to the tap.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::header::{CONTENT_TYPE, HOST};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use serde_json::{Value, json};

use crate::entries::Entry;
use crate::tap::{self, Point, Tap};

pub(crate) struct Proxy {
    upstream: String,
    client: reqwest::Client,
    tap: Arc<Tap>,
    deliveries: Mutex<Deliveries>,
}

impl Proxy {
    pub(crate) fn new(upstream: &str, tap: Arc<Tap>) -> Arc<Self> {
        Arc::new(Self { upstream: upstream.to_owned(), client: tap::client(), tap, deliveries: Mutex::default() })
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
        let request: Value = serde_json::from_str(&body)?;
        let items = request["Entries"].as_array().cloned().unwrap_or_default();
        let deleted = self.deliveries.lock().unwrap().delete(&items);
        if !self.tap.pass(Point::Deleting, receiver, &deleted).await {
            let ids: Vec<_> = items.iter().map(|item| json!({ "Id": item["Id"] })).collect();
            return Ok((StatusCode::OK, json!({ "Successful": ids, "Failed": [] })));
        }

        headers.remove(HOST);
        let response = self.client.post(&self.upstream).headers(headers).body(body).send().await?;
        let status = response.status();
        let mut response: Value = serde_json::from_str(&response.text().await?)?;

        self.deliveries.lock().unwrap().accept(&items, &response);
        let sent: Vec<_> = items.iter().filter_map(|item| entry(&item["MessageBody"])).collect();
        self.tap.pass(Point::Sent, receiver, &sent).await;
        if let Some(Value::Array(messages)) = response.get_mut("Messages") {
            let withheld = self.deliveries.lock().unwrap().deliver(messages);
            self.tap.pass(Point::Withheld, receiver, &withheld).await;
            let delivered: Vec<_> = messages.iter().filter_map(|message| entry(&message["Body"])).collect();
            self.tap.pass(Point::Received, receiver, &delivered).await;
        }
        Ok((status, response))
    }
}

fn entry(body: &Value) -> Option<Entry> {
    serde_json::from_str(body.as_str()?).ok()
}

/// The queue's own order, so that a sender's mistake is not corrected here.
fn position(attributes: &Value) -> u128 {
    attributes["SequenceNumber"].as_str().unwrap().parse().unwrap()
}

#[derive(Default)]
struct Deliveries {
    by_handle: HashMap<String, (u128, Entry)>,
    /// By account and position: the messages that no receiver has tried to delete.
    undeleted: BTreeSet<(i32, u128)>,
    message_ids: HashSet<String>,
}

impl Deliveries {
    /// A send that the queue drops as a duplicate has a known id, and a position that nothing takes.
    fn add(&mut self, message_id: &Value, position: u128, entry: Entry) {
        if self.message_ids.insert(message_id.to_string()) {
            self.undeleted.insert((entry.account, position));
        }
    }

    /// Records the sent messages, so that one counts even if its delivery has not been seen yet.
    fn accept(&mut self, items: &[Value], response: &Value) {
        for result in response["Successful"].as_array().into_iter().flatten() {
            let item = items.iter().find(|item| item["Id"] == result["Id"]);
            if let Some(entry) = item.and_then(|item| entry(&item["MessageBody"])) {
                self.add(&result["MessageId"], position(result), entry);
            }
        }
    }

    /// Removes and returns the messages that overtake an undeleted one of their group.
    ///
    /// SQS does not deliver these. When a batch expires, LocalStack can unlock its group too early,
    /// or give it to two polls at once. They return after their visibility timeout.
    fn deliver(&mut self, messages: &mut Vec<Value>) -> Vec<Entry> {
        let (mut passed, mut withheld) = (Vec::new(), Vec::new());
        messages.retain(|message| {
            let (position, entry) = (position(&message["Attributes"]), entry(&message["Body"]).unwrap());
            self.by_handle.insert(message["ReceiptHandle"].to_string(), (position, entry));
            self.add(&message["MessageId"], position, entry);
            let mut earlier = self.undeleted.range((entry.account, 0)..(entry.account, position));
            let is_next = earlier.all(|(_, position)| passed.contains(position));
            passed.extend(is_next.then_some(position));
            withheld.extend((!is_next).then_some(entry));
            is_next
        });
        withheld
    }

    /// Returns the entries whose receipt handles are among the items of a request.
    fn delete(&mut self, items: &[Value]) -> Vec<Entry> {
        let mut deleted = Vec::new();
        for (position, entry) in items.iter().filter_map(|item| self.by_handle.get(&item["ReceiptHandle"].to_string()))
        {
            self.undeleted.remove(&(entry.account, *position));
            deleted.push(*entry);
        }
        deleted
    }
}

mod tests {
    use super::*;

    fn message(position: u8, sequence: i32) -> Value {
        json!({
            "MessageId": sequence.to_string(),
            "ReceiptHandle": position.to_string(),
            "Attributes": { "SequenceNumber": position.to_string() },
            "Body": json!(Entry { account: 1, sequence, cents: 0 }).to_string(),
        })
    }

    #[test]
    fn a_group_is_locked_until_its_delete() {
        let mut deliveries = Deliveries::default();
        deliveries.deliver(&mut vec![message(1, 1)]);
        assert_eq!(deliveries.deliver(&mut vec![message(2, 2)]).len(), 1);
        deliveries.delete(&[message(1, 1)]);
        assert_eq!(deliveries.deliver(&mut vec![message(2, 2)]), []);
    }

    /// The request and the response of a send.
    fn send(deliveries: &mut Deliveries, message: &Value) {
        let (id, position) = (&message["MessageId"], &message["Attributes"]["SequenceNumber"]);
        let response = json!({ "Successful": [{ "Id": "0", "MessageId": id, "SequenceNumber": position }] });
        deliveries.accept(&[json!({ "Id": "0", "MessageBody": message["Body"] })], &response);
    }

    #[test]
    fn an_undelivered_message_is_not_overtaken() {
        let mut deliveries = Deliveries::default();
        send(&mut deliveries, &message(1, 1));
        assert_eq!(deliveries.deliver(&mut vec![message(2, 2)]).len(), 1);
        assert_eq!(deliveries.deliver(&mut vec![message(2, 2), message(1, 1)]).len(), 1);
    }

    #[test]
    fn a_dropped_duplicate_locks_nothing() {
        let mut deliveries = Deliveries::default();
        send(&mut deliveries, &message(1, 1));
        send(&mut deliveries, &message(2, 1));
        assert_eq!(deliveries.deliver(&mut vec![message(1, 1), message(3, 2)]), []);
    }

    #[test]
    fn a_swap_by_the_sender_passes() {
        assert_eq!(Deliveries::default().deliver(&mut vec![message(1, 2), message(2, 1)]), []);
    }
}
