//! The handler's transaction alone, for the events on the standard input.

use anyhow::{Context, Result};
use sqlx::PgPool;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::{CONNECTIONS, Change, book, connect_without_ping, ready};

const LANE_CAPACITY: usize = 1000;

async fn work(pool: PgPool, mut lane: mpsc::Receiver<Change>) -> Result<()> {
    while let Some(change) = lane.recv().await {
        let mut tx = pool.begin().await?;
        book(&change, &mut tx).await?;
        tx.commit().await?;
    }
    Ok(())
}

pub async fn run() -> Result<()> {
    let pool = connect_without_ping().await?;
    let mut workers = JoinSet::new();
    let mut lanes = Vec::new();
    for _ in 0..CONNECTIONS {
        let (sender, receiver) = mpsc::channel(LANE_CAPACITY);
        lanes.push(sender);
        workers.spawn(work(pool.clone(), receiver));
    }
    ready(move |line| {
        let change: Change = serde_json::from_str(line)?;
        let lane = usize::try_from(change.aggregate)? % lanes.len();
        Ok(lanes[lane].blocking_send(change)?)
    });
    workers.join_next().await.context("no lane was started")??
}
