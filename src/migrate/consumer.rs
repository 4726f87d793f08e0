//! What a consumer needs in its own database.

use sqlx::{Executor as _, PgPool};

use crate::consumer::SCHEMA;

/// Creates a consumer's tables and functions. Idempotent, and does not require an outbox.
///
/// # Errors
/// The role may not create them or does not own the existing ones, or the database is unavailable.
pub async fn create_consumer(pool: &PgPool) -> Result<(), sqlx::Error> {
    // without parameters PostgreSQL takes all of it as one transaction
    pool.execute(SCHEMA).await.map(drop)
}
