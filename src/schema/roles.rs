//! Least-privilege roles for producers, dispatchers and operators, as defined in `roles.sql`.

use std::str::FromStr;

use sqlx::{AssertSqlSafe, Executor as _, PgExecutor, PgPool};

use super::{defaults, inbox, seal};
use crate::database_error::describe;

/// Where its role names begin with `outbox`, another prefix is put in.
const GRANTS: &str = include_str!("roles.sql");

/// What the names end in.
const ROLES: [&str; 5] = ["producer", "dispatcher", "operator", "reader", "housekeeper"];

/// The optional role, which `roles.sql` creates if it may.
const RESPONDER: &str = "responder";

/// What an inbox has in addition.
const INBOX_GRANTS: &str = include_str!("inbox/roles.sql");
const INBOX_ROLES: [&str; 2] = ["receiver", "handler"];

/// SQLSTATE of what a role has no right to.
const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// SQLSTATEs of a role that somebody made a moment earlier: found before its creation, or at its end.
const EXISTS: [&str; 2] = ["42710", "23505"];

/// Which roles an installation has.
#[derive(Clone, Copy)]
pub(crate) enum RoleSet {
    Outbox,
    OutboxWithHandler,
    Inbox,
}

impl RoleSet {
    pub(crate) const fn of(is_inbox: bool, required_types: &[String]) -> Self {
        match (is_inbox, required_types) {
            (true, _) => Self::Inbox,
            (false, []) => Self::Outbox,
            (false, _) => Self::OutboxWithHandler,
        }
    }

    /// What the names end in. The responder is optional.
    pub(super) fn required_roles(self) -> impl Iterator<Item = &'static str> {
        ROLES.into_iter().chain(self.further_roles().iter().copied())
    }

    /// The script of their privileges, with the prefix `outbox`.
    pub(super) fn grants(self) -> String {
        [GRANTS, self.further_grants()].concat()
    }

    const fn further_roles(self) -> &'static [&'static str] {
        match self {
            Self::Outbox => &[],
            Self::OutboxWithHandler => &["handler"],
            Self::Inbox => &INBOX_ROLES,
        }
    }

    const fn further_grants(self) -> &'static str {
        match self {
            Self::Outbox => "",
            Self::OutboxWithHandler => include_str!("handler_role.sql"),
            Self::Inbox => INBOX_GRANTS,
        }
    }
}

/// The prefix of role names. Roles are cluster-wide, so two outboxes may need different prefixes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolePrefix(String);

impl Default for RolePrefix {
    fn default() -> Self {
        Self("outbox".to_owned())
    }
}

impl RolePrefix {
    /// The full name of a role.
    pub(crate) fn of(&self, role: &str) -> String {
        format!("{}_{role}", self.0)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// The prefix is not valid in an unquoted role name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("use 1 to 50 lowercase letters, digits and _, starting with a letter and not with the reserved prefix pg_")]
pub struct InvalidRolePrefix;

impl FromStr for RolePrefix {
    type Err = InvalidRolePrefix;

    fn from_str(text: &str) -> Result<Self, InvalidRolePrefix> {
        let is_plain = text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
        let is_begin = text.starts_with(|c: char| c.is_ascii_lowercase()) && text.len() <= 50;
        let is_reserved = text == "pg" || text.starts_with("pg_");
        if is_plain && is_begin && !is_reserved { Ok(Self(text.to_owned())) } else { Err(InvalidRolePrefix) }
    }
}

/// Creating the roles or granting their privileges failed.
#[derive(Debug, thiserror::Error)]
pub enum RolesError {
    /// The current role lacks `CREATEROLE`.
    #[error(
        "role {role} may not create roles: ask an administrator to run `{statements}`, then repeat \
         `outbox migrate --roles`"
    )]
    MayNotCreate {
        /// The current role.
        role: String,
        /// SQL that creates the missing roles.
        statements: String,
    },
    /// The current role is not the owner, so `GRANT` would succeed without granting anything.
    #[error("role {role} does not own the outbox and cannot grant privileges: run `outbox migrate --roles` as {owner}")]
    NotOwner {
        /// The current role.
        role: String,
        /// The owner of the outbox.
        owner: String,
    },
    /// A statement failed.
    #[error("{step}: {}", describe(.source))]
    Query {
        /// The operation that failed.
        step: &'static str,
        /// The driver's error.
        source: sqlx::Error,
    },
}

fn failed(step: &'static str) -> impl Fn(sqlx::Error) -> RolesError {
    move |source| RolesError::Query { step, source }
}

/// Creates missing roles as `NOLOGIN`, grants their privileges on a migrated database, and returns
/// their names. The responder is left out if the current role may not create it.
///
/// # Errors
/// The current role may not create roles or does not own the tables, or a statement failed.
/// Privileges change atomically.
pub(crate) async fn grant_roles(pool: &PgPool, prefix: &RolePrefix) -> Result<Vec<String>, RolesError> {
    let (set, mut names) = create_roles(pool, prefix).await?;
    names.extend(grant(pool, prefix, set).await.map_err(failed("grant privileges to the roles"))?);
    Ok(names)
}

/// Like [`grant_roles`], but no role loses a privilege. Returns whether that has kept one which
/// `grant_roles` would revoke.
#[cfg(feature = "config-file")]
pub(crate) async fn extend_roles(pool: &PgPool, prefix: &RolePrefix) -> Result<bool, RolesError> {
    let (set, _) = create_roles(pool, prefix).await?;
    grant_without_revoking(pool, prefix, set).await.map_err(failed("grant privileges to the roles"))
}

/// Creates those of the installation's required roles that are missing, and returns the names of all.
async fn create_roles(pool: &PgPool, prefix: &RolePrefix) -> Result<(RoleSet, Vec<String>), RolesError> {
    let is_inbox = inbox::is_marked(pool).await.map_err(failed("search for the roles"))?;
    let required_types = inbox::required_types(pool).await.map_err(failed("search for the roles"))?;
    let set = RoleSet::of(is_inbox, &required_types);
    let names = names(prefix, set);

    let found = sqlx::query_file!("src/schema/sql/roles.sql", &names)
        .fetch_one(pool)
        .await
        .map_err(failed("search for the roles"))?;
    if !found.is_owner {
        return Err(RolesError::NotOwner { role: found.role, owner: found.owner });
    }

    let create = |name: &String| format!("CREATE ROLE {name} NOLOGIN");
    for name in &found.missing {
        let Err(error) = pool.execute(AssertSqlSafe(create(name))).await else { continue };
        match error.as_database_error().and_then(sqlx::error::DatabaseError::code).as_deref() {
            Some(INSUFFICIENT_PRIVILEGE) => {
                let statements = found.missing.iter().map(create).collect::<Vec<_>>().join("; ");
                return Err(RolesError::MayNotCreate { role: found.role, statements });
            }
            Some(code) if EXISTS.contains(&code) => {}
            _ => return Err(failed("create a role")(error)),
        }
    }
    Ok((set, names))
}

/// Returns the name of the responder, if that is set up.
async fn grant(pool: &PgPool, prefix: &RolePrefix, set: RoleSet) -> Result<Option<String>, sqlx::Error> {
    let script = with_prefix(prefix, set);
    // An administrator can set up the responder without a trace in the schema.
    let sealed = |responder: Option<&str>| script.clone() + responder.unwrap_or_default();
    let before = responder(pool, prefix).await?;
    if seal::is_intact(pool, defaults::OUTBOX, &sealed(before.as_deref())).await? {
        return Ok(before);
    }
    let mut tx = pool.begin().await?;
    tx.execute(AssertSqlSafe(script.clone())).await?;
    let after = responder(&mut *tx, prefix).await?;
    seal::renew(&mut tx, defaults::OUTBOX, &sealed(after.as_deref())).await?;
    tx.commit().await?;
    Ok(after)
}

/// Runs the same script, and grants again what it has revoked, before any other session can notice.
#[cfg(feature = "config-file")]
async fn grant_without_revoking(pool: &PgPool, prefix: &RolePrefix, set: RoleSet) -> Result<bool, sqlx::Error> {
    let script = with_prefix(prefix, set);
    // With surplus privileges the seal differs, so that `outbox migrate` still revokes them.
    let sealed = |responder: Option<&str>, has_surplus| {
        format!("{script}{}{}", responder.unwrap_or_default(), if has_surplus { " and more" } else { "" })
    };
    let responder_before = responder(pool, prefix).await?;
    for has_surplus in [false, true] {
        if seal::is_intact(pool, defaults::OUTBOX, &sealed(responder_before.as_deref(), has_surplus)).await? {
            return Ok(has_surplus);
        }
    }

    let privileges = || sqlx::query_file_scalar!("src/schema/sql/privileges.sql");
    let mut tx = pool.begin().await?;
    // The script takes this lock too. Without it, another replica could change the privileges meanwhile.
    tx.execute("LOCK TABLE outbox_migrations IN SHARE UPDATE EXCLUSIVE MODE").await?;
    let before = privileges().fetch_all(&mut *tx).await?;
    tx.execute(AssertSqlSafe(script.clone())).await?;
    let after: std::collections::HashSet<_> = privileges().fetch_all(&mut *tx).await?.into_iter().collect();

    let revoked: Vec<_> = before.into_iter().filter(|grant| !after.contains(grant)).collect();
    let has_surplus = !revoked.is_empty();
    if has_surplus {
        tx.execute(AssertSqlSafe(revoked.join("; "))).await?;
    }

    let responder_after = responder(&mut *tx, prefix).await?;
    seal::renew(&mut tx, defaults::OUTBOX, &sealed(responder_after.as_deref(), has_surplus)).await?;
    tx.commit().await.map(|()| has_surplus)
}

/// Where a login stands with one of the roles.
#[cfg(feature = "config-file")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleStanding {
    NoLogin,
    NotMember,
    Member,
}

#[cfg(feature = "config-file")]
pub(crate) async fn standing(store: &crate::store::Store, role: &str, login: &str) -> Result<RoleStanding, RolesError> {
    let query = sqlx::query_file!("src/schema/sql/has_membership.sql", role, login);
    let found = query.fetch_one(store.executor()).await.map_err(failed("search for the roles"))?;
    Ok(match (found.has_login, found.is_member) {
        (false, _) => RoleStanding::NoLogin,
        (true, false) => RoleStanding::NotMember,
        (true, true) => RoleStanding::Member,
    })
}

async fn responder(database: impl PgExecutor<'_>, prefix: &RolePrefix) -> Result<Option<String>, sqlx::Error> {
    let query = sqlx::query_file_scalar!("src/schema/sql/member.sql", prefix.of(RESPONDER), prefix.of("reader"));
    query.fetch_optional(database).await
}

/// The statement with which an administrator sets up the optional role.
#[cfg(feature = "config-file")]
pub(crate) async fn responder_statement(pool: &PgPool, prefix: &RolePrefix) -> Result<String, RolesError> {
    let responder = prefix.of(RESPONDER);
    let reader = prefix.of("reader");
    let found = sqlx::query_file!("src/schema/sql/roles.sql", std::slice::from_ref(&responder)).fetch_one(pool).await;
    Ok(if found.map_err(failed("search for the roles"))?.missing.is_empty() {
        format!("GRANT {reader} TO {responder}")
    } else {
        format!("CREATE ROLE {responder} NOLOGIN IN ROLE {reader}")
    })
}

fn names(prefix: &RolePrefix, set: RoleSet) -> Vec<String> {
    set.required_roles().map(|role| prefix.of(role)).collect()
}

/// What the name of any role can end in.
pub(super) fn every_role() -> impl Iterator<Item = &'static str> {
    ROLES.into_iter().chain(INBOX_ROLES).chain([RESPONDER])
}

fn with_prefix(prefix: &RolePrefix, set: RoleSet) -> String {
    every_role().fold(set.grants(), |sql, role| sql.replace(&RolePrefix::default().of(role), &prefix.of(role)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_needs_no_quotes_in_sql() {
        for good in ["outbox", "orders2", "a_b", &"x".repeat(50)] {
            assert_eq!(good.parse(), Ok(RolePrefix(good.to_owned())));
        }
        for bad in ["", "Orders", "2x", "_x", "a-b", "a b", "a;b", "ä", "pg", "pg_x", &"x".repeat(51)] {
            assert_eq!(bad.parse::<RolePrefix>(), Err(InvalidRolePrefix), "{bad}");
        }
    }

    #[test]
    fn privileges_are_revoked_up_to_the_current_schema() {
        let current = format!("outbox_migrations) <= {} THEN", crate::schema::known_version());
        assert_eq!(GRANTS.matches(&current).count(), 2);
    }

    #[test]
    fn only_the_names_of_roles_get_the_prefix() {
        let sql = with_prefix(&RolePrefix("orders".to_owned()), RoleSet::Inbox);
        assert!(sql.contains("ON outbox_sample TO orders_dispatcher;"), "{sql}");
        assert!(ROLES.iter().all(|role| !sql.contains(&format!("outbox_{role}"))), "{sql}");
    }
}
