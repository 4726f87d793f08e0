//! Installs a service's outbox and inbox.

use super::builder::Service;
use super::error::{Error, ErrorKind};
use crate::registry::lease::destination;
use crate::runtime::host::FIRST_HANDLE_OWN;
use crate::runtime::listing::Listing;
use crate::schema::{MigrateError, Migrated};
use crate::store::Store;
use crate::transport::Kind;
use crate::{registry, schema};

/// A migration holds its lock on one connection, and needs another.
pub(super) const CONNECTIONS: u32 = 2;

impl Service {
    /// Installs or upgrades the outbox and the inbox, as far as the service has them.
    ///
    /// Call it beside your own `sqlx::migrate!()`: it keeps a history of its own. Replicas can call it
    /// at the same time. If nothing is pending, it only reads, so it also works for a login that owns
    /// nothing, and through a pooler.
    ///
    /// With `outbox.toml`, it also does the rest of `outbox migrate --service`, such as granting roles to
    /// logins. An old replica with an old file calls it too, so it takes nothing away: no privilege, no
    /// requirement and no event type. It changes `wait-for-predecessors` only if the file has that key. It logs what it
    /// leaves undone as a warning, with the command to run.
    ///
    /// # Errors
    /// The database is unavailable, a migration is pending that this login cannot apply, or the file has a mistake.
    /// It also refuses a new schema while the service has an outbox or inbox that it [no longer lists](Self::another_schema).
    pub async fn migrate(&self) -> Result<(), Error> {
        #[cfg(feature = "config-file")]
        if let Some(section) = self.section() {
            return futures::FutureExt::boxed(section.migrate(self)).await;
        }
        for listing in self.listings() {
            let store = self.open(&listing.schema, CONNECTIONS).await?;
            let migrated = Box::pin(self.migrate_listed(&listing, &store)).await;
            store.close().await;
            migrated?;
        }
        Ok(())
    }

    async fn migrate_listed(&self, listing: &Listing, store: &Store) -> Result<(), Error> {
        self.ensure_nothing_is_left(listing, store).await?;
        self.install(listing, store).await?;
        self.record_in(store).await
    }

    /// For a test, which needs neither the file nor a record of the service.
    pub(super) async fn install_tables(&self) -> Result<(), Error> {
        for listing in self.listings() {
            let store = self.open(&listing.schema, CONNECTIONS).await?;
            let installed = Box::pin(self.install(&listing, &store)).await;
            store.close().await;
            installed?;
        }
        Ok(())
    }

    /// The outbox and the inbox, as far as the service has them.
    fn listings(&self) -> Vec<Listing> {
        let outbox = self.has_outbox().then(|| self.listing(&self.own_outbox().schema, false));
        outbox.into_iter().chain(self.inbox().map(|schema| self.listing(schema, true))).collect()
    }

    async fn install(&self, listing: &Listing, store: &Store) -> Result<Migrated, Error> {
        if listing.is_inbox {
            install_inbox(store, true).await
        } else {
            install_outbox(store, &Vec::from_iter(self.own_types.clone())).await
        }
    }
}

/// Also requires `outbox_apply` for these aggregate types.
pub(super) async fn install_outbox(store: &Store, own_types: &[String]) -> Result<Migrated, Error> {
    let migrated = schema::migrate(store).await.map_err(|error| failed(store, &error))?;
    let Err(error) = schema::require_apply_for(store, own_types, true).await else { return Ok(migrated) };

    // The database advises to stop the other dispatcher. If that is a release with `send_to`, it could
    // never start again.
    let leases = registry::route_leases(store).await.unwrap_or_default();
    let sender = leases.iter().filter(|lease| lease.dispatcher != registry::DEV_OWNER).find_map(|lease| {
        let to = destination(&lease.labels, "")?;
        (!Kind::Webhook.matches(to)).then_some((&lease.dispatcher, to))
    });
    let Some((dispatcher, to)) = sender.filter(|_| is_refusal(&error)) else { return Err(failed(store, &error)) };

    let cause = format!("dispatcher {dispatcher} sends every aggregate type to {to}, so none can go to a function yet");
    Err(failed(store, &format!("{cause}: {FIRST_HANDLE_OWN}")))
}

/// Without `requires_apply`, the inbox keeps its setting.
pub(super) async fn install_inbox(store: &Store, requires_apply: bool) -> Result<Migrated, Error> {
    let migrated = schema::migrate_inbox(store).await.map_err(|error| failed(store, &error))?;
    if requires_apply {
        schema::require_apply(store, true).await.map_err(|error| failed(store, &error))?;
    }
    Ok(migrated)
}

/// Whether `outbox_require_apply_for` has found its precondition unmet.
fn is_refusal(error: &MigrateError) -> bool {
    const NOT_IN_PREREQUISITE_STATE: &str = "55000";
    let MigrateError::Failed(sqlx::migrate::MigrateError::Execute(sqlx::Error::Database(error))) = error else {
        return false;
    };
    error.code().as_deref() == Some(NOT_IN_PREREQUISITE_STATE)
}

fn failed(store: &Store, error: &impl std::fmt::Display) -> Error {
    ErrorKind::Database.because(format!("schema {}: {error}", store.schema.as_deref().unwrap_or_default()))
}
