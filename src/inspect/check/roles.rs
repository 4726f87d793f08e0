//! Roles that have access to an outbox other than through `outbox migrate --roles`.

use tokio::time::Instant;

use crate::model::check::{Check, State};
use crate::schema::defaults;
use crate::schema::drift::object;
use crate::store::Store;
use crate::store::error::query_by;

const OTHER_ROLES: &str = "other roles";

/// A row of `check_roles.sql`.
struct Access {
    roles: String,
    /// Whether it goes beyond what an application needs.
    is_dangerous: bool,
    /// On the table `outbox`.
    privileges: Vec<String>,
    relations: Vec<String>,
    functions: Vec<String>,
    writes_all_data: bool,
}

/// One check for each set of roles with the same access.
pub(crate) async fn check_other_roles(store: &Store, deadline: Instant) -> Vec<Check> {
    let objects = object::expected().iter().filter(|it| it.is_relation() || it.kind == "sequence");
    let relations: Vec<_> = objects.map(|it| it.name).chain([defaults::OUTBOX]).map(str::to_owned).collect();
    let query = sqlx::query_file_as!(Access, "src/inspect/sql/check_roles.sql", &relations);
    match query_by(deadline, query.fetch_all(store.executor())).await {
        Ok(found) => found.iter().map(Access::check).collect(),
        Err(failed) => vec![Check::new(OTHER_ROLES, State::Unknown, failed.finding)],
    }
}

impl Access {
    fn check(&self) -> Check {
        let Self { roles, .. } = self;
        let [privileges, relations, functions] =
            [&self.privileges, &self.relations, &self.functions].map(|names| names.join(", "));

        let can = [
            (!privileges.is_empty()).then(|| format!("use {privileges} on outbox")),
            (!functions.is_empty()).then(|| format!("call {functions} with the owner's privileges")),
            self.writes_all_data.then(|| "write to every table".to_owned()),
        ];
        let finding = format!("{roles} can {}", can.into_iter().flatten().collect::<Vec<_>>().join(", and "));

        if !self.is_dangerous {
            return Check::ok(OTHER_ROLES, finding);
        }

        let revokes = [
            (!relations.is_empty()).then(|| format!("REVOKE ALL ON {relations} FROM {roles}")),
            (!functions.is_empty()).then(|| format!("REVOKE ALL ON FUNCTION {functions} FROM {roles}")),
            self.writes_all_data.then(|| format!("REVOKE pg_write_all_data FROM {roles}")),
        ];
        let finding = format!(
            "{finding}: if that is intended, run `COMMENT ON ROLE name IS 'outbox: reviewed'`; otherwise grant a role of \
             `outbox migrate --roles` where one is needed, then run `{}`",
            revokes.into_iter().flatten().collect::<Vec<_>>().join("; ")
        );
        Check::new(OTHER_ROLES, State::Warning, finding)
    }
}
