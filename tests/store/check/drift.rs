//! Changes to the schema are found, and repaired where that is safe.

use ordered_outbox::internals::DriftFixes;
use ordered_outbox::{State, Store};
use sqlx::Executor as _;

use super::{run, troubles};
use test_support::{Database, Postgres, rows, seed};

const SWALLOW: &str = "CREATE FUNCTION swallow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'";

/// On each server, with one message.
async fn each_outbox(test: impl AsyncFn(&Database, &Store)) {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("order-1", "a")]).await;
        test(&database, &store).await;
    }
}

/// The finding with these words, which must fail `outbox check`.
async fn problem(store: &Store, words: &str) -> String {
    let checks: Vec<_> = store.checks().await.into_iter().map(ordered_outbox::internals::strict).collect();
    let found = checks.iter().find(|check| check.state == State::Problem && check.finding.contains(words));
    found.unwrap_or_else(|| panic!("no problem with `{words}`: {checks:#?}")).finding.clone()
}

async fn assert_repaired(cases: &[(&str, &str)]) {
    each_outbox(async |_, store| {
        let before = rows(store).await;
        for (change, words) in cases {
            run(store, change).await;
            problem(store, words).await;
            let repairs = store.fix_drift().await.unwrap();
            assert!(repairs.fixed.iter().any(|fault| fault.contains(words)), "{change}: {repairs:?}");
            assert_eq!(repairs.remaining, [""; 0], "{change}");
        }
        assert_eq!(troubles(store).await, []);
        assert_eq!(rows(store).await, before);
        assert!(seed(store, &[("order-1", "b")]).await[0] > before[0].0);
    })
    .await;
}

#[tokio::test]
async fn sequences_are_repaired() {
    assert_repaired(&[
        ("ALTER SEQUENCE outbox_id_seq CACHE 20", "CACHE 20"),
        ("ALTER SEQUENCE outbox_id_seq INCREMENT -1", "INCREMENT -1"),
        ("ALTER SEQUENCE outbox_id_seq CYCLE", "CACHE 1 CYCLE"),
        ("ALTER SEQUENCE outbox_audit_id_seq MAXVALUE 99", "MAXVALUE 99"),
        ("ALTER SEQUENCE outbox_id_seq SET UNLOGGED", "SET UNLOGGED"),
        ("ALTER SEQUENCE outbox_id_seq RESTART", "behind the highest id in outbox"),
        (
            "INSERT INTO outbox_audit (answered_by, action, kind, name, before, after) \
             VALUES ('ann', 'retry', 'message', '1', '{}', '{}'); ALTER SEQUENCE outbox_audit_id_seq RESTART",
            "behind the highest id in outbox_audit",
        ),
        ("ALTER SEQUENCE outbox_id_seq RENAME TO \"Ids\"; ALTER SEQUENCE \"Ids\" CACHE 5", "CACHE 5"),
        ("DROP SEQUENCE outbox_server CASCADE", "sequence outbox_server is missing"),
    ])
    .await;
}

#[tokio::test]
async fn triggers_are_repaired() {
    assert_repaired(&[
        ("DROP TRIGGER outbox_other_server ON outbox", "outbox_other_server on outbox is missing"),
        ("DROP TRIGGER outbox_guard ON outbox", "outbox_guard on outbox is missing"),
        ("ALTER TABLE outbox ENABLE REPLICA TRIGGER outbox_unordered", "ENABLE REPLICA"),
        (
            "CREATE OR REPLACE TRIGGER outbox_guard AFTER INSERT ON outbox \
             FOR EACH ROW EXECUTE FUNCTION outbox_guard_insert()",
            "outbox_guard AFTER INSERT",
        ),
        ("ALTER TABLE outbox_applied DISABLE TRIGGER outbox_protect_group", "DISABLE TRIGGER outbox_protect_group"),
        ("ALTER TABLE outbox DISABLE TRIGGER ALL", "DISABLE TRIGGER outbox_guard"),
    ])
    .await;
}

#[tokio::test]
async fn functions_and_the_view_are_repaired() {
    assert_repaired(&[
        ("ALTER FUNCTION outbox_enqueue SECURITY INVOKER", "no SECURITY DEFINER"),
        ("ALTER FUNCTION outbox_enqueue RESET ALL", "no SET search_path"),
        ("ALTER FUNCTION outbox_enqueue SET lock_timeout = 1", "SET lock_timeout"),
        (
            "CREATE OR REPLACE FUNCTION outbox_unordered() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
            "outbox_unordered() was changed (another body)",
        ),
        ("DROP FUNCTION outbox_enqueue, outbox_recover, outbox_location CASCADE", "outbox_recover() is missing"),
        ("DROP TYPE outbox_action, outbox_verdict, outbox_incoming CASCADE", "type outbox_verdict is missing"),
        ("DROP VIEW outbox_new_message", "view outbox_new_message is missing"),
    ])
    .await;
}

#[tokio::test]
async fn a_changed_type_is_a_problem() {
    each_outbox(async |_, store| {
        run(store, "ALTER TYPE outbox_verdict DROP ATTRIBUTE detail").await;
        problem(store, "type outbox_verdict was changed").await;
    })
    .await;
}

#[tokio::test]
async fn tables_are_repaired() {
    assert_repaired(&[
        ("ALTER TABLE outbox ALTER status SET DEFAULT 'dead'", "outbox.status has DEFAULT 'dead'"),
        ("ALTER TABLE outbox ALTER ordered DROP DEFAULT", "outbox.ordered has no default"),
        ("ALTER TABLE outbox ALTER done_at SET DEFAULT now()", "outbox.done_at has DEFAULT"),
        ("ALTER TABLE outbox ALTER id SET GENERATED BY DEFAULT", "BY DEFAULT"),
        ("ALTER TABLE outbox_audit ALTER reason SET NOT NULL", "reason is NOT NULL"),
        ("ALTER TABLE outbox DROP CONSTRAINT outbox_row_valid", "row_valid on outbox is missing"),
        (
            "ALTER TABLE outbox DROP CONSTRAINT outbox_row_valid, ADD CONSTRAINT outbox_row_valid CHECK (true)",
            "was changed (CHECK (true))",
        ),
        ("ALTER TABLE outbox_guard DROP CONSTRAINT outbox_guard_pkey", "outbox_guard_pkey"),
        ("DROP INDEX outbox_ready, outbox_audit_name", "outbox_audit_name"),
        ("DELETE FROM outbox_sample", "row of outbox_sample"),
        ("DELETE FROM outbox_identity", "row of outbox_identity"),
        ("GRANT EXECUTE ON FUNCTION outbox_erase TO PUBLIC", "every role may execute outbox_erase"),
        ("REVOKE ALL ON outbox_server FROM PUBLIC", "PUBLIC lacks SELECT on outbox_server"),
    ])
    .await;
}

#[tokio::test]
async fn unsafe_repairs_are_left_with_a_remedy_that_works() {
    let cases = [
        ("ALTER TABLE outbox SET UNLOGGED", "outbox is unlogged"),
        ("ALTER TABLE outbox_guard ALTER aggregate_id TYPE text COLLATE \"default\"", "aggregate_id has type text"),
        ("ALTER TABLE outbox ALTER broker_sequence TYPE varchar(9)", "character varying(9)"),
        ("ALTER TABLE outbox ALTER status DROP NOT NULL", "status allows NULL"),
        ("ALTER TABLE outbox_audit DROP login", "login is missing"),
        ("ALTER TABLE outbox_hold ADD \"a b\" int NOT NULL", "without a default"),
        ("CREATE RULE r AS ON INSERT TO outbox DO INSTEAD NOTHING", "rule r on outbox"),
        ("CREATE TABLE child () INHERITS (outbox)", "child inherits from outbox"),
        ("CREATE TRIGGER t BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION swallow()", "trigger t on outbox"),
        (
            "CREATE TABLE tenant (id int PRIMARY KEY); ALTER TABLE outbox ADD t int REFERENCES tenant ON DELETE CASCADE",
            "by cascade",
        ),
        ("GRANT EXECUTE ON FUNCTION outbox_enqueue TO PUBLIC", "every role may execute outbox_enqueue"),
        ("ALTER FUNCTION outbox_wake OWNER TO pg_monitor", "runs as pg_monitor"),
    ];
    each_outbox(async |_, store| {
        run(store, SWALLOW).await;
        for (change, words) in cases {
            run(store, change).await;
            let finding = problem(store, words).await;
            assert_eq!(store.fix_drift().await.unwrap().remaining, [finding.as_str()]);
            let start = ["ALTER ", "DROP ", "REVOKE "].iter().filter_map(|verb| finding.find(verb)).min().unwrap();
            run(store, finding[start..].split(';').next().unwrap()).await;
        }
        assert_eq!(troubles(store).await, []);
    })
    .await;
}

#[tokio::test]
async fn a_missing_table_is_reported_once() {
    each_outbox(async |_, store| {
        run(store, "DROP TABLE outbox_audit").await;
        let finding = problem(store, "table outbox_audit is missing").await;
        assert_eq!(store.fix_drift().await.unwrap().remaining, [finding]);
    })
    .await;
}

#[tokio::test]
async fn a_constraint_that_rows_violate_is_not_restored() {
    each_outbox(async |_, store| {
        run(store, "ALTER TABLE outbox DROP CONSTRAINT outbox_row_valid; UPDATE outbox SET headers = '1'").await;
        let repairs = store.fix_drift().await.unwrap();
        assert!(repairs.fixed.is_empty() && repairs.remaining[0].contains("outbox_headers_object"), "{repairs:?}");
    })
    .await;
}

#[tokio::test]
async fn a_large_table_is_not_scanned_under_a_lock() {
    let grow = "ALTER TABLE outbox SET (fillfactor = 10); DROP INDEX outbox_done; \
                INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) \
                SELECT 'a', 'a', repeat('a', 800), '1' FROM generate_series(1, 2100)";
    each_outbox(async |_, store| {
        run(store, grow).await;
        let repairs = store.fix_drift().await.unwrap();
        assert!(repairs.fixed.is_empty() && repairs.remaining[0].contains("CONCURRENTLY"), "{repairs:?}");
    })
    .await;
}

#[tokio::test]
async fn repairs_stop_behind_a_long_transaction() {
    each_outbox(async |_, store| {
        run(store, "ALTER TABLE outbox DISABLE TRIGGER ALL").await;
        let mut long = store.pool().begin().await.unwrap();
        long.execute("LOCK outbox IN ROW EXCLUSIVE MODE").await.unwrap();
        let remaining = store.fix_drift().await.unwrap().remaining;
        assert_eq!(remaining.iter().filter(|finding| finding.contains("lock timeout")).count(), 1, "{remaining:?}");
        long.rollback().await.unwrap();
        assert_eq!(store.fix_drift().await.unwrap().fixed.len(), remaining.len());
    })
    .await;
}

#[tokio::test]
async fn another_role_claims_no_repair() {
    each_outbox(async |database, store| {
        run(store, "REVOKE ALL ON outbox_server FROM PUBLIC; ALTER SEQUENCE outbox_id_seq CACHE 2").await;
        let repairs = as_reader(database).await.fix_drift().await.unwrap();
        assert_eq!((repairs.fixed.len(), repairs.remaining.len()), (0, 2), "{repairs:?}");
    })
    .await;
}

async fn as_reader(database: &Database) -> Store {
    Store::connect(&format!("{}?options=-c%20role%3Dpg_read_all_data", database.url()), 3).await.unwrap()
}

#[tokio::test]
async fn row_level_security_is_judged_by_what_the_role_sees() {
    each_outbox(async |database, store| {
        let state = async |store: &Store| {
            troubles(store).await.iter().find(|found| found.2.contains("row level")).map(|found| found.0)
        };
        let reader = as_reader(database).await;
        run(store, "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY").await;
        assert_eq!((state(store).await, state(&reader).await), (Some(State::Warning), Some(State::Problem)));
        run(store, "CREATE POLICY everything ON outbox USING (true)").await;
        assert_eq!((state(store).await, state(&reader).await), (None, None));
    })
    .await;
}

#[tokio::test]
async fn a_database_in_replica_role_is_a_problem() {
    each_outbox(async |database, store| {
        run(store, &format!("ALTER DATABASE {} SET session_replication_role = replica", database.name())).await;
        problem(&database.store().await, "triggers on this connection").await;
        run(store, problem(store, "for role ALL").await.split_once(": ").unwrap().1).await;
        assert_eq!(troubles(&database.store().await).await, []);
    })
    .await;
}

#[tokio::test]
async fn a_renamed_schema_is_repaired() {
    each_outbox(async |database, store| {
        run(store, r#"ALTER SCHEMA public RENAME TO "It's a ""\name""#).await;
        let store = Store::connect(&format!("{}?schema=It%27s%20a%20%22%5Cname", database.url()), 3).await.unwrap();
        problem(&store, "search_path TO 'public'").await;
        store.fix_drift().await.unwrap();
        assert_eq!(troubles(&store).await, []);
        run(&store, "SELECT outbox_enqueue('a', 'a', 'a', '{}')").await;
    })
    .await;
}

#[tokio::test]
async fn harmless_changes_are_no_drift() {
    let changes = "ALTER TABLE outbox ADD note text, SET (fillfactor = 70), ENABLE ALWAYS TRIGGER outbox_wake, \
                   VALIDATE CONSTRAINT outbox_row_valid; \
                   CREATE INDEX ON outbox (created_at); ALTER INDEX outbox_done SET (fillfactor = 70); \
                   CREATE TRIGGER t BEFORE DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION swallow(); \
                   COMMENT ON TRIGGER t ON outbox IS 'outbox: reviewed'; CREATE PUBLICATION p FOR ALL TABLES";
    each_outbox(async |database, store| {
        run(store, &format!("{SWALLOW}; {changes}")).await;
        store.migrate_consumer().await.unwrap();
        let url = format!("{}?options=-c%20quote_all_identifiers%3Don", database.url());
        assert_eq!(troubles(&Store::connect(&url, 3).await.unwrap()).await, []);
        assert_eq!(store.fix_drift().await.unwrap(), DriftFixes::default());
    })
    .await;
}

#[tokio::test]
async fn additions_that_may_be_harmless_only_warn() {
    let changes = "CREATE UNIQUE INDEX ON outbox (event_type); ALTER TABLE outbox ADD CHECK (attempts < 9); \
                   CREATE TRIGGER t AFTER INSERT ON outbox EXECUTE FUNCTION swallow(); \
                   CREATE FUNCTION outbox_enqueue(int) RETURNS int RETURN 1; GRANT DELETE ON outbox TO PUBLIC";
    each_outbox(async |_, store| {
        run(store, &format!("{SWALLOW}; {changes}")).await;
        let states = store.checks().await.into_iter().map(|check| ordered_outbox::internals::strict(check).state);
        assert_eq!(states.filter(|state| *state != State::Ok).collect::<Vec<_>>(), [State::Warning; 5]);
    })
    .await;
}

#[tokio::test]
async fn an_upgraded_schema_has_no_drift() {
    for (postgres, _) in Postgres::all() {
        for version in [11, 17] {
            let database = Database::unmigrated(postgres).await;
            let store = database.store().await;
            let mut released = sqlx::migrate!();
            released.dangerous_set_table_name("outbox_migrations");
            released.run_to(version, store.pool()).await.unwrap();
            run(&store, crate::order_guard::RELEASED_TRIGGER).await;
            seed(&store, &[("order-1", "a")]).await;
            store.migrate().await.unwrap();
            assert_eq!(troubles(&store).await, []);
        }
    }
}
