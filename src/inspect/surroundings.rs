//! Surroundings: which outbox a connection leads to, and what else there is that could be meant.

use crate::model::shell::shell_word;
use crate::store::{Store, StoreError, failed};
use crate::telemetry::scope;

/// The schema that a connection uses, and its neighbours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Surroundings {
    /// The database.
    pub(crate) database: String,
    /// The schema of the outbox, or the one that would get it. `None`: none of those in the role's `search_path` exists.
    pub(crate) schema: Option<String>,
    /// Whether it has an outbox.
    pub(crate) has_outbox: bool,
    /// Other schemas that have one.
    pub(crate) others: Vec<String>,
    /// Other schemas that have an inbox.
    pub(crate) inboxes: Vec<String>,
    /// Whether it has a table or view named `outbox` that no migration of this program made.
    pub(crate) has_foreign_table: bool,
}

impl Surroundings {
    /// Database and schema, for people.
    #[must_use]
    pub(crate) fn place(&self) -> String {
        match &self.schema {
            Some(schema) => format!("database {}, schema {schema}", self.database),
            None => format!("database {}, without a schema in search_path", self.database),
        }
    }

    /// Where the outbox may be instead, in one sentence with the remedy; if there is none where the connection searches.
    #[must_use]
    pub(crate) fn missing(&self) -> Option<String> {
        let schema =
            self.schema.as_deref().map_or("any schema of search_path".to_owned(), |name| format!("schema {name}"));
        let nothing = format!("database {} has no outbox in {schema}", self.database);
        let remedy = match (&self.others[..], &self.inboxes[..]) {
            _ if self.has_outbox => return None,
            ([], []) => ": run `outbox migrate` first".to_owned(),
            // `outbox.toml` has named this schema, so no other can be meant.
            _ if scope::current().is_some() => ": run `outbox migrate` first".to_owned(),
            ([], inboxes) => {
                format!(": select an inbox ({}) with --schema, or run `outbox migrate` first", inboxes.join(", "))
            }
            ([other], []) => format!(", but schema {other} has one: use --schema={}", shell_word(other)),
            (others, []) => format!(", but schemas {} have one: select one with --schema", others.join(", ")),
            (others, inboxes) => {
                format!(": select an outbox ({}) or an inbox ({}) with --schema", others.join(", "), inboxes.join(", "))
            }
        };
        Some(nothing + &remedy)
    }
}

/// Checks which outbox this is.
pub(crate) async fn surroundings(store: &Store) -> Result<Surroundings, StoreError> {
    let found =
        sqlx::query_file_as!(Surroundings, "src/inspect/sql/surroundings.sql").fetch_one(store.executor()).await;
    let found = found.map_err(failed("search for the outbox"))?;
    let schema = found.schema.or_else(|| store.schema.as_deref().map(str::to_owned));
    Ok(Surroundings { schema, ..found })
}

/// Another outbox or inbox in the same database.
pub(crate) struct Neighbour {
    pub(crate) schema: String,
    /// Whether this role may use the schema.
    pub(crate) is_usable: bool,
}

pub(crate) async fn neighbours(store: &Store) -> Result<Vec<Neighbour>, StoreError> {
    let query = sqlx::query_file_as!(Neighbour, "src/inspect/sql/neighbours.sql");
    query.fetch_all(store.executor()).await.map_err(failed("search for other outboxes and inboxes"))
}

/// Equal for two connections that lead to the same table, whatever their URLs.
pub(crate) async fn location(store: &Store) -> Result<String, StoreError> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/location.sql");
    query.fetch_one(store.executor()).await.map_err(failed("identify the outbox"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_no_outbox_is_a_command_says_where_there_is_one() {
        let finding = |has_outbox, others: &[&str]| {
            let others = others.iter().map(|other| (*other).to_owned()).collect();
            let (database, schema) = ("shop".to_owned(), Some("public".to_owned()));
            Surroundings { database, schema, has_outbox, others, inboxes: Vec::new(), has_foreign_table: false }
                .missing()
        };
        assert_eq!(finding(true, &["app"]), None);
        insta::assert_snapshot!([finding(false, &[]), finding(false, &["app"]), finding(false, &["a", "b"])].map(Option::unwrap).join("\n"), @r#"
        database shop has no outbox in schema public: run `outbox migrate` first
        database shop has no outbox in schema public, but schema app has one: use --schema=app
        database shop has no outbox in schema public, but schemas a, b have one: select one with --schema
        "#);
    }

    #[test]
    fn a_mistyped_schema_is_told_of_the_inboxes() {
        let finding = |others: Vec<String>| {
            let (database, schema, inboxes) = ("shop".to_owned(), Some("inbx".to_owned()), vec!["inbox".to_owned()]);
            Surroundings { database, schema, has_outbox: false, others, inboxes, has_foreign_table: false }.missing()
        };
        insta::assert_snapshot!([finding(vec![]), finding(vec!["app".to_owned()])].map(Option::unwrap).join("\n"), @r"
        database shop has no outbox in schema inbx: select an inbox (inbox) with --schema, or run `outbox migrate` first
        database shop has no outbox in schema inbx: select an outbox (app) or an inbox (inbox) with --schema
        ");
    }
}
