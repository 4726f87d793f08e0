//! The peer `graphile_worker`. benches/README.md explains the values in `SETTING`.

use std::time::Duration;

use anyhow::{Context, Result};
use graphile_worker::{
    IntoTaskHandlerResult, LocalQueueConfig, RefetchDelayConfig, TaskHandler, WorkerContext, WorkerOptions,
};
use sqlx::PgPool;

use crate::{Change, book, connect_without_ping, ready, setting};

impl TaskHandler for Change {
    const IDENTIFIER: &'static str = "OrderChanged";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        handle(&self, &context).await.inspect_err(|error| eprintln!("{error:#}"))
    }
}

/// The job is completed after this transaction, so its id is recorded to drop a duplicate.
async fn handle(change: &Change, context: &WorkerContext) -> Result<()> {
    let pool: &PgPool = context.get_ext().context("the handlers have no pool")?;
    let mut tx = pool.begin().await?;
    let record = sqlx::query("INSERT INTO handled VALUES ($1) ON CONFLICT DO NOTHING").bind(context.job().id());
    if record.execute(&mut *tx).await?.rows_affected() == 1 {
        book(change, &mut tx).await?;
    }
    Ok(tx.commit().await?)
}

fn configure(mut options: WorkerOptions) -> Result<WorkerOptions> {
    let milliseconds = |name| anyhow::Ok(setting(name)?.map(|value| Duration::from_millis(value.into())));

    if let Some(workers) = setting("workers")? {
        options = options.concurrency(workers.into());
    }
    if let Some(interval) = milliseconds("poll")? {
        options = options.poll_interval(interval);
    }
    if let Some(delay) = milliseconds("complete")? {
        options = options.complete_job_batch_delay(delay);
    }
    if let Some(size) = setting("batch")? {
        let mut queue = LocalQueueConfig::default().with_size(size.into());
        if let Some(delay) = milliseconds("refetch")? {
            queue = queue.with_refetch_delay(RefetchDelayConfig::default().with_duration(delay));
        }
        options = options.local_queue(queue);
    }
    Ok(options)
}

pub async fn run() -> Result<()> {
    let handlers = connect_without_ping().await?;
    sqlx::query("CREATE TABLE handled (job bigint PRIMARY KEY)").execute(&handlers).await?;
    // With a pool of its own, its fetches do not wait behind the handlers.
    let options = WorkerOptions::default()
        .pg_pool(connect_without_ping().await?)
        .add_extension(handlers)
        .listen_os_shutdown_signals(false)
        .define_job::<Change>();
    let worker = configure(options)?.init().await?;
    ready(|_| Ok(()));
    Ok(worker.run().await?)
}
