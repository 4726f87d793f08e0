//! What a consumer needs in its own database.

use sqlx::{Executor as _, PgPool};

use crate::consumer::SCHEMA;

/// Creates a consumer's tables and functions, with or without an outbox beside them. Safe to repeat.
///
/// # Errors
/// This role may not create them, does not own those that are there, or the database did not answer.
pub async fn create_consumer(pool: &PgPool) -> Result<(), sqlx::Error> {
    // without parameters PostgreSQL takes all of it as one transaction
    pool.execute(SCHEMA).await.map(drop)
}
