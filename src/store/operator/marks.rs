//! Marks: where consumers keep what they have applied, if they do so in this database.

use crate::store::{Store, StoreError, failed};

mod drift;
mod late;
mod settings;

/// Where the marks of consumers are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The database.
    pub database: String,
    /// Whether the schema has some in which this connection creates tables.
    pub are_here: bool,
    /// Other schemas that have some.
    pub others: Vec<String>,
}

impl Store {
    /// Whether [`migrate_consumer`](Self::migrate_consumer) has created the record of late messages in this schema.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn has_consumer_schema(&self) -> Result<bool, StoreError> {
        let found =
            sqlx::query_file_scalar!("src/store/operator/marks/sql/installed.sql").fetch_one(self.executor()).await;
        found.map_err(failed("search for the tables of consumers"))
    }

    /// Searches for the marks of consumers.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn marks(&self) -> Result<Marks, StoreError> {
        let found = sqlx::query_file_as!(Marks, "src/store/operator/sql/marks.sql").fetch_one(self.executor()).await;
        found.map_err(failed("search for the marks of consumers"))
    }
}
