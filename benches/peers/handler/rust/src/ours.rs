//! A service with its defaults, or with the one call that `OPTION` names. Its dispatchers run in this process.

use std::{env, future};

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Outbox, ReconcileSchedule, Service};
use sqlx::PgTransaction;
use sqlx::postgres::PgPoolOptions;

use crate::{Change, book, connect, ready};

const CHANGED: EventType<Change> = EventType::new("order", "OrderChanged");
const BOOKED: EventType<i32> = EventType::new("entry", "Booked");

const CONTENDED_ROWS: i32 = 16;

/// What a function does beside its INSERT, as `WORK` says.
enum Work {
    Nothing,
    /// It updates one of a few rows.
    Contended,
    /// It writes to an outbox that nothing dispatches.
    Enqueuing(Outbox),
    /// It rejects one event in a hundred.
    Failing,
}

impl Work {
    async fn prepare(pool: &sqlx::PgPool) -> anyhow::Result<Self> {
        Ok(match env::var("WORK").as_deref() {
            Ok("contended") => {
                sqlx::query("CREATE TABLE totals (id integer PRIMARY KEY, total bigint)").execute(pool).await?;
                let fill = sqlx::query("INSERT INTO totals SELECT generate_series(0, $1 - 1), 0");
                fill.bind(CONTENDED_ROWS).execute(pool).await?;
                Self::Contended
            }
            Ok("enqueuing") => {
                let outbox = Outbox::in_schema("entries");
                Service::new("entries", pool.clone()).outbox(outbox.clone()).migrate().await?;
                Self::Enqueuing(outbox)
            }
            Ok("failing") => Self::Failing,
            _ => Self::Nothing,
        })
    }

    async fn handle(&self, event: Event<Change>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        let change = &event.payload;
        book(change, tx).await?;

        match self {
            Self::Contended => {
                let add = sqlx::query("UPDATE totals SET total = total + 1 WHERE id = abs(hashint4($1) % $2)");
                add.bind(change.aggregate).bind(CONTENDED_ROWS).execute(&mut **tx).await?;
            }
            Self::Enqueuing(outbox) => {
                outbox.enqueue(tx, BOOKED.message(&event.aggregate_id, &change.n)?).await?;
            }
            Self::Failing if change.n % 100 == 0 => return Err(HandlerError::permanent("one in a hundred")),
            Self::Failing | Self::Nothing => {}
        }
        Ok(())
    }
}

pub async fn run(route: impl FnOnce(Service) -> Service) -> anyhow::Result<()> {
    let pool = connect(PgPoolOptions::new()).await?;
    let functions = Functions::new(Work::prepare(&pool).await?).on(CHANGED, Work::handle);

    let service = Service::new("shop", pool);
    let service = match env::var("OPTION").as_deref() {
        Ok("batching") => service.functions(functions).batching(true),
        Ok("sharing") => service.functions(functions.share_transactions()),
        _ => service.functions(functions),
    };
    serve(route(service)).await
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
