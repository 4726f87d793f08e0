//! The operator's commands on an inbox.

use serde_json::json;
use test_support::handler::Handler;
use test_support::program::Outbox;

use crate::fixture::{DUPLICATE, Inbox, assert_has, ours, with};

/// `shop/2` is done, `shop/1` is a gate, and `shop/3` waits.
async fn gated() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.receive_after_tries(&[ours("a", 2), ours("a", 1), ours("a", 3)]).await;
    assert_eq!(delivered(&inbox), [2]);
    inbox
}

fn delivered(inbox: &Inbox) -> Vec<serde_json::Value> {
    inbox.dispatch().iter().map(|line| line["payload"].clone()).collect()
}

#[tokio::test]
async fn listings_show_the_producers_id() {
    let inbox = gated().await;
    for (command, message) in [("blocked", "/blocked/0"), ("show /1", ""), ("history a", "/messages/1")] {
        assert_has(&inbox.ok(command), "shop/1");
        let document = inbox.run(&format!("{command} --json")).json();
        assert_eq!(document.pointer(message).unwrap()["received"]["producer_id"], "1");
    }
}

#[tokio::test]
async fn suggested_commands_name_the_schema() {
    let inbox = gated().await;
    assert_has(&inbox.ok("blocked"), "`outbox --schema=ledger show row:103`");
    assert_has(&inbox.run("retry shop/2"), "`outbox --schema=ledger show 101`");
}

#[tokio::test]
async fn retry_admits_a_late_message() {
    let inbox = gated().await;
    inbox.ok("retry shop/1 --out-of-order --reason=commutes");
    assert_eq!(delivered(&inbox), [1, 3]);
    assert_has(&inbox.ok("audit"), "commutes");
}

#[tokio::test]
async fn skip_dismisses_a_late_message() {
    let inbox = gated().await;
    inbox.ok("skip shop/1 --reason=superseded");
    assert_eq!(inbox.receive(&[ours("a", 1)]).await, DUPLICATE);
    assert_eq!(delivered(&inbox), [3]);
}

#[tokio::test]
async fn audit_finds_a_message_by_the_producers_id() {
    let inbox = gated().await;
    inbox.ok("skip shop/1 --reason=superseded");
    assert_has(&inbox.ok("audit --message=shop/1"), "superseded");
    assert_has(&inbox.run("audit --message=1"), "write shop/1 for that message");
}

#[tokio::test]
async fn an_overlong_type_hides_no_other_missing_route() {
    let inbox = Inbox::new().await;
    let incompressible: String = (0..16_000).map(|_| rand::random_range('A'..='Z')).collect();
    let overlong = with(ours("a", 1), "/messageAttributes/aggregate-type/stringValue", incompressible);
    inbox.receive(&[overlong, ours("b", 2)]).await;
    let handler = Handler::start();
    inbox.run(&format!("run --drain --route=refund=webhook:{}", handler.url()));
    assert_has(&inbox.ok("status"), "no route for aggregate type `order`");
}

#[tokio::test]
async fn an_ambiguous_id_is_rejected() {
    let inbox = gated().await;
    inbox.receive(&[ours("b", 103), ours("c", 1)]).await;
    assert_has(&inbox.run("skip 103 --reason=x"), "write shop/103 for that message, or row:103");
    assert_has(&inbox.run("skip shop/1 --reason=x"), "choose one of row:103");
    assert_has(&inbox.run("skip bank/1 --reason=x"), "no such message");
    inbox.ok("skip row:103 --reason=x");
}

#[tokio::test]
async fn replace_keeps_the_identity() {
    let large = "x".repeat(2 << 20);
    for (options, input, pointer, expected) in [
        ("--payload-file=-", r#"{"a":1}"#, "/payload", json!({"a": 1})),
        ("--payload-file=- --text", large.as_str(), "/text", json!(large)),
        ("--headers-file=-", r#"{"a":"b"}"#, "/headers/a", json!("b")),
        ("--headers-file=-", r#"{"a b":""}"#, "/headers/a b", json!("")),
        ("--remove-header=outbox:id", "", "/payload", json!(1)),
    ] {
        let inbox = gated().await;
        assert_has(&inbox.run_with(&format!("replace shop/1 --out-of-order --reason=x {options}"), input), "exit 0");
        let line = &inbox.dispatch()[0];
        assert!(line.pointer(pointer) == Some(&expected), "{options}");
        assert_eq!([&line["headers"]["outbox:source"], &line["headers"]["outbox:id"]], ["shop", "1"]);
    }
}

#[tokio::test]
async fn a_hold_pauses_an_aggregate() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1), ours("b", 2)]).await;
    inbox.ok("hold a --reason=x");
    assert_eq!(delivered(&inbox), [2]);
}

#[tokio::test]
async fn verify_finds_a_handler_that_rolled_back() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1), ours("b", 2)]).await;
    inbox.dispatch();
    assert_has(&inbox.ok("verify"), "not verified: that they were applied");
    inbox.apply("in-102").await.unwrap();
    let ran = inbox.run("verify --json");
    assert_eq!((ran.code, &ran.json()["not_applied"]["first"][0]["id"]), (1, &json!(101)));
    assert_has(&inbox.ok("history a"), "not applied");
    assert_has(&inbox.ok("history b"), "applied 2");
}

/// Both messages are done, but only the second is applied.
async fn with_unapplied() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1), ours("b", 2)]).await;
    inbox.dispatch();
    inbox.apply("in-102").await.unwrap();
    inbox
}

// P10
#[tokio::test]
async fn purge_keeps_an_unapplied_message_until_it_is_erased() {
    let inbox = with_unapplied().await;
    inbox.ok("purge --older-than=0s");
    assert_eq!(inbox.each("id").await, ["101"]);
    inbox.ok("erase shop/1 --reason=x --yes");
    inbox.ok("verify");
    assert_has(&inbox.ok("purge --older-than=0s"), "purged 1 message");
}

#[tokio::test]
async fn verify_finds_an_unapplied_message_of_another_webhook() {
    let inbox = with_unapplied().await;
    inbox.sql("UPDATE outbox SET queue = 'webhook:host:80:' || id").await;
    assert_eq!(inbox.run("verify --json").json()["not_applied"]["total"], 1);
}

#[tokio::test]
async fn verify_finds_an_unapplied_message_with_a_single_connection() {
    let (inbox, prefix) = (with_unapplied().await, format!("inbox_{:x}", rand::random::<u64>()));
    let mut migrated = inbox.run(&format!("migrate --inbox --json --roles={prefix}")).json();
    let roles: Vec<String> = serde_json::from_value(migrated["roles"].take()).unwrap();
    let login = format!("CREATE ROLE {prefix} LOGIN PASSWORD 'outbox' CONNECTION LIMIT 1 IN ROLE {prefix}_reader");
    inbox.sql(&login).await;
    let url = inbox.database.url().replacen("//outbox:", &format!("//{prefix}:"), 1);

    let ran = Outbox::new().env("DATABASE_URL", &url).run(&["verify", "--json", "--schema=ledger"]);

    inbox.sql(&format!("DROP OWNED BY {0}; DROP ROLE {prefix}, {0}", roles.join(","))).await;
    assert_eq!((ran.code, &ran.json()["not_applied"]["total"]), (1, &json!(1)), "{ran}");
}

#[tokio::test]
async fn erase_removes_digests_even_after_a_purge() {
    let inbox = gated().await;
    inbox.ok("purge --older-than=0s");
    assert_has(&inbox.ok("erase --aggregate=a --skip-unsent --reason=x --yes"), "erased: 3 messages");
    assert_eq!(inbox.each("payload, (SELECT count(digest) FROM outbox_received)").await, ["null0"; 2]);
    assert_eq!(inbox.receive(&[ours("a", 2)]).await, DUPLICATE);
    assert_has(&inbox.ok("erase shop/1 --reason=x --yes"), "already erased");
}
