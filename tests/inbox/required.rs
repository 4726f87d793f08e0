//! Careless handlers behind an inbox with `--require-apply`. P10

use test_support::program::publish_heads;
use test_support::{Postgres, eventually};

use crate::fixture::{Inbox, assert_has, ours};
use crate::handler::{Act, Ledger};

async fn ledger() -> Ledger {
    Ledger::start(Inbox::new().await, true, &[]).await
}

async fn two_messages() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --require-apply");
    inbox.receive(&[ours("a", 1), ours("a", 2)]).await;
    inbox
}

/// Message 1 is a gate with a record, and 2 waits.
async fn refused(status: u16) -> Ledger {
    let ledger = ledger().await;
    ledger.script(1, Act::RecordAndFail(status));
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["dead", "pending"]).await;
    ledger
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_with_a_record_is_a_gate() {
    for status in [302, 404, 409, 422, 429, 500, 1503] {
        let ledger = refused(status).await;
        assert_eq!(ledger.inbox.error_codes().await, ["RefusedButRecorded", ""], "{status}");
        assert_eq!((ledger.requests(), ledger.contradictions()), (vec![1], vec![(101, "refused".into())]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_that_commits_later_is_a_gate() {
    let ledger = ledger().await;
    ledger.script(1, Act::RespondFirst(500));
    ledger.receive("a", &[1, 2]).await;
    let tx = ledger.open_transaction().await;
    eventually("it is retried", || async { ledger.requests().len() > 1 }).await;
    tx.commit().await.unwrap();
    ledger.reaches(&["dead", "pending"]).await;
    assert_eq!(ledger.inbox.error_codes().await[0], "RefusedButRecorded");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_after_an_outage_is_a_gate() {
    let ledger = ledger().await;
    for act in [Act::Fail(504), Act::Fail(503), Act::RecordAndFail(500)] {
        ledger.script(1, act);
    }
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["dead"]).await;
}

/// The timeout may be that of a batch in which the message was never started.
#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_does_not_excuse_a_marked_deferral_with_a_record() {
    let ledger = ledger().await;
    ledger.script(1, Act::Fail(504));
    ledger.script(1, Act::RecordAndFail(1409));
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["dead", "pending"]).await;
    assert_eq!(ledger.inbox.error_codes().await, ["RefusedButRecorded", ""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marked_deferral_does_not_gate_what_an_earlier_request_applied() {
    let ledger = ledger().await;
    ledger.script(1, Act::BookAndFail(504));
    ledger.script(1, Act::Fail(1409));
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2], vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_retry_rejects_a_refused_message() {
    let ledger = refused(422).await;
    for command in ["retry shop/1 --wait", "retry --aggregate=a --yes", "replace shop/1 --set-event-type=B --reason=x"]
    {
        let ran = ledger.inbox.run(command);
        assert_eq!(ran.code, 1, "{ran}");
        assert_has(&ran, "--apply-again");
    }
    assert_eq!(ledger.inbox.each("status").await, ["dead", "pending"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_has_a_refused_message_applied() {
    for command in ["retry shop/1 --wait", "retry --aggregate=a --yes", "replace shop/1 --set-event-type=B"] {
        let ledger = refused(422).await;
        ledger.inbox.ok(&format!("{command} --apply-again --reason=account-created"));
        ledger.reaches(&["done", "done"]).await;
        assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2], vec![]));
        let audit = ledger.inbox.ok("audit");
        assert!(audit.lines().any(|line| line.contains("reapply") && line.contains("account-created")), "{audit}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_skips_a_failure_after_a_good_commit() {
    let ledger = ledger().await;
    ledger.script(1, Act::BookAndFail(500));
    ledger.receive("a", &[1, 2]).await;
    ledger.reaches(&["dead", "pending"]).await;
    ledger.inbox.ok("skip shop/1 --reason=booked");
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2], vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_again_keeps_the_record_of_a_lost_response() {
    let ledger = ledger().await;
    ledger.script(1, Act::BookAndFail(502));
    ledger.script(1, Act::Fail(422));
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["dead"]).await;
    ledger.inbox.ok("retry shop/1 --apply-again --reason=x --wait");
    assert_eq!(ledger.entries().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_response_heals() {
    let ledger = ledger().await;
    for (id, status) in [(1, 502), (2, 503), (3, 504), (4, 520)] {
        ledger.script(id, Act::BookAndFail(status));
        // A later failure does not make the good record suspect.
        ledger.script(id, Act::Fail(500));
    }
    ledger.receive("a", &[1, 2, 3, 4]).await;
    ledger.reaches(&["done"; 4]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2, 3, 4], vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_page_finishes_nothing() {
    let ledger = Ledger::start(Inbox::new().await, true, &["--max-attempts=2"]).await;
    ledger.always(Some(Act::SignInPage));
    ledger.receive("a", &[1, 2]).await;
    eventually("it is retried", || async { ledger.requests().len() > 2 }).await;
    assert_has(&ledger.inbox.ok("status"), "NotApplied");
    assert_eq!(ledger.contradictions(), [(101, "unapplied".into())]);
    ledger.exports(r#"outbox_contradicted_messages{kind="unapplied"} 1"#).await;
    assert!(ledger.requests().iter().all(|id| *id == 1));
    ledger.always(None);
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2], vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_fails_after_the_response_is_retried() {
    let ledger = ledger().await;
    ledger.script(1, Act::RespondFirst(204));
    ledger.receive("a", &[1, 2]).await;
    ledger.open_transaction().await.rollback().await.unwrap();
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.requests(), ledger.entries().await), (vec![1, 1, 2], vec![1, 2]));
    ledger.exports(r#"outbox_contradictions_total{kind="unapplied"} 1"#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_after_the_response_is_applied_once() {
    let ledger = ledger().await;
    ledger.script(1, Act::RespondFirst(204));
    ledger.receive("a", &[1, 2]).await;
    ledger.open_transaction().await.commit().await.unwrap();
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2], vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_transaction_blocks_only_its_aggregate() {
    let ledger = Ledger::start(Inbox::new().await, true, &["--publish-timeout=3s", "--max-attempts=99"]).await;
    ledger.script(1, Act::Hang);
    ledger.receive("a", &[1]).await;
    let mut tx = ledger.open_transaction().await;
    eventually("retries outnumber the connections", || async { ledger.requests().len() > 5 }).await;
    ledger.receive("b", &[2]).await;
    eventually("the other aggregate is applied", || async { ledger.entries().await == [2] }).await;
    let pid: i32 = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(&mut *tx).await.unwrap();
    let remedy = format!("pg_terminate_backend({pid})");
    eventually("status names it", || async { ledger.inbox.ok("status").contains(&remedy) }).await;
    tx.commit().await.unwrap();
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![1, 2], vec![]));
}

#[tokio::test]
async fn a_request_that_timed_out_explains_a_later_refusal() {
    for (has_timed_out, effect) in [(true, "applied"), (false, "refused")] {
        let inbox = two_messages().await;
        inbox
            .sql("UPDATE outbox SET status = 'processing', lease_owner = 'a', lease_until = now(), lease_version = 2")
            .await;
        if has_timed_out {
            inbox.sql("SELECT outbox_compare('{101}', '{1}', '{timeout}')").await;
        }
        inbox.apply("in-101").await.unwrap();
        assert_eq!(inbox.each("outbox_compare('{101}', '{2}', '{conflict}')").await[0], format!("{{{effect}}}"));
    }
}

#[tokio::test]
async fn nothing_is_applied_behind_an_unapplied_message() {
    let inbox = two_messages().await;
    assert_has(&inbox.apply("in-102").await.unwrap_err(), "behind message 101");
    assert_eq!((inbox.apply("in-101").await, inbox.apply("in-102").await), (Ok(true), Ok(true)));
}

/// As a dispatcher of 0.3.0 does, or any after a lossy failover.
#[tokio::test]
async fn the_database_refuses_done_without_a_record() {
    let inbox = two_messages().await;
    publish_heads(&inbox.store).await;
    assert_eq!(inbox.each("status, attempts").await, ["pending0"; 2]);
    assert_has(&inbox.ok("status"), "NotApplied");
}

#[tokio::test]
async fn a_new_inbox_has_the_setting_however_it_was_made() {
    let inbox = Inbox::new().await;
    let run = |args: &[&str]| test_support::program::Outbox::on(&inbox.database).run(args).stdout;
    let url = inbox.database.url().to_owned();
    let login = ordered_outbox::store::Login::new(move || Ok(url.clone())).in_schema("by_library");

    run(&["migrate", "--inbox", "--schema=by_command"]);
    run(&["migrate", "--inbox", "--schema=waived", "--require-apply=false"]);
    inbox.sql(&run(&["migrate", "--inbox", "--schema=by_script", "--print"])).await;
    ordered_outbox::Store::log_in_by(login, 2).await.unwrap().migrate_inbox().await.unwrap();

    let requiring = "SELECT tgrelid::regclass::text FROM pg_trigger WHERE tgname = 'outbox_require_apply' ORDER BY 1";
    let requiring: Vec<String> = sqlx::query_scalar(requiring).fetch_all(inbox.store.pool()).await.unwrap();
    assert_eq!(requiring, ["by_command.outbox", "by_library.outbox", "by_script.outbox"]);
}

#[tokio::test]
async fn an_existing_inbox_does_not_get_the_setting_even_if_it_has_lost_its_mark() {
    let inbox = Inbox::new().await;
    inbox.sql(&inbox.ok("migrate --inbox --print")).await;
    inbox.receive(&[crate::fixture::ours("a", 1)]).await;
    inbox.sql("DROP TRIGGER outbox_inbox ON outbox").await;

    inbox.ok("migrate --inbox");

    assert!(!inbox.store.requires_apply().await.unwrap());
}

#[tokio::test]
async fn the_setting_is_kept_until_it_is_turned_off() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        for (options, is_required) in [
            ("", false),
            (" --inbox --require-apply", true),
            (" --inbox", true),
            (" --inbox --require-apply=false", false),
        ] {
            inbox.ok(&format!("migrate{options}"));
            assert_eq!(inbox.store.requires_apply().await.unwrap(), is_required, "{options}");
        }
        inbox.sql(&inbox.ok("migrate --inbox --require-apply --print")).await;
        assert!(inbox.store.requires_apply().await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_can_be_turned_on_while_dispatching() {
    let ledger = Ledger::start(Inbox::new().await, false, &[]).await;
    ledger.always(Some(Act::SignInPage));
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["done"]).await;
    assert_has(&ledger.inbox.ok("migrate --inbox --require-apply"), "no handler has committed it so far");
    ledger.receive("a", &[2]).await;
    eventually("it is retried", || async { ledger.requests().len() > 2 }).await;
    ledger.always(None);
    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.contradictions()), (vec![2], vec![(101, "unapplied".into())]));
}

#[tokio::test]
async fn lines_are_not_written_from_it() {
    let ran = two_messages().await.run("run --drain --to stdout");
    assert_eq!((ran.code, ran.stdout.as_str()), (2, ""), "{ran}");
}
