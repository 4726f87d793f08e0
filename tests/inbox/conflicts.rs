//! Two stored messages never reach the handler under the same source and id.

use serde_json::Value;
use test_support::{Database, Postgres, migrate_to};

use crate::fixture::{Inbox, ours, redriven, timeless, with};

const ID: &str = "headers ->> 'outbox:id'";

fn conflicting(group: &str, id: i64) -> [Value; 2] {
    [ours(group, id), with(ours(group, id), "/body", "other")]
}

#[tokio::test]
async fn an_admitted_conflict_has_its_own_id() {
    let inbox = Inbox::new().await;
    inbox.receive(&conflicting("a", 1)).await;
    inbox.dispatch();
    inbox.ok("retry row:102 --override=ConflictingId --reason=x");
    assert_eq!(inbox.dispatch()[0]["headers"]["outbox:id"], "1-conflict-102");
    assert_eq!(inbox.store.find_received(Some("shop"), "1").await.unwrap().len(), 2);
}

#[tokio::test]
async fn redriven_messages_of_two_outboxes_differ() {
    let inbox = Inbox::new().await;
    let batch = [ours("a", 1), with(ours("b", 1), "/body", "other")].map(redriven);
    assert_eq!(inbox.receive(&batch).await, (2, 0, 0));
    assert_eq!(inbox.each(ID).await, ["1", "1-conflict-102"]);
}

#[tokio::test]
async fn a_late_message_keeps_its_id() {
    let inbox = Inbox::new().await;
    inbox.receive_after_tries(&[ours("a", 2), ours("a", 1)]).await;
    assert_eq!(inbox.each(ID).await, ["2", "1"]);
}

#[tokio::test]
async fn an_upgrade_renames_unfinished_conflicts() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let inbox = Inbox { store: database.store().await, database };
        migrate_to(&inbox.store, 29).await;
        inbox.sql(concat!("DO $$ BEGIN\n", include_str!("../../src/schema/inbox/mark.sql"), "END $$")).await;
        inbox.receive(&[conflicting("a", 1), conflicting("b", 2).map(timeless)].concat()).await;
        let others = "headers - 'outbox:id'";
        let before = inbox.each(others).await;
        inbox.store.migrate().await.unwrap();
        let ids = inbox.each(&format!("replace({ID}, 'conflict-' || id, 'conflict-ROW')")).await;
        assert_eq!(ids, ["1", "1-conflict-ROW", "2", "2-conflict-ROW"]);
        assert_eq!(inbox.each(others).await, before);
    }
}
