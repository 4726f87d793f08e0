//! Reviews a mapping against the rows that exist.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection};

use super::mapping::Mapping;
use super::proposal::expression;
use super::query::one;
use super::table::{Column, listed};
use super::{Adoption, Findings, LAST_ROWS, names};

/// The examined rows: the table's columns, and what the mapping makes of them. A `$` keeps the two apart.
pub(super) const SAMPLE: &str = "pg_temp.outbox_adopt_sample AS r";

/// The earlier rows of the same aggregate.
pub(super) const EARLIER: &str =
    "OVER (PARTITION BY r.outbox$key ORDER BY r.outbox$place GROUPS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)";

/// Keys that stand for "no key".
const PLACEHOLDER: &str = "^([-*_.?0]*|-1|none|null|nil|n/a|default|unknown|undefined)$";

/// Counts the examined rows that meet a condition, which may use window functions.
pub(super) async fn count(tx: &mut PgConnection, condition: &str) -> Result<i64, sqlx::Error> {
    let select = format!("SELECT count(*) FROM (SELECT {condition} AS is_met FROM {SAMPLE}) AS s WHERE s.is_met");
    one(tx, select).await.map(|(count,)| count)
}

impl Adoption {
    /// Examines the newest rows and the oldest unsent ones. `given` is the mapping before anything was inferred.
    pub(super) async fn review_rows(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        let keys: Vec<_> = self.order.iter().map(|key| key.known.as_str()).chain(["NULL::int"]).collect();

        let sample = format!(
            "CREATE TEMPORARY TABLE outbox_adopt_sample ON COMMIT DROP AS\n\
             SELECT r.*, {key} AS outbox$key, {body} AS outbox$body, {normalized} AS outbox$normalized,\n\
             ({waits}) IS TRUE AS outbox$is_unsent, ({backlog}) IS TRUE AS outbox$is_copied,\n\
             rank() OVER (ORDER BY {keys}) AS outbox$place FROM {table} AS r {examined}",
            key = self.or_null(&self.ordering_key()),
            body = self.or_null(&self.body),
            normalized = self.or_null(&self.payload),
            waits = self.waits(),
            backlog = self.backlog(),
            keys = keys.join(", "),
            table = self.table.sql,
            examined = self.examined(),
        );
        tx.execute(AssertSqlSafe(sample)).await?;

        found.examined = count(tx, "true").await?;

        self.review_candidates(tx, given, found).await?;
        self.review_body(tx, given, found).await?;
        self.review_delays(tx, given, found).await?;
        self.review_state(tx, given, found).await?;

        if self.mapping.aggregate_id.is_some() {
            self.review_order(tx, found).await?;
            self.review_key(tx, given, found).await?;
        }
        Ok(())
    }

    /// A WHERE clause for the rows to examine.
    pub(super) fn examined(&self) -> String {
        let select = format!("SELECT r.tableoid, r.ctid FROM {} AS r", self.table.sql);
        format!(
            "WHERE (r.tableoid, r.ctid) IN (({select} {}) UNION ({select} WHERE {} ORDER BY {} LIMIT {LAST_ROWS}))",
            self.last(LAST_ROWS),
            self.backlog(),
            self.sorted("")
        )
    }

    /// Where several columns fit one option, the likeliest is used unless the rows speak against it.
    async fn review_candidates(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        // Conditions on an `{other}` candidate, with what the rows that meet them would suffer.
        let splits = (
            "r.outbox$is_copied AND {other} IS NOT NULL AND r.outbox$key <> \
             min(r.outbox$key) FILTER (WHERE r.outbox$is_copied) OVER (PARTITION BY {other}::text)",
            "unsent rows that share another of them could overtake each other",
        );

        let empties = (
            "coalesce(r.outbox$body, 'null') = 'null' AND {other} IS NOT NULL",
            "rows with a value in another have no body",
        );

        let unmapped = self.unmapped();
        for (flag, given, chosen, names, harm) in [
            ("--aggregate-type", &given.aggregate_type, &self.mapping.aggregate_type, names::AGGREGATE_TYPE, None),
            ("--aggregate-id", &given.aggregate_id, &self.mapping.aggregate_id, names::AGGREGATE_ID, Some(splits)),
            ("--event-type", &given.event_type, &self.mapping.event_type, names::EVENT_TYPE, None),
            ("--payload", &given.payload, &self.mapping.payload, names::PAYLOAD, Some(empties)),
        ] {
            let others: Vec<&Column> = self.table.named(names).filter(|it| unmapped.contains(it)).collect();
            let (None, Some(chosen), [_, ..]) = (given, chosen, &others[..]) else { continue };

            let fit = format!("several columns fit (`{chosen}`, {})", listed(others.iter().copied()));

            if let Some((condition, harm)) = harm {
                let conditions: Vec<_> = others.iter().map(|it| condition.replace("{other}", &it.sql())).collect();
                if count(tx, &conditions.join(" OR ")).await? > 0 {
                    found.questions.push(format!("{fit}, and with `{chosen}`, {harm}: choose one with {flag}"));
                    continue;
                }
            }

            found.warnings.push(format!("{fit}, and `{chosen}` is used: choose one with {flag}"));
        }
        Ok(())
    }

    async fn review_body(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        const OPTIONS: &str = "choose --payload-as raw (byte for byte), json (normalized), text or base64";

        let Some(Ok(payload)) = self.mapping.payload.as_ref().map(|it| expression(&self.table, it)) else {
            return Ok(());
        };
        let kind = format!("SELECT pg_typeof((SELECT {payload} FROM {} AS r LIMIT 0))::text", self.table.sql);
        let (kind,): (String,) = one(tx, kind).await?;

        let column = self.column(self.mapping.payload.as_deref());
        if column.is_none() && kind == "bytea" {
            let warning = "--payload yields bytea, which is sent as hex: wrap it in convert_from() or encode()";
            found.ask_unless(self.previous.is_some(), warning.to_owned());
        }

        let kind = column.map_or(&kind, |column| &column.kind);
        if given.encoding.is_some() || kind == "jsonb" {
            return Ok(());
        }
        if kind != "json" && count(tx, "r.outbox$body IS DISTINCT FROM 'null'").await? == 0 {
            found
                .warnings
                .push(format!("the payload is {kind}, and is read as JSON, though no row shows that: {OPTIONS}"));
        }

        let bare = |text: &str| format!(r#"regexp_replace({text}, '"([^"\\]|\\.)*"', '', 'g')"#);
        let members = |text: &str| format!("regexp_count({}, ':')", bare(text));
        let leading = |text: &str| format!(r#"regexp_count({text}, '\{{\s*"([$@]|__type)')"#);
        let (body, normalized) = ("r.outbox$body", "r.outbox$normalized");

        for (change, condition) in [
            ("rewrite numbers such as 1.0E3 or -0", format!(r"{} ~ '\d[eE]|-0(\.0+)?(?![.\d])'", bare(body))),
            ("drop duplicate keys", format!("{} <> {}", members(body), members(normalized))),
            ("move a leading key such as $type", format!("{} > {}", leading(body), leading(normalized))),
        ] {
            if let rows @ 1.. = count(tx, &format!("{normalized} IS NOT NULL AND {condition}")).await? {
                found.ask_unless(self.previous.is_some(), format!("jsonb will {change} (rows: {rows}): {OPTIONS}"));
            }
        }
        Ok(())
    }

    async fn review_delays(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        let unmapped = self.unmapped();
        for column in self.table.columns.iter().filter(|it| !self.mapping.ignored.contains(&it.name)) {
            let (name, is_delay) = (&column.name, column.resembles(names::DELAY));
            let future = if column.is_time() { format!("{} > now()", column.sql()) } else { "false".to_owned() };

            if given.available_at.is_some() || !unmapped.contains(&column) || column.is_named(names::WRITTEN) {
                continue;
            }

            let pending = count(tx, &format!("r.outbox$is_copied AND {future}")).await?;
            if pending > 0 || is_delay && (column.is_time() || column.is_integer() || column.kind == "interval") {
                let time = match column.kind.as_str() {
                    "timestamp with time zone" => name,
                    _ => "with an expression of type timestamptz",
                };
                let rows = if pending > 0 { format!(" (unsent rows in the future: {pending})") } else { String::new() };
                let finding = format!(
                    "`{name}` may delay a message, but each is sent immediately{rows}: add --available-at {time}, or \
                     --ignore {name}"
                );
                found.ask_unless(!is_delay || pending == 0 || self.previous.is_some(), finding);
            }
        }
        Ok(())
    }

    async fn review_key(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        let Some(key) = self.column(self.mapping.aggregate_id.as_deref()).filter(|_| given.unordered.is_none()) else {
            return Ok(());
        };

        let select = format!(
            "SELECT (SELECT quote_nullable(left(r.outbox$key, 40)) FROM {SAMPLE} GROUP BY r.outbox$key\n\
             HAVING coalesce(r.outbox$key, '') ~* '{PLACEHOLDER}' OR count(*) >= greatest(100, {})\n\
             ORDER BY count(*) DESC LIMIT 1)",
            found.examined
        );
        let (value,): (Option<String>,) = one(tx, select).await?;

        if let Some(value) = value.or_else(|| key.constant_default.clone()) {
            found.warnings.push(format!(
                "{value} in `{}` may be a placeholder, whose rows are sent one by one: select rows that need no \
                 order with --unordered SQL, or add --unordered false",
                key.name
            ));
        }
        Ok(())
    }
}
