//! Conditions that do no harm until a crash, a restore or a peak. They are reported only if they hold.

use std::time::Duration;

use humantime::format_duration;
use tokio::time::Instant;

use crate::message::MessageId;
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::model::warning::Warning;
use crate::store::Store;
use crate::store::error::{Unchecked, query_by};

const IDS: &str = "message ids";
const WAL: &str = "write-ahead log";
const CAUSES: &str = "causes";

/// Warns if ids are ahead of the clock, since a recovery relies on it to pass lost ids (P9).
/// `issued` is an id that the caller knows of, or 0. Read-only, with a 15 s timeout.
pub(crate) async fn check_ids(store: &Store, issued: MessageId) -> Option<Check> {
    check_ids_until(store, Instant::now() + CHECK_TIMEOUT, issued).await
}

pub(crate) async fn check_ids_until(store: &Store, deadline: Instant, issued: MessageId) -> Option<Check> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/check_ids.sql", issued);
    let seconds = match query_by(deadline, query.fetch_one(store.executor())).await {
        Ok(seconds) => u64::try_from(seconds).ok().filter(|seconds| *seconds > 0)?,
        Err(failed) => return unknown(failed, IDS),
    };
    let finding = format!(
        "ids are {} ahead of the database's clock, so a restore or a lossy failover can reuse them until it \
         catches up: correct the clock if it is slow; after a restore, keep producers stopped until then, or \
         run `SELECT outbox_raise_ids(ID)` with an id above all that were sent",
        format_duration(Duration::from_secs(seconds))
    );
    Some(Check::new(IDS, State::Warning, finding))
}

/// An inbox recognizes a replay by a header (P11). Before schema 53, a message could be stored without it.
pub(crate) async fn check_causes(store: &Store, deadline: Instant) -> Option<Check> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/check_causes.sql");
    let id = match query_by(deadline, query.fetch_optional(store.executor())).await {
        Ok(id) => id?,
        Err(failed) => return unknown(failed, CAUSES),
    };
    let finding = format!(
        "a handler enqueued messages without room for the header outbox-cause, most recently {id}, so consumers \
         would apply them again after a restore of this database: in a handler, use at most 5 headers, and less \
         than 1 MiB"
    );
    Some(Check::new(CAUSES, State::Warning, finding))
}

/// With random aggregate ids, most of a large outbox's WAL is images of index pages.
pub(crate) async fn check_wal(store: &Store, deadline: Instant) -> Option<Check> {
    let query = sqlx::query_file_scalar!("src/inspect/sql/check_wal.sql");
    let method = match query_by(deadline, query.fetch_optional(store.executor())).await {
        Ok(method) => method?,
        Err(failed) => return unknown(failed, WAL),
    };
    let finding = format!(
        "the table has a million messages or more and wal_compression is off, so most of their WAL can be \
         uncompressed page images: set wal_compression = {method} on the server"
    );
    Some(Check::new(WAL, State::Warning, finding))
}

/// Warns if a failover to one of the server's standbys can lose commits.
pub(crate) async fn check_replication(store: &Store) -> Option<Check> {
    let query = sqlx::query_file!("src/inspect/sql/check_replication.sql");
    let found = query_by(Instant::now() + CHECK_TIMEOUT, query.fetch_one(store.executor())).await.ok()?;

    let (cause, remedy) = match (found.standbys, found.names_a_standby, found.synchronous_commit.as_str()) {
        (0, ..) => return None,
        (_, false, _) => {
            ("none is synchronous".to_owned(), "set synchronous_standby_names, or Patroni's synchronous_mode")
        }
        (_, true, level @ ("off" | "local")) => (format!("synchronous_commit is {level}"), "set it to on"),
        _ => return None,
    };
    Some(
        Warning::Replication.check(&format!(
            "the server has physical standbys, but {cause}, so a failover can lose messages: {remedy}"
        )),
    )
}

/// A rejected query means drift or a missing privilege, which other checks report where it matters.
fn unknown(failed: Unchecked, name: &'static str) -> Option<Check> {
    (failed.state == State::Unknown).then(|| failed.of(name))
}
