//! The manual's query for uninstalling, in a schema that the application shares.

use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use test_support::program::Outbox;
use test_support::{Database, Postgres};

/// The application's table has a name like ours, and so have its sequences.
const OWN_TABLE: &str = "CREATE TABLE outbox_events (id bigserial, position int GENERATED ALWAYS AS IDENTITY)";

const OBJECTS: &str = "
    SELECT pg_describe_object(classid, objid, objsubid) FROM pg_depend
    WHERE refclassid = 'pg_namespace'::regclass AND refobjid = 'public'::regnamespace
    ORDER BY 1";

fn documented_query() -> String {
    let page = std::fs::read_to_string("docs/reference/setup.md").unwrap();
    let (_, section) = page.split_once("## Uninstall").unwrap();
    section.split("```").nth(1).unwrap().strip_prefix("sql").unwrap().to_owned()
}

async fn lines(connection: &mut PgConnection, query: &str) -> Vec<String> {
    sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(connection).await.unwrap()
}

#[tokio::test]
async fn its_statements_leave_exactly_the_applications_objects() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let mut connection = PgConnection::connect(database.url()).await.unwrap();
    sqlx::raw_sql(OWN_TABLE).execute(&mut connection).await.unwrap();
    let before = lines(&mut connection, OBJECTS).await;
    for options in [&["migrate"][..], &["migrate", "--consumer"]] {
        assert_eq!(Outbox::on(&database).run(options).code, 0);
    }

    let mut statements = lines(&mut connection, &documented_query()).await;
    statements.retain(|statement| statement != "DROP TABLE IF EXISTS outbox_events CASCADE;");
    sqlx::raw_sql(AssertSqlSafe(statements.concat())).execute(&mut connection).await.unwrap();

    assert_eq!(lines(&mut connection, OBJECTS).await, before);
}
