//! Names, values and files as people type or save them.

use test_support::program::{Outbox, TempFile};

use super::{FILE, System, names};
use crate::fixture::assert_has;

#[tokio::test(flavor = "multi_thread")]
async fn an_outbox_is_selected_as_the_file_spells_it() {
    let system = System::new("").await;
    assert_eq!(names(&system.ok("status --json --service=bank.outbox")), ["bank.public"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_reconciliation_sees_what_the_scheduled_one_sees() {
    let mut system = System::new("").await;
    system.file = TempFile::new(format!("reconcile-older-than = '1ms'{FILE}"));
    system.ok("run --service=shop --drain");
    system.bank.sql("DELETE FROM outbox; DELETE FROM outbox_received").await;
    assert_has(&system.run("reconcile --service=shop"), "2 missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_commands_read_a_boolean_alike() {
    let mut system = System::new("").await;
    system.file = TempFile::new(FILE.replace("false", "'${STRICT:-0}'"));
    assert_has(&system.ok("migrate"), "outbox_apply is optional");
    assert!(!system.ok("check").stdout.contains("has another `require-apply`"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_path_of_the_file_may_come_from_an_env_file() {
    let system = System::new("").await;
    for path in [format!("\"{}\"", system.file.path()), format!("{}\r", system.file.path())] {
        assert_has(&system.program().env("OUTBOX_CONFIG", &path).run(&["holds"]), "exit 0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_file_may_have_the_name_of_its_variable() {
    let system = System::new("").await;
    let file = TempFile::new(format!("SHOP_DATABASE_URL={}", system.shop.url()));
    assert_has(&Outbox::new().run(&["holds", "--database-url-file", file.path()]), "exit 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_inbox_of_the_file_needs_a_migration() {
    let system = System::new("[service.shop.inbox]\nwebhook = '${HANDLER}'").await;
    assert_has(&system.run("run --drain --service=shop.inbox"), "--schema=inbox migrate` first");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_blames_only_the_migration_for_a_new_inbox_with_a_queue() {
    let queue = "http://127.0.0.1:1/1/shop.fifo";
    let system = System::new(&format!("[service.shop.inbox]\nwebhook = '${{HANDLER}}'\nqueue-url = '{queue}'")).await;

    let ran = system.program().with_aws().run(&["check", "--service=shop.inbox"]);

    assert_has(&ran.stdout, "is not migrated yet");
    assert!(!ran.stdout.contains("both given") && !ran.stdout.contains("does not exist"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_in_a_reason_is_not_completed() {
    let system = System::new("").await;
    let reason = "see `outbox blocked` first";
    assert_has(&system.program().run(&["hold", "a", "--service=shop", "--reason", reason]), "exit 0");
    for command in ["audit", "holds", "history a", "show 1", "blocked", "blocked --by-cause"] {
        assert_has(&system.ok(&format!("{command} --service=shop")), reason);
    }
}

#[test]
fn a_route_to_an_inbox_and_a_queue_is_referred_to_a_topic() {
    let file = TempFile::new("service.a.outbox.route.order = ['inbox:b', 'http://127.0.0.1:1/1/mail.fifo']");
    assert_has(&Outbox::new().run(&["holds", "--config", file.path()]), "one SNS or Kafka topic");
}

#[test]
fn several_hosts_are_named_as_the_cause() {
    for url in
        ["postgres://a@127.0.0.1:1,127.0.0.1:2/b?target_session_attrs=read-write", "postgres:///b?host=127.0.0.1,::1"]
    {
        assert_has(
            &Outbox::new().env("DATABASE_URL", url).run(&["holds"]),
            "has several hosts, which is not supported",
        );
    }
}
