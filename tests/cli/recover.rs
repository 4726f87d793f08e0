//! `outbox recover`, and what PostgreSQL says when ids would have come again.

use std::process::Command;

use crate::logins::Logins;
use test_support::program::{Outbox, filtered};
use test_support::{Database, Postgres, execute, seed};

#[tokio::test]
async fn a_recovery_says_where_ids_continue_and_which_messages_may_have_a_used_one_and_is_on_record() {
    let database = Database::new().await;
    let run = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let mut told = vec![run(&["recover", "--by=ann"])];
    seed(&database.store().await, &[("order-1", "a"), ("order-1", "b")]).await;
    told.extend([
        run(&["recover", "--by=ann", "--reason", "ticket 91"]),
        run(&["recover", "--by=ann", "--json"]),
        run(&["audit"]),
    ]);
    let mut settings = insta::Settings::clone_current();
    settings.add_filter(r"\b\d{16}\b", "ID");
    let _hidden = settings.bind_to_scope();
    filtered(|| {
        insta::assert_snapshot!(told.join("\n"), @r#"
        message ids continue from ID, above every id used before
        exit 0
        message ids continue from ID, above every id used before
        2 messages never attempted, with ids from ID to ID: if you restored data on a running server and enqueued any of them afterwards, those may be dropped as duplicates; enqueue them again
        exit 0
        {"next_id":ID,"untried":{"messages":2,"first_id":ID,"last_id":ID}}
        exit 0
        id  at                    by   action   kind    name    aggregate  reason
        3   TIME  ann  recover  outbox  outbox  -          -
        2   TIME  ann  recover  outbox  outbox  -          ticket 91
        1   TIME  ann  recover  outbox  outbox  -          -
        exit 0
        "#);
    });
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_truncation_that_cannot_restart_ids_says_why_and_how_a_test_can() {
    let database = Database::new().await;
    seed(&database.store().await, &[("order-1", "a"), ("order-1", "b")]).await;
    let psql = |sql: &str| {
        let ran = Command::new("psql").args(["-Xq", "-c", sql, database.url()]).output().unwrap();
        assert!(ran.status.success());
        String::from_utf8(ran.stderr).unwrap()
    };
    insta::assert_snapshot!(psql("TRUNCATE outbox RESTART IDENTITY"), @r"
    WARNING:  message ids continue from 3: SQS and consumers drop messages whose ids they have seen
    HINT:  Where nothing was ever sent, as in a test, ALTER TABLE outbox ALTER COLUMN id RESTART begins at 1.
    ");
    assert_eq!(psql("TRUNCATE outbox"), "");
    psql("ALTER TABLE outbox ALTER COLUMN id RESTART");
    assert_eq!(seed(&database.store().await, &[("order-1", "a")]).await, [1]);
}

const AN_HOUR_AHEAD: &str =
    "SELECT setval('outbox_id_seq', (date_part('epoch', now() + interval '1h 30s') * 1000000)::bigint)";

#[tokio::test]
async fn a_recovery_warns_of_ids_ahead_of_the_clock() {
    let logins = Logins::on(Postgres::Latest).await;
    execute(&logins.database().store().await, AN_HOUR_AHEAD).await;
    let operator = || Outbox::new().env("DATABASE_URL", &logins.url("operator"));
    let ran = operator().run(&["recover"]);
    assert!(ran.code == 0 && ran.stdout.contains("warning: ids are 1h 1") && !ran.stdout.contains("every id"), "{ran}");
    let ran = operator().run(&["recover", "--json"]);
    assert!(ran.json()["warning"].as_str().unwrap().contains("outbox_raise_ids"), "{ran}");
}

#[tokio::test]
async fn check_warns_of_ids_ahead_of_the_clock() {
    let logins = Logins::on(Postgres::Latest).await;
    let store = logins.database().store().await;
    let warns = |url: &str| {
        let ran = Outbox::new().env("DATABASE_URL", url).run(&["check", "--to=stdout", "--json"]);
        assert_eq!(ran.code, 0, "{ran}");
        ran.stdout.contains("ahead of the database's clock")
    };
    execute(&store, AN_HOUR_AHEAD).await;
    assert!(warns(logins.database().url()));
    // Other roles may not read the sequence.
    seed(&store, &[("order-1", "a")]).await;
    assert!(warns(&logins.url("dispatcher")) && warns(&logins.url("operator")));
}
