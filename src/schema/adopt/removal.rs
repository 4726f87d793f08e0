//! Undoes an adoption: marks the forwarded rows as sent, and removes the triggers.

use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use super::copy::let_pass;
use super::installed::Installed;
use super::mapping::Mapping;
use super::query::one;
use super::script::{SETTINGS, lock_all_out, mark};
use super::table::Table;
use super::text::{literal, reads_clock};
use super::{AdoptError, Mark, failed};
use crate::schema::limited;

/// Takes an adoption back: marks every row as sent that is in the outbox, and removes the trigger.
/// Returns how many were marked, which is none if the adoption is broken. Can be repeated if it was
/// interrupted.
///
/// # Errors
/// The table is not adopted, or a statement failed.
pub async fn take_back(pool: &PgPool, name: &str, step: u32, progress: impl FnMut(i64)) -> Result<i64, AdoptError> {
    Removal::new(pool, name).await?.run(pool, step, progress).await
}

/// The SQL of [`take_back`], where the rows to mark fit into one step.
///
/// # Errors
/// The table is not adopted, or a statement failed.
pub async fn take_back_script(pool: &PgPool, name: &str) -> Result<String, AdoptError> {
    Ok(Removal::new(pool, name).await?.script())
}

/// The planned removal of an adoption.
#[derive(Debug)]
pub struct Removal {
    /// `None` if it was dropped.
    table: Option<Table>,
    installed: Installed,
}

impl Removal {
    /// Finds the adoption, or what is left of it. Changes nothing.
    ///
    /// # Errors
    /// The table is not adopted, or a statement failed.
    pub async fn new(pool: &PgPool, name: &str) -> Result<Self, AdoptError> {
        let reading = failed("read the adoption");
        let mut all = Installed::all(pool).await.map_err(&reading)?;

        let table = match Table::find(pool, name).await {
            Ok(table) => table,
            Err(error @ (AdoptError::NoTable(_) | AdoptError::NotATable(_) | AdoptError::Ours(_))) => {
                all.retain(|it| it.oid.is_none() && (it.table == name || it.table.ends_with(&format!(".{name}"))));
                return all
                    .pop()
                    .filter(|_| all.is_empty())
                    .map(|installed| Self { table: None, installed })
                    .ok_or(error);
            }
            Err(error) => return Err(error),
        };

        let installed = all.into_iter().find(|installed| installed.oid == Some(table.oid));
        let installed = installed.ok_or_else(|| AdoptError::NotAdopted(table.name.clone()))?;
        let mut removal = Self { table: Some(table), installed };

        if let (Some(table), Some(mark)) = (&removal.table, removal.mark(None)) {
            table.check_row_security()?;
            // PREPARE finds a missing column, and leaves missing privileges to fail the real statement.
            let own = limited(pool).await.map_err(&reading)?;
            match own.execute(AssertSqlSafe(format!("PREPARE mark AS {mark}"))).await {
                Err(sqlx::Error::Database(error)) if matches!(error.code().as_deref(), Some("42703" | "42P01")) => {
                    removal.installed.forwarded = None;
                }
                Err(error) => return Err(reading(error)),
                Ok(_) => {}
            }
            own.close().await;
        }

        Ok(removal)
    }

    fn mapping(&self) -> &Mapping {
        &self.installed.record.mapping
    }

    fn mark(&self, most: Option<u32>) -> Option<String> {
        mark(self.table.as_ref()?, self.installed.forwarded.as_ref()?, self.mapping().mark.as_ref()?, most)
    }

    /// Why the old sender would repeat messages, if it would.
    #[must_use]
    pub fn warning(&self) -> Option<&'static str> {
        self.table.as_ref()?;
        if self.installed.forwarded.is_none() {
            return Some(
                "the adoption was broken, so no row is marked as sent: mark those that were forwarded, or the old \
                 sender repeats them",
            );
        }
        if self.mark(None).is_none() || self.mapping().copies_nothing() {
            return Some(
                "no row is marked as sent, and the old sender's position has not moved: advance it, or the old sender \
                 repeats every forwarded row",
            );
        }
        self.installed.forwarded.as_deref().is_some_and(reads_clock).then_some(
            "the condition for unsent rows reads the clock, so only the rows that it selects now are marked as sent: \
             mark the other forwarded rows, or the old sender repeats them",
        )
    }

    /// Removes the function. If rows stay unmarked, leaves a note for the next adoption.
    fn remove(&self) -> String {
        let remove = self.installed.remove();
        let Some(table) = self.table.as_ref().filter(|_| self.warning().is_some()) else { return remove };
        let knows_last = self.installed.forwarded.is_some() && !table.hides_rows;
        let sequence = table.columns.iter().find(|it| it.is_counted && knows_last);
        let later = sequence.map_or_else(
            || "NULL".to_owned(),
            |it| {
                format!(
                    "(SELECT quote_ident({}) || ' > ' || max({}) FROM {} AS r)",
                    literal(&it.name),
                    it.sql(),
                    table.sql
                )
            },
        );
        format!(
            "{remove};\nINSERT INTO {}.outbox_adopt_dropped VALUES ({}, {later})\n\
             ON CONFLICT (name) DO UPDATE SET later_rows = excluded.later_rows",
            self.installed.schema,
            literal(&table.name)
        )
    }

    /// The SQL of [`run`](Self::run), as one transaction.
    #[must_use]
    pub fn script(&self) -> String {
        let statements = [self.table.as_ref().map(|it| lock_all_out(&it.sql)), self.mark(None), Some(self.remove())];
        format!("BEGIN;\n{SETTINGS};\n{};\nCOMMIT;", statements.into_iter().flatten().collect::<Vec<_>>().join(";\n"))
    }

    /// Marks `step` rows at a time, and blocks producers only for the last ones. Returns how many were marked.
    ///
    /// # Errors
    /// A statement failed.
    pub async fn run(&self, pool: &PgPool, step: u32, mut progress: impl FnMut(i64)) -> Result<i64, AdoptError> {
        let own = limited(pool).await.map_err(failed("connect"))?;
        let (mut total, mut most) = (0, Some(step.max(1)));
        loop {
            match self.step(&own, most).await {
                Ok(marked) if most.is_none() => {
                    own.close().await;
                    return Ok(total + marked);
                }
                Ok(marked) => {
                    total += marked;
                    progress(total);
                    most = most.filter(|most| marked >= i64::from(*most));
                }
                Err(error) => {
                    let_pass(error).await?;
                    most = Some(step.max(1));
                }
            }
        }
    }

    /// Marks some rows or, without a limit, marks the rest and removes the triggers.
    async fn step(&self, own: &PgPool, most: Option<u32>) -> Result<i64, AdoptError> {
        let removing = failed("remove the trigger");
        let mut tx = own.begin().await.map_err(&removing)?;
        tx.execute(SETTINGS).await.map_err(&removing)?;
        if let (Some(table), None) = (&self.table, most) {
            tx.execute(AssertSqlSafe(lock_all_out(&table.sql))).await.map_err(failed("lock the table"))?;
        }
        let mut marked = 0;
        if let (Some(mark), Some(waits)) = (self.mark(most), &self.installed.forwarded) {
            let sql = format!("WITH m AS ({mark} RETURNING {waits} AS waits) SELECT count(*), bool_or(waits) FROM m");
            let still_waits;
            (marked, still_waits) = one(&mut tx, sql).await.map_err(failed("mark rows as sent"))?;
            if let (Some(true), Some(Mark::Set(set))) = (still_waits, self.mapping().mark.as_deref().map(Mark::parse)) {
                return Err(AdoptError::StillWaiting(set, waits.clone()));
            }
        }
        if most.is_none() {
            tx.execute(AssertSqlSafe(self.remove())).await.map_err(&removing)?;
        }
        tx.commit().await.map_err(&removing)?;
        Ok(marked)
    }
}
