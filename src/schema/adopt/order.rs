//! Compares the columns that could give the order of an aggregate's rows.

use sqlx::PgConnection;

use super::rows::{EARLIER, count};
use super::script::Range;
use super::table::Column;
use super::trial::Unsorted;
use super::{Adoption, Findings, names};

/// Matches the milliseconds that a UUID of version 7 or a ULID begins with, in lowercase.
const TIMED_ID: &str =
    "^([0-9a-f]{8}-[0-9a-f]{4}(?=-7[0-9a-f]{3}-)|[0-7][0-9a-hjkmnp-tv-z]{9}(?=[0-9a-hjkmnp-tv-z]{16}$))";

fn named(Unsorted { aggregates, examples }: &Unsorted) -> String {
    format!("aggregates: {aggregates}, such as {}", examples.join(", "))
}

impl Adoption {
    pub(super) fn has_sequence(&self) -> bool {
        self.table.columns.iter().any(|column| column.is_counted)
    }

    fn sort_column(&self) -> Option<&Column> {
        let key = self.order.first()?;
        self.table.columns.iter().find(|column| column.sql() == key.sql)
    }

    /// The other columns that could sort the rows, each with SQL for a row's position.
    fn rival_orders(&self) -> Vec<(&Column, String)> {
        let has_id = self.table.named("id").next().is_some();
        let position = |it: &Column| {
            let is_id = !self.has_sequence() && if has_id { it.is_named("id") } else { it.is_in_key };
            let is_named = it.is_named(names::WRITTEN) || it.is_named(names::SEQUENCE);
            let is_number = it.is_integer() || it.kind == "numeric";
            if it.is_counted || is_named && it.is_time() || (is_named || is_id) && is_number {
                return Some(it.sql());
            }
            (is_id && (it.kind == "uuid" || it.is_text()))
                .then(|| format!("(substring(lower({}::text COLLATE \"C\") FROM '{TIMED_ID}'))", it.sql()))
        };
        let is_rival = |it: &&Column| self.sort_column() != Some(it) && !self.mapping.ignored.contains(&it.name);
        self.table.columns.iter().filter(is_rival).filter_map(|it| Some((it, position(it)?))).collect()
    }

    /// The aggregates with an unsent row that meets `condition`, which may use the window `earlier`.
    async fn aggregates(&self, tx: &mut PgConnection, range: &Range, condition: &str) -> Result<Unsorted, sqlx::Error> {
        let keys = self.order.iter().map(|key| key.known.as_str()).collect::<Vec<_>>().join(", ");
        let select = |id: &str| {
            format!(
                "SELECT DISTINCT s.id FROM (SELECT {id}::text AS id, {condition} AS is_met FROM {} AS r\n\
                 WHERE {}{} AND {id} IS NOT NULL\n\
                 WINDOW earlier AS (PARTITION BY {id} ORDER BY {keys} GROUPS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)\n\
                 ) AS s WHERE s.is_met",
                self.table.sql,
                self.backlog(),
                self.within(range),
            )
        };
        self.list_aggregates(tx, select).await
    }

    /// A question for each column that orders an aggregate's unsent rows differently than the
    /// inferred sort column does (P2). Reads all of them: clocks go back in any part of a backlog.
    pub(super) async fn disagreements(&self, tx: &mut PgConnection, range: &Range) -> Result<Vec<String>, sqlx::Error> {
        let mut questions = Vec::new();
        let Some(Column { name: chosen, .. }) = self.sort_column().filter(|_| self.mapping.order_by.is_empty()) else {
            return Ok(questions);
        };
        for (Column { name, .. }, position) in self.rival_orders() {
            let found = self.aggregates(tx, range, &format!("{position} < max({position}) OVER earlier")).await?;
            if found.aggregates > 0 {
                questions.push(format!(
                    "`{chosen}` and `{name}` disagree about the order of unsent rows ({}): choose with --order-by \
                     {chosen} or --order-by {name}",
                    named(&found)
                ));
            }
        }
        Ok(questions)
    }

    pub(super) async fn review_order(&self, tx: &mut PgConnection, found: &mut Findings) -> Result<(), sqlx::Error> {
        let questions = self.disagreements(tx, &Range::default()).await?;
        if !questions.is_empty() {
            found.questions.extend(questions);
            return Ok(());
        }

        for (column, position) in self.rival_orders() {
            let inverted = format!("r.outbox$key IS NOT NULL AND {position} < max({position}) {EARLIER}");
            if let rows @ 1.. = count(tx, &inverted).await? {
                found.warnings.push(format!(
                    "`{}` gives another order within an aggregate (rows: {rows}): choose that of existing rows with \
                     --order-by; new rows are sent in the order of insertion",
                    column.name
                ));
            }
        }

        let Some(column) = self.sort_column() else { return Ok(()) };
        let (name, is_chosen) = (&column.name, !self.mapping.order_by.is_empty());

        if column.is_nullable {
            let condition = format!("{0} IS NULL AND count({0}) OVER earlier > 0", column.sql());
            let last = self.aggregates(tx, &Range::default(), &condition).await?;
            if last.aggregates > 0 {
                let question =
                    format!("unsent rows without `{name}` are sent last ({}): choose with --order-by", named(&last));
                found.ask_unless(is_chosen, question);
            }
        }

        if !is_chosen
            && self.order.len() == 1
            && column.kind == "timestamp without time zone"
            && count(tx, &format!("r.outbox$is_copied AND bool_or(r.outbox$is_copied) {EARLIER}")).await? > 0
        {
            found.warnings.push(format!(
                "unsent rows are sorted by `{name}`, which has no time zone: if its clock went back between two of \
                 them, choose another order with --order-by"
            ));
        }
        Ok(())
    }
}
