//! The services that an outbox or inbox belongs to.
//!
//! Unlike a lease, this record outlasts the processes. So it still tells who is meant when a service is stopped, as
//! between two releases.

use super::lease::route_leases;
use crate::store::{Store, StoreError, failed, has_sqlstate};

const READ_ONLY_TRANSACTION: &str = "25006";
const INSUFFICIENT_PRIVILEGE: &str = "42501";
const UNDEFINED_COLUMN: &str = "42703";
const UNDEFINED_TABLE: &str = "42P01";

/// Records that the service lists this outbox or inbox. A session that could not dispatch it records nothing.
pub(crate) async fn record(store: &Store, service: &str) -> Result<(), StoreError> {
    match sqlx::query_file!("src/registry/sql/service_record.sql", service).execute(store.executor()).await {
        Err(error) if has_sqlstate(&error, &[INSUFFICIENT_PRIVILEGE, READ_ONLY_TRANSACTION]) => Ok(()),
        recorded => recorded.map(drop).map_err(failed("record the service")),
    }
}

/// Whether a Rust service may handle an inbox.
pub(crate) enum Admission {
    Admitted,
    /// The inbox belongs to these services.
    Refused(Vec<String>),
}

/// Gives the inbox to this Rust service, unless it belongs to others.
pub(crate) async fn admit(
    store: &Store,
    service: &str,
    former_names: &[String],
    may_share: bool,
) -> Result<Admission, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/sql/service_admit.sql", service, former_names, may_share);
    let owners = query.fetch_one(store.executor()).await.map_err(failed("record the inbox's service"))?;
    Ok(if owners.is_empty() { Admission::Admitted } else { Admission::Refused(owners) })
}

/// Returns those of the services that were recorded.
#[cfg(feature = "cli")]
pub(crate) async fn remove(store: &Store, services: &[String]) -> Result<Vec<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/sql/service_remove.sql", services);
    query.fetch_all(store.executor()).await.map_err(failed("remove the services"))
}

/// The services that this outbox or inbox belongs to, whatever its schema version, and as far as the login can tell.
pub(crate) async fn owners(store: &Store) -> Result<Vec<String>, StoreError> {
    match sqlx::query_file_scalar!("src/registry/sql/service_owners.sql").fetch_all(store.executor()).await {
        Err(error) if has_sqlstate(&error, &[UNDEFINED_TABLE, INSUFFICIENT_PRIVILEGE]) => running_services(store).await,
        owners => owners.map_err(failed("read the services")),
    }
}

/// An inbox that 0.9.0 has migrated knows only these.
async fn running_services(store: &Store) -> Result<Vec<String>, StoreError> {
    const UNREADABLE: [&str; 3] = [UNDEFINED_TABLE, UNDEFINED_COLUMN, INSUFFICIENT_PRIVILEGE];
    match route_leases(store).await {
        Err(StoreError::Query { source, .. }) if has_sqlstate(&source, &UNREADABLE) => Ok(Vec::new()),
        leases => Ok(leases?.into_iter().filter_map(|lease| lease.service).collect()),
    }
}

/// Whether this installation has finished no message, and none of these services has used it. One that is older than this
/// record, or that the login may not read, is not new.
pub(crate) async fn is_new_to(store: &Store, services: &[String]) -> Result<bool, StoreError> {
    match sqlx::query_file_scalar!("src/registry/sql/service_is_new.sql", services).fetch_one(store.executor()).await {
        Err(error) if has_sqlstate(&error, &[UNDEFINED_TABLE, INSUFFICIENT_PRIVILEGE]) => Ok(false),
        is_new => is_new.map_err(failed("read the services")),
    }
}

/// Whether it has unfinished messages, as far as the login can tell.
pub(crate) async fn has_backlog(store: &Store) -> Result<bool, StoreError> {
    match sqlx::query_file_scalar!("src/registry/sql/service_backlog.sql").fetch_one(store.executor()).await {
        Err(error) if has_sqlstate(&error, &[UNDEFINED_TABLE, INSUFFICIENT_PRIVILEGE]) => Ok(false),
        has_backlog => has_backlog.map_err(failed("search for unfinished messages")),
    }
}
