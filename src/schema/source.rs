//! The source: the identity of an outbox, and the prefix of every deduplication id.
//!
//! It is stored in `outbox_identity` with a hash of the cluster, the database and the table, which
//! reveals a logical copy, and [pauses](super::pause) it.
//!
//! In SQS and SNS, the source travels only in the deduplication id. An attribute would survive a
//! redrive, but a released inbox would include it in the digest, and gate a duplicate across an upgrade
//! as a `ConflictingId`. It would also take one of the ten attributes, of which producers may use
//! seven.

use std::time::Duration;

use sqlx::PgConnection;

use super::pause;
use crate::model::check::{Check, State};
use crate::store::{Store, StoreError, failed, has_sqlstate};

const CHECK: &str = "identity";

/// From this schema on, a database records whether it is a copy. An earlier one learns that at its upgrade.
const COPIES_SCHEMA: i64 = 67;

/// SQLSTATEs of a missing privilege or function, and of a read-only server.
const MAY_NOT_SETTLE: &[&str] = &["42501", "42883", "25006"];

/// What [`Store::set_source`] stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NewSource<'a> {
    /// The current source: this database replaces the one that it was restored or upgraded from.
    Keep,
    /// A random source: this database is a copy, and leaves its queues to the original.
    Random,
    /// This name. In a database that has moved, another name than the current one declares a copy.
    Named(&'a str),
}

/// The source was not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SourceError {
    /// The name cannot be part of a deduplication id.
    #[error("the source is not valid: use 1 to 107 ASCII letters, digits and punctuation, without spaces")]
    Invalid,
    /// Dispatchers would send one message under two deduplication ids (P9).
    #[error(
        "a dispatcher is running on this outbox: stop all of them first; after a kill or in a fresh copy, wait until \
         their leases have expired"
    )]
    InUse,
    /// This message would be sent again under another deduplication id (P9).
    #[error(
        "message {0} may have arrived under the present source, and would be applied again: resolve any gates, and run \
         `outbox run --drain --fail-if-left` first"
    )]
    Unconfirmed(i64),
    /// A statement failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

struct Identity {
    source: String,
    has_moved: bool,
}

/// The stored source. Read-only.
pub(crate) async fn source(store: &Store) -> Result<String, StoreError> {
    Ok(identity(store).await?.source)
}

/// The source for a process that is about to send or to apply messages. The copy of an unused database draws
/// a new one first, if this login may do that.
pub(crate) async fn own_source(store: &Store) -> Result<String, StoreError> {
    let found = identity(store).await?;
    if !found.has_moved {
        return Ok(found.source);
    }

    match pause::admit(store, None, &[]).await {
        Ok(()) => source(store).await,
        Err(error) if error.is_pause() => Ok(found.source),
        Err(StoreError::Query { source, .. }) if has_sqlstate(&source, MAY_NOT_SETTLE) => Ok(found.source),
        Err(error) => Err(error),
    }
}

/// Whether the source was set in another database, as after a logical restore.
#[cfg(feature = "cli")]
pub(crate) async fn has_moved(store: &Store) -> Result<bool, StoreError> {
    Ok(identity(store).await?.has_moved)
}

/// Stores a source, audits the change, and returns the source. An operator can keep it, and only the owner
/// of the tables can change it. It also works before an upgrade, for the owner.
///
/// # Errors
/// The name is invalid, it would change while a dispatcher is running, or a statement failed.
pub(crate) async fn set_source(
    store: &Store,
    new: NewSource<'_>,
    by: &str,
    reason: &str,
) -> Result<String, SourceError> {
    let failed = failed("store the source");
    let installed = super::installed(store.executor()).await.map_err(&failed)?;
    let is_upgraded = installed.is_some_and(|schema| schema.version >= COPIES_SCHEMA);

    let Identity { source: previous, has_moved } = identity(store).await?;
    let (source, is_copy) = match new {
        NewSource::Keep if is_upgraded => return Ok(confirm_original(store, None, by, reason).await?),
        NewSource::Keep => (previous.clone(), false),
        NewSource::Random => (random_source(), true),
        NewSource::Named(name) => (name.to_owned(), has_moved && name != previous),
    };

    // A copy's messages are its original's to send.
    if is_upgraded && !is_copy {
        let unconfirmed = sqlx::query_file_scalar!("src/schema/sql/source_unconfirmed.sql", source);
        if let Some(id) = unconfirmed.fetch_optional(store.executor()).await.map_err(&failed)? {
            return Err(SourceError::Unconfirmed(id));
        }
    }

    let mut tx = store.begin().await.map_err(&failed)?;
    SourceChange { source: &source, previous: &previous, is_copy, by, reason }.write(store, &mut tx).await?;

    // Otherwise the upgrade does this, from the audit entry.
    if is_upgraded {
        let inherit = sqlx::query_file!("src/schema/sql/source_inherit.sql", is_copy.then_some(&previous));
        inherit.execute(store.within(&mut tx)).await.map_err(&failed)?;
    }
    tx.commit().await.map_err(failed)?;
    Ok(source)
}

fn random_source() -> String {
    format!("{:012x}", rand::random::<u64>() >> 16)
}

/// A new source, and its entry in the audit log.
struct SourceChange<'a> {
    source: &'a str,
    previous: &'a str,
    is_copy: bool,
    by: &'a str,
    reason: &'a str,
}

impl SourceChange<'_> {
    async fn write(self, store: &Store, tx: &mut PgConnection) -> Result<(), SourceError> {
        let Self { source, previous, is_copy, by, reason } = self;
        let set = sqlx::query_file!("src/schema/sql/source_set.sql", source, by, reason, previous, is_copy);
        match set.execute(store.within(tx)).await {
            Ok(stored) if stored.rows_affected() == 1 => Ok(()),
            Ok(_) => Err(SourceError::InUse),
            Err(sqlx::Error::Database(error)) if error.constraint() == Some("outbox_identity_source_valid") => {
                Err(SourceError::Invalid)
            }
            Err(error) => Err(failed("store the source")(error).into()),
        }
    }
}

/// Fails as a change to [`NewSource::Random`] would, by trying that and rolling it back.
#[cfg(feature = "cli")]
pub(crate) async fn ensure_renewable(store: &Store) -> Result<(), SourceError> {
    let failed = failed("store the source");
    let (previous, source) = (source(store).await?, random_source());

    let mut tx = store.begin().await.map_err(&failed)?;
    let change = SourceChange { source: &source, previous: &previous, is_copy: true, by: "trial", reason: "trial" };
    change.write(store, &mut tx).await?;
    Ok(tx.rollback().await.map_err(failed)?)
}

/// The messages that are pending, processing or dead.
#[cfg(feature = "cli")]
#[derive(Debug, serde::Serialize)]
pub(crate) struct Unfinished {
    pub(crate) messages: u64,
    pub(crate) first_ids: Vec<i64>,
}

/// It also works before an upgrade.
#[cfg(feature = "cli")]
pub(crate) async fn unfinished(store: &Store) -> Result<Unfinished, StoreError> {
    const MAX_IDS: i64 = 20;

    let query = sqlx::query_file!("src/schema/sql/source_unfinished.sql", MAX_IDS);
    let row = query.fetch_one(store.executor()).await.map_err(failed("list unfinished messages"))?;
    Ok(Unfinished { messages: row.messages.unsigned_abs(), first_ids: row.first_ids })
}

/// Ends the pause of a database that has moved, and returns its source. With `move_within`, the next
/// database that it becomes in that time does not pause.
pub(crate) async fn confirm_original(
    store: &Store,
    move_within: Option<Duration>,
    by: &str,
    reason: &str,
) -> Result<String, StoreError> {
    let seconds = move_within.map(|duration| duration.as_secs_f64());
    let query = sqlx::query_file_scalar!("src/schema/sql/source_confirm.sql", by, reason, seconds);
    query.fetch_one(store.executor()).await.map_err(failed("confirm the original"))
}

/// Lets a declared copy use the queues of its original. Requires the owner of the tables.
#[cfg(feature = "cli")]
pub(crate) async fn share_queues(store: &Store, by: &str, reason: &str) -> Result<(), StoreError> {
    let source = source(store).await?;
    let query = sqlx::query_file!("src/schema/sql/source_share.sql", by, reason, source);
    query.execute(store.executor()).await.map(drop).map_err(failed("share the queues"))
}

/// Warns if a dispatcher is `configured` with another source than the stored one. Read-only.
pub(crate) async fn check_identity(store: &Store, configured: Option<&str>) -> Check {
    match (source(store).await, configured) {
        (Err(error), _) => Check::new(CHECK, State::Unknown, error.to_string()),
        (Ok(source), Some(configured)) if configured != source => {
            let finding = format!(
                "--source {configured} overrides the stored source {source}, so consumers would take a dispatcher \
                 without that option for another outbox: store the name with `outbox source --set NAME --reason TEXT`"
            );
            Check::new(CHECK, State::Warning, finding)
        }
        (Ok(_), _) => Check::ok(CHECK, "dispatchers use the stored source"),
    }
}

async fn identity(store: &Store) -> Result<Identity, StoreError> {
    let failed = failed("read the source name");
    let row = sqlx::query_file!("src/schema/sql/source.sql").fetch_one(store.executor()).await.map_err(&failed)?;
    // A query of its own, since a consumer's older schema lacks the function.
    let source = if row.is_in_audit_log {
        sqlx::query_file_scalar!("src/schema/sql/source_audited.sql")
            .fetch_one(store.executor())
            .await
            .map_err(&failed)?
    } else {
        row.source
    };
    Ok(Identity { source, has_moved: row.has_moved })
}

impl Store {
    /// The name of this outbox, 12 characters by default.
    ///
    /// SQS and consumers use it to tell the messages of two outboxes apart. It is stored in the
    /// database, so it survives failovers, restores and `pg_upgrade`. The copy of a database that was
    /// never used draws a new one here. Any other copy pauses until an operator runs `outbox source`.
    ///
    /// # Errors
    /// The statement failed.
    pub async fn source(&self) -> Result<String, StoreError> {
        own_source(self).await
    }
}
