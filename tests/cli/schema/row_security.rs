//! Servers that enable row level security for every new table.

use ordered_outbox::Store;
use test_support::program::{Outbox, Ran};
use test_support::{Database, Postgres, execute, migrate_to};

use super::fixture::{enqueue, run, script, succeed};

const AUTOMATIC: &str = "
    CREATE FUNCTION secure() RETURNS event_trigger LANGUAGE plpgsql AS $$
    DECLARE
        name text;
    BEGIN
        FOR name IN SELECT object_identity FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table' LOOP
            EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', name);
        END LOOP;
    END $$;
    CREATE EVENT TRIGGER secure ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION secure();
    CREATE TABLE orders ()";

async fn secured(store: &Store) -> Vec<String> {
    let query = "SELECT relname::text FROM pg_class WHERE relrowsecurity ORDER BY 1";
    sqlx::query_scalar(query).fetch_all(store.pool()).await.unwrap()
}

/// With a built-in role that does not bypass row level security, so that no role outlives the test.
fn status_as_another_role(database: &Database) -> Ran {
    let url = format!("{}?options[role]=pg_read_all_data", database.url());
    Outbox::new().env("DATABASE_URL", &url).run(&["status"])
}

#[tokio::test]
async fn a_new_installation_is_visible_to_other_roles() {
    for (postgres, _) in Postgres::all() {
        for is_printed in [false, true] {
            let database = Database::unmigrated(postgres).await;
            let store = database.store().await;
            run(&store, AUTOMATIC).await;
            if is_printed {
                run(&store, &script(&[])).await;
            } else {
                assert!(succeed(&database, &["migrate"]).stderr.contains("row level security was not enabled"));
            }
            assert_eq!(secured(&store).await, ["orders"]);
        }
    }
}

#[tokio::test]
async fn an_upgrade_adds_visible_tables_and_leaves_existing_ones_alone() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 41).await;
    run(&store, &format!("{AUTOMATIC}; ALTER TABLE outbox_audit ENABLE ROW LEVEL SECURITY")).await;
    succeed(&database, &["migrate"]);
    assert_eq!(secured(&store).await, ["orders", "outbox_audit"]);
}

#[tokio::test]
async fn new_tables_keep_it_where_the_administrator_has() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    run(&store, AUTOMATIC).await;
    migrate_to(&store, 41).await;
    succeed(&database, &["migrate"]);
    assert_eq!(execute(&store, "SELECT FROM pg_tables WHERE schemaname = 'public' AND NOT rowsecurity").await, 0);
}

#[tokio::test]
async fn a_role_is_told_the_cause_and_migrate_prints_the_remedy() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    run(&store, AUTOMATIC).await;
    migrate_to(&store, 41).await;
    run(&store, "GRANT SELECT (version, success) ON outbox_migrations TO pg_read_all_data").await;
    let migrated = succeed(&database, &["migrate", "--json"]).json();
    enqueue(&store, "a").await;
    let hidden = status_as_another_role(&database);
    assert!(hidden.code == 1 && hidden.stderr.contains("row level security hides the outbox"), "{hidden}");

    let (_, statements) = migrated["not_repaired"][0].as_str().unwrap().split_once("then run: ").unwrap();
    run(&store, statements).await;
    assert_eq!(secured(&store).await, ["orders"]);
}
