//! The consumer: a `Service` that receives the shop's events from the queue, and books them in a ledger.

use anyhow::{Context as _, Result};
use ordered_outbox::service::{Event, Functions, HandlerError, Service};
use sqlx::{PgPool, PgTransaction};
use tokio::signal::unix::{SignalKind, signal};

use crate::lifecycle::{Booking, LIFECYCLE, MERCHANT_CREDITED};

/// Runs until SIGTERM. `name` tells this process's leases from those of its replicas.
pub(crate) async fn run(name: &str) -> Result<()> {
    tracing_subscriber::fmt().with_ansi(false).init();
    let mut terminate = signal(SignalKind::terminate())?;
    let pool = PgPool::connect(&std::env::var("DATABASE_URL").context("DATABASE_URL is not set")?).await?;

    // `book` has no effect outside its transaction, so the events of a backlog can share one.
    let mut functions = Functions::with_classifier((), classify).share_transactions().on(MERCHANT_CREDITED, book);
    for event_type in LIFECYCLE {
        functions = functions.on(event_type, book);
    }

    let owner = name.to_owned();
    let service = Service::new("billing", pool)
        .functions(functions)
        .config_text(include_str!("outbox.toml"))?
        .configure(move |config| config.owner.clone_from(&owner));
    Ok(service.run(terminate.recv()).await?)
}

/// The entry commits together with the record that its event was applied.
async fn book((): &(), event: Event<Booking>, tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
    let insert = "INSERT INTO ledger (message_id, aggregate_id, event_type, seq, account, cents, written_us)
                  VALUES ($1::bigint, $2, $3, $4, $5, $6, $7)";
    let Booking { seq, account, cents, written_us } = event.payload;

    sqlx::query(insert)
        .bind(event.id)
        .bind(event.aggregate_id)
        .bind(event.name)
        .bind(seq)
        .bind(account)
        .bind(cents)
        .bind(written_us)
        .execute(&mut **tx)
        .await?;
    Ok(())
}

/// No retry opens a missing account, so such an event becomes a gate at once.
fn classify(error: sqlx::Error) -> HandlerError {
    match &error {
        sqlx::Error::Database(cause) if cause.is_foreign_key_violation() => {
            HandlerError::permanent("the ledger has no such account")
        }
        _ => error.into(),
    }
}
