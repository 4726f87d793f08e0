//! Keeps the databases of one server from sharing their roles by accident.
//!
//! Roles belong to the server, and the prefix that is derived from `outbox.toml` is the same in staging and
//! in production. The first database gets that prefix, so that an administrator can create its roles in
//! advance. The SQL function `outbox_role_prefix` gives each further one a suffix.

use sqlx::{AssertSqlSafe, Executor as _};

use super::roles::{RolePrefix, every_role};
use crate::model::check::{Check, SHARED_ROLES, State};
use crate::store::{Store, StoreError, failed};

/// A check names no more of the other databases.
const LISTED: usize = 5;

/// Where the prefix of an installation's roles comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrefixOrigin {
    /// The key or option `roles`. Databases with the same one share their roles on purpose.
    Given,
    Derived,
    /// Derived, and the installation is to give up roles that it shares.
    Separated,
}

/// The prefix of this installation's roles. Only the owner of the tables can choose one, so any other login
/// gets the stored one.
pub(crate) async fn choose(
    store: &Store,
    wanted: &RolePrefix,
    origin: PrefixOrigin,
    logins: &[String],
) -> Result<RolePrefix, StoreError> {
    let failed = failed("choose the prefix of the roles");
    let stored = sqlx::query_file!("src/schema/sql/role_prefix_stored.sql").fetch_one(store.executor()).await;
    let stored = stored.map_err(&failed)?;

    let is_derived = origin != PrefixOrigin::Given;
    let chosen = if stored.may_choose {
        let separates = origin == PrefixOrigin::Separated;
        let query =
            sqlx::query_file_scalar!("src/schema/sql/role_prefix.sql", wanted.as_str(), is_derived, logins, separates);
        Some(query.fetch_one(store.executor()).await.map_err(failed)?)
    } else {
        stored.prefix.filter(|_| is_derived)
    };
    Ok(chosen.and_then(|prefix| prefix.parse().ok()).unwrap_or_else(|| wanted.clone()))
}

/// Roles that another database uses too, although nobody asked for that.
struct SharedRoles {
    prefix: String,
    other_databases: Vec<String>,
}

async fn shared(store: &Store) -> Result<Vec<SharedRoles>, StoreError> {
    let query = sqlx::query_file_as!(SharedRoles, "src/schema/sql/roles_shared.sql");
    query.fetch_all(store.executor()).await.map_err(failed("search for shared roles"))
}

/// A failed query is left to the other checks. A start only logs the finding, since staying down would not help.
pub(crate) async fn check(store: &Store) -> Vec<Check> {
    let finding = |SharedRoles { prefix, other_databases }| {
        let others: Vec<_> = other_databases.into_iter().take(LISTED).collect();
        let finding = format!(
            "the roles {prefix}_* also have privileges in {}, so the logins of each database can read and delete the \
             messages of the others. In each but production's, run `outbox migrate --separate-roles`, and the \
             statement that it prints. If that is intended, migrate with `roles = \"{prefix}\"`",
            others.join(", ")
        );
        Check::new(SHARED_ROLES, State::Warning, finding)
    };
    let shared = shared(store).await.unwrap_or_default().into_iter().map(finding);
    shared.chain(check_separation(store).await).collect()
}

/// Finds a service's login that has kept the shared roles after `migrate --separate-roles`.
async fn check_separation(store: &Store) -> Option<Check> {
    let statement =
        sqlx::query_file_scalar!("src/schema/sql/roles_kept.sql").fetch_one(store.executor()).await.ok()??;
    let finding = format!(
        "the service's login can still read and delete the messages of another database. If it serves that one too, \
         give each database a login of its own. Then run: {statement}"
    );
    Some(Check::new(SHARED_ROLES, State::Warning, finding))
}

/// Revokes all privileges of shared roles on this installation. Returns the statement that takes those roles from
/// these logins. It is left to an administrator, because a login may serve the other database too.
pub(crate) async fn separate(store: &Store, logins: &[String]) -> Result<Option<String>, StoreError> {
    let failed = failed("separate the roles");
    let shared: Vec<_> = shared(store).await?.into_iter().map(|shared| shared.prefix).collect();
    let query = sqlx::query_file_scalar!("src/schema/sql/roles_give_up.sql", &shared);
    let given_up = query.fetch_one(store.executor()).await.map_err(&failed)?;

    let prefixes = given_up.into_iter().filter_map(|prefix| prefix.parse().ok());
    let roles: Vec<_> = prefixes.flat_map(|prefix: RolePrefix| every_role().map(move |role| prefix.of(role))).collect();

    let query = sqlx::query_file!("src/schema/sql/roles_separate.sql", &roles, logins);
    let statements = query.fetch_one(store.executor()).await.map_err(&failed)?;
    if let Some(revoke) = statements.privileges {
        store.pool().execute(AssertSqlSafe(revoke)).await.map_err(failed)?;
    }
    Ok(statements.memberships)
}
