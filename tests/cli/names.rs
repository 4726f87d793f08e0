//! Every command reads an aggregate id by the same rule.

use serde_json::json;
use test_support::program::{Outbox, Ran};
use test_support::{Database, execute};

/// What is typed, and the message of the aggregate that it means.
const MEANINGS: [(&str, i64); 5] = [("order-1 ", 1), ("\"order-1\"", 1), ("b ", 3), ("\"b \"", 3), ("'b'", 4)];
const IDS: [&str; 4] = ["order-1", "b", "b ", "'b'"];

/// One sent message for each of [`IDS`], written by a plain INSERT.
async fn sent() -> Database {
    let database = Database::new().await;
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at) \
                  SELECT 'order', id, 'e', '{}', 'done', now() FROM unnest($1::text[]) AS id";
    sqlx::query(insert).bind(IDS).execute(database.store().await.pool()).await.unwrap();
    database
}

fn run(database: &Database, words: &str, id: &str) -> Ran {
    Outbox::on(database).run(&words.split(' ').chain([id, "--json"]).collect::<Vec<_>>())
}

#[tokio::test]
async fn history_and_erase_agree_on_an_id() {
    let database = sent().await;
    for (typed, message) in MEANINGS {
        assert_eq!(run(&database, "history", typed).json()["messages"][0]["id"], message, "{typed}");
        let erased = run(&database, "erase --dry-run --reason=x --aggregate", typed);
        assert_eq!(erased.json()["erased"], json!([message]), "{typed}");
    }
}

#[tokio::test]
async fn holds_and_audit_agree_on_an_id() {
    let database = sent().await;
    for (typed, message) in MEANINGS {
        let meant = IDS[message as usize - 1];
        assert_eq!(run(&database, "hold --reason=x", typed).json()["name"], meant);
        assert_eq!(run(&database, "unhold", typed).json()["name"], meant);
        assert_eq!(run(&database, "audit --aggregate", typed).json()["answers"][0]["name"], meant);
    }
}

#[tokio::test]
async fn an_aggregate_with_only_inserted_rows_is_known() {
    let ran = run(&sent().await, "hold --reason=x", "order-1");
    assert_eq!(ran.code, 0, "{ran}");
}

#[tokio::test]
async fn a_repeated_erasure_spares_a_similar_id() {
    let database = sent().await;
    let erase = || run(&database, "erase --yes --reason=x --aggregate", "'b'");
    assert_eq!(erase().json()["erased"], json!([4]));
    execute(&database.store().await, "DELETE FROM outbox WHERE id = 4").await;
    assert_eq!(erase().json()["erased"], json!([]));
}

#[tokio::test]
async fn the_key_of_unordered_messages_is_stored() {
    let database = sent().await;
    let store = database.store().await;
    execute(&store, "SELECT outbox_enqueue('order', 'key', 'e', '{}', ordered => false)").await;
    execute(&store, "SELECT outbox_enqueue('order', 'other#1', 'e', '{}')").await;
    let stored = ordered_outbox::internals::stored_aggregates(&store, &["key", "other", "order"].map(str::to_owned))
        .await
        .unwrap();
    assert_eq!(Vec::from_iter(stored), ["key"]);
}
