//! Two consumers that keep a ledger: a handler behind an inbox, and a plain loop with marks.

use std::time::Duration;

use ordered_outbox::without_inbox::{self, Arrival, Delivery};
use serde_json::Value;
use sqlx::PgPool;
use test_support::handler::{Handler, Reply};
use test_support::queue::Queue;
use tokio::process::Child;

use crate::entries::Entry;
use crate::service::Service;

pub(crate) struct Inbox {
    pub(crate) handler: Handler,
    pub(crate) service: Service,
}

impl Inbox {
    pub(crate) async fn new() -> Self {
        Self::of(Service::install("billing", "migrate --inbox").await)
    }

    pub(crate) fn of(service: Service) -> Self {
        let inbox = Self { handler: Handler::start(), service };
        inbox.deploy(|cents| cents);
        inbox
    }

    /// Replaces the handler with one that books this amount.
    pub(crate) fn deploy(&self, amount: fn(i32) -> i32) {
        let pool = self.service.pool.clone();
        self.handler.script(move |request| Reply::status(204).after(handle(pool.clone(), request.json(), amount)));
    }

    pub(crate) fn receive(&self, queue: &Queue) -> Child {
        self.service.spawn(&self.receive_command(queue))
    }

    pub(crate) async fn drain(&self, queue: &Queue) {
        self.service.ok(&format!("{} --drain --listen off", self.receive_command(queue))).await;
    }

    /// LocalStack can reorder a group whose visibility timeout expires, so that must not happen.
    fn receive_command(&self, queue: &Queue) -> String {
        format!("receive --queue-url {} --webhook {} --visibility-timeout 1m", queue.url(), self.handler.url())
    }
}

/// The message that this event repeats, if `resend again` made it.
pub(crate) fn original_id(event: &Value) -> Option<i64> {
    let headers: Value = serde_json::from_str(event["headers"].as_str()?).unwrap();
    Some(headers["outbox-original-id"].as_str()?.parse().unwrap())
}

async fn handle(pool: PgPool, event: Value, amount: fn(i32) -> i32) {
    let mut entry: Entry = serde_json::from_value(event["data"].clone()).unwrap();
    entry.cents = amount(entry.cents);
    let mut tx = pool.begin().await.unwrap();
    let apply = sqlx::query_scalar("SELECT billing.outbox_apply($1)").bind(event["idempotencykey"].as_str());
    let is_new: bool = apply.fetch_one(&mut *tx).await.unwrap();
    if is_new && original_id(&event).is_some() {
        let correct = sqlx::query("UPDATE ledger SET cents = $3 WHERE account = $1 AND sequence = $2");
        correct.bind(entry.account).bind(entry.sequence).bind(entry.cents).execute(&mut *tx).await.unwrap();
    } else if is_new {
        entry.insert(&mut tx).await.unwrap();
    }
    tx.commit().await.unwrap();
}

/// One round of the plain loop: admitted messages, then the queue's.
pub(crate) async fn poll(pool: &PgPool, queue: &Queue) {
    for delivery in without_inbox::admitted(pool, "billing").await.unwrap() {
        apply(pool, &delivery).await;
    }
    for message in Box::pin(queue.receive_batch()).await {
        let attributes = message.attributes.iter().map(|(name, (_, value))| (name.as_str(), value.as_str()));
        apply(pool, &Delivery::new(&message.group, &message.deduplication_id, attributes, &message.body).unwrap())
            .await;
    }
    tokio::time::sleep(Duration::from_millis(50)).await;
}

async fn apply(pool: &PgPool, delivery: &Delivery) {
    let arrival = without_inbox::deduplicate(pool.begin().await.unwrap(), "billing", delivery).await.unwrap();
    if let Arrival::New(mut tx) = arrival {
        serde_json::from_str::<Entry>(&delivery.payload).unwrap().insert(&mut tx).await.unwrap();
        tx.commit().await.unwrap();
    }
}
