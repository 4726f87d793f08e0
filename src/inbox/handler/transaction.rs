//! The transaction of one message: its record, the function, a check, and the commit.
//!
//! The check also follows a function that has failed or timed out. If its transaction has ended, its later
//! statements have committed by themselves, so the failure must not be retried.
//!
//! The dispatcher does not read the record of a transaction that this module has committed.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use sqlx::error::DatabaseError;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, PgTransaction};
use tokio::time::{Instant, timeout, timeout_at};

use super::error::HandlerError;
use super::{Event, TransactionFn};
use crate::model::outcome::Outcome;
use crate::model::server::ServerStart;
use crate::store::Store;

const INVALID_TEXT_REPRESENTATION: &str = "22P02";
const IN_FAILED_TRANSACTION: &str = "25P02";

/// The error of `check.sql` quotes one of these texts, in any language of the server.
const COMMITTED: &str = "a handler must not end its transaction: remove its COMMIT";
const ROLLED_BACK: &str = "the transaction was rolled back";

/// The summary of an error that occurred before the function was called.
pub(super) const APPLY_FAILED: &str = "outbox_apply failed";

/// After a function's timeout, how long another connection may take to say what became of its transaction.
const STATUS_TIMEOUT: Duration = Duration::from_millis(600);

/// The same for the function's own connection, which is asked next.
const CHECK_TIMEOUT: Duration = Duration::from_millis(300);

/// How long [`Applier::apply`] can take beyond its [`Deadline`]. A lease leaves room for that.
pub(crate) const OVERTIME: Duration = Duration::from_millis(950);

/// A cancelled statement and a dropped savepoint can each leave an error for the next statement on the connection.
const CHECK_TRIES: usize = 3;

/// When a function is cancelled, and where to ask about its transaction then.
#[derive(Clone, Copy)]
pub(crate) struct Deadline<'a> {
    pub(super) at: Instant,
    pub(super) store: &'a Store,
}

/// Calls functions by their qualified names, so that `search_path` stays the application's.
pub(crate) struct Applier {
    apply: Arc<str>,
    pub(super) check: Arc<str>,
}

/// Tells the transaction that has a message's record from any later one on its connection.
#[derive(Clone, Copy)]
pub(super) struct TransactionIdentity {
    pub(super) id: i64,
    pub(super) server: ServerStart,
}

/// A message whose function has returned, and whose transaction is still open.
#[must_use = "commit it"]
pub(crate) struct Uncommitted {
    transaction_id: i64,
    outcome: Outcome,
}

impl Applier {
    pub(crate) fn new(quoted_schema: &str) -> Self {
        Self {
            apply: without_header(include_str!("sql/apply.sql")).replace("{schema}", quoted_schema).into(),
            check: without_header(include_str!("sql/check.sql"))
                .replace("{committed}", COMMITTED)
                .replace("{rolled_back}", ROLLED_BACK)
                .into(),
        }
    }

    /// Records the message, and calls the function unless it is a duplicate (P10). After a failure, drop `tx`.
    pub(crate) async fn apply(
        &self,
        tx: &mut PgTransaction<'_>,
        idempotency_key: &str,
        event: Event,
        function: &TransactionFn,
        deadline: Option<Deadline<'_>>,
    ) -> Result<Uncommitted, HandlerError> {
        let (transaction_id, server, is_new) = self.record(tx, idempotency_key).await?;
        if is_new {
            self.call(tx, TransactionIdentity { id: transaction_id, server }, event, function, deadline).await?;
        }

        // The record of a duplicate may be that of a request which then failed.
        Ok(Uncommitted { transaction_id, outcome: if is_new { Outcome::Applied } else { Outcome::published() } })
    }

    /// Calls the function of a recorded message. If that fails, it also finds out whether the transaction has ended.
    pub(super) async fn call(
        &self,
        tx: &mut PgTransaction<'_>,
        identity: TransactionIdentity,
        event: Event,
        function: &TransactionFn,
        deadline: Option<Deadline<'_>>,
    ) -> Result<(), HandlerError> {
        let call = AssertUnwindSafe(async { function(event, tx).await }).catch_unwind();
        let ended = match deadline {
            None => Ok(call.await),
            Some(Deadline { at, store }) => timeout_at(at, call).await.map_err(|_elapsed| store),
        };

        let (error, has_ended) = match ended {
            Ok(returned) => {
                let Err(error) = returned.unwrap_or_else(|panic| Err(HandlerError::panicked(&*panic))) else {
                    return Ok(());
                };
                (error, self.check(tx, identity.id).await.is_err_and(|check| says_rolled_back(&check)))
            }
            Err(store) => (HandlerError::timed_out(), Box::pin(self.has_lost_transaction(tx, identity, store)).await),
        };
        Err(if has_ended { HandlerError::transaction_ended(Some(error)) } else { error })
    }

    /// Whether the connection has left this transaction without its commit.
    pub(super) async fn was_rolled_back(&self, connection: &mut PgConnection, transaction_id: i64) -> bool {
        for _ in 0..CHECK_TRIES {
            match self.check(connection, transaction_id).await {
                Ok(()) => return false,
                Err(check) if says_rolled_back(&check) => return true,
                Err(_) => {}
            }
        }
        false
    }

    /// Whether a function that was cancelled had lost its transaction before.
    ///
    /// Its own connection is asked last, since it may be running a statement, and a cancelled `begin` has left a
    /// ROLLBACK to send. But only that connection can tell a loss from an SQL error or a disconnection, which
    /// also abort the transaction, and after which nothing was written.
    async fn has_lost_transaction(
        &self,
        connection: &mut PgConnection,
        TransactionIdentity { id: transaction_id, server }: TransactionIdentity,
        store: &Store,
    ) -> bool {
        let status = sqlx::query_file_scalar!("src/inbox/handler/sql/transaction_status.sql", transaction_id, server);
        let is_aborted = timeout(STATUS_TIMEOUT, status.fetch_one(store.executor())).await;
        let is_aborted = is_aborted.ok().and_then(Result::ok).flatten();
        if is_aborted == Some(false) {
            return false;
        }

        let has_ended = timeout(CHECK_TIMEOUT, self.was_rolled_back(connection, transaction_id)).await;
        // An aborted transaction runs no statement, so one that is still running is outside of it. If neither
        // connection responds, sqlx still knows whether it has sent a ROLLBACK.
        has_ended.unwrap_or(is_aborted == Some(true) || !connection.is_in_transaction())
    }

    /// Whether the message has been applied. It rejects what [`apply`](Self::apply) would, and changes nothing.
    pub(super) async fn is_recorded(
        &self,
        connection: &mut PgConnection,
        idempotency_key: &str,
    ) -> Result<bool, HandlerError> {
        let mut tx = connection.begin().await.map_err(HandlerError::of_own_step("BEGIN failed"))?;
        let (.., is_new) = self.record(&mut tx, idempotency_key).await?;
        tx.rollback().await.map_err(HandlerError::of_own_step("ROLLBACK failed"))?;
        Ok(!is_new)
    }

    /// Returns the transaction's id, its server, and whether the message is new.
    async fn record(
        &self,
        tx: &mut PgConnection,
        idempotency_key: &str,
    ) -> Result<(i64, ServerStart, bool), HandlerError> {
        let apply = sqlx::query_as(AssertSqlSafe(Arc::clone(&self.apply))).bind(idempotency_key);
        apply.fetch_one(tx).await.map_err(HandlerError::of_own_step(APPLY_FAILED))
    }

    /// Checks and commits. A COMMIT alone reports success for an aborted transaction, and outside of one.
    pub(crate) async fn commit(
        &self,
        mut tx: PgTransaction<'_>,
        message: Uncommitted,
    ) -> Result<Outcome, HandlerError> {
        self.check(&mut tx, message.transaction_id).await.map_err(not_committed)?;
        tx.commit().await.map_err(not_committed)?;
        Ok(message.outcome)
    }

    /// Like [`commit`](Self::commit), but in one round trip, after which `tx` stands for a new transaction.
    pub(super) async fn commit_and_begin(
        &self,
        tx: &mut PgTransaction<'_>,
        message: Uncommitted,
    ) -> Result<Outcome, HandlerError> {
        // An error of the check makes the server skip the rest of the string.
        let check = self.check.replace("$1", &message.transaction_id.to_string());
        tx.execute(AssertSqlSafe(format!("{check}; COMMIT; BEGIN"))).await.map_err(not_committed)?;
        Ok(message.outcome)
    }

    async fn check(&self, connection: &mut PgConnection, transaction_id: i64) -> sqlx::Result<()> {
        let check = sqlx::query(AssertSqlSafe(Arc::clone(&self.check))).bind(transaction_id);
        check.execute(connection).await.map(drop)
    }
}

/// Fails after a [commit](Applier::commit) if the function has leaked a savepoint, as with `mem::forget`.
/// sqlx has then only released that savepoint, and the connection must be closed.
pub(crate) fn ensure_ended(connection: &PgConnection) -> Result<(), HandlerError> {
    if connection.is_in_transaction() {
        return Err(HandlerError::of_own_step("the function left a savepoint open")("commit it, or drop it"));
    }
    Ok(())
}

/// The statement of a file. It runs on the application's connection, whose log would quote the header.
pub(super) fn without_header(file: &str) -> String {
    file.lines().skip_while(|line| line.starts_with("--")).collect::<Vec<_>>().join("\n")
}

pub(super) fn not_committed(error: sqlx::Error) -> HandlerError {
    match error.as_database_error() {
        Some(cause) if cause.code().as_deref() == Some(IN_FAILED_TRANSACTION) => {
            HandlerError::of("the function ignored an SQL error: return it, or use a savepoint")(error)
        }
        _ if says_rolled_back(&error) => HandlerError::transaction_ended(None),
        // The record is committed too, so the dispatcher's comparison makes this a gate.
        _ if quotes(&error, COMMITTED) => HandlerError::of("the function ended the transaction")(COMMITTED),
        _ => HandlerError::of("COMMIT failed")(error),
    }
}

/// Whether `check.sql` has found the transaction rolled back.
pub(super) fn says_rolled_back(error: &sqlx::Error) -> bool {
    quotes(error, ROLLED_BACK)
}

/// Whether this is the error of `check.sql` with that text.
fn quotes(error: &sqlx::Error, text: &str) -> bool {
    let is_failed_cast = |cause: &&dyn DatabaseError| cause.code().as_deref() == Some(INVALID_TEXT_REPRESENTATION);
    error.as_database_error().filter(is_failed_cast).is_some_and(|cause| cause.message().contains(text))
}
