//! What a careless handler does instead of the right thing.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde::{Deserialize, Serialize};
use sqlx::{Executor as _, PgPool};
use tokio::time::{Instant, sleep};

use crate::entries::Entry;
use crate::service::Failure;

pub(crate) const BALANCE: &str = "CREATE TABLE balance AS SELECT 0 AS updates";

/// Between a response and the commit that follows it.
const LATE: Duration = Duration::from_millis(50);
/// A slower refusal could outlast the publish timeout.
const PROMPTLY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mistake {
    /// A proxy responds in the handler's place.
    SignInPage,
    /// `outbox_apply` is in the `WHERE` of an `UPDATE` that waits for its row.
    AppliesInUpdate,
    /// A caught SQL error has aborted the transaction, so `COMMIT` rolls back. `ActiveRecord::Rollback`
    /// ends the same way.
    SwallowsError,
    /// A `FastAPI` dependency commits after the response.
    CommitsLate,
    /// The same, and the commit fails.
    LateCommitFails,
    /// A hook raises: Django's `on_commit`, or Rails's `after_commit`.
    FailsAfterCommit,
    /// A permanent 422 is returned, not raised: Django's `ATOMIC_REQUESTS` and a `with` block commit.
    RecordsAndRejects,
    /// The same with a deferral.
    RecordsAndDefers,
    /// Spring's `@Transactional` commits after a checked exception.
    RecordsAndFails,
    /// A 500 is returned, and a `FastAPI` dependency then commits.
    FailsAndRecordsLate,
    /// Only a Rust function makes these.
    InFunction(Failure),
}

impl Mistake {
    pub(crate) fn needs_group(self) -> bool {
        self == Self::InFunction(Failure::Commit)
    }

    /// Whether it commits the record without the effect. Only its response tells that from a good
    /// commit, so the run lets no fault take that response.
    pub(crate) const fn loses_effect(self) -> bool {
        matches!(
            self,
            Self::RecordsAndRejects | Self::RecordsAndDefers | Self::RecordsAndFails | Self::FailsAndRecordsLate
        )
    }

    /// `None`: nothing was committed, and the request is still to be handled.
    pub(crate) async fn make(
        self,
        pool: &PgPool,
        key: &str,
        entry: Entry,
        started: Instant,
    ) -> sqlx::Result<Option<Response>> {
        match self {
            Self::SignInPage => return Ok(Some("<h1>Sign in</h1>".into_response())),
            Self::AppliesInUpdate => return apply_in_update(pool, key, entry).await.map(Some),
            _ => {}
        }
        let mut tx = pool.begin().await?;
        // After an expired lease, an earlier request may be running, and gets the benefit of the doubt.
        // After a timeout, so does a transaction that is still open. No package responds before its end.
        let apply = "SELECT billing.outbox_apply($1), lease_expired_at IS NULL, EXISTS (
                         SELECT FROM billing.outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout'))
                     FROM billing.outbox AS o WHERE id = split_part($1, '-', 2)::bigint";
        let (is_new, is_alone, has_timed_out): (bool, bool, bool) =
            sqlx::query_as(apply).bind(key).fetch_one(&mut *tx).await?;
        let is_undetectable = !is_alone || has_timed_out && self == Self::FailsAndRecordsLate;
        if !is_new || self.loses_effect() && (is_undetectable || started.elapsed() > PROMPTLY) {
            tx.rollback().await?;
            return Ok(None);
        }
        if !self.loses_effect() {
            entry.insert(&mut tx).await?;
        }
        if matches!(self, Self::SwallowsError | Self::LateCommitFails) {
            let _swallowed = tx.execute("SELECT 1 / 0").await;
        }
        if matches!(self, Self::CommitsLate | Self::LateCommitFails | Self::FailsAndRecordsLate) {
            tokio::spawn(async move {
                sleep(LATE).await;
                tx.commit().await
            });
        } else {
            tx.commit().await?;
        }
        Ok(Some(match self {
            Self::RecordsAndRejects => {
                (StatusCode::UNPROCESSABLE_ENTITY, [("Outbox-Failure", "permanent")]).into_response()
            }
            Self::RecordsAndDefers => (StatusCode::CONFLICT, [("Outbox-Failure", "deferred")]).into_response(),
            Self::FailsAfterCommit | Self::RecordsAndFails | Self::FailsAndRecordsLate => {
                StatusCode::INTERNAL_SERVER_ERROR.into_response()
            }
            _ => StatusCode::NO_CONTENT.into_response(),
        }))
    }
}

async fn apply_in_update(pool: &PgPool, key: &str, entry: Entry) -> sqlx::Result<Response> {
    let mut other = pool.begin().await?;
    other.execute("UPDATE balance SET updates = updates + 1").await?;
    let update = "WITH updated AS (
                      UPDATE balance SET updates = updates + 1 WHERE updates >= 0 AND billing.outbox_apply($1) RETURNING 1)
                  INSERT INTO ledger (account, sequence, cents) SELECT $2, $3, $4 FROM updated";
    let update = sqlx::query(update).bind(key).bind(entry.account).bind(entry.sequence).bind(entry.cents);
    tokio::try_join!(update.execute(pool), async {
        sleep(LATE).await;
        other.commit().await
    })?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
