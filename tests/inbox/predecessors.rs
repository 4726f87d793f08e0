//! P10: an inbox applies no message whose predecessor it lacks, and nothing waits in vain.

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;
use test_support::{Database, Postgres, eventually, migrate_to};

use crate::fixture::service::{INVOICE, Service};
use crate::fixture::{DUPLICATE, GATED, Inbox, STORED, assert_has, of, ours, receive, redriven, timeless, with};
use crate::handler::Ledger;

mod moves;
mod takeover;
mod topics;

const LINK: &str = "/messageAttributes/outbox-link/stringValue";
const EVENT_TYPE: &str = "/messageAttributes/event-type/stringValue";

/// When a predecessor was sent, in microseconds. An inbox has read its queue since between the two.
const RECENTLY: i64 = 4_000_000_000_000_000;
const LONG_AGO: i64 = 1_000_000_000_000_000;

fn with_link(mut record: Value, link: &str) -> Value {
    record["messageAttributes"]["outbox-link"] = json!({ "stringValue": link });
    record
}

/// The first message of the aggregate `a`.
fn first(id: i64) -> Value {
    with_link(ours("a", id), &format!("shop-{id} queue -"))
}

/// A later one.
fn after(previous: i64, id: i64) -> Value {
    with_link(ours("a", id), &format!("shop-{id} queue - {previous} {RECENTLY} order Paid"))
}

/// A later one through a topic, whose predecessor has this event type.
fn through_topic(previous: i64, previous_type: &str, id: i64) -> Value {
    with_link(ours("a", id), &format!("shop-{id} topic - {previous} {RECENTLY} order {previous_type}"))
}

fn of_other_type(record: Value) -> Value {
    with(record, EVENT_TYPE, "Other")
}

/// An inbox that has received these messages, one at a time.
async fn having(records: &[Value]) -> Inbox {
    let inbox = Inbox::new().await;
    receive_each(&inbox, records).await;
    inbox
}

async fn taking_only_paid() -> Inbox {
    let inbox = Inbox::new().await;
    inbox.sql("INSERT INTO outbox_subscription VALUES ('Paid')").await;
    inbox
}

async fn receive_each(inbox: &Inbox, records: &[Value]) {
    for record in records {
        inbox.receive(std::slice::from_ref(record)).await;
    }
}

/// The messages in the order in which they are applied, each gate with its code.
async fn order(inbox: &Inbox) -> String {
    inbox.each("payload #>> '{}', CASE status WHEN 'dead' THEN ':' || error_code END").await.join(" ")
}

async fn column(inbox: &Inbox, query: &str) -> Vec<String> {
    sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(inbox.store.pool()).await.unwrap()
}

async fn awaited(inbox: &Inbox) -> Vec<String> {
    column(inbox, "SELECT outbox_id::text FROM outbox_absent WHERE state = 'awaited' ORDER BY outbox_id").await
}

async fn wait_until_blocked(inbox: &Inbox) {
    let waiters = "SELECT query FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    eventually("a store waits for a lock", || async { !column(inbox, waiters).await.is_empty() }).await;
}

/// As if a handler had been called with the message that has this body.
async fn mark_tried(inbox: &Inbox, body: i64) {
    let tried =
        format!("UPDATE outbox SET first_tried_at = now(), lease_version = 1 WHERE payload #>> '{{}}' = '{body}'");
    inbox.sql(&tried).await;
}

#[tokio::test]
async fn a_message_waits_for_its_predecessor_and_then_follows_it() {
    for (postgres, _) in Postgres::all() {
        let inbox = Inbox::on(postgres).await;
        assert_eq!(inbox.receive(&[first(1), after(2, 3), after(3, 4)]).await, (3, 0, 0));
        assert_eq!(order(&inbox).await, "1 3:MissingPredecessor 4");

        assert_eq!(inbox.receive(&[after(1, 2)]).await, STORED);

        assert_eq!((order(&inbox).await, awaited(&inbox).await), ("1 2 3 4".to_owned(), vec![]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_aggregate_that_lacks_a_message_waits() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.inbox.receive(&[after(1, 2), with_link(ours("b", 3), "shop-3 queue -")]).await;
    ledger.reaches(&["dead", "done"]).await;
    assert_eq!(ledger.entries().await, [3]);

    ledger.inbox.receive(&[first(1)]).await;

    ledger.reaches(&["done"; 3]).await;
    assert_eq!(ledger.entries().await, [3, 1, 2]);
    ledger.inbox.ok("verify");
}

#[tokio::test]
async fn a_redrive_fills_the_holes_in_any_order() {
    let inbox = having(&[after(4, 5), after(7, 8)]).await;

    for id in [7, 2, 4, 6, 3] {
        assert_eq!(inbox.receive(&[redriven(after(id - 1, id))]).await, STORED);
        assert!(order(&inbox).await.starts_with("5:MissingPredecessor "), "after {id}");
    }
    inbox.receive(&[redriven(first(1))]).await;

    assert_eq!(order(&inbox).await, "1 2 3 4 5 6 7 8");
}

#[tokio::test]
async fn a_late_message_stops_its_successors_although_its_batch_has_a_later_hole() {
    let inbox = Inbox::new().await;

    inbox.receive(&[after(1, 2), first(1), after(3, 4)]).await;
    assert_eq!(order(&inbox).await, "2:MissingPredecessor 1:LateArrival 4");

    inbox.receive(&[after(2, 3)]).await;
    assert_eq!(order(&inbox).await, "1 2 3 4");
}

#[tokio::test]
async fn a_wait_moves_to_the_successor_of_an_earlier_hole() {
    let inbox = having(&[ours("a", 3), after(4, 5)]).await;

    inbox.receive(&[after(1, 2)]).await;
    assert_eq!(order(&inbox).await, "3:MissingPredecessor 5 2:LateArrival");

    receive_each(&inbox, &[first(1), after(3, 4)]).await;
    assert_eq!(order(&inbox).await, "1 2 3 4 5");
}

#[tokio::test]
async fn a_wait_moves_only_as_far_as_a_claim_that_commits_meanwhile_allows() {
    let inbox = having(&[ours("a", 3), after(3, 4), after(5, 6)]).await;
    let mut claim = inbox.store.pool().begin().await.unwrap();
    let lease = "UPDATE outbox SET status = 'processing', lease_owner = 'd', lease_until = now() WHERE id = 101";
    sqlx::query(lease).execute(&mut *claim).await.unwrap();

    let with_earlier_hole = [after(1, 2)];
    let committing = async {
        wait_until_blocked(&inbox).await;
        claim.commit().await.unwrap();
    };
    tokio::join!(inbox.receive(&with_earlier_hole), committing);

    assert_eq!(order(&inbox).await, "3 4:MissingPredecessor 6 2:LateArrival");
}

/// A message of the outbox `bank` about the aggregate `a`. Its ids are consecutive.
fn of_bank(id: i64) -> Value {
    let predecessor = if id == 1 { String::new() } else { format!(" {} {RECENTLY} order Paid", id - 1) };
    with_link(of("bank", id), &format!("bank-{id} queue -{predecessor}"))
}

#[tokio::test]
async fn a_wait_moves_to_the_successor_of_another_sources_hole() {
    let inbox = having(&[of("bank", 3), after(1, 2)]).await;

    inbox.receive(&[of_bank(2)]).await;

    assert_eq!(order(&inbox).await, "bank-3:MissingPredecessor 2 bank-2:LateArrival");
}

#[tokio::test]
async fn a_wait_lasts_until_no_source_lacks_a_message() {
    for (earlier, later) in [(first(1), of_bank(1)), (of_bank(1), first(1))] {
        let inbox = having(&[after(1, 2), of_bank(2)]).await;

        inbox.receive(&[earlier]).await;
        assert_eq!(order(&inbox).await.split(' ').next(), Some("2:MissingPredecessor"));

        inbox.receive(&[later]).await;
        let order = order(&inbox).await;
        let (banks, shops): (Vec<_>, Vec<_>) = order.split(' ').partition(|body| body.starts_with("bank"));
        assert_eq!((banks, shops), (vec!["bank-1", "bank-2"], vec!["1", "2"]));
    }
}

/// In each round, an aggregate's messages arrive shuffled. One comes twice, and one is only the notice of its skip.
#[tokio::test]
async fn in_any_order_and_any_batches_only_an_unbroken_start_can_be_claimed() {
    const MESSAGES: i64 = 7;
    let inbox = Inbox::new().await;
    let mut random = StdRng::seed_from_u64(1);

    for round in 0..100 {
        let aggregate = format!("round-{round}");
        let ids = round * MESSAGES + 1..=(round + 1) * MESSAGES;
        let [skipped, repeated] = [(); 2].map(|()| random.random_range(ids.clone()));
        let record = |id: i64| {
            let (way, event_type) = if id == skipped { ("skip", "outbox:skipped") } else { ("queue", "Paid") };
            let predecessor = if id == *ids.start() { String::new() } else { format!(" {} {RECENTLY}", id - 1) };
            with(with_link(ours(&aggregate, id), &format!("shop-{id} {way} -{predecessor}")), EVENT_TYPE, event_type)
        };
        let in_order: Vec<_> = ids.clone().filter(|id| *id != skipped).collect();
        let mut arrivals: Vec<_> = ids.clone().chain([repeated]).collect();
        arrivals.shuffle(&mut random);

        let mut claimable = Vec::new();
        for batch in arrivals.chunks(random.random_range(1..=6)) {
            inbox.receive(&batch.iter().copied().map(record).collect::<Vec<_>>()).await;

            claimable = before_first_gate(&inbox, &aggregate).await;
            assert!(
                in_order.starts_with(&claimable),
                "{claimable:?} after {batch:?} of {arrivals:?} without {skipped}"
            );
            if let Some(head) = claimable.first() {
                mark_tried(&inbox, *head).await;
            }
        }
        assert_eq!(claimable, in_order, "after {arrivals:?} without {skipped}");
    }
}

async fn before_first_gate(inbox: &Inbox, aggregate: &str) -> Vec<i64> {
    let rows = "SELECT (payload #>> '{}')::bigint, status = 'dead' FROM outbox WHERE aggregate_id = $1 ORDER BY id";
    let rows: Vec<(i64, bool)> = sqlx::query_as(rows).bind(aggregate).fetch_all(inbox.store.pool()).await.unwrap();
    rows.into_iter().map_while(|(id, is_gate)| (!is_gate).then_some(id)).collect()
}

#[tokio::test]
async fn a_successor_moves_once_however_many_messages_come_back() {
    let inbox = having(&[after(3, 4), ours("a", 1), ours("a", 2), ours("a", 3)]).await;

    assert_eq!(order(&inbox).await, "1 2 3 4");
    assert_eq!(column(&inbox, "SELECT former_id::text FROM outbox_reordered").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispatcher_places_a_message_before_more_than_ten_thousand_successors() {
    let inbox = Inbox::new().await;
    inbox.sql("INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'a', 'test', 'test')").await;
    let successors: Vec<_> = (2..=10_101).map(|id| after(id - 1, id)).collect();
    for batch in successors.chunks(100) {
        inbox.receive(batch).await;
    }
    assert_eq!(inbox.receive(&[first(1)]).await, STORED);

    let ledger = Ledger::start(inbox, true, &[]).await;
    let has_no_wait = || async { column(&ledger.inbox, "SELECT aggregate_id FROM outbox_wait").await.is_empty() };
    test_support::eventually_within(std::time::Duration::from_mins(3), "it is placed", has_no_wait).await;

    let expected: Vec<_> = (1..=10_101).map(|id| id.to_string()).collect();
    assert_eq!(order(&ledger.inbox).await, expected.join(" "));
}

#[tokio::test]
async fn a_late_message_is_placed_without_a_look_at_the_backlog_before_it() {
    let inbox = Inbox::new().await;
    let backlog: Vec<_> = (1..=300).map(|id| ours("a", id)).collect();
    inbox.receive(&backlog).await;
    inbox.receive(&[after(301, 302)]).await;

    let mut locker = inbox.store.pool().begin().await.unwrap();
    sqlx::query("SELECT FROM outbox WHERE status = 'pending' FOR UPDATE").execute(&mut *locker).await.unwrap();
    assert_eq!(inbox.receive(&[after(300, 301)]).await, STORED);
    locker.rollback().await.unwrap();

    let expected: Vec<_> = (1..=302).map(|id| id.to_string()).collect();
    assert_eq!(order(&inbox).await, expected.join(" "));
}

#[tokio::test]
async fn a_late_message_without_a_link_takes_its_place_before_untried_successors() {
    let inbox = having(&[ours("a", 1), ours("a", 3)]).await;
    mark_tried(&inbox, 1).await;

    assert_eq!(inbox.receive(&[ours("a", 2)]).await, STORED);

    assert_eq!(order(&inbox).await, "1 2 3");
}

#[tokio::test]
async fn a_late_message_stays_a_gate_behind_a_tried_successor() {
    let inbox = having(&[ours("a", 2), ours("a", 3)]).await;
    mark_tried(&inbox, 2).await;

    assert_eq!(inbox.receive(&[ours("a", 1)]).await, GATED);

    assert_eq!(order(&inbox).await, "2 1:LateArrival 3");
}

#[tokio::test]
async fn an_older_late_message_keeps_the_awaited_one_and_its_successor_back() {
    let inbox = having(&[ours("a", 2), after(3, 4)]).await;
    mark_tried(&inbox, 2).await;

    receive_each(&inbox, &[ours("a", 1), ours("a", 3)]).await;

    assert_eq!(order(&inbox).await, "2 1:LateArrival 3 4");
}

#[tokio::test]
async fn a_predecessor_that_is_a_gate_for_another_reason_stands_before_its_successor() {
    let inbox = having(&[after(1, 2), with(first(1), "/body", "1\0")]).await;

    assert_eq!(inbox.each("status").await, ["dead", "pending"]);
    assert_eq!(inbox.each("headers ->> 'outbox:id'").await, ["1", "2"]);
}

#[tokio::test]
async fn a_predecessor_that_has_lost_its_source_and_has_no_link_takes_its_place() {
    let inbox = having(&[after(1, 2), redriven(ours("a", 1))]).await;

    assert_eq!(order(&inbox).await, "1 2");
}

#[tokio::test]
async fn a_redriven_copy_is_known_by_the_source_in_its_link() {
    let inbox = having(&[timeless(first(1))]).await;

    assert_eq!(inbox.receive(&[redriven(timeless(first(1)))]).await, DUPLICATE);
}

#[tokio::test]
async fn copies_with_another_link_or_none_are_duplicates() {
    let inbox = having(&[first(1), after(1, 2)]).await;
    let with_time_in_link = with(timeless(first(2)), LINK, "shop-2 queue 2026-01-02T03:04:05.000006Z");

    assert_eq!(inbox.receive(&[first(2), ours("a", 2), with_time_in_link]).await, (0, 3, 0));
}

#[tokio::test]
async fn a_handler_does_not_see_the_link() {
    let inbox = having(&[first(1)]).await;

    let names = column(&inbox, "SELECT jsonb_object_keys(headers) FROM outbox ORDER BY 1").await;
    assert_eq!(names, ["outbox:body", "outbox:id", "outbox:source", "outbox:time"]);
}

#[tokio::test]
async fn a_link_that_is_malformed_or_another_messages_is_an_ordinary_header() {
    let inbox = Inbox::new().await;
    let links = [
        format!("shop-99 queue - 1 {RECENTLY} order Paid"),
        format!("shop-ID queue - 999 {RECENTLY} order Paid"),
        format!("shop-ID queue - 99999999999999999999 {RECENTLY} order Paid"),
        "shop-ID queue - 1 99999999999999999999 order Paid".to_owned(),
        "shop-ID queue - 1".to_owned(),
        "shop-ID post - 1 1".to_owned(),
        "nonsense".to_owned(),
    ];

    for (id, link) in (10..).zip(&links) {
        let link = link.replace("ID", &id.to_string());
        assert_eq!(inbox.receive(&[with_link(ours("a", id), &link)]).await, STORED, "{link}");
    }

    assert_eq!(inbox.each("status, ' ', headers ? 'outbox-link'").await, ["pending t"; 7]);
}

#[tokio::test]
async fn no_update_opens_the_gate_of_a_wait() {
    let inbox = having(&[after(1, 2)]).await;

    for change in ["status = 'pending'", "status = 'done', done_at = now(), skip_reason = 'no'"] {
        let update = AssertSqlSafe(format!("UPDATE outbox SET died_at = NULL, {change}"));
        assert_has(&sqlx::query(update).execute(inbox.store.pool()).await.unwrap_err(), "outbox stop-waiting");
    }
}

#[tokio::test]
async fn a_discarded_message_passes_its_wait_on() {
    let inbox = taking_only_paid().await;
    receive_each(&inbox, &[of_other_type(after(1, 2)), after(2, 3)]).await;
    assert_eq!((order(&inbox).await, awaited(&inbox).await), ("3:MissingPredecessor".to_owned(), vec!["1".to_owned()]));

    inbox.receive(&[first(1)]).await;

    assert_eq!(order(&inbox).await, "1 3");
}

#[tokio::test]
async fn a_lost_message_of_a_discarded_type_is_awaited_since_it_can_hide_another() {
    let inbox = taking_only_paid().await;
    inbox.receive(&[with(after(2, 3), LINK, format!("shop-3 queue - 2 {RECENTLY} order Other"))]).await;
    assert_eq!(awaited(&inbox).await, ["2"]);

    inbox.receive(&[of_other_type(after(1, 2))]).await;

    assert_eq!((order(&inbox).await, awaited(&inbox).await), ("3:MissingPredecessor".to_owned(), vec!["1".to_owned()]));
}

#[tokio::test]
async fn nothing_waits_for_a_message_that_was_discarded() {
    let inbox = taking_only_paid().await;

    receive_each(&inbox, &[of_other_type(first(1)), after(1, 2), after(3, 4), of_other_type(after(2, 3))]).await;

    assert_eq!(order(&inbox).await, "2 4");
}

#[tokio::test]
async fn a_discarded_message_can_still_be_stored_once_its_type_is_taken() {
    let inbox = taking_only_paid().await;
    inbox.receive(&[of_other_type(first(1))]).await;
    inbox.sql("DELETE FROM outbox_subscription").await;

    assert_eq!(inbox.receive(&[of_other_type(first(1))]).await, STORED);
}

#[tokio::test]
async fn an_excluded_message_ends_the_wait() {
    let inbox = having(&[after(1, 2)]).await;

    let excluded = column(&inbox, "SELECT outbox_exclude('shop', '{a,a}', '{1,7}')::text").await;

    assert_eq!((excluded, order(&inbox).await), (vec!["1".to_owned()], "2".to_owned()));
}

#[tokio::test]
async fn the_very_first_message_is_awaited_if_the_inbox_was_reading() {
    let inbox = Inbox::new().await;
    inbox.sql("SELECT outbox_start_reading('orders.fifo')").await;
    let sent_at = column(&inbox, "SELECT (extract(epoch FROM now()) * 1000000)::bigint::text").await.remove(0);

    inbox.receive(&[with(after(1, 2), LINK, format!("shop-2 queue - 1 {sent_at} order Paid"))]).await;

    assert_eq!(order(&inbox).await, "2:MissingPredecessor");
}

#[tokio::test]
async fn behind_a_topic_only_a_type_that_has_arrived_is_awaited() {
    let inbox = having(&[through_topic(1, "Filtered", 2)]).await;
    assert_eq!(order(&inbox).await, "2");

    inbox.receive(&[through_topic(3, "Paid", 4)]).await;

    assert_eq!(order(&inbox).await, "2 4:MissingPredecessor");
}

#[tokio::test]
async fn behind_a_topic_a_type_that_the_inbox_no_longer_takes_is_not_awaited() {
    let inbox = having(&[of_other_type(through_topic(1, "Filtered", 2))]).await;
    inbox.sql("INSERT INTO outbox_subscription VALUES ('Paid')").await;

    inbox.receive(&[through_topic(3, "Other", 4)]).await;

    assert_eq!(order(&inbox).await, "2 4");
}

#[tokio::test]
async fn nothing_waits_for_a_predecessor_whose_record_has_expired() {
    let inbox = having(&[first(1)]).await;
    inbox.sql("DELETE FROM outbox; UPDATE outbox_received SET received_at = now() - interval '31 days'").await;
    inbox.sql("SELECT outbox_purge_records('1 day', 100)").await;

    inbox.receive(&[after(1, 2)]).await;

    assert_eq!(order(&inbox).await, "2");
}

#[tokio::test]
async fn nothing_waits_for_a_discard_whose_record_has_expired() {
    let inbox = taking_only_paid().await;
    inbox.receive(&[of_other_type(first(1))]).await;
    inbox.sql("UPDATE outbox_absent SET noted_at = now() - interval '31 days'").await;
    inbox.sql("UPDATE outbox_reading SET since = '2000-01-01'; SELECT outbox_purge_records('1 day', 100)").await;
    assert_eq!(column(&inbox, "SELECT state FROM outbox_absent").await, [""; 0]);

    inbox.receive(&[with(after(1, 2), LINK, format!("shop-2 queue - 1 {LONG_AGO} order Other"))]).await;

    assert_eq!(order(&inbox).await, "2");
}

#[tokio::test]
async fn a_message_without_a_group_waits_for_nothing() {
    let inbox = having(&[with(after(1, 2), "/attributes/MessageGroupId", "")]).await;

    assert_eq!((order(&inbox).await, awaited(&inbox).await), ("2".to_owned(), vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn turning_the_wait_off_ends_the_open_ones_and_starts_no_more() {
    let ledger = Ledger::start(having(&[after(1, 2)]).await, true, &[]).await;

    ledger.inbox.sql("SELECT outbox_set_waiting(false)").await;
    ledger.inbox.receive(&[after(3, 4)]).await;

    ledger.reaches(&["done"; 2]).await;
    assert_eq!(ledger.entries().await, [2, 4]);
}

#[tokio::test]
async fn an_open_transaction_of_the_predecessors_store_is_waited_for() {
    let inbox = Inbox::new().await;
    let mut storing = inbox.store.pool().begin().await.unwrap();
    receive(&mut *storing, &json!([first(1)]).to_string()).await.unwrap();

    let successor = [after(1, 2)];
    let committing = async {
        wait_until_blocked(&inbox).await;
        storing.commit().await.unwrap();
    };
    tokio::join!(inbox.receive(&successor), committing);

    assert_eq!(order(&inbox).await, "1 2");
}

/// A service's newest message, which names this predecessor. Also returns its id.
async fn last_record(service: &Service, previous: Option<i64>) -> (Value, i64) {
    let record = service.records().await.pop().unwrap();
    let id: i64 = record["messageAttributes"]["outbox-id"]["stringValue"].as_str().unwrap().parse().unwrap();
    let predecessor = previous.map_or_default(|previous| format!(" {previous} {RECENTLY} invoice Issued"));
    (with_link(record, &format!("billing-{id} queue -{predecessor}")), id)
}

#[tokio::test]
async fn a_dropped_replay_passes_its_wait_on() {
    let ((billing, restored), ledger) = (Service::billing().await, Inbox::new().await);
    billing.handle_orders(&[7], INVOICE).await;
    let (original, original_id) = last_record(&billing, None).await;
    restored.handle_orders(&[7], INVOICE).await;
    let lost_id = original_id + 1;
    let (replay, replay_id) = last_record(&restored, Some(lost_id)).await;
    restored.handle_orders(&[8], INVOICE).await;
    let (successor, _) = last_record(&restored, Some(replay_id)).await;

    assert_eq!(ledger.receive(&[original, replay, successor]).await, (2, 1, 0));

    assert_eq!(order(&ledger).await, "7 8:MissingPredecessor");
    assert_eq!(awaited(&ledger).await, [lost_id.to_string()]);
}

/// An inbox that has received this message on schema 52, and was migrated since.
async fn upgraded_after(record: Value) -> Inbox {
    upgraded_from(52, &[record]).await
}

/// An inbox that has received these messages on an older schema, and was migrated since.
async fn upgraded_from(version: i64, records: &[Value]) -> Inbox {
    let database = Database::unmigrated(Postgres::Latest).await;
    sqlx::raw_sql("CREATE SCHEMA ledger").execute(database.store().await.pool()).await.unwrap();
    let url = database.url().to_owned();
    let login = ordered_outbox::store::Login::new(move || Ok(url.clone())).in_schema("ledger");
    let store = ordered_outbox::Store::log_in_by(login, 2).await.unwrap();

    migrate_to(&store, version).await;
    let mark = format!("DO $$ BEGIN {} END $$", include_str!("../../src/schema/inbox/mark.sql"));
    sqlx::raw_sql(AssertSqlSafe(mark)).execute(store.pool()).await.unwrap();
    receive(store.pool(), &json!(records).to_string()).await.unwrap();

    store.migrate_inbox().await.unwrap();
    Inbox { store, database }
}

#[tokio::test]
async fn a_record_that_schema_52_digested_with_its_link_still_drops_its_copies() {
    let inbox = upgraded_after(after(1, 2)).await;
    assert_eq!(inbox.receive(&[after(1, 2), first(2), ours("a", 2)]).await, (0, 3, 0));

    inbox.sql("DELETE FROM outbox").await;
    assert_eq!(inbox.receive(&[after(1, 2)]).await, DUPLICATE);
    assert_eq!(inbox.receive(&[with(after(1, 2), "/body", "changed")]).await, GATED);
}

#[tokio::test]
async fn a_cause_that_schema_52_digested_with_its_link_still_drops_its_replay() {
    let (billing, restored) = Service::billing().await;
    billing.handle_orders(&[7], INVOICE).await;
    restored.handle_orders(&[7], INVOICE).await;
    let inbox = upgraded_after(last_record(&billing, None).await.0).await;

    assert_eq!(inbox.receive(&[last_record(&restored, None).await.0]).await, DUPLICATE);
}

/// A later one that has shared a request with its predecessor.
fn in_run(previous: i64, id: i64) -> Value {
    with_link(ours("a", id), &format!("shop-{id} run - {previous} {LONG_AGO} order Paid"))
}

/// The notice that this message was skipped.
fn notice(previous: i64, id: i64) -> Value {
    let record = with(ours("a", id), EVENT_TYPE, "outbox:skipped");
    with_link(record, &format!("shop-{id} skip - {previous} {RECENTLY} order Paid"))
}

async fn awaited_ids(inbox: &Inbox) -> Vec<i64> {
    let query = sqlx::query_scalar("SELECT outbox_id FROM outbox_absent WHERE state = 'awaited' ORDER BY 1");
    query.fetch_all(inbox.store.pool()).await.unwrap()
}

#[tokio::test]
async fn a_wait_within_a_run_has_no_excuse_and_outlasts_the_setting() {
    let inbox = having(&[in_run(1, 2)]).await;

    inbox.sql("SELECT outbox_set_waiting(false)").await;
    inbox.receive(&[in_run(3, 4)]).await;

    assert_eq!(awaited_ids(&inbox).await, [1, 3]);
}

#[tokio::test]
async fn a_discarded_message_of_a_run_passes_its_wait_on_although_the_wait_is_off() {
    let inbox = taking_only_paid().await;
    inbox.sql("SELECT outbox_set_waiting(false)").await;

    receive_each(&inbox, &[of_other_type(in_run(1, 2)), in_run(2, 3)]).await;

    assert_eq!(awaited_ids(&inbox).await, [1]);
}

#[tokio::test]
async fn a_notice_passes_the_wait_on_to_its_predecessor() {
    let inbox = having(&[first(1), in_run(3, 4)]).await;

    inbox.receive(&[notice(2, 3)]).await;

    assert_eq!(awaited_ids(&inbox).await, [2]);
}

#[tokio::test]
async fn an_event_that_is_only_named_like_a_notice_is_stored() {
    let inbox = Inbox::new().await;

    assert_eq!(inbox.receive(&[with(first(1), EVENT_TYPE, "outbox:skipped")]).await, STORED);
}
