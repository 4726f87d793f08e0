//! The adoptions that exist in the catalog, and whether they still work.

use serde::{Deserialize, Serialize};
use sqlx::PgExecutor;

use super::mapping::{Encoding, Mapping};
use super::text::words;
use crate::model::shell::shell_word;
use crate::store::quoted;

/// Precedes the [`Record`] in a trigger function. There it survives TRUNCATE, dumps and the table.
pub(super) const RECORD: &str = "-- adoption: ";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) table: String,
    pub(super) mapping: Mapping,
    /// The columns that the trigger reads.
    pub(super) columns: Vec<String>,
    pub(super) triggers: i64,
    pub(super) rejects: bool,
    /// The `--missed` of the run that installed it.
    pub(super) missed: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Installed {
    /// With its schema.
    pub(crate) table: String,
    /// Why it is broken, and the remedy.
    pub(crate) fault: Option<String>,
    pub(super) oid: Option<i64>,
    /// The outbox's schema and the function in it, as SQL.
    pub(super) schema: String,
    function: String,
    pub(super) record: Record,
    /// Made before schema 20.
    pub(super) is_legacy: bool,
    /// A condition for unmarked rows that are all in the outbox; `None` if rows may have been missed.
    pub(super) forwarded: Option<String>,
}

impl Installed {
    pub(crate) async fn all(executor: impl PgExecutor<'_>) -> Result<Vec<Self>, sqlx::Error> {
        let rows = sqlx::query_file!("src/schema/adopt/sql/adopt_installed.sql").fetch_all(executor).await?;
        let read = rows.into_iter().map(|row| {
            let arguments = row.arguments.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
            let mut arguments = arguments.iter().flat_map(|text| text.split('\0'));
            let (waits, mark) = (arguments.next(), arguments.next());
            let line = row.source.trim_start().strip_prefix(RECORD).and_then(|rest| rest.lines().next());
            let record = line.and_then(|line| serde_json::from_str(line).ok());
            let is_legacy = record.is_none();
            let record = record.unwrap_or_else(|| legacy(&row.source, waits, mark));

            let table = row.table;
            let argument = shell_word(&table);
            let gone: Vec<_> = record.columns.iter().filter(|name| !row.columns.contains(name)).collect();
            let is_covered = row.triggers >= record.triggers;
            let fault = match row.weakest {
                None => Some(format!("{table} no longer exists: restore it, or run `outbox adopt {argument} --drop`")),
                Some(weakest) if !is_covered => Some(format!(
                    "rows written to {weakest} are not forwarded, because a trigger is missing or disabled: \
                     run `outbox adopt {argument}`"
                )),
                Some(_) => gone.first().map(|column| {
                    let effect =
                        if record.rejects { "INSERTs fail" } else { "new rows become gates and updates may be missed" };
                    format!("{table} has no column `{column}` any more, so {effect}: run `outbox adopt {argument}`")
                }),
            };
            let forwarded = waits.filter(|sql| is_covered && !gone.iter().any(|name| words(sql).contains(name)));
            let forwarded = forwarded.map(str::to_owned);
            Self {
                table,
                fault,
                oid: row.oid,
                schema: row.schema,
                function: row.function,
                record,
                is_legacy,
                forwarded,
            }
        });
        Ok(read.collect())
    }

    pub(super) async fn of(executor: impl PgExecutor<'_>, oid: i64) -> Result<Option<Self>, sqlx::Error> {
        Ok(Self::all(executor).await?.into_iter().find(|installed| installed.oid == Some(oid)))
    }

    /// Removes the function, and with it the triggers.
    pub(super) fn remove(&self) -> String {
        format!("DROP FUNCTION {}.{}() CASCADE", self.schema, self.function)
    }
}

/// Recovers the record from a function that was generated before schema 20.
fn legacy(source: &str, waits: Option<&str>, mark: Option<&str>) -> Record {
    let between = |start: &str, end: &str| Some(source.split_once(start)?.1.split_once(end)?.0.trim());
    let option = |sql: &str| match &words(sql)[..] {
        [_, name] if sql == format!("r.{}", quoted(name)) => name.clone(),
        _ => sql.to_owned(),
    };

    let payload = between(" AS event_type,", " AS payload,").and_then(|sql| {
        let mut forms =
            [Encoding::Json, Encoding::Base64, Encoding::Text].into_iter().flat_map(|it| [(it, true), (it, false)]);
        forms.find_map(|(encoding, is_binary)| {
            let form = encoding.jsonb("\0", is_binary);
            let (start, end) = form.split_once('\0')?;
            let inner = sql.strip_prefix(start)?.strip_suffix(end)?;
            inner.starts_with(['r', '(']).then(|| (option(inner), encoding))
        })
    });
    let (payload, encoding) = payload.unzip();

    let only = between("FROM written AS r\n    WHERE ", "\n), refused AS");
    let end = only.map_or_else(|| ")".to_owned(), |only| format!(") AND ({only})"));

    let mapping = Mapping {
        aggregate_type: between("SELECT ", "::text AS aggregate_type,").map(option),
        aggregate_id: between(" AS aggregate_type,", "::text AS aggregate_id,").map(option),
        event_type: between(" AS aggregate_id,", "::text AS event_type,").map(option),
        payload,
        encoding,
        headers: between(" AS payload,", " AS headers,").map(|sql| format!("({sql})")),
        unsent: waits.map(|sql| sql.strip_prefix('(').and_then(|it| it.strip_suffix(&end)).unwrap_or(sql).to_owned()),
        mark: mark.map(str::to_owned),
        only: only.map(str::to_owned),
        ..Mapping::default()
    };

    let read = words(between("SELECT ", "FROM written AS r").unwrap_or_default());
    let columns = read.windows(2).filter(|pair| pair[0] == "r").map(|pair| pair[1].clone()).collect();
    Record { mapping, columns, triggers: 1, rejects: true, ..Record::default() }
}
