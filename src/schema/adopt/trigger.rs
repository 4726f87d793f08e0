//! Generates the trigger function and the triggers of an adopted table.

use super::Adoption;
use super::installed::{RECORD, Record};
use super::script::{ENQUEUE, IS_VALID};
use super::table::Column;
use super::text::{array, literal};
use crate::store::quoted;

const TEMPLATE: &str = include_str!("trigger.sql");

/// The messages of a statement, as one array for each column.
const BATCH: &str = "array_agg(m.aggregate_type) AS types, array_agg(m.aggregate_id) AS ids,
                array_agg(m.event_type) AS events, array_agg(m.payload) AS payloads,
                array_agg(m.headers) AS headers, array_agg(m.available_at) AS times,
                array_agg(m.ordered) AS ordered, array_agg(m.aggregate_id) FILTER (WHERE m.ordered) AS keys";

/// The rows that an UPDATE has made ready, in order. A subquery with a rank would add a column to `r.*`.
const READY: &str = "(SELECT * FROM written ORDER BY outbox_ranks[row_number() OVER ()] LIMIT outbox_ready)";

impl Adoption {
    /// Which new or updated rows are forwarded.
    pub(super) fn forwards(&self) -> String {
        if self.filters_new_rows { self.waits() } else { self.only() }
    }

    /// Whether an UPDATE can make a row one to forward.
    const fn has_drafts(&self) -> bool {
        self.filters_new_rows || self.mapping.only.is_some()
    }

    /// Name, events and level of each trigger.
    fn triggers(&self) -> Vec<[&'static str; 3]> {
        const ROW: &str = "FOR EACH ROW";
        if self.table.is_partitioned {
            // PostgreSQL gives row triggers to partitions made later, but not statement triggers.
            return vec![
                ["outbox_adopt", "AFTER INSERT OR UPDATE OR DELETE", ROW],
                ["outbox_adopt_keys", "BEFORE INSERT", ROW],
            ];
        }
        let mut triggers =
            vec![["outbox_adopt", "AFTER INSERT", "REFERENCING NEW TABLE AS written FOR EACH STATEMENT"]];
        if self.has_drafts() {
            // Row triggers fire in physical order. But an UPDATE of its parent fires no others on a child.
            const STATEMENT: &str = "REFERENCING OLD TABLE AS replaced NEW TABLE AS written FOR EACH STATEMENT";
            triggers.push(["outbox_adopt_update", "AFTER UPDATE", if self.table.is_child { ROW } else { STATEMENT }]);
        }
        triggers
    }

    pub(super) fn record(&self) -> Record {
        let identity = if self.has_drafts() { [self.row_key(), self.fingerprint()].concat() } else { Vec::new() };
        let identity: Vec<_> = identity.into_iter().map(Column::sql).collect();
        let read = self.table.read_by(&format!("{} {} {}", self.sources(), self.forwards(), identity.join(" ")));
        Record {
            table: self.table.name.clone(),
            mapping: self.mapping.clone(),
            columns: read.iter().map(|column| column.name.clone()).collect(),
            triggers: self.triggers().len() as i64,
            rejects: self.decisions.accept_refusals,
            missed: self.decisions.missed.clone(),
        }
    }

    /// Identifies a row, whatever its state. Without a key, only its content does.
    fn row_key(&self) -> Vec<&Column> {
        let marked = self.table.read_by(&self.mark.text());
        let is_key = |column: &&Column| (column.is_in_key || column.is_counted) && !marked.contains(column);
        let key: Vec<_> = self.table.columns.iter().filter(is_key).collect();
        if key.is_empty() { self.fingerprint() } else { key }
    }

    /// Identifies a row and its content, whatever its state and partition.
    fn fingerprint(&self) -> Vec<&Column> {
        let content = self.table.read_by(&[&*self.aggregate_id, &self.event_type, &self.payload].join(" "));
        let state = self.table.read_by(&format!("{} {}", self.forwards(), self.mark.text()));
        let has_key = self.table.columns.iter().any(|column| column.is_in_key || column.is_counted);
        let identifies = |column: &&Column| {
            let is_stable = !column.is_partition_key && !state.contains(column);
            let is_id = column.is_counted || column.is_in_key && column.kind == "uuid";
            is_id || content.contains(column) || is_stable && (column.is_in_key || !has_key)
        };
        self.table.columns.iter().filter(identifies).collect()
    }

    fn hash(&self, columns: Vec<&Column>) -> String {
        // The text of a timestamp depends on the session.
        let value = |it: &Column| if it.is_time() { format!("extract(epoch FROM {})", it.sql()) } else { it.sql() };
        let values = columns.into_iter().map(value);
        let values: Vec<_> = values.chain([literal(&self.table.name)]).collect();
        format!("encode(sha256(convert_to(ROW({})::text, 'UTF8')), 'base64')", values.join(", "))
    }

    fn function_body(&self) -> String {
        let (forwards, parts, row_key) = (self.forwards(), self.parts(), self.hash(self.row_key()));
        let fingerprint = format!("{row_key} || ' ' || {}", self.hash(self.fingerprint()));
        // The regclass constant makes PostgreSQL plan again when the table's columns change.
        let row =
            |name: &str| format!("(SELECT {name}.* WHERE {}::regclass IS NOT NULL) AS r", literal(&self.table.sql));
        let key = format!("CASE WHEN {forwards} AND {} THEN {}::text END", self.ordered, self.aggregate_id);

        let rejects = self.decisions.accept_refusals;
        let reject =
            |rows: &str| format!("PERFORM {ENQUEUE} FROM (SELECT {parts} FROM {rows} AS r WHERE {forwards}) AS m");
        let gate =
            |row: &str| format!("PERFORM outbox_adopt_row(TG_RELID, {row}::text, {})", self.expressions(&forwards));

        let fill = |piece: &str| match piece {
            "old" => row("OLD"),
            "new" => row("NEW"),
            "has_drafts" => self.has_drafts().to_string(),
            "row_key" => row_key.clone(),
            "key" => key.clone(),
            "key_expression" => array(&[&key]),
            "state" => format!("CASE WHEN {forwards} THEN {fingerprint} ELSE '' END"),
            "state_expressions" => array(&[&format!("({forwards}) IS TRUE"), &fingerprint]),
            "batch" => format!("{BATCH},\n                bool_and({IS_VALID}) AS is_valid"),
            "ready" => READY.to_owned(),
            "order" => self.order.iter().flat_map(|key| [&key.sql, ", "]).collect(),
            "parts" => parts.clone(),
            "forwards" => forwards.clone(),
            "invalid_row" if rejects => reject("(SELECT NEW.*)"),
            "invalid_rows" if rejects => reject("written"),
            "invalid_ready" if rejects => reject(READY),
            "invalid_ready" => format!("{} FROM {READY} AS r", gate("ROW(r.*)")),
            "invalid_row" => gate("NEW"),
            "invalid_rows" => gate("ROW(r.*)") + " FROM written AS r",
            text => text.to_owned(),
        };

        let code: String = TEMPLATE.splitn(4, '\n').skip(3).flat_map(|code| code.split('@')).map(fill).collect();
        format!("{RECORD}{}\n{code}", serde_json::json!(self.record()))
    }

    /// Creates the function and the triggers.
    pub(super) fn install(&self) -> String {
        let body = self.function_body();
        let mut tag = "$outbox$".to_owned();
        while body.contains(&tag) {
            tag.insert(1, '_');
        }

        let function = format!("{}.{}", quoted(&self.outbox), quoted(&self.table.function()));
        // `--drop` of every release reads these arguments to mark the forwarded rows.
        let arguments = format!("{}, {}", literal(&self.waits()), literal(&self.mark.text()));
        let triggers = self.triggers().into_iter().map(|[name, events, level]| {
            format!(
                "CREATE TRIGGER {name} {events} ON {}\n    {level} EXECUTE FUNCTION {function}({arguments})",
                self.table.sql
            )
        });

        format!(
            "CREATE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER\n\
             SET plan_cache_mode = force_generic_plan SET {} AS {tag}\n{body}{tag};\n\
             REVOKE ALL ON FUNCTION {function} FROM PUBLIC;\n{};\n\
             DELETE FROM outbox_adopt_dropped WHERE name = {}",
            self.search_path(),
            triggers.collect::<Vec<_>>().join(";\n"),
            literal(&self.table.name),
        )
    }
}
