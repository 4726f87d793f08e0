//! Filters, reports and confirmation.

use test_support::program::Ran;
use test_support::queue::{Queue, Received};

use crate::fixture::{AGAIN, Shop};
use crate::inbox::assert_has;

const REPORT: &str = r#"{"kind":"start","source":"shop"}
{"kind":"missing","aggregate_id":"a","ids":[1,3],"overtaken":true}
{"kind":"gated","aggregate_id":"a","ids":[2]}
{"kind":"summary","missing":2}
"#;

async fn from_report(shop: &Shop, report: &str) -> (Ran, Vec<i64>) {
    let queue = Queue::fifo().await;
    let ran = shop.run_with(&format!("resend missing --destination={} --from - --reason=x --yes", queue.url()), report);
    (ran, queue.receive_all().await.iter().map(Received::outbox_id).collect())
}

#[tokio::test]
async fn filters_combine() {
    let shop = Shop::sent("a b c c").await;
    shop.sql("UPDATE outbox SET done_at = '2020-01-01Z'::timestamptz + id * interval '1 hour'").await;
    shop.sql("UPDATE outbox SET event_type = 'Refunded' WHERE id IN (1, 4)").await;
    shop.sql("UPDATE outbox SET aggregate_type = 'user' WHERE id = 2").await;
    for (filters, copied) in [
        ("--aggregate=c --aggregate-id=a", "1 3 4"),
        ("--aggregate=c --event-type=Refunded", "4"),
        ("--aggregate-type=user --until=1h", "2"),
        ("--since=2020-01-01T02:00:00Z --until=2020-01-01T05:00:00+01:00", "2 3"),
    ] {
        shop.exits(0, &format!("resend again --reason=x --yes --repeat {filters}"));
        assert_eq!(shop.copied().await, copied, "{filters}");
        shop.sql("DELETE FROM outbox WHERE id > 4").await;
    }
}

#[tokio::test]
async fn a_filter_without_a_match_is_rejected() {
    let shop = Shop::sent("a").await;
    assert_has(&shop.exits(1, &format!("{AGAIN} --event-type=Paid --event-type=Piad")), r#"event type "Piad""#);
    assert_has(&shop.exits(1, &format!("{AGAIN} --aggregate=a --aggregate=typo")), r#"aggregate "typo""#);
    assert_has(&shop.exits(1, &format!("{AGAIN} --until=2d")), "no sent message matches");
    assert_eq!(shop.copied().await, "");
}

#[tokio::test]
async fn again_names_the_versions_that_it_leaves_out() {
    let shop = Shop::sent("a b").await;
    shop.sql("UPDATE outbox SET event_type = 'Paid.v2' WHERE id = 2").await;
    assert_has(&shop.exits(0, &format!("{AGAIN} --event-type=Paid")), "other versions are left out: Paid.v2");
    assert_eq!(shop.copied().await, "1");
}

#[tokio::test]
async fn again_names_a_version_if_nothing_else_matches() {
    let shop = Shop::sent("a").await;
    shop.sql("UPDATE outbox SET event_type = 'Paid.v2'").await;
    assert_has(&shop.exits(1, &format!("{AGAIN} --event-type=Paid")), r#"other versions, such as "Paid.v2""#);
}

#[tokio::test]
async fn unclear_commands_are_usage_errors() {
    let shop = Shop::sent("a").await;
    for arguments in [
        "again",
        "again --since=1d --from=report",
        "again --since=1d --queue-url=q",
        "again --since=2020-01-01",
        "missing --since=1d",
        "missing --queue-url=q --from=report --since=1d",
    ] {
        shop.exits(2, &format!("resend {arguments} --reason=x --yes"));
    }
}

#[tokio::test]
async fn nothing_is_written_without_confirmation() {
    let shop = Shop::sent("a b").await;
    assert_has(&shop.exits(0, "resend again --since=1d --dry-run"), "this copies 2 messages");
    assert_has(&shop.exits(2, "resend again --since=1d --reason=x"), "confirm with --yes");
    assert_eq!(shop.sql("TABLE outbox_resend").await, 0);
}

#[tokio::test]
async fn skipped_messages_stay_skipped() {
    let shop = Shop::sent("a a a").await;
    shop.sql("UPDATE outbox SET skip_reason = 'fraud' WHERE id = 1").await;
    assert_eq!(from_report(&shop, REPORT).await.1, [3]);
    assert_has(&shop.exits(0, AGAIN), "skipped earlier, and left out: 1 message");
    assert_eq!(shop.copied().await, "2 3");
}

#[tokio::test]
async fn a_selection_that_reaches_a_purge_warns() {
    let shop = Shop::sent("a a").await;
    shop.sql("UPDATE outbox SET done_at = now() - interval '3 hours' WHERE id = 1").await;
    let warns = |since| {
        shop.exits(0, &format!("resend again --by-creation --since={since} --dry-run")).stdout.contains("purged")
    };
    assert!(!warns("1d"));
    shop.exits(0, "purge --older-than=2h");
    assert!(warns("1d") && !warns("30m"));
    assert_has(&shop.exits(0, AGAIN), "may be incomplete");
}

#[tokio::test]
async fn a_report_selects_its_missing_messages() {
    let shop = Shop::sent("a a a").await;
    for report in [REPORT.to_owned(), format!("\u{FEFF}{}", REPORT.replace('\n', "\r\n\r\n"))] {
        let (ran, sent) = from_report(&shop, &report).await;
        assert_eq!((ran.code, sent), (0, vec![1, 3]), "{ran}");
        assert_has(&ran, "overtaken by a later message: 2 messages");
    }
}

#[tokio::test]
async fn a_report_without_missing_messages_succeeds() {
    let (ran, sent) = from_report(&Shop::sent("a").await, &REPORT.replace("1,3", "").replace(":2", ":0")).await;
    assert_eq!((ran.code, sent), (0, vec![]), "{ran}");
}

#[tokio::test]
async fn a_purged_message_of_a_report_fails_the_command() {
    let (ran, sent) = from_report(&Shop::sent("a a").await, REPORT).await;
    assert_eq!((ran.code, sent), (1, vec![1]), "{ran}");
    assert_has(&ran, "purged: 1 message");
}

#[tokio::test]
async fn a_report_that_reaches_a_purge_warns() {
    let shop = Shop::sent("a a a").await;
    let report = REPORT.replace(":2}", r#":2,"purged_before":"2020-01-01T00:00:00.5Z"}"#);
    let (ran, sent) = from_report(&shop, &report).await;
    assert_eq!((ran.code, sent), (0, vec![1, 3]), "{ran}");
    assert_has(&ran, "may be incomplete, messages sent before 2020-01-01T00:00:00Z were purged");
}

#[tokio::test]
async fn the_warnings_of_a_report_precede_the_confirmation() {
    let (shop, queue) = (Shop::sent("a a a").await, Queue::fifo().await);
    let report = REPORT.replace(":2}", r#":2,"warnings":["a resend would apply them twice"]}"#);
    let ran = shop.run_with(&format!("resend missing --destination={} --from - --dry-run", queue.url()), &report);
    assert_has(&ran, "warning in the report: a resend would apply them twice");
}

#[tokio::test]
async fn a_report_that_compared_nothing_is_rejected() {
    let report = REPORT.replace("1,3", "").replace(":2}", r#":0,"compared":0}"#);
    let (ran, _) = from_report(&Shop::sent("a").await, &report).await;
    assert_eq!(ran.code, 1, "{ran}");
    assert_has(&ran, "the report compared nothing");
}

#[tokio::test]
async fn a_damaged_or_foreign_report_sends_nothing() {
    let shop = Shop::sent("a a a").await;
    for (report, error) in [
        (String::new(), "no start line"),
        (REPORT.replace("summary", "late"), "truncated"),
        (REPORT[..50].to_owned(), "line 2 of the report is malformed"),
        (REPORT.replace("1,3", "1"), "lists 1 of 2"),
        (REPORT.repeat(2), "continues after its summary"),
        (REPORT.replace("shop", "bank"), "source bank, not shop"),
        (REPORT.replace("\"a\"", "\"b\""), "not sent under the reported aggregate"),
    ] {
        let (ran, sent) = from_report(&shop, &report).await;
        assert_eq!((ran.code, sent), (1, vec![]), "{ran}");
        assert_has(&ran, error);
    }
}

#[tokio::test]
async fn an_aggregate_includes_its_unordered_messages() {
    let shop = Shop::sent("a a! a#3 a1").await;
    shop.sql("SELECT outbox_enqueue('order', 'a', 'Paid', '{}', ordered => false)").await;
    shop.sql(crate::fixture::SENT_AN_HOUR_AGO).await;
    shop.exits(0, "resend again --aggregate=a --reason=bug --yes");
    assert_eq!(shop.copied().await, "1 5");
}

#[tokio::test]
async fn an_aggregate_as_typed_takes_precedence() {
    let shop = Shop::sent("a b 'b'").await;
    shop.exits(0, "resend again --aggregate='a' --aggregate='b' --reason=bug --yes");
    assert_eq!(shop.copied().await, "3 1");
}

#[tokio::test]
async fn the_times_that_were_read_are_printed() {
    let ran = Shop::sent("a").await.exits(0, "resend again --since=2020-01-01T01:00+01 --until=0s --dry-run");
    assert_has(
        &ran,
        "only messages applied (or sent) since 2020-01-01T00:00:00Z\nonly messages applied (or sent) before 2",
    );
}
