//! Transactions that wait for the order guard, and the transactions that hold it.

use std::fmt;
use std::time::Duration;

use humantime::format_duration;
use serde::Serialize;

use crate::store::{Store, StoreError, failed};

/// A sentence names no more waiters.
const MAX_NAMED: usize = 10;

/// PostgreSQL cuts an `application_name` to this length.
const MAX_APPLICATION_BYTES: usize = 63;

/// The sessions that wait for one aggregate's guard.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct GuardWait {
    /// `None` if the guard row is uncommitted, and no waiter shows its key.
    pub(crate) aggregate_id: Option<String>,
    /// Whether `aggregate_id` is only the start of the id.
    pub(crate) is_truncated: bool,
    /// Of the first waiter.
    pub(crate) waiting_seconds: f64,
    /// Longest wait first.
    pub(crate) waiters: Vec<Waiter>,
    pub(crate) holder: Holder,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Waiter {
    pid: i32,
    user: Option<String>,
    application: Option<String>,
    waiting_seconds: f64,
}

/// PostgreSQL shows `state` and `transaction_seconds` only to the same role, and to `pg_read_all_stats`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Holder {
    /// `None` for a prepared transaction.
    pid: Option<i32>,
    transaction: String,
    user: Option<String>,
    application: Option<String>,
    state: Option<String>,
    transaction_seconds: Option<f64>,
}

/// The waits that have lasted a second, longest first.
pub(crate) async fn guard_waits(store: &Store) -> Result<Vec<GuardWait>, StoreError> {
    let query = sqlx::query_file!("src/inspect/sql/guard_waits.sql");
    let rows = query.fetch_all(store.executor()).await.map_err(failed("search for waits for the order guard"))?;

    let mut waits: Vec<GuardWait> = Vec::new();
    for row in rows {
        let shown = ApplicationName::parse(row.application.as_deref());
        let is_truncated = row.aggregate_id.is_none() && shown.is_truncated;
        let aggregate_id = row.aggregate_id.or(shown.aggregate_id);
        let waiter =
            Waiter { pid: row.pid, user: row.user, application: shown.own, waiting_seconds: row.waiting_seconds };

        let is_same = |wait: &&mut GuardWait| {
            wait.aggregate_id == aggregate_id && wait.holder.transaction == row.holder_transaction
        };
        if let Some(wait) = waits.iter_mut().find(is_same) {
            wait.waiters.push(waiter);
            continue;
        }

        let holder = Holder {
            pid: row.holder_pid,
            transaction: row.holder_transaction,
            user: row.holder_user,
            application: ApplicationName::parse(row.holder_application.as_deref()).own,
            state: row.holder_state,
            transaction_seconds: row.holder_seconds,
        };
        let waiting_seconds = waiter.waiting_seconds;
        waits.push(GuardWait { aggregate_id, is_truncated, waiting_seconds, waiters: vec![waiter], holder });
    }
    Ok(waits)
}

/// While a producer takes a guard, its `application_name` is `guard: AGGREGATE | OWN`.
#[derive(Debug, Default, PartialEq, Eq)]
struct ApplicationName {
    aggregate_id: Option<String>,
    is_truncated: bool,
    own: Option<String>,
}

impl ApplicationName {
    fn parse(name: Option<&str>) -> Self {
        let name = name.unwrap_or_default();
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        match name.strip_prefix("guard: ").map(|rest| (rest, rest.split_once(" | "))) {
            Some((_, Some((id, own)))) => Self { aggregate_id: given(id), is_truncated: false, own: given(own) },
            Some((rest, None)) if name.len() >= MAX_APPLICATION_BYTES => {
                let whole = rest.strip_suffix(" |").or_else(|| rest.strip_suffix(' '));
                Self { aggregate_id: given(whole.unwrap_or(rest)), is_truncated: whole.is_none(), own: None }
            }
            _ => Self { own: given(name), ..Self::default() },
        }
    }
}

impl GuardWait {
    /// The aggregate, as a sentence names it.
    pub(crate) fn aggregate(&self) -> String {
        match &self.aggregate_id {
            Some(id) if self.is_truncated => format!("{id}..."),
            Some(id) => id.clone(),
            None => "an unknown aggregate".to_owned(),
        }
    }

    /// The waiters, as a sentence names them.
    pub(crate) fn sessions(&self) -> String {
        let session = |it: &Waiter| it.pid.to_string() + &details(it.user.as_deref(), it.application.as_deref(), []);
        let named = self.waiters.iter().take(MAX_NAMED).map(session).collect::<Vec<_>>().join(", ");
        match self.waiters.len() {
            1 => format!("session {named}"),
            ..=MAX_NAMED => format!("sessions {named}"),
            all => format!("sessions {named} and {} more", all - MAX_NAMED),
        }
    }
}

impl Holder {
    /// Without its state and age, so that the text stays the same while the wait lasts.
    pub(crate) fn name(&self) -> String {
        self.described([])
    }

    fn described(&self, more: impl IntoIterator<Item = String>) -> String {
        match self.pid {
            Some(pid) => format!("session {pid}{}", details(self.user.as_deref(), self.application.as_deref(), more)),
            None => format!("the prepared transaction {}", self.transaction),
        }
    }
}

/// The finding and its remedy, for `status`, `check` and the console.
impl fmt::Display for GuardWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |seconds: f64| format_duration(Duration::from_secs(seconds as u64));
        let (has, up_to) = if self.waiters.len() == 1 { ("has", "") } else { ("have", "up to ") };
        let open = self.holder.transaction_seconds.map(|seconds| format!("open for {}", time(seconds)));
        write!(
            f,
            "{} {has} waited {up_to}{} for the order guard of {}, which {} holds: ",
            self.sessions(),
            time(self.waiting_seconds),
            self.aggregate(),
            self.holder.described(self.holder.state.clone().into_iter().chain(open))
        )?;
        match self.holder.pid {
            Some(pid) => write!(f, "if it hangs, roll it back with SELECT pg_terminate_backend({pid})"),
            None => f.write_str("find it in pg_prepared_xacts, and have its transaction manager end it"),
        }
    }
}

/// What is known of a session, in parentheses.
fn details(user: Option<&str>, application: Option<&str>, more: impl IntoIterator<Item = String>) -> String {
    let names = [user.map(|name| format!("role {name}")), application.map(|name| format!("application {name}"))];
    let known: Vec<_> = names.into_iter().flatten().chain(more).collect();
    if known.is_empty() { String::new() } else { format!(" ({})", known.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_id_is_marked_as_truncated() {
        for (length, kept, is_truncated) in [(53, 53, false), (54, 54, false), (55, 55, false), (90, 56, true)] {
            let name = format!("guard: {} | shop", "x".repeat(length));
            let expected = ApplicationName { aggregate_id: Some("x".repeat(kept)), is_truncated, own: None };
            assert_eq!(ApplicationName::parse(Some(&name[..MAX_APPLICATION_BYTES])), expected);
        }
    }

    #[test]
    fn another_name_shows_no_aggregate() {
        let expected = ApplicationName { own: Some("guard: shop".to_owned()), ..ApplicationName::default() };
        assert_eq!(ApplicationName::parse(Some("guard: shop")), expected);
    }
}
