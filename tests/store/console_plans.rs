//! P8: what the console's statements read, on a large table, audit log and list of holds.

use ordered_outbox::Store;
use serde_json::Value;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection};

use test_support::{Database, Postgres};

/// Aggregate `hot` and message 7 have much of everything, and `rare` has only the oldest rows.
const LOAD: &str = "
    SET session_replication_role = replica;
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, available_at,
                        lease_owner, lease_until)
    SELECT 'order', CASE WHEN n < 8 THEN 'rare#' || n WHEN n % 3 = 0 THEN 'hot'
                         WHEN n % 3 = 1 THEN 'key#' || n ELSE 'order-' || n END,
           'e', '{}', status, CASE WHEN status = 'done' THEN now() + interval '1 hour' END,
           now() + (n % 2 * 2 - 1) * interval '1 hour', CASE WHEN status = 'processing' THEN 'w' END,
           CASE WHEN status = 'processing' THEN now() END
    FROM generate_series(1, 60000) AS n,
         LATERAL (SELECT CASE WHEN n <= 30000 THEN 'done' WHEN n <= 35000 THEN 'processing' ELSE 'pending' END)
             AS s (status);
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, before, after)
    SELECT 'ann', CASE WHEN n % 2 = 0 THEN 'retry' ELSE 'view' END,
           CASE WHEN n % 2 = 0 THEN 'message' ELSE 'payload' END, CASE WHEN n % 3 = 0 THEN 7 ELSE n END,
           CASE WHEN n < 3 THEN 'rare' WHEN n % 3 = 0 THEN 'hot' ELSE 'order-' || n END, '{}', '{}'
    FROM generate_series(1, 50000) AS n;
    INSERT INTO outbox_hold (kind, name, reason, held_by)
    SELECT 'aggregate', 'order-' || n, 'why', 'ann' FROM generate_series(1, 10000) AS n
    UNION ALL SELECT 'aggregate', 'hot', 'why', 'ann';
    INSERT INTO outbox_failure (message_id, number, is_open, error)
    SELECT n, number, number = 1 AND n > 30000, 'e' FROM generate_series(1, 60000, 2) AS n, generate_series(1, 2) AS number;
    INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
    SELECT n, n, 'shop', n, 'hot' FROM generate_series(1, 30000) AS n;
    INSERT INTO outbox_wait (aggregate_id, message_id)
    SELECT 'waiting-' || n, n FROM generate_series(1, 10000) AS n;
    INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
    SELECT 'waiting-' || CASE WHEN n % 2 = 0 THEN 7 ELSE n END, 'shop', n, 'awaited' FROM generate_series(1, 10000) AS n;
    INSERT INTO outbox_cause (message_id, has_header, source, producer_id)
    SELECT n, true, 'shop', CASE WHEN n % 2 = 0 THEN 7 ELSE n END FROM generate_series(1, 10000) AS n;
    INSERT INTO outbox_received_cause (message_id, original_id, handling, key, place, is_dropped, sender, source,
                                       producer_id)
    SELECT n, 7, n, gen_random_uuid(), 1, true, 'shop', 'web', n FROM generate_series(1, 10000) AS n";

const AUDIT: &str = include_str!("../../src/inspect/sql/audit.sql");
const HOLDS: &str = include_str!("../../src/operator/sql/holds.sql");
const UNORDERED: &str = include_str!("../../src/inspect/sql/unordered.sql");
const OLDEST: &str = include_str!("../../src/inspect/sql/oldest_waiting.sql");
const CANDIDATES: &str = include_str!("../../src/inspect/sql/blocked_candidates.sql");
const SCHEDULED: &str = include_str!("../../src/inspect/sql/blocked_scheduled.sql");
const LIST: &str = include_str!("../../src/inspect/sql/list.sql");
const TYPES: &str = include_str!("../../src/inspect/sql/unfinished_types.sql");
const RECORD: &str = include_str!("../../src/inspect/sql/sample_record.sql");

/// A session's first insert also loads constraints and triggers.
const CATALOG_BUFFERS: u64 = 150;

/// A statement, its arguments, and the maximum rows that it may read.
const CASES: &[(&str, &str, u64)] = &[
    (AUDIT, "(9223372036854775807, 51, NULL, NULL)", 60),
    (AUDIT, "(25000, 51, NULL, NULL)", 60),
    (AUDIT, "(9223372036854775807, 51, NULL, 'hot')", 60),
    (AUDIT, "(25000, 51, NULL, 'hot')", 60),
    (AUDIT, "(9223372036854775807, 51, NULL, 'rare')", 10),
    (AUDIT, "(9223372036854775807, 51, '7', NULL)", 110),
    (AUDIT, "(25000, 51, '7', 'hot')", 110),
    (AUDIT, "(9223372036854775807, 51, '1', NULL)", 10),
    (HOLDS, "('', '', 51, 1000)", 1_200),
    (HOLDS, "('', '', 100, 0)", 110),
    (HOLDS, "('aggregate', 'order-9', 1, 0)", 5),
    (TYPES, "(500)", 510),
    (UNORDERED, "('key', 20)", 50),
    (UNORDERED, "('rare', 20)", 10),
    (UNORDERED, "('hot', 20)", 5),
    (OLDEST, "(5)", 3_100),
    (RECORD, "(0)", 20_100),
    (CANDIDATES, "(500, true, 0)", 2_100),
    (CANDIDATES, "(500, true, 500)", 2_600),
    (SCHEDULED, "(500)", 5_000),
    // Scheduled messages: one with thousands behind it, and a head.
    (include_str!("../../src/inspect/sql/blocked.sql"), "('{35001, 35003}', '{}')", 20),
    (include_str!("../../src/inspect/sql/blocked.sql"), "('{30003, 40001, 50001}', '{}')", 30),
    (include_str!("../../src/inspect/sql/blocked_waiting.sql"), "('{30003}', '{hot}', 100)", 110),
    (include_str!("../../src/inspect/sql/waits.sql"), "('{waiting-7, waiting-9, hot}', 6)", 15),
    (include_str!("../../src/inspect/sql/failures.sql"), "(7)", 5),
    (include_str!("../../src/inspect/sql/successors.sql"), "('{9, 29999}', '{hot, hot}', '{shop, other}')", 10),
    (include_str!("../../src/inspect/sql/left_out.sql"), "('{8, 9}', '{waiting-7, hot}', '{shop, other}')", 5),
    (include_str!("../../src/inspect/sql/recent_aggregates.sql"), "", 2_000),
    (LIST, "('done', '9999-01-01', '', 0, 100, '0001-01-01')", 100),
    (LIST, "('pending', '9999-01-01', '', 0, 100, '0001-01-01')", 100),
    (LIST, "('processing', '9999-01-01', '', 0, 100, '0001-01-01')", 100),
    (LIST, "('dead', '9999-01-01', '', 99999, 100, '0001-01-01')", 100),
    (LIST, "('parked', '9999-01-01', '', 0, 100, '0001-01-01')", 100),
    (include_str!("../../src/inspect/sql/traceparent.sql"), "(7)", 1),
    (include_str!("../../src/operator/sql/view.sql"), "(7, 'ann')", 1),
    (include_str!("../../src/inspect/sql/arrivals.sql"), "('{9, 29999}', '{hot, hot}', '{shop, other}')", 10),
    (include_str!("../../src/inspect/sql/causes.sql"), "('{7, 29999}')", 5),
    (include_str!("../../src/inspect/sql/effects.sql"), "('{shop, shop, other}', '{7, 9999, 9}', 4)", 10),
    (include_str!("../../src/inspect/sql/received.sql"), "('{shop, other}', '{9, 29999}')", 5),
    (include_str!("../../src/inbox/sql/replays.sql"), "('{7, 29999}')", 5),
];

/// Rows that the scans of tables returned or discarded.
fn rows_read(node: &Value) -> f64 {
    let of = |name: &str| node[name].as_f64().unwrap_or(0.0);
    let is_scan = node["Relation Name"].is_string() && node["Node Type"] != "ModifyTable";
    let own = of("Actual Rows") + of("Rows Removed by Filter") + of("Rows Removed by Index Recheck");
    let below: f64 = node["Plans"].as_array().into_iter().flatten().map(rows_read).sum();
    below + if is_scan { own * of("Actual Loops") } else { 0.0 }
}

async fn run(connection: &mut PgConnection, sql: &str) {
    connection.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await.unwrap();
}

/// A connection with the store's settings, and every case prepared.
async fn prepared(database: &Database) -> PgConnection {
    let store = Store::connect(database.url(), 1).await.unwrap();
    let mut connection = store.pool().acquire().await.unwrap().detach();
    for (index, (sql, ..)) in CASES.iter().enumerate() {
        run(&mut connection, &format!("PREPARE case_{index} AS {sql}")).await;
    }
    connection
}

/// The cases that read too much.
async fn excesses(connection: &mut PgConnection, situation: &str) -> Vec<String> {
    let mut excesses = Vec::new();
    for (index, &(sql, arguments, limit)) in CASES.iter().enumerate() {
        // The store runs these without bitmap scans.
        let settings = if [AUDIT, OLDEST, RECORD, CANDIDATES, SCHEDULED, LIST, TYPES].contains(&sql) {
            "SET LOCAL enable_bitmapscan = off"
        } else {
            ""
        };
        run(connection, &format!("BEGIN; {settings}")).await;
        let explain = format!("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE case_{index} {arguments}");
        let explained: Value = sqlx::query_scalar(AssertSqlSafe(explain)).fetch_one(&mut *connection).await.unwrap();
        run(connection, "ROLLBACK").await;
        let plan = &explained[0]["Plan"];
        let rows = rows_read(plan) as u64;
        // Buffers reveal index entries that a scan passes without counting them.
        let buffers: u64 = ["Shared Hit Blocks", "Shared Read Blocks"].iter().filter_map(|it| plan[it].as_u64()).sum();
        if rows > limit || buffers > limit + CATALOG_BUFFERS {
            let caller = sql.split_whitespace().nth(3).unwrap();
            excesses.push(format!("{situation}: {caller} {arguments}: {rows} rows, {buffers} buffers"));
        }
    }
    excesses
}

#[tokio::test]
async fn what_the_console_reads_is_bounded() {
    let mut found = Vec::new();
    for (postgres, version) in Postgres::all() {
        let database = Database::on(postgres).await;
        let mut admin = prepared(&database).await;
        let others = ["outbox_cause", "outbox_received_cause", "outbox_wait", "outbox_absent"];
        for table in
            ["outbox", "outbox_audit", "outbox_hold", "outbox_received", "outbox_failure"].iter().chain(&others)
        {
            run(&mut admin, &format!("ALTER TABLE {table} SET (autovacuum_enabled = false); ANALYZE {table}")).await;
        }
        let mut early = prepared(&database).await;
        excesses(&mut early, "").await;
        run(&mut admin, LOAD).await;
        found.extend(excesses(&mut early, &format!("{version}, planned while empty")).await);
        found.extend(excesses(&mut prepared(&database).await, &format!("{version}, stale statistics")).await);
        run(&mut admin, "ANALYZE").await;
        found.extend(excesses(&mut prepared(&database).await, &format!("{version}, fresh statistics")).await);
    }
    assert!(found.is_empty(), "{found:#?}");
}

/// Rows that any node of a plan returned or discarded. Unlike [`rows_read`], it has the pairs that a join compared.
fn rows_handled(node: &Value) -> f64 {
    let of = |name: &str| node[name].as_f64().unwrap_or(0.0);
    let own = of("Actual Rows") + of("Rows Removed by Filter") + of("Rows Removed by Join Filter");
    own * of("Actual Loops") + node["Plans"].as_array().into_iter().flatten().map(rows_handled).sum::<f64>()
}

#[tokio::test]
async fn the_cost_of_the_views_is_linear_in_the_gates_of_one_aggregate() {
    const MESSAGES: u32 = 4_000;
    // As after a repair that ended out of order: the late messages are gates behind their successors.
    let load = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, available_at)
         SELECT 'order', 'hot', 'e', '{{}}', CASE WHEN n > {MESSAGES} / 2 THEN 'dead' ELSE 'pending' END,
                now() + CASE WHEN n > {MESSAGES} / 4 THEN interval '1 hour' ELSE interval '0' END
         FROM generate_series(1, {MESSAGES}) AS n"
    );
    let all_ids = format!("('{{{}}}', '{{}}')", (1..=MESSAGES).map(|id| id.to_string()).collect::<Vec<_>>().join(","));
    let cases = [
        (include_str!("../../src/inspect/sql/stats_waiting.sql"), "", "enable_seqscan = on"),
        (
            include_str!("../../src/inspect/sql/sample_take.sql"),
            "(0, '0001-01-01', '0001-01-01')",
            "enable_bitmapscan = off",
        ),
        (include_str!("../../src/inspect/sql/blocked.sql"), &all_ids, "enable_seqscan = off"),
    ];

    for (postgres, version) in Postgres::all() {
        let database = Database::on(postgres).await;
        let mut connection = database.store().await.pool().acquire().await.unwrap().detach();
        run(&mut connection, "ALTER TABLE outbox SET (autovacuum_enabled = false); ANALYZE outbox").await;
        run(&mut connection, &load).await;

        for statistics in ["stale", "fresh"] {
            for (sql, arguments, setting) in cases {
                run(&mut connection, &format!("BEGIN; SET LOCAL {setting}; PREPARE view AS {sql}")).await;
                let explain = format!("EXPLAIN (ANALYZE, TIMING OFF, FORMAT JSON) EXECUTE view {arguments}");
                let plan: Value = sqlx::query_scalar(AssertSqlSafe(explain)).fetch_one(&mut connection).await.unwrap();
                run(&mut connection, "DEALLOCATE view; ROLLBACK").await;

                let per_message = rows_handled(&plan[0]["Plan"]) / f64::from(MESSAGES);
                let caller = sql.split_whitespace().nth(3).unwrap();
                assert!(
                    per_message < 30.0,
                    "{version}, {statistics} statistics: {caller} {per_message} rows a message"
                );
            }
            run(&mut connection, "ANALYZE outbox").await;
        }
    }
}
