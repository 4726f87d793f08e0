//! P8: what each statement reads, on large tables of several shapes, with good statistics, stale ones and none.

use std::collections::BTreeSet;
use std::time::Duration;

use ordered_outbox::internals::{ClaimRequest, Look, sql};
use ordered_outbox::{Store, internals};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};

use test_support::{Database, Postgres, ids, request, seed, transitions};

/// Rows of each table.
const ROWS: u64 = 100_000;

/// A table of `ROWS` rows; `n` counts them.
struct Shape {
    name: &'static str,
    aggregate_id: &'static str,
    status: &'static str,
    parked: &'static str,
}

const UNIFORM: Shape =
    Shape { name: "100,000 x 1", aggregate_id: "'order-' || n", status: "'pending'", parked: "false" };
const HOT: Shape = Shape {
    name: "1 x 99,000 and 1,000 x 1",
    aggregate_id: "CASE WHEN n % 100 = 0 THEN 'order-' || n ELSE 'hot' END",
    status: "'pending'",
    parked: "false",
};
const TWENTY: Shape = Shape {
    name: "20 x 5,000, half of it parked",
    aggregate_id: "'order-' || n % 20",
    status: "'pending'",
    parked: "n > 50000",
};
const GATED: Shape = Shape {
    name: "1,000 gated x 100, half of it parked",
    aggregate_id: "'order-' || n % 1000",
    status: "CASE WHEN n <= 1000 THEN 'dead' ELSE 'pending' END",
    parked: "n > 50000",
};

/// What a statement may read.
struct Guard {
    name: &'static str,
    sql: &'static str,
    arguments: &'static str,
    /// What has to be there, in the same transaction.
    given: &'static str,
    /// The index that leads to its rows, and the others it may use.
    leads: &'static str,
    others: &'static [&'static str],
    /// Most rows that all scans together step over, and most shared buffers.
    rows: u64,
    buffers: u64,
}

/// Found once for each table, not for each statement.
const FIND: &str = "CREATE TABLE oldest AS SELECT id FROM outbox WHERE status = 'pending' ORDER BY available_at, id LIMIT 500; \
    CREATE TABLE heads AS SELECT min(id) AS id FROM outbox GROUP BY aggregate_id ORDER BY 1 LIMIT 1000";

/// The 500 oldest pending rows are leased.
const LEASED: &str = "UPDATE outbox SET status = 'processing', parked = false, lease_owner = 'w', attempts = 12, \
    lease_until = now() - interval '1 minute' WHERE id = ANY (ARRAY(SELECT id FROM oldest))";

const FINISHED: &str = "UPDATE outbox SET status = 'done', parked = false, done_at = now() - interval '1 day' \
    WHERE id > 99000";

const LEASES: &str = "ARRAY(SELECT id FROM outbox WHERE status = 'processing' ORDER BY id), \
    ARRAY(SELECT lease_version FROM outbox WHERE status = 'processing' ORDER BY id)";

/// The heads of up to 1,000 aggregates are dead.
const GATED_HEADS: &str = "UPDATE outbox SET status = 'dead', parked = false WHERE status <> 'dead' \
    AND id = ANY (ARRAY(SELECT id FROM heads))";

const GATES: &str = "ARRAY(SELECT id FROM outbox WHERE status = 'dead' ORDER BY id)";

/// A claim looks up the bound of each of up to 1,000 aggregates.
const BOUND_LOOKUPS: u64 = 2_000;

/// A statement that writes also steps over the row versions that earlier guards rolled back. VACUUM would remove them,
/// but also refresh the stale statistics under test. How many get pruned depends on other sessions.
const LEFTOVERS: u64 = 6_000;

/// The rows that `claim_untried.sql` scans and sorts.
const UNTRIED_WINDOW: u64 = 10_000;

/// This runs first. It probes the predecessors of the very rows that the other guards change and roll back.
const TAKEOVER: &[Guard] = &[Guard {
    name: "take_over",
    sql: sql::TAKE_OVER,
    arguments: "'w', 60, '{\"order\": \"orders.fifo\"}', 13, 100, 16777216, '0001-01-01'",
    given: LEASED,
    leads: "outbox_leased",
    others: &[
        "outbox_done_by_aggregate",
        "outbox_reopened_pkey",
        "outbox_unfinished",
        "outbox_pkey",
        "outbox_hold_pkey",
    ],
    rows: 3_000,
    buffers: 9_000,
}];

const GUARDS: &[Guard] = &[
    Guard {
        name: "claim",
        sql: sql::CLAIM,
        arguments: "'w', 60, '{\"order\": \"orders.fifo\"}', '0001-01-01', 0, 1000, 100, 16777216, 10, 100, 9, now(), \
            '{\"order\": [\"Failing\"]}'",
        given: "",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_pkey",
            "outbox_leased",
            "outbox_hold_pkey",
        ],
        rows: 2_500,
        buffers: 6_600 + BOUND_LOOKUPS,
    },
    Guard {
        name: "claim_further_on",
        sql: sql::CLAIM,
        arguments: "'w', 60, '{}', now() - interval '59 minutes 35 seconds', 0, 1000, 100, 16777216, 10, 100, 9, now(), \
            '{\"order\": [\"Failing\"]}'",
        given: "",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_pkey",
            "outbox_leased",
            "outbox_hold_pkey",
        ],
        rows: 2_500,
        buffers: 6_600 + BOUND_LOOKUPS,
    },
    // Before the next one, whose rolled-back holds it would step over.
    Guard {
        name: "claim_lone",
        sql: sql::CLAIM_LONE,
        arguments: "'w', 60, '{\"order\": \"orders.fifo\"}', '0001-01-01', 0, 100, 16777216, 9, now()",
        given: "",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_pkey",
            "outbox_hold_pkey",
        ],
        rows: 1_000,
        buffers: 6_600,
    },
    Guard {
        name: "claim_beside_holds",
        sql: sql::CLAIM,
        arguments: "'w', 60, '{\"order\": \"orders.fifo\"}', '0001-01-01', 0, 1000, 100, 16777216, 10, 100, 9, now(), \
            '{\"order\": [\"Failing\"]}'",
        given: "INSERT INTO outbox_hold (kind, name, reason, held_by) SELECT kind, 'held-' || n, 'why', 'ann' \
            FROM generate_series(1, 10000) AS n CROSS JOIN (VALUES ('aggregate'), ('queue')) AS k (kind)",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_pkey",
            "outbox_leased",
            "outbox_hold_pkey",
        ],
        rows: 2_500,
        buffers: 7_600 + BOUND_LOOKUPS,
    },
    Guard {
        name: "extend",
        sql: sql::EXTEND,
        arguments: "'#2', 60, '{}', '{499, 500}', '{w, w}', '{50, 50}', 16777216, 9, now()",
        given: "UPDATE outbox SET status = 'processing', lease_owner = 'w', lease_until = now() + interval '1 minute' \
            WHERE id <= 500 AND aggregate_id IN (SELECT aggregate_id FROM outbox WHERE id IN (499, 500))",
        leads: "outbox_unfinished",
        others: &["outbox_pkey", "outbox_hold_pkey", "outbox_reopened_pkey"],
        rows: 1_000,
        buffers: 9_000 + LEFTOVERS,
    },
    Guard {
        name: "claim_untried",
        sql: sql::CLAIM_UNTRIED,
        arguments: "'w', 60, '{}', '{order}', 100, 16777216, '0001-01-01'",
        given: "",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_pkey",
            "outbox_hold_pkey",
        ],
        rows: UNTRIED_WINDOW + 1_500,
        buffers: 14_000 + BOUND_LOOKUPS,
    },
    Guard {
        name: "fronts",
        sql: include_str!("../../src/dispatcher/sql/fronts.sql"),
        arguments: "'0001-01-01', '0001-01-01', now(), 99000",
        given: "",
        leads: "outbox_ready",
        others: &["outbox_pkey", "outbox_leased"],
        rows: 1_100,
        buffers: 4_000,
    },
    Guard {
        name: "finalize",
        sql: sql::FINALIZE,
        arguments: "LEASES, array_fill('done'::text, ARRAY[500]), array_fill(0::float8, ARRAY[500]), \
            array_fill(NULL::text, ARRAY[500]), array_fill('m'::text, ARRAY[500]), array_fill('1'::text, ARRAY[500]), \
            array_fill('orders.fifo'::text, ARRAY[500]), array_fill(true, ARRAY[500]), array_fill(false, ARRAY[500]), \
            array_fill(NULL::text, ARRAY[500]), array_fill(NULL::text, ARRAY[500]), \
            array_fill(pg_postmaster_start_time(), ARRAY[500])",
        given: LEASED,
        leads: "outbox_pkey",
        others: &["outbox_unfinished"],
        rows: 4_000,
        buffers: 22_000 + LEFTOVERS,
    },
    Guard {
        name: "busy",
        sql: include_str!("../../src/dispatcher/sql/busy.sql"),
        arguments: "LEASES",
        given: LEASED,
        leads: "outbox_pkey",
        others: &[],
        rows: 600,
        buffers: 4_500,
    },
    Guard {
        name: "release",
        sql: include_str!("../../src/dispatcher/sql/release.sql"),
        arguments: "LEASES, array_fill(true, ARRAY[500])",
        given: LEASED,
        leads: "outbox_pkey",
        others: &[],
        rows: 1_200,
        buffers: 18_000 + LEFTOVERS,
    },
    Guard {
        name: "park",
        sql: include_str!("../../src/dispatcher/sql/park.sql"),
        arguments: "'0001-01-01', 0, 500, 0",
        given: "",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_pkey",
            "outbox_hold_pkey",
        ],
        rows: 6_000,
        buffers: 21_000 + LEFTOVERS,
    },
    Guard {
        name: "sweep",
        sql: include_str!("../../src/dispatcher/sql/sweep.sql"),
        arguments: "'', 500",
        given: "",
        leads: "outbox_parked",
        others: &["outbox_unfinished", "outbox_pkey", "outbox_hold_pkey"],
        rows: 1_200,
        buffers: 5_700,
    },
    Guard {
        name: "reap",
        sql: include_str!("../../src/dispatcher/sql/reap.sql"),
        arguments: "12, 100, '0001-01-01', '{payment}'",
        given: LEASED,
        leads: "outbox_leased",
        others: &["outbox_pkey"],
        rows: 3_000,
        buffers: 5_500,
    },
    Guard {
        name: "purge",
        sql: include_str!("../../src/dispatcher/sql/purge.sql"),
        arguments: "60, 500, '0001-01-01', 0, '{1}', now()",
        given: FINISHED,
        leads: "outbox_done",
        others: &["outbox_pkey", "outbox_unfinished", "outbox_guard_pkey", "outbox_replaced_pkey"],
        rows: 3_000,
        buffers: 10_000,
    },
    Guard {
        name: "sample_take",
        sql: include_str!("../../src/inspect/sql/sample_take.sql"),
        arguments: "0, '0001-01-01', '0001-01-01'",
        given: "SET LOCAL enable_bitmapscan = off; SET LOCAL enable_seqscan = off",
        leads: "outbox_ready",
        others: &[
            "outbox_done_by_aggregate",
            "outbox_reopened_pkey",
            "outbox_unfinished",
            "outbox_leased",
            "outbox_dead",
            "outbox_done",
            "outbox_parked",
            "outbox_sample_pkey",
            "outbox_hold_pkey",
            "outbox_failure_open",
            "outbox_wait_pkey",
            "outbox_pkey",
            "pg_class_oid_index",
        ],
        rows: 40_000,
        buffers: 40_000,
    },
    Guard {
        name: "unpark_head",
        sql: include_str!("../../src/operator/sql/unpark_head.sql"),
        arguments: "'order-7'",
        given: "",
        leads: "outbox_unfinished",
        others: &["outbox_pkey"],
        rows: 10,
        buffers: 900,
    },
    Guard {
        name: "unpark_next",
        sql: include_str!("../../src/operator/sql/unpark_next.sql"),
        arguments: "'{1}'",
        given: "",
        leads: "outbox_unfinished",
        others: &["outbox_pkey"],
        rows: 10,
        buffers: 900,
    },
];

/// What people list and answer. Behind the others: what these leave when it is taken back is more than a claim should have to
/// step over.
const PEOPLES: &[Guard] = &[
    Guard {
        name: "inversions",
        sql: include_str!("../../src/dispatcher/sql/inversions.sql"),
        arguments: "UNTOUCHED, 50000, 900",
        given: "",
        leads: "outbox_pkey",
        others: &[],
        rows: 2_000,
        buffers: 8_000,
    },
    Guard {
        name: "gates",
        sql: include_str!("../../src/inspect/sql/gates.sql"),
        arguments: "0, 10000, NULL, NULL, NULL, NULL, false",
        given: GATED_HEADS,
        leads: "outbox_dead",
        others: &["outbox_unfinished"],
        rows: 2_100,
        buffers: 20_000,
    },
    Guard {
        name: "gates_waiting",
        sql: include_str!("../../src/inspect/sql/gates_waiting.sql"),
        // few enough for what waits behind each to be sorted, all together
        arguments: "GATES[1:20], KEYS[1:20], 100",
        given: GATED_HEADS,
        leads: "outbox_unfinished",
        others: &[],
        rows: 2_100,
        buffers: 45_000,
    },
    Guard {
        name: "gates_next_age",
        sql: include_str!("../../src/inspect/sql/gates_next_age.sql"),
        arguments: "GATES[1:20], KEYS[1:20]",
        given: GATED_HEADS,
        leads: "outbox_unfinished",
        others: &[],
        rows: 2_100,
        buffers: 45_000,
    },
    Guard {
        name: "retry",
        sql: include_str!("../../src/operator/sql/retry.sql"),
        arguments: "GATES, array_fill(0::bigint, ARRAY[1000]), 'ann', 'why', 'dead'",
        given: GATED_HEADS,
        leads: "outbox_pkey",
        others: &[],
        rows: 2_100,
        buffers: 45_000,
    },
    Guard {
        name: "skip",
        sql: include_str!("../../src/operator/sql/skip.sql"),
        arguments: "GATES, array_fill(0::bigint, ARRAY[1000]), 'ann', 'why', 'dead'",
        given: GATED_HEADS,
        leads: "outbox_pkey",
        others: &[],
        rows: 2_100,
        buffers: 45_000,
    },
    Guard {
        name: "history",
        sql: include_str!("../../src/inspect/sql/history.sql"),
        arguments: "'order-7', 99900, 100, NULL",
        given: FINISHED,
        leads: "outbox_done_by_aggregate",
        others: &["outbox_unfinished"],
        rows: 200,
        // 2,100 for each index
        buffers: 4_200,
    },
    Guard {
        name: "known_aggregates",
        sql: include_str!("../../src/registry/sql/known_aggregates.sql"),
        arguments: "'{Order-7,order-7}'",
        given: "",
        leads: "outbox_unfinished",
        others: &["outbox_guard_pkey", "outbox_done_by_aggregate"],
        rows: 100,
        // As for the history: up to 2,100 for the dead entries of each index.
        buffers: 4_200,
    },
    Guard {
        name: "stored_aggregates",
        sql: include_str!("../../src/operator/sql/stored_aggregates.sql"),
        arguments: "'{Order-7,order-7}'",
        given: "",
        leads: "outbox_unfinished",
        others: &["outbox_received_pkey", "outbox_done_by_aggregate"],
        rows: 100,
        // As for the history: up to 2,100 for the dead entries of each index.
        buffers: 4_200,
    },
    Guard {
        name: "verify_span",
        sql: include_str!("../../src/inspect/sql/verify_span.sql"),
        arguments: "",
        given: "",
        leads: "outbox_pkey",
        others: &[],
        rows: 2,
        buffers: 50,
    },
    Guard {
        name: "verify_rows",
        sql: include_str!("../../src/inspect/sql/verify_rows.sql"),
        arguments: "50000, 2000",
        given: "",
        leads: "outbox_pkey",
        others: &[],
        rows: 2_100,
        buffers: 2_100,
    },
    Guard {
        name: "verify_order",
        sql: include_str!("../../src/inspect/sql/verify_order.sql"),
        arguments: "UNTOUCHED, UNTOUCHED, array_fill(true, ARRAY[1000])",
        given: "",
        leads: "outbox_pkey",
        others: &["outbox_audit_name", "outbox_queue_reader_pkey"],
        rows: 2_100,
        buffers: 20_000,
    },
    Guard {
        name: "verify_leases",
        sql: include_str!("../../src/inspect/sql/verify_leases.sql"),
        arguments: "10000",
        given: LEASED,
        leads: "outbox_leased",
        others: &["outbox_unfinished", "outbox_hold_pkey", "outbox_destination_pkey"],
        rows: 1_100,
        buffers: 6_000,
    },
    Guard {
        name: "verify_parked",
        sql: include_str!("../../src/inspect/sql/verify_parked.sql"),
        arguments: "'', 1000",
        given: "",
        leads: "outbox_parked",
        others: &["outbox_unfinished", "outbox_hold_pkey"],
        rows: 2_100,
        buffers: 12_000,
    },
];

/// Every node of a plan.
fn nodes(plan: &Value) -> Vec<&Value> {
    let below = plan["Plans"].as_array().into_iter().flatten().flat_map(nodes);
    std::iter::once(plan).chain(below).collect()
}

/// Rows a node handed on or threw away, over all its loops.
fn stepped_over(node: &Value) -> u64 {
    let of = |name: &str| node[name].as_f64().unwrap_or(0.0);
    let a_loop = of("Actual Rows") + of("Rows Removed by Filter") + of("Rows Removed by Index Recheck");
    (a_loop * of("Actual Loops")).ceil() as u64
}

/// These run last, so that no other guard steps over the leases that they roll back.
const RECOVERIES: &[Guard] = &[
    Guard {
        name: "release_expired",
        sql: include_str!("../../src/dispatcher/sql/release_expired.sql"),
        arguments: "'{order}', '0001-01-01', 3",
        given: LEASED,
        leads: "outbox_leased",
        others: &["outbox_pkey"],
        rows: 1_200,
        buffers: 18_000 + LEFTOVERS,
    },
    Guard {
        name: "release_lost",
        sql: include_str!("../../src/dispatcher/sql/release_lost.sql"),
        arguments: "'{w}', 60",
        given: LEASED,
        leads: "outbox_leased",
        others: &["outbox_pkey"],
        rows: 1_200,
        buffers: 18_000 + LEFTOVERS,
    },
];

impl Guard {
    /// Whether its arguments name rows that have to be there.
    fn is_of_some_rows(&self) -> bool {
        ["LEASES", "GATES"].iter().any(|rows| self.arguments.contains(rows))
    }

    /// How it is executed: one without arguments has no parentheses.
    fn call(&self, arguments: &str) -> String {
        // No guard updates these 1,000 rows, so none leaves dead versions that would count as this one's reads.
        let untouched: Vec<_> = (49_001..=50_000).map(|id| id.to_string()).collect();
        let arguments = arguments.replace("UNTOUCHED", &format!("'{{{}}}'", untouched.join(",")));

        if arguments.is_empty() { self.name.to_owned() } else { format!("{} ({arguments})", self.name) }
    }

    async fn prepare(&self, connection: &mut PgConnection) {
        let prepare = format!("PREPARE {} AS {}", self.name, self.sql);
        connection.execute(sqlx::raw_sql(AssertSqlSafe(prepare))).await.unwrap();
    }

    /// Runs it, explained, and takes everything back.
    async fn hold(&self, connection: &mut PgConnection, case: &str, more_rows: u64) {
        let mut tx = connection.begin().await.unwrap();
        if !self.given.is_empty() {
            tx.execute(sqlx::raw_sql(self.given)).await.unwrap();
        }
        // arguments of EXECUTE may not be subqueries
        let mut arguments = self.arguments.to_owned();
        if arguments.contains("LEASES") {
            let [ids, versions]: [String; 2] = sqlx::query_as::<_, (String, String)>(AssertSqlSafe(format!(
                "SELECT a::text, b::text FROM (SELECT {LEASES}) AS leases (a, b)"
            )))
            .fetch_one(&mut *tx)
            .await
            .map(|(ids, versions)| [ids, versions])
            .unwrap();
            arguments = arguments.replace("LEASES", &format!("'{ids}', '{versions}'"));
        }
        if arguments.contains("KEYS") {
            let of_gates =
                format!("SELECT (SELECT aggregate_id FROM outbox WHERE id = gate) FROM unnest({GATES}) AS gate");
            let keys = sqlx::query_scalar(AssertSqlSafe(format!("SELECT ARRAY({of_gates})::text")));
            let keys: String = keys.fetch_one(&mut *tx).await.unwrap();
            arguments = arguments.replace("KEYS", &format!("('{keys}'::text[])"));
        }
        if arguments.contains("GATES") {
            let gates = AssertSqlSafe(format!("SELECT ({GATES})::text"));
            let ids: String = sqlx::query_scalar(gates).fetch_one(&mut *tx).await.unwrap();
            arguments = arguments.replace("GATES", &format!("('{ids}'::bigint[])"));
        }
        let explain = format!("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE {}", self.call(&arguments));
        let explained: Value = sqlx::query_scalar(AssertSqlSafe(explain)).fetch_one(&mut *tx).await.unwrap();
        tx.rollback().await.unwrap();
        let plan = &explained[0]["Plan"];
        let nodes = nodes(plan);
        let scans: Vec<_> = nodes.iter().filter(|node| node["Node Type"].as_str().unwrap().contains("Scan")).collect();
        let indexes: BTreeSet<_> = scans.iter().filter_map(|node| node["Index Name"].as_str()).collect();
        // of a bitmap the rows that it leads to: its entries include those that guards before this one left dead
        let is_read = |node: &Value| match node["Node Type"].as_str().unwrap() {
            "Bitmap Heap Scan" => true,
            "Bitmap Index Scan" => false,
            _ => !node["Index Name"].is_null(),
        };
        let rows: u64 = scans.iter().filter(|node| is_read(node)).map(|node| stepped_over(node)).sum();
        let sorted = nodes.iter().filter(|node| node["Node Type"] == "Sort").map(|node| stepped_over(node)).max();
        let buffers =
            ["Shared Hit Blocks", "Shared Read Blocks"].iter().filter_map(|name| plan[name].as_u64()).sum::<u64>();
        let seen = format!("{} of {case}: {rows} rows, {buffers} buffers, {sorted:?} sorted, {indexes:?}", self.name);
        println!("{seen}");
        let fails = |what: &str| panic!("{what}: {seen}\n{plan:#}");
        if scans.iter().any(|node| node["Node Type"] == "Seq Scan" && node["Relation Name"] == "outbox") {
            fails("reads the whole table");
        }
        if !indexes.contains(self.leads)
            || indexes.iter().any(|index| *index != self.leads && !self.others.contains(index))
        {
            fails("reads by another index");
        }
        let window = if self.name == "claim_untried" { UNTRIED_WINDOW } else { 2_000 };
        if sorted.is_some_and(|sorted| sorted > window) {
            fails("sorts more than its window");
        }
        if rows > self.rows + more_rows || buffers > self.buffers {
            fails("reads too much");
        }
    }
}

/// A connection as the store's.
async fn ours(database: &Database) -> PgConnection {
    let store = Store::connect(database.url(), 1).await.unwrap();
    store.pool().acquire().await.unwrap().detach()
}

/// A connection of an application's pool.
async fn with_settings(database: &Database, settings: &'static str) -> PgConnection {
    let mut connection = PgConnection::connect(database.url()).await.unwrap();
    connection.execute(sqlx::raw_sql(settings)).await.unwrap();
    connection
}

async fn hold(database: &Database, guards: &[Guard], case: &str, has_statistics: bool) {
    // compiled to machine code a plan is the same and takes a second longer
    let custom = "SET jit = off; SET plan_cache_mode = force_custom_plan; SET enable_bitmapscan = off";
    let plain = "SET jit = off; SET plan_cache_mode = force_custom_plan";
    // With bitmap scans and without statistics, a handful of due rows are expected, collected and sorted, all of them:
    // 50 ms a claim here, until the first ANALYZE.
    let due = if has_statistics { 0 } else { ROWS };
    for (session, mut connection, more_rows) in [
        ("store", ours(database).await, 0),
        ("custom plans", with_settings(database, custom).await, 0),
        ("custom plans and bitmap scans", with_settings(database, plain).await, due),
    ] {
        for guard in guards {
            guard.prepare(&mut connection).await;
            guard.hold(&mut connection, &format!("{case}, {session}"), more_rows).await;
        }
    }
}

async fn empty(postgres: Postgres) -> (Database, PgConnection) {
    let database = Database::on(postgres).await;
    let mut connection = PgConnection::connect(database.url()).await.unwrap();
    // statistics come when the test says so
    connection.execute("ALTER TABLE outbox SET (autovacuum_enabled = false)").await.unwrap();
    (database, connection)
}

async fn load(connection: &mut PgConnection, shape: &Shape) {
    let sql = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, parked, available_at) \
         SELECT 'order', {}, 'e', '{{}}', {}, {}, now() - interval '1 hour' + n * interval '1 millisecond' \
         FROM generate_series(1, {ROWS}) AS n",
        shape.aggregate_id, shape.status, shape.parked
    );
    connection.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await.unwrap();
    connection.execute(sqlx::raw_sql(FIND)).await.unwrap();
}

/// Statistics of the empty table; a plan made and kept then; fresh statistics.
async fn hold_shape(shape: &Shape) {
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        connection.execute("ANALYZE outbox").await.unwrap();
        let mut early = ours(&database).await;
        for guard in TAKEOVER.iter().chain(GUARDS).chain(PEOPLES).chain(RECOVERIES) {
            guard.prepare(&mut early).await;
        }
        for _ in 0..20 {
            for guard in
                TAKEOVER.iter().chain(GUARDS).chain(PEOPLES).chain(RECOVERIES).filter(|guard| !guard.is_of_some_rows())
            {
                let settings = if guard.given.starts_with("SET LOCAL") { guard.given } else { "" };
                let execute = format!("BEGIN; {settings}; EXECUTE {}; COMMIT", guard.call(guard.arguments));
                early.execute(sqlx::raw_sql(AssertSqlSafe(execute))).await.unwrap();
            }
        }
        load(&mut connection, shape).await;
        let case = |statistics: &str| format!("{} on {version}, {statistics}", shape.name);
        for guards in [TAKEOVER, GUARDS, PEOPLES, RECOVERIES] {
            for guard in guards {
                guard.hold(&mut early, &case("planned while it was empty"), 0).await;
            }
            hold(&database, guards, &case("statistics of the empty table"), false).await;
        }
        // or claims would step over what people's statements have left
        connection.execute("VACUUM (ANALYZE) outbox").await.unwrap();
        for guards in [TAKEOVER, GUARDS, PEOPLES, RECOVERIES] {
            hold(&database, guards, &case("fresh statistics"), true).await;
        }
    }
}

#[test]
fn every_transition_has_a_guard() {
    transitions::assert_all(|transition| {
        TAKEOVER.iter().chain(GUARDS).chain(PEOPLES).chain(RECOVERIES).any(|guard| transition.is(guard.sql))
    });
}

#[tokio::test]
async fn what_is_read_is_bounded_where_every_row_is_ready() {
    hold_shape(&UNIFORM).await;
}

#[tokio::test]
async fn what_is_read_is_bounded_where_nearly_all_rows_are_of_one_aggregate() {
    hold_shape(&HOT).await;
}

#[tokio::test]
async fn what_is_read_is_bounded_where_few_aggregates_are_deep() {
    hold_shape(&TWENTY).await;
}

#[tokio::test]
async fn what_is_read_is_bounded_where_all_aggregates_are_gated() {
    hold_shape(&GATED).await;
}

#[tokio::test]
async fn what_is_read_is_bounded_where_statistics_were_never_taken() {
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        load(&mut connection, &HOT).await;
        for guards in [TAKEOVER, GUARDS] {
            hold(&database, guards, &format!("{} on {version}, no statistics", HOT.name), false).await;
        }
    }
}

/// A row that waits costs one step, whatever its aggregate has finished: an old snapshot anywhere keeps the index entries
/// of finished rows, and a probe that began at the oldest would step over all of them once for every waiting row.
#[tokio::test]
async fn a_claim_reads_finished_rows_once_per_aggregate() {
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        let mut old = PgConnection::connect(database.url()).await.unwrap();
        let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
            SELECT 'order', CASE WHEN n > 1800 THEN 'other' ELSE 'busy' END, 'e', '{}' FROM generate_series(1, 1801) AS n";
        connection.execute(insert).await.unwrap();
        let mut snapshot = old.begin().await.unwrap();
        snapshot.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ").await.unwrap();
        snapshot.execute("SELECT count(*) FROM outbox").await.unwrap();
        for step in [
            "UPDATE outbox SET status = 'processing', lease_owner = 'w', lease_until = now() + interval '1 hour' WHERE id <= 800",
            "UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL WHERE id <= 800",
            "ANALYZE outbox",
        ] {
            connection.execute(step).await.unwrap();
        }
        let mut ours = ours(&database).await;
        for guard in GUARDS.iter().filter(|guard| ["claim", "park"].contains(&guard.name)) {
            guard.prepare(&mut ours).await;
            guard.hold(&mut ours, &format!("a busy aggregate under an old snapshot on {version}"), 0).await;
        }
        snapshot.rollback().await.unwrap();
    }
}

/// Twenty aggregates have each finished 2,000 messages, whose row versions a snapshot keeps. Without bounds, the claim reads
/// tens of thousands of buffers.
#[tokio::test]
async fn under_a_snapshot_a_claim_skips_what_its_aggregates_have_finished() {
    let arguments = "'w', 60, '{}', '2021-01-01', 0, 1000, 100, 16777216, 10, 100, 9, now(), '{}'";
    let claim = Guard { arguments, rows: 150, buffers: 1_000, ..GUARDS[0] };
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        let _snapshot = with_settings(&database, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE outbox").await;
        for step in [
            "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at) \
             SELECT 'order', 'order-' || n % 20, 'e', '{}', CASE WHEN n > 40000 THEN now() ELSE '2020-01-01' END \
             FROM generate_series(1, 40020) AS n",
            "UPDATE outbox SET status = 'done', done_at = now(), done_below = id WHERE id <= 40000",
            "ANALYZE outbox",
        ] {
            connection.execute(step).await.unwrap();
        }
        let mut ours = ours(&database).await;
        claim.prepare(&mut ours).await;
        claim.hold(&mut ours, &format!("finished messages under a snapshot on {version}"), 0).await;
    }
}

#[tokio::test]
async fn the_order_check_of_a_retry_reads_only_its_aggregate() {
    let guard = Guard {
        name: "overtaken",
        sql: include_str!("../../src/operator/sql/overtaken.sql"),
        arguments: "'{10}'",
        given: "",
        leads: "outbox_pkey",
        others: &["outbox_done_by_aggregate", "outbox_queue_reader_pkey", "outbox_unfinished"],
        rows: 10,
        buffers: 30,
    };
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        connection.execute("ANALYZE outbox").await.unwrap();
        let load = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at, status, done_at, died_at, newest_at_death) \
            SELECT 'order', 'order-' || n % 1000, 'e', '{}', at, CASE WHEN n = 10 THEN 'dead' ELSE 'done' END, \
            CASE WHEN n <> 10 THEN now() END, CASE WHEN n = 10 THEN at + interval '500 milliseconds' END, CASE WHEN n = 10 THEN 100000 END \
            FROM (SELECT n, now() - interval '1 hour' + n * interval '1 millisecond' AS at \
            FROM generate_series(1, 100000) AS n) AS rows";
        connection.execute(load).await.unwrap();
        for statistics in ["of the empty table", "fresh"] {
            let mut ours = ours(&database).await;
            guard.prepare(&mut ours).await;
            guard.hold(&mut ours, &format!("one death on {version}, statistics {statistics}"), 0).await;
            connection.execute("ANALYZE outbox").await.unwrap();
        }
    }
}

/// No done message went to the queue, so each search goes as far back as it may.
#[tokio::test]
async fn the_search_for_a_predecessor_reads_a_fixed_number_of_its_aggregates_messages() {
    let guard = Guard {
        name: "predecessors",
        sql: include_str!("../../src/publisher/link/sql/predecessors.sql"),
        arguments: "'{19999,20000}', '{orders.fifo,orders.fifo}', 'shop', 60, 32, '{\"order\": \"returns.fifo\"}'",
        given: "",
        leads: "outbox_done_by_aggregate",
        others: &["outbox_pkey", "outbox_source_period_pkey"],
        rows: 70,
        buffers: 100,
    };
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        connection.execute("ANALYZE outbox").await.unwrap();
        let load = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, queue) \
            SELECT 'order', 'order-' || n % 20, 'e', '{}', 'done', now(), 'other.fifo' FROM generate_series(1, 20000) AS n";
        connection.execute(load).await.unwrap();

        for statistics in ["of the empty table", "fresh"] {
            let mut ours = ours(&database).await;
            guard.prepare(&mut ours).await;
            guard.hold(&mut ours, &format!("long histories on {version}, statistics {statistics}"), 0).await;
            connection.execute("ANALYZE outbox").await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_comparison_looks_up_applied_messages_without_reading_their_aggregate() {
    let guard = Guard {
        name: "inbox_applied",
        sql: include_str!("../../src/repair/reconcile/sql/inbox_applied.sql"),
        arguments: "'{long,long}', '{2,50000}', 'shop'",
        given: "",
        leads: "outbox_received_order",
        others: &["outbox_applied_pkey", "outbox_response_pkey", "outbox_unfinished", "outbox_pkey"],
        rows: 10,
        buffers: 50,
    };
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        connection.execute("ANALYZE").await.unwrap();
        let load = "INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id) \
            SELECT n, n, 'shop', n, CASE WHEN n % 2 = 0 THEN 'long' ELSE 'order-' || n END \
            FROM generate_series(1, 50000) AS n; \
            INSERT INTO outbox_applied (message_id, revision, aggregate_id) \
            SELECT message_id, 0, aggregate_id FROM outbox_received";
        connection.execute(load).await.unwrap();

        for statistics in ["of the empty table", "fresh"] {
            let mut ours = ours(&database).await;
            guard.prepare(&mut ours).await;
            guard.hold(&mut ours, &format!("a long aggregate on {version}, statistics {statistics}"), 0).await;
            connection.execute("ANALYZE").await.unwrap();
        }
    }
}

/// Parks whatever waits; returns how many rows.
async fn park_all(store: &Store) -> u64 {
    let (mut parked, mut from) = (0, None);
    loop {
        let step = store.park(from, 500, Duration::ZERO).await.unwrap();
        (parked, from) = (parked + step.rows, Some(step.reached));
        if step.ended {
            return parked;
        }
    }
}

/// Beside what `gated` inserts, a row that becomes ready is taken by the very next claim, and claims and parkers read no more than
/// on any other table: while nothing that waits is parked yet, and once it is.
async fn hold_beside_gates(gated: &'static str, waiting: u64) {
    for (postgres, version) in Postgres::all() {
        let (database, mut connection) = empty(postgres).await;
        connection.execute(gated).await.unwrap();
        connection.execute("ANALYZE outbox").await.unwrap();
        let store = database.store().await;
        let mut ours = ours(&database).await;
        for guard in GUARDS.iter().filter(|guard| ["claim", "park"].contains(&guard.name)) {
            guard.prepare(&mut ours).await;
        }
        for is_parked in [false, true] {
            if is_parked {
                assert_eq!(park_all(&store).await, waiting, "each is parked once");
                connection.execute("VACUUM outbox").await.unwrap();
            }
            let before = internals::claim(&store, &request("w", 100)).await.unwrap();
            let left = if is_parked { 0 } else { 1_000 };
            assert_eq!((ids(&before.messages), before.window.waiting), (vec![], left));
            let ready = seed(&store, &[(if is_parked { "late" } else { "early" }, "e")]).await;
            let next = ClaimRequest { look: Look::after(&before.window, 1_000), ..request("w", 100) };
            assert_eq!(ids(&internals::claim(&store, &next).await.unwrap().messages), ready);
            for guard in GUARDS.iter().filter(|guard| ["claim", "park"].contains(&guard.name)) {
                guard.hold(&mut ours, &format!("beside gates on {version}, parked: {is_parked}"), 0).await;
            }
        }
    }
}

#[tokio::test]
async fn a_hundred_thousand_gates_do_not_slow_a_claim() {
    let gated = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, parked, available_at) \
        SELECT 'order', 'order-' || n % 100000, 'e', '{}', CASE WHEN n <= 100000 THEN 'dead' ELSE 'pending' END, n > 110000, \
        now() - interval '1 hour' + n * interval '1 millisecond' FROM generate_series(1, 200000) AS n";
    hold_beside_gates(gated, 10_000).await;
}

#[tokio::test]
async fn two_hundred_thousand_blocked_rows_do_not_slow_a_claim() {
    let gated = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, parked, available_at) \
        SELECT 'order', 'gated', 'e', '{}', CASE WHEN n = 0 THEN 'dead' ELSE 'pending' END, n > 10000, \
        now() - interval '1 hour' + n * interval '1 millisecond' FROM generate_series(0, 200000) AS n";
    hold_beside_gates(gated, 10_000).await;
}
