//! The two crashes: when each happens, and to which process.

use std::time::Duration;

use anyhow::{Context as _, Result};
use sqlx::PgPool;

use crate::board::Board;
use crate::fleet::{Fleet, Kill};
use crate::lifecycle::{LOCKED_ACCOUNT, STALLED_SEQ};

const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Kills a dispatcher while it holds leases.
pub(crate) async fn of_dispatcher(dispatchers: &Fleet, pool: &PgPool, board: &Board) -> Result<Kill> {
    let kill = dispatchers.kill_a_holder(None, pool, board).await?;
    board.say(&format!("SIGKILL to {}, while it has claimed {} of the messages", kill.name, kill.leases_left));
    Ok(kill)
}

/// Locks the account that one event needs. Pass the result to [`of_consumer`].
pub(crate) async fn lock_account(pool: &PgPool) -> Result<sqlx::PgTransaction<'static>> {
    let mut lock = pool.begin().await?;
    sqlx::query("SELECT FROM accounts WHERE name = $1 FOR UPDATE").bind(LOCKED_ACCOUNT).execute(&mut *lock).await?;
    Ok(lock)
}

/// Kills a consumer within its function: that has written an entry, and waits for the locked account.
pub(crate) async fn of_consumer(
    consumers: &Fleet,
    mut lock: sqlx::PgTransaction<'_>,
    pool: &PgPool,
    board: &Board,
) -> Result<Kill> {
    let order = format!("order-{}", board.stalled);
    board.until(|board, _| board.tracker().seq(&order) >= STALLED_SEQ - 1).await;

    let has_waiter =
        "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND transactionid = pg_current_xact_id()::xid)";
    while !sqlx::query_scalar(has_waiter).fetch_one(&mut *lock).await.context("cannot read the locks")? {
        tokio::time::sleep(LOOK_AGAIN).await;
    }

    let kill = consumers.kill_a_holder(Some(&order), pool, board).await?;
    board.say(&format!("SIGKILL to {}, in the middle of a transaction for {order}", kill.name));
    lock.rollback().await?;

    board.until(|board, _| board.tracker().seq(&order) >= STALLED_SEQ).await;
    board.say(&format!("{order} continues, since the other consumer has taken over"));
    Ok(kill)
}
