//! Both pipelines during an incident. Direct routes take the place of the queues.

use std::time::Duration;

use checkout::fake_provider::FakeProvider;
use checkout::provider::Provider;
use checkout::{orders, payments};
use ordered_outbox::service::{Error, EventType, Outbox};
use reqwest::StatusCode;
use sqlx::{AssertSqlSafe, ConnectOptions as _, PgPool};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::support::{Result, drop_second_database, order, second_database, serve, until};

/// An event that payments applies without the provider.
const ORDER_VIEWED: EventType<()> = EventType::new("order", "OrderViewed");

#[sqlx::test(migrations = "migrations/orders")]
async fn an_outage_of_the_provider_makes_no_gate(pool: PgPool) -> Result {
    const MAX_ATTEMPTS: u32 = 2;
    let shop = Shop::start(pool, MAX_ATTEMPTS).await?;
    shop.provider.books().outage = Some(StatusCode::SERVICE_UNAVAILABLE);
    shop.place_orders(1).await?;

    // A failure can spend an attempt only if another event has succeeded since the last one.
    for round in 1..=3 * MAX_ATTEMPTS {
        let mut tx = shop.orders.begin().await?;
        Outbox::new().enqueue(&mut tx, ORDER_VIEWED.message("another-order", &())?).await?;
        tx.commit().await?;
        wait_for(&shop.payments, round.into(), "inbox.outbox WHERE status = 'done'").await?;
        let requests = shop.provider.books().requests;
        until("a retry", async || {
            assert_eq!(count(&shop.payments, "inbox.outbox WHERE status = 'dead'").await?, 0, "gates");
            Ok(shop.provider.books().requests > requests)
        })
        .await?;
    }

    shop.provider.books().outage = None;
    wait_for(&shop.orders, 1, "orders WHERE status = 'paid'").await?;
    shop.stop().await
}

#[sqlx::test(migrations = "migrations/orders")]
async fn paid_orders_are_not_cancelled_while_the_payments_handler_fails(pool: PgPool) -> Result {
    let shop = Shop::start(pool, 1000).await?;
    sqlx::query("ALTER TABLE orders ADD CONSTRAINT bug CHECK (status <> 'paid')").execute(&shop.orders).await?;
    shop.place_orders(40).await?;
    wait_for(&shop.orders, 40, "inbox.outbox WHERE event_type = 'PaymentCaptured'").await?;

    shop.reach_deadlines().await?;
    wait_for(&shop.orders, 40, "inbox.outbox WHERE event_type = 'DeadlineReached' AND status = 'done'").await?;
    wait_for(&shop.orders, 0, "outbox WHERE status <> 'done'").await?;
    sqlx::query("ALTER TABLE orders DROP CONSTRAINT bug").execute(&shop.orders).await?;
    wait_for(&shop.orders, 0, "inbox.outbox WHERE status <> 'done'").await?;

    assert_eq!(count(&shop.orders, "orders WHERE status = 'paid'").await?, 40);
    shop.stop().await
}

#[sqlx::test(migrations = "migrations/orders")]
async fn a_replay_of_a_late_payment_has_the_same_idempotency_keys(pool: PgPool) -> Result {
    let provider = FakeProvider::default();
    for first_message_id in [1_i64, 1000] {
        let shop = Shop::start_with(pool.clone(), provider.clone(), 12).await?;
        let restart_ids = "SELECT setval(pg_get_serial_sequence('outbox', 'id'), $1, false)";
        sqlx::query(restart_ids).bind(first_message_id).execute(&pool).await?;
        provider.books().outage = Some(StatusCode::SERVICE_UNAVAILABLE);
        shop.place_orders(1).await?;
        shop.reach_deadlines().await?;
        wait_for(&pool, 1, "orders WHERE status = 'cancelled'").await?;
        provider.books().outage = None;
        wait_for(&pool, 1, "orders WHERE status = 'refunded'").await?;
        shop.stop().await?;

        // Both services lose the order and its messages. Only the provider remembers.
        sqlx::raw_sql("DROP SCHEMA inbox, public CASCADE; CREATE SCHEMA public").execute(&pool).await?;
        sqlx::migrate!("migrations/orders").run(&pool).await?;
    }

    let keys: Vec<_> = provider.books().executed.iter().map(|(key, _)| key.clone()).collect();
    assert_eq!(keys, ["charge-order-1", "refund-order-1"]);
    Ok(())
}

#[sqlx::test(migrations = "migrations/orders")]
async fn the_webhook_decides_a_pending_charge(pool: PgPool) -> Result {
    let shop = Shop::start(pool, 12).await?;
    let receiver = payments::service(shop.payments.clone(), Provider::new(String::new())?);
    let webhook_url = serve(payments::webhook(receiver)).await? + "/webhook";
    shop.provider.books().webhook_url = Some(webhook_url);

    orders::place(&shop.orders, "order-1", &order("pending")).await?;

    wait_for(&shop.orders, 1, "orders WHERE status = 'paid'").await?;
    assert_eq!(count(&shop.payments, "pending_charges").await?, 0);
    assert_eq!(shop.provider.books().requests, 1);
    shop.stop().await
}

struct Shop {
    orders: PgPool,
    payments: PgPool,
    provider: FakeProvider,
    pipelines: JoinSet<std::result::Result<(), Error>>,
    shutdown: CancellationToken,
}

impl Shop {
    async fn start(orders: PgPool, max_attempts: u32) -> Result<Self> {
        Self::start_with(orders, FakeProvider::default(), max_attempts).await
    }

    async fn start_with(orders: PgPool, provider: FakeProvider, max_attempts: u32) -> Result<Self> {
        let payments = second_database(&orders).await?;
        sqlx::migrate!("migrations/payments").run(&payments).await?;
        let services = [
            orders::service(orders.clone())
                .route("order", "inbox:inbox@payments")
                .route("deadline", "inbox:inbox")
                .database("payments", payments.connect_options().to_url_lossy()),
            payments::service(payments.clone(), Provider::new(serve(provider.api()).await?)?)
                .ignore(ORDER_VIEWED.name())
                .route("payment", "inbox:inbox@orders")
                .database("orders", orders.connect_options().to_url_lossy()),
        ];
        for service in &services {
            service.migrate().await?;
        }
        let shutdown = CancellationToken::new();
        let mut pipelines = JoinSet::new();
        for service in services {
            let service = service.configure(move |config| {
                config.patience.max_attempts = max_attempts;
                config.patience.backoff.cap = Duration::from_secs(2);
            });
            pipelines.spawn(service.run(shutdown.clone().cancelled_owned()));
        }
        Ok(Self { orders, payments, provider, pipelines, shutdown })
    }

    async fn place_orders(&self, orders: u32) -> Result {
        for number in 1..=orders {
            orders::place(&self.orders, &format!("order-{number}"), &order("visa")).await?;
        }
        Ok(())
    }

    /// Skips the 30 minutes.
    async fn reach_deadlines(&self) -> Result {
        let update = "UPDATE outbox SET available_at = now() WHERE event_type = 'DeadlineReached'";
        sqlx::query(update).execute(&self.orders).await?;
        Ok(())
    }

    async fn stop(self) -> Result {
        self.shutdown.cancel();
        for result in self.pipelines.join_all().await {
            result?;
        }
        drop_second_database(&self.orders).await.map(drop)
    }
}

async fn count(pool: &PgPool, rows: &'static str) -> Result<i64> {
    Ok(sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {rows}"))).fetch_one(pool).await?)
}

async fn wait_for(pool: &PgPool, expected: i64, rows: &'static str) -> Result {
    until(&format!("{expected} rows in {rows}"), async || Ok(count(pool, rows).await? == expected)).await
}
