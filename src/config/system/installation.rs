//! What `outbox migrate` and `Service::migrate` make of one outbox or inbox.

use super::grants::Grants;
use super::{Part, System};
use crate::config::options::migrate::{ALL_EVENT_TYPES, MigrateArgs};
use crate::config::options::usage::BadUsage;
use crate::inbox::subscription::Subscription;
use crate::inspect::surroundings::Surroundings;
use crate::model::shell::shell_word;
use crate::runtime::listing::Listing;
use crate::schema::RoleSet;
use crate::store::Store;
use crate::{inspect, schema};

/// What to install in one schema.
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(crate) struct Installation {
    pub(crate) is_inbox: bool,
    pub(crate) is_consumer: bool,
    pub(crate) allows_another: bool,
    /// `None` without `outbox.toml`, since no service is named then.
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "a Rust service adds to the file's"))]
    pub(crate) listing: Option<Listing>,
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only the command removes one"))]
    pub(crate) removed_services: Vec<String>,
    /// `None` keeps the inbox's setting.
    pub(crate) requires_apply: Option<bool>,
    /// `None` keeps the inbox's setting.
    pub(crate) waits_for_predecessors: Option<bool>,
    pub(crate) taken_over_queues: Vec<String>,
    pub(crate) required_types: Vec<String>,
    pub(crate) waived_types: Vec<String>,
    /// `None` keeps the inbox's list.
    pub(crate) event_types: Option<Subscription>,
    /// Set for a list from `outbox.toml`, whose older copy must not make an inbox discard a newer type.
    pub(crate) keeps_event_types: bool,
    pub(crate) grants: Option<Grants>,
}

impl Installation {
    /// `wants_roles` is true after a typed `--roles`.
    pub(crate) fn new(args: MigrateArgs, system: &System, part: &Part, wants_roles: bool) -> Result<Self, BadUsage> {
        let is_inbox = args.inbox || part.is_inbox();
        let takes_all = args.event_type.iter().any(|name| name == ALL_EVENT_TYPES);
        // An inbox of the file that lists no types takes all.
        let sets_event_types = part.is_inbox() || !args.event_type.is_empty();

        Ok(Self {
            is_inbox,
            is_consumer: args.consumer,
            allows_another: args.another,
            listing: system.listing(part),
            removed_services: args.remove_service,
            requires_apply: args.require_apply.or(part.is_inbox().then_some(true)),
            waits_for_predecessors: args.wait_for_predecessors.or(part.is_inbox().then_some(true)),
            taken_over_queues: args.taken_over_queue,
            event_types: sets_event_types.then(|| Subscription::new(if takes_all { &[] } else { &args.event_type })),
            keeps_event_types: system.has_file,
            grants: args.roles.grants(system, part, RoleSet::of(is_inbox, &args.require_apply_for), wants_roles)?,
            required_types: args.require_apply_for,
            waived_types: args.waive_apply_for,
        })
    }
}

/// Rejects a schema where an installation would be a mistake.
pub(crate) async fn check_place(store: &Store, allows_another: bool) -> anyhow::Result<Surroundings> {
    let surroundings = inspect::surroundings(store).await?;
    if surroundings.has_foreign_table {
        anyhow::bail!(
            "{} has a table named `outbox` that this program did not create: use a separate schema, for \
             example --schema=messages, or rename that table",
            surroundings.place()
        );
    }
    if !surroundings.has_outbox
        && !allows_another
        && let [other, ..] = &surroundings.others[..]
    {
        anyhow::bail!(
            "schema {other} of database {} has an outbox already: use --schema={} to migrate it, \
             or --another to create a second one here",
            surroundings.database,
            shell_word(other)
        );
    }
    Ok(surroundings)
}

/// What was fixed and what was not. The migrations are applied, so a locked table must not fail a deployment here.
pub(crate) async fn fix_drift(store: &Store) -> (Vec<String>, Vec<String>) {
    match schema::fix_drift(store).await {
        Ok(fixes) => (fixes.fixed, fixes.remaining),
        Err(error) => (Vec::new(), vec![format!("{error}; repeat `outbox migrate`")]),
    }
}
