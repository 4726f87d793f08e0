//! Both programs on SQS, while everything goes wrong at the provider. Its keys last a minute instead of a day.

use std::collections::BTreeMap;
use std::time::Duration;

use checkout::fake_provider::FakeProvider;
use checkout::provider::Decision;
use reqwest::StatusCode;
use serde_json::json;
use sqlx::PgPool;
use tokio::time::sleep;

use crate::programs::{ORDERS, PAYMENTS, Program, create_queue, migrated_shop, sqs};
use crate::support::{Result, drop_second_database, order, put_order, second_database, serve, until};

const DAY: Duration = Duration::from_mins(1);

/// The time for which payments relies on a key.
const KEY_LIFETIME_SECONDS: &str = "55";

/// Each phase places so many orders. Every tenth has a card that is declined.
const ORDERS_PER_PHASE: usize = 30;

#[sqlx::test(migrations = false)]
#[ignore = "takes four minutes: run `make check-provider`"]
async fn no_order_is_charged_twice(orders_database: PgPool) -> Result {
    let provider = FakeProvider::default();
    provider.books().key_lifetime = DAY;

    let payments_database = second_database(&orders_database).await?;
    let queues = [create_queue("bad-day-orders").await?, create_queue("bad-day-payments").await?];
    let provider_url = serve(provider.api()).await?;
    let mut environment = migrated_shop([&orders_database, &payments_database], &queues, provider_url).await?;
    environment.push(("KEY_LIFETIME_SECONDS", KEY_LIFETIME_SECONDS.into()));

    let orders = Program::start(ORDERS, &environment)?;
    let mut payments = Program::start(PAYMENTS, &environment)?;
    let api = orders.url("serving the API").await?;
    let shop = Shop { api, provider, orders_database, payments_database };

    // The provider refuses the credentials, and the second step of the earlier charges fails, for over a day.
    shop.alter_payments("ALTER TABLE payments ADD CONSTRAINT bug CHECK (false) NOT VALID").await?;
    shop.place("unrecorded").await?;
    shop.has_executed(ORDERS_PER_PHASE).await?;
    shop.provider.books().outage = Some(StatusCode::UNAUTHORIZED);
    shop.place("refused").await?;
    sleep(DAY + DAY / 6).await;
    shop.provider.books().outage = None;
    shop.alter_payments("ALTER TABLE payments DROP CONSTRAINT bug").await?;
    shop.has_decided("refused").await?;

    shop.provider.books().requests_per_second = 5;
    shop.place("throttled").await?;
    shop.has_decided("throttled").await?;
    shop.provider.books().requests_per_second = usize::MAX;

    // The lease of a killed call outlasts its key.
    shop.provider.books().latency = Duration::from_secs(3);
    for phase in ["killed", "killed-again"] {
        let requests = shop.provider.books().requests;
        shop.place(phase).await?;
        until("a call", async || Ok(shop.provider.books().requests > requests)).await?;
        drop(payments);
        payments = Program::start(PAYMENTS, &environment)?;
    }
    shop.provider.books().latency = Duration::ZERO;

    // One charge is executed with a 500, and then an outage with 503 outlasts the keys.
    assert_eq!(put_order(&shop.api, "lost-1", &order("lost")).await?, 201);
    until("its charge", async || Ok(shop.charges().contains_key("charge-lost-1"))).await?;
    shop.provider.books().outage = Some(StatusCode::SERVICE_UNAVAILABLE);
    shop.place("unconfirmed").await?;
    sleep(DAY + DAY / 6).await;
    shop.provider.books().outage = None;

    until("the end", async || Ok(shop.outcomes().await?.values().all(|outcome| outcome != "placed"))).await?;
    shop.check().await?;

    orders.terminate().await?;
    payments.terminate().await?;
    for url in queues {
        sqs("DeleteQueue", json!({ "QueueUrl": url })).await?;
    }
    drop_second_database(&shop.orders_database).await.map(drop)
}

struct Shop {
    api: String,
    provider: FakeProvider,
    orders_database: PgPool,
    payments_database: PgPool,
}

impl Shop {
    async fn place(&self, phase: &str) -> Result {
        for number in 1..=ORDERS_PER_PHASE {
            let card_token = if number % 10 == 0 { "declined" } else { "visa" };
            assert_eq!(put_order(&self.api, &format!("{phase}-{number}"), &order(card_token)).await?, 201);
        }
        Ok(())
    }

    async fn alter_payments(&self, statement: &'static str) -> Result {
        sqlx::query(statement).execute(&self.payments_database).await?;
        Ok(())
    }

    async fn has_executed(&self, requests: usize) -> Result {
        until("the charges", async || Ok(self.provider.books().executed.len() == requests)).await
    }

    async fn has_decided(&self, phase: &str) -> Result {
        let is_open = |(id, outcome): (&String, &String)| id.starts_with(phase) && outcome == "placed";
        until(phase, async || Ok(!self.outcomes().await?.iter().any(is_open))).await
    }

    /// How often the card of each key was charged.
    fn charges(&self) -> BTreeMap<String, usize> {
        let mut charges = BTreeMap::new();
        for (key, decision) in &self.provider.books().executed {
            *charges.entry(key.clone()).or_default() += usize::from(matches!(decision, Decision::Approved { .. }));
        }
        charges
    }

    /// The status of each order, or the error of its gate.
    async fn outcomes(&self) -> Result<BTreeMap<String, String>> {
        let statuses = sqlx::query_as("SELECT id, status FROM orders").fetch_all(&self.orders_database).await?;
        let gates = sqlx::query_as("SELECT aggregate_id, last_error FROM inbox.outbox WHERE status = 'dead'");
        Ok(statuses.into_iter().chain(gates.fetch_all(&self.payments_database).await?).collect())
    }

    /// Prints the outcomes of each phase, and compares them with the provider's books.
    async fn check(&self) -> Result {
        let charges = self.charges();
        let mut counts = BTreeMap::<_, usize>::new();

        for (id, outcome) in self.outcomes().await? {
            let (phase, _number) = id.rsplit_once('-').unwrap();
            let charged = charges.get(&format!("charge-{id}")).copied().unwrap_or(0);
            let may_have_gate = phase.starts_with("killed") || ["lost", "unconfirmed"].contains(&phase);

            let is_gate = outcome.starts_with("KeyExpired") && outcome.contains("look at the provider");
            let is_right = match outcome.as_str() {
                "paid" => charged == 1,
                "declined" => charged == 0,
                _ => is_gate && may_have_gate && charged <= 1,
            };
            assert!(is_right, "{id} was charged {charged} times, and is: {outcome}");
            *counts.entry((phase.to_owned(), if is_gate { "at a gate".to_owned() } else { outcome })).or_default() += 1;
        }

        for ((phase, outcome), orders) in counts {
            println!("bad day: {phase}: {orders} {outcome}");
        }
        Ok(())
    }
}
