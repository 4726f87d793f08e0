//! Queries for the demo's progress and its final check.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use sqlx::{AssertSqlSafe, PgPool};

use crate::count::Rows;
use crate::ledger::Ledger;
use crate::outbox::Outbox;

pub(crate) async fn rows(pool: &PgPool) -> Result<Rows> {
    let all: Vec<(i64, String, bool)> = sqlx::query_as("SELECT id, status, skip_reason IS NOT NULL FROM outbox")
        .fetch_all(pool)
        .await
        .context("cannot read the outbox")?;
    let mut rows = Rows::default();
    for (id, status, skipped) in all {
        rows.committed.insert(id);
        rows.unfinished += u64::from(status != "done");
        if skipped {
            rows.skipped.insert(id);
        }
    }
    Ok(rows)
}

pub(crate) async fn ledger(pool: &PgPool) -> Result<Ledger> {
    sqlx::query_as(include_str!("ledger.sql")).fetch_one(pool).await.context("cannot read the ledger")
}

/// Waits until a consumer has registered as the queue's reader.
pub(crate) async fn until_receiving(pool: &PgPool) -> Result<()> {
    let query = "SELECT EXISTS (SELECT FROM inbox.outbox_destination WHERE source_queues <> '{}')";
    while !sqlx::query_scalar::<_, bool>(query).fetch_one(pool).await.context("cannot look for a consumer")? {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Waits until dispatchers have claimed this many messages of the outbox.
pub(crate) async fn until_claimed(pool: &PgPool, messages: u64) -> Result<()> {
    loop {
        let claimed: i64 = sqlx::query_scalar("SELECT count(*) FROM outbox WHERE status <> 'pending'")
            .fetch_one(pool)
            .await
            .context("cannot count claimed messages")?;
        let missing = messages.saturating_sub(claimed as u64);
        if missing == 0 {
            return Ok(());
        }
        // More often near the goal: a small demo would otherwise finish between two queries.
        tokio::time::sleep(Duration::from_millis((missing / 4).clamp(10, 1000))).await;
    }
}

/// Waits until every message is done. The planned gates are resolved by now, so any other is an error.
pub(crate) async fn until_all_done(pool: &PgPool, outbox: &Outbox) -> Result<()> {
    loop {
        let query = format!("SELECT bool_or(status = 'dead') FROM {} WHERE status <> 'done'", outbox.table());
        let has_gate: Option<bool> = sqlx::query_scalar(AssertSqlSafe(query))
            .fetch_one(pool)
            .await
            .context("cannot query unfinished messages")?;
        match has_gate {
            None => return Ok(()),
            Some(true) => bail!("unexpected gate:\n{}", outbox.output(&["blocked", "--dead"]).await?),
            Some(false) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}
