//! What an outbox has sent under a former source is not compared under its present one.

use test_support::program::Outbox;

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};
use crate::waiting::REPAIR;

/// The inbox has messages 1 and 2, and lacks 3. Then `command` changes the source, under which 4 arrives and 5 is lost.
async fn with_new_source(command: &str) -> Pair {
    let pair = Pair::in_agreement(3).await;
    pair.lose(3).await;
    sql(&pair.producer, "INSERT INTO outbox_source_period VALUES ('shop', now() - interval '2h', now())").await;

    let changed = pair.run(&format!("source --schema public --reason test {command}"));
    assert_eq!(changed.code, 0, "{changed}");
    pair.send_now("b", 4).await;
    pair.receive(changed.stdout.trim(), "b", [4]).await;
    pair.send_now("b", 5).await;
    pair
}

#[tokio::test]
async fn only_messages_since_the_change_are_missing_and_repaired() {
    for command in ["--renew", "--set store"] {
        let pair = with_new_source(command).await;

        let summary = pair.expect("--older-than 0s", &["missing b [5]"]);
        assert_eq!(summary["not_compared"]["former_source"], 3, "{command}");

        assert_exit(&pair.reconcile(REPAIR), 0, "1 message backfilled");
        pair.expect("--older-than 0s", &[]);
    }
}

#[tokio::test]
async fn earlier_messages_are_still_compared_under_the_former_source() {
    let pair = with_new_source("--renew").await;

    pair.expect("--source shop", &["missing a [3]"]);
}

#[tokio::test]
async fn storing_the_name_that_dispatchers_already_use_leaves_nothing_out() {
    let pair = Pair::in_agreement(2).await;
    pair.lose(2).await;
    let overridden = "UPDATE outbox_identity SET source = 'unused';
                      INSERT INTO outbox_source_period VALUES ('shop', now() - interval '2h', now())";
    sql(&pair.producer, overridden).await;

    assert_exit(&pair.run("source --set shop --reason test"), 0, "shop");

    pair.expect("", &["missing a [2]"]);
}

#[tokio::test]
async fn a_copy_keeps_nothing_for_the_schedules_of_its_original() {
    let pair = Pair::in_agreement(2).await;
    pair.lose(2).await;
    Schedule::with_verdict(&pair, OFTEN, 1).await.stop();

    assert_eq!(pair.run("source --renew --reason staging").code, 0);

    assert_eq!(pair.run("purge --older-than 0s").stdout, "purged 2 messages\n");
}

#[tokio::test]
async fn a_restore_refuses_a_consumer_that_knows_only_the_former_source() {
    let pair = Pair::in_agreement(2).await;
    assert_eq!(pair.run("source --renew --schema public --reason mistake").code, 0);

    let program = Outbox::on(&pair.database).env("BANK_DATABASE_URL", pair.database.url());
    let restored = program.run(&["restore", "--consumer=bank,schema=ledger", "--ignore-schema=ledger", "--dry-run"]);

    assert_exit(&restored, 3, "only under source \"shop\"");
}
