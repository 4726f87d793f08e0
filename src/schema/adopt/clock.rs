//! Reviews conditions that read the clock. No trigger fires when a row becomes due.

use sqlx::PgConnection;

use super::mapping::Mapping;
use super::query::attempt;
use super::text::{reads_clock, shift_clock};
use super::{AdoptError, Adoption, Findings, failed, rejected};

/// Several, since a condition may select a row only for a while.
const LATER: [&str; 5] = ["1 minute", "1 hour", "1 day", "1 year", "1000 years"];

const REMEDY: &str = "remove that part (a delay belongs in --available-at), use a fixed time, or --ignore the column";

fn left_behind(rows: i64) -> String {
    format!("--unsent reads the clock, so rows that are not due yet ({rows}) would never be copied: {REMEDY}")
}

impl Adoption {
    fn reads_ignored(&self, sql: &str) -> bool {
        self.table.read_by(sql).iter().any(|column| self.mapping.ignored.contains(&column.name))
    }

    /// Counts the rows that `--unsent` selects only later. `None` if its clock cannot be shifted.
    async fn not_due(&self, tx: &mut PgConnection) -> Result<Option<i64>, sqlx::Error> {
        let later = LATER.map(|span| format!("({})", shift_clock(&self.unsent, span))).join(" OR ");
        let (table, unsent, only) = (&self.table.sql, &self.unsent, self.only());
        let select = format!("SELECT count(*) FROM {table} AS r WHERE ({later}) AND {only} AND ({unsent}) IS NOT TRUE");
        Ok(attempt(tx, select).await?.map(|(rows,)| rows))
    }

    pub(super) async fn review_clock(
        &mut self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        let only = self.only();
        if reads_clock(&only) {
            // A condition that only ever stops matching, such as an expiry, misses no row.
            let (past, table) = (shift_clock(&only, "-1000 years"), &self.table.sql);
            let select = format!("SELECT bool_and({past} IS TRUE) FROM {table} AS r WHERE {only}");
            let only_expires = attempt(tx, select).await? == Some((Some(true),));
            let question =
                format!("--only reads the clock, so a row written before it matches is never sent: {REMEDY}");
            found.ask_unless(only_expires || given.is_explicit() || self.reads_ignored(&only), question);
        }

        let is_known = self.previous.as_ref().is_some_and(|it| it.record.mapping.unsent == self.mapping.unsent);
        if !reads_clock(&self.unsent) || is_known {
            return Ok(());
        }

        let mut is_harmless = self.reads_ignored(&self.unsent) || self.has_history() && given.is_explicit();
        if !is_harmless {
            let rows = self.not_due(tx).await?;
            if let Some(rows @ 1..) = rows {
                found.questions.push(left_behind(rows));
                return Ok(());
            }
            self.rechecks_clock = rows.is_some();
            is_harmless = rows.is_some() || given.is_explicit();
        }

        let question = format!(
            "--unsent reads the clock, so rows that it selects only later would never be copied, nor marked by \
             --drop: {REMEDY}"
        );
        found.ask_unless(is_harmless, question);
        Ok(())
    }

    /// Under the table's lock: a producer may have written a row that is not due since the review.
    pub(super) async fn confirm_clock(&self, tx: &mut PgConnection) -> Result<(), AdoptError> {
        let step = "search for rows that are not due";
        if self.rechecks_clock
            && let Some(rows @ 1..) = self.not_due(tx).await.map_err(failed(step))?
        {
            return Err(rejected(step, left_behind(rows)));
        }
        Ok(())
    }
}
