//! The producer process: writes entries and their messages in one transaction.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sqlx::{AssertSqlSafe, PgPool};

use crate::entries::WRITE;
use crate::{database, provider, setting};

/// The faults leave the handler less time than the producers' full rate needs. Above this backlog the
/// producers slow down, so that a run of any length can drain.
const MAX_BACKLOG: i64 = 2_000;

/// The longest pause between two transactions, unless `LEDGER_PAUSE_MS` sets another.
pub(crate) const MAX_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE_WITH_BACKLOG: Duration = Duration::from_secs(2);

#[tokio::test]
#[ignore = "a child process of the chaos run"]
async fn process() {
    let Ok(url) = std::env::var("LEDGER_DATABASE_URL") else { return };
    let pool = database::pool(&url);
    let inbox = database::pool(&std::env::var("LEDGER_INBOX_URL").unwrap());
    let mut random = StdRng::seed_from_u64(std::env::var("LEDGER_SEED").unwrap().parse().unwrap());
    let usual_pause = setting("LEDGER_PAUSE_MS").map_or(MAX_PAUSE, Duration::from_millis);
    let statement =
        if setting("LEDGER_CHARGES") == Some(1) { provider::write_with_charges() } else { WRITE.to_owned() };
    loop {
        let is_hot = random.random_bool(0.3);
        let account = random.random_range(if is_hot { 0..3 } else { 3..30 });
        let amounts: Vec<_> = (0..random.random_range(1..=4)).map(|_| random.random_range(1..1_000_000)).collect();
        if let Err(error) = write(&pool, &statement, account, &amounts, random.random_bool(0.9)).await {
            eprintln!("{error}");
        }
        let max_pause = if is_behind(&inbox).await { MAX_PAUSE_WITH_BACKLOG } else { usual_pause };
        tokio::time::sleep(max_pause.mul_f64(random.random())).await;
    }
}

/// False while the inbox's database is down: the producers go on during its outages.
async fn is_behind(inbox: &PgPool) -> bool {
    let backlog = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM billing.outbox WHERE status = 'pending'");
    let backlog = tokio::time::timeout(Duration::from_millis(200), backlog.fetch_one(inbox)).await;
    matches!(backlog, Ok(Ok(backlog)) if backlog > MAX_BACKLOG)
}

async fn write(pool: &PgPool, statement: &str, account: i32, amounts: &[i32], commits: bool) -> sqlx::Result<()> {
    let mut tx = pool.begin().await?;
    for cents in amounts {
        sqlx::query(AssertSqlSafe(statement)).bind(account).bind(cents).execute(&mut *tx).await?;
    }
    if commits { tx.commit().await } else { tx.rollback().await }
}
