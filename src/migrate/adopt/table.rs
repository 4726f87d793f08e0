//! The table that a team has: found by its name, with its columns.

use sqlx::PgPool;

use super::AdoptError;
use crate::migrate::quoted;

/// What the catalog says of a table.
#[derive(Clone, Debug)]
pub(super) struct Table {
    oid: i64,
    /// With its schema, as SQL.
    pub(super) sql: String,
    /// With its schema, for people and for the name of our function.
    pub(super) name: String,
    pub(super) is_partitioned: bool,
    /// Its partitions, as SQL.
    pub(super) parts: Vec<String>,
    pub(super) columns: Vec<Column>,
    /// If it is adopted already.
    pub(super) adopted: Option<Adopted>,
}

/// What an adoption left at its trigger.
#[derive(Clone, Debug)]
pub(super) struct Adopted {
    /// The function, as SQL names it.
    pub(super) function: String,
    /// What the trigger was created with.
    pub(super) arguments: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// Without length, and of a domain the type below it.
    pub(super) kind: String,
    /// A sequence gives it its value.
    pub(super) is_counted: bool,
    /// The first of the primary key.
    pub(super) is_key: bool,
}

impl Column {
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

    /// The table that a name means: exactly as it is written or, if there is none, with other capitals.
    pub(super) async fn find(pool: &PgPool, name: &str) -> Result<Self, AdoptError> {
        let step = |source| AdoptError::Query { step: "search for the table", source };
        let mut found =
            sqlx::query_file!("src/migrate/sql/adopt_tables.sql", name).fetch_all(pool).await.map_err(step)?;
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
        if table.has_children {
            return Err(AdoptError::Inherited(full));
        }
        if let Some(parent) = table.parent {
            return Err(AdoptError::Partition { table: full, parent });
        }
        let columns =
            sqlx::query_file_as!(Column, "src/migrate/sql/adopt_columns.sql", table.oid).fetch_all(pool).await;
        let arguments = table.arguments.unwrap_or_default();
        let arguments = arguments.split(|byte| *byte == 0).map(|text| String::from_utf8_lossy(text).into_owned());
        let adopted = table.function.map(|function| Adopted { function, arguments: arguments.collect() });
        Ok(Self {
            oid: table.oid,
            sql: format!("{}.{}", quoted(&table.schema), quoted(&table.name)),
            name: full,
            is_partitioned: table.kind == "p",
            parts: table.parts,
            columns: columns.map_err(step)?,
            adopted,
        })
    }

    /// The name of the function that its trigger calls. Names end after 63 bytes.
    pub(super) fn function(&self) -> String {
        let name = format!("outbox_adopt {}", self.name);
        if name.len() <= 63 { name } else { format!("outbox_adopt {}", self.oid) }
    }
}
