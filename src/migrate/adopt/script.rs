//! The SQL of an adoption, all of it: what `--print` shows is what is run.

use super::{Adoption, Key, Mark};
use crate::migrate::quoted;

/// The trigger's name on every adopted table.
const TRIGGER: &str = "outbox_adopt";

/// How long a transaction waits for others, and others behind it. As long as a migration does.
pub(super) const LOCAL_LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '2s'";

/// Waits until nobody writes to the table, and keeps out who would, or who would select rows FOR UPDATE to send them; readers go on.
pub(super) fn lock(table: &str) -> String {
    format!("LOCK TABLE {table} IN EXCLUSIVE MODE")
}

/// Keeps out readers, too: to remove a trigger takes that, and whoever asked for it later could be in each other's way.
pub(super) fn lock_all_out(table: &str) -> String {
    format!("LOCK TABLE {table} IN ACCESS EXCLUSIVE MODE")
}

/// A text as SQL.
pub(super) fn literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if text.contains('\\') { format!("E'{}'", quoted.replace('\\', "\\\\")) } else { format!("'{quoted}'") }
}

/// Writes the rows of `message` to the outbox, with the meaning of `outbox_enqueue` but in one statement, which for many rows takes a tenth of
/// the time; see `src/enqueue/sql/enqueue.sql`. What would be refused is given to that function, so that it says why.
const GUARDED: &str = "refused AS (
    SELECT outbox_enqueue(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers) AS id
    FROM message AS m
    WHERE outbox_refusal(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, true) IS NOT NULL
), guarded AS (
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT m.aggregate_id COLLATE \"C\"
    FROM message AS m
    WHERE (SELECT count(r.id) FROM refused AS r) = 0
    ORDER BY m.aggregate_id COLLATE \"C\"
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false
    RETURNING aggregate_id
)";
const INSERT: &str = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
    SELECT m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers
    FROM message AS m
    WHERE (SELECT count(*) FROM guarded) >= 0
    ORDER BY m.place";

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
    fn search_path(&self) -> String {
        format!("search_path = {}, pg_temp", quoted(&self.outbox))
    }

    /// What every transaction begins with. Others can go on, and wait neither for us nor behind us for long.
    pub(super) fn settings(&self) -> String {
        format!("{LOCAL_LOCK_TIMEOUT};\nSET LOCAL {}", self.search_path())
    }

    fn function(&self) -> String {
        format!("{}.{}", quoted(&self.outbox), quoted(&self.table.function()))
    }

    /// The parts of a message, of a row named `r`.
    pub(super) fn parts(&self) -> String {
        let Self { aggregate_type, aggregate_id, event_type, payload, headers, .. } = self;
        format!(
            "{aggregate_type}::text AS aggregate_type, {aggregate_id}::text AS aggregate_id, {event_type}::text AS event_type,\n           \
             {payload} AS payload, {headers} AS headers"
        )
    }

    /// Which rows are messages that wait.
    pub(super) fn waits(&self) -> String {
        self.only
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

    /// The function and the trigger.
    ///
    /// Two statements that lock several aggregates do so in one order, and cannot block each other. Messages have the order in which the
    /// statement wrote the rows.
    pub(super) fn install(&self) -> String {
        let only = self.only.as_ref().map_or_else(String::new, |only| format!("\n    WHERE {only}"));
        let body = format!(
            "BEGIN\nWITH message AS MATERIALIZED (\n    SELECT {},\n           row_number() OVER () AS place\n    \
             FROM written AS r{only}\n), {GUARDED}\n{INSERT};\nRETURN NULL;\nEND",
            self.parts()
        );
        let mut tag = "$outbox$".to_owned();
        while body.contains(&tag) {
            tag.insert(1, '_');
        }
        let (function, table) = (self.function(), &self.table.sql);
        let mark = match &self.mark {
            Mark::Set(set) => set.as_str(),
            Mark::Delete => "delete",
            Mark::Nothing => "nothing",
        };
        let arguments = format!("{}, {}", literal(&self.waits()), literal(mark));
        let trigger = |table: &String| {
            format!(
                "CREATE TRIGGER {TRIGGER} AFTER INSERT ON {table} REFERENCING NEW TABLE AS written\n    \
                 FOR EACH STATEMENT EXECUTE FUNCTION {function}({arguments})"
            )
        };
        // a statement fires the trigger of the table that it names, be it the whole or a part
        let triggers = std::iter::once(table).chain(&self.table.parts).map(trigger).collect::<Vec<_>>().join(";\n");
        format!(
            "CREATE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET {} AS {tag}\n{body}\n{tag};\n\
             REVOKE ALL ON FUNCTION {function} FROM PUBLIC;\n\
             -- by its arguments, `outbox adopt --drop` finds the rows that are in the outbox, and marks them\n{triggers}",
            self.search_path(),
        )
    }

    /// Copies waiting rows and marks them as sent, in one statement: each is in exactly one of both places. Returns how many were copied,
    /// how many were marked, how many of these still seem to wait, and how far it came.
    pub(super) fn copy(&self, range: &Range) -> String {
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
            "WITH message AS MATERIALIZED (\n    SELECT {},\n           row_number() OVER (ORDER BY {order}) AS place, r.tableoid AS part, \
             r.ctid AS at, {reached}::text AS reached\n    FROM {table} AS r\n    WHERE {waits}{}\n    ORDER BY {order}{most}\n\
             ), marked AS (\n    {marked}\n), {GUARDED}, copied AS (\n    {INSERT}\n    RETURNING id\n)\n\
             SELECT (SELECT count(*) FROM copied) AS copied, (SELECT count(*) FROM marked) AS marked,\n       \
             (SELECT count(*) FROM marked AS m WHERE m.waits) AS still_waiting,\n       \
             (SELECT m.reached FROM message AS m ORDER BY m.place DESC LIMIT 1) AS reached",
            self.parts(),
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
pub(super) fn mark(table: &str, waits: &str, mark: &str, most: Option<u32>) -> Option<String> {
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
