//! The pipeline of payments. `payments migrate` installs the tables.

use std::time::Duration;

use checkout::payments;
use checkout::process::{shutdown, var};
use checkout::provider::Provider;
use sqlx::PgPool;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().init();
    let pool = PgPool::connect(&var("PAYMENTS_DATABASE_URL")?).await?;
    let service = payments::service(pool.clone(), Provider::new(var("PROVIDER_URL")?)?)
        .route("payment", var("PAYMENTS_QUEUE_URL")?)
        .receive_from(var("ORDERS_QUEUE_URL")?)
        .retention(Duration::from_hours(7 * 24))
        .listen(var("PAYMENTS_METRICS")?);
    if std::env::args().any(|argument| argument == "migrate") {
        sqlx::migrate!("migrations/payments").run(&pool).await?;
        return Ok(service.migrate().await?);
    }
    Ok(service.run(shutdown()?).await?)
}
