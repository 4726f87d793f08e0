//! `restore` and `reconcile` take the record of consumers and the file. Billing is the restored service, and
//! the ledger is another consumer of orders.

use std::process::Stdio;

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::process::Command;

use crate::chain::{Chain, ROUTE, Restored, count, enqueue, numbers, outbox, restored, sql};
use crate::service::{run, succeed, wait_until};

const INBOX: &str = "ledger.outbox";
const OTHER: &str = "inbox:ledger@ledger";
const BOTH: &str = "inbox:ledger@billing+inbox:ledger@ledger";

const FILE: &str = r#"
[service.orders.outbox]
route.order = "inbox:ledger@billing+inbox:ledger@ledger"
route.card = "inbox:ledger@ledger"

[service.billing.inbox.ledger]
webhook = "http://127.0.0.1:1"

[service.ledger.inbox.ledger]
webhook = "http://127.0.0.1:1"
"#;

impl Chain {
    /// Sends orders to these inboxes, and cards only to the ledger.
    async fn send(&self, route: &str, orders: std::ops::RangeInclusive<i32>) {
        enqueue(&self.orders, "order", orders).await;
        self.drain(&self.orders, &format!("--route order={route} --route card={OTHER}")).await;
    }

    fn with_file(&self, file: &NamedTempFile, words: &str) -> Command {
        std::fs::write(file, FILE).unwrap();
        let mut command = self.command(&self.billing, words);
        command.env_remove("DATABASE_URL").env_remove("OUTBOX_SCHEMA").env("OUTBOX_CONFIG", file.path());
        command
    }

    async fn restore_with_file(&self) -> Restored {
        let words = "restore --service billing --json --reason incident --yes";
        restored(&mut self.with_file(&NamedTempFile::new().unwrap(), words)).await
    }

    /// The summary of billing's reconciliation, and its exit code.
    async fn reconcile(&self, with_file: bool) -> (Value, i32) {
        let file = NamedTempFile::new().unwrap();
        let mut command = if with_file {
            self.with_file(&file, "reconcile --json --older-than 0s --service billing")
        } else {
            self.command(&self.orders, "reconcile --json --older-than 0s --consumer-schema ledger")
        };
        let output = run(command.env("CONSUMER_DATABASE_URL", self.billing.database.url())).await;
        let report = String::from_utf8(output.stdout.clone()).unwrap();
        let summary = serde_json::from_str(report.lines().last().unwrap_or_else(|| panic!("{output:?}"))).unwrap();
        (summary, output.status.code().unwrap())
    }

    async fn add_billing(&self, from: &str) {
        self.orders.ok(&format!("consumer add {ROUTE} --aggregate-type order --from {from} --reason new --yes")).await;
    }

    async fn remove_billing(&self) {
        self.orders.ok(&format!("consumer remove {ROUTE} --reason retired --yes")).await;
    }

    async fn hold_billing(&self) {
        self.orders.ok(&format!("hold --destination {ROUTE} --reason restore")).await;
    }

    async fn unhold_billing(&self) {
        self.orders.ok(&format!("unhold --destination {ROUTE}")).await;
    }
}

/// Billing got orders 1 and 2 by a resend, as in 0.5.0, and then joined their route. It has lost order 4.
async fn joined_by_a_resend() -> Chain {
    let chain = Chain::new().await;
    enqueue(&chain.orders, "card", 101..=102).await;
    chain.send(OTHER, 1..=2).await;
    let resend = format!("resend missing --aggregate-type order --destination {ROUTE} --reason new --yes");
    succeed(&mut chain.command(&chain.orders, &resend)).await;
    chain.send(BOTH, 3..=3).await;
    enqueue(&chain.orders, "card", 103..=103).await;
    chain.send(BOTH, 4..=4).await;
    chain.lose_after("ledger", 3).await;
    chain
}

/// Billing was off its route for order 3, and was removed meanwhile. It has lost all but order 1.
async fn off_its_route_for_a_while() -> Chain {
    let chain = Chain::new().await;
    chain.send(BOTH, 1..=2).await;
    chain.send(OTHER, 3..=3).await;
    chain.remove_billing().await;
    chain.send(BOTH, 4..=4).await;
    chain.lose_after("ledger", 1).await;
    chain
}

/// Billing is held, and has lost all but the first two of these orders.
async fn held_after_losing(orders: i32) -> Chain {
    let chain = Chain::new().await;
    chain.send(BOTH, 1..=orders).await;
    chain.hold_billing().await;
    chain.lose_after("ledger", 2).await;
    chain
}

/// What the first decision has in backticks, from this word on.
fn quoted<'r>(restored: &'r Restored, word: &str) -> &'r str {
    let text = restored.document["decisions"][0]["text"].as_str().unwrap();
    text[text.find(word).unwrap()..].split('`').next().unwrap()
}

#[tokio::test]
async fn the_types_of_another_consumer_stay_out() {
    let chain = joined_by_a_resend().await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_file_alone_keeps_other_types_out() {
    let chain = joined_by_a_resend().await;
    sql(&chain.orders, "DELETE FROM outbox_direct_consumer").await;
    assert_eq!(chain.restore_with_file().await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn an_inbox_that_nothing_describes_gets_no_other_type() {
    let chain = joined_by_a_resend().await;
    sql(&chain.orders, "UPDATE outbox_direct_consumer SET inbox_source = NULL").await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unclear"]));
    assert_eq!(chain.restore(&format!("--producer orders,destination={ROUTE}")).await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_backup_from_before_the_resent_history_is_a_question() {
    let chain = joined_by_a_resend().await;
    chain.lose_after("ledger", 0).await;
    let asked = chain.restore_with_file().await;
    assert_eq!(asked.verdict(), (1, vec!["unclear"]));
    chain.orders.ok(&format!("{} --yes", quoted(&asked, "consumer add"))).await;
    assert_eq!(chain.restore_with_file().await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_gap_blocks_until_the_consumer_is_declared() {
    let chain = off_its_route_for_a_while().await;
    assert_eq!(chain.restore_with_file().await.verdict(), (1, vec!["unclear"]));
    let asked = chain.restore(&format!("--producer orders,destination={ROUTE}")).await;
    assert_eq!(asked.verdict(), (1, vec!["unclear"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1]);

    chain.orders.ok(&format!("{} --yes", quoted(&asked, "consumer add"))).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn since_leaves_a_gap_and_an_earlier_loss_out_only_with_a_confirmation() {
    let chain = off_its_route_for_a_while().await;
    let asked = chain.restore("--producer orders").await;
    let options = format!("--producer orders,{}", quoted(&asked, "since="));
    // One question is about the aggregate that is cut in two, and one about the loss.
    assert_eq!(chain.restore(&options).await.verdict(), (1, vec!["unclear", "unclear"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1]);

    let confirmed = chain.restore(&format!("{options} --allow-gaps")).await;
    assert_eq!(confirmed.verdict(), (1, vec!["left_out"]));
    assert_eq!(confirmed.document["schemas"][0]["is_backfilled"], true);
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 4]);
}

#[tokio::test]
async fn an_inbox_that_is_forgotten_and_still_off_its_route_is_a_question() {
    let chain = Chain::new().await;
    chain.send(BOTH, 1..=2).await;
    chain.send(OTHER, 3..=3).await;
    chain.remove_billing().await;
    chain.lose_after("ledger", 1).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unclear"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1]);
}

#[tokio::test]
async fn an_inbox_that_left_its_route_while_it_was_behind_misses_nothing() {
    let chain = held_after_losing(3).await;
    chain.send(BOTH, 4..=4).await;
    chain.send(OTHER, 5..=5).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["held"]));
    chain.unhold_billing().await;
    chain.send(BOTH, 6..=6).await;
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4, 5, 6]);
}

#[tokio::test]
async fn the_file_rules_out_a_second_destination() {
    let chain = held_after_losing(3).await;
    enqueue(&chain.orders, "card", 101..=101).await;
    sql(&chain.orders, "UPDATE outbox SET status = 'done', done_at = now(), queue = 'cards.fifo' WHERE queue IS NULL")
        .await;
    assert_eq!(chain.restore("--producer orders --dry-run").await.verdict(), (1, vec!["unclear"]));
    assert_eq!(chain.restore_with_file().await.verdict(), (1, vec!["held"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3]);
}

#[tokio::test]
async fn the_removal_of_another_consumer_needs_no_decision() {
    let chain = Chain::new().await;
    chain.send(BOTH, 1..=2).await;
    chain.order(3..=3).await;
    chain.lose_after("ledger", 1).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_renamed_consumer_gets_what_was_sent_to_its_former_name() {
    let chain = Chain::new().await;
    enqueue(&chain.orders, "order", 1..=2).await;
    let mut former = chain.command(&chain.orders, "run --drain --listen off --route order=inbox:ledger@invoices");
    succeed(former.env("INVOICES_DATABASE_URL", chain.billing.database.url())).await;
    chain.orders.ok(&format!("consumer rename inbox:ledger@invoices {ROUTE} --reason renamed")).await;
    chain.send(BOTH, 3..=3).await;
    chain.lose_after("ledger", 1).await;
    assert_eq!(chain.restore_with_file().await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_declared_consumer_gets_nothing_from_before_its_start() {
    let chain = Chain::new().await;
    chain.send(OTHER, 1..=1).await;
    chain.add_billing("now").await;
    chain.send(OTHER, 2..=2).await;
    chain.send(BOTH, 3..=3).await;
    chain.lose_after("ledger", 0).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [2, 3]);
}

#[tokio::test]
async fn an_unused_copy_of_an_inbox_is_recorded_with_its_new_source() {
    let chain = Chain::new().await;

    chain.drain(&chain.orders, &format!("--route order={ROUTE}")).await;

    let recorded = sqlx::query_scalar("SELECT inbox_source FROM outbox_direct_consumer");
    let recorded: String = recorded.fetch_one(&chain.orders.pool).await.unwrap();
    let own = sqlx::query_scalar("SELECT source FROM ledger.outbox_identity");
    let own: String = own.fetch_one(&chain.billing.pool).await.unwrap();
    assert_ne!(own, "billing-inbox");
    assert_eq!(recorded, own);
}

#[tokio::test]
async fn a_killed_catching_up_delays_no_other_consumer_and_continues_in_order() {
    let chain = held_after_losing(30).await;
    let mut first = chain.restore_command("--producer orders --rate 2/s").stdout(Stdio::null()).spawn().unwrap();
    wait_until("the backfill has begun", async || count(&chain.billing, INBOX).await > 2).await;
    first.kill().await.unwrap();
    chain.send(BOTH, 31..=31).await;
    assert_eq!(count(&chain.ledger, INBOX).await, 31);

    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["held"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, (1..=31).collect::<Vec<_>>());
    assert_eq!(count(&chain.orders, "outbox_resend").await, 0);
}

/// Its database may be a copy, and then the real consumer still needs what it is owed.
#[tokio::test]
async fn a_backfill_is_audited_and_deletes_no_debt() {
    let chain = held_after_losing(3).await;
    chain.send(BOTH, 4..=4).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["held"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
    assert_eq!(count(&chain.orders, "outbox_debt JOIN outbox ON id = message_id WHERE payload = '4'").await, 1);
    assert_eq!(count(&chain.orders, "outbox_audit WHERE action = 'resend' AND kind = 'queue'").await, 1);
}

#[tokio::test]
async fn the_procedure_ends_under_live_traffic() {
    let chain = held_after_losing(300).await;
    let mut dispatcher = chain.command(&chain.orders, &format!("run --listen off --log off --route order={BOTH}"));
    let _dispatcher = dispatcher.stdout(Stdio::null()).spawn().unwrap();
    let mut last = 300;
    let traffic = async {
        loop {
            last += 1;
            enqueue(&chain.orders, "order", last..=last).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let procedure = async {
        wait_until("it is behind", async || count(&chain.orders, "outbox_debt").await > 0).await;
        // Below the rate of new messages, which it could never overtake.
        let first = chain.restore("--producer orders --rate 45/s").await;
        assert_eq!(first.document["schemas"][0]["is_backfilled"], true, "{first:?}");
        assert!(first.verdict().1.contains(&"held"), "{first:?}");
        chain.unhold_billing().await;
        wait_until("nothing is left to do", async || chain.restore("--producer orders").await.code == 0).await;
    };
    tokio::select! { () = traffic => {}, () = procedure => {} }
    let has_all = async || count(&chain.billing, INBOX).await == count(&chain.orders, "outbox").await;
    wait_until("it has caught up", has_all).await;
    assert!(numbers(&chain.billing, INBOX).await.is_sorted());
}

#[tokio::test]
async fn a_message_that_the_lost_database_confirmed_is_not_overtaken() {
    let chain = held_after_losing(3).await;
    let claim = "UPDATE outbox SET status = 'processing', done_at = NULL, lease_owner = 'slow',
                 lease_until = now() + interval '1 hour' WHERE payload = '3'";
    sql(&chain.orders, claim).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unsent", "held"]));
    chain.unhold_billing().await;
    let finalize = "UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL
                    WHERE payload = '3'";
    sql(&chain.orders, finalize).await;
    chain.send(BOTH, 4..=4).await;
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn the_advice_names_only_the_hold_of_the_restored_inbox() {
    let chain = held_after_losing(2).await;
    chain.orders.ok(&format!("hold --destination {OTHER} --reason other")).await;
    let output = run(&mut chain.command(&chain.billing, "restore --producer orders --reason incident --yes")).await;
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("left to do:\n  run a command:\n    [held] inbox ledger, from orders: "), "{text}");
    assert!(text.contains(&format!("unhold --destination={ROUTE}")) && !text.contains(OTHER), "{text}");
}

#[tokio::test]
async fn a_restored_producer_tells_what_is_owed_from_what_is_missing() {
    let chain = held_after_losing(2).await;
    chain.send(BOTH, 3..=3).await;
    let words = "restore --consumer billing --json --reason incident --yes";
    let behind = restored(&mut chain.command(&chain.orders, words)).await;
    assert_eq!(behind.verdict(), (0, vec![]));
    assert!(behind.document["notes"].to_string().contains("still owed 1"), "{behind:?}");
    sql(&chain.orders, "DELETE FROM outbox_debt").await;
    assert_eq!(restored(&mut chain.command(&chain.orders, words)).await.verdict(), (1, vec!["missing"]));
}

#[tokio::test]
async fn only_what_is_not_owed_is_missing() {
    let chain = held_after_losing(3).await;
    chain.send(BOTH, 4..=5).await;
    let (summary, code) = chain.reconcile(false).await;
    assert_eq!((code, &summary["missing"], &summary["not_compared"]), (1, &json!(1), &json!({"owed": 2})));
}

#[tokio::test]
async fn a_new_consumer_passes_before_and_after_its_first_message() {
    let chain = Chain::new().await;
    chain.send(OTHER, 1..=1).await;
    chain.add_billing("now").await;
    chain.send(OTHER, 2..=2).await;
    let (summary, code) = chain.reconcile(true).await;
    assert_eq!((code, &summary["not_compared"]), (0, &json!({"owed": 1, "not_meant": 1})));
    chain.send(BOTH, 3..=3).await;
    for with_file in [true, false] {
        let (summary, code) = chain.reconcile(with_file).await;
        assert_eq!((code, &summary["compared"]), (0, &json!(2)));
    }
}

#[tokio::test]
async fn a_gap_is_missing() {
    let chain = off_its_route_for_a_while().await;
    assert_eq!(chain.reconcile(false).await.0["missing"], 3);
}

#[tokio::test]
async fn an_unreachable_consumer_stops_no_other_scheduled_check() {
    let chain = Chain::new().await;
    chain.send(BOTH, 1..=1).await;
    let file = NamedTempFile::new().unwrap();
    let mut schedule = chain.with_file(&file, "reconcile --every 1h --listen off --log off");
    schedule.env("BILLING_DATABASE_URL", format!("{}_gone", chain.billing.database.url()));
    let _schedule = schedule.stdout(Stdio::null()).spawn().unwrap();
    wait_until("the ledger has a result", async || count(&chain.orders, "outbox_reconciliation").await == 1).await;
}

#[tokio::test]
async fn a_wrong_outbox_or_period_gives_no_verdict() {
    let (chain, other) = tokio::join!(Chain::new(), outbox());
    chain.send(BOTH, 1..=1).await;
    let file = NamedTempFile::new().unwrap();
    let mut elsewhere = chain.with_file(&file, "reconcile --service billing");
    let output = run(elsewhere.env("ORDERS_DATABASE_URL", other.database.url())).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let since_now = format!("reconcile --service billing --since {}", chain.orders.now().await);
    let output = run(&mut chain.with_file(&file, &since_now)).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
}
