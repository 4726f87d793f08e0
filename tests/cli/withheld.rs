//! Only those who may read payloads see what a handler has said, and that goes with its message.

use serde_json::Value;
use test_support::program::{Outbox, die};
use test_support::{Database, Postgres, execute, fail, kill, migrate_to, seed};

use crate::logins::Logins;

const CARD: &str = "4242424242424242";

/// Messages 1 and 2 are gates with one cause, and message 3 with another. Each has failed twice.
async fn gated() -> Logins {
    let logins = Logins::on(Postgres::Latest).await;
    let store = logins.database().store().await;
    seed(&store, &[("a", "Paid"), ("b", "Paid"), ("c", "Paid")]).await;

    fail(&store, 1, |_| format!("HTTP 500; response: no bank for {CARD}")).await;
    test_support::make_due(&store).await;
    let state = |id| if id < 3 { "stolen" } else { "expired" };
    kill(&store, |message| format!("HTTP 422; response: card {CARD}{} is {}", message.id, state(message.id))).await;
    logins
}

#[track_caller]
fn output(logins: &Logins, role: &str, command: &str) -> String {
    let ran = logins.run(role, &command.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{command}: {ran}");
    ran.stdout + &ran.stderr
}

#[tokio::test]
async fn a_reader_sees_the_status_but_no_text() {
    let logins = gated().await;
    output(&logins, "responder", "retry 3");

    for command in ["blocked", "blocked --by-cause", "show 1", "show 3", "history a", "audit"] {
        let seen = output(&logins, "reader", &format!("{command} --json"));
        assert!(seen.contains("HTTP 422") && !seen.contains(CARD) && !seen.contains("stolen"), "{command}: {seen}");
    }
    let denied = sqlx::raw_sql("TABLE outbox_failure_text").execute(logins.store("responder").await.pool()).await;
    assert!(denied.unwrap_err().to_string().contains("permission denied"));
}

#[tokio::test]
async fn an_operator_sees_the_text_of_each_failure() {
    let shown = output(&gated().await, "operator", "show 1");
    assert!(shown.contains(&format!("HTTP 500; response: no bank for {CARD}")), "{shown}");
    assert!(shown.contains(&format!("HTTP 422; response: card {CARD}1 is stolen")), "{shown}");
}

#[tokio::test]
async fn a_responder_selects_by_the_keys_that_an_operator_sees() {
    let logins = gated().await;
    let causes = |role| {
        let listed: Value = serde_json::from_str(&output(&logins, role, "blocked --by-cause --json")).unwrap();
        let causes = listed["causes"].as_array().unwrap().iter();
        causes
            .map(|it| (it["cause"].as_str().unwrap().to_owned(), it["aggregates"].as_u64().unwrap()))
            .collect::<Vec<_>>()
    };
    let seen = causes("operator");
    assert_eq!(seen.iter().map(|(_, aggregates)| *aggregates).collect::<Vec<_>>(), [2, 1]);
    assert_eq!(causes("responder"), seen);

    output(&logins, "responder", &format!("retry --cause={} --yes", seen[0].0));

    assert_eq!(causes("operator"), seen[1..]);
}

#[tokio::test]
async fn nothing_keeps_the_text_after_a_purge_or_an_erasure() {
    let logins = gated().await;
    for id in 1..=3 {
        output(&logins, "operator", &format!("skip {id} --reason=x"));
    }
    let store = logins.database().store().await;

    output(&logins, "operator", "erase 1 --reason=x --yes");
    assert_eq!(execute(&store, "SELECT FROM outbox_failure_text WHERE message_id = 1").await, 0);

    execute(&store, "UPDATE outbox SET done_at = now() - interval '2 days'").await;
    output(&logins, "housekeeper", "purge --older-than=1d");
    assert_eq!(execute(&store, "SELECT FROM outbox_failure_text").await, 0);
    assert!(!output(&logins, "operator", "audit --json").contains(CARD));
}

#[tokio::test]
async fn a_brokers_text_stays_whole() {
    let logins = Logins::on(Postgres::Latest).await;
    let store = logins.database().store().await;
    seed(&store, &[("a", "Paid")]).await;
    die(&store, "SqsRejected: InvalidMessageContents: character #x0 is not allowed").await;

    assert!(output(&logins, "reader", "show 1").contains("character #x0 is not allowed"));
}

/// As 0.9.0 leaves a retried message, a gate, and the audit entry of a message that is purged.
const RELEASED_ERRORS: &str = "
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, lease_version, lease_owner, lease_until)
    VALUES ('order', 'retried', 'Paid', '{}', 'processing', 1, 'old', now()),
           ('order', 'gated', 'Paid', '{}', 'processing', 1, 'old', now());
    UPDATE outbox SET status = CASE aggregate_id WHEN 'gated' THEN 'dead' ELSE 'pending' END, lease_owner = NULL,
        lease_until = NULL, last_error = 'HTTP 500; response: Ann at (https://u:s3cret@pay.test/v1?key=s3cret).';
    INSERT INTO outbox_audit (answered_by, action, kind, name, before, after)
    VALUES ('bob', 'skip', 'message', '7', '{\"last_error\": \"HTTP 500; response: Ann\"}', '{}')";

#[tokio::test]
async fn an_upgrade_withholds_the_texts_that_are_stored_already() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 52).await;
    sqlx::raw_sql(RELEASED_ERRORS).execute(store.pool()).await.unwrap();

    assert_eq!(Outbox::on(&database).run(&["migrate"]).code, 0);

    let column = async |query| sqlx::query_scalar::<_, String>(query).fetch_all(store.pool()).await.unwrap();
    let public = "SELECT last_error FROM outbox UNION ALL SELECT error FROM outbox_failure
                  UNION ALL SELECT before ->> 'last_error' FROM outbox_audit WHERE action = 'skip'";
    assert_eq!(column(public).await, ["HTTP 500; response: (withheld)"; 5]);
    assert_eq!(column("SELECT text FROM outbox_failure_text").await, ["Ann at (https://***@pay.test/v1?***)."; 2]);
    assert_eq!(execute(&store, "SELECT FROM outbox_failure WHERE is_open").await, 1);
    assert!(sqlx::raw_sql("UPDATE outbox_audit SET reason = 'x'").execute(store.pool()).await.is_err());
}
