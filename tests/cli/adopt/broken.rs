//! A broken adoption is reported, and can be repaired or dropped.

use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Postgres, eventually};

use super::fixture::{BY_STATUS, STATUS, Shop, TIMESTAMP, table};

const RELEASED: &str = include_str!("released.sql");
const DISABLE: &str = "ALTER TABLE events DISABLE TRIGGER outbox_adopt";
const RENAME: &str = "ALTER TABLE events RENAME payload TO body";

/// The row `a` is written before the damage, and `b` after it.
async fn damaged(damage: &str) -> Shop {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&[]);
    shop.write("a").await;
    shop.sql(damage).await;
    shop.write("b").await;
    shop
}

#[tokio::test]
async fn each_damage_is_found_and_can_be_dropped() {
    let swap = "ALTER TABLE events RENAME TO old; CREATE TABLE events (LIKE old)";
    for (postgres, _) in Postgres::all() {
        let shop = Shop::on(postgres, &table(TIMESTAMP)).await;
        for is_released in [true, false] {
            for (damage, fault) in [
                (DISABLE, "missing or disabled"),
                ("DROP TRIGGER outbox_adopt ON events", "missing or disabled"),
                (swap, "missing or disabled"),
                ("DROP TABLE events", "no longer exists"),
                (RENAME, "no column `payload`"),
                ("CREATE TABLE child () INHERITS (events)", "public.child"),
            ] {
                shop.sql(&format!("DROP TABLE IF EXISTS events, old CASCADE; {}", table(TIMESTAMP))).await;
                if is_released {
                    shop.sql(RELEASED).await;
                } else {
                    shop.adopt(&[]);
                }
                assert!(shop.store.broken_adoptions().await.unwrap().is_empty());
                shop.sql(damage).await;
                assert!(shop.store.broken_adoptions().await.unwrap().concat().contains(fault), "{damage}");
                shop.adopt(&["--drop"]);
            }
        }
    }
}

#[tokio::test]
async fn check_and_status_report_it() {
    let shop = damaged(DISABLE).await;
    let check = shop.run(&["check", "--to=stdout"]);
    assert!(check.code == 1 && check.stdout.contains("rows written to public.events"), "{check}");
    assert!(shop.run(&["status"]).stdout.contains("broken adoption: rows written to public.events"));
}

#[tokio::test]
async fn the_gauge_counts_it() {
    let (shop, queue) = (damaged(DISABLE).await, Queue::fifo().await);
    let running = Running::start(&shop.database, queue.url()).await;
    eventually("the gauge is 1", || async { running.metrics().await.contains("\noutbox_broken_adoptions 1\n") }).await;
}

#[tokio::test]
async fn a_dispatcher_still_starts() {
    let ran = damaged(DISABLE).await.run(&["run", "--drain", "--to=stdout"]);
    assert_eq!((ran.code, ran.stdout.lines().count()), (0, 1), "{ran}");
}

#[tokio::test]
async fn a_repair_asks_for_the_missed_rows() {
    for damage in [DISABLE, &format!("DROP TABLE events; {}", table(TIMESTAMP))] {
        let shop = damaged(damage).await;
        shop.asks(&[], &["--missed"]);
        shop.adopt(&["--missed=aggregate_id = 'b'"]);
        shop.write("c").await;
        assert_eq!(shop.keys().await, ["a", "b", "c"]);
    }
}

#[tokio::test]
async fn a_renamed_column_makes_gates_until_it_is_mapped() {
    let shop = damaged(RENAME).await;
    shop.asks(&[], &["specify --payload again"]);
    shop.adopt(&["--payload=body"]);
    shop.write("c").await;
    assert_eq!(shop.keys().await, ["a", "b!", "c"]);
}

#[tokio::test]
async fn a_renamed_status_loses_no_draft() {
    let shop = Shop::new(STATUS).await;
    shop.adopt(BY_STATUS);
    shop.sql("INSERT INTO events (aggregate_id, status) VALUES ('a', 'draft')").await;
    shop.sql("ALTER TABLE events RENAME status TO state; UPDATE events SET state = 'ready'").await;
    shop.asks(&["--unsent=state = 'ready'", "--mark=state = 'sent'"], &["--missed"]);
}

#[tokio::test]
async fn dropping_does_not_mark_missed_rows() {
    let shop = damaged(DISABLE).await;
    assert!(shop.adopt(&["--drop"]).contains("warning: the adoption was broken"));
    assert_eq!(shop.texts("SELECT aggregate_id FROM events WHERE sent_at IS NULL").await.len(), 2);
    shop.asks(&[], &["--missed"]);
}

#[tokio::test]
async fn a_released_adoption_is_upgraded_with_its_mapping() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.sql(RELEASED).await;
    shop.write("a").await;
    shop.adopt(&[]);
    for key in ["b", "other", "c d"] {
        shop.write(key).await;
    }
    assert_eq!(shop.keys().await, ["a", "b", "c d!"]);
    let sent = shop.texts("SELECT event_type || (headers ->> 'id') FROM outbox WHERE status = 'pending' ORDER BY id");
    assert_eq!(sent.await, ["ISSUED1", "ISSUED2"]);
}

#[tokio::test]
async fn a_partition_that_a_released_adoption_misses_is_found() {
    let shop = Shop::on(Postgres::Latest, &(table(TIMESTAMP) + " PARTITION BY LIST (id)")).await;
    shop.sql(&format!("{RELEASED} CREATE TABLE later PARTITION OF events DEFAULT")).await;
    assert!(shop.store.broken_adoptions().await.unwrap()[0].contains("public.later"));
}

#[tokio::test]
async fn a_renamed_id_is_reported_where_updates_are_forwarded() {
    let shop = Shop::new(STATUS).await;
    shop.adopt(BY_STATUS);
    shop.sql("ALTER TABLE events RENAME id TO number").await;
    assert_eq!(shop.store.broken_adoptions().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_draft_missed_during_a_reverted_rename_can_be_copied() {
    let shop = Shop::new(STATUS).await;
    shop.adopt(BY_STATUS);
    shop.sql("INSERT INTO events (aggregate_id, status) VALUES ('a', 'draft')").await;
    shop.sql("ALTER TABLE events RENAME status TO state; UPDATE events SET state = 'ready'").await;
    assert!(shop.store.broken_adoptions().await.unwrap()[0].contains("updates may be missed"));
    shop.sql("ALTER TABLE events RENAME state TO status").await;
    shop.adopt(&["--missed=id = 1"]);
    assert_eq!(shop.keys().await, ["a"]);
}
