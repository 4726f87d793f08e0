//! Schema objects as `schema.sql` and `check_catalog.sql` describe them.

use std::sync::LazyLock;

/// Generated from a freshly migrated database by `make schema`.
const SCHEMA: &str = include_str!("../../../schema.sql");

/// One block of `schema.sql`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Object<'a> {
    /// `KIND NAME` or `KIND NAME on PARENT`. Unique.
    pub(super) title: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) name: &'a str,
    /// The relation or function that it belongs to; empty if there is none.
    pub(super) parent: &'a str,
    pub(super) definition: &'a str,
    pub(super) is_optional: bool,
}

/// What the migrations make, in an order in which it can be fixed.
pub(crate) fn expected() -> &'static [Object<'static>] {
    static OBJECTS: LazyLock<Vec<Object<'static>>> = LazyLock::new(parse_schema);
    &OBJECTS
}

fn parse_schema() -> Vec<Object<'static>> {
    let blocks = SCHEMA.split("\n--- ").skip(1).filter_map(|block| block.split_once('\n'));
    let mut objects: Vec<_> = blocks.map(|(heading, ddl)| Object::new(heading, ddl.trim_end())).collect();
    // Column defaults call functions, whose arguments have types.
    objects.sort_by_key(|object| !["type", "function"].contains(&object.kind));
    objects
}

impl<'a> Object<'a> {
    fn new(heading: &'a str, definition: &'a str) -> Self {
        let title = heading.trim_end_matches(" (optional)");
        let (kind, name) = title.split_once(' ').unwrap_or_default();
        let (name, parent) = name.split_once(" on ").unwrap_or((name, ""));
        Self { title, kind, name, parent, definition, is_optional: title != heading }
    }

    pub(crate) fn is_relation(&self) -> bool {
        self.parent.is_empty() && !["type", "function"].contains(&self.kind)
    }

    /// Whether it is an index that the statements of a dispatcher are written for.
    pub(super) fn is_dispatch_index(&self) -> bool {
        self.parent == "outbox" && (self.kind == "index" || self.definition.contains("PRIMARY KEY"))
    }
}

/// One line of a `CREATE TABLE`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Column<'a> {
    pub(super) line: &'a str,
    pub(super) name: &'a str,
    /// With the collation.
    pub(super) data_type: &'a str,
    pub(super) is_required: bool,
    /// `DEFAULT ...`, `GENERATED ...` or empty.
    pub(super) default: &'a str,
}

/// The columns in the definition of a table.
pub(super) fn columns(table: &str) -> impl Iterator<Item = Column<'_>> {
    table.lines().skip(1).map_while(|line| line.strip_prefix("    ")).map(|line| {
        let line = line.trim_end_matches(',');
        let name_end = if line.starts_with('"') { line.find("\" ").map(|at| at + 1) } else { line.find(' ') };
        let (name, rest) = line.split_at(name_end.unwrap_or(0));
        let default_at = [" DEFAULT ", " GENERATED "].iter().filter_map(|word| rest.find(word)).min();
        let (rest, default) = rest.split_at(default_at.unwrap_or(rest.len()));
        let data_type = rest.trim_end_matches(" NOT NULL");
        Column { line, name, data_type: data_type.trim(), is_required: data_type != rest, default: default.trim() }
    })
}

/// DDL as part of a finding.
pub(super) fn one_line(ddl: &str) -> String {
    ddl.trim_end_matches(';').lines().map(str::trim).collect::<Vec<_>>().join(" ")
}
