//! The events that change between releases.

use std::fmt::Debug;

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Service};
use serde::{Deserialize, Serialize};
use sqlx::PgTransaction;

use super::events::book;
use super::vectors::Decimal;

const PRICED: EventType<PriceInCents> = EventType::new("order", "Priced");
const PRICED_V2: EventType<Price> = EventType::new("order", "Priced.v2");

#[derive(Serialize, Deserialize)]
struct PriceInCents {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct Price {
    amount: Decimal,
    #[serde(default = "euro")]
    currency: String,
}

fn euro() -> String {
    "EUR".to_owned()
}

impl From<PriceInCents> for Price {
    fn from(PriceInCents { cents }: PriceInCents) -> Self {
        Self { amount: Decimal(format!("{}.{:02}", cents / 100, cents % 100)), currency: euro() }
    }
}

#[derive(Serialize, Deserialize)]
struct Shipped<C> {
    carrier: C,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Carrier {
    Post,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum NextCarrier {
    Post,
    Drone,
}

pub(super) fn add_functions(service: Service) -> Service {
    let functions = Functions::new(()).on(PRICED, book_old_price).on(PRICED_V2, book_price);
    if std::env::var("RELEASE").is_ok_and(|release| release == "next") {
        service.functions(functions.on(EventType::new("order", "Shipped"), book_carrier::<NextCarrier>))
    } else {
        service.functions(functions.on(EventType::new("order", "Shipped"), book_carrier::<Carrier>))
    }
}

async fn book_old_price((): &(), event: Event<PriceInCents>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    book_price(&(), event.map(Price::from), tx).await
}

async fn book_price((): &(), event: Event<Price>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    let Price { amount: Decimal(amount), currency } = &event.payload;
    book(&event, &format!("{amount} {currency}"), tx).await
}

async fn book_carrier<C: Debug>(
    (): &(),
    event: Event<Shipped<C>>,
    tx: &mut PgTransaction<'_>,
) -> Result<(), HandlerError> {
    book(&event, &format!("{:?}", event.payload.carrier).to_uppercase(), tx).await
}
