//! The producer process: writes entries and their messages in one transaction.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sqlx::PgPool;

use crate::database;
use crate::entries::WRITE;

#[tokio::test]
#[ignore = "a child process of the chaos run"]
async fn process() {
    let Ok(url) = std::env::var("LEDGER_DATABASE_URL") else { return };
    let pool = database::pool(&url);
    let mut random = StdRng::seed_from_u64(std::env::var("LEDGER_SEED").unwrap().parse().unwrap());
    loop {
        let is_hot = random.random_bool(0.3);
        let account = random.random_range(if is_hot { 0..3 } else { 3..30 });
        let amounts: Vec<_> = (0..random.random_range(1..=4)).map(|_| random.random_range(1..1_000_000)).collect();
        if let Err(error) = write(&pool, account, &amounts, random.random_bool(0.9)).await {
            eprintln!("{error}");
        }
        tokio::time::sleep(Duration::from_millis(random.random_range(0..200))).await;
    }
}

async fn write(pool: &PgPool, account: i32, amounts: &[i32], commits: bool) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    for cents in amounts {
        sqlx::query(WRITE).bind(account).bind(cents).execute(&mut *tx).await?;
    }
    if commits { tx.commit().await } else { tx.rollback().await }
}
