//! A service that books entries, and its dispatcher.

use std::ops::Range;
use std::time::Duration;

use sqlx::PgPool;
use tokio::process::Child;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::entries::{ACCOUNTS, Entry, WRITE};
use crate::service::{Service, wait_until};

/// The accounts that the background writers book to.
pub(crate) const BUSY: Range<i32> = 0..3;
/// The writers leave it out, so no live message overtakes its lost ones.
pub(crate) const QUIET: i32 = BUSY.end;

#[derive(Clone, Copy, Debug, sqlx::FromRow)]
pub(crate) struct Sent {
    pub(crate) id: i64,
    #[sqlx(flatten)]
    pub(crate) entry: Entry,
}

pub(crate) struct Producer {
    writers: JoinSet<()>,
    stop: CancellationToken,
    _dispatcher: Child,
    pub(crate) service: Service,
}

impl Producer {
    pub(crate) async fn sending_to(destination: &str) -> Self {
        let service = Service::install("public", "migrate").await;
        sqlx::query(ACCOUNTS).execute(&service.pool).await.unwrap();
        let dispatcher = service.spawn(&format!("run --queue-url {destination}"));
        Self { writers: JoinSet::new(), stop: CancellationToken::new(), _dispatcher: dispatcher, service }
    }

    /// Commits an entry to every account.
    pub(crate) async fn commit(&self) {
        write(&self.service.pool, BUSY.chain([QUIET])).await;
    }

    /// Commits twice, then flushes.
    pub(crate) async fn book(&self) -> Vec<Sent> {
        self.commit().await;
        self.commit().await;
        self.flush().await
    }

    /// Adds two background writers.
    pub(crate) fn start_writing(&mut self, accounts: Range<i32>) {
        for _ in 0..2 {
            let (pool, stop, accounts) = (self.service.pool.clone(), self.stop.clone(), accounts.clone());
            self.writers.spawn(async move {
                while !stop.is_cancelled() {
                    let start = tokio::time::Instant::now();
                    write(&pool, accounts.clone()).await;
                    // A slow machine gets less load, so that its backlog stays bounded.
                    tokio::time::sleep(Duration::from_millis(400) + start.elapsed() * 10).await;
                }
            });
        }
    }

    pub(crate) async fn stop_writing(&mut self) {
        self.stop.cancel();
        std::mem::take(&mut self.writers).join_all().await;
    }

    /// Returns all messages committed so far, in id order, once they are sent.
    pub(crate) async fn flush(&self) -> Vec<Sent> {
        let pool = &self.service.pool;
        let all = "SELECT id, entry.* FROM outbox, jsonb_populate_record(NULL::ledger, payload) AS entry ORDER BY id";
        let sent = sqlx::query_as(all).fetch_all(pool).await.unwrap();
        let done = "SELECT bool_and(status = 'done') FROM outbox WHERE id = ANY ($1)";
        wait_until("the messages are sent", async || {
            sqlx::query_scalar(done).bind(ids(&sent)).fetch_one(pool).await.unwrap()
        })
        .await;
        sent
    }

    /// Stands for waiting out reconcile's in-flight allowance and the deduplication window. The
    /// queue must have forgotten these messages, as LocalStack does in a purge, or never had them.
    pub(crate) async fn backdate(&self, sent: &[Sent]) {
        let update = "UPDATE outbox SET done_at = done_at - interval '15 minutes' WHERE id = ANY ($1)";
        sqlx::query(update).bind(ids(sent)).execute(&self.service.pool).await.unwrap();
    }
}

fn ids(sent: &[Sent]) -> Vec<i64> {
    sent.iter().map(|message| message.id).collect()
}

/// All transactions lock the first account first, so ids follow the commit order across accounts.
async fn write(pool: &PgPool, accounts: impl Iterator<Item = i32>) {
    let mut tx = pool.begin().await.unwrap();
    for account in accounts {
        sqlx::query(WRITE).bind(account).bind(rand::random_range(1..1_000_000)).execute(&mut *tx).await.unwrap();
    }
    tx.commit().await.unwrap();
}
