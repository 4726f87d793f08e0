//! A provider's events: their identity, their repeats, and types without a function.

use serde_json::{Value, json};
use test_support::{Postgres, eventually, execute};

use crate::fixture::{Inbox, STORED, assert_has, ours};

/// Source, id, aggregate id, event type and body.
async fn receive(inbox: &Inbox, values: [&str; 5]) -> Result<bool, String> {
    let query = sqlx::query_scalar("SELECT outbox_receive_event($1, $2, 'order', $3, $4, $5)");
    let query = values.into_iter().fold(query, sqlx::query::QueryScalar::bind);
    query.fetch_one(inbox.store.pool()).await.map_err(|error| error.to_string())
}

// P10
#[tokio::test]
async fn source_and_id_identify_an_event() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        for (source, id, body, is_new) in
            [("bank", "9", "a", true), ("bank", "9", "b", false), ("bank", "1", "a", true), ("card", "9", "a", true)]
        {
            assert_eq!(receive(&inbox, [source, id, "order-1", "Paid", body]).await, Ok(is_new));
        }
        let stored = inbox.each("headers ->> 'outbox:source', '/', headers ->> 'outbox:id', ' ', status").await;
        assert_eq!(stored, ["bank/9 pending", "bank/1 pending", "card/9 pending"]);
    }
}

#[tokio::test]
async fn a_reused_id_is_a_gate() {
    let inbox = Inbox::new().await;
    for (aggregate, event_type) in [("a", "Paid"), ("a", "Refunded"), ("a", "Refunded"), ("b", "Paid")] {
        receive(&inbox, ["bank", "pay_1", aggregate, event_type, "{}"]).await.unwrap();
    }
    assert_eq!(inbox.error_codes().await, ["", "ConflictingId", "ConflictingId"]);
}

#[tokio::test]
async fn it_is_no_copy_of_an_outboxs_message() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1)]).await;
    for id in ["1", "2"] {
        receive(&inbox, ["bank", id, "a", "Paid", id]).await.unwrap();
    }
    assert_eq!(inbox.receive(&[ours("a", 2)]).await, STORED);
    assert_eq!(inbox.error_codes().await, [""; 4]);
}

#[tokio::test]
async fn an_invalid_argument_is_named() {
    let (inbox, long) = (Inbox::new().await, "x".repeat((1 << 20) + 1));
    for (values, problem) in [
        (["outbox:unknown", "1", "a", "Paid", ""], "the source"),
        (["bank", "undefined", "a", "Paid", ""], "the id"),
        (["bank", "1", "", "Paid", ""], "the aggregate id"),
        (["bank", "1", "a", "Paid", &long], "1 MiB"),
    ] {
        assert_has(&receive(&inbox, values).await.unwrap_err(), problem);
    }
}

// P1
#[tokio::test]
async fn no_filter_discards_it() {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --event-type=Placed");
    assert_eq!(receive(&inbox, ["bank", "1", "a", "Paid", "{}"]).await, Ok(true));
}

async fn receive_unhandled(inbox: &Inbox, id: &str, event_type: &str) -> bool {
    let query = sqlx::query_scalar("SELECT outbox_receive_unhandled_event('bank', $1, 'order', 'a', $2, $1)");
    query.bind(id).bind(event_type).fetch_one(inbox.store.pool()).await.unwrap()
}

/// The type and the body of each message that a dispatcher sends.
fn sent(inbox: &Inbox) -> Vec<String> {
    let describe = |it: &Value| format!("{} {}", it["event_type"], it["text"]).replace('"', "");
    inbox.dispatch().iter().map(describe).collect()
}

/// The deliveries and the body of each changed repeat of `bank/1`.
fn repeats(inbox: &Inbox) -> Vec<String> {
    let shown = inbox.run("show bank/1 --payload --json").json();
    let repeats = shown["changed_repeats"].as_array().into_iter().flatten();
    repeats.map(|it| format!("{} {}", it["deliveries"], it["body"].as_str().unwrap())).collect()
}

async fn with_repeats(bodies: &[&str]) -> Inbox {
    let inbox = Inbox::new().await;
    for body in bodies {
        receive(&inbox, ["bank", "1", "a", "Paid", body]).await.unwrap();
    }
    inbox
}

/// `bank/1` is row 101.
async fn with_a_skipped_event() -> Inbox {
    let inbox = with_repeats(&["early"]).await;
    inbox.ok("hold a --reason=test");
    inbox.ok("skip bank/1 --reason=early");
    inbox.ok("unhold a");
    inbox
}

// P10
#[tokio::test]
async fn concurrent_deliveries_of_one_id_for_different_aggregates_are_a_gate() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        let mut first = inbox.store.pool().begin().await.unwrap();
        let store = "SELECT outbox_receive_event('bank', '1', 'order', 'a', 'Paid', '{}')";
        sqlx::query(store).execute(&mut *first).await.unwrap();
        let commit = async {
            let waiting =
                "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
            eventually("the second waits", || async { execute(&inbox.store, waiting).await == 1 }).await;
            first.commit().await.unwrap();
        };
        let (second, ()) = tokio::join!(receive(&inbox, ["bank", "1", "b", "Paid", "{}"]), commit);
        assert_eq!(second, Ok(true));
        assert_eq!(inbox.error_codes().await, ["", "ConflictingId"]);
    }
}

#[tokio::test]
async fn a_repeat_with_another_body_is_counted_and_shown() {
    let inbox = with_repeats(&["failed", "failed", "paid", "paid", "refunded"]).await;
    assert_eq!(repeats(&inbox), ["2 paid", "1 refunded"]);
    assert_eq!(inbox.run("status --json").json()["changed_repeats"], json!({"repeats": 3, "newest_events": [101]}));
    assert_has(&inbox.ok("show bank/1 --payload"), "refunded");
    assert_eq!(sent(&inbox), ["Paid failed"]);
}

#[tokio::test]
async fn the_body_of_a_repeat_is_shown_only_on_request() {
    let inbox = with_repeats(&["failed", "s3cret"]).await;
    for command in ["show bank/1", "show bank/1 --json", "status"] {
        let output = inbox.ok(command);
        assert!(output.contains("repeats") && !output.contains("s3cret"), "{output}");
    }
}

#[tokio::test]
async fn the_first_and_the_latest_bodies_are_kept() {
    let inbox = with_repeats(&["0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12"]).await;
    assert_eq!(repeats(&inbox)[8..], ["1 9", "3 12"]);
}

#[tokio::test]
async fn a_repeat_is_compared_with_what_the_provider_sent() {
    let inbox = with_repeats(&["wrong"]).await;
    inbox.sql(r#"UPDATE outbox SET payload = '"replaced"'"#).await;
    receive(&inbox, ["bank", "1", "a", "Paid", "wrong"]).await.unwrap();
    assert_eq!(repeats(&inbox), [""; 0]);
}

#[tokio::test]
async fn a_purge_deletes_the_bodies_of_repeats_and_keeps_counting() {
    let inbox = with_repeats(&["failed", "paid"]).await;
    inbox.dispatch();
    inbox.ok("purge --older-than=0s");
    receive(&inbox, ["bank", "1", "a", "Paid", "refunded"]).await.unwrap();
    assert_eq!(execute(&inbox.store, "SELECT FROM outbox_repeat WHERE body IS NOT NULL").await, 0);
    assert_has(&inbox.run("show bank/1"), "repeats with another body: 2");
}

#[tokio::test]
async fn nothing_of_an_erased_events_repeats_is_kept() {
    let inbox = with_repeats(&["failed", "paid"]).await;
    inbox.dispatch();
    inbox.ok("erase --aggregate=a --reason=request --yes");
    assert_eq!(receive(&inbox, ["bank", "1", "a", "Paid", "refunded"]).await, Ok(false));
    assert_eq!(execute(&inbox.store, "SELECT FROM outbox_repeat").await, 0);
}

#[tokio::test]
async fn a_skipped_event_is_brought_back_once_and_its_repeats_stay_dropped() {
    let inbox = with_a_skipped_event().await;
    assert_has(&inbox.ok("show bank/1"), "unskip row:101 --reason TEXT`");
    assert_eq!(receive(&inbox, ["bank", "1", "a", "Paid", "early"]).await, Ok(false));
    inbox.ok("unskip bank/1 --reason=now --by=ann");
    assert_eq!(receive(&inbox, ["bank", "1", "a", "Paid", "early"]).await, Ok(false));
    assert_has(&inbox.run("unskip bank/1 --reason=again"), "it was brought back already");
    assert_eq!(sent(&inbox), ["Paid early"]);
    let audited =
        "SELECT FROM outbox_audit WHERE (action, name, answered_by, reason) = ('unskip', '101', 'ann', 'now')";
    assert_eq!(execute(&inbox.store, audited).await, 1);
}

// P10
#[tokio::test]
async fn an_event_that_a_handler_commits_after_its_skip_is_not_brought_back() {
    let inbox = with_repeats(&["slow"]).await;
    let mut handler = inbox.store.pool().begin().await.unwrap();
    assert_eq!(crate::fixture::apply(&mut *handler, "in-101").await, Ok(true));
    inbox.sql("UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'hangs', lease_version = 1").await;
    let commit = async {
        let waiting = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'";
        eventually("it waits for the handler", || async { execute(&inbox.store, waiting).await == 1 }).await;
        handler.commit().await.unwrap();
    };
    let unskip = sqlx::query_scalar::<_, String>("SELECT obstacle FROM outbox_unskip(101, 'ann', 'now')");
    assert_eq!(tokio::join!(unskip.fetch_one(inbox.store.pool()), commit).0.unwrap(), "applied");
}

#[tokio::test]
async fn only_a_skipped_message_without_an_outbox_is_brought_back() {
    let inbox = with_repeats(&["waiting"]).await;
    inbox.receive(&[ours("b", 7)]).await;
    inbox.ok("hold b --reason=test");
    inbox.ok("skip shop/7 --reason=test");
    assert_has(&inbox.run("unskip bank/1 --reason=test"), "it is not skipped");
    assert_has(&inbox.run("unskip shop/7 --reason=test"), "it comes from an outbox");
    assert_eq!(inbox.bodies().await.len(), 2);
}

#[tokio::test]
async fn an_unhandled_event_blocks_nothing_and_is_counted() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        receive(&inbox, ["bank", "1", "a", "Paid", "before"]).await.unwrap();
        assert!(receive_unhandled(&inbox, "2", "Disputed").await);
        assert!(!receive_unhandled(&inbox, "2", "Disputed").await);
        receive(&inbox, ["bank", "3", "a", "Paid", "after"]).await.unwrap();
        assert_eq!(sent(&inbox), ["Paid before", "Paid after"]);
        let counted = &inbox.run("status --json").json()["unhandled_events"][0];
        assert_eq!((&counted["event_type"], &counted["events"]), (&json!("Disputed"), &json!(1)));
        assert_has(&inbox.run("check --json --to=stdout").stdout, "had no function: Disputed (1)");
        inbox.ok("verify");
    }
}

#[tokio::test]
async fn unhandled_events_are_applied_later_in_the_order_of_their_arrival() {
    let inbox = with_a_skipped_event().await;
    for (id, event_type) in [("x", "Opened"), ("y", "Paid"), ("z", "Opened"), ("other", "Viewed")] {
        receive_unhandled(&inbox, id, event_type).await;
    }
    let command = "unskip --event-type=Paid --event-type=Opened --reason=deployed";
    assert_has(&inbox.ok(&format!("{command} --dry-run")), "would be unskipped: 3 messages");
    assert_has(&inbox.run(command), "confirm with --yes");
    inbox.ok(&format!("{command} --yes"));
    assert_eq!(sent(&inbox), ["Opened x", "Paid y", "Opened z"]);
    assert_has(&inbox.run(&format!("{command} --yes")), "Paid has no unhandled event");
}

// P1
#[tokio::test]
async fn only_the_acknowledged_ones_of_the_unhandled_events_are_purged() {
    let inbox = Inbox::new().await;
    receive_unhandled(&inbox, "other version", "Viewed").await;
    receive_unhandled(&inbox, "acknowledged", "Viewed.v2").await;
    assert_has(
        &inbox.ok("acknowledge --event-type=Viewed.v2 --reason=unneeded"),
        "acknowledged 1 message of Viewed.v2",
    );
    receive_unhandled(&inbox, "later", "Viewed.v2").await;
    inbox.ok("purge --older-than=0s");
    assert_eq!(inbox.bodies().await, ["other version", "later"]);
    assert_has(&inbox.ok("status"), "had no function: Viewed (1), Viewed.v2 (1).");
}

// P10
#[tokio::test]
async fn an_unhandled_event_with_a_reused_id_is_a_gate() {
    let inbox = with_repeats(&["first"]).await;
    assert!(receive_unhandled(&inbox, "1", "Disputed").await);
    assert_eq!(inbox.each("status, ' ', error_code").await, ["pending ", "dead ConflictingId"]);
    assert_has(&inbox.run("unskip --event-type=Disputed --reason=test --yes"), "has no unhandled event");
}

// P10
#[tokio::test]
async fn the_copy_of_an_event_whose_id_was_reused_later_is_a_gate() {
    let inbox = Inbox::new().await;
    for id in ["x", "y"] {
        receive_unhandled(&inbox, id, "Disputed").await;
    }
    receive(&inbox, ["bank", "y", "b", "Disputed", "reused"]).await.unwrap();
    inbox.ok("retry --aggregate=b --override=ConflictingId --reason=x --yes");
    assert_eq!(sent(&inbox), ["Disputed reused"]);

    let report = inbox.ok("unskip --event-type=Disputed --reason=deployed --yes");
    let [_, _, reused, copy, gate] = <[String; 5]>::try_from(inbox.each("id").await).unwrap();
    assert_has(&report, &format!("behind any later messages: 1 message ({copy})"));
    assert_has(&report, &format!("waits for your decision: 1 message ({gate})"));
    assert_eq!(sent(&inbox), ["Disputed x"]);
    assert_has(&inbox.ok(&format!("show row:{gate}")), &format!("ConflictingId: message {reused} has the same"));

    assert_has(&inbox.run(&format!("retry row:{gate}")).stderr, "one event can be booked twice");
    inbox.ok(&format!("retry row:{gate} --override=ConflictingId --reason=x"));
    assert_eq!(sent(&inbox), ["Disputed y"]);
    inbox.ok("verify");
}

#[tokio::test]
async fn another_providers_event_with_the_same_id_does_not_gate_a_copy() {
    let inbox = with_a_skipped_event().await;
    receive(&inbox, ["card", "1", "b", "Paid", "other"]).await.unwrap();
    let unskipped = inbox.run("unskip bank/1 --reason=now --json").json();
    assert_eq!(unskipped["unskipped"][0]["is_gate"], false);
    assert_eq!(inbox.each("status").await, ["done", "pending", "pending"]);
}

// P10
#[tokio::test]
async fn the_copy_of_an_event_that_arrived_as_a_gate_is_that_gate() {
    let inbox = with_repeats(&["first"]).await;
    receive(&inbox, ["bank", "1", "b", "Paid", "reused"]).await.unwrap();
    // A copy has an id of its own, so in the second round only the stored error says what it is.
    for _ in 0..2 {
        let gate = inbox.each("id").await.pop().unwrap();
        inbox.ok(&format!("skip row:{gate} --reason=duplicate --yes"));
        let unskipped = inbox.run(&format!("unskip row:{gate} --reason=mistake --json")).json();
        assert_eq!(unskipped["unskipped"][0]["is_gate"], true);
    }
    assert_eq!(sent(&inbox), ["Paid first"]);
    assert_eq!(inbox.each("status, ' ', error_code").await[3], "dead ConflictingId");
}

#[tokio::test]
async fn an_id_may_have_slashes() {
    let inbox = Inbox::new().await;
    for id in ["q3Zk/9xA==", "a/b/"] {
        receive(&inbox, ["psp", id, "a", "Paid", id]).await.unwrap();
        for source in ["psp", ""] {
            assert_has(&inbox.ok(&format!("show {source}/{id}")), id);
        }
    }
}
