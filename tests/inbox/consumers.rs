//! The record of consumers, and `outbox consumer add`, `remove` and `rename`.

use serde_json::{Value, json};
use test_support::{execute, rows, seed};

use crate::fixture::assert_has;
use crate::fixture::shop::{BOTH, NEAR, Shop};

const ADD: &str = "consumer add inbox:ledger@bank --aggregate-type=order --reason=new";
const REMOVE: &str = "consumer remove inbox:ledger@bank --reason=retired";
const RENAME: &str = "consumer rename inbox:ledger@bank inbox:ledger@vault --reason=renamed";
const RENAMED: &str = "run --drain --route=order=inbox:ledger+inbox:ledger@vault";

fn listed(shop: &Shop, key: &str) -> Value {
    shop.ok("consumer list --json").json()["consumers"].as_array().unwrap().iter().map(|it| it[key].clone()).collect()
}

async fn audit(shop: &Shop) -> Vec<String> {
    let query =
        "SELECT concat_ws(' ', action, name, reason) FROM outbox_audit WHERE action <> 'hold' AND kind = 'queue'
                 ORDER BY id";
    sqlx::query_scalar(query).fetch_all(shop.outbox.pool()).await.unwrap()
}

#[tokio::test]
async fn a_dispatcher_records_its_inboxes_and_their_sources() {
    let shop = Shop::new().await;
    shop.far.sql("UPDATE outbox_identity SET source = 'far'").await;
    shop.ok(BOTH);
    assert_eq!(listed(&shop, "inbox"), json!(["inbox:ledger", "inbox:ledger@bank"]));
    assert_eq!(listed(&shop, "inbox_source"), json!(["in", "far"]));
}

#[tokio::test]
async fn a_lease_from_a_dump_records_nothing() {
    let shop = Shop::new().await;
    let lease = r#"INSERT INTO outbox_destination (kind, name, reported_by, reported_at, routes, routes_until)
                   VALUES ('dispatcher', 'd', 'd', 'yesterday', '{"order": "inbox:ledger"}', 'yesterday')"#;
    execute(&shop.outbox, lease).await;
    assert_eq!(listed(&shop, "inbox"), json!([]));
}

#[tokio::test]
async fn a_new_consumer_starts_where_the_operator_says() {
    for (start, expected) in [("all", "Placed Paid Packed Sent"), ("1d", "Paid Packed Sent"), ("now", "Packed Sent")] {
        let shop = Shop::new().await;
        shop.ok(NEAR);
        execute(&shop.outbox, "UPDATE outbox SET done_at = done_at - interval '2 days' WHERE id = 1").await;
        shop.ok(&format!("{ADD} --from={start}"));
        seed(&shop.outbox, &[("a", "Packed")]).await;
        shop.ok(NEAR);
        seed(&shop.outbox, &[("a", "Sent")]).await;
        shop.ok(BOTH);
        assert_eq!(shop.stored().await, ["Placed Paid Packed Sent", expected]);
        assert_eq!(audit(&shop).await, ["add inbox:ledger@bank new"]);
    }
}

#[tokio::test]
async fn a_history_of_several_pages_has_only_the_consumers_types() {
    let shop = Shop::new().await;
    let history = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
                   SELECT (ARRAY['order', 'card'])[n % 2 + 1], 'h' || n % 10, 'Old', '1', 'done', now()
                   FROM generate_series(1, 4200) AS n";
    execute(&shop.outbox, history).await;
    assert_has(&shop.ok(&format!("{ADD} --from=all")), "beginning with 2100 messages");
    shop.ok(BOTH);
    let stored = shop.far.each("aggregate_type, last_error").await;
    assert_eq!(stored, vec!["order"; 2102]);
}

#[tokio::test]
async fn a_message_in_flight_at_the_old_dispatcher_is_part_of_the_history() {
    let shop = Shop::new().await;
    let claim = "UPDATE outbox SET status = 'processing', lease_owner = 'old', lease_until = now() + interval '1 hour',
                 attempts = 1, lease_version = 1";
    execute(&shop.outbox, claim).await;
    shop.ok(&format!("{ADD} --from=now"));
    shop.ok(BOTH);
    execute(&shop.outbox, "UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL")
        .await;
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["", "Placed Paid"]);
}

#[tokio::test]
async fn the_history_of_a_new_consumer_is_not_purged() {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    execute(&shop.outbox, "UPDATE outbox SET done_at = done_at - interval '2 days'").await;
    shop.ok(&format!("{ADD} --from=all"));
    shop.ok("purge --older-than=1d");
    assert_eq!(rows(&shop.outbox).await.len(), 2);
}

#[tokio::test]
async fn verify_accepts_a_further_inbox_on_the_route() {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(BOTH);
    let verified = shop.ok("verify");
    assert!(!verified.stdout.contains("more than one queue"), "{verified}");
}

#[tokio::test]
async fn repeating_an_addition_changes_nothing() {
    let shop = Shop::new().await;
    shop.ok(&format!("{ADD} --from=all"));
    shop.ok(BOTH);
    for start in ["all", "now"] {
        assert_has(&shop.ok(&format!("{ADD} --from={start}")), "nothing changes");
    }
    assert_eq!(listed(&shop, "behind_since"), json!([null, null]));
}

#[tokio::test]
async fn history_behind_newer_messages_needs_a_confirmation() {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    shop.ok(BOTH);
    let refused = shop.run(&format!("{ADD} --from=all"));
    assert_has(&refused, "exit 2");
    assert_has(&refused, "LateArrival");
}

#[tokio::test]
async fn mistakes_add_nothing() {
    let shop = Shop::new().await;
    for (command, cause) in [
        ("consumer add inbox:ledger --from=all --reason=x", "--aggregate-type"),
        ("consumer add ledger --aggregate-type=order --from=all --reason=x", "inbox:SCHEMA"),
        ("consumer add inbox:a+inbox:b --aggregate-type=order --from=all --reason=x", "name one inbox"),
        ("consumer add inbox:ledger --aggregate-type=order --from=2999-01-01T00:00Z --reason=x", "in the future"),
        ("consumer add inbox:ledger --aggregate-type=order --from=all --reason=x --schema=ledger", "this is an inbox"),
        ("consumer add inbox:ledger --aggregate-type=order --from=all --dry-run", "would take order"),
    ] {
        assert_has(&shop.run(command), cause);
    }
    assert_eq!(listed(&shop, "inbox"), json!([]));
}

/// P12
#[tokio::test]
async fn an_inbox_that_was_only_on_the_route_misses_nothing_in_a_rollback() {
    let shop = Shop::new().await;
    shop.ok(BOTH);
    seed(&shop.outbox, &[("a", "Packed")]).await;
    shop.ok(NEAR);
    shop.ok("purge --older-than=0s");

    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(BOTH);

    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent"; 2]);
}

#[tokio::test]
async fn an_inbox_that_has_left_its_route_is_a_consumer_until_it_is_removed() {
    let shop = Shop::new().await;
    shop.ok(BOTH);
    shop.ok(NEAR);
    assert_eq!(listed(&shop, "inbox"), json!(["inbox:ledger", "inbox:ledger@bank"]));

    shop.ok(REMOVE);

    assert_eq!(listed(&shop, "inbox"), json!(["inbox:ledger"]));
    assert_eq!(audit(&shop).await, ["remove inbox:ledger@bank retired"]);
}

#[tokio::test]
async fn an_inbox_that_has_left_one_route_still_gets_its_other_types() {
    let shop = Shop::new().await;
    shop.ok(&format!("{BOTH} --route=card=inbox:ledger+inbox:ledger@bank"));
    seed(&shop.outbox, &[("a", "Sent")]).await;

    shop.ok(&format!("{BOTH} --route=card=inbox:ledger"));

    assert_eq!(shop.stored().await, ["Placed Paid Sent"; 2]);
}

#[tokio::test]
async fn an_inbox_that_leaves_while_it_is_behind_is_reported_and_misses_nothing() {
    let shop = Shop::with_debts().await;
    shop.ok("unhold --destination=inbox:ledger@bank");
    seed(&shop.outbox, &[("a", "Packed")]).await;
    shop.ok(NEAR);
    let list = shop.ok("consumer list");
    assert_has(&list, "inbox:ledger@bank is owed 3 messages");
    assert_has(&list, "no dispatcher has it on the route of order");

    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent"; 2]);
}

#[tokio::test]
async fn an_added_consumer_survives_a_rollback_of_the_route() {
    let shop = Shop::new().await;
    shop.ok(&format!("{ADD} --from=now"));
    for (event, drain) in [("Packed", BOTH), ("Sent", NEAR), ("Delivered", BOTH)] {
        seed(&shop.outbox, &[("a", event)]).await;
        shop.ok(drain);
    }
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent Delivered"; 2]);
}

#[tokio::test]
async fn removing_a_consumer_that_is_owed_messages_needs_a_confirmation() {
    let shop = Shop::with_debts().await;
    assert_has(&shop.run(REMOVE), "will never get 2 messages");
    shop.ok(&format!("{REMOVE} --yes"));
    assert_eq!(listed(&shop, "inbox"), json!(["inbox:ledger"]));
    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox_debt").await, 0);
    assert_eq!(audit(&shop).await, ["remove inbox:ledger@bank retired"]);
}

#[tokio::test]
async fn a_consumer_on_a_running_route_is_not_removed() {
    let shop = Shop::new().await;
    let _running = shop.start(BOTH);
    shop.until_caught_up().await;
    assert_has(&shop.run(REMOVE), "still sends to inbox:ledger@bank");
}

#[tokio::test]
async fn a_renamed_consumer_keeps_its_debts_and_its_hold() {
    let shop = Shop::with_debts().await;
    shop.ok(RENAME);
    for (event, drain) in [("Packed", BOTH), ("Sent", RENAMED)] {
        seed(&shop.outbox, &[("a", event)]).await;
        shop.ok(drain);
    }
    assert_eq!(listed(&shop, "inbox"), json!(["inbox:ledger", "inbox:ledger@vault"]));
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent", ""]);
    shop.ok("unhold --destination=inbox:ledger@vault");
    shop.ok(RENAMED);
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent"; 2]);
}

#[tokio::test]
async fn a_rename_is_rolled_back_with_its_route() {
    let shop = Shop::with_debts().await;
    shop.ok(RENAME);
    for (event, drain) in [("Packed", RENAMED), ("Sent", BOTH)] {
        seed(&shop.outbox, &[("a", event)]).await;
        shop.ok(drain);
    }
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent", ""]);
    shop.ok("unhold --destination=inbox:ledger@bank");
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid Packed Sent"; 2]);
}

#[tokio::test]
async fn a_rename_after_the_deployment_joins_both_records() {
    let shop = Shop::with_debts().await;
    shop.ok("unhold --destination=inbox:ledger@bank");
    seed(&shop.outbox, &[("b", "Other")]).await;
    shop.ok(RENAMED);
    shop.ok(RENAME);
    shop.ok(RENAMED);
    assert_eq!(shop.stored().await, ["Placed Paid Other", "Other Placed Paid"]);
    assert_eq!(listed(&shop, "behind_since"), json!([null, null]));
}

#[tokio::test]
async fn two_consumers_are_not_renamed_into_one() {
    let shop = Shop::with_debts().await;
    assert_has(&shop.run("consumer rename inbox:ledger@bank inbox:ledger --reason=x"), "are two consumers");
}

/// The new dispatcher leases only the new type, and that completes the rename.
#[tokio::test]
async fn a_dispatcher_with_the_former_name_obeys_the_hold() {
    let shop = Shop::with_debts().await;
    let _former = shop.start(BOTH);
    shop.until("SELECT FROM outbox_destination WHERE routes_until > now()").await;
    shop.ok(RENAME);
    let _next = shop.start(&format!("{RENAMED} --route=payment=inbox:ledger@vault"));
    shop.until("SELECT FROM outbox_direct_consumer WHERE inbox = 'inbox:ledger@vault'").await;
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.until_sent().await;
    assert_eq!(shop.stored().await, ["Placed Paid Sent", ""]);
    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox_debt").await, 3);
}

#[tokio::test]
async fn a_later_start_names_a_way_to_start_over() {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    let add = "consumer add inbox:ledger@bank --aggregate-type=order --reason=test";
    shop.ok(&format!("{add} --from=all"));
    let warning = shop.ok(&format!("{add} --from=now --json")).json()["warnings"][0].to_string();
    assert!(warning.contains("will still be sent the 2 messages"), "{warning}");
    let remove = warning.split('`').nth(1).unwrap().strip_prefix("outbox ").unwrap();
    shop.ok(&format!("{remove} --yes"));
    shop.ok(&format!("{add} --from=now"));
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);
}

#[tokio::test]
async fn a_type_that_matches_nothing_gets_a_warning() {
    let shop = Shop::new().await;
    for name in ["order,payment", "Order"] {
        let added = shop.ok(&format!("consumer add inbox:mail --from=all --aggregate-type={name} --reason=test"));
        assert_has(&added, &format!("no route or recent message matches {name}. The outbox has order."));
    }
}

#[tokio::test]
async fn an_inbox_says_who_knows_its_debts() {
    assert_has(&Shop::new().await.ok("consumer list --schema=ledger"), "run this command on the outbox that sends");
}
