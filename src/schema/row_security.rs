//! Row level security without a policy, which a hosted server may have enabled for every new table.

use crate::store::{Store, StoreError, failed};

/// The problem and its remedy, if it hides rows from a role that has privileges. Read-only.
pub(crate) async fn warning(store: &Store) -> Result<Option<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/schema/sql/row_security.sql");
    let tables = query.fetch_all(store.executor()).await.map_err(failed("search for row level security"))?;
    let statements: Vec<_> =
        tables.iter().map(|name| format!("ALTER TABLE {name} DISABLE ROW LEVEL SECURITY;")).collect();
    Ok((!tables.is_empty()).then(|| {
        format!(
            "row level security hides all rows from every role but the owner. Check that no other role has more \
             privileges than it should, and then run: {}",
            statements.join(" ")
        )
    }))
}
