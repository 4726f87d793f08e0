//! What `Service::migrate` does with `outbox.toml`.
//!
//! It runs at every start, also in an old replica with an old copy of the file, and under the service's own
//! login. So unlike `outbox migrate`, it only adds. It fails only on a mistake that would fail the start, or on
//! the tables that the service needs. Every step reads first, and writes only if something is missing.

use std::fmt::Display;

use tracing::{info, warn};

use super::Section;
use crate::config::options::migrate::MigrateArgs;
use crate::config::system::grants::Grants;
use crate::config::system::installation::{Installation, check_place, fix_drift};
use crate::config::system::{Part, findings};
use crate::display::sentence::safe;
use crate::inbox::subscription::{self, Subscription};
use crate::inbox::takeover;
use crate::schema::{self, Membership, Migrated, RoleStanding, RolesError};
use crate::service::builder::{Service, is_dev};
use crate::service::error::{Error, ErrorKind};
use crate::service::migration::{CONNECTIONS, install_inbox, install_outbox};
use crate::store::{Store, StoreError, quoted};

/// The migration of one outbox or inbox.
struct PartMigration<'a> {
    service: &'a Service,
    section: &'a Section<'a>,
    part: &'a Part,
    store: &'a Store,
    /// The service dispatches it, or enqueues there.
    is_own: bool,
}

impl Section<'_> {
    pub(in crate::service) async fn migrate(&self, service: &Service) -> Result<(), Error> {
        self.check_file().map_err(|error| ErrorKind::Configuration.because(error))?;
        let own_inbox = self.inbox(service).map(|inbox| &inbox.schema);

        for part in self.system.selected() {
            let wanted =
                part.options::<MigrateArgs>().and_then(|args| Installation::new(args, self.system, part, false));
            let store = service.open(&part.schema, CONNECTIONS).await?;
            let is_own = !part.is_inbox() || own_inbox == Some(&part.schema);
            let migration = PartMigration { service, section: self, part, store: &store, is_own };

            let wanted = wanted.map_err(|error| migration.warn(&error.to_string())).ok();
            let migrated = Box::pin(migration.run(wanted)).await;
            store.close().await;
            match migrated {
                Err(error) if is_own => return Err(error),
                Err(error) => migration.warn(&error.to_string()),
                Ok(()) => {}
            }
        }
        Ok(())
    }
}

impl PartMigration<'_> {
    /// Without `wanted`, it installs only the tables.
    async fn run(&self, wanted: Option<Installation>) -> Result<(), Error> {
        let Self { service, section, part, store, .. } = self;
        if let Some(listing) = section.system.listing(part) {
            service.ensure_nothing_is_left(&service.completed(listing), store).await?;
        }
        let allows_another = wanted.as_ref().is_none_or(|wanted| wanted.allows_another || wanted.is_inbox);
        self.try_to(check_place(store, allows_another).await);

        let Migrated { from, .. } = match &part.inbox {
            Some(inbox) => install_inbox(store, self.is_own && inbox.requires_apply).await?,
            None => install_outbox(store, &section.own_types().cloned().collect::<Vec<_>>()).await?,
        };
        self.try_to(service.record_in(store).await);

        // `outbox dev` sets up its databases itself, and has no logins.
        let Some(wanted) = wanted else { return Ok(()) };
        if is_dev(store).await.unwrap_or(false) {
            return Ok(());
        }

        let is_new = from == 0;
        // These steps need a session. On a newer schema, they are the newer release's to take.
        let may_change_schema = !store.is_pooled() && from <= schema::known_version();
        if may_change_schema {
            self.complete_schema(&wanted).await;
        }
        // An existing inbox keeps its requirement, since this may be an old replica's file.
        if is_new && wanted.requires_apply == Some(false) {
            self.try_to(schema::require_apply(store, false).await);
        }
        // Only a file that has the key changes it, so an older one without it leaves a newer one's choice.
        if let Some(is_waiting) = wanted.waits_for_predecessors.filter(|_| part.has_setting("wait-for-predecessors")) {
            self.try_to(schema::wait_for_predecessors(store, is_waiting).await);
        }
        self.try_to(takeover::declare_missing(store, &wanted.taken_over_queues).await);
        if let Some(event_types) = &wanted.event_types {
            self.try_to(self.add_event_types(event_types, is_new).await);
            let difference = self.try_to(findings::stored_settings(part, store).await).flatten();
            difference.inspect(|check| self.warn(&check.finding));
        }
        if let Some(grants) = &wanted.grants
            && let Some(grants) = &self.try_to(grants.in_database(store).await)
        {
            if may_change_schema {
                self.set_up_roles(grants, is_new).await;
            }
            let all = [&grants.memberships[..], &grants.optional_memberships].concat();
            for memberships in all.chunk_by(|one, other| one.login == other.login) {
                self.try_to(self.grant(memberships).await);
            }
        }
        Ok(())
    }

    /// Fixes drift, and adds the triggers that the file wants.
    async fn complete_schema(&self, wanted: &Installation) {
        let (fixed, remaining) = fix_drift(self.store).await;
        for finding in &fixed {
            info!(finding, "schema drift was corrected");
        }
        for finding in &remaining {
            self.warn(finding);
        }

        self.try_to(schema::require_apply_for(self.store, &wanted.required_types, true).await);

        let row_security = self.try_to(schema::row_security::warning(self.store).await).flatten();
        row_security.inspect(|finding| self.warn(finding));
    }

    /// A new inbox gets the file's list. An existing list only gains types whose events this release can apply.
    async fn add_event_types(&self, wanted: &Subscription, is_new: bool) -> Result<(), StoreError> {
        if is_new {
            return subscription::subscribe(self.store, wanted).await;
        }

        let taken = subscription::read(self.store).await?;
        let handled = self.service.functions.event_types(&self.service.own_types);
        let mut missing = wanted.beyond(&taken);
        missing.retain(|name| self.is_own && handled.contains(name));
        if missing.is_empty() {
            return Ok(());
        }
        subscription::add(self.store, &missing).await
    }

    async fn set_up_roles(&self, Grants { prefix, .. }: &Grants, is_new: bool) {
        // Nothing can depend on the default privileges of a schema that did not exist a moment ago.
        let has_surplus = if is_new {
            schema::install_roles(self.store, prefix).await.map(|_| false)
        } else {
            schema::extend_roles(self.store.pool(), prefix).await
        };

        match has_surplus {
            // The service's own login cannot compare the privileges. The checks of `run` find a missing one.
            Ok(false) | Err(RolesError::NotOwner { .. }) => {}
            Ok(true) => self.warn(&format!(
                "some roles have more privileges than they need: to revoke those, run {}",
                self.command()
            )),
            Err(error) => self.warn(&error.to_string()),
        }
    }

    /// Gives one login the roles that it lacks.
    async fn grant(&self, memberships: &[Membership]) -> Result<(), RolesError> {
        let mut statements = Vec::new();
        let mut has_login = true;
        for membership in memberships {
            let is_granted = match schema::standing(self.store, &membership.role, &membership.login).await? {
                RoleStanding::Member => true,
                RoleStanding::NotMember => {
                    let Membership { role, login } = membership;
                    let granted = schema::grant_memberships(self.store, std::slice::from_ref(membership)).await;
                    granted.inspect(|()| info!(role, login, "the migration has granted a role")).is_ok()
                }
                RoleStanding::NoLogin => {
                    has_login = false;
                    false
                }
            };
            statements.extend((!is_granted).then(|| membership.statement()));
        }

        let (login, statements) = (&memberships[0].login, statements.join("; "));
        if !has_login {
            self.warn(&format!(
                "this server has no login {login}: correct its name, or ask an administrator to run `CREATE ROLE {} LOGIN; \
                 {statements}` and to give it a password",
                quoted(login)
            ));
        } else if !statements.is_empty() {
            self.warn(&format!(
                "login {login} lacks roles that this login may not grant: ask an administrator to run `{statements}`, or \
                 run {} as the owner",
                self.command()
            ));
        }
        Ok(())
    }

    fn command(&self) -> String {
        self.part.database.locator().command("migrate")
    }

    /// Logs a failure, and lets the migration go on.
    fn try_to<T>(&self, result: Result<T, impl Display>) -> Option<T> {
        result.map_err(|error| self.warn(&error.to_string())).ok()
    }

    fn warn(&self, finding: &str) {
        warn!(outbox = self.part.name(), finding = safe(finding), "the migration has left something to an operator");
    }
}
