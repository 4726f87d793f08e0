//! The chain as Rust services, with two replicas each of billing and the books.
//!
//! Billing bills every other account at once. For the rest it first enqueues a message to itself, with
//! `handle_own`. So the books must recognize the replays of both ways.

use ordered_outbox::service::{Event, EventType, HandlerError, Outbox};
use sqlx::PgTransaction;

use super::{TO_BILLING, TO_BOOKS, apply};
use crate::entries::Entry;
use crate::replica::{self, BOOKED, variable};
use crate::tap::Remote;

const DUE: EventType<Entry> = EventType::new("bill", "Due");
const INVOICED: EventType<Entry> = EventType::new("account", "Invoiced");
const CHARGED: EventType<Entry> = EventType::new("account", "Charged");

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the chaos run"]
async fn orders() {
    replica::run("orders", |service, _| {
        service.send_to(TO_BILLING).database("billing", variable("BILLING_DATABASE_URL"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the chaos run"]
async fn billing() {
    replica::run("billing", |service, tap| {
        let service =
            service.inbox_schema("billing").functions(replica::functions(tap).on(BOOKED, handle).on(DUE, handle));
        let route = std::env::var("LEDGER_QUEUE_URL").unwrap_or_else(|_| TO_BOOKS.to_owned());
        service.handle_own("bill").route("account", route).database("books", variable("BOOKS_DATABASE_URL"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a child process of the chaos run"]
async fn books() {
    replica::run("books", |service, tap| {
        let service =
            service.inbox_schema("books").functions(replica::functions(tap).on(INVOICED, handle).on(CHARGED, handle));
        match std::env::var("LEDGER_QUEUE_URL") {
            Ok(queue) => service.receive_from(queue),
            Err(_) => service,
        }
    })
    .await;
}

async fn handle(tap: &Remote, event: Event<Entry>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    let entry = event.payload;
    replica::begin(tap, entry, tx).await?;
    if event.name == BOOKED.name() && entry.account % 2 == 1 {
        Outbox::new().enqueue(tx, DUE.message(format!("bills-{}", entry.account), &entry)?).await?;
        return Ok(());
    }
    let event_type = if event.name == DUE.name() { BOOKED.name() } else { &event.name };
    Ok(apply(event_type, entry, tx).await?)
}
