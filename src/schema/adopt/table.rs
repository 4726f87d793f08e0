//! The table that a team has: found by its name, with its columns.

use sqlx::PgPool;

use super::text::words;
use super::{AdoptError, failed, rejected};
use crate::store::quoted;

/// What the catalog says of a table.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts from the catalog")]
pub(super) struct Table {
    pub(super) oid: i64,
    /// With its schema, as SQL.
    pub(super) sql: String,
    /// With its schema, for people and for the name of our function.
    pub(super) name: String,
    pub(super) is_partitioned: bool,
    pub(super) columns: Vec<Column>,
    /// It is adopted, by this outbox or another.
    pub(super) has_trigger: bool,
    /// It inherits from another table.
    pub(super) is_child: bool,
    /// Row level security applies to this role.
    pub(super) hides_rows: bool,
    has_children: bool,
}

/// An adoption was dropped without marking the rows it had forwarded.
#[derive(Clone, Debug)]
pub(super) struct Dropped {
    /// A condition for the rows written since.
    pub(super) later_rows: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts from the catalog")]
pub(super) struct Column {
    pub(super) name: String,
    /// Without length, and of a domain the type below it.
    pub(super) kind: String,
    /// A sequence gives it its value.
    pub(super) is_counted: bool,
    /// The first of the primary key.
    pub(super) is_key: bool,
    pub(super) is_in_key: bool,
    pub(super) is_partition_key: bool,
    pub(super) is_nullable: bool,
    pub(super) has_default: bool,
    /// As a string literal.
    pub(super) constant_default: Option<String>,
    /// The maximum of a `varchar`.
    pub(super) length: Option<i32>,
}

/// Their names, for a message.
pub(super) fn listed<'t>(columns: impl IntoIterator<Item = &'t Column>) -> String {
    columns.into_iter().map(|column| format!("`{}`", column.name)).collect::<Vec<_>>().join(", ")
}

impl Column {
    /// Of a row named `r`.
    pub(super) fn sql(&self) -> String {
        format!("r.{}", quoted(&self.name))
    }

    fn plain_name(&self) -> String {
        self.name.replace('_', "").to_lowercase()
    }

    pub(super) fn is_named(&self, names: &str) -> bool {
        names.split(' ').any(|name| self.plain_name() == name)
    }

    pub(super) fn resembles(&self, words: &str) -> bool {
        // `tracestate` is a header, not a state.
        let name = self.plain_name().replace("tracestate", "traceparent");
        words.split(' ').any(|word| name.contains(word))
    }

    pub(super) fn is_text(&self) -> bool {
        self.kind == "text" || self.kind.starts_with("character")
    }

    pub(super) fn is_time(&self) -> bool {
        self.kind.starts_with("timestamp")
    }

    pub(super) fn is_integer(&self) -> bool {
        ["smallint", "integer", "bigint"].contains(&self.kind.as_str())
    }
}

impl Table {
    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// The columns with one of these names, in the order of the names.
    pub(super) fn named(&self, names: &'static str) -> impl Iterator<Item = &Column> {
        names.split(' ').flat_map(|name| self.columns.iter().filter(move |column| column.is_named(name)))
    }

    /// The columns that this SQL names.
    pub(super) fn read_by(&self, sql: &str) -> Vec<&Column> {
        let words = words(sql);
        self.columns.iter().filter(|column| words.contains(&column.name)).collect()
    }

    pub(super) fn is_binary(&self, sql: &str) -> bool {
        self.columns.iter().any(|column| column.kind == "bytea" && column.sql() == sql)
    }

    pub(super) async fn dropped(&self, pool: &PgPool) -> Result<Option<Dropped>, AdoptError> {
        let query = sqlx::query_file_as!(Dropped, "src/schema/adopt/sql/adopt_dropped.sql", self.name);
        query.fetch_optional(pool).await.map_err(failed("search for an earlier adoption"))
    }

    pub(super) fn check_row_security(&self) -> Result<(), AdoptError> {
        if !self.hides_rows {
            return Ok(());
        }
        let remedy = format!(
            "row level security hides rows of {0} from this role: connect as a role with BYPASSRLS, or as the \
             owner after ALTER TABLE {0} NO FORCE ROW LEVEL SECURITY",
            self.name
        );
        Err(rejected("read the table", remedy))
    }

    pub(super) async fn adoptable(pool: &PgPool, name: &str) -> Result<Self, AdoptError> {
        let table = Self::find(pool, name).await?;
        if table.has_children { Err(AdoptError::Inherited(table.name)) } else { Ok(table) }
    }

    /// The table that a name means: exactly as it is written or, if there is none, with other capitals.
    pub(super) async fn find(pool: &PgPool, name: &str) -> Result<Self, AdoptError> {
        let step = |source| AdoptError::Query { step: "search for the table", source };
        let mut found =
            sqlx::query_file!("src/schema/adopt/sql/adopt_tables.sql", name).fetch_all(pool).await.map_err(step)?;

        if found.iter().any(|table| !table.is_ours) {
            found.retain(|table| !table.is_ours);
        }
        for is_better in [|exact: bool, _: bool| exact, |_: bool, visible: bool| visible] {
            if found.iter().any(|table| is_better(table.is_exact, table.is_visible)) {
                found.retain(|table| is_better(table.is_exact, table.is_visible));
            }
        }

        if found.len() > 1 {
            let names = found.iter().map(|table| format!("{}.{}", table.schema, table.name)).collect::<Vec<_>>();
            return Err(AdoptError::ManyTables(names.join(" or ")));
        }

        let Some(table) = found.pop() else { return Err(AdoptError::NoTable(name.to_owned())) };
        let full = format!("{}.{}", table.schema, table.name);

        if table.is_ours {
            return Err(AdoptError::Ours(full));
        }
        if !["r", "p"].contains(&table.kind.as_str()) {
            return Err(AdoptError::NotATable(full));
        }
        if let Some(parent) = table.parent {
            return Err(AdoptError::Partition { table: full, parent });
        }

        let columns =
            sqlx::query_file_as!(Column, "src/schema/adopt/sql/adopt_columns.sql", table.oid).fetch_all(pool).await;
        Ok(Self {
            oid: table.oid,
            sql: format!("{}.{}", quoted(&table.schema), quoted(&table.name)),
            name: full,
            is_partitioned: table.kind == "p",
            columns: columns.map_err(step)?,
            has_trigger: table.has_trigger,
            is_child: table.is_child,
            hides_rows: table.hides_rows,
            has_children: table.has_children,
        })
    }

    /// The name of the function that its trigger calls. Names end after 63 bytes.
    pub(super) fn function(&self) -> String {
        let name = format!("outbox_adopt {}", self.name);
        if name.len() <= 63 { name } else { format!("outbox_adopt {}", self.oid) }
    }
}
