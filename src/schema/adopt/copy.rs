//! Runs an adoption: each step is a transaction, and none keeps producers waiting for long.
//!
//! One transaction would be faster, but would block producers throughout.

use sqlx::{AssertSqlSafe, Executor as _, PgPool, Postgres, Transaction};

use super::installed::Record;
use super::query::{attempt, one};
use super::script::{Range, lock, lock_all_out};
use super::table::Table;
use super::{AdoptError, Adoption, LAST_ROWS, Mark, Trial, failed, rejected};
use crate::schema::{LET_PASS, LOCKED_OUT, is_lock_conflict, limited};
use crate::telemetry::repeated::repeated;

/// How often a step is repeated whose rows somebody else has changed.
const TRIES: usize = 10;

/// What a step did.
#[derive(sqlx::FromRow)]
struct Step {
    copied: i64,
    marked: i64,
    still_waiting: i64,
    reached: Option<String>,
}

fn is_to_repeat(error: &AdoptError) -> bool {
    matches!(error, AdoptError::Query { source, .. } if is_lock_conflict(source))
}

/// Lets others pass before it tries again; or this was no matter of locks.
pub(super) async fn let_pass(error: AdoptError) -> Result<(), AdoptError> {
    if !is_to_repeat(&error) {
        return Err(error);
    }
    let hint = "see pg_stat_activity for the oldest xact_start";
    repeated!(
        LOCKED_OUT, warn, %error, hint,
        "blocked by a long transaction or another migration; retrying"
    );
    tokio::time::sleep(LET_PASS).await;
    Ok(())
}

/// Whether the ids of a table are UUIDs of version 7, which begin with the time.
pub(super) async fn has_timed_ids(pool: &PgPool, table: &Table) -> Result<bool, sqlx::Error> {
    let Some(id) = table.columns.iter().find(|column| column.is_key && column.kind == "uuid") else { return Ok(false) };
    let select = format!(
        "SELECT coalesce(bool_and(substr(s.id::text, 15, 1) = '7'), false) FROM (SELECT {} AS id FROM {} LIMIT {LAST_ROWS}) AS s",
        crate::store::quoted(&id.name),
        table.sql
    );
    sqlx::query_scalar(AssertSqlSafe(select)).fetch_one(pool).await
}

impl Adoption {
    pub(super) async fn begin(&self, pool: &PgPool) -> Result<Transaction<'static, Postgres>, AdoptError> {
        let mut tx = pool.begin().await.map_err(failed("begin"))?;
        tx.execute(AssertSqlSafe(self.settings())).await.map_err(failed("begin"))?;
        Ok(tx)
    }

    /// Rows that a policy hides would be lost, unless no row is copied or marked anyway.
    pub(super) fn check_row_security(&self) -> Result<(), AdoptError> {
        let is_first = self.previous.is_none() && self.decisions.missed.is_none();
        if is_first && self.mapping.copies_nothing() && self.mark == Mark::Nothing {
            return Ok(());
        }
        self.table.check_row_security()
    }

    fn lock(&self) -> String {
        if self.previous.is_some() { lock_all_out(&self.table.sql) } else { lock(&self.table.sql) }
    }

    /// Whether the backlog must be copied in the transaction that installs the trigger.
    fn is_one_step(&self) -> bool {
        self.first_key().is_none() || self.mark == Mark::Nothing || self.has_history()
    }

    fn has_nothing_to_do(&self) -> bool {
        self.previous.as_ref().map_or(self.table.has_trigger, |previous| {
            previous.fault.is_none() && self.record() == Record { missed: None, ..previous.record.clone() }
        })
    }

    /// Nobody else writes to the table until this transaction ends.
    async fn locked(&self, pool: &PgPool) -> Result<Transaction<'static, Postgres>, AdoptError> {
        let mut tx = self.begin(pool).await?;
        tx.execute(AssertSqlSafe(self.lock())).await.map_err(failed("lock the table"))?;
        Ok(tx)
    }

    /// How many rows wait, as far as anybody wants to know.
    async fn waiting(&self, tx: &mut Transaction<'_, Postgres>, most: i64) -> Result<i64, AdoptError> {
        let select = format!(
            "SELECT count(*) FROM (SELECT FROM {} AS r WHERE {} LIMIT {most}) AS w",
            self.table.sql,
            self.backlog()
        );
        sqlx::query_scalar(AssertSqlSafe(select)).fetch_one(&mut **tx).await.map_err(failed("count waiting rows"))
    }

    /// Goes through the last 1,000 rows and the waiting ones, and says what would not work. Changes nothing.
    ///
    /// # Errors
    /// A statement failed.
    pub async fn trial(&self, pool: &PgPool) -> Result<Trial, AdoptError> {
        let own = limited(pool).await.map_err(failed("connect"))?;
        let mut tx = self.begin(&own).await?;
        let trial = self.try_rows(&mut tx, &self.last(LAST_ROWS)).await?;
        tx.rollback().await.map_err(failed("roll back"))?;
        own.close().await;
        Ok(trial)
    }

    pub(super) async fn try_rows(&self, tx: &mut Transaction<'_, Postgres>, rows: &str) -> Result<Trial, AdoptError> {
        let waiting = self.waiting(tx, i64::MAX).await?;
        let refused = self.refused(tx, rows).await.map_err(failed("validate the latest rows"))?;
        let unsorted = self.unsorted(tx, &Range::default()).await.map_err(failed("check the order of waiting rows"))?;
        Ok(Trial { waiting, refused, unsorted })
    }

    /// The SQL of [`adopt`](Self::adopt) as it would run now.
    ///
    /// # Errors
    /// A statement failed.
    pub async fn script(&self, pool: &PgPool, step: u32) -> Result<String, AdoptError> {
        let mut tx = self.begin(pool).await?;
        let last = if self.is_one_step() { None } else { self.last_if_many(&mut tx, step).await? };
        tx.rollback().await.map_err(failed("roll back"))?;
        let (settings, lock, install) = (self.settings(), self.lock(), self.install());
        let gates = !self.decisions.accept_refusals;
        let steps = last.map(|to| {
            let copy = self.copy(&Range { from: None, to: Some(to), most: Some(step) }, gates);
            format!(
                "-- Copy the backlog in batches while producers keep running: repeat this until it copies none.\n\
                 BEGIN;\n{settings};\n{copy};\nCOMMIT;\n\n-- Then the rest, and the trigger.\n"
            )
        });
        let all = self.uninstall().map_or_else(String::new, |sql| sql + ";\n\n") + &self.copy(&Range::default(), gates);
        Ok(format!("{}BEGIN;\n{settings};\n{lock};\n\n{all};\n\n{install};\nCOMMIT;", steps.unwrap_or_default()))
    }

    /// Copies the waiting rows and installs the trigger; returns how many were copied. `progress` is told after each step of up to `step`
    /// rows. Can be repeated if it was interrupted.
    ///
    /// # Errors
    /// The table is adopted already, a waiting row would be refused or has no known order, or a statement failed.
    pub async fn adopt(&self, pool: &PgPool, step: u32, mut progress: impl FnMut(i64)) -> Result<i64, AdoptError> {
        if self.has_nothing_to_do() {
            return Err(AdoptError::Adopted(self.table.name.clone()));
        }
        let own = limited(pool).await.map_err(failed("connect"))?;
        let (mut total, mut at_once) = (0, self.is_one_step());
        loop {
            match self.install_or_limit(&own, step, at_once).await {
                Ok(Turn::Installed(copied)) => {
                    own.close().await;
                    return Ok(total + copied);
                }
                Ok(Turn::Until(to)) => {
                    let copied = self.copy_until(&own, &to, step, |copied| progress(total + copied)).await?;
                    // what is left has nothing to be sorted by
                    at_once = copied == 0;
                    total += copied;
                }
                Err(error) => let_pass(self.explained(&own, &Range::default(), error).await).await?,
            }
        }
    }

    /// Where few rows wait, copies them and installs the trigger. Otherwise returns the last of them: nobody writes at this moment, so no
    /// row is still to come that belongs in front of it.
    async fn install_or_limit(&self, own: &PgPool, step: u32, at_once: bool) -> Result<Turn, AdoptError> {
        let mut tx = self.locked(own).await?;
        if !at_once && let Some(to) = self.last_if_many(&mut tx, step).await? {
            tx.rollback().await.map_err(failed("unlock the table"))?;
            return Ok(Turn::Until(to));
        }
        let all = Range::default();
        self.confirm_change(&mut tx).await?;
        self.confirm_clock(&mut tx).await?;
        if let Some(uninstall) = self.uninstall() {
            tx.execute(AssertSqlSafe(uninstall)).await.map_err(failed("remove the old trigger"))?;
        }
        self.check_order(&mut tx, &all).await?;
        let copied = self.copy_range(&mut tx, &all).await?;
        tx.execute(AssertSqlSafe(self.install())).await.map_err(failed("install the trigger"))?;
        tx.commit().await.map_err(failed("install the trigger"))?;
        Ok(Turn::Installed(copied.copied))
    }

    /// The last waiting row, by what rows are sorted by; if more than a step wait.
    pub(super) async fn last_if_many(
        &self,
        tx: &mut Transaction<'_, Postgres>,
        step: u32,
    ) -> Result<Option<String>, AdoptError> {
        let Some((key, _)) = self.first_key() else { return Ok(None) };
        if self.waiting(tx, i64::from(step) + 1).await? <= i64::from(step) {
            return Ok(None);
        }
        let last = format!(
            "SELECT {key}::text FROM {} AS r WHERE {} AND {key} IS NOT NULL ORDER BY {key} DESC LIMIT 1",
            self.table.sql,
            self.waits()
        );
        let last = sqlx::query_scalar(AssertSqlSafe(last)).fetch_optional(&mut **tx).await;
        last.map_err(failed("search for the last row"))
    }

    /// Which rows are to blame, if it is any.
    async fn explained(&self, own: &PgPool, range: &Range, error: AdoptError) -> AdoptError {
        let AdoptError::Query { source, .. } = &error else { return error };
        let code = source.as_database_error().and_then(sqlx::error::DatabaseError::code);
        if !self.decisions.accept_refusals
            || !code.is_some_and(|code| ["22", "23", "54"].iter().any(|class| code.starts_with(class)))
        {
            return error;
        }
        let Ok(mut tx) = self.begin(own).await else { return error };
        match self.refused(&mut tx, &self.of(range)).await {
            Ok(refused) if !refused.is_empty() => AdoptError::Refused(refused),
            _ => error,
        }
    }

    async fn check_order(&self, tx: &mut Transaction<'_, Postgres>, range: &Range) -> Result<(), AdoptError> {
        let step = "check the order of waiting rows";
        // A sequence gives the order of insertion, in which the trigger forwards new rows too.
        if !self.has_sequence()
            && let Some(question) = self.disagreements(tx, range).await.map_err(failed(step))?.pop()
        {
            return Err(rejected(step, question));
        }
        if self.decisions.stored_order {
            return Ok(());
        }
        let unsorted = self.unsorted(tx, range).await.map_err(failed(step))?;
        if unsorted.aggregates == 0 { Ok(()) } else { Err(AdoptError::Unsorted(unsorted)) }
    }

    /// Copies the rows up to this one, while others write what comes behind them.
    async fn copy_until(
        &self,
        own: &PgPool,
        to: &str,
        step: u32,
        mut progress: impl FnMut(i64),
    ) -> Result<i64, AdoptError> {
        let mut range = Range { from: None, to: Some(to.to_owned()), most: None };

        let mut tx = self.begin(own).await?;
        self.check_order(&mut tx, &range).await?;
        tx.rollback().await.map_err(failed("roll back"))?;

        range.most = Some(step);
        let (mut total, mut changed) = (0, 0);

        loop {
            let mut tx = self.begin(own).await?;
            let copied = match self.copy_range(&mut tx, &range).await {
                Ok(copied) => copied,
                Err(AdoptError::Changing) if changed < TRIES => {
                    changed += 1;
                    continue;
                }
                Err(error) => {
                    drop(tx);
                    let_pass(self.explained(own, &range, error).await).await?;
                    continue;
                }
            };

            tx.commit().await.map_err(failed("copy waiting rows"))?;
            total += copied.copied;
            progress(total);

            if copied.copied == 0 {
                return Ok(total);
            }
            // those in front of it are sent by now, and need not be read again
            range.from = copied.reached;
        }
    }

    async fn copy_range(&self, tx: &mut Transaction<'_, Postgres>, range: &Range) -> Result<Step, AdoptError> {
        let (gates, copying) = (!self.decisions.accept_refusals, failed("copy waiting rows"));
        let fast = if gates { attempt(tx, self.copy(range, false)).await.map_err(&copying)? } else { None };
        let copied: Step = match fast {
            Some(copied) => copied,
            None => one(tx, self.copy(range, gates)).await.map_err(&copying)?,
        };
        if copied.copied != copied.marked {
            return Err(AdoptError::Changing);
        }
        if copied.still_waiting > 0 {
            let Mark::Set(set) = &self.mark else { return Err(AdoptError::Changing) };
            return Err(AdoptError::StillWaiting(set.clone(), self.waits()));
        }
        Ok(copied)
    }
}

/// What the moment under the lock was good for.
enum Turn {
    /// It is done, with so many rows copied.
    Installed(i64),
    /// Too many wait. Those up to this one can be copied without a lock.
    Until(String),
}
