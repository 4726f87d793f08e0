//! Keeps a service from leaving its outbox or inbox behind when the name of the schema changes.
//!
//! The new schema would be empty. The messages that wait in the old one would never take effect, but their successors
//! would (P1, P10). So a service gets no new outbox or inbox while it has another that it no longer lists.
//!
//! Only the first use of a schema is checked. So a restart or a rollback is never refused, and neither is the upgrade
//! of a service that has always had several.

use crate::inbox;
use crate::inspect::surroundings::{neighbours, surroundings};
use crate::model::check::Check;
use crate::registry::services;
use crate::store::{Login, Store, StoreError};

/// How a service lists one of its outboxes and inboxes.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub(crate) service: String,
    pub(crate) former_names: Vec<String>,
    pub(crate) schema: String,
    pub(crate) is_inbox: bool,
    /// The schemas that the service lists beside it.
    pub(crate) other_schemas: Vec<String>,
    /// It is meant as a further one.
    pub(crate) allows_another: bool,
    /// Whether `outbox.toml` lists it, or else the builder.
    pub(crate) is_in_file: bool,
}

impl Listing {
    /// The problem, if this schema would replace another. `store` is that schema, which need not exist yet, and `login`
    /// leads to its database. Read-only.
    pub(crate) async fn check(&self, store: &Store, login: &Login) -> Result<Option<Check>, StoreError> {
        if self.allows_another {
            return Ok(None);
        }
        let names = [std::slice::from_ref(&self.service), &self.former_names].concat();
        if surroundings(store).await?.has_outbox && !services::is_new_to(store, &names).await? {
            return Ok(None);
        }

        for neighbour in neighbours(store).await? {
            if !neighbour.is_usable || self.other_schemas.contains(&neighbour.schema) {
                continue;
            }
            let other = Store::log_in_by(login.clone().in_schema(&neighbour.schema), 1).await?;
            let is_replaced = self.replaces(&other, &names).await;
            other.close().await;
            if is_replaced? {
                return Ok(Some(self.refusal(&neighbour.schema)));
            }
        }
        Ok(None)
    }

    async fn replaces(&self, other: &Store, names: &[String]) -> Result<bool, StoreError> {
        if inbox::is_inbox(other).await? != self.is_inbox {
            return Ok(false);
        }

        // An outbox that 0.9.0 has left names no service, so it may be this one's.
        let owners = services::owners(other).await?;
        if owners.is_empty() && !self.is_inbox {
            return services::has_backlog(other).await;
        }
        Ok(owners.iter().any(|owner| names.contains(owner)))
    }

    fn refusal(&self, former_schema: &str) -> Check {
        let Self { service, schema, .. } = self;
        let kind = if self.is_inbox { "inbox" } else { "outbox" };
        let asking =
            if self.is_in_file { "set `another = true` in its table of outbox.toml" } else { "call `another_schema`" };
        let finding = format!(
            "{service} no longer lists its {kind} in schema {former_schema}, so the messages that wait there would be \
             left behind: use that schema again, or if you want a second {kind} in schema {schema}, {asking}"
        );
        Check::problem("schema name", &finding)
    }
}
