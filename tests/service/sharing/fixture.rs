//! Functions that share transactions. A payload's first letter is its aggregate, and its last word is what the
//! function does after it has booked that payload.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryStreamExt as _;
use ordered_outbox::NewMessage;
use ordered_outbox::service::{Event, Functions, HandlerError, Outbox, Service};
use sqlx::{Connection as _, Executor as _, PgTransaction};
use tokio::time::advance;

use crate::fixture::{App, BILLED, STEP};

pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The payloads with which the function was called, and those that `on_error` got.
#[derive(Clone, Default)]
pub(super) struct Calls {
    made: Arc<Mutex<Vec<String>>>,
    failed: Arc<Mutex<Vec<String>>>,
    /// `on_error` gets only an event's id.
    by_id: Arc<Mutex<HashMap<String, String>>>,
}

impl Calls {
    pub(super) fn made(&self) -> Vec<String> {
        self.made.lock().unwrap().clone()
    }

    pub(super) fn failed(&self) -> Vec<String> {
        self.failed.lock().unwrap().clone()
    }

    pub(super) async fn act(&self, event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        let value = event.payload;
        let is_repeat = self.by_id.lock().unwrap().insert(event.id, value.clone()).is_some();
        self.made.lock().unwrap().push(value.clone());
        sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(&value).execute(&mut **tx).await?;

        match value.rsplit(' ').next().unwrap() {
            "error" => return Err("an error".into()),
            "reject" => return Err(HandlerError::permanent("a rejection")),
            "flaky" if !is_repeat => return Err("only at first".into()),
            "panic" => std::panic::resume_unwind(Box::new("a panic")),
            "swallow" => drop(tx.execute("SELECT 1 / 0").await),
            "rollback" => _ = tx.execute("ROLLBACK").await?,
            "rollback-and-fail" => return Err(format!("{:?}", tx.execute("ROLLBACK").await).into()),
            "rollback-and-cancel" => roll_back_and_leave_an_error(tx).await?,
            "rollback-cancel-and-fail" => {
                roll_back_and_leave_an_error(tx).await?;
                return Err("an error".into());
            }
            "locked" => _ = tx.execute("DO 'BEGIN RAISE lock_not_available; END'").await?,
            "commit" => _ = tx.execute("COMMIT").await?,
            "reset-and-commit" => _ = tx.execute("CLOSE ALL; RESET ALL; COMMIT").await?,
            "drop-role-and-commit" => _ = tx.execute("SET LOCAL ROLE pg_signal_backend; COMMIT").await?,
            "check-constraints" => _ = tx.execute("SET CONSTRAINTS ALL IMMEDIATE").await?,
            "disconnect" => _ = tx.execute("SELECT pg_terminate_backend(pg_backend_pid())").await?,
            "slow" => advance(Duration::from_millis(300)).await,
            "late-error" => {
                advance(TIMEOUT / 2).await;
                return Err("a late error".into());
            }
            "hang" => hang().await,
            "hang-again" | "fail-then-hang" if is_repeat => hang().await,
            "fail-then-hang" => return Err("a first error".into()),
            "commit-and-wait" => {
                drop(tx.execute("COMMIT").await);
                self.made.lock().unwrap().push("waiting".to_owned());
                std::future::pending::<()>().await;
            }
            "drop-role" => _ = tx.execute("SET LOCAL ROLE pg_signal_backend").await?,
            "enqueue" => _ = Outbox::new().enqueue(tx, BILLED.message(&value[..1], &value)?).await?,
            "savepoints" => {
                for _ in 0..6 {
                    let mut savepoint = tx.begin().await?;
                    savepoint.execute("UPDATE entries SET value = value WHERE value = 'counter'").await?;
                    savepoint.commit().await?;
                }
            }
            "total" => _ = tx.execute("UPDATE totals SET cents = cents + 1").await?,
            "defer-violation" => _ = tx.execute("INSERT INTO deferred VALUES (1), (1)").await?,
            _ => {}
        }
        Ok(())
    }
}

/// Reads only the first response, so that the next statement on this connection meets the error.
async fn roll_back_and_leave_an_error(tx: &mut PgTransaction<'_>) -> sqlx::Result<()> {
    tx.fetch_many("ROLLBACK; SELECT 1 / 0").try_next().await.map(drop)
}

/// For a test whose clock stands still.
async fn hang() {
    advance(TIMEOUT + Duration::from_millis(10)).await;
    std::future::pending::<()>().await;
}

pub(super) fn event(value: &str) -> NewMessage {
    STEP.message(&value[..1], &value.to_owned()).unwrap()
}

pub(super) fn sharing(app: &App, calls: &Calls) -> Service {
    let functions = Functions::new(calls.clone()).share_transactions().on(STEP, Calls::act);
    let Calls { failed, by_id, .. } = calls.clone();
    Service::new("shop", app.pool.clone())
        .functions(functions)
        .on_error(move |event, _| failed.lock().unwrap().push(by_id.lock().unwrap()[&event.id].clone()))
}

/// The entries of each committed transaction, in order.
pub(super) async fn transactions(app: &App) -> Vec<String> {
    app.texts(
        "SELECT string_agg(value, ',' ORDER BY position) FROM entries WHERE value <> 'counter'
         GROUP BY xmin::text ORDER BY min(position)",
    )
    .await
}
