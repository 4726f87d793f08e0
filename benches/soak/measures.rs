//! What is checked.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use sqlx::{Connection as _, PgConnection};
use tokio::process::Child;

use super::load::Witness;
use bench_support::count;
use bench_support::process::resident;
use test_support::Database;

/// Of the dispatchers, and the least there is: what is old enough to be purged comes early in the run.
pub(crate) const RETENTION: Duration = Duration::from_mins(5);
/// Connections are open by then, and everything was used once.
const STARTED: Duration = Duration::from_mins(1);
/// What is old goes once a minute, vacuum comes once a minute, and then the room has to be used again.
const PURGED: Duration = RETENTION.saturating_add(Duration::from_mins(3));

/// Something that may vary and must not grow.
pub(crate) struct Measure {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    /// From when on it should be level.
    pub(crate) level_from: Duration,
    /// So much more is no growth, however little there was.
    pub(crate) slack: f64,
    /// It is judged by the minimum of this many consecutive samples.
    pub(crate) window: usize,
}

pub(crate) const MEASURES: [Measure; 8] = [
    Measure { name: "memory of the larger dispatcher", unit: "MiB", level_from: STARTED, slack: 1.0, window: 1 },
    Measure { name: "connections", unit: "", level_from: STARTED, slack: 2.0, window: 1 },
    Measure { name: "tables", unit: "MiB", level_from: PURGED, slack: 0.5, window: 1 },
    Measure { name: "indexes", unit: "MiB", level_from: PURGED, slack: 0.5, window: 1 },
    // What each minute's vacuum leaves. In between, the count depends on how soon a purge follows it.
    Measure { name: "dead rows", unit: "", level_from: PURGED, slack: 5_000.0, window: 12 },
    Measure { name: "write-ahead log", unit: "KiB/s", level_from: STARTED, slack: 100.0, window: 1 },
    Measure { name: "commit to accepted, p50", unit: "ms", level_from: STARTED, slack: 10.0, window: 1 },
    Measure { name: "commit to accepted, p99", unit: "ms", level_from: STARTED, slack: 100.0, window: 1 },
];

/// One value a measure, in their order.
pub(crate) type Sample = [f64; MEASURES.len()];

/// A value in three digits, more or less.
pub(crate) fn number(value: f64) -> String {
    if value < 100.0 && value.fract() != 0.0 { format!("{value:.1}") } else { count(value.round() as u64) }
}

/// Of the whole database, so that nothing is forgotten. The write-ahead log is that of the server.
const QUERY: &str = "\
    SELECT (SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()),
           sum(pg_table_size(relid))::float8 / 1048576,
           sum(pg_indexes_size(relid))::float8 / 1048576,
           sum(n_dead_tup)::float8,
           pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::float8 / 1024
    FROM pg_stat_user_tables";

pub(crate) struct Sampler {
    connection: PgConnection,
    witness: Arc<Mutex<Witness>>,
    /// When, and how much log there was.
    before: (Instant, f64),
}

impl Sampler {
    pub(crate) async fn new(database: &Database, witness: Arc<Mutex<Witness>>) -> Self {
        let connection = PgConnection::connect(database.url()).await.unwrap();
        let mut sampler = Self { connection, witness, before: (Instant::now(), 0.0) };
        sampler.before.1 = sampler.query().await.4;
        sampler
    }

    async fn query(&mut self) -> (i64, f64, f64, f64, f64) {
        sqlx::query_as(QUERY).fetch_one(&mut self.connection).await.unwrap()
    }

    pub(crate) async fn sample(&mut self, dispatchers: &[Child]) -> Sample {
        let memory = dispatchers.iter().map(|child| resident(child).expect("a dispatcher has ended").now_mib);
        let memory = memory.fold(0.0, f64::max);
        let (connections, tables, indexes, dead, log) = self.query().await;
        let (since, log_before) = std::mem::replace(&mut self.before, (Instant::now(), log));
        let log = (log - log_before) / since.elapsed().as_secs_f64();
        let latencies = self.witness.lock().unwrap().take_latencies();
        [memory, connections as f64, tables, indexes, dead, log, latencies.median(), latencies.percentile(99)]
    }
}
