//! Compares a catalog with `schema.sql`, and decides what is safe to fix.

use std::collections::HashMap;
use std::fmt;

use super::object::{Column, Object, columns, one_line};

/// What a difference means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// It may be harmless.
    Review,
    /// A promise no longer holds, but stopping dispatchers would not help.
    Broken,
    /// Dispatchers must not start.
    Fatal,
    /// Dispatchers must not start, because an index that they need is unusable.
    Index,
}

/// One difference between a database and what the migrations made.
#[derive(Clone, Debug)]
pub(crate) struct Drift {
    pub(super) severity: Severity,
    pub(super) fault: String,
    pub(super) remedy: String,
    /// Statements that are safe beside producers and dispatchers.
    pub(super) fix: Option<String>,
}

impl Drift {
    pub(super) fn manual(fault: String, remedy: impl Into<String>) -> Self {
        Self { severity: Severity::Broken, fault, remedy: remedy.into(), fix: None }
    }

    pub(super) fn fixable(fault: String, fix: impl Into<String>) -> Self {
        Self { fix: Some(fix.into()), ..Self::manual(fault, "run `outbox migrate` as the owner of the tables") }
    }
}

impl fmt::Display for Drift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.fault, self.remedy)
    }
}

/// A row of `check_tables.sql`. Schema, owner and sequence are quoted for use in SQL.
pub(super) struct Table {
    pub(super) name: String,
    pub(super) schema: String,
    pub(super) owner: String,
    /// Small enough to be scanned under a lock.
    pub(super) is_small: bool,
    pub(super) is_readable: bool,
    pub(super) sequence: Option<String>,
    pub(super) may_read_ids: bool,
    pub(super) invalid_indexes: Vec<String>,
}

/// What a database has.
pub(super) struct Catalog {
    /// By title.
    pub(super) definitions: HashMap<String, String>,
    pub(super) tables: Vec<Table>,
}

impl Catalog {
    pub(super) fn table(&self, name: &str) -> Option<&Table> {
        self.tables.iter().find(|table| table.name == name)
    }

    fn definition(&self, object: &Object<'_>) -> Option<&str> {
        self.definitions.get(object.title).map(String::as_str)
    }

    /// The objects that are missing or changed.
    pub(super) fn compare(&self, expected: &[Object<'_>]) -> Vec<Drift> {
        let parents = expected.iter().filter(|it| it.parent.is_empty());
        let missing: Vec<_> = parents.filter(|it| self.definition(it).is_none()).map(|it| it.name).collect();
        let is_inbox = self.definitions.contains_key("trigger outbox_inbox on outbox");
        let (mut drift, mut public) = (Vec::new(), Vec::new());

        // A missing object stands for all that belongs to it.
        for object in expected.iter().filter(|object| !missing.contains(&object.parent)) {
            match (object.kind, self.definition(object)) {
                ("row", _) => {}
                ("index" | "constraint", found) => drift.extend(self.index_or_constraint(object, found)),
                ("table", Some(found)) => drift.extend(table(object, found, is_inbox)),
                ("type", Some(found)) if found != object.definition => {
                    let fault = format!("{} was changed ({})", object.title, difference(object.definition, found));
                    drift.push(Drift::manual(fault, "use ALTER TYPE to define it as in schema.sql"));
                }
                (_, Some(found)) if found != object.definition => {
                    let fault = format!("{} was changed ({})", object.title, difference(object.definition, found));
                    let fault = fault.replace(":\"schema\"", self.tables.first().map_or("", |table| &table.schema));
                    drift.push(Drift::fixable(fault, self.ddl(object)));
                }
                ("revoke", None) => public.push(object),
                (_, None) if !object.is_optional => drift.push(self.missing(object, expected)),
                _ => {}
            }
        }

        let (of_applications, others): (Vec<_>, Vec<_>) =
            public.into_iter().partition(|revoke| is_for_applications(revoke.parent));
        drift.extend(public_functions(&of_applications));
        drift.extend(revoke_from_public(&others));
        drift
    }

    /// The definition, with the names that this database uses.
    fn ddl(&self, object: &Object<'_>) -> String {
        let sequence = self.table(object.parent).and_then(|table| table.sequence.as_deref());
        match (object.kind, sequence, self.tables.first()) {
            ("sequence", Some(sequence), _) => object.definition.replace(object.name, sequence),
            ("function", _, Some(table)) => object.definition.replace(":\"schema\"", &table.schema),
            _ => object.definition.to_owned(),
        }
    }

    fn missing(&self, object: &Object<'_>, expected: &[Object<'_>]) -> Drift {
        let Object { title, kind, name, parent, definition, .. } = *object;
        let fault = format!("{title} is missing");
        match kind {
            "table" => Drift::manual(fault, "rename it back, restore it from a backup, or create it as in schema.sql"),
            "sequence" if !parent.is_empty() => Drift::manual(fault, "make id an identity column as in schema.sql"),
            "grant" => Drift::fixable(format!("PUBLIC lacks {name} on {parent}"), definition),
            "trigger" => Drift::fixable(fault, definition),
            _ => {
                // In one transaction: a new function must never be open to PUBLIC, or run as a superuser who migrates.
                let mut fix = vec![self.ddl(object)];
                fix.extend(self.tables.first().map(|it| format!("ALTER {kind} {name} OWNER TO {};", it.owner)));
                let privileges = expected.iter().filter(|it| it.parent == name && it.kind != "trigger");
                fix.extend(privileges.map(|it| it.definition.to_owned()));
                let fault = format!("{fault} (with its grants, which `outbox migrate --roles` renews)");
                Drift::fixable(fault, fix.join("\n"))
            }
        }
    }

    fn index_or_constraint(&self, object: &Object<'_>, found: Option<&str>) -> Option<Drift> {
        let Object { kind, name, parent, definition, .. } = *object;
        let table = self.table(parent)?;
        let (mut severity, title) = if object.is_dispatch_index() {
            (Severity::Index, format!("index {name}"))
        } else {
            (Severity::Broken, object.title.to_owned())
        };

        let create = one_line(definition);
        let (fault, steps) = match found.map(one_line) {
            None => ("is missing".to_owned(), vec![create]),
            Some(found) if found != create && kind == "index" => {
                let keys = found.split_once(" USING ").unwrap_or_default().1;
                if create.ends_with(keys) {
                    severity = Severity::Broken;
                }
                let unique = if found.starts_with("CREATE UNIQUE") { "unique " } else { "" };
                (format!("is {unique}on {keys}"), vec![format!("DROP INDEX {name}"), create])
            }
            Some(found) if found != create => (
                format!("was changed ({})", found.split_once(name).unwrap_or_default().1.trim()),
                vec![create.replacen(" ADD ", &format!(" DROP CONSTRAINT {name}, ADD "), 1)],
            ),
            Some(_) if table.invalid_indexes.iter().any(|index| index == name) => {
                ("is not valid".to_owned(), vec![format!("REINDEX INDEX {name}")])
            }
            Some(_) => return None,
        };

        // Never NOT VALID: one old row that violates a constraint would fail every claim that includes it.
        let fix = table.is_small.then(|| steps.join("; "));
        let remedy = steps.join(", then ").replace(" INDEX ", " INDEX CONCURRENTLY ");
        Some(Drift { severity, fault: format!("{title} {fault}"), remedy, fix })
    }
}

/// Applications may have no other privilege than to execute these.
const APPLICATION_FUNCTIONS: [&str; 7] = [
    "outbox_apply",
    "outbox_enqueue",
    "outbox_enqueue_or_gate",
    "outbox_receive",
    "outbox_receive_event",
    "outbox_receive_unhandled_event",
    "outbox_start_reading",
];

fn is_for_applications(signature: &str) -> bool {
    signature.split_once('(').is_some_and(|(name, _)| APPLICATION_FUNCTIONS.contains(&name))
}

/// There is no fix, since it could stop an application.
fn public_functions(revokes: &[&Object<'_>]) -> Option<Drift> {
    let remedy = format!("grant it to the roles that call it, then {}", statements(revokes));
    (!revokes.is_empty()).then(|| Drift::manual(public_fault(revokes), remedy))
}

/// One finding for all other functions, since a dump without privileges opens them all.
fn revoke_from_public(revokes: &[&Object<'_>]) -> Option<Drift> {
    (!revokes.is_empty()).then(|| Drift::fixable(public_fault(revokes), statements(revokes)))
}

fn public_fault(revokes: &[&Object<'_>]) -> String {
    const MAX_LISTED: usize = 3;
    let names = revokes.iter().take(MAX_LISTED).map(|it| it.parent).collect::<Vec<_>>().join(", ");
    match revokes.len().saturating_sub(MAX_LISTED) {
        0 => format!("every role may execute {names}"),
        more => format!("every role may execute {names} and {more} more functions, as after a dump without privileges"),
    }
}

fn statements(objects: &[&Object<'_>]) -> String {
    objects.iter().map(|it| one_line(it.definition)).collect::<Vec<_>>().join("; ")
}

/// The first line that differs. The body of a function is not quoted: it may contain a secret.
fn difference(expected: &str, found: &str) -> String {
    let only_in = |one: &str, other: &str| {
        let mut head = one.lines().take_while(|line| !line.starts_with("AS $") && !line.starts_with("RETURN "));
        head.find(|line| other.lines().all(|it| it.trim_end_matches(';') != line.trim_end_matches(';'))).map(one_line)
    };
    only_in(found, expected)
        .or_else(|| only_in(expected, found).map(|line| format!("no {line}")))
        .unwrap_or_else(|| "another body".to_owned())
}

/// Storage parameters, the order of columns and additional optional columns are the administrator's choice.
fn table(expected: &Object<'_>, found: &str, is_inbox: bool) -> Vec<Drift> {
    let table = expected.name;
    let mut drift = Vec::new();

    if found.starts_with("CREATE UNLOGGED") {
        // An outbox is safer drained than stopped, whereas a queue keeps what an inbox does not take.
        let severity = if is_inbox { Severity::Fatal } else { Severity::Broken };
        let fault = format!("table {table} is unlogged, so a crash or a failover empties it");
        let remedy = format!("ALTER TABLE {table} SET LOGGED; this locks and rewrites the table");
        drift.push(Drift { severity, ..Drift::manual(fault, remedy) });
    }
    if found.contains("\n) PARTITION BY ") {
        let fault = format!("table {table} is partitioned, so dropping a partition can drop unsent messages");
        drift.push(Drift::manual(fault, "move its rows to a table as in schema.sql"));
    }

    let mut others: Vec<_> = columns(found).collect();
    for wanted in columns(expected.definition) {
        match others.iter().position(|other| other.name == wanted.name) {
            Some(at) => drift.extend(column(table, &wanted, &others.remove(at))),
            None => drift.push(Drift::manual(
                format!("column {table}.{} is missing", wanted.name),
                format!("rename it back, or ALTER TABLE {table} ADD COLUMN {}", wanted.line),
            )),
        }
    }

    for Column { name, .. } in others.iter().filter(|other| other.is_required && other.default.is_empty()) {
        drift.push(Drift::manual(
            format!("column {table}.{name} was added as NOT NULL without a default, so inserts fail"),
            format!("ALTER TABLE {table} ALTER COLUMN {name} DROP NOT NULL"),
        ));
    }
    drift
}

fn column(table: &str, expected: &Column<'_>, found: &Column<'_>) -> Vec<Drift> {
    let fault = |what: &str| format!("column {table}.{} {what}", expected.name);
    let alter = |how: &str| format!("ALTER TABLE {table} ALTER COLUMN {} {how}", expected.name);
    let mut drift = Vec::new();

    if found.data_type != expected.data_type {
        let remedy = alter(&format!("TYPE {}; this locks the table and may rewrite it", expected.data_type));
        drift.push(Drift::manual(fault(&format!("has type {}", found.data_type)), remedy));
    }

    if expected.is_required && !found.is_required {
        drift.push(Drift::manual(fault("allows NULL"), alter("SET NOT NULL; this locks and scans the table")));
    } else if found.is_required && !expected.is_required {
        drift.push(Drift::fixable(fault("is NOT NULL"), alter("DROP NOT NULL")));
    }

    if found.default != expected.default {
        let fault = fault(&format!("has {}", if found.default.is_empty() { "no default" } else { found.default }));
        let both = [expected.default, found.default];
        drift.push(if both.iter().all(|default| default.ends_with(" AS IDENTITY")) {
            Drift::fixable(fault, alter(&format!("SET {}", expected.default.trim_end_matches(" AS IDENTITY"))))
        } else if both.iter().any(|default| default.starts_with("GENERATED")) {
            Drift::manual(fault, format!("define it as {}", expected.line))
        } else if expected.default.is_empty() {
            Drift::fixable(fault, alter("DROP DEFAULT"))
        } else {
            Drift::fixable(fault, alter(&format!("SET {}", expected.default)))
        });
    }
    drift
}
