//! The pipeline of payments, and the endpoint for its provider's webhooks. `payments migrate` installs the tables.

use std::time::Duration;

use checkout::payments;
use checkout::process::{serve, shutdown, var};
use checkout::provider::Provider;
use sqlx::PgPool;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().init();
    let pool = PgPool::connect(&var("PAYMENTS_DATABASE_URL")?).await?;
    let mut provider = Provider::new(var("PROVIDER_URL")?)?;
    if let Ok(seconds) = var("KEY_LIFETIME_SECONDS") {
        provider.key_lifetime = Duration::from_secs(seconds.parse()?);
    }

    let service = payments::service(pool.clone(), provider).config_text(include_str!("../../outbox.toml"))?;
    if std::env::args().any(|argument| argument == "migrate") {
        sqlx::migrate!("migrations/payments").run(&pool).await?;
        return Ok(service.migrate().await?);
    }
    let webhook = serve(var("PAYMENTS_API")?, payments::webhook(service.clone()));
    let pipeline = async { Ok(service.run(shutdown()?).await?) };
    tokio::try_join!(webhook, pipeline).map(drop)
}
