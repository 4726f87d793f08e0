//! What would go wrong, found before it does: rows that the outbox would refuse, and aggregates whose order nobody can know.

use serde::Serialize;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection};

use super::query::{attempt, one};
use super::script::Range;
use super::{Adoption, Key};
use crate::store::quoted;

/// Most reasons, and most aggregates, to name.
const MOST: usize = 10;

/// Rows that the outbox would refuse, all for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, sqlx::FromRow)]
pub struct Refused {
    /// The reason given.
    pub reason: String,
    /// How many rows.
    pub rows: i64,
    /// Up to three of them, by their primary key or, without one, by what they are sorted by.
    pub examples: Vec<String>,
}

/// Aggregates with several waiting rows that nothing in the table puts in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, sqlx::FromRow)]
pub struct Unsorted {
    /// How many.
    pub aggregates: i64,
    /// Some of them.
    pub examples: Vec<String>,
}

impl Adoption {
    /// What `outbox_enqueue` would say to these rows. The function is gone with the transaction, or with the session.
    pub(super) async fn refused(&self, tx: &mut PgConnection, rows: &str) -> Result<Vec<Refused>, sqlx::Error> {
        let function = format!(
            "CREATE OR REPLACE FUNCTION pg_temp.outbox_adopt_why(it {table}) RETURNS text LANGUAGE plpgsql AS $outbox_why$\n\
             #variable_conflict use_column\nDECLARE\n    m record;\nBEGIN\n    \
             SELECT {parts} INTO m FROM (SELECT (it).*) AS r;\n    \
             IF m.aggregate_type IS NULL THEN RETURN 'aggregate_type is NULL'; END IF;\n    \
             IF m.aggregate_id IS NULL THEN RETURN 'aggregate_id is NULL'; END IF;\n    \
             IF m.event_type IS NULL THEN RETURN 'event_type is NULL'; END IF;\n    \
             IF m.payload IS NULL THEN RETURN 'payload is NULL'; END IF;\n    \
             IF m.available_at >= '10000-01-01 00:00+00' THEN RETURN 'available_at is out of range'; END IF;\n    \
             RETURN outbox_refusal(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered);\n\
             EXCEPTION WHEN data_exception OR program_limit_exceeded THEN\n    \
             RETURN regexp_replace(SQLERRM, '[\"«»:].*', '...');\n\
             WHEN plpgsql_error OR integrity_constraint_violation OR cardinality_violation THEN\n    \
             RETURN 'SQLSTATE ' || SQLSTATE;\nEND\n$outbox_why$",
            table = self.table.sql,
            parts = self.parts(),
        );
        tx.execute(AssertSqlSafe(function)).await?;

        let id =
            self.table.columns.iter().find(|column| column.is_key).map(|column| format!("r.{}", quoted(&column.name)));
        let key = id.as_deref().or(self.first_key().map(|(key, _)| key)).unwrap_or("r.ctid");

        let select = format!(
            "SELECT t.reason, count(*) AS rows, (array_agg(t.key))[1:3] AS examples\n\
             FROM (SELECT pg_temp.outbox_adopt_why(s.it) AS reason, coalesce(s.key, 'NULL') AS key\n      \
             FROM (SELECT ROW(r.*)::{0} AS it, {key}::text AS key FROM {0} AS r {rows}) AS s) AS t\n\
             WHERE t.reason IS NOT NULL GROUP BY t.reason ORDER BY count(*) DESC, t.reason LIMIT {MOST}",
            self.table.sql
        );
        sqlx::query_as(AssertSqlSafe(select)).fetch_all(tx).await
    }

    /// The rows written last, sent or not.
    pub(super) fn last(&self, most: u32) -> String {
        format!("WHERE {} ORDER BY {} LIMIT {most}", self.only(), self.sorted(" DESC"))
    }

    /// Waiting rows of a range.
    pub(super) fn of(&self, range: &Range) -> String {
        let most = range.most.map_or_else(String::new, |most| format!(" LIMIT {most}"));
        format!("WHERE {}{} ORDER BY {}{most}", self.backlog(), self.within(range), self.sorted(""))
    }

    /// Aggregates of which two waiting rows are alike in everything that the table is sorted by.
    pub(super) async fn unsorted(&self, tx: &mut PgConnection, range: &Range) -> Result<Unsorted, sqlx::Error> {
        let keys = self.order.iter().map(|Key { known, .. }| format!(", {known}")).collect::<Vec<_>>().concat();
        let select = |id: &str| {
            format!(
                "SELECT DISTINCT {id}::text AS id FROM {} AS r WHERE {}{} AND {id} IS NOT NULL\n\
                 GROUP BY 1{keys} HAVING count(*) > 1",
                self.table.sql,
                self.backlog(),
                self.within(range),
            )
        };
        self.list_aggregates(tx, select).await
    }

    /// Counts and names the aggregates that `ids` selects, given SQL for the key of a row.
    pub(super) async fn list_aggregates(
        &self,
        tx: &mut PgConnection,
        ids: impl Fn(&str) -> String,
    ) -> Result<Unsorted, sqlx::Error> {
        let select = |key: &str| {
            format!(
                "SELECT count(*) AS aggregates, coalesce((array_agg(a.id ORDER BY a.id))[1:{MOST}], '{{}}') AS examples\n\
                 FROM ({}) AS a",
                ids(key)
            )
        };
        let key = self.ordering_key();
        match attempt(tx, select(&key)).await? {
            Some(unsorted) => Ok(unsorted),
            None => one(tx, select(&self.or_null(&key))).await,
        }
    }
}
