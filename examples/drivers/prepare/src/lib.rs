//! An application with one checked query. `cargo sqlx prepare` must cache that query and none of
//! `ordered_outbox`, and must not need an outbox in its database.

use sqlx::PgPool;

pub async fn cents(pool: &PgPool, order_id: &str) -> sqlx::Result<i64> {
    let order = sqlx::query!("SELECT cents FROM orders WHERE id = $1", order_id).fetch_one(pool).await?;
    Ok(order.cents)
}
