//! The SQL that `outbox migrate --print` writes for other migration tools.
//!
//! It is one `DO` statement. So it is atomic with or without a surrounding transaction, and does not
//! depend on how a tool splits statements. The files in `script/` are its `format!` templates.

use sqlx::migrate::Migration;

use super::roles::{self, RolePrefix, RoleSet};
use super::{POSTGRES_VERSIONS, defaults, history, inbox};
use crate::store::literal;

/// A script that installs into one schema.
#[derive(Clone, Copy, Debug)]
pub struct Script<'a> {
    schema: Option<&'a str>,
    allows_another: bool,
    requires_apply: Option<bool>,
    waits_for_predecessors: Option<bool>,
    taken_over_queues: &'a [String],
    event_types: Option<&'a [String]>,
    required_types: &'a [String],
    waived_types: &'a [String],
    memberships: &'a [Membership],
    optional_memberships: &'a [Membership],
    are_roles_optional: bool,
    is_prefix_derived: bool,
}

/// A login, and a role that it is to have.
#[derive(Clone, Debug, serde::Serialize)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only the program grants roles to logins"))]
pub(crate) struct Membership {
    pub(crate) role: String,
    pub(crate) login: String,
}

#[cfg(feature = "config-file")]
impl Membership {
    pub(crate) fn statement(&self) -> String {
        format!("GRANT {} TO {}", self.role, crate::store::quoted(&self.login))
    }
}

/// Grants all of these, or none. An error has the statements for an administrator.
#[cfg(feature = "config-file")]
pub(crate) async fn grant_memberships(
    store: &crate::store::Store,
    memberships: &[Membership],
) -> Result<(), crate::store::StoreError> {
    let statement = sqlx::AssertSqlSafe(format!("DO {}", verbatim(&grant(memberships, literal))));
    sqlx::raw_sql(statement).execute(store.pool()).await.map(drop).map_err(crate::store::failed("grant the roles"))
}

impl<'a> Script<'a> {
    /// Without a schema, the `search_path` of the session that runs the script decides.
    #[must_use]
    pub const fn new(schema: Option<&'a str>, allows_another: bool) -> Self {
        Self {
            schema,
            allows_another,
            requires_apply: None,
            waits_for_predecessors: None,
            taken_over_queues: &[],
            event_types: None,
            required_types: &[],
            waived_types: &[],
            memberships: &[],
            optional_memberships: &[],
            are_roles_optional: false,
            is_prefix_derived: false,
        }
    }

    /// Makes [`inbox`](Self::inbox) set whether `outbox_apply` is required. With `None`, a new inbox requires it,
    /// and an existing one keeps its setting.
    #[must_use]
    pub const fn require_apply(self, is_required: Option<bool>) -> Self {
        Self { requires_apply: is_required, ..self }
    }

    /// Makes [`inbox`](Self::inbox) set whether it waits for a predecessor that it lacks. `None` keeps the setting.
    #[cfg(feature = "cli")]
    pub(crate) const fn wait_for_predecessors(self, is_waiting: Option<bool>) -> Self {
        Self { waits_for_predecessors: is_waiting, ..self }
    }

    /// Makes [`inbox`](Self::inbox) declare these queues as taken over from an earlier consumer.
    #[cfg(feature = "cli")]
    pub(crate) const fn taken_over_queues(self, queues: &'a [String]) -> Self {
        Self { taken_over_queues: queues, ..self }
    }

    /// Makes [`inbox`](Self::inbox) set the event types that it takes. `None` keeps them.
    #[cfg(feature = "cli")]
    pub(crate) const fn event_types(self, names: Option<&'a [String]>) -> Self {
        Self { event_types: names, ..self }
    }

    /// Makes [`outbox`](Self::outbox) require `outbox_apply` for some aggregate types, and waive it for others.
    #[cfg(feature = "cli")]
    pub(crate) const fn apply_for(self, required_types: &'a [String], waived_types: &'a [String]) -> Self {
        Self { required_types, waived_types, ..self }
    }

    /// Also grants roles to logins.
    #[cfg(feature = "cli")]
    pub(crate) const fn memberships(self, memberships: &'a [Membership]) -> Self {
        Self { memberships, ..self }
    }

    /// Also tries to grant these, and only warns of a failure. `are_roles_optional` extends that to the roles.
    #[cfg(feature = "cli")]
    pub(crate) const fn optional_memberships(self, memberships: &'a [Membership], are_roles_optional: bool) -> Self {
        Self { optional_memberships: memberships, are_roles_optional, ..self }
    }

    /// Makes the script choose another prefix than the given one if a further database has those roles.
    #[cfg(feature = "cli")]
    pub(crate) const fn derived_prefix(self, is_prefix_derived: bool) -> Self {
        Self { is_prefix_derived, ..self }
    }

    /// Installs or upgrades an outbox.
    #[must_use]
    pub fn outbox(self, roles: Option<&RolePrefix>) -> String {
        self.install(false, roles)
    }

    /// Installs or upgrades an inbox.
    #[must_use]
    pub fn inbox(self, roles: Option<&RolePrefix>) -> String {
        Self { allows_another: true, ..self }.install(true, roles)
    }

    fn install(self, is_inbox: bool, roles: Option<&RolePrefix>) -> String {
        let row = |file: &Migration| {
            format!("({},\n'{}',\n{})", history::entry(file), history::stamp(file), verbatim(file.sql.as_str()))
        };

        let files = history::files();
        let migrations = files.iter().map(row).collect::<Vec<_>>().join(",\n\n");
        let last_version = files.iter().map(|file| file.version).max().unwrap_or_default();

        let apply = format!(
            include_str!("script/apply.sql"),
            migrations = migrations,
            last_version = last_version,
            keeps_source = history::KEEPS_SOURCE,
            stores_source = history::STORES_SOURCE,
            draw_source = history::DRAW_SOURCE
        );
        let apply = defaults::suspended(defaults::OUTBOX, &[history::CREATE, &apply].concat());

        let mut steps = vec![history::lock_and_restore(), apply];
        if is_inbox {
            steps.insert(1, inbox::CHECK.to_owned());
            steps.push(inbox::mark());
            steps.extend(self.requires_apply.map(|is_required| inbox::requirement(is_required).to_owned()));
            steps.extend(self.waits_for_predecessors.map(inbox::waiting));
            steps.extend(self.taken_over_queues.iter().map(|queue| inbox::taking_over(queue)));
            steps.extend(self.event_types.map(subscribe));
        }

        let changes =
            [inbox::requirement_for(self.required_types, true), inbox::requirement_for(self.waived_types, false)];
        steps.extend(changes.into_iter().filter(|change| !change.is_empty()));

        steps.extend(roles.map(|prefix| self.roles(prefix, RoleSet::of(is_inbox, self.required_types))));
        self.frame(defaults::OUTBOX, &steps.join("\n"))
    }

    /// Sets up the roles and grants them. Their prefix is known only when the script runs.
    fn roles(self, wanted: &RolePrefix, set: RoleSet) -> String {
        let named = |role: &str| format!("role_prefix || '_{role}'");
        let of_membership = |role: &str| named(role.rsplit('_').next().unwrap_or(role));

        let required: Vec<_> = set.required_roles().map(named).collect();
        let create = format!(include_str!("script/create_roles.sql"), roles = required.join(", "));
        let privileges = format!(
            "EXECUTE regexp_replace(replace({}, carriage_return, ''), 'outbox_(?=(?:{})[^_a-z])', role_prefix || '_', 'g');\n",
            verbatim(&set.grants()),
            roles::every_role().collect::<Vec<_>>().join("|")
        );
        let set_up = [create, privileges].join("\n");

        let mut steps = vec![if self.are_roles_optional { or_warn(&set_up) } else { set_up }];
        if !self.memberships.is_empty() {
            steps.push(grant(self.memberships, of_membership));
        }
        steps.extend(self.optional_memberships.chunks(1).map(|membership| or_warn(&grant(membership, of_membership))));

        let logins = self.memberships.iter().chain(self.optional_memberships).map(|it| literal(&it.login));
        format!(
            include_str!("script/roles.sql"),
            wanted = literal(wanted.as_str()),
            is_derived = self.is_prefix_derived,
            logins = logins.collect::<Vec<_>>().join(", "),
            steps = steps.join("\n")
        )
    }

    /// Installs or upgrades a consumer's tables and functions.
    #[must_use]
    pub fn consumer(self) -> String {
        self.frame(defaults::CONSUMER, &defaults::suspended(defaults::CONSUMER, &execute(crate::without_inbox::SCHEMA)))
    }

    /// `anchor` is the table by which an existing installation is found.
    fn frame(self, anchor: &str, steps: &str) -> String {
        format!(
            include_str!("script/frame.sql"),
            release = env!("CARGO_PKG_VERSION"),
            oldest_server = POSTGRES_VERSIONS.start(),
            schema = self.schema.map_or_else(|| "NULL".to_owned(), literal),
            another = self.allows_another,
            anchor = anchor,
            steps = steps,
        )
    }
}

fn execute(sql: &str) -> String {
    format!("EXECUTE replace({}, carriage_return, '');\n", verbatim(sql))
}

/// `role_name` makes the SQL expression for a role.
fn grant(memberships: &[Membership], role_name: impl Fn(&str) -> String) -> String {
    let roles: Vec<_> = memberships.iter().map(|membership| role_name(&membership.role)).collect();
    let logins: Vec<_> = memberships.iter().map(|membership| literal(&membership.login)).collect();
    format!(include_str!("script/grant_logins.sql"), roles = roles.join(", "), logins = logins.join(", "))
}

/// Undoes the steps if they refuse, and turns their error into a warning.
fn or_warn(steps: &str) -> String {
    format!("BEGIN\n{steps}EXCEPTION WHEN raise_exception THEN\n    RAISE WARNING '%', SQLERRM;\nEND;\n")
}

fn subscribe(event_types: &[String]) -> String {
    let names: Vec<_> = event_types.iter().map(|name| literal(name)).collect();
    let statement = verbatim(include_str!("../inbox/sql/subscribe.sql"));
    format!("EXECUTE {statement} USING ARRAY[{}]::text[];\n", names.join(", "))
}

/// Only for this crate's own SQL.
fn verbatim(sql: &str) -> String {
    format!("$outbox_sql${sql}$outbox_sql$")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_no_flyway_placeholder() {
        let script = Script::new(Some("${name}"), false);
        for sql in [script.outbox(Some(&RolePrefix::default())), script.consumer()] {
            assert!(!sql.contains("${"));
        }
    }
}
