//! `resend again` appends copies.

use ordered_outbox::operator::resend::{Purpose, Wait};
use test_support::{Postgres, message};

use crate::fixture::{AGAIN, SENT_AN_HOUR_AGO, Shop};
use crate::inbox::{DUPLICATE, Inbox, STORED, assert_has, ours};

#[tokio::test]
async fn copies_follow_the_waiting_messages() {
    let shop = Shop::sent("a a").await;
    shop.write("a").await;
    shop.exits(0, AGAIN);
    let waiting = "SELECT concat(headers ->> 'outbox-original-id') FROM outbox WHERE status = 'pending' ORDER BY id";
    assert_eq!(shop.texts(waiting).await, ["", "1", "2"]);
}

#[tokio::test]
async fn repeating_a_finished_command_is_rejected() {
    let shop = Shop::sent("a").await;
    shop.exits(0, AGAIN);
    assert_has(&shop.exits(1, AGAIN), "pass --repeat");
    assert_eq!(shop.copied().await, "1");
}

#[tokio::test]
async fn copies_are_not_copied() {
    let shop = Shop::sent("a").await;
    shop.exits(0, AGAIN);
    shop.sql(SENT_AN_HOUR_AGO).await;
    assert_has(&shop.exits(0, &format!("{AGAIN} --repeat")), "also covered by an earlier resend: 1 message");
    assert_eq!(shop.copied().await, "1 1");
}

#[tokio::test]
async fn an_unordered_copy_is_its_own_aggregate() {
    let shop = Shop::sent("").await;
    shop.sql("SELECT outbox_enqueue('order', 'a', 'Paid', '1', ordered => false)").await;
    shop.sql(SENT_AN_HOUR_AGO).await;
    shop.exits(0, AGAIN);
    assert_eq!(shop.texts("SELECT aggregate_id FROM outbox ORDER BY id").await, ["a#1", "a#2"]);
}

#[tokio::test]
async fn a_copy_beyond_the_limits_is_reported() {
    let shop = Shop::sent("a a a").await;
    shop.sql("UPDATE outbox SET headers = (SELECT jsonb_object_agg(n, 'x') FROM generate_series(1, 7) n) WHERE id = 1")
        .await;
    shop.sql("UPDATE outbox SET payload = to_jsonb(repeat('x', 1048490)) WHERE id = 2").await;
    assert_has(&shop.exits(1, &format!("{AGAIN} --dry-run")), "2 messages would not be resent");
    assert_has(&shop.exits(1, AGAIN), "2 of 3 messages could not be resent");
    assert_eq!(shop.copied().await, "3");
}

#[tokio::test]
async fn a_copy_needs_no_room_for_the_link() {
    let shop = Shop::sent("a a").await;
    shop.sql("UPDATE outbox SET headers = (SELECT jsonb_object_agg(n, 'x') FROM generate_series(1, 6) n) WHERE id = 1")
        .await;
    shop.sql("UPDATE outbox SET payload = to_jsonb(repeat('x', 1048400)) WHERE id = 2").await;
    shop.exits(0, AGAIN);
    assert_eq!(shop.copied().await, "1 2");
}

#[tokio::test]
async fn a_copy_waits_for_an_open_producer() {
    let shop = Shop::sent("a b").await;
    let mut producer = shop.store.pool().begin().await.unwrap();
    ordered_outbox::enqueue(&mut producer, &message("b", "Paid")).await.unwrap();
    let id = shop.start(Purpose::Again { repeat: false }).await;
    shop.run_until(id, |_, wait| wait == Some(&Wait::Locked("b".into()))).await.copy().await.unwrap();
    assert_eq!(shop.copied().await, "1");
    producer.commit().await.unwrap();
    shop.exits(0, "resend resume 1");
    assert_eq!(shop.copied().await, "1 2");
}

/// Copies up to 30 messages beside a dispatcher that claims nothing, until the resend has to wait.
async fn copied_without_claims(given: &'static str) -> i64 {
    let shop = Shop::sent(&"a ".repeat(30)).await;
    shop.sql(
        "INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until) \
         VALUES ('dispatcher', 'w', 'w', '{}', now() + interval '1 hour')",
    )
    .await;
    shop.write("a").await;
    shop.sql(given).await;
    let id = shop.start(Purpose::Again { repeat: false }).await;
    shop.run_until(id, |_, wait| wait == Some(&Wait::Backlog)).await.copy().await.unwrap().resend.resent
}

#[tokio::test]
async fn a_batch_waits_for_the_previous_one_to_be_claimed() {
    assert_eq!(copied_without_claims("SELECT").await, 20);
}

#[tokio::test]
async fn copies_that_cannot_be_claimed_cause_no_wait() {
    for given in [
        "UPDATE outbox SET status = 'dead' WHERE status = 'pending'",
        "UPDATE outbox SET available_at = now() + interval '1 hour'",
        "INSERT INTO outbox_hold VALUES ('aggregate', 'a', 'x', 'ann')",
        "DELETE FROM outbox_destination",
    ] {
        assert_eq!(copied_without_claims(given).await, 30, "{given}");
    }
}

/// `shop/17` was applied, and row 103 is its copy.
async fn copied_inbox(postgres: Postgres) -> Inbox {
    let inbox = Inbox::on(postgres).await;
    inbox.receive(&[ours("a", 17)]).await;
    assert_eq!(inbox.apply("in-101").await, Ok(true));
    inbox.dispatch();
    inbox.ok(AGAIN);
    inbox
}

#[tokio::test]
async fn a_handler_applies_the_copy_once() {
    for (postgres, _) in Postgres::all() {
        let inbox = copied_inbox(postgres).await;
        let delivered = &inbox.dispatch()[0];
        assert_eq!(delivered["payload"], 17);
        assert_has(delivered, r#""outbox-original-id":"17""#);
        assert_eq!((inbox.apply("in-103").await, inbox.apply("in-103").await), (Ok(true), Ok(false)));
    }
}

#[tokio::test]
async fn verify_finds_an_unapplied_copy() {
    let inbox = copied_inbox(Postgres::Latest).await;
    inbox.dispatch();
    assert_eq!(inbox.store.unapplied(1).await.unwrap().unwrap().first[0].id, 103);
}

#[tokio::test]
async fn a_copy_leaves_the_producers_ids_alone() {
    let inbox = copied_inbox(Postgres::Latest).await;
    assert_eq!(inbox.receive(&[ours("a", 17)]).await, DUPLICATE);
    assert_eq!(inbox.receive(&[ours("a", 18)]).await, STORED);
    assert_eq!(inbox.run("show shop/17 --json").json()["id"], 101);
    assert_eq!(inbox.run("show shop/17-again-1 --json").json()["id"], 103);
}

/// Message 1 was created 5 h ago and sent 2 h ago, message 2 both 2 h ago, and message 3 created 2 h ago and sent now.
async fn delayed() -> Shop {
    let shop = Shop::sent("a b c").await;
    shop.sql(
        "UPDATE outbox SET created_at = now() - CASE id WHEN 1 THEN 5 ELSE 2 END * interval '1 hour', \
              done_at = now() - CASE id WHEN 3 THEN 0 ELSE 2 END * interval '1 hour'",
    )
    .await;
    shop
}

const PERIOD: &str = "resend again --since=3h --until=1h --reason=bug --yes";

#[tokio::test]
async fn a_period_selects_by_delivery_and_names_the_other_reading() {
    let shop = delayed().await;
    assert_has(
        &shop.exits(0, &format!("{PERIOD} --dry-run")),
        "(--by-creation), the period has 2 messages: it adds 1 and leaves out 1",
    );
    shop.exits(0, PERIOD);
    assert_eq!(shop.copied().await, "1 2");
}

#[tokio::test]
async fn a_period_can_select_by_creation() {
    let shop = delayed().await;
    shop.exits(0, &format!("{PERIOD} --by-creation"));
    assert_eq!(shop.copied().await, "2 3");
}

#[tokio::test]
async fn a_period_is_found_on_both_sides_of_each_step_of_the_scan() {
    let shop = Shop::sent("").await;
    shop.sql(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, created_at, done_at)
         SELECT 'order', 'a', 'Paid', '1', 'done', at, at
         FROM generate_series(1, 10001) AS n,
              LATERAL (SELECT now() - CASE WHEN n % 5000 < 2 THEN 2 ELSE 5 END * interval '1 hour' AS at) AS sent",
    )
    .await;
    shop.sql("CREATE TABLE expected AS SELECT id FROM outbox WHERE done_at > now() - interval '3 hours'").await;

    shop.exits(0, PERIOD);

    let expected = shop.texts("SELECT id::text FROM expected ORDER BY expected.id").await;
    assert_eq!(expected.len(), 5);
    assert_eq!(shop.copied().await, expected.join(" "));
}

#[tokio::test]
async fn a_wider_period_can_leave_out_what_was_copied() {
    let shop = delayed().await;
    shop.exits(0, PERIOD);
    assert_has(
        &shop.exits(0, &format!("{AGAIN} --skip-copied")),
        "copied by an earlier resend, and left out: 2 messages",
    );
    assert_eq!(shop.copied().await, "1 2 3");
}

#[tokio::test]
async fn an_inbox_selects_by_the_record_of_its_handler() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1), ours("b", 2)]).await;
    for key in ["in-101", "in-102"] {
        assert_eq!(inbox.apply(key).await, Ok(true));
    }
    inbox.sql("UPDATE outbox SET status = 'done', done_at = now()").await;
    inbox.sql("UPDATE outbox_applied SET applied_at = now() - interval '2 hours' WHERE message_id = 102").await;
    inbox.ok(PERIOD);
    assert_eq!(inbox.bodies().await, ["1", "2", "2"]);
}
