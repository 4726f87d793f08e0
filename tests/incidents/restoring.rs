//! Follows the procedure after a restore in docs/operations/repairing.md.

use std::process::Stdio;

use crate::chain::{Chain, Handling, ROUTE, count, enqueue, numbers, outbox, restored, sql};
use crate::service::{Service, run, succeed, wait_until};

const INBOX: &str = "ledger.outbox";
const BOTH: &str = "--producer orders --consumer ledger";

/// Leaves the outbox without a record of its consumers, as behind a broker.
const FORGET: &str = "DELETE FROM outbox_direct_consumer";

/// Billing has handled five orders, and is restored from a dump that was taken after the second.
async fn restored_from_a_dump(handling: Handling) -> Option<Chain> {
    let mut chain = Chain::with(handling).await;
    chain.order(1..=2).await;
    chain.settle("$1").await;
    let dump = chain.back_up().await?;
    chain.order(3..=5).await;
    chain.settle("$1").await;
    chain.load(&dump).await;
    Some(chain)
}

/// Billing's inbox has lost all but the first two of these orders.
async fn having_lost(orders: i32) -> Chain {
    let chain = Chain::new().await;
    chain.order(1..=orders).await;
    chain.lose_after("ledger", 2).await;
    chain
}

/// Makes two tests of each function, one with webhooks and one with Rust services.
macro_rules! with_each_handling {
    ($($(#[$attribute:meta])* $name:ident),* $(,)?) => {$(
        mod $name {
            #[tokio::test]
            $(#[$attribute])*
            async fn with_webhooks() {
                Box::pin(super::$name(super::Handling::Webhook)).await;
            }

            #[tokio::test]
            $(#[$attribute])*
            async fn with_rust_services() {
                Box::pin(super::$name(super::Handling::RustService)).await;
            }
        }
    )*};
}

with_each_handling!(
    #[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
    the_ledger_books_each_invoice_once,
    #[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
    a_changed_replay_needs_a_decision,
    a_loss_without_a_replay_is_unknown,
    a_renewed_source_stops_the_backfill,
);

async fn the_ledger_books_each_invoice_once(handling: Handling) {
    let Some(chain) = restored_from_a_dump(handling).await else { return };
    let plan = succeed(&mut chain.command(&chain.billing, &format!("restore {BOTH} --dry-run"))).await;
    assert!(plan.contains("backfill 3 messages") && plan.contains("as the original"), "{plan}");
    assert_eq!((count(&chain.billing, INBOX).await, count(&chain.billing, "outbox_audit").await), (2, 0));

    assert_eq!(chain.restore(BOTH).await.verdict(), (1, vec!["replaying"]));
    chain.order(6..=6).await;
    chain.settle("$1").await;

    let again = chain.restore(BOTH).await;
    assert_eq!(again.verdict(), (0, vec![]));
    assert_eq!(again.document["schemas"][0]["confirms_source"], false);
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(numbers(&chain.ledger, "booked").await, [1, 2, 3, 4, 5, 6]);
}

async fn a_changed_replay_needs_a_decision(handling: Handling) {
    let Some(chain) = restored_from_a_dump(handling).await else { return };
    chain.restore(BOTH).await;
    chain.settle("CASE WHEN $1 = '5'::jsonb THEN '50' ELSE $1 END").await;
    assert_eq!(chain.restore(BOTH).await.verdict(), (1, vec!["gated"]));
    assert_eq!(numbers(&chain.ledger, "booked").await, [1, 2, 3, 4, 5]);
}

async fn a_loss_without_a_replay_is_unknown(handling: Handling) {
    let chain = Chain::with(handling).await;
    enqueue(&chain.billing, "invoice", 1..=2).await;
    chain.settle("$1").await;
    sql(&chain.billing, "DELETE FROM outbox WHERE payload = '2'").await;
    assert_eq!(chain.restore("--consumer ledger --ignore-schema ledger").await.verdict(), (1, vec!["unknown"]));
}

#[tokio::test]
async fn a_future_time_is_rejected() {
    let chain = having_lost(3).await;
    for option in [",since=2999-01-01T00:00:00Z", " --backup-time 2999-01-01T00:00:00Z"] {
        let restored = chain.restore(&format!("--producer orders{option}")).await;
        assert!(restored.code == 2 && restored.stderr.contains("is in the future"), "{restored:?}");
    }
}

#[tokio::test]
async fn what_since_leaves_out_is_counted() {
    let restored = having_lost(3).await.restore("--producer orders,since=0s").await;
    assert!(restored.document["notes"].to_string().contains("3 of the messages are older"), "{restored:?}");
}

#[tokio::test]
async fn an_unrelated_consumer_is_unclear() {
    let chain = Chain::new().await;
    enqueue(&chain.billing, "invoice", 1..=1).await;
    chain.billing.ok("migrate --inbox --schema other").await;
    chain.drain(&chain.billing, "--queue-url inbox:other").await;
    let options = "--consumer ledger --ignore-schema ledger --ignore-schema other --dry-run";
    assert_eq!(chain.restore(options).await.verdict(), (1, vec!["unclear"]));
}

async fn a_renewed_source_stops_the_backfill(handling: Handling) {
    let chain = Chain::with(handling).await;
    chain.order(1..=2).await;
    chain.settle("$1").await;
    chain.order(3..=3).await;
    chain.lose_after("ledger", 2).await;
    chain.billing.ok("source --renew --schema public --reason mistake").await;
    let restored = chain.restore(BOTH).await;
    assert!(restored.code == 3 && restored.stderr.contains("under source"), "{restored:?}");
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2]);
}

#[tokio::test]
async fn a_killed_resend_continues_in_order() {
    let chain = having_lost(30).await;
    sql(&chain.orders, FORGET).await;
    let mut first = chain.restore_command("--producer orders --rate 2/s").stdout(Stdio::null()).spawn().unwrap();
    wait_until("the backfill has begun", async || count(&chain.billing, INBOX).await > 2).await;
    first.kill().await.unwrap();
    // The resend's hold keeps this one back.
    chain.order(31..=31).await;
    assert!(count(&chain.billing, INBOX).await < 30);
    sql(&chain.orders, "UPDATE outbox_resend SET lease_until = now()").await;

    let second = chain.restore("--producer orders").await;
    assert_eq!((second.verdict(), &second.document["backfills"][0]["resumes"]), ((0, vec![]), &1.into()));
    chain.order(32..=32).await;
    assert_eq!(numbers(&chain.billing, INBOX).await, (1..=32).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_held_route_prevents_late_messages() {
    let chain = having_lost(3).await;
    chain.orders.ok(&format!("hold --destination {ROUTE} --reason restore")).await;
    chain.order(4..=4).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["held"]));
    chain.orders.ok(&format!("unhold --destination {ROUTE}")).await;
    chain.order(5..=5).await;
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn behind_a_resumed_route_a_lost_message_takes_its_place() {
    let chain = having_lost(3).await;
    chain.order(4..=4).await;
    assert_eq!(chain.restore("--producer orders --dry-run").await.verdict(), (1, vec!["late"]));
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn behind_an_applied_message_a_lost_one_is_a_late_gate() {
    let chain = having_lost(3).await;
    chain.order(4..=4).await;
    chain.settle("$1").await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["late"]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 4, 3]);
}

#[tokio::test]
async fn a_forgotten_producer_is_reported() {
    let chain = having_lost(3).await;
    let forgotten = chain.restore("").await;
    assert_eq!(forgotten.verdict(), (1, vec!["no_producer"]));
    assert_eq!(forgotten.document["schemas"][0]["is_backfilled"], false);
    let source = chain.orders.ok("source").await;
    assert_eq!(chain.restore(&format!("--ignore-source {source}")).await.verdict(), (0, vec![]));
}

#[tokio::test]
async fn a_topic_with_a_position_needs_no_decision() {
    let chain = having_lost(2).await;
    sql(&chain.billing, "UPDATE ledger.outbox_received SET source = 'kafka:cdc', outbox_id = NULL").await;
    assert_eq!(chain.restore("").await.verdict(), (1, vec!["foreign_source"]));
    sql(&chain.billing, "INSERT INTO ledger.outbox_position VALUES ('kafka:cdc', 0, 2, 0, 0)").await;
    assert_eq!(chain.restore("").await.verdict(), (0, vec![]));
}

#[tokio::test]
async fn types_for_another_consumer_stay_out() {
    let chain = having_lost(3).await;
    enqueue(&chain.orders, "parcel", 7..=8).await;
    chain.drain(&chain.orders, "--route parcel=inbox:ledger@ledger").await;
    sql(&chain.orders, FORGET).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unclear"]));
    assert_eq!(chain.restore(&format!("--producer orders,destination={ROUTE}")).await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3]);
}

#[tokio::test]
async fn an_empty_backup_needs_the_destination() {
    let chain = having_lost(2).await;
    sql(&chain.orders, FORGET).await;
    chain.lose_after("ledger", 0).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unclear"]));
    assert_eq!(count(&chain.billing, INBOX).await, 0);
    assert_eq!(chain.restore(&format!("--producer orders,destination={ROUTE}")).await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2]);
}

#[tokio::test]
async fn each_inbox_gets_its_own_producer() {
    let chain = having_lost(3).await;
    chain.billing.ok("migrate --inbox --schema module").await;
    enqueue(&chain.billing, "reminder", 11..=13).await;
    chain.drain(&chain.billing, "--queue-url inbox:module").await;
    chain.lose_after("module", 11).await;
    assert_eq!(chain.restore("--producer orders,aggregate-type=order").await.code, 2);
    assert_eq!(chain.restore("--producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [1, 2, 3]);
    assert_eq!(numbers(&chain.billing, "module.outbox").await, [11, 12, 13]);
}

/// The order has moved to the returned shard after event 3. Billing has lost all after event 2.
async fn lost_across_a_move() -> (Chain, Service) {
    let (chain, shard) = tokio::join!(Chain::new(), outbox());
    let route = format!("--queue-url {ROUTE}");
    enqueue(&shard, "other", 0..=0).await;
    chain.drain(&shard, &route).await;
    chain.order(1..=3).await;
    for step in ["start", "finish"] {
        let words = format!("move {step} --aggregate order-1 --reason test --allow other-destination");
        succeed(chain.orders.command(&words).env("TO_DATABASE_URL", shard.database.url())).await;
    }
    enqueue(&shard, "order", 4..=5).await;
    chain.drain(&shard, &route).await;
    chain.lose_after("ledger", 2).await;
    (chain, shard)
}

#[tokio::test]
async fn a_repair_waits_for_the_old_shard() {
    let (chain, shard) = Box::pin(lost_across_a_move()).await;
    let repair = async |producer: &Service, options: &str| {
        let words = format!("reconcile --consumer-schema ledger --repair --reason lost --yes --json {options}");
        restored(producer.command(&words).env("CONSUMER_DATABASE_URL", chain.billing.database.url())).await
    };
    assert_eq!(repair(&shard, "").await.verdict(), (1, vec!["moved"]));
    let old = repair(&chain.orders, "").await;
    let source = old.document["backfills"][0]["source"].as_str().unwrap();
    assert_eq!(repair(&shard, &format!("--ignore-source {source}")).await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [0, 1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn the_old_shard_is_backfilled_first() {
    let (chain, shard) = Box::pin(lost_across_a_move()).await;
    let restore =
        async |options| restored(chain.restore_command(options).env("NEW_DATABASE_URL", shard.database.url())).await;
    assert_eq!(restore("--producer new").await.verdict(), (1, vec!["no_producer", "moved"]));
    assert_eq!(restore("--producer new --producer orders").await.verdict(), (0, vec![]));
    assert_eq!(numbers(&chain.billing, INBOX).await, [0, 1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn a_purge_after_the_backup_is_reported() {
    let chain = having_lost(2).await;
    let backup = chain.orders.now().await;
    chain.order(3..=3).await;
    chain.orders.ok("purge --older-than 0s").await;
    chain.lose_after("ledger", 2).await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["purged"]));
    let late = chain.restore(&format!("--producer orders --backup-time {backup} --dry-run")).await;
    assert_eq!(late.verdict(), (1, vec!["purged"]));
    chain.order(4..=4).await;
    let options = format!("--producer orders --backup-time {} --dry-run", chain.orders.now().await);
    assert_eq!(chain.restore(&options).await.verdict(), (0, vec![]));
}

#[tokio::test]
async fn an_unconfirmed_send_is_reported() {
    let chain = having_lost(2).await;
    sql(&chain.orders, FORGET).await;
    enqueue(&chain.orders, "order", 3..=4).await;
    sql(&chain.orders, "UPDATE outbox SET first_tried_at = now() WHERE payload = '3'").await;
    assert_eq!(chain.restore("--producer orders").await.verdict(), (1, vec!["unsent"]));
}

#[tokio::test]
async fn mistakes_change_nothing() {
    let chain = having_lost(3).await;
    let audited = count(&chain.billing, "ledger.outbox_audit").await;
    let unconfirmed = run(&mut chain.command(&chain.billing, "restore --producer orders --reason incident")).await;
    assert_eq!(unconfirmed.status.code(), Some(2), "{unconfirmed:?}");
    let rejects = async |options, code, remedy| {
        let restored = chain.restore(options).await;
        assert!(restored.code == code && restored.stderr.contains(remedy), "{restored:?}");
    };
    rejects("--producer stock", 2, "STOCK_DATABASE_URL is not set").await;
    rejects("--producer orders,inbox=billing", 2, "choose one of ledger").await;
    rejects("--producer orders --producer twin,url-env=ORDERS_DATABASE_URL", 2, "both have source").await;
    rejects("--producer ledger,schema=ledger", 3, "has no outbox").await;
    rejects("--consumer orders", 3, "cannot find an inbox").await;

    // This predefined role may read everything, and change nothing.
    let url = chain.billing.database.url();
    let reader = format!("{url}{}options=-c%20role%3Dpg_read_all_data", if url.contains('?') { '&' } else { '?' });
    let denied = restored(chain.restore_command("--producer orders").env("DATABASE_URL", reader)).await;
    assert!(denied.code == 3 && denied.stderr.contains("lacks its operator and receiver roles"), "{denied:?}");

    sql(&chain.billing, "DELETE FROM outbox_migrations WHERE version > 36").await;
    rejects("--producer orders", 3, "run `outbox --schema=public migrate` before").await;
    assert_eq!((count(&chain.billing, INBOX).await, count(&chain.billing, "ledger.outbox_audit").await), (2, audited));
}
