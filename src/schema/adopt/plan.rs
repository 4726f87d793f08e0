//! Plans an adoption, a change or a repair, and collects every open question in one run.

use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use super::installed::Installed;
use super::mapping::{Decisions, Mapping};
use super::query::attempt;
use super::script::mark;
use super::table::Table;
use super::{AdoptError, Adoption, Findings, Proposal, Trial, copy, failed, proposal, reasons};
use crate::schema::limited;

/// A reviewed mapping.
#[derive(Debug)]
#[non_exhaustive]
pub struct Plan {
    /// `None` while questions are open.
    pub adoption: Option<Adoption>,
    /// The mapping as SQL.
    pub proposal: Proposal,
    /// The rest of it, as label and SQL.
    pub details: Vec<(&'static str, String)>,
    /// Unsent, invalid and unsorted rows.
    pub trial: Trial,
    /// Questions and warnings.
    pub findings: Findings,
}

impl Plan {
    /// Reviews a mapping for the table `name`. If that is adopted, options that are not `given` keep
    /// their values. Changes nothing.
    ///
    /// # Errors
    /// The table cannot be adopted, or an expression is invalid.
    pub async fn new(
        pool: &PgPool,
        outbox: &str,
        name: &str,
        given: Mapping,
        decisions: Decisions,
    ) -> Result<Self, AdoptError> {
        let table = Table::adoptable(pool, name).await?;
        let previous = Installed::of(pool, table.oid).await.map_err(failed("read the adoption"))?;
        if let Some(name) = given.ignored.iter().find(|name| table.column(name).is_none()) {
            proposal::expression(&table, name)?;
        }
        let mut findings = Findings::default();
        let mut given = given.or(previous.as_ref().map_or_default(|it| it.record.mapping.clone()));
        if let Some(previous) = &previous {
            forget_missing_columns(&table, previous, &mut given, &mut findings);
        }
        let mut mapping = given.clone();
        findings.questions.extend(proposal::complete(&table, &mut mapping).map(|missing| missing.to_string()));
        let has_timed_ids = copy::has_timed_ids(pool, &table).await.map_err(failed("read the latest ids"))?;
        let dropped = table.dropped(pool).await?;
        let mut adoption =
            Adoption { previous, dropped, ..proposal::propose(table, outbox, mapping, decisions, has_timed_ids)? };
        adoption.check_row_security()?;
        adoption.forward_all_if_in_doubt(&given);

        let own = limited(pool).await.map_err(failed("connect"))?;
        let trial = adoption.review(&own, &given, &mut findings).await;
        own.close().await;
        let invalid = if adoption.decisions.accept_refusals { "fail their INSERT" } else { "become gates" };
        let details = [
            ("available at", adoption.mapping.available_at.clone()),
            ("unordered if", adoption.mapping.unordered.clone()),
            ("forwarded if", Some(adoption.forwards())),
            ("invalid rows", Some(invalid.to_owned())),
        ];
        Ok(Self {
            proposal: adoption.proposal(),
            details: details.into_iter().filter_map(|(label, value)| Some((label, value?))).collect(),
            adoption: findings.questions.is_empty().then_some(adoption),
            trial: trial?,
            findings,
        })
    }
}

/// Turns each recorded option that names a column which is gone into a question.
fn forget_missing_columns(table: &Table, previous: &Installed, mapping: &mut Mapping, found: &mut Findings) {
    let mut is_stale = |flag: &str, sql: &String| {
        let mut gone = previous.record.columns.iter().filter(|name| table.column(name).is_none());
        let name = gone.find(|name| *name == sql || super::text::words(sql).contains(name));
        let name = name.filter(|_| table.column(sql).is_none());
        found.questions.extend(name.map(|name| format!("the column `{name}` is gone: specify {flag} again")));
        name.is_some()
    };
    for (flag, option) in [
        ("--aggregate-type", &mut mapping.aggregate_type),
        ("--aggregate-id", &mut mapping.aggregate_id),
        ("--event-type", &mut mapping.event_type),
        ("--payload", &mut mapping.payload),
        ("--headers", &mut mapping.headers),
        ("--available-at", &mut mapping.available_at),
        ("--unordered", &mut mapping.unordered),
        ("--unsent", &mut mapping.unsent),
        ("--mark", &mut mapping.mark),
        ("--only", &mut mapping.only),
    ] {
        option.take_if(|sql| is_stale(flag, sql));
    }
    mapping.more_headers.retain(|(_, sql)| !is_stale("--header", sql));
}

impl Adoption {
    async fn review(&mut self, own: &PgPool, given: &Mapping, found: &mut Findings) -> Result<Trial, AdoptError> {
        let mut tx = self.begin(own).await?;
        let testing = failed("test the mapping");
        // The trigger would turn every row into a gate, so a typo must fail here, even without rows.
        let select =
            format!("SELECT {} FROM (SELECT * FROM {}) AS r WHERE {}", self.parts(), self.table.sql, self.forwards());
        for sql in [select].into_iter().chain(mark(&self.table, &self.waits(), &self.mark.text(), None)) {
            tx.execute(AssertSqlSafe(format!("EXPLAIN {sql}"))).await.map_err(&testing)?;
        }
        if let Some(previous) = &mut self.previous
            && let Some(old) = &previous.forwarded
        {
            let probe = format!("EXPLAIN SELECT FROM {} AS r WHERE {old}", self.table.sql);
            if attempt::<()>(&mut tx, probe).await.map_err(&testing)?.is_none() {
                previous.forwarded = None;
            }
        }
        self.review_columns(found);
        self.review_rows(&mut tx, given, found).await.map_err(&testing)?;
        self.review_clock(&mut tx, given, found).await.map_err(&testing)?;
        self.review_change(&mut tx, found).await.map_err(&testing)?;
        let trial = self.try_rows(&mut tx, &self.examined()).await?;

        if trial.unsorted.aggregates > 0 && !self.decisions.stored_order && self.mapping.aggregate_id.is_some() {
            found.questions.push(AdoptError::Unsorted(trial.unsorted.clone()).to_string());
        }
        let is_known = self.previous.as_ref().is_some_and(|previous| previous.record.mapping == self.mapping);
        if !(trial.refused.is_empty() || is_known || self.decisions.accept_gates || self.decisions.accept_refusals) {
            // An unsent row would be marked as sent and not delivered, and without a key overtaken.
            let unsent = format!("{} AND {}", self.examined(), self.backlog());
            let unsent = self.refused(&mut tx, &unsent).await.map_err(&testing)?;
            let question = format!(
                "some rows cannot be sent ({}): correct the mapping (--payload-as for a body that is not JSON), or \
                 let such rows become gates with --accept-gates",
                reasons(if unsent.is_empty() { &trial.refused } else { &unsent })
            );
            found.ask_unless(unsent.is_empty(), question);
        }
        tx.rollback().await.map_err(failed("roll back"))?;
        Ok(trial)
    }
}
