//! Which login gets which role of an outbox or inbox.

use std::collections::BTreeSet;

use super::reconciling::Scheduling;
use super::{Part, System};
use crate::config::options::migrate::RoleArgs;
use crate::config::options::usage::BadUsage;
use crate::schema::role_prefix::{self, PrefixOrigin};
use crate::schema::{self, Membership, RolePrefix, RoleSet, RolesError};
use crate::store::{Store, StoreError};

/// What the application and `outbox run` need between them.
const OUTBOX_SERVICE: &[&str] = &["producer", "dispatcher", "housekeeper"];
const INBOX_SERVICE: &[&str] = &["handler", "receiver", "dispatcher", "housekeeper"];

/// What `migrate` sets up for one outbox or inbox.
pub(crate) struct Grants {
    pub(crate) prefix: RolePrefix,
    pub(crate) prefix_origin: PrefixOrigin,
    pub(crate) memberships: Vec<Membership>,
    /// Those for default schedules. The producer's login may not exist on this server, which fails no migration.
    pub(crate) optional_memberships: Vec<Membership>,
    /// Nothing but those needs the roles, so the migration also succeeds if it cannot create them.
    pub(crate) are_roles_optional: bool,
}

impl Grants {
    /// The same with the prefix of this installation, which differs if another database has the derived one.
    pub(crate) async fn in_database(&self, store: &Store) -> Result<Self, StoreError> {
        let prefix = role_prefix::choose(store, &self.prefix, self.prefix_origin, &self.logins()).await?;

        let renamed = |Membership { role, login }: &Membership| Membership {
            role: role.replacen(&self.prefix.of(""), &prefix.of(""), 1),
            login: login.clone(),
        };
        let memberships = self.memberships.iter().map(renamed).collect();
        let optional_memberships = self.optional_memberships.iter().map(renamed).collect();
        Ok(Self { prefix, memberships, optional_memberships, ..*self })
    }

    pub(crate) fn logins(&self) -> Vec<String> {
        self.memberships.iter().chain(&self.optional_memberships).map(|membership| membership.login.clone()).collect()
    }

    pub(crate) fn needs_responder(&self) -> bool {
        self.memberships.iter().any(|membership| membership.role == self.prefix.of("responder"))
    }

    /// What an administrator must run once the required roles exist, so that one request to them is enough.
    pub(crate) async fn statements(&self, store: &Store) -> Result<Vec<String>, RolesError> {
        let mut statements = Vec::new();
        if self.needs_responder() {
            statements.push(schema::responder_statement(store.pool(), &self.prefix).await?);
        }
        statements.extend(self.memberships.iter().chain(&self.optional_memberships).map(Membership::statement));
        Ok(statements)
    }
}

impl RoleArgs {
    pub(crate) const fn wants_roles(&self) -> bool {
        self.roles.is_some() || self.separate_roles
    }

    /// `None` if neither roles nor logins are wanted. `wants_roles` is true after a typed `--roles`.
    pub(crate) fn grants(
        self,
        system: &System,
        part: &Part,
        set: RoleSet,
        wants_roles: bool,
    ) -> Result<Option<Grants>, BadUsage> {
        let mut wanted = of_producers(system, part)?;
        let mut add = |logins: &[String], roles: &[&'static str]| {
            wanted.extend(logins.iter().flat_map(|login| roles.iter().map(move |role| (login.clone(), *role))));
        };
        let is_inbox = matches!(set, RoleSet::Inbox);
        add(self.login.as_slice(), if is_inbox { INBOX_SERVICE } else { OUTBOX_SERVICE });
        if matches!(set, RoleSet::OutboxWithHandler) {
            add(self.login.as_slice(), &["handler"]);
        }
        // A restore and a resend store messages in an inbox.
        add(&self.operator_login, if is_inbox { &["operator", "receiver"] } else { &["operator"] });
        add(&self.responder_login, &["responder"]);

        let optional = &of_default_schedules(system, part) - &wanted;
        let are_roles_optional = !wants_roles && self.roles.is_none() && wanted.is_empty();

        let prefix_origin = match (&self.roles, self.separate_roles) {
            (Some(Some(_)), true) => {
                return Err(BadUsage::new(
                    "--separate-roles chooses a prefix itself: remove the key or option `roles`",
                ));
            }
            (Some(Some(_)), false) => PrefixOrigin::Given,
            (_, true) => PrefixOrigin::Separated,
            (_, false) => PrefixOrigin::Derived,
        };

        let prefix = match self.roles.flatten() {
            Some(prefix) => prefix,
            None if are_roles_optional => match derived_prefix(system, part) {
                Ok(prefix) if !optional.is_empty() => prefix,
                _ => return Ok(None),
            },
            None if system.has_file && (!wanted.is_empty() || self.separate_roles && !optional.is_empty()) => {
                derived_prefix(system, part)?
            }
            None if !wants_roles && wanted.is_empty() => return Ok(None),
            None if system.selected().len() == 1 => RolePrefix::default(),
            None => {
                return Err(BadUsage::new(format!(
                    "--roles would give all services the same roles: give service {} a `login` in the file",
                    part.service
                )));
            }
        };
        let membership = |(login, role)| Membership { role: prefix.of(role), login };
        let [memberships, optional_memberships] =
            [wanted, optional].map(|set| set.into_iter().map(membership).collect());
        Ok(Some(Grants { prefix, prefix_origin, memberships, optional_memberships, are_roles_optional }))
    }
}

/// The logins of the services that store messages in this inbox or reconcile with it, each with its role.
fn of_producers(system: &System, inbox: &Part) -> Result<BTreeSet<(String, &'static str)>, BadUsage> {
    let mut wanted = BTreeSet::new();
    for link in system.links().iter().filter(|link| link.inbox.name() == inbox.name()) {
        let reconciles = link.scheduling() == Some(Scheduling::Explicit);
        if !link.is_direct() && !reconciles {
            continue;
        }
        let Some(login) = link.outbox.setting("login")? else { continue };
        wanted.extend(link.is_direct().then(|| (login.to_owned(), "receiver")));
        wanted.extend(reconciles.then(|| (login.to_owned(), "reader")));
    }
    Ok(wanted)
}

/// The logins of the services that reconcile with this inbox by default, unless a variable that is not set hides them.
fn of_default_schedules(system: &System, inbox: &Part) -> BTreeSet<(String, &'static str)> {
    let mut links = system.links();
    links.retain(|link| link.inbox.name() == inbox.name() && link.scheduling() == Some(Scheduling::Default));
    links.iter().filter_map(|link| Some((link.outbox.setting("login").ok()??.to_owned(), "reader"))).collect()
}

/// `SERVICE_SCHEMA`, since roles are shared by all databases of a server.
fn derived_prefix(system: &System, part: &Part) -> Result<RolePrefix, BadUsage> {
    let prefix_of = |part: &Part| part.name().to_ascii_lowercase().replace(['.', '-', '$'], "_");
    let prefix = prefix_of(part);
    let is_unique = system.parts().iter().filter(|other| prefix_of(other) == prefix).count() == 1;
    prefix.parse().ok().filter(|_| is_unique).ok_or_else(|| {
        BadUsage::new(format!("{prefix} cannot be the prefix of the roles of {}: set its `roles`", part.name()))
    })
}
