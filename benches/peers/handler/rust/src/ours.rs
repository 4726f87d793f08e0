//! A service with its defaults or, if `BATCHING` is set, with `batching(true)`. Its dispatchers run in this process.

use std::{env, future};

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Outbox, ReconcileSchedule, Service};
use sqlx::PgTransaction;
use sqlx::postgres::PgPoolOptions;

use crate::{Change, book, connect, ready};

const CHANGED: EventType<Change> = EventType::new("order", "OrderChanged");

async fn handle((): &(), event: Event<Change>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    Ok(book(&event.payload, tx).await?)
}

pub async fn run(route: impl FnOnce(Service) -> Service) -> anyhow::Result<()> {
    let pool = connect(PgPoolOptions::new()).await?;
    let mut service = route(Service::new("shop", pool).functions(Functions::new(()).on(CHANGED, handle)));
    if env::var_os("BATCHING").is_some() {
        service = service.batching(true);
    }
    serve(service).await
}

/// The service before the queue. Its outbox has a schema of its own, as if it were in another database.
pub async fn run_sender(queue_url: &str) -> anyhow::Result<()> {
    let pool = connect(PgPoolOptions::new()).await?;
    let schedule = ReconcileSchedule::new("shop", env::var("DATABASE_URL")?);
    let service = Service::new("orders", pool).outbox(Outbox::in_schema("orders")).route("order", queue_url);
    serve(service.reconcile(schedule)).await
}

async fn serve(service: Service) -> anyhow::Result<()> {
    service.migrate().await?;
    ready(|_| Ok(()));
    service.run(future::pending::<()>()).await?;
    Ok(())
}
