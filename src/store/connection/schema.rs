//! Selects the schema, so that an outbox stays reachable with the settings that created it.

use crate::store::{Store, StoreError, failed};

/// The settings that select a schema, apart from the URL.
#[derive(Clone, Debug, Default)]
pub(super) struct SchemaChoice {
    /// Takes precedence over the URL.
    pub(super) explicit: Option<String>,
    /// Takes precedence over everything, if it contains an installation.
    pub(super) preferred: Option<String>,
    /// Use the URL's schema even if the only outbox is elsewhere.
    pub(super) is_strict: bool,
}

impl SchemaChoice {
    /// `None` leaves `search_path` unchanged. Queries `catalog` only if there are two candidates.
    pub(super) async fn select(&self, in_url: Option<String>, catalog: &Store) -> Result<Option<String>, StoreError> {
        let may_ignore_url = in_url.is_some() && self.explicit.is_none() && !self.is_strict;
        let named = self.explicit.clone().or(in_url);
        if !may_ignore_url && self.preferred.is_none() {
            return Ok(named);
        }
        let found = sqlx::query_file!("src/store/connection/sql/installations.sql")
            .fetch_all(catalog.executor())
            .await
            .map_err(failed("search for the outbox"))?;
        let is_installed = |schema: Option<&String>| found.iter().any(|found| Some(&found.schema) == schema);
        if is_installed(self.preferred.as_ref()) {
            return Ok(self.preferred.clone());
        }
        // Version 0.1.0 ignored `?schema=`, and created its outbox in the role's search_path.
        let outboxes: Vec<_> = found.iter().filter(|found| found.is_outbox).collect();
        match outboxes[..] {
            [only] if may_ignore_url && only.is_in_search_path && !is_installed(named.as_ref()) => {
                let schema = only.schema.as_str();
                tracing::warn!(schema, "the schema in the database URL has no outbox; using the only one");
                Ok(Some(schema.to_owned()))
            }
            _ => Ok(named),
        }
    }
}
