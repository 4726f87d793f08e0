use ordered_outbox::service::{Outbox, Statement};
use tokio_postgres::{Client, Error, Transaction};

use crate::{PAID, Paid};

pub async fn check_out(client: &mut Client, order_id: &str, paid: &Paid) -> anyhow::Result<()> {
    let tx = client.transaction().await?;
    let insert = "INSERT INTO orders (id, receipt, cents) VALUES ($1, $2, $3)";
    tx.execute(insert, &[&order_id, &paid.receipt, &paid.cents]).await?;
    let statement = Outbox::new().statement([PAID.message(order_id, paid)?])?;
    tx.execute(statement.sql(), &[&statement.parameter()]).await?;
    tx.commit().await?;
    Ok(())
}

/// For a caller that needs the ids of its messages.
pub async fn enqueue(tx: &Transaction<'_>, statement: &Statement) -> Result<Vec<i64>, Error> {
    let rows = tx.query(statement.sql(), &[&statement.parameter()]).await?;
    rows.iter().map(|row| row.try_get("id")).collect()
}
