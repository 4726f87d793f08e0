//! P11: a restored service handles a message again, and the inbox downstream recognizes the result.

use serde_json::{Value, json};
use test_support::program::{Outbox, Ran};
use test_support::queue::Queue;
use test_support::topic::Topic;
use test_support::{Postgres, eventually};

use crate::fixture::service::{INVOICE, Service};
use crate::fixture::{DUPLICATE, GATED, STORED, assert_has, ours, receive, redriven};

fn enqueue(aggregate_id: &str, event_type: &str, payload: i32) -> String {
    format!("SELECT outbox_enqueue('invoice', '{aggregate_id}', '{event_type}', '{payload}');")
}

/// Billing handles one order with `first`, is restored, and handles it with `second`.
async fn handled_twice(first: &str, second: &str) -> (Vec<Value>, Vec<Value>, Service) {
    let (billing, restored) = Service::billing().await;
    billing.handle_orders(&[7], first).await;
    restored.handle_orders(&[7], second).await;
    (billing.records().await, restored.records().await, Service::new("ledger").await)
}

#[track_caller]
fn ok(service: &Service, args: &[&str]) {
    assert_has(&Outbox::on(&service.inbox.database).with_aws().run(args), "exit 0");
}

fn reconcile(producer: &Service, consumer: &Service) -> Ran {
    let program = Outbox::on(&producer.inbox.database).env("CONSUMER_DATABASE_URL", consumer.inbox.database.url());
    program.run(&["reconcile", "--consumer-schema=ledger", "--older-than=0s", "--json"])
}

fn summary(ran: &Ran) -> Value {
    serde_json::from_str(ran.stdout.lines().last().unwrap()).unwrap()
}

#[tokio::test]
async fn an_equal_replay_is_dropped() {
    for (postgres, _) in Postgres::all() {
        let (billing, ledger) = (Service::on(postgres, "billing").await, Service::on(postgres, "ledger").await);
        billing.handle_orders(&[1, 2], INVOICE).await;
        let (billing, restored) = billing.with_backup().await;
        billing.handle_orders(&[3, 4], INVOICE).await;
        assert_eq!(billing.send_to(&ledger).await, (4, 0, 0));
        restored.handle_orders(&[3, 4, 5], INVOICE).await;
        assert_eq!(restored.send_to(&ledger).await, (1, 4, 0));
        assert_eq!(restored.send_to(&ledger).await, (0, 5, 0));
        assert_eq!(ledger.inbox.bodies().await, ["1", "2", "3", "4", "5"]);
    }
}

#[tokio::test]
async fn a_replay_is_dropped_if_it_comes_from_a_topics_archive() {
    let (originals, mut replays, ledger) = handled_twice(INVOICE, INVOICE).await;
    replays[0]["messageAttributes"]["Replayed"] = json!({"dataType": "String", "stringValue": "true"});

    assert_eq!([ledger.inbox.receive(&originals).await, ledger.inbox.receive(&replays).await], [STORED, DUPLICATE]);
}

#[tokio::test]
async fn a_replay_is_dropped_by_every_route() {
    let (queue, raw, mut wrapped) = (Queue::fifo().await, Queue::fifo().await, Topic::alone().await);
    let mut topic = Topic::alone().await;
    topic.subscribe(raw, &[]).await;
    wrapped.subscribe(Queue::fifo().await, &[("RawMessageDelivery", "false")]).await;
    for (destination, queue) in [
        ("inbox:ledger@ledger", None),
        (queue.url(), Some(queue.url())),
        (topic.arn(), Some(topic.queues[0].url())),
        (wrapped.arn(), Some(wrapped.queues[0].url())),
    ] {
        let ((billing, restored), ledger) = (Service::billing().await, Service::new("ledger").await);
        for (service, orders) in [(&billing, &[1][..]), (&restored, &[1, 2])] {
            service.handle_orders(orders, INVOICE).await;
            let program = Outbox::on(&service.inbox.database).with_aws();
            let program = program.env("LEDGER_DATABASE_URL", ledger.inbox.database.url());
            assert_has(&program.run(&["run", "--drain", &format!("--route=invoice={destination}")]), "exit 0");
        }
        eventually("all three have arrived", || async {
            if let Some(queue) = queue {
                ledger.inbox.ok(&format!("receive --drain --to=stdout --queue-url={queue}"));
            }
            ledger.column("SELECT producer_id FROM ledger.outbox_received").await.len() == 3
        })
        .await;
        assert_eq!(ledger.inbox.bodies().await, ["1", "2"], "{destination}");
    }
}

#[tokio::test]
async fn a_changed_replay_is_a_gate() {
    let headers = r#"SELECT outbox_enqueue('invoice', 'invoice-17', 'Issued', '1', '{"n": "1"}')"#.to_owned();
    for changed in [enqueue("invoice-17", "Issued", 2), enqueue("invoice-23", "Issued", 1), headers] {
        let (originals, replays, ledger) = handled_twice(&enqueue("invoice-17", "Issued", 1), &changed).await;
        ledger.inbox.receive(&[originals, replays].concat()).await;
        assert_eq!(ledger.inbox.error_codes().await, ["", "ChangedReplay"]);
        assert_has(&ledger.inbox.each("last_error").await[1], "with the first, message 101");
    }
}

#[tokio::test]
async fn after_a_change_no_replay_is_dropped() {
    let (mut backup, ledger) = (Service::new("billing").await, Service::new("ledger").await);
    for (number, counts) in [(1, STORED), (2, GATED), (1, GATED), (2, GATED)] {
        let billing;
        (backup, billing) = backup.with_backup().await;
        billing.handle_orders(&[7], &enqueue("a", "Issued", number)).await;
        assert_eq!(billing.send_to(&ledger).await, counts);
    }
}

#[tokio::test]
async fn ids_and_traces_are_not_contents() {
    let unordered = |trace: &str| {
        format!(r#"SELECT outbox_enqueue('t', 'a', 'e', '1', '{{"Traceparent": "{trace}"}}', ordered => false)"#)
    };
    let (originals, replays, ledger) = handled_twice(&unordered("1"), &unordered("2")).await;
    assert_eq!(ledger.inbox.receive(&[originals, replays].concat()).await, (1, 1, 0));
}

#[tokio::test]
async fn equal_messages_of_one_call_are_counted() {
    let three = enqueue("a", "Fee", 1).repeat(3);
    let (originals, replays, ledger) = handled_twice(&three, &three).await;
    assert_eq!(ledger.inbox.receive(&originals[..2]).await, (2, 0, 0));
    assert_eq!(ledger.inbox.receive(&replays).await, (1, 2, 0));
}

#[tokio::test]
async fn a_new_handler_may_reorder_add_and_omit() {
    let [a, b, c] = ["a", "b", "c"].map(|aggregate_id| enqueue(aggregate_id, "Issued", 1));
    let second = [enqueue("a", "Mailed", 1), b.clone(), a.clone()].concat();
    let (originals, replays, ledger) = handled_twice(&[a, b, c].concat(), &second).await;
    assert_eq!(ledger.inbox.receive(&[originals, replays].concat()).await, (4, 2, 0));
    assert_eq!(ledger.inbox.each("event_type").await, ["Issued", "Issued", "Issued", "Mailed"]);
}

#[tokio::test]
async fn a_rolled_back_message_takes_no_place() {
    let second = format!("SAVEPOINT s; {} ROLLBACK TO s; {}", enqueue("a", "Issued", 9), enqueue("a", "Issued", 2));
    let (originals, replays, ledger) = handled_twice(&enqueue("a", "Issued", 1), &second).await;
    assert_eq!(ledger.inbox.receive(&[originals, replays].concat()).await, (1, 0, 1));
}

#[tokio::test]
async fn an_original_behind_its_replay_is_dropped() {
    let (originals, replays, ledger) = handled_twice(INVOICE, INVOICE).await;
    assert_eq!(ledger.inbox.receive(&[replays, originals].concat()).await, (1, 1, 0));
}

#[tokio::test]
async fn a_replay_makes_no_message_late() {
    let two = enqueue("a", "Issued", 1) + &enqueue("a", "Issued", 2);
    let (originals, replays, ledger) = handled_twice(&two, &two).await;
    for (record, counts) in [(&originals[0], STORED), (&replays[0], DUPLICATE), (&originals[1], STORED)] {
        assert_eq!(ledger.inbox.receive(std::slice::from_ref(record)).await, counts);
    }
}

#[tokio::test]
async fn concurrent_versions_are_compared() {
    let (originals, replays, ledger) = handled_twice(&enqueue("a", "Issued", 1), &enqueue("b", "Issued", 1)).await;
    let mut first = ledger.inbox.store.pool().begin().await.unwrap();
    receive(&mut *first, &json!(originals).to_string()).await.unwrap();
    let commit = async {
        let waiting =
            "SELECT query FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
        eventually("the second waits", || async { !ledger.column(waiting).await.is_empty() }).await;
        first.commit().await.unwrap();
    };
    assert_eq!(tokio::join!(ledger.inbox.receive(&replays), commit).0, GATED);
}

#[tokio::test]
async fn a_replay_without_its_source_is_a_gate() {
    let (originals, replays, ledger) = handled_twice(INVOICE, INVOICE).await;
    let mut replay = replays[0].clone();
    replay["messageId"] = "m1".into();
    ledger.inbox.receive(&[originals[0].clone(), redriven(replay)]).await;
    assert_eq!(ledger.inbox.error_codes().await, ["", "PossibleDuplicate"]);
}

#[tokio::test]
async fn a_replay_of_an_erased_message_is_a_gate() {
    let (originals, replays, ledger) = handled_twice(INVOICE, INVOICE).await;
    ledger.inbox.receive(&originals).await;
    ledger.handle("").await;
    ledger.inbox.sql("SELECT outbox_erase('{101}', 'ann', 'asked')").await;
    assert_eq!(ledger.inbox.receive(&replays).await, GATED);
}

#[tokio::test]
async fn two_services_may_react_alike() {
    let ledger = Service::new("ledger").await;
    for (name, last_id) in [("billing", 10), ("shipping", 20)] {
        let service = Service::new(name).await;
        service.sql(&format!("SELECT setval('outbox_id_seq', {last_id})")).await;
        service.handle_orders(&[7], INVOICE).await;
        assert_eq!(service.send_to(&ledger).await, STORED);
    }
}

#[tokio::test]
async fn two_inboxes_of_one_service_may_react_alike() {
    let (billing, ledger) = (Service::new("billing").await, Service::new("ledger").await);
    billing.handle_orders(&[7], INVOICE).await;
    ok(&billing, &["migrate", "--inbox", "--schema=other"]);
    let (records, invoice) = (json!([ours("order-1", 7)]), INVOICE.replace("BODY", "7"));
    let apply = "SELECT other.outbox_apply(source || '-' || id) FROM other.outbox, other.outbox_identity";
    billing.sql(&format!("SELECT other.outbox_receive('{records}'); {apply}; {invoice}")).await;
    assert_eq!(billing.column("SELECT producer_id FROM outbox_cause").await, ["7", "7"]);
    assert_eq!(billing.send_to(&ledger).await, (2, 0, 0));
}

#[tokio::test]
async fn a_replayed_cause_keeps_its_first_identity() {
    let (originals, replays, ledger) = handled_twice(INVOICE, INVOICE).await;
    let ((ledger, restored), reports) = (ledger.with_backup().await, Service::new("reports").await);
    for (service, records, counts) in [(ledger, originals, STORED), (restored, replays, DUPLICATE)] {
        service.inbox.receive(&records).await;
        service.handle(INVOICE).await;
        assert_eq!(service.send_to(&reports).await, counts);
    }
}

#[tokio::test]
async fn a_cycle_ends_its_replays() {
    let next = "SELECT outbox_enqueue('t', 'a', 'Counted', to_jsonb(BODY + 1)) WHERE BODY < 5";
    let ((billing, restored), ledger) = (Service::billing().await, Service::new("ledger").await);
    for billing in [&billing, &restored] {
        billing.handle_orders(&[1], next).await;
        for _ in 0..2 {
            billing.send_to(&ledger).await;
            ledger.handle(next).await;
            ledger.send_to(billing).await;
            billing.handle(next).await;
        }
        assert_eq!(billing.inbox.bodies().await, ["1", "3", "5"]);
        assert_eq!(ledger.inbox.bodies().await, ["2", "4"]);
    }
}

#[tokio::test]
async fn an_admitted_replay_has_effects_of_its_own() {
    let (originals, replays, ledger) = handled_twice(&enqueue("a", "Issued", 1), &enqueue("a", "Issued", 2)).await;
    ledger.inbox.receive(&[originals, replays].concat()).await;
    ledger.inbox.ok("retry 102 --override=ChangedReplay --reason=x");
    ledger.handle(&enqueue("a", "Booked", 1)).await;
    assert_eq!(ledger.send_to(&Service::new("reports").await).await, (2, 0, 0));
}

#[tokio::test]
async fn resend_again_makes_new_messages() {
    let (billing, ledger) = (Service::new("billing").await, Service::new("ledger").await);
    let five = r#"{"a": "1", "b": "1", "c": "1", "d": "1", "e": "1"}"#;
    billing
        .handle_orders(&[7], &format!("SELECT outbox_enqueue('invoice', 'invoice-1', 'Issued', '7', '{five}')"))
        .await;
    ok(&billing, &["run", "--drain", "--to=stdout"]);
    ok(&billing, &["resend", "again", "--aggregate=invoice-1", "--reason=x", "--yes"]);
    billing.inbox.ok("resend again --aggregate=order-1 --reason=x --yes");
    billing.handle(&format!("SELECT outbox_enqueue('invoice', 'invoice-1', 'Issued', '7', '{five}')")).await;
    assert_eq!(billing.send_to(&ledger).await, (3, 0, 0));
}

#[tokio::test]
async fn apply_again_makes_new_messages() {
    let (billing, ledger) = (Service::new("billing").await, Service::new("ledger").await);
    billing.handle_orders(&[7], INVOICE).await;
    let refused = "UPDATE outbox SET status = 'dead', done_at = NULL, last_error = 'HTTP 422';
                   INSERT INTO outbox_response (message_id, kind, lease_version)
                   SELECT message_id, 'refusal', lease_version FROM outbox_applied";
    billing.inbox.sql(refused).await;
    billing.inbox.ok("retry 101 --apply-again --reason=x");
    billing.handle(INVOICE).await;
    assert_eq!(billing.send_to(&ledger).await, (2, 0, 0));
}

#[tokio::test]
async fn reconcile_pairs_originals_with_replays() {
    let ((billing, restored), ledger) = (Service::billing().await, Service::new("ledger").await);
    billing.handle_orders(&[1, 2], INVOICE).await;
    billing.send_to(&ledger).await;
    for (order, code, unknown, replayed) in [(1, 1, 1, 1), (2, 0, 0, 2)] {
        restored.handle_orders(&[order], INVOICE).await;
        restored.send_to(&ledger).await;
        ok(&restored, &["run", "--drain", "--to=stdout"]);
        let ran = reconcile(&restored, &ledger);
        let totals = summary(&ran);
        assert_eq!(ran.code, code, "{ran}");
        assert_eq!(
            [&totals["missing"], &totals["unknown"], &totals["not_compared"]["replayed"]],
            [0, unknown, replayed]
        );
    }
}

#[tokio::test]
async fn reconcile_pairs_an_applied_original_with_its_replay() {
    let ((billing, restored), ledger) = (Service::billing().await, Service::new("ledger").await);
    billing.handle_orders(&[1], INVOICE).await;
    billing.send_to(&ledger).await;
    ledger.handle("SELECT").await;
    restored.handle_orders(&[1], INVOICE).await;
    restored.send_to(&ledger).await;
    ok(&restored, &["run", "--drain", "--to=stdout"]);

    let ran = reconcile(&restored, &ledger);

    let totals = summary(&ran);
    assert_eq!(ran.code, 0, "{ran}");
    assert_eq!([&totals["missing"], &totals["unknown"], &totals["not_compared"]["replayed"]], [0, 0, 1]);
}

#[tokio::test]
async fn a_lost_replay_replaces_nothing() {
    let ((billing, backup), ledger) = (Service::billing().await, Service::new("ledger").await);
    let (restored, restored_again) = backup.with_backup().await;
    for billing in [billing, restored] {
        billing.handle_orders(&[7], INVOICE).await;
        billing.send_to(&ledger).await;
    }
    assert_eq!(summary(&reconcile(&restored_again, &ledger))["unknown"], 2);
}

#[tokio::test]
async fn an_expired_replay_is_not_applied() {
    let (originals, replays, ledger) = handled_twice(INVOICE, INVOICE).await;
    ledger.inbox.receive(&[originals, replays.clone()].concat()).await;
    ledger.inbox.sql("DELETE FROM outbox; UPDATE outbox_received SET received_at = now() - interval '31 days'").await;
    ledger.inbox.ok("purge --older-than=1d");
    assert_eq!(ledger.column("SELECT source FROM ledger.outbox_received_cause").await, [""; 0]);
    assert_eq!(ledger.inbox.receive(&replays).await, GATED);
}
