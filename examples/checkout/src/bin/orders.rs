//! The API of orders and its pipeline, in one process. `orders migrate` installs the tables.

use std::time::Duration;

use checkout::orders;
use checkout::process::{serve, shutdown, var};
use sqlx::PgPool;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().init();
    let pool = PgPool::connect(&var("ORDERS_DATABASE_URL")?).await?;
    let service = orders::service(pool.clone())
        .route("order", var("ORDERS_QUEUE_URL")?)
        .receive_from(var("PAYMENTS_QUEUE_URL")?)
        .retention(Duration::from_hours(7 * 24))
        .listen(var("ORDERS_METRICS")?);
    if std::env::args().any(|argument| argument == "migrate") {
        sqlx::migrate!("migrations/orders").run(&pool).await?;
        return Ok(service.migrate().await?);
    }
    let pipeline = async { Ok(service.run(shutdown()?).await?) };
    tokio::try_join!(pipeline, serve(var("ORDERS_API")?, orders::api(pool)))?;
    Ok(())
}
