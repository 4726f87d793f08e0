//! P12: an inbox of a direct route that is behind delays no other, and catches up in order.

use sqlx::Executor as _;
use test_support::{eventually, execute, rows, seed};

use crate::fixture::assert_has;
use crate::fixture::shop::{BOTH, NEAR, Shop};

const BREAK: &str = "ALTER TABLE outbox ADD CONSTRAINT broken CHECK (false) NOT VALID";
const REPAIR: &str = "ALTER TABLE outbox DROP CONSTRAINT broken";
const UNHOLD: &str = "unhold --destination=inbox:ledger@bank";

#[tokio::test]
async fn an_inbox_that_fails_delays_no_other_and_catches_up() {
    let shop = Shop::new().await;
    shop.far.sql(BREAK).await;
    let _running = shop.start(BOTH);
    shop.until_sent().await;
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.until_sent().await;
    assert_eq!(shop.stored().await, ["Placed Paid Sent", ""]);
    assert_has(&shop.ok("consumer list"), "inbox:ledger@bank is owed 3 messages");

    shop.far.sql(REPAIR).await;
    shop.until_caught_up().await;
    assert_eq!(shop.stored().await, ["Placed Paid Sent"; 2]);
    assert_eq!(rows(&shop.outbox).await, [1, 2, 3].map(|id| (id, "done".to_owned(), 1)));
}

#[tokio::test]
async fn an_inbox_that_hangs_costs_the_others_no_timeout() {
    let shop = Shop::new().await;
    let mut lock = shop.far.store.pool().begin().await.unwrap();
    lock.execute("LOCK TABLE outbox_received").await.unwrap();
    let _running = shop.start(&format!("{BOTH} --publish-timeout=10m --lease=1h"));
    shop.until_sent().await;
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.until_sent().await;
    assert_eq!(shop.near.each("event_type").await, ["Placed", "Paid", "Sent"]);

    lock.rollback().await.unwrap();
    shop.until_caught_up().await;
    assert_eq!(shop.stored().await, ["Placed Paid Sent"; 2]);
}

#[tokio::test]
async fn an_inbox_that_hangs_delays_no_other_of_its_database() {
    let shop = Shop::new().await;
    shop.ok("migrate --inbox --schema=mail");
    let mut lock = shop.outbox.pool().begin().await.unwrap();
    lock.execute("LOCK TABLE mail.outbox_received").await.unwrap();
    let _running = shop.start(&format!("{NEAR}+inbox:mail --publish-timeout=10m --lease=1h"));
    shop.until_sent().await;
    eventually("the other has both", || async { shop.near.each("event_type").await == ["Placed", "Paid"] }).await;

    lock.rollback().await.unwrap();
    shop.until_caught_up().await;
    assert_eq!(execute(&shop.outbox, "SELECT FROM mail.outbox WHERE status = 'pending'").await, 2);
}

// P1, P7
#[tokio::test]
async fn if_every_inbox_fails_the_messages_wait() {
    let shop = Shop::new().await;
    tokio::join!(shop.near.sql(BREAK), shop.far.sql(BREAK));
    let _running = shop.start(BOTH);
    shop.until("SELECT FROM outbox WHERE lease_version > 1 AND last_error LIKE '%inbox:ledger%broken%'").await;
    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox_debt").await, 0);

    tokio::join!(shop.near.sql(REPAIR), shop.far.sql(REPAIR));
    shop.until_caught_up().await;
    assert_eq!(shop.stored().await, ["Placed Paid"; 2]);
    assert_eq!(rows(&shop.outbox).await, [1, 2].map(|id| (id, "done".to_owned(), 1)));
}

#[tokio::test]
async fn a_hold_stops_only_its_own_inbox() {
    let shop = Shop::with_debts().await;
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid"; 2]);
    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox_direct_consumer WHERE behind_since IS NOT NULL").await, 0);
}

#[tokio::test]
async fn a_route_waits_if_all_of_its_inboxes_are_held() {
    let shop = Shop::with_debts().await;
    shop.ok("hold --destination=inbox:ledger --reason=test");
    seed(&shop.outbox, &[("a", "Sent")]).await;
    assert_has(&shop.ok(BOTH), "claimed 0");
}

#[tokio::test]
async fn a_new_message_does_not_overtake_the_debts_of_its_aggregate() {
    for owed in [2, 450] {
        let shop = Shop::new().await;
        seed(&shop.outbox, &vec![("a", "Changed"); owed - 2]).await;
        shop.ok("hold --destination=inbox:ledger@bank --in-advance --reason=test");
        shop.ok(BOTH);
        seed(&shop.outbox, &[("a", "Sent")]).await;
        shop.ok(UNHOLD);
        shop.ok(BOTH);
        let ids: Vec<_> = (1..=owed + 1).map(|id| id.to_string()).collect();
        assert_eq!(shop.far.each("headers ->> 'outbox:id', last_error").await, ids);
    }
}

/// One claim takes both messages, and each needs a request of its own. So no claim has seen the debt.
#[tokio::test]
async fn a_lane_does_not_overtake_its_own_debt() {
    let shop = Shop::new().await;
    execute(&shop.outbox, "UPDATE outbox SET payload = to_jsonb(repeat('x', 600000))").await;
    shop.far.sql("ALTER TABLE outbox ADD CONSTRAINT broken CHECK (event_type <> 'Placed')").await;
    let _running = shop.start(&format!("{BOTH} --poll-interval=10s"));
    shop.until_sent().await;
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);
}

/// Another dispatcher has the turn, so only the request itself can pay.
#[tokio::test]
async fn a_request_pays_the_last_debts_of_its_aggregate() {
    let shop = Shop::with_debts().await;
    execute(&shop.outbox, "UPDATE outbox_direct_consumer SET turn_of = 'x', turn_until = now() + interval '1 hour'")
        .await;
    shop.ok(UNHOLD);
    shop.ok("hold --destination=inbox:ledger --reason=test");
    seed(&shop.outbox, &[("a", "Sent")]).await;
    let _running = shop.start(BOTH);
    shop.until_sent().await;
    assert_eq!(shop.stored().await, ["Placed Paid", "Placed Paid Sent"]);
}

#[tokio::test]
async fn the_only_inbox_of_a_route_gets_its_debts_first() {
    let shop = Shop::with_debts().await;
    shop.ok(UNHOLD);
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok("run --drain --route=order=inbox:ledger@bank");
    assert_eq!(shop.stored().await, ["Placed Paid", "Placed Paid Sent"]);
}

#[tokio::test]
async fn a_debt_waits_for_an_earlier_message_that_is_unfinished() {
    let shop = Shop::with_debts().await;
    execute(&shop.outbox, "DELETE FROM outbox_debt WHERE message_id = 1").await;
    execute(
        &shop.outbox,
        "UPDATE outbox SET status = 'pending', done_at = NULL, available_at = 'tomorrow' WHERE id = 1",
    )
    .await;
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);
}

#[tokio::test]
async fn a_hold_on_an_aggregate_keeps_back_its_debts() {
    let shop = Shop::with_debts().await;
    seed(&shop.outbox, &[("b", "Other")]).await;
    shop.ok(BOTH);
    shop.ok("hold a --reason=test");
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid Other", "Other"]);
}

#[tokio::test]
async fn an_owed_message_is_purged_only_after_it_has_arrived() {
    let shop = Shop::with_debts().await;
    execute(&shop.outbox, "UPDATE outbox SET done_at = done_at - interval '2 days'").await;
    shop.ok("purge --older-than=1d");
    assert_eq!(rows(&shop.outbox).await.len(), 2);
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    shop.ok("purge --older-than=1d");
    assert_eq!(rows(&shop.outbox).await, []);
}

#[tokio::test]
async fn an_owed_message_is_erased_only_on_purpose() {
    let shop = Shop::with_debts().await;
    assert_has(&shop.run("erase 1 --reason=test --yes"), "inbox:ledger@bank is still owed message 1");
    shop.ok("erase 1 --reason=test --yes --skip-unsent");
    shop.ok(UNHOLD);
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid", "Paid"]);
}

#[tokio::test]
async fn an_owed_message_keeps_the_source_that_it_was_sent_under() {
    let shop = Shop::new().await;
    shop.ok("hold --destination=inbox:ledger@bank --in-advance --reason=test");
    shop.ok(&format!("{BOTH} --source=first"));
    shop.ok(UNHOLD);
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(&format!("{BOTH} --source=second"));
    assert_eq!(shop.far.each("headers ->> 'outbox:source'").await, ["first", "first", "second"]);
}

#[tokio::test]
async fn a_resend_does_not_overtake_debts() {
    let shop = Shop::with_debts().await;
    let resend = "resend missing --destination=inbox:ledger@bank --reason=test --yes";
    assert_has(
        &shop.run(&format!("{resend} --event-type=Paid")),
        "still owed message 1, which this resend would overtake",
    );
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);
    shop.ok(&format!("{resend} --aggregate=a"));
    assert_eq!(shop.stored().await, ["Placed Paid"; 2]);
}

#[tokio::test]
async fn a_restore_names_the_inbox_whose_debts_were_lost() {
    let shop = Shop::with_debts().await;
    execute(
        &shop.outbox,
        "WITH debt AS (DELETE FROM outbox_debt WHERE message_id = 2) DELETE FROM outbox WHERE id = 2",
    )
    .await;
    let restore = "restore --ignore-schema=ledger --consumer=near,url-env=DATABASE_URL,schema=ledger,\
                   destination=inbox:ledger --reason=test --yes";
    for (more, name, finding) in [
        (" --consumer=bank,destination=inbox:ledger@bank", "bank", "but it lacks them"),
        ("", "inbox:ledger@bank", "not compared"),
    ] {
        let report = shop.run(&format!("{restore}{more} --json")).json();
        let last = report["decisions"].as_array().unwrap().last().unwrap();
        assert_eq!(last["subject"], format!("consumer {name}"));
        let text = last["text"].as_str().unwrap();
        assert!(text.starts_with("1 message lost here, and received by near: 2.") && text.contains(finding), "{text}");
    }
}
