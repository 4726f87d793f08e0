//! Adopts an existing outbox table. A trigger forwards each new row in the producer's transaction,
//! and the waiting rows are copied.
//!
//! One statement copies a row and marks it as sent, so an interrupted run can simply be repeated.
//! Rows get their ids in the table's order. The last ones are copied in the transaction that installs
//! the trigger, while writers are locked out.

use serde::Serialize;
use sqlx::PgPool;

use self::table::{Dropped, Table};
use crate::database_error::describe;
use crate::model::shell::shell_word;

mod change;
mod clock;
mod columns;
mod copy;
mod installed;
mod mapping;
mod names;
mod order;
mod plan;
mod proposal;
mod query;
mod removal;
mod rows;
mod script;
mod state;
mod table;
mod text;
mod trial;
mod trigger;

pub(crate) use installed::Installed;
pub use mapping::{Decisions, Encoding, Mapping};
pub use plan::Plan;
pub use removal::Removal;
pub use removal::{take_back, take_back_script};
pub use trial::{Refused, Unsorted};

/// Most rows that are copied while producers wait; it takes less than a second.
pub const STEP: u32 = 5_000;

/// What a dry run goes through.
pub const LAST_ROWS: u32 = 1_000;

/// How a payload that is text or bytes becomes JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PayloadAs {
    /// It is JSON.
    #[default]
    Json,
    /// As a JSON text.
    Text,
    /// As a JSON text in base64.
    Base64,
}

/// How the table says that a row is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mark {
    /// Columns get values, for example `sent_at = now()`.
    Set(String),
    /// The row is deleted.
    Delete,
    /// It does not say so.
    Nothing,
}

impl Mark {
    fn parse(text: &str) -> Self {
        match text {
            "delete" => Self::Delete,
            "nothing" => Self::Nothing,
            set => Self::Set(set.to_owned()),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Set(set) => set.clone(),
            Self::Delete => "delete".to_owned(),
            Self::Nothing => "nothing".to_owned(),
        }
    }
}

/// What is known of a table. Of each column, its name or an SQL expression in parentheses; what is left out is found by the usual names.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// The table's name, alone or behind that of its schema.
    pub table: String,
    /// The aggregate type.
    pub aggregate_type: Option<String>,
    /// What messages keep their order by.
    pub aggregate_id: Option<String>,
    /// The event type.
    pub event_type: Option<String>,
    /// The body.
    pub payload: Option<String>,
    /// How it becomes JSON.
    pub payload_as: PayloadAs,
    /// Message attributes, as a JSON object.
    pub headers: Option<String>,
    /// Further ones: name and value.
    pub more_headers: Vec<(String, String)>,
    /// What rows are sorted by.
    pub order_by: Vec<String>,
    /// Condition of a row that waits.
    pub unsent: Option<String>,
    /// How a row is marked as sent.
    pub mark: Option<Mark>,
    /// Condition of a row that is a message.
    pub only: Option<String>,
    /// Where nothing sorts two rows of an aggregate, take them as PostgreSQL has stored them.
    pub takes_stored_order: bool,
}

/// What rows are sorted by.
#[derive(Clone, Debug)]
struct Key {
    sql: String,
    /// Its type, if it is a column.
    kind: String,
    /// As much of it as tells the order of writing.
    known: String,
}

/// Which column is what, and all SQL that follows from it.
#[derive(Clone, Debug)]
pub struct Adoption {
    table: Table,
    outbox: String,
    aggregate_type: String,
    aggregate_id: String,
    event_type: String,
    payload: String,
    /// The payload as text, before `jsonb` can reject it.
    body: String,
    headers: String,
    available_at: String,
    ordered: String,
    order: Vec<Key>,
    unsent: String,
    /// Whether `unsent` also applies to new rows.
    filters_new_rows: bool,
    /// `unsent` reads the clock, and passed the review only because every row was due.
    rechecks_clock: bool,
    mark: Mark,
    mapping: Mapping,
    decisions: Decisions,
    /// The adoption that this one replaces.
    previous: Option<Installed>,
    dropped: Option<Dropped>,
}

/// A table cannot be adopted, or was not. Everything is as before, but for waiting rows that were copied already.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// No table has this name.
    #[error("there is no table `{0}` in this database: write it as TABLE or SCHEMA.TABLE, without quotes")]
    NoTable(String),
    /// Several have.
    #[error("the table name is ambiguous: use {0}")]
    ManyTables(String),
    /// It is the outbox itself.
    #[error("{0} is this program's own outbox: specify the existing table to adopt")]
    Ours(String),
    /// A view or a foreign table.
    #[error("{0} is not a table, and a trigger on a view misses writes to the underlying table: adopt that table")]
    NotATable(String),
    /// Others inherit from it.
    #[error(
        "other tables inherit from {0}, and its trigger would not see what is written to them: adopt each of these"
    )]
    Inherited(String),
    /// Part of another table.
    #[error("{table} is a partition of {parent}: adopt {parent}, which includes all partitions")]
    Partition {
        /// The part.
        table: String,
        /// The whole.
        parent: String,
    },
    /// There is a trigger already.
    #[error("{0} is already adopted: to change the mapping, run `outbox adopt {table}` with the options that differ", table = shell_word(.0))]
    Adopted(String),
    /// There is no trigger.
    #[error("{0} is not adopted: there is nothing to undo")]
    NotAdopted(String),
    /// Named by a flag, and not there.
    #[error(
        "the table has no column `{asked}`: write one of {columns}, or an SQL expression in parentheses, as \"('order')\""
    )]
    NoColumn {
        /// What was asked for.
        asked: String,
        /// Those there are.
        columns: String,
    },
    /// Not to be seen from the names.
    #[error(
        "cannot infer the full column mapping of {table}: specify {flags} (`--unsent false` copies \
         no existing rows and adopts only new ones). Its columns are {columns}"
    )]
    Missing {
        /// The table.
        table: String,
        /// What to say.
        flags: String,
        /// The columns there are.
        columns: String,
    },
    /// Some waiting rows have no order.
    #[error(
        "cannot determine the order of some waiting messages (aggregates: {}, such as {}): let the \
         old sender drain them first, specify a sort column with --order-by, or accept their \
         physical order with --stored-order",
        .0.aggregates, .0.examples.join(", ")
    )]
    Unsorted(Unsorted),
    /// Some waiting rows would never be accepted.
    #[error("the outbox would reject waiting rows ({}): correct them or mark them as sent, then retry", reasons(.0))]
    Refused(Vec<Refused>),
    /// The mark and the condition do not fit.
    #[error("rows that were marked as sent by `{0}` still match `{1}`: correct --mark or --unsent")]
    StillWaiting(String, String),
    /// Somebody else writes to waiting rows.
    #[error("waiting rows changed during the copy: stop the old sender, then retry")]
    Changing,
    /// A step has found a reason not to go on.
    #[error("{step}: {remedy}")]
    Rejected {
        /// What it was for.
        step: &'static str,
        /// The reason, and what to do.
        remedy: String,
    },
    /// A statement failed.
    #[error("{step}: {}{}", describe(.source), hint(.source))]
    Query {
        /// What it was for.
        step: &'static str,
        /// The driver's error.
        source: sqlx::Error,
    },
}

fn failed(step: &'static str) -> impl Fn(sqlx::Error) -> AdoptError {
    move |source| AdoptError::Query { step, source }
}

const fn rejected(step: &'static str, remedy: String) -> AdoptError {
    AdoptError::Rejected { step, remedy }
}

fn hint(error: &sqlx::Error) -> &'static str {
    match error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() {
        Some("42P01" | "42883" | "42704") => {
            "; expressions see only the outbox's schema, so write your tables, types and functions as SCHEMA.NAME"
        }
        _ => "",
    }
}

/// In one sentence.
fn reasons(refused: &[Refused]) -> String {
    let one = |it: &Refused| match (&it.examples[..], it.rows) {
        ([first, ..], 2..) => format!("row {first} and {} more: {}", it.rows - 1, it.reason),
        (examples, _) => format!("row {}: {}", examples.concat(), it.reason),
    };
    refused.iter().take(3).map(one).collect::<Vec<_>>().join("; ")
}

/// Which column is what, for people. Everything is SQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Proposal {
    /// With its schema.
    pub table: String,
    /// The aggregate type.
    pub aggregate_type: String,
    /// What messages keep their order by.
    pub aggregate_id: String,
    /// The event type.
    pub event_type: String,
    /// The body.
    pub payload: String,
    /// Message attributes.
    pub headers: String,
    /// What rows are sorted by; empty: nothing sorts them.
    pub order_by: Vec<String>,
    /// Which rows wait.
    pub unsent: String,
    /// How they are marked as sent.
    pub mark: String,
}

/// What a dry run found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Trial {
    /// Rows that wait.
    pub waiting: i64,
    /// Of the last 1,000 rows, those that the outbox would refuse.
    pub refused: Vec<Refused>,
    /// Of the waiting rows, those without a known order.
    pub unsorted: Unsorted,
}

impl Adoption {
    /// Looks at the table, and decides which column is what. Changes nothing.
    ///
    /// Unlike `outbox adopt`, this does not test its guesses on the rows, and its trigger fails the
    /// INSERT of an invalid row.
    ///
    /// # Errors
    /// There is no such table, it is none that can be adopted, or its names do not show everything.
    pub async fn propose(pool: &PgPool, outbox: &str, wanted: &Wanted) -> Result<Self, AdoptError> {
        let table = Table::adoptable(pool, &wanted.table).await?;
        let has_timed_ids = copy::has_timed_ids(pool, &table).await.map_err(failed("read the latest ids"))?;
        let mut mapping = Mapping::of(wanted.clone());
        let missing = proposal::complete(&table, &mut mapping);
        let decisions =
            Decisions { stored_order: wanted.takes_stored_order, accept_refusals: true, ..Decisions::default() };
        let adoption = proposal::propose(table, outbox, mapping, decisions, has_timed_ids)?;
        adoption.check_row_security()?;
        missing.map_or(Ok(adoption), Err)
    }

    /// What was decided.
    #[must_use]
    pub fn proposal(&self) -> Proposal {
        let plain = |sql: &str| sql.replace("r.\"", "\"");
        Proposal {
            table: self.table.name.clone(),
            aggregate_type: plain(&self.aggregate_type),
            aggregate_id: plain(&self.aggregate_id),
            event_type: plain(&self.event_type),
            payload: plain(if self.is_raw() { &self.body } else { &self.payload }),
            headers: plain(&self.headers),
            order_by: self.order.iter().map(|key| plain(&key.sql)).collect(),
            unsent: self.waits(),
            mark: self.mark.text(),
        }
    }
}

/// The result of reviewing a mapping.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Findings {
    /// Each stops the adoption, which would lose, double or reorder a message, and names the option
    /// that settles it.
    pub questions: Vec<String>,
    /// These do not stop it.
    pub warnings: Vec<String>,
    /// Columns that the mapping does not read.
    pub unused_columns: Vec<String>,
    /// Rows that the mapping was tested on.
    pub examined: i64,
}

impl Findings {
    /// A question, or only a warning if the operator or the rows have settled it.
    pub(super) fn ask_unless(&mut self, is_settled: bool, text: String) {
        if is_settled { &mut self.warnings } else { &mut self.questions }.push(text);
    }
}
