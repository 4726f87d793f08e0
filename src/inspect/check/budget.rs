//! Whether PostgreSQL has room for the connections of two replicas, and for the application.
//!
//! A replica of a Rust service also has its application's pool, on which its functions run, and any other
//! handler has a pool too. Their sizes are not visible here. So this can show that two replicas do not fit, but
//! never how many do.

use tokio::time::Instant;

use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::store::error::query_by;
use crate::store::{Address, Login, Store};

const BUDGET: &str = "pool budget";

/// For availability, or during a rolling update.
const REPLICAS: u32 = 2;

/// What must remain for the application and for commands, beyond the connections that they have now.
const RESERVE: u32 = 5;

/// A pool that a process opens.
pub(crate) struct PlannedPool {
    pub(crate) login: Login,
    pub(crate) size: u32,
    pub(crate) user: PoolUser,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PoolUser {
    Dispatcher {
        listens: bool,
    },
    /// A direct route to an inbox.
    Route,
}

/// The connections with one URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Budget {
    idle: u32,
    peak: u32,
    processes: u32,
}

impl Budget {
    fn of(address: Address, processes: &[Vec<PlannedPool>]) -> Self {
        let mut budget = Self::default();
        for process in processes {
            let pools: Vec<_> = process.iter().filter(|pool| pool.login.address() == Some(address)).collect();
            let listener = u32::from(pools.iter().any(|pool| pool.user == PoolUser::Dispatcher { listens: true }));
            let dispatchers = pools.iter().filter(|pool| pool.user != PoolUser::Route).count() as u32;
            budget.idle += dispatchers + listener;
            budget.peak = pools.iter().map(|pool| pool.size).fold(budget.peak + listener, u32::saturating_add);
            budget.processes += u32::from(!pools.is_empty());
        }
        budget
    }

    fn judge(self, database: &str, room: i64, has_pooler: bool) -> Check {
        let Self { idle, peak, processes } = self;
        let holder = if processes > 1 { "one replica of each service" } else { "one replica" };
        let need = format!(
            "{holder} opens up to {peak} connections to {database}, and keeps {idle} when idle, not counting the \
             pools of your application and its handlers"
        );
        let replicas_peak = peak.saturating_mul(REPLICAS);

        if room < i64::from(replicas_peak) + i64::from(RESERVE) {
            let finding = format!(
                "{need}; {REPLICAS} replicas can lock out the application, since they need {replicas_peak} and should \
                 leave it {RESERVE}, but the limits have room for {}: raise max_connections or the CONNECTION LIMIT \
                 of the database or the role, lower --database-connections, or use a pooler",
                room.max(0)
            );
            return Check::new(BUDGET, State::Warning, finding);
        }

        let limit = if has_pooler {
            format!(
                "the size of the pooler's session pool is not visible here: {REPLICAS} replicas need {replicas_peak} \
                 of it, beside those pools"
            )
        } else {
            format!("the limits now have room for {room} connections")
        };
        Check::ok(BUDGET, format!("{need}; {limit}"))
    }
}

/// One finding for each database URL of these processes. A database that cannot be reached is left
/// to the other checks, and a pooler has limits of its own.
pub(crate) async fn check_budgets(processes: &[Vec<PlannedPool>]) -> Vec<Check> {
    let mut seen = Vec::new();
    let mut checks = Vec::new();
    for PlannedPool { login, .. } in processes.iter().flatten() {
        let Some(address) = login.address().filter(|address| !seen.contains(address)) else { continue };
        seen.push(address);
        let Ok(store) = Store::log_in_by(login.clone(), 1).await else { continue };
        if !store.is_pooled() {
            checks.push(check_budget(&store, Budget::of(address, processes)).await);
        }
        store.close().await;
    }
    checks
}

async fn check_budget(store: &Store, budget: Budget) -> Check {
    let query = sqlx::query_file!("src/inspect/sql/check_connections.sql").fetch_one(store.executor());
    match query_by(Instant::now() + CHECK_TIMEOUT, query).await {
        // Replicas that are running already must not count twice.
        Ok(found) => budget.judge(&found.database, found.left + found.ours, found.has_pooler),
        Err(failed) => failed.of(BUDGET),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISPATCHER: PoolUser = PoolUser::Dispatcher { listens: true };

    fn pool(url: &'static str, user: PoolUser) -> PlannedPool {
        PlannedPool { login: Login::new(move || Ok(url.to_owned())), size: 4, user }
    }

    #[test]
    fn pools_with_one_url_add_up_and_share_a_listener() {
        let bank = vec![pool("postgres://db/bank", DISPATCHER), pool("postgres://db/bank?schema=ledger", DISPATCHER)];
        let shop = vec![pool("postgres://db/shop", DISPATCHER), pool("postgres://db/bank", PoolUser::Route)];
        let address = bank[0].login.address().unwrap();
        assert_eq!(Budget::of(address, &[bank, shop]), Budget { idle: 3, peak: 13, processes: 2 });
    }

    #[test]
    fn two_replicas_must_leave_a_reserve() {
        let budget = Budget { idle: 5, peak: 17, processes: 1 };
        assert_eq!([38, 39].map(|room| budget.judge("bank", room, false).state), [State::Warning, State::Ok]);
    }

    #[test]
    fn it_names_what_it_has_not_counted_and_no_number_of_replicas() {
        let budget = Budget { idle: 2, peak: 6, processes: 1 };
        assert_eq!(
            budget.judge("bank", 41, false).finding,
            "one replica opens up to 6 connections to bank, and keeps 2 when idle, not counting the pools of your \
             application and its handlers; the limits now have room for 41 connections"
        );
    }
}
