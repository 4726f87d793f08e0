//! `outbox consumer`, in a database without an outbox.

use std::process::Command;

use ordered_outbox::without_inbox::Delivery;

use test_support::program::{Outbox, filtered};
use test_support::queue::Queue;
use test_support::topic::{Topic, receive};
use test_support::{Database, Postgres, seed};

/// Message 3 is applied; 1 and 2 are late.
const LATE: &str = "SELECT outbox_deduplicate('billing', 'shop-' || id, 'order', 'order-42', id, 'secret')
                    FROM unnest(ARRAY[3, 1, 2]) AS id";

async fn migrated() -> Database {
    let database = Database::unmigrated(Postgres::Latest).await;
    assert_eq!(Outbox::on(&database).run(&["migrate", "--consumer"]).code, 0);
    database
}

/// Runs the statement, and returns its warnings.
fn psql(database: &Database, sql: &str) -> String {
    let ran = Command::new("psql").args(["-X", "--command", sql, database.url()]).output().unwrap();
    assert!(ran.status.success(), "{ran:?}");
    String::from_utf8(ran.stderr).unwrap()
}

fn transcript(database: &Database, lines: &[&str]) -> String {
    let run = |line: &&str| {
        let args: Vec<_> = ["consumer"].into_iter().chain(line.split_whitespace()).collect();
        // an empty variable counts as unset
        format!("$ {line}\n{}", Outbox::on(database).env("OUTBOX_BY", "").run(&args))
    };
    lines.iter().map(run).collect::<Vec<_>>().join("\n")
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn the_function_warns_of_a_late_message() {
    let database = migrated().await;
    insta::assert_snapshot!("warnings", psql(&database, LATE));
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn an_operator_resolves_late_messages() {
    let database = migrated().await;
    psql(&database, LATE);
    let lines = [
        "late --limit=1",
        "late --after=1 --json",
        "admit 1 9 --reason=typo",
        "admit 1 --reason=commutes --by=ann",
        "dismiss 2 --reason=obsolete --by=bob --json",
        "late",
    ];
    let resolved = transcript(&database, &lines);
    psql(&database, LATE);
    filtered(|| insta::assert_snapshot!("resolve", [resolved, transcript(&database, &["late", "audit"])].join("\n")));
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn settings_are_audited() {
    let lines = [
        "assign billing --reason=upgrade",
        "assign billing --source=shop --reason=upgrade --by=ann",
        "assign shipping --none --reason=new --by=ann --json",
        "retention",
        "retention 7d",
        "retention 7d --reason=disk --by=ann --json",
        "audit --limit=2",
        "audit --before=2 --json",
    ];
    let transcript = transcript(&migrated().await, &lines);
    filtered(|| insta::assert_snapshot!("settings", transcript));
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn missing_tables_are_not_taken_for_no_late_messages() {
    let database = Database::unmigrated(Postgres::Latest).await;
    for remedy in ["outbox migrate --consumer", "--schema=messages"] {
        let ran = Outbox::on(&database).run(&["consumer", "late"]);
        assert!(ran.code == 1 && ran.stderr.contains(remedy), "{ran}");
        Outbox::on(&database).run(&["migrate", "--consumer", "--schema=messages"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn the_source_arrives_through_a_topic_raw_or_enveloped() {
    let (database, mut topic) = (Database::new().await, Topic::alone().await);
    for raw in ["true", "false"] {
        topic.subscribe(Queue::fifo().await, &[("RawMessageDelivery", raw)]).await;
    }
    let store = database.store().await;
    let id = seed(&store, &[("order-1", "Placed")]).await[0];
    let ran = Outbox::on(&database).with_aws().run(&["run", "--drain", "--route", &format!("order={}", topic.arn())]);
    assert_eq!(ran.code, 0, "{ran}");
    let mut deliveries = Vec::new();
    for queue in &topic.queues {
        let message = &receive(queue, 1).await[0];
        let attributes = message.attributes.iter().map(|(name, (_, value))| (name.as_str(), value.as_str()));
        deliveries.push(Delivery::new(&message.group, &message.deduplication_id, attributes, &message.body).unwrap());
    }
    assert_eq!(deliveries[0], deliveries[1]);
    assert_eq!(deliveries[0].deduplication_id, format!("{}-{id}", store.source().await.unwrap()));
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn drift_is_reported_in_a_database_without_an_outbox() {
    let database = Database::unmigrated(test_support::Postgres::Latest).await;
    assert_eq!(Outbox::on(&database).run(&["migrate", "--consumer"]).stderr, "");
    test_support::execute(&database.store().await, "ALTER TABLE outbox_consumer_marks SET UNLOGGED").await;
    for args in [["migrate", "--consumer"], ["consumer", "late"]] {
        let ran = Outbox::on(&database).run(&args);
        assert!(ran.stderr.contains("outbox_consumer_marks is unlogged"), "{ran}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn erase_names_the_spelling_that_has_messages() {
    let database = migrated().await;
    psql(&database, LATE);
    let ran = Outbox::on(&database).run(&["consumer", "erase", "--aggregate=order-42 ", "--reason=x", "--yes"]);
    assert!(ran.code == 1 && ran.stderr.contains(r#"if you mean "order-42""#), "{ran}");
}

#[tokio::test]
async fn a_migration_fails_while_the_legacy_function_has_unassigned_marks() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let released = concat!(include_str!("../store/consumer/released/schema.sql"), "SELECT outbox_consume('a', 1);");
    sqlx::raw_sql(released).execute(database.store().await.pool()).await.unwrap();
    let run = |args: &[&str]| Outbox::on(&database).run(args);

    let refused = run(&["migrate", "--consumer"]);
    assert!(refused.code == 1 && refused.stderr.contains("outbox consumer assign"), "{refused}");

    assert_eq!(run(&["consumer", "assign", "billing", "--source=shop", "--reason=upgrade"]).code, 0);
    assert_eq!(run(&["migrate", "--consumer"]).code, 0);
}
