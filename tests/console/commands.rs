//! "Copy as command": each command runs in a shell, and does what its form would.

use std::path::Path;

use ordered_outbox::Store;
use test_support::program::die;
use test_support::seed;

use crate::fixture::{AGGREGATE, ERROR, Fixture, MESSAGE, RECEIVED, audited, cause, dead, everything, gate};
use crate::fixture::{receive, sql, texts};
use crate::page::{Form, href};
use crate::process::command;
use crate::resend::{copies, delivered, sent};

const REASON: &str = "-it's $(fixed) `now` \"größe\" *";

/// Copies the form's command, appends `more`, and runs it beside a `payload.json`.
async fn run(it: &Fixture, form: Form, more: &str) -> String {
    let before = everything(&it.store).await;
    let copied = it.client.post(&form.with("copy", "true")).await.is(200).body.clone();
    assert_eq!(everything(&it.store).await, before, "copying changes nothing");
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("payload.json"), "[2]").unwrap();
    let programs = Path::new(test_support::program::path()).parent().unwrap();
    let mut shell = command("/bin/bash", it.database.url());
    shell.env("PATH", programs).current_dir(folder.path()).args(["-c", &format!("{copied} {more}")]);
    let output = shell.output().await.unwrap();
    assert!(output.status.success(), "{copied}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A gate of `order-1` in the outbox and in the inbox. The inbox also has the producer's id 101.
async fn both() -> (Fixture, Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    gate(&it.store, 1).await;
    receive(&inbox, "shop", "order-1", 1, r#"{"event": "Paid"}"#).await;
    receive(&inbox, "shop", "order-1", 101, "{}").await;
    die(&inbox, ERROR).await;
    (it, inbox)
}

#[tokio::test]
async fn retry_and_skip_resolve_the_message() {
    for action in ["retry", "skip"] {
        let (it, inbox) = both().await;
        for (page, store, id) in [(RECEIVED, &inbox, 101), (MESSAGE, &it.store, 1)] {
            run(&it, it.form(page, "/message/resolve").await.with("action", action).because(REASON), "").await;
            assert_eq!(audited(store).await, [format!("local {action} {id}")]);
            assert_eq!(texts(store, "SELECT reason FROM outbox_audit WHERE kind = 'message'").await, [REASON]);
        }
    }
}

#[tokio::test]
async fn show_prints_the_payload() {
    let (it, _inbox) = both().await;
    for page in [MESSAGE, RECEIVED] {
        let printed = run(&it, it.client.get(page).await.form("/message/payload"), "").await;
        assert!(printed.lines().any(|line| line.starts_with("payload") && line.contains("Paid")), "{printed}");
    }
}

#[tokio::test]
async fn replace_reads_the_edited_payload_from_a_file() {
    let (it, inbox) = both().await;
    for (page, store) in [(RECEIVED, &inbox), (MESSAGE, &it.store)] {
        run(&it, it.editor(page).await.with("payload", "[2]").with("event_type", "Refunded"), "").await;
        let first = texts(store, "SELECT concat(event_type, payload #>> '{}') FROM outbox ORDER BY id LIMIT 1").await;
        assert_eq!(first, ["Refunded[2]"]);
    }
}

#[tokio::test]
async fn hold_and_unhold_act_on_the_aggregate() {
    let (it, inbox) = both().await;
    for (page, store) in [("/aggregate?outbox=billing&id=order-1", &inbox), (AGGREGATE, &it.store)] {
        for path in ["/hold", "/unhold"] {
            run(&it, it.form(page, path).await, "").await;
        }
        assert_eq!(audited(store).await, ["local hold order-1", "local unhold order-1"]);
    }
}

#[tokio::test]
async fn hold_keeps_an_unusual_aggregate_id() {
    let it = Fixture::new(0).await;
    for id in ["--help", "'order-1'", "$(a);`b`"] {
        seed(&it.store, &[(id, "Paid")]).await;
        run(&it, it.form(&href("/aggregate", &[("outbox", "default"), ("id", id)]), "/hold").await, "").await;
        assert_eq!(audited(&it.store).await.pop(), Some(format!("local hold {id}")));
    }
}

#[tokio::test]
async fn hold_accepts_an_aggregate_without_messages_like_its_form() {
    let it = Fixture::new(0).await;
    run(&it, it.form(AGGREGATE, "/hold").await, "").await;
}

#[tokio::test]
async fn unhold_releases_a_type() {
    let it = Fixture::new(1).await;
    it.store.hold(ordered_outbox::store::HoldKind::AggregateType, "order", "bob", "x").await.unwrap();
    run(&it, it.form("/holds", "/unhold").await, "").await;
    assert!(it.store.holds(None, 10).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_bulk_command_keeps_the_filters() {
    for action in ["retry", "skip", "replace"] {
        let it = Fixture::new(3).await;
        sql(&it.store, r#"UPDATE outbox SET event_type = 'Refunded', headers = '{"a": "1"}' WHERE id = 2"#).await;
        let page = format!("{}&event_type=Refunded&aggregate_type=order&older_than=1ms", cause("default"));
        let form = it
            .client
            .until(&page, "1 blocked aggregate")
            .await
            .form("/bulk")
            .with("action", action)
            .with("header", "a");
        run(&it, form.with("include_blocked", "true").because(REASON), "--yes").await;
        assert_eq!(audited(&it.store).await, [format!("local {action} 2")]);
    }
}

#[tokio::test]
async fn a_bulk_command_for_an_inbox_leaves_the_outbox_alone() {
    let (it, inbox) = both().await;
    run(&it, it.client.until(&cause("billing"), "1 blocked aggregate").await.form("/bulk").because("x"), "--yes").await;
    assert_eq!((dead(&inbox).await, dead(&it.store).await), (vec![], vec![1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn resend_again_copies_the_selection() {
    let (it, _queue) = sent().await;
    let form = it.form(AGGREGATE, "/resend").await.with("purpose", "again");
    run(&it, form.with("event_type", "Paid").with("since", "2h"), "--yes").await;
    assert_eq!(copies(&it).await, ["order-1 Paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn resend_missing_sends_to_the_queue() {
    let (it, queue) = sent().await;
    run(&it, it.form(AGGREGATE, "/resend").await.with("purpose", "missing:billing"), "--yes").await;
    assert_eq!(delivered(&queue).await, ["shop-1", "shop-2"]);
}
