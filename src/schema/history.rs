//! The migration history in `outbox_migrations`, and how it is restored when only the catalog is
//! left: after a schema-only dump or a test cleaner.

use std::fmt::Write as _;

use sqlx::migrate::{Migrate as _, MigrateError, Migration, Migrator};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Row as _, SqlSafeStr as _};

use super::defaults;

/// PL/pgSQL that creates the table if it is missing.
pub(super) const CREATE: &str = include_str!("history/create.sql");

/// Older programs apply the migrations up to this one, and would leave a stamp outdated.
const LAST_UNSTAMPED: i64 = 18;

/// Consumers identify messages by the source, so a lost one is taken from the audit log if possible.
pub(crate) const RESTORE_SOURCE: &str = "INSERT INTO outbox_identity (source) VALUES (coalesce(
            (SELECT after ->> 'source' FROM outbox_audit
             WHERE kind = 'outbox' AND action = 'source' ORDER BY id DESC LIMIT 1),
            outbox_location())) ON CONFLICT DO NOTHING";

/// The migration that stores the source which older programs compute.
pub(super) const STORES_SOURCE: i64 = 18;

/// In an older schema, the audit entry of a drawn source would make every test cleaner fail.
pub(super) const KEEPS_SOURCE: i64 = 43;

/// Follows migration [`STORES_SOURCE`], but only in a new installation, for which no program has computed one.
pub(super) const DRAW_SOURCE: &str = include_str!("history/draw_source.sql");

/// The migration that can refuse an upgrade, and the quotes of the blocks that do so.
const HAS_PRECONDITIONS: i64 = 53;
const PRECONDITIONS: [&str; 2] = ["$has_not_moved$", "$producers_fit$"];

/// The first released schema, which has all that those blocks read.
const FIRST_RELEASED: i64 = 11;

/// The migration files.
pub(super) fn files() -> Migrator {
    sqlx::migrate!()
}

/// Applies each file together with its [`stamp`]. The checksums remain those of the files.
pub(super) fn migrator(is_new: bool) -> Migrator {
    let mut migrator = files();
    // The application may run sqlx migrations of its own under the default table name.
    migrator.dangerous_set_table_name(defaults::OUTBOX);
    for migration in migrator.migrations.to_mut() {
        let draw = if is_new && migration.version == STORES_SOURCE { DRAW_SOURCE } else { "" };
        let sql = defaults::suspended(defaults::OUTBOX, &(stamp(migration) + migration.sql.as_str() + draw));
        migration.sql = AssertSqlSafe(sql).into_sql_str();
    }
    migrator
}

/// Each migration commits by itself. So where others precede [`HAS_PRECONDITIONS`], its checks run ahead of
/// them, and a refused upgrade leaves the schema that the running release has.
pub(super) async fn check_preconditions(pool: &PgPool, installed: i64) -> Result<(), MigrateError> {
    if !(FIRST_RELEASED..HAS_PRECONDITIONS - 1).contains(&installed) {
        return Ok(());
    }

    let files = files();
    let migration = files.iter().find(|file| file.version == HAS_PRECONDITIONS).expect("no migration is ever deleted");
    for quote in PRECONDITIONS {
        let block = migration.sql.as_str().split(quote).nth(1).expect("no migration is ever edited");
        let checked = pool.execute(AssertSqlSafe(format!("DO {quote}{block}{quote}"))).await;
        checked.map_err(|error| MigrateError::ExecuteMigration(error, HAS_PRECONDITIONS))?;
    }
    Ok(())
}

/// Whether exactly these files are applied, so that the migrator would neither change nor reject anything.
/// A login that may not read the checksums could not migrate either, so for it the version decides.
pub(super) async fn is_complete(pool: &PgPool) -> Result<bool, MigrateError> {
    if !sqlx::query_file_scalar!("src/schema/sql/may_read_history.sql").fetch_one(pool).await? {
        return Ok(true);
    }
    let mut connection = pool.acquire().await?;
    let applied = connection.list_applied_migrations(defaults::OUTBOX).await?;
    let applied = applied.iter().map(|migration| (migration.version, &migration.checksum));
    let is_equal = applied.eq(files().iter().map(|file| (file.version, &file.checksum)));
    Ok(is_equal && connection.dirty_version(defaults::OUTBOX).await?.is_none())
}

/// Records the version as a column default, which a dump keeps even without rows and comments.
pub(super) fn stamp(migration: &Migration) -> String {
    match migration.version {
        ..=LAST_UNSTAMPED => String::new(),
        version => format!("ALTER TABLE outbox_migrations ALTER version SET DEFAULT {version};"),
    }
}

/// The version, description and hexadecimal checksum, as SQL literals.
pub(super) fn entry(migration: &Migration) -> String {
    let mut entry = format!("{}, '{}', '", migration.version, migration.description.replace('\'', "''"));
    for byte in &*migration.checksum {
        write!(entry, "{byte:02x}").expect("writing to a String succeeds");
    }
    entry + "'"
}

/// PL/pgSQL that takes the migration lock, and restores an empty history of an existing outbox.
pub(super) fn lock_and_restore() -> String {
    let files = files();
    format!(
        include_str!("history/restore.sql"),
        known = files.iter().map(|file| file.version).max().unwrap_or(0),
        history = files.iter().map(|file| format!("({})", entry(file))).collect::<Vec<_>>().join(",\n        "),
        restore_source = RESTORE_SOURCE,
        draw_source = DRAW_SOURCE,
        keeps_source = KEEPS_SOURCE,
    )
}

/// Creates the table before sqlx does, which would apply default privileges.
pub(super) async fn create(pool: &PgPool) -> Result<(), sqlx::Error> {
    defaults::install(
        pool,
        defaults::OUTBOX,
        &format!("DO $$ BEGIN\n{}END $$;", lock_and_restore()),
        &format!("DO $$ BEGIN\n{CREATE}END $$;"),
    )
    .await
}

/// Returns the schema version if the history had to be restored.
pub(super) async fn restore(pool: &PgPool) -> Result<Option<i64>, sqlx::Error> {
    let sql = format!(
        "DO $$ BEGIN\n{}END $$; SELECT nullif(current_setting('outbox.restored', true), '')::bigint",
        lock_and_restore()
    );
    let restored: Option<i64> = pool.fetch_one(AssertSqlSafe(sql)).await?.try_get(0)?;
    if let Some(version) = restored {
        let hint = "if this outbox has consumers, check `outbox source`: a lost source is reset to the \
                    last audited one, and a schema without data gets a new one";
        tracing::warn!(version, hint, "restored the empty migration history from the catalog");
    }
    Ok(restored)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stamp commits with its migration, and a printed script is one statement.
    #[test]
    fn every_migration_is_transactional() {
        assert!(files().iter().all(|file| !file.no_tx));
    }
}
