//! Inversion: a message that was committed after a later one of its aggregate had been tried.

use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// What one step of the search for inversions came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inversions {
    /// Messages that were tried after a later one of their aggregate.
    pub inverted: Vec<MessageId>,
    /// The last id that was scanned.
    pub reached: MessageId,
    /// There is none after it, or none that was scanned has been tried: a backlog begins.
    pub ended: bool,
}

impl Store {
    /// Which of these messages, tried just now for the first time, come after a later one of their aggregate, as far as that is
    /// among the `limit` messages behind the id `from`. `None`: behind the first of them that could be one.
    ///
    /// # Errors
    /// The statement failed.
    #[doc(hidden)]
    pub async fn inversions(
        &self,
        tried: &[MessageId],
        from: Option<MessageId>,
        limit: u32,
    ) -> Result<Inversions, StoreError> {
        let found = sqlx::query_file!("src/store/inspection/sql/inversions.sql", tried, from, i64::from(limit));
        let found = found.fetch_one(self.executor()).await.map_err(failed("search for order inversions"))?;
        Ok(Inversions { inverted: found.inverted, reached: found.reached, ended: found.ended })
    }
}
