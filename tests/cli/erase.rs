//! `outbox erase` and `outbox consumer erase`.

use std::time::Duration;

use ordered_outbox::operator::{Action, EraseTarget, Erasure, OperatorError};
use ordered_outbox::{Store, internals};
use serde_json::json;
use test_support::program::die;
use test_support::{Postgres, execute, replacement, request};

use crate::content::{drain, fails, outbox, succeeds, write};
use crate::logins::Logins;

const SECRET: &str = r#""secret""#;

/// How many rows contain the secret.
async fn copies(store: &Store) -> u64 {
    let rows = "SELECT FROM (SELECT o::text FROM outbox o UNION ALL SELECT r::text FROM outbox_replaced r
                UNION ALL SELECT a::text FROM outbox_audit a) AS t (text) WHERE text LIKE '%secret%'";
    execute(store, rows).await
}

#[tokio::test]
async fn an_operator_erases_every_copy() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let store = logins.database().store().await;
        write(&store, &[("a", SECRET), ("a", "<secret>")], false).await;
        execute(&store, r#"SELECT outbox_enqueue('t', 'a', 'e', '1', '{"h": "secret"}', ordered => false)"#).await;
        die(&store, "rejected: secret").await;
        replacement(SECRET, "ann", "why").apply(&store, 1).await.unwrap();
        drain(logins.database(), &[]);
        let ran = logins.run("operator", &["erase", "--aggregate=a", "--skip-unsent", "--reason=r", "--yes", "--json"]);
        assert_eq!(ran.json(), json!({"erased": [1, 2, 3], "skipped": [2, 3], "dry_run": false}));
        assert_eq!(copies(&store).await, 0);
        assert_eq!(
            execute(&store, "SELECT FROM outbox_audit WHERE action = 'erase' AND login LIKE '%_login'").await,
            3
        );
    }
}

#[tokio::test]
async fn similar_aggregate_ids_are_left_alone() {
    let (database, _) = outbox(&["a", "a#2", "a#9", "ab", "A"].map(|key| (key, SECRET))).await;
    drain(&database, &[]);
    assert_eq!(succeeds(&database, "erase --aggregate=a --reason=r --yes --json").json()["erased"], json!([1]));
}

#[tokio::test]
async fn nothing_is_erased_without_consent() {
    let (database, store) = outbox(&[("a", SECRET)]).await;
    fails(&database, "erase 1 --reason=r --yes", "--skip-unsent");
    fails(&database, "erase 1 --reason=r --skip-unsent", "confirm with --yes");
    succeeds(&database, "erase 1 --reason=r --skip-unsent --dry-run");
    assert_eq!(copies(&store).await, 1);
}

#[tokio::test]
async fn an_unknown_target_is_an_error() {
    let (database, store) = outbox(&[("a", SECRET)]).await;
    fails(&database, "erase 1 9 --reason=r --yes --skip-unsent", "no message 9");
    fails(&database, "erase --aggregate=% --reason=r --yes --skip-unsent", "check its id");
    assert_eq!(copies(&store).await, 1);
}

#[tokio::test]
async fn a_message_claimed_after_the_selection_is_not_touched() {
    let (_database, store) = outbox(&[("a", SECRET)]).await;
    let erasure = Erasure::new(&store, EraseTarget::Aggregate("a"), true).await.unwrap();
    internals::claim(&store, &request("w", 1)).await.unwrap();
    assert!(matches!(erasure.execute(&store, "ann", "why").await, Err(OperatorError::InFlight(1))));
    assert_eq!(copies(&store).await, 1);
}

#[tokio::test]
async fn an_aggregate_continues_after_its_erased_messages() {
    let (database, store) = outbox(&[("a", "<secret>"), ("a", SECRET), ("a", "3")]).await;
    store.park(None, 100, Duration::ZERO).await.unwrap();
    succeeds(&database, "erase 1 2 --reason=r --yes --skip-unsent");
    succeeds(&database, "verify");
    assert_eq!(drain(&database, &["payload"]), json!([[3]]));
}

#[tokio::test]
async fn the_error_of_a_purged_message_is_erased_once() {
    let (database, store) = outbox(&[("a", SECRET)]).await;
    die(&store, "rejected: secret").await;
    Action::skip("ann", "why").apply(&store, 1).await.unwrap();
    execute(&store, "DELETE FROM outbox").await;
    succeeds(&database, "erase --aggregate=a --reason=r --yes");
    assert_eq!(copies(&store).await, 0);
    assert!(succeeds(&database, "erase --aggregate=a --reason=r").stdout.starts_with("already erased"));
}

#[tokio::test]
async fn the_audit_log_allows_no_other_change() {
    let (_database, store) = outbox(&[("a", "<")]).await;
    Action::skip("ann", "why").apply(&store, 1).await.unwrap();
    for update in [
        "UPDATE outbox_audit SET before = '{}'",
        "UPDATE outbox_audit SET before = before - 'last_error', reason = 'x'",
    ] {
        assert!(sqlx::query(update).execute(store.pool()).await.unwrap_err().to_string().contains("append-only"));
    }
}

#[tokio::test]
async fn a_consumer_erases_the_late_messages_of_one_aggregate() {
    let (database, store) = outbox(&[]).await;
    succeeds(&database, "migrate --consumer");
    let late = "SELECT outbox_deduplicate('billing', 'shop-' || id, 'order', key, id, 'secret')
                FROM (VALUES ('a', 2), ('a', 1), ('ab', 4), ('ab', 3)) AS m (key, id)";
    execute(&store, late).await;
    fails(&database, "consumer erase --aggregate=a --reason=r", "confirm with --yes");
    for (option, left) in [("--dry-run", 2), ("--yes", 1)] {
        succeeds(&database, &format!("consumer erase --aggregate=a --reason=r {option}"));
        assert_eq!(execute(&store, "SELECT FROM outbox_consumer_late WHERE message IS NOT NULL").await, left);
    }
}
