//! How the commands and the metrics report an inbox that is behind.

use serde_json::json;
use test_support::running::Running;
use test_support::{eventually, execute};

use crate::fixture::assert_has;
use crate::fixture::shop::{BOTH, NEAR, Shop};

const ADD: &str = "consumer add inbox:ledger@bank --aggregate-type=order --from=all --reason=new";
const UNHOLD: &str = "unhold --destination=inbox:ledger@bank";

/// The far inbox was added after both messages were sent, and no dispatcher has it.
async fn with_new_consumer() -> Shop {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    shop.ok(ADD);
    shop
}

/// The findings of `outbox check` on consumers, for the route of this drain.
fn findings(shop: &Shop, drain: &str) -> String {
    let report = shop.run(&drain.replacen("run", "check --json", 1)).json();
    let checks = report["checks"].as_array().unwrap().iter();
    let own = checks.filter(|check| ["inbox behind", "new consumer"].iter().any(|name| check["name"] == *name));
    let lines = own.map(|check| [&check["state"], &check["finding"]].map(|it| it.as_str().unwrap()).join(": "));
    lines.collect::<Vec<_>>().join("\n")
}

#[tokio::test]
async fn status_shows_a_held_inbox_until_it_has_caught_up() {
    let shop = Shop::with_debts().await;
    execute(&shop.outbox, "UPDATE outbox_debt SET owed_at = now() - interval '2 hours'").await;
    let status = shop.ok("status");
    assert_has(&status, "inbox behind: inbox:ledger@bank is owed 2 messages, for up to 2h 0m: it is held");
    assert_has(&status, "none, but an inbox is owed done messages");
    assert_has(&status, "no dispatcher is running");
    let behind = &shop.ok("status --json").json()["inboxes_behind"][0];
    assert_eq!(
        json!([behind["inbox"], behind["state"], behind["owed"]["messages"]]),
        json!(["inbox:ledger@bank", "held", 2])
    );

    shop.ok(UNHOLD);
    shop.ok(BOTH);
    assert!(!shop.ok("status").stdout.contains("inbox"));
    assert_eq!(shop.ok("status --json").json().get("inboxes_behind"), None);
}

#[tokio::test]
async fn status_shows_the_error_of_an_inbox_that_fails() {
    let shop = Shop::new().await;
    shop.far.sql("ALTER TABLE outbox ADD CONSTRAINT broken CHECK (false) NOT VALID").await;
    let _running = shop.start(BOTH);
    shop.until("SELECT FROM outbox_direct_consumer WHERE trouble LIKE '%broken%'").await;
    let status = shop.ok("status");
    assert_has(&status, "broken");
    assert_has(&status, "Once that is fixed, it catches up by itself");
}

#[tokio::test]
async fn status_shows_an_inbox_on_no_route() {
    let status = with_new_consumer().await.ok("status");
    assert_has(&status, "no dispatcher has it on the route of order");
    assert_has(&status, "`outbox consumer remove inbox:ledger@bank --reason TEXT`");
}

#[tokio::test]
async fn show_and_history_say_who_is_owed_a_done_message() {
    let shop = Shop::with_debts().await;
    execute(&shop.outbox, "DELETE FROM outbox_debt WHERE message_id = 1").await;
    assert_has(&shop.ok("show 2"), "done, but still owed to inbox:ledger@bank");
    assert_eq!(shop.ok("show 2 --json").json()["owed_to"], json!(["inbox:ledger@bank"]));
    assert_eq!(shop.ok("show 1 --json").json().get("owed_to"), None);
    assert_eq!(shop.ok("history a").stdout.matches("still owed to inbox:ledger@bank").count(), 1);
    let messages = &shop.ok("history a --json").json()["messages"];
    assert_eq!(json!([messages[0]["owed_to"], messages[1]["owed_to"]]), json!([null, ["inbox:ledger@bank"]]));
}

#[tokio::test]
async fn the_audit_log_says_what_changed_for_a_consumer() {
    let shop = with_new_consumer().await;
    shop.ok("consumer add inbox:mail --aggregate-type=* --from=2026-01-02T03:04:05Z --reason=new");
    shop.ok("consumer rename inbox:ledger@bank inbox:ledger@vault --reason=renamed");
    shop.ok("consumer remove inbox:mail --reason=retired --yes");
    let audit = shop.ok("audit");
    assert_has(&audit, "inbox:ledger@bank (takes order since the first message)");
    assert_has(&audit, "inbox:mail (takes all types since 2026-01-02T03:04:05Z)");
    assert_has(&audit, "inbox:ledger@vault (formerly inbox:ledger@bank)");
    assert_has(&audit, "inbox:mail (no longer takes all types)");
    assert_has(&shop.ok("audit --aggregate=a"), "no audit entries");
}

#[tokio::test]
async fn check_warns_of_an_inbox_that_is_behind() {
    let shop = Shop::with_debts().await;
    assert_has(&findings(&shop, BOTH), "warning: inbox:ledger@bank is owed 2 messages");
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    assert_eq!(findings(&shop, BOTH), "");
}

#[tokio::test]
async fn a_new_consumer_on_the_checked_route_is_no_warning() {
    let expected = "ok: inbox:ledger@bank was added, and gets 2 messages once these routes are in use";
    assert_eq!(findings(&with_new_consumer().await, BOTH), expected);
}

#[tokio::test]
async fn check_and_run_warn_of_a_route_without_an_added_consumer() {
    let shop = with_new_consumer().await;
    shop.ok(BOTH);
    let warning = "these routes do not send order to inbox:ledger@bank";
    assert_has(&findings(&shop, NEAR), &format!("warning: {warning}"));
    assert_has(&shop.ok(NEAR).stderr, warning);
}

#[tokio::test]
async fn check_says_how_to_remove_an_inbox_that_is_off_its_route() {
    let shop = Shop::new().await;
    shop.ok(BOTH);
    assert_has(&findings(&shop, NEAR), "If it is retired, deploy and run `outbox consumer remove");
}

#[tokio::test]
async fn check_warns_of_an_inbox_that_joins_without_its_history() {
    let shop = Shop::new().await;
    assert_eq!(findings(&shop, BOTH), "");
    shop.ok(NEAR);
    assert_has(&findings(&shop, BOTH), "warning: inbox:ledger@bank is new on the route of order");
}

#[tokio::test]
async fn a_route_for_another_type_drops_no_consumer() {
    let shop = with_new_consumer().await;
    shop.ok(BOTH);
    assert_eq!(findings(&shop, "run --route=card=inbox:ledger"), "");
}

#[tokio::test]
async fn another_destination_that_would_overtake_debts_is_refused() {
    let shop = Shop::with_debts().await;
    let ran = shop.run("run --drain --webhook=http://127.0.0.1:1");
    assert_has(&ran, "new messages could overtake the owed ones");
    assert_has(&ran, "exit 1");
}

#[tokio::test]
async fn a_consumer_of_all_types_is_not_owed_what_it_still_gets_by_name() {
    let shop = Shop::new().await;
    shop.ok("run --drain --destination=inbox:ledger");

    test_support::seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(&format!("{NEAR} --route=card=inbox:ledger@bank"));

    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox_owed(ARRAY(SELECT id FROM outbox))").await, 0);
    assert_eq!(shop.ok("status --json").json()["inboxes_behind"][0]["owed"]["messages"], 0);
}

#[tokio::test]
async fn a_drain_fails_if_left_unless_the_inbox_is_held() {
    let shop = with_new_consumer().await;
    let drain = format!("{NEAR} --fail-if-left --log=off");
    let failed = shop.run(&drain);
    assert_has(&failed, "exit 1");
    assert_has(&failed, "inbox:ledger@bank is owed 2 messages");
    shop.ok("hold --destination=inbox:ledger@bank --reason=test");
    shop.ok(&drain);
}

#[tokio::test]
async fn a_purge_says_what_it_kept() {
    let shop = Shop::with_debts().await;
    assert_eq!(shop.ok("purge --older-than=1d --json").json(), json!({ "purged": 0 }));
    execute(&shop.outbox, "DELETE FROM outbox_debt WHERE message_id = 1").await;
    execute(&shop.outbox, "UPDATE outbox SET done_at = done_at - interval '2 days'").await;
    assert_has(&shop.ok("purge --older-than=1d"), "purged 1 message\nkept 1 message, still owed to inbox:ledger@bank");
    let kept = json!({ "messages": 1, "is_capped": false, "inboxes": ["inbox:ledger@bank"] });
    assert_eq!(shop.ok("purge --older-than=1d --json").json()["kept_owed"], kept);
}

#[tokio::test]
async fn a_hold_accepts_a_recorded_consumer_and_no_typo() {
    let shop = with_new_consumer().await;
    assert_has(&shop.run("hold --destination=inbox:ledger@bnak --reason=test"), "exit 1");
    assert_has(
        &shop.ok("hold --destination=inbox:ledger@bank --reason=test"),
        "Any other inbox of its route continues",
    );
}

#[tokio::test]
async fn a_hold_on_a_future_name_says_that_it_stops_nothing_yet() {
    let shop = with_new_consumer().await;
    shop.ok("consumer rename inbox:ledger@bank inbox:ledger@vault --reason=renamed");
    assert_has(&shop.ok("hold --destination=inbox:ledger@vault --reason=test"), "so hold inbox:ledger@bank too");
}

/// A dispatcher that does not have the far inbox on its route.
async fn sampler(shop: &Shop) -> Running {
    Running::begin(&shop.near.database, &["--route=card=inbox:ledger", "--sample-interval=100ms", "--log=off"]).await
}

/// Waits until the far inbox is owed so many messages, and their age is in this range.
async fn until_exported(running: &Running, messages: u32, age: std::ops::RangeInclusive<f64>) {
    eventually(&format!("{messages} are owed for {age:?} s"), || async {
        let scrape = running.metrics().await;
        let value = |name: &str| {
            let series = format!("{name}{{queue=\"inbox:ledger@bank\"}} ");
            scrape.lines().find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok())
        };
        value("outbox_owed_messages") == Some(messages.into())
            && value("outbox_oldest_owed_age_seconds").is_some_and(|seconds| age.contains(&seconds))
    })
    .await;
}

#[tokio::test]
async fn metrics_show_an_inbox_until_it_has_caught_up() {
    let shop = Shop::with_debts().await;
    execute(&shop.outbox, "UPDATE outbox_debt SET owed_at = now() - interval '1 hour'").await;
    let running = sampler(&shop).await;
    until_exported(&running, 2, 3_600.0..=4_000.0).await;
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    until_exported(&running, 0, 0.0..=0.0).await;
}

#[tokio::test]
async fn the_metrics_of_a_removed_consumer_are_zero() {
    let shop = with_new_consumer().await;
    let running = sampler(&shop).await;
    until_exported(&running, 2, 0.001..=400.0).await;
    shop.ok("consumer remove inbox:ledger@bank --reason=retired --yes");
    until_exported(&running, 0, 0.0..=0.0).await;
}

#[tokio::test]
async fn a_new_consumer_has_no_age_until_it_misses_a_message() {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    shop.ok(&ADD.replace("all", "now"));
    let running = sampler(&shop).await;
    until_exported(&running, 0, 0.0..=0.0).await;
    let sent = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
                VALUES ('order', 'a', 'Sent', '1', 'done', now())";
    execute(&shop.outbox, sent).await;
    until_exported(&running, 1, 0.001..=400.0).await;
}
