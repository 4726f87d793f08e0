use ordered_outbox::service::{Outbox, Statement};
use sqlx::{PgPool, Postgres, Transaction};

use crate::{PAID, Paid};

pub async fn check_out(pool: &PgPool, order_id: &str, paid: &Paid) -> anyhow::Result<()> {
    let mut tx = pool.begin().await?;
    sqlx::query("INSERT INTO orders (id, receipt, cents) VALUES ($1, $2, $3)")
        .bind(order_id)
        .bind(&paid.receipt)
        .bind(paid.cents)
        .execute(&mut *tx)
        .await?;
    let statement = Outbox::new().statement([PAID.message(order_id, paid)?])?;
    sqlx::query(statement.sql()).bind(statement.parameter()).execute(&mut *tx).await?;
    tx.commit().await?;
    Ok(())
}

/// For a caller that needs the ids of its messages.
pub async fn enqueue(tx: &mut Transaction<'_, Postgres>, statement: &Statement) -> sqlx::Result<Vec<i64>> {
    sqlx::query_scalar(statement.sql()).bind(statement.parameter()).fetch_all(&mut **tx).await
}
