//! Installs an outbox, an inbox or a consumer in the schema of a store.

use sqlx::PgPool;

use super::roles::{self, RolePrefix, RolesError};
use super::{MigrateError, Migrated, SchemaError, defaults, seal};
use crate::schema;
use crate::store::Store;
use crate::store::pool::needs_session;
use crate::without_inbox::SCHEMA;

/// The consumer's table that has the seal.
const SETTINGS: &str = "outbox_consumer_settings";

/// Creates a consumer's tables and functions. Idempotent, and does not require an outbox.
///
/// # Errors
/// The role may not create them or does not own the existing ones, or the database is unavailable.
async fn create_consumer(pool: &PgPool) -> Result<(), sqlx::Error> {
    defaults::install(pool, defaults::CONSUMER, "", SCHEMA).await
}

/// Applies pending migrations; see `run`. Creates the configured schema if it is
/// missing.
///
/// # Errors
/// As `run`, or a migration is pending and the connection goes through a pooler in
/// transaction mode.
pub(crate) async fn migrate(store: &Store) -> Result<Migrated, MigrateError> {
    if store.shares_backends().await? {
        return match schema::installed(store.executor()).await? {
            Some(schema) if check_schema(store).await.is_ok() => {
                Ok(Migrated { from: schema.version, to: schema.version })
            }
            _ => Err(MigrateError::Failed(needs_session().into())),
        };
    }
    if let Some(schema) = &store.schema {
        schema::create_schema(&store.pool, schema).await?;
    }
    schema::run(&store.pool).await
}

/// Installs only a consumer's tables and functions; see `create_consumer`. Creates
/// the configured schema if it is missing.
///
/// # Errors
/// As `create_consumer`.
pub(crate) async fn migrate_consumer(store: &Store) -> Result<(), sqlx::Error> {
    if let Some(schema) = &store.schema {
        schema::create_schema(&store.pool, schema).await?;
    }
    // A pooler keeps no prepared statement.
    if store.is_pooled() {
        return create_consumer(&store.pool).await;
    }
    // A test cleaner deletes the row of settings, which no seal covers.
    let has_settings = sqlx::query_file_scalar!("src/schema/sql/has_consumer_settings.sql");
    let is_intact =
        seal::is_intact(&store.pool, SETTINGS, SCHEMA).await? && has_settings.fetch_one(&store.pool).await?;
    if is_intact && !has_legacy_form(store).await? {
        return Ok(());
    }
    create_consumer(&store.pool).await?;
    seal::renew(&mut *store.acquire().await?, SETTINGS, SCHEMA).await
}

/// Whether `outbox_consume` of an earlier release is installed. A migration drops it once its marks are assigned.
pub(crate) async fn has_legacy_form(store: &Store) -> Result<bool, sqlx::Error> {
    sqlx::query_file_scalar!("src/schema/sql/has_legacy_form.sql").fetch_one(store.executor()).await
}

/// Creates the roles and grants their privileges; see `grant_roles`.
///
/// # Errors
/// As `grant_roles`.
pub(crate) async fn install_roles(store: &Store, prefix: &RolePrefix) -> Result<Vec<String>, RolesError> {
    roles::grant_roles(&store.pool, prefix).await
}

/// Checks that the schema version is compatible; see `check`.
///
/// # Errors
/// As `check`.
pub(crate) async fn check_schema(store: &Store) -> Result<(), SchemaError> {
    schema::check(store.executor()).await
}

/// Identifies this installation, until it is dropped. `None` if there is none.
#[cfg(feature = "console")]
pub(crate) async fn installation(store: &Store) -> Result<Option<i64>, crate::store::StoreError> {
    let query = sqlx::query_file_scalar!("src/schema/sql/installation.sql");
    query.fetch_one(store.executor()).await.map_err(crate::store::failed("search for the outbox"))
}

/// Like `migrate`, but installs an inbox. Give it a schema of its own with
/// [`Login::in_schema`](super::Login::in_schema).
///
/// # Errors
/// As `migrate`, or the schema has an outbox that is in use.
pub(crate) async fn migrate_inbox(store: &Store) -> Result<Migrated, MigrateError> {
    if schema::inbox::is_marked(store.executor()).await? {
        return migrate(store).await;
    }
    if store.shares_backends().await? {
        return Err(MigrateError::Failed(needs_session().into()));
    }
    if let Some(schema) = &store.schema {
        schema::create_schema(&store.pool, schema).await?;
    }
    schema::inbox::install(&store.pool).await
}

/// Sets whether a message of this inbox is done only once its handler has committed
/// `outbox_apply`. The setting is stored, and running dispatchers obey it immediately.
///
/// # Errors
/// This is not a migrated inbox, the role does not own it, or the database failed.
pub(crate) async fn require_apply(store: &Store, is_required: bool) -> Result<(), MigrateError> {
    if sqlx::query_file_scalar!("src/schema/sql/has_requirement.sql").fetch_optional(store.executor()).await?
        == Some(is_required)
    {
        return Ok(());
    }
    change_requirement(store, schema::inbox::requirement(is_required)).await
}

/// The same for some aggregate types of an outbox. Its other types keep their setting.
pub(crate) async fn require_apply_for(
    store: &Store,
    aggregate_types: &[String],
    is_required: bool,
) -> Result<(), MigrateError> {
    let required = schema::inbox::required_types(store.executor()).await?;
    if aggregate_types.iter().all(|name| required.contains(name) == is_required) {
        return Ok(());
    }
    change_requirement(store, &schema::inbox::requirement_for(aggregate_types, is_required)).await
}

pub(crate) async fn waits_for_predecessors(store: &Store) -> Result<bool, sqlx::Error> {
    sqlx::query_file_scalar!("src/schema/sql/is_waiting.sql").fetch_one(store.executor()).await
}

/// Sets whether this inbox waits for a predecessor that it lacks (P10). Turning that off ends the open waits.
#[cfg(feature = "config-file")]
pub(crate) async fn wait_for_predecessors(store: &Store, is_waiting: bool) -> Result<(), MigrateError> {
    if waits_for_predecessors(store).await? == is_waiting {
        return Ok(());
    }
    change_requirement(store, &schema::inbox::waiting(is_waiting)).await
}

async fn change_requirement(store: &Store, steps: &str) -> Result<(), MigrateError> {
    if store.shares_backends().await? {
        return Err(MigrateError::Failed(needs_session().into()));
    }
    schema::inbox::change_requirement(&store.pool, steps).await
}

impl Store {
    /// Applies pending migrations, also beside running dispatchers and other migrations. Creates the configured schema
    /// if it is missing.
    ///
    /// # Errors
    /// A migration has failed, the schema is too new for this program, or a migration is pending and the connection
    /// goes through a pooler in transaction mode.
    pub async fn migrate(&self) -> Result<Migrated, MigrateError> {
        migrate(self).await
    }

    /// Checks that the schema version is compatible.
    ///
    /// # Errors
    /// The schema is missing, needs a migration, is too new for this program, or cannot be read.
    pub async fn check_schema(&self) -> Result<(), SchemaError> {
        check_schema(self).await
    }

    /// Like [`migrate`](Self::migrate), but installs an inbox. Give it a schema of its own with
    /// [`Login::in_schema`](crate::store::Login::in_schema). A new inbox
    /// [requires `outbox_apply`](Self::require_apply).
    ///
    /// # Errors
    /// As [`migrate`](Self::migrate), or the schema has an outbox that is in use.
    pub async fn migrate_inbox(&self) -> Result<Migrated, MigrateError> {
        migrate_inbox(self).await
    }

    /// Sets whether a message of this inbox is done only once its handler has committed
    /// `outbox_apply`. The setting is stored, and running dispatchers obey it immediately.
    ///
    /// # Errors
    /// This is not a migrated inbox, the role does not own it, or the database failed.
    pub async fn require_apply(&self, is_required: bool) -> Result<(), MigrateError> {
        require_apply(self, is_required).await
    }
}
