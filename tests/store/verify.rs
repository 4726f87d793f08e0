//! What a verification finds of rows that somebody changed by hand, and what it knows better than to report.

use std::time::Duration;

use ordered_outbox::internals::{self, ClaimRequest, Extension, Finalized, Finding, Settlement, Verdict, Verified};
use ordered_outbox::operator::Action;
use ordered_outbox::store::HoldKind;
use ordered_outbox::{Message, MessageId, Store};

use test_support::{Database, Postgres, execute, expire_leases, insert_unguarded, kill, request, seed};

/// Finding, message, and the later one that was sent before it.
type Told = (Finding, MessageId, Option<MessageId>);

async fn verify(store: &Store) -> Verified {
    store.verify(100, Duration::ZERO, |_, _| {}).await.unwrap()
}

async fn found(store: &Store) -> Vec<Told> {
    let findings = verify(store).await.findings;
    let told = findings.into_iter().flat_map(|(finding, of_a_kind)| {
        of_a_kind.first.into_iter().map(move |found| (finding, found.id, found.later_id))
    });
    told.collect()
}

/// Heads, with what is right behind them.
async fn claim(store: &Store, owner: &str) -> Vec<Message> {
    internals::claim(store, &ClaimRequest { run_length: 10, ..request(owner, 100) }).await.unwrap().messages
}

/// The broker accepted it as the so manieth.
async fn sent(store: &Store, message: &Message, sequence: u128) -> Finalized {
    let verdict = Verdict::Done { broker_message_id: None, broker_sequence: Some(sequence.to_string()) };
    internals::finalize(store, &[Settlement::tried(message, verdict)]).await.unwrap()[0]
}

/// Three messages of order-1, all sent in order.
async fn three_sent(postgres: Postgres) -> (Database, Store) {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"); 3]).await;
    for (message, sequence) in claim(&store, "w").await.iter().zip([9, 10, u128::MAX]) {
        assert_eq!(sent(&store, message, sequence).await, Finalized::Finalized);
    }
    assert_eq!(found(&store).await, [], "numbers of 1, 2 and 39 digits");
    (database, store)
}

#[tokio::test]
async fn an_inverted_sequence_number_is_out_of_order() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = three_sent(postgres).await;
        execute(&store, "UPDATE outbox SET broker_sequence = '11' WHERE id = 1").await;
        assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))]);
        execute(&store, "UPDATE outbox SET broker_sequence = 'eleven' WHERE id = 1").await;
        assert_eq!(verify(&store).await, Verified { messages: 3, without_sequence: 1, ..Verified::default() });
    }
}

#[tokio::test]
async fn numbers_of_two_places_are_not_compared() {
    let (_database, store) = three_sent(Postgres::Latest).await;
    execute(&store, "UPDATE outbox SET broker_sequence = '11' WHERE id = 1").await;
    execute(&store, "UPDATE outbox SET queue = 'sns:orders.fifo' WHERE id > 1").await;
    assert_eq!(found(&store).await, [], "a release that noted no queue sent to one");
    execute(&store, "UPDATE outbox SET queue = 'orders.fifo' WHERE id = 1").await;
    assert_eq!(found(&store).await, []);
    execute(&store, "UPDATE outbox SET queue = 'sns:orders.fifo'").await;
    assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))]);
}

#[tokio::test]
async fn a_message_before_a_sent_one_is_overtaken() {
    let (_database, store) = three_sent(Postgres::Latest).await;
    execute(&store, "UPDATE outbox SET status = 'pending', done_at = NULL WHERE id = 2").await;
    assert_eq!(found(&store).await, [(Finding::Overtaken, 2, Some(3))]);
    execute(&store, "UPDATE outbox SET status = 'dead' WHERE id = 2").await;
    assert_eq!(found(&store).await, [(Finding::Overtaken, 2, Some(3))]);
    execute(&store, "UPDATE outbox SET skip_reason = 'never sent' WHERE id = 3").await;
    assert_eq!(found(&store).await, []);
}

#[tokio::test]
async fn a_dead_message_that_is_skipped_explains_what_was_sent_behind_it() {
    let (_database, store) = three_sent(Postgres::Latest).await;
    execute(&store, "UPDATE outbox SET status = 'dead', done_at = NULL WHERE id = 1").await;
    assert_eq!(found(&store).await, [(Finding::Overtaken, 1, Some(2))]);
    Action::skip("ann", "applied by hand").apply(&store, 1).await.unwrap();
    assert_eq!(found(&store).await, []);
}

#[tokio::test]
async fn an_abandoned_or_overlong_lease_is_an_orphan() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"), ("order-1", "e"), ("order-2", "e")]).await;
    assert_eq!(claim(&store, "w").await.len(), 3);
    assert_eq!(found(&store).await, [], "under way");
    expire_leases(&store).await;
    assert_eq!(found(&store).await, [], "will be taken over any moment");
    execute(&store, "UPDATE outbox SET lease_until = now() - interval '1 hour'").await;
    let orphans = [(Finding::OrphanLease, 1, None), (Finding::OrphanLease, 3, None)];
    assert_eq!(found(&store).await, orphans, "2 waits for 1");
    execute(&store, "UPDATE outbox SET lease_until = now() + interval '1 hour'").await;
    assert_eq!(found(&store).await, orphans, "the clock of the database went back");
}

#[tokio::test]
async fn the_lease_limit_follows_the_dispatchers() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    claim(&store, "w").await;
    sqlx::query(include_str!("../../src/registry/sql/route_lease_renew.sql"))
        .bind("key")
        .bind("w")
        .bind(serde_json::json!({}))
        .bind(None::<&str>)
        .bind(600.0)
        .bind(None::<&str>)
        .bind(None::<&[String]>)
        .bind(None::<serde_json::Value>)
        .bind(None::<serde_json::Value>)
        .bind(None::<serde_json::Value>)
        .bind(false)
        .bind(None::<&str>)
        .execute(store.pool())
        .await
        .unwrap();
    execute(&store, "UPDATE outbox SET lease_until = now() + interval '10 minutes'").await;
    assert_eq!(found(&store).await, []);
    execute(&store, "UPDATE outbox SET lease_until = now() + interval '12 minutes'").await;
    assert_eq!(found(&store).await, [(Finding::OrphanLease, 1, None)]);
}

#[tokio::test]
async fn an_expired_lease_behind_a_gate_is_no_orphan() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"), ("order-1", "e"), ("order-2", "e")]).await;
    let claimed = claim(&store, "w").await;
    let dead = Settlement::tried(&claimed[0], Verdict::Dead { error: "broken".into() });
    internals::finalize(&store, &[dead]).await.unwrap();
    execute(&store, "UPDATE outbox SET lease_until = now() - interval '1 hour' WHERE status = 'processing'").await;
    assert_eq!(found(&store).await, [(Finding::OrphanLease, 3, None)]);
    for (kind, name) in
        [(HoldKind::Aggregate, "order-2"), (HoldKind::AggregateType, "order"), (HoldKind::Queue, "orders.fifo")]
    {
        store.hold(kind, name, "ann", "why").await.unwrap();
        assert_eq!(found(&store).await, [], "{name}");
        store.unhold(kind, name, "ann", None).await.unwrap();
    }
    assert_eq!(found(&store).await.len(), 1);
}

#[tokio::test]
async fn a_parked_head_is_stranded_until_a_sweep() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"), ("order-1", "e"), ("order-2", "e")]).await;
    execute(&store, "UPDATE outbox SET parked = true").await;
    assert_eq!(found(&store).await, [(Finding::StrandedHead, 1, None), (Finding::StrandedHead, 3, None)]);
    store.hold(HoldKind::Aggregate, "order-2", "ann", "why").await.unwrap();
    assert_eq!(found(&store).await, [(Finding::StrandedHead, 1, None)]);
    assert_eq!(store.sweep("", 10).await.unwrap().stranded, [1]);
    assert_eq!(found(&store).await, []);
}

#[tokio::test]
async fn what_is_stuck_is_reported_only_after_dispatchers_had_time_to_find_it() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    execute(&store, "UPDATE outbox SET parked = true").await;
    let (began, patience) = (tokio::time::Instant::now(), Duration::from_millis(500));
    assert_eq!(store.verify(100, patience, |_, _| {}).await.unwrap().findings.len(), 1);
    assert!(began.elapsed() >= patience);
}

/// What is stuck at the first look and not at the second is no finding.
#[tokio::test(flavor = "multi_thread")]
async fn what_dispatchers_find_by_themselves_while_the_table_is_read_is_not_reported() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"), ("order-2", "e")]).await;
    claim(&store, "w1").await;
    execute(&store, "UPDATE outbox SET lease_until = now() - interval '1 hour'").await;
    seed(&store, &[("order-3", "e")]).await;
    execute(&store, "UPDATE outbox SET parked = true WHERE id = 3").await;
    assert_eq!(found(&store).await.len(), 3);
    let meanwhile = || async {
        let taken_over = internals::claim(&store, &request("w2", 1)).await.unwrap().messages;
        assert_eq!(taken_over[0].id, 1);
        // again: it was taken over, but that is an hour ago once more
        execute(&store, "UPDATE outbox SET lease_until = now() - interval '1 hour' WHERE id = 1").await;
        assert_eq!(store.sweep("", 10).await.unwrap().stranded, [3]);
    };
    let between = |_, _| tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(meanwhile()));
    let verified = store.verify(100, Duration::ZERO, between).await.unwrap();
    assert_eq!(verified.violations(), 1, "{verified:?}");
    assert_eq!(verified.findings[&Finding::OrphanLease].first[0].id, 2);
}

/// The first message is read while it waits, the last one once both are sent.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_sent_between_two_steps_is_in_order() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    let others = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at) \
        SELECT 'order', 'other-' || n, 'e', '{}', now() + interval '1 day' FROM generate_series(1, 2000) AS n";
    execute(&store, others).await;
    seed(&store, &[("order-1", "e")]).await;
    let mut steps = 0;
    let meanwhile = || async {
        for message in claim(&store, "w").await {
            sent(&store, &message, message.id as u128).await;
        }
    };
    let between = |_, _| {
        steps += 1;
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(meanwhile()));
    };
    let verified = store.verify(100, Duration::ZERO, between).await.unwrap();
    assert_eq!(verified, Verified { messages: 2_002, ..Verified::default() });
    assert_eq!(steps, 2);
}

#[tokio::test]
async fn a_lane_whose_second_message_is_written_before_the_first_is_in_order() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"); 2]).await;
    let lane = claim(&store, "w").await;
    sent(&store, &lane[1], 2).await;
    assert_eq!(found(&store).await, []);
    sent(&store, &lane[0], 1).await;
    assert_eq!(found(&store).await, []);
}

#[tokio::test]
async fn a_message_that_was_committed_late_is_reported_and_is_no_violation() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut late = store.pool().begin().await.unwrap();
    insert_unguarded(&mut late, "order-1").await;
    seed(&store, &[("order-1", "b")]).await;
    sent(&store, &claim(&store, "w").await[0], 1).await;
    late.commit().await.unwrap();
    let told = [(Finding::Late, 1, Some(2))];
    assert_eq!(found(&store).await, told, "not sent yet");
    sent(&store, &claim(&store, "w").await[0], 2).await;
    assert_eq!(found(&store).await, told);
    assert_eq!(verify(&store).await.violations(), 0);
    // rows of one transaction are there at once
    execute(&store, "UPDATE outbox SET created_at = now()").await;
    assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))]);
}

/// The first worker sent both and slept over its lease. The second one sent the first of them again.
#[tokio::test]
async fn a_late_duplicate_is_reported_but_no_violation() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"); 2]).await;
    let sleeper = claim(&store, "w1").await;
    expire_leases(&store).await;
    let successor = claim(&store, "w2").await;
    assert_eq!(successor.len(), 1);
    assert_eq!(sent(&store, &sleeper[0], 1).await, Finalized::LeaseLost);
    assert_eq!(sent(&store, &sleeper[1], 2).await, Finalized::Finalized);
    assert_eq!(found(&store).await, [], "on its way");
    sent(&store, &successor[0], 3).await;
    assert_eq!(found(&store).await, [(Finding::SentAgain, 1, Some(2))]);
    assert_eq!(verify(&store).await.violations(), 0);
}

/// Claims message 1, extends its lane by a second message, and sends that. Only the first lease expires.
async fn lose_the_head_of_an_extended_lane(store: &Store) {
    claim(store, "w1").await;
    seed(store, &[("order-1", "e")]).await;
    let lane = Extension { after: 1, owner: "w1".into(), rows: 1 };
    let extension = internals::extend_in(&mut store.new_session(), &request("#2", 100), &[lane]).await.unwrap();
    execute(store, "UPDATE outbox SET lease_until = now() - interval '1 s' WHERE id = 1").await;
    assert_eq!(sent(store, &extension[0], 2).await, Finalized::Finalized);
}

#[tokio::test]
async fn a_duplicate_behind_a_message_of_its_extended_lane_is_no_violation() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    lose_the_head_of_an_extended_lane(&store).await;
    sent(&store, &claim(&store, "w2").await[0], 3).await;
    assert_eq!(found(&store).await, [(Finding::SentAgain, 1, Some(2))]);
}

#[tokio::test]
async fn the_reaped_head_of_an_extended_lane_is_no_violation() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    back_off(&store).await;
    lose_the_head_of_an_extended_lane(&store).await;
    assert_eq!(internals::reap(&store, 2, 10).await.unwrap(), [1]);
    assert_eq!(found(&store).await, [(Finding::SentAgain, 1, Some(2))]);
}

/// As a faulty dispatcher would: sends a new message of order-1, whatever is in front of it.
async fn overtake(store: &Store) {
    let overtake = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, \
        first_tried_at, lease_version, broker_sequence) VALUES ('order', 'order-1', 'e', '{}', 'done', now(), now(), 1, '1')";
    execute(store, overtake).await;
}

async fn back_off(store: &Store) {
    let backoff = Verdict::Backoff { delay: Duration::ZERO, error: "busy".to_owned() };
    internals::finalize(store, &[Settlement::tried(&claim(store, "w").await[0], backoff)]).await.unwrap();
}

#[tokio::test]
async fn a_message_that_was_overtaken_during_any_backoff_is_a_violation() {
    for backoffs in 1..=3 {
        let database = Database::new().await;
        let store = database.store().await;
        seed(&store, &[("order-1", "e")]).await;
        for _ in 0..backoffs {
            back_off(&store).await;
        }
        overtake(&store).await;
        sent(&store, &claim(&store, "w").await[0], 2).await;
        assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))], "{backoffs} backoffs");
    }
}

#[tokio::test]
async fn a_lease_that_expired_before_the_later_claim_explains_nothing() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e")]).await;
    claim(&store, "crashed").await;
    expire_leases(&store).await;
    back_off(&store).await;
    overtake(&store).await;
    sent(&store, &claim(&store, "w").await[0], 2).await;
    assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))]);
}

/// The first of two had died before, and a person sent it again.
#[tokio::test]
async fn a_retry_excuses_only_later_duplicates() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"); 2]).await;
    kill(&store, |_| "broken".to_owned()).await;
    Action::retry("ann", None).apply(&store, 1).await.unwrap();
    let sleeper = claim(&store, "w1").await;
    sent(&store, &sleeper[1], 2).await;
    expire_leases(&store).await;
    let successor = claim(&store, "w2").await;
    sent(&store, &successor[0], 3).await;
    assert_eq!(found(&store).await, [(Finding::SentAgain, 1, Some(2))]);

    execute(&store, "UPDATE outbox SET lease_version = 2, lease_expired_at = NULL WHERE id = 1").await;
    assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))], "after the answer it was sent only once");
    let by_hand = "UPDATE outbox SET lease_version = 3, first_tried_at = first_tried_at - interval '1 hour'";
    execute(&store, by_hand).await;
    assert_eq!(found(&store).await, [(Finding::OutOfOrder, 1, Some(2))], "it was dead when the later one was claimed");
}

/// It failed by itself, so that the later one had no business to be sent.
#[tokio::test]
async fn an_overtaken_failure_is_always_a_violation() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "e"), ("order-1", "e")]).await;
    kill(&store, |_| "broken".to_owned()).await;
    Action::retry("ann", None).apply(&store, 1).await.unwrap();
    kill(&store, |_| "broken".to_owned()).await;
    let by_hand =
        "UPDATE outbox SET status = 'done', done_at = now(), first_tried_at = now(), lease_version = 1 WHERE id = 2";
    execute(&store, by_hand).await;
    assert_eq!(found(&store).await, [(Finding::Overtaken, 1, Some(2))]);
}

#[tokio::test]
async fn all_findings_are_counted_and_the_first_are_listed() {
    let database = Database::new().await;
    let store = database.store().await;
    let aggregates: Vec<_> = (0..30).map(|n| format!("order-{}", n % 10)).collect();
    seed(&store, &aggregates.iter().map(|aggregate| (aggregate.as_str(), "e")).collect::<Vec<_>>()).await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now(), broker_sequence = 100 - id").await;
    let verified = store.verify(3, Duration::ZERO, |_, _| {}).await.unwrap();
    let out_of_order = &verified.findings[&Finding::OutOfOrder];
    assert_eq!((verified.violations(), out_of_order.total), (20, 20));
    assert_eq!(out_of_order.first.iter().map(|found| found.id).collect::<Vec<_>>(), [1, 2, 3]);
}

/// With the least memory that PostgreSQL can be set to use, and no room for temporary files.
#[tokio::test]
async fn nothing_is_spilled_to_disk_however_little_memory_there_is() {
    let database = Database::new().await;
    for rows in [
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, broker_sequence) \
         SELECT 'order', 'order-' || n % 7000, 'e', '{}', 'done', now(), \
         CASE WHEN n > 43000 THEN 0 ELSE n END FROM generate_series(1, 50000) AS n",
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, parked) \
         SELECT 'order', 'parked-' || n, 'e', '{}', true FROM generate_series(1, 5000) AS n",
        // without statistics the 2,000 rows of a step are sorted, which takes more than 64 kB
        "ANALYZE outbox",
    ] {
        execute(&database.store().await, rows).await;
    }
    let url = format!("{}?options=-c%20work_mem%3D64kB%20-c%20temp_file_limit%3D0", database.url());
    let verified = verify(&Store::connect(&url, 1).await.unwrap()).await;
    let totals: Vec<_> = verified.findings.iter().map(|(finding, of_a_kind)| (*finding, of_a_kind.total)).collect();
    assert_eq!(
        (verified.messages, totals),
        (55_000, vec![(Finding::OutOfOrder, 43_000), (Finding::StrandedHead, 5_000)])
    );
}

#[tokio::test]
async fn every_message_that_commits_behind_a_sent_one_is_listed() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut slow = store.pool().begin().await.unwrap();
    for _ in 0..3 {
        insert_unguarded(&mut slow, "order-1").await;
    }
    seed(&store, &[("order-1", "e")]).await;
    sent(&store, &claim(&store, "w").await[0], 1).await;
    slow.commit().await.unwrap();
    let all = [1, 2, 3].map(|id| (Finding::Late, id, Some(4)));
    assert_eq!(found(&store).await, all, "while they wait");
    for (message, sequence) in claim(&store, "w").await.iter().zip(2..) {
        sent(&store, message, sequence).await;
    }
    assert_eq!(found(&store).await, all, "when they are sent");
    execute(&store, "UPDATE outbox SET broker_sequence = NULL").await;
    assert_eq!(found(&store).await, all, "to a destination without sequence numbers");
}

#[tokio::test]
async fn an_aggregate_that_went_to_two_queues_in_turn_is_named_once() {
    let (_database, store) = three_sent(Postgres::Latest).await;
    execute(&store, "UPDATE outbox SET queue = CASE id WHEN 2 THEN 'b' ELSE 'a' END").await;
    let changes = store.verification(100, Duration::ZERO, |_, _| {}).await.unwrap().queue_changes;
    let change = &changes.first[0];
    assert_eq!((changes.total, change.id, change.later_id), (1, 2, 3));
    assert_eq!([&change.aggregate_id, &change.queue, &change.later_queue], ["order-1", "b", "a"]);
}
