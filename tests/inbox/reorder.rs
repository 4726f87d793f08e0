//! A retry has a late message applied before the successors that were tried in vain. P10

use ordered_outbox::operator::{Action, OperatorError, OrderObstacle};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor as _};
use test_support::program::{Outbox, Ran};
use test_support::{Postgres, eventually, execute};

use crate::fixture::service::{INVOICE, Service};
use crate::fixture::{DUPLICATE, Inbox, apply, assert_has, of, ours, receive, redriven, with};
use crate::handler::{Act, Ledger};

const REORDER: &str = "retry shop/1 --reason=repaired --by=ann --yes";
const RETRY_ALL: &str = "retry --aggregate-type=order --include-blocked --yes";

/// An inbox that requires records, and has received these messages of the aggregate `a`. The first was tried.
async fn having(ids: &[i64]) -> Inbox {
    having_records(&ids.iter().map(|id| ours("a", *id)).collect::<Vec<_>>()).await
}

async fn having_records(records: &[Value]) -> Inbox {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --require-apply");
    inbox.receive_after_tries(records).await;
    inbox
}

/// The body and the status of each message, in the order in which they are applied.
async fn order(inbox: &Inbox) -> Vec<String> {
    inbox.each("payload #>> '{}', ' ', status").await
}

async fn row_ids(inbox: &Inbox) -> Vec<String> {
    inbox.each("id").await
}

async fn count(inbox: &Inbox, rows: &str) -> i64 {
    let query = sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {rows}")));
    query.fetch_one(inbox.store.pool()).await.unwrap()
}

/// Makes a row dead with this error, as a dispatcher would. The code is the kind before its colon, if it has one.
async fn fail(inbox: &Inbox, id: &str, error: &str) {
    let code = error.split_once(':').map_or("permanent", |(kind, _)| kind);
    let death = format!(
        "UPDATE outbox SET status = 'dead', died_at = now(), first_tried_at = now(), attempts = 1,
                           lease_version = lease_version + 1, last_error = '{error}', error_code = '{code}'
         WHERE id = {id}"
    );
    inbox.sql(&death).await;
}

async fn finish(inbox: &Inbox, id: &str) {
    inbox.sql(&format!("UPDATE outbox SET status = 'done', done_at = now() WHERE id = {id}")).await;
}

/// Asserts that the only late aggregate is refused for this reason, and that nothing changes.
async fn assert_refused(inbox: &Inbox, refusal: &str) {
    let before = inbox.each("outbox").await;

    let ran = inbox.run(&format!("{RETRY_ALL} --json"));

    let late = ran.json()["refused"].as_array().unwrap().last().unwrap().clone();
    assert_eq!((ran.code, &late["refusal"]), (1, &json!(refusal)), "{ran}");
    assert_has(&inbox.run(REORDER).stderr, "the order of its aggregate is not restored");
    assert_eq!(inbox.each("outbox").await, before);
}

/// Message 2 was applied, and 1 has then arrived.
async fn with_applied_successor(late: Value) -> Inbox {
    let inbox = having(&[2]).await;
    inbox.apply("in-101").await.unwrap();
    finish(&inbox, "101").await;
    inbox.receive(&[late]).await;
    inbox
}

/// Makes the late message pending where it is, as a retry did up to 0.9.0.
async fn admit_in_place(inbox: &Inbox) {
    inbox.sql("UPDATE outbox SET status = 'pending', died_at = NULL WHERE error_code = 'LateArrival'").await;
}

/// Message 2 has died for lack of 1, which has then arrived.
async fn ledger_with_dead_successor() -> Ledger {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.always(Some(Act::BookAfterPrevious(422)));
    ledger.receive("a", &[2]).await;
    ledger.reaches(&["dead"]).await;
    ledger.receive("a", &[1]).await;
    ledger
}

/// The producer is the outbox in the inbox's database. It has sent these messages, ten ids to an order.
async fn mark_sent(inbox: &Inbox, ids: &[i64]) {
    let producer = inbox.database.store().await;
    execute(&producer, "UPDATE outbox_identity SET source = 'shop'").await;

    let sent = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, done_at, queue)
                OVERRIDING SYSTEM VALUE
                SELECT id, 'order', 'order-' || id / 10, 'Paid', to_jsonb(id), 'done', now(), 'ledger.fifo'
                FROM unnest($1::bigint[]) AS id";
    sqlx::query(sent).bind(ids).execute(producer.pool()).await.unwrap();
}

fn reconcile(inbox: &Inbox, options: &str) -> Ran {
    let command = format!("reconcile --consumer-schema=ledger --older-than=0s {options}");
    let program = Outbox::on(&inbox.database).env("CONSUMER_DATABASE_URL", inbox.database.url());
    program.run(&command.split_whitespace().collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_that_a_repair_prints_has_every_order_applied_once_and_in_order() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.always(Some(Act::BookAfterPrevious(500)));
    mark_sent(&ledger.inbox, &[1, 11, 12, 13, 21, 22, 23, 31, 32, 33]).await;
    ledger.receive("order-0", &[1]).await;
    for order in 1..=3 {
        ledger.receive(&format!("order-{order}"), &[order * 10 + 2, order * 10 + 3]).await;
    }
    eventually("each successor has failed", || async {
        count(&ledger.inbox, "outbox_failure WHERE number = 1").await == 3
    })
    .await;

    let repaired = reconcile(&ledger.inbox, "--repair --reason=purged --yes");
    let printed = repaired.stdout.split('`').find(|part| part.contains(" retry ")).unwrap();
    let words: Vec<_> = printed.split(' ').skip_while(|word| *word != "outbox").skip(1).chain(["--yes"]).collect();
    // A successor that is in flight at every look is refused, and the remedy is to repeat the command.
    eventually(printed, || async { Outbox::on(&ledger.inbox.database).run(&words).code == 0 }).await;

    ledger.reaches(&["done"; 10]).await;
    let mut entries = ledger.entries().await;
    entries.sort_by_key(|id| id / 10);
    assert_eq!(entries, [1, 11, 12, 13, 21, 22, 23, 31, 32, 33]);
    assert_has(&reconcile(&ledger.inbox, ""), "exit 0");
    ledger.inbox.ok("verify");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_keeps_its_idempotency_key() {
    let ledger = ledger_with_dead_successor().await;

    ledger.inbox.ok(REORDER);

    ledger.reaches(&["done", "done"]).await;
    assert_eq!((ledger.entries().await, ledger.keys_of(2)), (vec![1, 2], vec!["in-101".to_owned(); 2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_is_restored_after_both_were_retried_in_vain() {
    let ledger = ledger_with_dead_successor().await;
    admit_in_place(&ledger.inbox).await;
    ledger.inbox.ok("retry shop/2");
    ledger.reaches(&["dead", "pending"]).await;

    ledger.inbox.ok(REORDER);

    ledger.reaches(&["done", "done"]).await;
    assert_eq!(ledger.entries().await, [1, 2]);
    assert_eq!(ledger.keys_of(2), ["in-101", "in-101-r1", "in-101-r1"]);
    ledger.inbox.ok("verify");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_the_move_changes_the_key_as_any_retry_does() {
    let ledger = ledger_with_dead_successor().await;
    ledger.always(None);
    ledger.script(2, Act::Fail(422));
    ledger.inbox.ok(REORDER);
    ledger.reaches(&["done", "dead"]).await;

    ledger.inbox.ok("retry shop/2");

    ledger.reaches(&["done", "done"]).await;
    let new_key = format!("in-{}-r1", row_ids(&ledger.inbox).await[1]);
    assert_eq!(ledger.keys_of(2), ["in-101", "in-101", &new_key]);
    assert_has(&ledger.inbox.apply("in-101").await.unwrap_err(), "this request is stale");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_move_keeps_the_first_key() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.inbox.ok("hold a --in-advance --reason=test");
    ledger.inbox.receive_after_tries(&[ours("a", 3), ours("a", 2)]).await;
    ledger.inbox.ok("retry shop/2 --yes");
    ledger.inbox.receive_after_tries(&[ours("a", 1)]).await;
    ledger.inbox.ok(REORDER);

    ledger.inbox.ok("unhold a");

    ledger.reaches(&["done"; 3]).await;
    assert_eq!(ledger.entries().await, [1, 2, 3]);
    assert_eq!([ledger.keys_of(2), ledger.keys_of(3)], [["in-103"], ["in-101"]]);
}

#[tokio::test]
async fn several_late_messages_get_their_producers_order() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        inbox.ok("migrate --inbox --require-apply");
        inbox.receive_after_tries(&[7, 4, 6, 3, 1, 2, 5].map(|id| ours("a", id))).await;

        inbox.ok(REORDER);

        assert_eq!(order(&inbox).await, (1..=7).map(|id| format!("{id} pending")).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn the_messages_of_another_source_keep_their_places() {
    let inbox = having_records(&[of("bank", 8), of("shop", 2), of("bank", 9), of("shop", 1)]).await;

    inbox.ok(REORDER);

    assert_eq!(inbox.bodies().await, ["bank-8", "shop-1", "shop-2", "bank-9"]);
}

#[tokio::test]
async fn a_gate_that_needs_its_own_decision_stays_a_gate() {
    let conflicting = with(ours("a", 2), "/body", "other");
    let inbox = having_records(&[ours("a", 2), ours("a", 3), conflicting, ours("a", 1)]).await;
    fail(&inbox, "101", "Crashed: the process died").await;

    inbox.ok(REORDER);

    assert_eq!(order(&inbox).await, ["1 pending", "2 dead", "3 pending", "other dead"]);
}

#[tokio::test]
async fn a_skipped_successor_is_no_obstacle() {
    let inbox = having(&[2, 3, 1]).await;
    fail(&inbox, "101", "HTTP 422").await;
    inbox.ok("skip shop/2 --reason=test");

    inbox.ok(REORDER);

    assert_eq!(order(&inbox).await, ["2 done", "1 pending", "3 pending"]);
}

#[tokio::test]
async fn a_late_message_that_was_parked_after_a_retry_is_due_again() {
    let inbox = having(&[2, 1]).await;
    admit_in_place(&inbox).await;
    inbox.sql("UPDATE outbox SET parked = true WHERE id = (SELECT max(id) FROM outbox)").await;

    inbox.ok(REORDER);

    assert_eq!(count(&inbox, "outbox WHERE NOT parked AND available_at <= now()").await, 2);
}

#[tokio::test]
async fn parked_successors_are_due_again() {
    let inbox = having(&[2, 3, 1]).await;
    inbox.sql("UPDATE outbox SET parked = true, available_at = now() + interval '1h' WHERE status = 'pending'").await;

    inbox.ok(REORDER);

    assert_eq!(count(&inbox, "outbox WHERE NOT parked AND available_at <= now()").await, 3);
}

#[tokio::test]
async fn it_refuses_if_a_successor_has_a_record() {
    let inbox = having(&[2, 1]).await;
    inbox.apply("in-101").await.unwrap();
    assert_refused(&inbox, "applied").await;

    finish(&inbox, "101").await;
    assert_refused(&inbox, "applied").await;

    inbox.sql("DELETE FROM outbox WHERE id = 101").await;
    assert_refused(&inbox, "applied").await;
}

#[tokio::test]
async fn it_refuses_if_a_successor_was_reported_as_handled_without_a_record() {
    let inbox = having(&[2, 1]).await;
    inbox.sql("INSERT INTO outbox_response (message_id, kind) VALUES (101, 'success')").await;
    assert_refused(&inbox, "unrecorded").await;
}

#[tokio::test]
async fn it_refuses_if_a_successor_was_applied_as_a_copy() {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --require-apply=false");
    inbox.receive(&[ours("a", 2), ours("b", 3)]).await;
    inbox.apply("in-102").await.unwrap();
    inbox.sql("UPDATE outbox SET status = 'done', done_at = now() - interval '1h'").await;
    inbox.ok("retry shop/2 --apply-again --reason=missing");
    inbox.receive(&[ours("a", 1)]).await;

    assert_refused(&inbox, "applied").await;
}

#[tokio::test]
async fn it_refuses_if_the_handler_keeps_no_records() {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --require-apply=false");
    inbox.receive_after_tries(&[ours("a", 2), ours("a", 1)]).await;
    assert_refused(&inbox, "no_records").await;
}

#[tokio::test]
async fn it_refuses_if_a_successor_is_in_flight() {
    let inbox = having(&[2, 1]).await;
    inbox.sql("UPDATE outbox SET status = 'processing', lease_owner = 'd', lease_until = now() WHERE id = 101").await;
    assert_refused(&inbox, "in_flight").await;
}

#[tokio::test]
async fn it_refuses_while_a_request_outlives_its_timeout() {
    let inbox = having(&[2, 1]).await;
    let mut handler = inbox.store.pool().begin().await.unwrap();
    assert_eq!(apply(&mut *handler, "in-101").await, Ok(true));
    assert_refused(&inbox, "open_transaction").await;
}

#[tokio::test]
async fn it_refuses_if_a_message_without_a_source_hides_the_order() {
    let inbox = having_records(&[redriven(ours("a", 2)), ours("a", 1)]).await;
    assert_refused(&inbox, "unknown_order").await;
}

#[tokio::test]
async fn a_refused_aggregate_does_not_stop_the_others() {
    let inbox = having_records(&[ours("a", 2), ours("a", 1), ours("b", 4), ours("b", 3)]).await;
    inbox.apply("in-101").await.unwrap();

    let ran = inbox.run(RETRY_ALL);

    assert_eq!(ran.code, 1, "{ran}");
    assert_has(
        &ran.stdout,
        "message 103 is unchanged, and the order of its aggregate is not restored: a later message has taken effect",
    );
    assert_eq!(order(&inbox).await, ["2 pending", "1 dead", "3 pending", "4 pending"]);
}

#[tokio::test]
async fn it_names_the_tried_successors_and_asks_first() {
    let inbox = having(&[2, 3, 1]).await;
    fail(&inbox, "101", "HTTP 422").await;
    let before = inbox.each("outbox").await;
    let tried = "to be tried again with the same idempotency key: 1 message (101). If such a try called a provider, \
                 that call may have taken effect before the late message";

    for retry in ["retry shop/1", "retry --aggregate=a --include-blocked"] {
        let unconfirmed = inbox.run(retry);

        assert_eq!(unconfirmed.code, 2, "{unconfirmed}");
        assert_has(&unconfirmed.stderr, tried);
        assert_has(&inbox.ok(&format!("{retry} --dry-run")), tried);
    }
    assert_eq!(inbox.each("outbox").await, before);
}

#[tokio::test]
async fn its_json_has_the_new_ids_and_no_override() {
    let inbox = having(&[2, 1]).await;

    let document = inbox.run(&format!("{REORDER} --json")).json();

    let moved = json!([{ "id": 101, "new_id": 105 }]);
    let reordered = json!([{ "aggregate_id": "a", "admitted": [103], "moved": moved, "tried": [101] }]);
    assert_eq!(document, json!({ "id": 103, "status": "pending", "reordered": reordered }));
}

#[tokio::test]
async fn a_second_run_changes_nothing() {
    let inbox = having(&[2, 1]).await;
    inbox.ok(REORDER);
    let before = inbox.each("outbox").await;

    assert_has(&inbox.run(REORDER).stderr, "message 103 is pending");
    assert_eq!(inbox.each("outbox").await, before);
}

#[tokio::test]
async fn a_bulk_retry_moves_a_dead_successor_before_it_retries_that() {
    let inbox = having(&[2, 1]).await;
    fail(&inbox, "101", "HTTP 422").await;

    let document = inbox.run(&format!("{RETRY_ALL} --json")).json();

    assert_eq!((&document["answered"], &document["changed"]), (&json!([101, 103]), &json!([])));
    assert_eq!(order(&inbox).await, ["1 pending", "2 pending"]);
}

#[tokio::test]
async fn a_bulk_retry_leaves_a_dead_successor_that_cannot_move() {
    let inbox = having(&[2, 1]).await;
    fail(&inbox, "101", "TransactionEnded: it was rolled back").await;
    assert_refused(&inbox, "unrecorded").await;
}

#[tokio::test]
async fn a_bulk_retry_of_heads_names_the_option_for_late_messages() {
    let inbox = having(&[2, 1]).await;
    assert_has(&inbox.run("retry --aggregate=a --yes").stderr, "add --include-blocked");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_follows_a_late_message_that_moves() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.always(Some(Act::BookAfterPrevious(422)));
    ledger.receive("a", &[3]).await;
    ledger.reaches(&["dead"]).await;
    ledger.receive("a", &[2, 1]).await;

    assert_has(&ledger.inbox.ok("retry shop/2 --yes --wait"), "is retried and sent");
}

#[tokio::test]
async fn only_the_option_admits_a_message_out_of_order() {
    for command in ["retry shop/1", "retry --aggregate=a --yes", "replace shop/1 --set-event-type=Placed --reason=x"] {
        let inbox = with_applied_successor(ours("a", 1)).await;

        let refused = inbox.run(command);
        assert_eq!(refused.code, 1, "{refused}");
        assert_has(&refused, "Add --out-of-order");
        assert_eq!(order(&inbox).await, ["2 done", "1 dead"]);

        inbox.ok(&format!("{command} --out-of-order"));
        assert_eq!(order(&inbox).await, ["2 done", "1 pending"]);
    }
}

#[tokio::test]
async fn the_option_still_restores_the_order_where_that_is_possible() {
    let inbox = having(&[2, 1]).await;

    inbox.ok(&format!("{REORDER} --out-of-order"));

    assert_eq!(order(&inbox).await, ["1 pending", "2 pending"]);
}

#[tokio::test]
async fn the_option_does_not_pass_a_successor_in_flight() {
    let inbox = having(&[2, 1]).await;
    inbox.sql("UPDATE outbox SET status = 'processing', lease_owner = 'd', lease_until = now() WHERE id = 101").await;

    assert_has(&inbox.run(&format!("{REORDER} --out-of-order")).stderr, "a later message is in flight");
    assert_eq!(order(&inbox).await, ["2 processing", "1 dead"]);
}

#[tokio::test]
async fn a_replacement_takes_the_place_of_the_late_message() {
    let inbox = having(&[3, 2, 1]).await;

    let ran = inbox.run_with("replace shop/2 --payload-file=- --reason=wrong --yes", "20");

    assert_eq!(ran.code, 0, "{ran}");
    assert_eq!(order(&inbox).await, ["1 pending", "20 pending", "3 pending"]);
}

#[tokio::test]
async fn a_bulk_replacement_restores_the_order() {
    let inbox = having(&[3, 2, 1]).await;

    inbox.ok("replace --aggregate=a --include-blocked --set-event-type=Placed --reason=wrong --yes");

    assert_eq!(inbox.each("payload #>> '{}', ' ', event_type").await, ["1 Placed", "2 Placed", "3 Paid"]);
}

#[tokio::test]
async fn a_late_placeholder_is_replaced_in_its_place() {
    let inbox = having_records(&[ours("a", 2), with(ours("a", 1), "/body", "\u{1}".repeat(1 << 20))]).await;

    let ran = inbox.run_with("replace shop/1 --payload-file=- --reason=large --yes", "1");

    assert_eq!(ran.code, 0, "{ran}");
    assert_eq!(order(&inbox).await, ["1 pending", "2 pending"]);
}

#[tokio::test]
async fn a_late_gate_of_a_second_kind_is_retried_in_its_place() {
    let inbox = having_records(&[ours("a", 2), with(ours("a", 1), "/body", "a\0b")]).await;

    let document = inbox.run(&format!("{REORDER} --json")).json();

    assert_eq!(document["overrides"], Value::Null);
    assert_eq!(inbox.each("headers ->> 'outbox:id', ' ', status").await, ["1 pending", "2 pending"]);
}

#[tokio::test]
async fn a_late_gate_of_a_second_kind_needs_the_option_too() {
    let inbox = with_applied_successor(with(ours("a", 1), "/body", "a\0b")).await;
    assert_refused(&inbox, "applied").await;
}

#[tokio::test]
async fn the_library_restores_the_order() {
    let inbox = having(&[2, 1]).await;

    let applied = Action::retry("ann", None).apply(&inbox.store, 103).await.unwrap();

    assert_eq!(applied.reordered.unwrap().tried, [101]);
    assert_eq!(order(&inbox).await, ["1 pending", "2 pending"]);
}

#[tokio::test]
async fn the_library_admits_out_of_order_only_if_it_is_told_to() {
    let inbox = with_applied_successor(ours("a", 1)).await;
    let retry = Action::retry("ann", None);

    let refused = retry.apply(&inbox.store, 103).await.unwrap_err();
    assert!(matches!(refused, OperatorError::Late(it) if it.obstacle == OrderObstacle::Applied), "{refused}");

    retry.allowing_out_of_order().apply(&inbox.store, 103).await.unwrap();
    assert_eq!(order(&inbox).await, ["2 done", "1 pending"]);
}

#[tokio::test]
async fn a_request_from_before_the_move_cannot_pass_the_late_message() {
    let inbox = Inbox::new().await;
    inbox.ok("migrate --inbox --require-apply=false");
    inbox.receive_after_tries(&[ours("a", 2), ours("a", 1), ours("b", 3)]).await;
    inbox.apply("in-105").await.unwrap();
    inbox.ok(REORDER);

    assert_has(&inbox.apply("in-101").await.unwrap_err(), "is behind message 103");
}

#[tokio::test]
async fn a_handler_with_a_snapshot_from_before_the_move_applies_nothing() {
    let inbox = having(&[2, 1]).await;
    let mut handler = inbox.store.pool().begin().await.unwrap();
    handler.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT FROM outbox").await.unwrap();
    inbox.ok(REORDER);

    assert_has(&apply(&mut *handler, "in-101").await.unwrap_err(), "could not serialize");
}

/// A dispatcher up to 0.8.0 makes the key from the new id.
#[tokio::test]
async fn the_kept_key_and_that_of_the_new_id_apply_it_once() {
    let inbox = having(&[2, 1]).await;
    inbox.ok(REORDER);
    inbox.apply("in-103").await.unwrap();
    let new_key = format!("in-{}", row_ids(&inbox).await[1]);

    assert_eq!([inbox.apply(&new_key).await, inbox.apply("in-101").await], [Ok(true), Ok(false)]);
}

#[tokio::test]
async fn a_message_that_is_being_received_stays_behind_the_moved_ones() {
    let inbox = having(&[2, 1]).await;
    let mut receiver = inbox.store.pool().begin().await.unwrap();
    receive(&mut *receiver, &json!([ours("a", 3)]).to_string()).await.unwrap();

    let commit = async {
        let waiting = "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
        eventually("the move waits for the guard", || async { count(&inbox, waiting).await == 1 }).await;
        receiver.commit().await.unwrap();
    };
    tokio::join!(inbox.sql("SELECT outbox_reorder('a', 'ann', 'repaired', false)"), commit);

    assert_eq!(order(&inbox).await, ["1 pending", "2 pending", "3 pending"]);
}

#[tokio::test]
async fn a_claim_that_commits_during_the_wait_is_seen() {
    let inbox = having(&[2, 1]).await;
    let mut claim = inbox.store.pool().begin().await.unwrap();
    let lease = "UPDATE outbox SET status = 'processing', lease_owner = 'd', lease_until = now() WHERE id = 101";
    claim.execute(lease).await.unwrap();

    let commit = async {
        let waiting = "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
        eventually("the move waits for the row", || async { count(&inbox, waiting).await == 1 }).await;
        claim.commit().await.unwrap();
    };
    let reorder = sqlx::query_scalar::<_, String>("SELECT obstacle FROM outbox_reorder('a', 'ann', 'repaired', false)");

    assert_eq!(tokio::join!(reorder.fetch_one(inbox.store.pool()), commit).0.unwrap(), "in_flight");
}

#[tokio::test]
async fn a_duplicate_of_a_moved_message_is_dropped() {
    let inbox = having(&[2, 1]).await;
    inbox.ok(REORDER);

    assert_eq!(inbox.receive(&[ours("a", 2)]).await, DUPLICATE);
}

#[tokio::test]
async fn a_replay_of_a_moved_message_is_dropped() {
    let ((billing, restored), ledger) = (Service::billing().await, Service::new("ledger").await);
    ledger.inbox.ok("migrate --inbox --require-apply");
    billing.handle_orders(&[1, 2], INVOICE).await;
    let invoices = billing.records().await;
    ledger.inbox.receive_after_tries(&[invoices[1].clone(), invoices[0].clone()]).await;
    ledger.inbox.ok("retry row:103 --yes");

    restored.handle_orders(&[1, 2], INVOICE).await;

    assert_eq!(restored.send_to(&ledger).await, (0, 2, 0));
    assert_has(&ledger.inbox.ok("show row:101 --payload"), "outbox-cause");
}

/// The inbox is restored to before the loss, and then gets both messages in order.
#[tokio::test]
async fn a_moved_message_is_the_same_cause_of_its_effects() {
    let ((billing, restored), ledger) = (Service::billing().await, Service::new("ledger").await);
    billing.inbox.ok("migrate --inbox --require-apply");
    billing.inbox.receive_after_tries(&[ours("order-1", 2), ours("order-1", 1)]).await;
    billing.inbox.ok(REORDER);
    billing.handle(INVOICE).await;
    assert_eq!(billing.send_to(&ledger).await, (2, 0, 0));

    restored.handle_orders(&[1, 2], INVOICE).await;

    assert_eq!(restored.send_to(&ledger).await, (0, 2, 0));
}

#[tokio::test]
async fn reconcile_sees_what_becomes_of_a_moved_message() {
    let inbox = having_records(&[ours("order-0", 2), ours("order-0", 1)]).await;
    mark_sent(&inbox, &[1, 2]).await;
    inbox.ok(REORDER);
    assert_has(&reconcile(&inbox, ""), "exit 0");

    fail(&inbox, &row_ids(&inbox).await[1], "HTTP 422").await;

    let ran = reconcile(&inbox, "--json");
    let difference: Value = serde_json::from_str(ran.stdout.lines().nth(1).unwrap()).unwrap();
    assert_eq!((&difference["kind"], &difference["ids"]), (&json!("gated"), &json!([2])), "{ran}");
}

#[tokio::test]
async fn show_and_history_have_what_happened_under_the_former_id() {
    let inbox = having(&[2, 1]).await;
    fail(&inbox, "101", "HTTP 422").await;
    inbox.ok("retry shop/2 --by=bob --reason=hopeful");
    inbox.ok(REORDER);

    let shown = inbox.run("show row:101 --json").json();
    let actions: Vec<_> = shown["history"].as_array().unwrap().iter().map(|entry| &entry["action"]).collect();
    assert_eq!(shown["id"].to_string(), row_ids(&inbox).await[1]);
    assert_eq!(actions, ["retry", "reorder"]);
    assert_has(&inbox.ok("history a"), "retried by bob, reordered by ann");
}

#[tokio::test]
async fn an_erasure_removes_the_errors_under_the_former_id() {
    for target in ["shop/2", "row:101", "--aggregate=a"] {
        let inbox = having(&[2, 1]).await;
        fail(&inbox, "101", "no order of Alice").await;
        inbox.ok("retry shop/2");
        inbox.ok(REORDER);

        inbox.ok(&format!("erase {target} --skip-unsent --reason=request --yes"));

        assert_eq!(count(&inbox, "outbox_audit AS a WHERE a::text LIKE '%Alice%'").await, 0, "{target}");
        assert_eq!(inbox.bodies().await[1], "", "{target}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_leaves_the_record_of_a_moved_message() {
    let ledger = ledger_with_dead_successor().await;
    ledger.inbox.ok(REORDER);
    ledger.reaches(&["done", "done"]).await;
    ledger.inbox.sql("UPDATE outbox SET done_at = now() - interval '2 days'").await;

    ledger.inbox.ok("purge --older-than=1d");

    assert_eq!([count(&ledger.inbox, "outbox").await, count(&ledger.inbox, "outbox_failure").await], [0, 0]);
    assert_eq!(ledger.inbox.receive(&[ours("a", 2)]).await, DUPLICATE);
}

/// A table that this list lacks needs a line in `outbox_reorder_move`, or a reason here.
#[tokio::test]
async fn a_move_covers_every_table_that_has_a_messages_id() {
    let query = "SELECT table_name::text FROM information_schema.columns
                 WHERE (table_schema, column_name) = ('ledger', 'message_id')
                   AND pg_get_functiondef('outbox_reorder_move'::regproc) !~ ('UPDATE ' || table_name || ' ')
                 ORDER BY 1";
    let inbox = Inbox::new().await;

    let left_out: Vec<String> = sqlx::query_scalar(query).fetch_all(inbox.store.pool()).await.unwrap();

    let of_applied_messages = ["outbox_applied", "outbox_applied_last"];
    let of_an_outbox = ["outbox_cause", "outbox_debt"];
    let (below_a_bound, of_done_messages) = (["outbox_reopened"], ["outbox_skip_notice", "outbox_unhandled"]);
    let ended_before_a_move = ["outbox_wait"];
    assert_eq!(
        left_out,
        [&of_applied_messages[..], &of_an_outbox, &below_a_bound, &of_done_messages, &ended_before_a_move].concat()
    );
}
