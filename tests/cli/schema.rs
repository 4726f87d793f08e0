//! Which outbox of a database is meant.

use test_support::program::{Outbox, filtered};
use test_support::queue::Queue;
use test_support::{Database, Postgres, execute};

mod defaults;
mod drift;
mod emptied;
mod fixture;
mod identity;
mod limits;
mod print;
mod row_security;
mod upgrade;

#[tokio::test(flavor = "multi_thread")]
async fn an_outbox_in_a_schema_of_its_own_is_made_found_and_never_confused_with_another() {
    let (database, queue) = (Database::unmigrated(Postgres::Latest).await, Queue::fifo().await);
    let outbox = || Outbox::on(&database).with_aws();
    let enqueue = ["enqueue", "--aggregate-type=order", "--aggregate-id=order-1", "--event-type=a", "--payload={}"];
    let by_url = Outbox::new().env("DATABASE_URL", &format!("{}?schema=My%20outbox", database.url()));
    let mut ran = vec![
        outbox().run(&["migrate", "--schema=My outbox"]),
        outbox().run(&["status"]),
        outbox().run(&["migrate"]),
        outbox().env("OUTBOX_SCHEMA", "My outbox").run(&enqueue),
        outbox().run(&["run", "--drain", "--log=warn", "--schema=My outbox", "--queue-url", queue.url()]),
        outbox().run(&["migrate", "--another"]),
    ];
    let id = ran[3].stdout.split(' ').nth(2).unwrap().to_owned();
    ran.push(outbox().run(&["show", &id]));
    let known = format!("to {}", ordered_outbox::internals::known_version());
    filtered(|| {
        insta::assert_snapshot!(
            ran.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n").replace(&id, "ID").replace(&known, "to KNOWN"),
            @r#"
            migrated the schema from version 0 to KNOWN
            exit 0
            stderr: outbox: database DATABASE has no outbox in schema public, but schema My outbox has one: use --schema='My outbox'
            exit 1
            stderr: outbox: schema My outbox of database DATABASE has an outbox already: use --schema='My outbox' to migrate it, or --another to create a second one here
            exit 1
            enqueued message ID of order-1
            exit 0
            claimed 1: 1 published
            exit 0
            migrated the schema from version 0 to KNOWN
            exit 0
            stderr: outbox: there is no message ID: it never existed, or it was purged
            exit 1
            "#
        );
    });
    assert_eq!(by_url.run(&["show", &id, "--json"]).json()["status"], "done");
}

#[tokio::test]
async fn a_table_of_that_name_that_is_somebody_elses_is_left_alone() {
    let database = Database::unmigrated(Postgres::Latest).await;
    execute(&database.store().await, "CREATE TABLE outbox (id uuid PRIMARY KEY)").await;
    filtered(|| {
        insta::assert_snapshot!(Outbox::on(&database).run(&["migrate"]), @"
        stderr: outbox: database DATABASE, schema public has a table named `outbox` that this program did not create: use a separate schema, for example --schema=messages, or rename that table
        exit 1
        ");
    });
    let own = Outbox::on(&database).run(&["migrate", "--schema=messages"]);
    assert_eq!(own.code, 0, "{own}");
}

#[tokio::test]
async fn a_consumer_gets_its_table_and_function_with_and_without_an_outbox_beside_them_and_nothing_else() {
    let of_consumers = "SELECT string_agg(oid::regclass::text, ' ' ORDER BY oid) FROM pg_class WHERE relname ~ '^outbox(?!_consumer_)' AND relkind IN ('r', 'v', 'S')";
    for (postgres, _) in Postgres::all() {
        for database in [Database::unmigrated(postgres).await, Database::on(postgres).await] {
            let store = database.store().await;
            let relations =
                async || sqlx::query_scalar::<_, Option<String>>(of_consumers).fetch_one(store.pool()).await.unwrap();
            let before = relations().await;
            let outbox = || Outbox::on(&database);
            filtered(|| {
                insta::allow_duplicates! {
                    insta::assert_snapshot!(
                        [
                            outbox().run(&["migrate", "--consumer", "--schema=My consumer"]),
                            outbox().run(&["migrate", "--consumer"]),
                            outbox().run(&["migrate", "--consumer", "--schema=My consumer", "--json"]),
                            outbox().run(&["migrate", "--consumer", "--inbox"]),
                        ]
                        .map(|ran| ran.to_string())
                        .join("\n"),
                        @r#"
                    the consumer schema is up to date: GRANT EXECUTE ON FUNCTION outbox_deduplicate, outbox_admitted TO <role>
                    exit 0
                    stderr: outbox: schema My consumer of database DATABASE already has a consumer's high-water marks: use --schema='My consumer' to add the function there, or --another to install a second consumer schema here
                    exit 1
                    {"consumer":true}
                    exit 0
                    stderr: outbox: the argument '--consumer' cannot be used with '--inbox'; see `outbox migrate --help`
                    exit 2
                    "#
                    );
                }
            });
            let made = relations().await.unwrap();
            assert_eq!(
                made,
                [before.unwrap_or_default(), "\"My consumer\".outbox_consumed".to_owned()].join(" ").trim()
            );
            let called =
                "SELECT \"My consumer\".outbox_deduplicate('billing', 'shop-1', 'order', 'a', 1, '{}') = 'new'";
            assert!(sqlx::query_scalar::<_, bool>(called).fetch_one(store.pool()).await.unwrap());
        }
    }
}
