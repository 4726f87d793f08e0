//! What a resend leaves behind, and who may run one.

use ordered_outbox::operator::resend::Purpose;
use test_support::queue::Queue;
use test_support::{Postgres, seed};

use crate::fixture::{AGAIN, SENT_AN_HOUR_AGO, Shop, to};
use crate::inbox::assert_has;
use crate::logins::Logins;

#[tokio::test]
async fn the_original_row_is_never_written() {
    let shop = Shop::sent("a").await;
    let row = "SELECT concat(xmin, outbox) FROM outbox WHERE id = 1";
    let before = shop.texts(row).await;
    shop.one_round(to("q")).await;
    shop.exits(0, AGAIN);
    assert_eq!(shop.texts(row).await, before);
}

#[tokio::test]
async fn history_and_show_list_each_resend() {
    let shop = Shop::sent("a").await;
    shop.one_round(to("q")).await;
    shop.exits(0, AGAIN);
    for command in ["history a", "show 1"] {
        let ran = shop.exits(0, command);
        assert_has(&ran, "resent to q (resend 1)");
        assert_has(&ran, "copied as message 2 (resend 2)");
    }
}

#[tokio::test]
async fn status_and_list_show_an_interrupted_resend() {
    let shop = Shop::sent("a a").await;
    shop.one_round(to("q")).await;
    for command in ["status", "resend list"] {
        assert_has(&shop.exits(0, command), "resend 1 is interrupted: 1 of 2 messages sent to q");
    }
}

#[tokio::test]
async fn start_and_cancellation_are_audited() {
    let shop = Shop::sent("a").await;
    shop.start(Purpose::Again { repeat: false }).await;
    shop.exits(0, "resend cancel 1 --reason=mistake --by=bob");
    let entries = shop.texts("SELECT concat_ws('/', answered_by, action, name, reason) FROM outbox_audit ORDER BY id");
    assert_eq!(entries.await, ["ann/resend/resend 1/lost", "bob/cancel/resend 1/mistake"]);
}

#[tokio::test]
async fn a_purge_keeps_the_items_of_unfinished_resends() {
    let shop = Shop::sent("a").await;
    shop.one_round(to("q")).await;
    shop.draft(to("q")).await;
    shop.start(to("q")).await;
    shop.sql("UPDATE outbox_resend SET started_at = '2020-01-01', finished_at = finished_at - interval '2 days'").await;
    shop.exits(0, "purge --older-than=1d --batch-size=1");
    assert_eq!(shop.texts("SELECT resend_id::text FROM outbox_resend_item").await, ["3"]);
}

#[tokio::test]
async fn the_roles_suffice() {
    for (postgres, _) in Postgres::all() {
        let (logins, queue) = (Logins::on(postgres).await, Queue::fifo().await);
        seed(&logins.database().store().await, &[("a", "Paid")]).await;
        logins.execute(SENT_AN_HOUR_AGO).await;
        let missing = format!("resend missing --destination={} --aggregate=a --reason=x --yes", queue.url());
        for (role, code, commands) in [
            ("operator", 0, &[AGAIN, &missing, "hold a --reason=x", "unhold a"][..]),
            ("reader", 0, &["resend list", "status", "history a", "check"]),
            ("reader", 1, &[AGAIN]),
            ("dispatcher", 1, &[AGAIN]),
            ("housekeeper", 0, &["purge --older-than=1d"]),
        ] {
            for command in commands {
                let ran = logins.run(role, &command.split(' ').collect::<Vec<_>>());
                assert_eq!(ran.code, code, "{role}: {command}: {ran}");
            }
        }
    }
}
