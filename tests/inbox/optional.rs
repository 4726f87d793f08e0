//! Careless handlers without `--require-apply`: messages flow, and each contradiction is reported.

use ordered_outbox::internals;
use ordered_outbox::store::Answer;
use test_support::eventually;

use crate::fixture::{Inbox, assert_has, ours};
use crate::handler::{Act, Ledger};

async fn ledger() -> Ledger {
    Ledger::start(Inbox::new().await, false, &[]).await
}

/// Both messages are done, and only the second is booked.
async fn contradicted(act: Act) -> Ledger {
    let ledger = ledger().await;
    ledger.script(1, act);
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["done", "done"]).await;
    ledger
}

const MISTAKES: [(Act, &str); 2] = [(Act::SignInPage, "unapplied"), (Act::RecordAndFail(500), "refused")];

#[tokio::test(flavor = "multi_thread")]
async fn every_command_reports_a_contradiction() {
    for (act, effect) in MISTAKES {
        let ledger = contradicted(act).await;
        assert_eq!(ledger.contradictions(), [(101, effect.into())]);
        assert_eq!(ledger.inbox.run("show shop/1 --json").json()["received"]["effect"], effect);
        assert_has(&ledger.inbox.ok("check --embedded-handler"), "response and record disagree");
        ledger.exports(&format!("outbox_contradicted_messages{{kind=\"{effect}\"}} 1")).await;
        ledger.inbox.ok("purge --older-than=0s");
        assert_eq!(ledger.inbox.each("id").await, ["101"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_done_message_is_applied_again_as_a_copy() {
    for (act, _) in MISTAKES {
        let ledger = contradicted(act).await;
        assert_has(&ledger.inbox.run("retry shop/1"), "--apply-again");
        assert_has(&ledger.inbox.ok("retry shop/1 --apply-again --reason=missing --wait"), "as the new message 104");
        assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![2, 1], vec![]));
        assert_has(&ledger.inbox.run("retry shop/1 --apply-again --reason=twice"), "not listed as a contradiction");
        assert_has(&ledger.inbox.ok("audit"), "reapply");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn skip_and_resend_resolve_a_contradiction() {
    for command in ["skip shop/1 --reason=booked", "resend again --aggregate=a --reason=x --yes"] {
        let ledger = contradicted(Act::RecordAndFail(500)).await;
        ledger.inbox.ok(command);
        assert_eq!(ledger.contradictions(), []);
        assert_eq!(ledger.inbox.run("skip row:102 --reason=applied").code, 1);
        let noted = "(SELECT count(*) FROM outbox_response)";
        eventually("the response is forgotten", || async { ledger.inbox.each(noted).await[0] == "0" }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_gate_is_applied_again_in_order() {
    let ledger = ledger().await;
    ledger.script(1, Act::RecordAndFail(422));
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["dead", "pending"]).await;
    assert_eq!(ledger.inbox.run("retry shop/1 --wait").code, 1);
    ledger.inbox.ok("retry shop/1 --apply-again --reason=x");
    ledger.reaches(&["done", "done"]).await;
    assert_eq!(ledger.entries().await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_in_sql_drops_no_refused_message() {
    let ledger = ledger().await;
    ledger.script(1, Act::RecordAndFail(422));
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["dead"]).await;
    internals::resolve_one(&ledger.inbox.store, 101, Answer::Retry).await.unwrap();
    assert_has(&ledger.inbox.apply("in-101-r1").await.unwrap_err(), "its effect may be missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_reports_a_success_without_a_record() {
    let ledger = ledger().await;
    ledger.script(2, Act::Fail(422));
    ledger.script(2, Act::SignInPage);
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["done", "dead"]).await;
    let ran = ledger.inbox.run("retry shop/2 --wait");
    assert_eq!(ran.code, 1);
    assert_has(&ran, "listed as \"not applied\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_without_records_keeps_working() {
    let ledger = ledger().await;
    ledger.always(Some(Act::SignInPage));
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.requests(), ledger.contradictions()), (vec![1, 2], vec![]));
    for command in ["status", "verify", "check --embedded-handler"] {
        assert_has(&ledger.inbox.ok(command), "not verified");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_contradiction_stays_listed() {
    let ledger = contradicted(Act::SignInPage).await;
    ledger.inbox.sql("UPDATE outbox SET done_at = done_at - interval '1 day'").await;
    let reached = "(SELECT compared_id FROM outbox_sample)";
    eventually("the scan has passed it", || async { ledger.inbox.each(reached).await[0] == "102" }).await;
    ledger.inbox.sql("UPDATE outbox_sample SET compared_at = now()").await;
    assert_eq!(ledger.contradictions(), [(101, "unapplied".into())]);
}

#[tokio::test]
async fn messages_from_before_the_first_record_are_skipped_in_bulk() {
    let inbox = Inbox::new().await;
    inbox.receive(&[ours("a", 1), ours("a", 2), ours("b", 3), ours("c", 4)]).await;
    inbox.dispatch();
    inbox.apply("in-104").await.unwrap();
    inbox.sql("UPDATE outbox SET created_at = now() - interval '1 day' WHERE id <> 103").await;
    assert_eq!(inbox.run("skip --unapplied --reason=old --yes").code, 2);
    assert_has(&inbox.ok("skip --unapplied --older-than=1h --reason=old --yes"), "skipped: 2 messages (101, 102)");
    assert_eq!(inbox.run("verify --json").json()["not_applied"]["total"], 1);
}
