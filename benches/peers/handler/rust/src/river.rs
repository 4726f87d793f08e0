//! The peer River, in its Rust crate. benches/README.md explains the values in `SETTING`.

use std::time::Duration;

use anyhow::{Context, Result};
use riverqueue::migrate::PostgresMigrator;
use riverqueue::{Client, Job, JobArgs, QueueConfig, WorkContext, WorkOutcome, Workers};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;

use crate::{Change, book, connect_without_ping, ready, setting};

#[derive(Deserialize, JobArgs, Serialize)]
#[river(kind = "OrderChanged")]
#[serde(transparent)]
struct Changed {
    change: Change,
}

async fn handle(pool: PgPool, context: WorkContext, job: Job<Changed>) -> Result<WorkOutcome> {
    let mut tx = pool.begin().await?;
    book(&job.args.change, &mut tx).await?;
    context.job_complete_tx(&mut tx).await?;
    tx.commit().await?;
    Ok(WorkOutcome::Complete)
}

pub async fn run() -> Result<()> {
    // With a pool of its own, its fetches do not wait behind the handlers.
    let (own, handlers) = (connect_without_ping().await?, connect_without_ping().await?);
    PostgresMigrator::new(own.clone()).migrate_up().await?;

    let mut workers = Workers::new();
    workers.add_fn(move |context, job| handle(handlers.clone(), context, job))?;
    let queue = QueueConfig::new(setting("workers")?.context("set `workers`")?.into());
    let cooldown = Duration::from_millis(setting("cooldown")?.context("set `cooldown`")?.into());
    let client = Client::builder(own).workers(workers).queue("default", queue).fetch_cooldown(cooldown).build()?;

    let mut running = client.start()?;
    ready(|_| Ok(()));
    Ok(running.wait().await?)
}
