//! The SQL that maps, copies and marks rows. What `--print` shows is what is run.

use super::mapping::Encoding;
use super::table::Table;
use super::text::{array, literal};
use super::{Adoption, Key, Mark};
use crate::store::quoted;

/// Begins every transaction. It waits for locks as long as a migration does, fails if a policy would
/// hide rows, and tells the trigger to ignore its marks.
pub(super) const SETTINGS: &str =
    "SET LOCAL lock_timeout = '2s';\nSET LOCAL row_security = off;\nSET LOCAL outbox.adopt_marking = 'on'";

/// Waits until nobody writes to the table, and keeps out who would, or who would select rows FOR UPDATE to send them; readers go on.
pub(super) fn lock(table: &str) -> String {
    format!("LOCK TABLE {table} IN EXCLUSIVE MODE")
}

/// Keeps out readers, too: to remove a trigger takes that, and whoever asked for it later could be in each other's way.
pub(super) fn lock_all_out(table: &str) -> String {
    format!("LOCK TABLE {table} IN ACCESS EXCLUSIVE MODE")
}

/// Whether the message `m` can be inserted as it is.
pub(super) const IS_VALID: &str = "num_nulls(m.aggregate_type, m.aggregate_id, m.event_type, m.payload) = 0
        AND m.available_at < '10000-01-01 00:00+00'
        AND outbox_refusal(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered) IS NULL";

/// Enqueues the message `m`, or fails with the reason.
pub(super) const ENQUEUE: &str =
    "outbox_enqueue(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.available_at, m.ordered)";

/// Writes the rows of `message` like `outbox_enqueue`, but in one statement, which is ten times faster.
const INSERT: &str = "guarded AS (
    SELECT outbox_adopt_lock(array_agg(m.aggregate_id)), set_config('outbox.guarded', 'on', true)
    FROM message AS m
    WHERE m.ordered AND (SELECT count(r.id) FROM refused AS r) = 0
), inserted AS (
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered)
    SELECT m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.available_at, m.ordered
    FROM message AS m
    WHERE (SELECT count(*) FROM guarded) >= 0
    ORDER BY m.place
    RETURNING id
), finished AS (
    SELECT array_agg(id) AS ids, set_config('outbox.guarded', '', true) FROM inserted
), copied AS (
    SELECT unnest(ids) AS id FROM finished
)";

/// Rows from one value of the first order column to another, both included.
#[derive(Clone, Debug, Default)]
pub(super) struct Range {
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
    /// Most rows.
    pub(super) most: Option<u32>,
}

impl Adoption {
    /// Names mean what they mean in the outbox's schema, whoever runs this: also in a function that has the rights of its owner.
    pub(super) fn search_path(&self) -> String {
        format!("search_path = {}, pg_temp", quoted(&self.outbox))
    }

    /// What every transaction begins with. Others can go on, and wait neither for us nor behind us for long.
    pub(super) fn settings(&self) -> String {
        // `check_row_security` has found that hidden rows do not matter.
        let policies = if self.table.hides_rows { "SET LOCAL row_security = on;\n" } else { "" };
        format!("{SETTINGS};\n{policies}SET LOCAL {}", self.search_path())
    }

    pub(super) fn is_raw(&self) -> bool {
        self.mapping.encoding == Some(Encoding::Raw)
    }

    /// The parts of a message, of a row named `r`.
    pub(super) fn parts(&self) -> String {
        let Self { aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered, .. } = self;
        let raw = if self.is_raw() { r#" || '{"outbox:body": "text"}'"# } else { "" };
        format!(
            "{aggregate_type}::text AS aggregate_type, {aggregate_id}::text AS aggregate_id,\n           \
             {event_type}::text AS event_type, {payload} AS payload,\n           \
             {headers}{raw} AS headers, {available_at} AS available_at, {ordered} AS ordered"
        )
    }

    fn arguments(&self) -> [&str; 7] {
        let Self { aggregate_type, aggregate_id, event_type, body, headers, available_at, ordered, .. } = self;
        [aggregate_type, aggregate_id, event_type, body, headers, available_at, ordered]
    }

    /// All SQL that a message is made of, to find its columns in.
    pub(super) fn sources(&self) -> String {
        self.arguments().join(" ")
    }

    /// The mapping for `outbox_adopt_row`.
    pub(super) fn expressions(&self, forwards: &str) -> String {
        let (is_raw, forwards) = (self.is_raw().to_string(), format!("({forwards}) IS TRUE"));
        array(&[&self.arguments()[..], &[&is_raw, &forwards]].concat())
    }

    /// An expression as text, or NULL for a row on which it fails.
    pub(super) fn or_null(&self, sql: &str) -> String {
        format!("(outbox_adopt_map({}, ROW(r.*)::text, {})).parts[1]", literal(&self.table.sql), array(&[sql]))
    }

    /// The aggregate id, or NULL for a row that needs no order.
    pub(super) fn ordering_key(&self) -> String {
        format!("CASE WHEN {} THEN {}::text END", self.ordered, self.aggregate_id)
    }

    /// Which rows are messages.
    pub(super) fn only(&self) -> String {
        format!("({})", self.mapping.only.as_deref().unwrap_or("true"))
    }

    /// Which rows are messages that wait.
    pub(super) fn waits(&self) -> String {
        self.mapping
            .only
            .as_ref()
            .map_or_else(|| format!("({})", self.unsent), |only| format!("({}) AND ({only})", self.unsent))
    }

    /// In the order of writing, as far as the table tells.
    pub(super) fn sorted(&self, direction: &str) -> String {
        let stored = if self.table.is_partitioned { ["r.tableoid", "r.ctid"].as_slice() } else { &["r.ctid"] };
        let keys = self.order.iter().map(|key| key.sql.as_str()).chain(stored.iter().copied());
        keys.map(|key| format!("{key}{direction}")).collect::<Vec<_>>().join(", ")
    }

    /// What ranges are of, and its type.
    pub(super) fn first_key(&self) -> Option<(&str, &str)> {
        match &self.order[..] {
            [] if self.table.is_partitioned => None,
            [] => Some(("r.ctid", "tid")),
            [Key { kind, .. }, ..] if kind.is_empty() => None,
            [Key { sql, kind, .. }, ..] => Some((sql, kind)),
        }
    }

    pub(super) fn within(&self, range: &Range) -> String {
        let Some((key, kind)) = self.first_key() else { return String::new() };
        let limit = |sign: &str, value: &Option<String>| {
            value.as_ref().map_or_else(String::new, |value| format!(" AND {key} {sign} {}::{kind}", literal(value)))
        };
        limit(">=", &range.from) + &limit("<=", &range.to)
    }

    /// Copies waiting rows and marks them as sent, in one statement: each is in exactly one of both places. Returns how many were copied,
    /// how many were marked, how many of these still seem to wait, and how far it came.
    /// With `gates`, an invalid row becomes a gate instead of failing the statement, which is slower.
    pub(super) fn copy(&self, range: &Range, gates: bool) -> String {
        let (parts, copied) = if gates {
            let copied = format!(
                "copied AS (\n    SELECT outbox_adopt_row({}, m.written, {}) AS id\n    \
                 FROM message AS m ORDER BY m.place\n)",
                literal(&self.table.sql),
                self.expressions("true")
            );
            ("ROW(r.*)::text AS written".to_owned(), copied)
        } else {
            let refused = format!("SELECT {ENQUEUE} AS id\n    FROM message AS m\n    WHERE NOT ({IS_VALID})");
            (self.parts(), format!("refused AS (\n    {refused}\n), {INSERT}"))
        };

        let (table, waits, order) = (&self.table.sql, self.waits(), self.sorted(""));
        let reached = self.first_key().map_or("NULL", |(key, _)| key);
        let most = range.most.map_or_else(String::new, |most| format!("\n    LIMIT {most}"));

        let marked = match &self.mark {
            Mark::Nothing => "SELECT false AS waits FROM message".to_owned(),
            Mark::Delete => {
                format!("DELETE FROM {table} AS r\n    WHERE {}\n    RETURNING false AS waits", self.is_waiting())
            }
            Mark::Set(set) => {
                format!(
                    "UPDATE {table} AS r\n    SET {set}\n    WHERE {}\n    RETURNING ({waits}) IS TRUE AS waits",
                    self.is_waiting()
                )
            }
        };

        format!(
            "WITH message AS MATERIALIZED (\n    SELECT {parts},\n           row_number() OVER (ORDER BY {order}) AS place, r.tableoid AS part, \
             r.ctid AS at, {reached}::text AS reached\n    FROM {table} AS r\n    WHERE {}{}\n    ORDER BY {order}{most}\n\
             ), marked AS (\n    {marked}\n), {copied}\n\
             SELECT (SELECT count(id) FROM copied) AS copied, (SELECT count(*) FROM marked) AS marked,\n       \
             (SELECT count(*) FROM marked AS m WHERE m.waits) AS still_waiting,\n       \
             (SELECT m.reached FROM message AS m ORDER BY m.place DESC LIMIT 1) AS reached",
            self.backlog(),
            self.within(range),
        )
    }

    /// By their place, which nothing needs an index for.
    fn is_waiting(&self) -> String {
        let by_place = "r.ctid = ANY (ARRAY(SELECT m.at FROM message AS m))";
        if self.table.is_partitioned {
            format!("{by_place} AND (r.tableoid, r.ctid) IN (SELECT m.part, m.at FROM message AS m)")
        } else {
            by_place.to_owned()
        }
    }
}

/// Marks rows that are in the outbox as sent.
pub(super) fn mark(table: &Table, waits: &str, mark: &str, most: Option<u32>) -> Option<String> {
    // Inheritance children have adoptions of their own.
    let table = format!("{}{}", if table.is_partitioned { "" } else { "ONLY " }, table.sql);
    let change = match mark {
        "nothing" => return None,
        "delete" => format!("DELETE FROM {table} AS r"),
        set => format!("UPDATE {table} AS r SET {set}"),
    };
    let some = most.map_or_else(String::new, |most| {
        format!(" AND r.ctid = ANY (ARRAY(SELECT r.ctid FROM {table} AS r WHERE {waits} LIMIT {most}))")
    });
    Some(format!("{change} WHERE {waits}{some}"))
}
