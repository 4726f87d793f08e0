//! The transaction of one message. It adds two round trips to those of the function.
//!
//! The dispatcher does not read the record of a transaction that this module has committed.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt as _;
use sqlx::{AssertSqlSafe, Executor as _, PgTransaction};

use super::error::HandlerError;
use super::{Event, TransactionFn};
use crate::model::reply::Reply;

const IN_FAILED_TRANSACTION: &str = "25P02";

/// The error of `check.sql` quotes this text, in any language of the server.
const ENDED: &str = "a handler must not end its transaction: remove its COMMIT or ROLLBACK";

/// The summary of an error that occurred before the function was called.
pub(super) const APPLY_FAILED: &str = "outbox_apply failed";

/// Calls functions by their qualified names, so that `search_path` stays the application's.
pub(crate) struct Applier {
    apply: Arc<str>,
    check: String,
}

impl Applier {
    pub(crate) fn new(quoted_schema: &str) -> Self {
        Self {
            apply: without_header(include_str!("sql/apply.sql")).replace("{schema}", quoted_schema).into(),
            check: without_header(include_str!("sql/check.sql")).replace("{ended}", ENDED),
        }
    }

    /// Records the message, calls the function unless it is a duplicate, and commits (P10). After a success,
    /// `tx` stands for a new and empty transaction. After a failure, drop it.
    pub(crate) async fn apply(
        &self,
        tx: &mut PgTransaction<'_>,
        idempotency_key: &str,
        event: Event,
        function: &TransactionFn,
    ) -> Result<Reply, HandlerError> {
        let (transaction_id, is_new): (i64, bool) = sqlx::query_as(AssertSqlSafe(Arc::clone(&self.apply)))
            .bind(idempotency_key)
            .fetch_one(&mut **tx)
            .await
            .map_err(HandlerError::of(APPLY_FAILED))?;

        if is_new {
            let call = AssertUnwindSafe(async { function(event, tx).await });
            call.catch_unwind().await.map_err(|panic| HandlerError::panicked(&*panic))??;
        }

        // COMMIT reports success for an aborted transaction, and outside of one. An error of the check
        // makes the server skip the rest of the string.
        let check = self.check.replace("{transaction_id}", &transaction_id.to_string());
        tx.execute(AssertSqlSafe(format!("{check}; COMMIT; BEGIN"))).await.map_err(not_committed)?;

        // The record of a duplicate may be that of a request which then failed.
        Ok(if is_new { Reply::Recorded } else { Reply::None })
    }
}

/// The statement of a file. It runs on the application's connection, whose log would quote the header.
fn without_header(file: &str) -> String {
    file.lines().skip_while(|line| line.starts_with("--")).collect::<Vec<_>>().join("\n")
}

fn not_committed(error: sqlx::Error) -> HandlerError {
    match error.as_database_error() {
        Some(cause) if cause.code().as_deref() == Some(IN_FAILED_TRANSACTION) => {
            HandlerError::of("the function ignored an SQL error: return it, or use a savepoint")(error)
        }
        Some(cause) if cause.message().contains(ENDED) => HandlerError::of("the function ended the transaction")(ENDED),
        _ => HandlerError::of("COMMIT failed")(error),
    }
}
