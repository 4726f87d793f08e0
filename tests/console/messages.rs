//! The list of messages, and the replay of a period.

use test_support::Database;

use crate::fixture::{Fixture, sql, texts};

/// Message N was delivered N minutes ago. Every third is a `Refund`.
async fn delivered(count: u32) -> Fixture {
    let it = Fixture::on(Database::new().await, &[]).await;
    let insert = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
         SELECT 'order', 'order-' || n, CASE WHEN n % 3 = 0 THEN 'Refund' ELSE 'Paid' END, '{{}}', 'done',
                now() - n * interval '1 minute'
         FROM generate_series(1, {count}) AS n"
    );
    sql(&it.store, &insert).await;
    it
}

/// The ids on every page, following the pager.
async fn listed(it: &Fixture, query: &str) -> Vec<u32> {
    let (mut ids, mut next) = (Vec::new(), Some(format!("/messages?{query}")));
    while let Some(address) = next {
        let page = it.client.get(&address).await;
        let id = |cell: &String| cell.trim_start_matches(|c: char| !c.is_ascii_digit()).parse::<u32>().unwrap();
        ids.extend(page.is(200).column(0).iter().map(id));
        next = page.link("Next page").or_else(|| page.link("Search further"));
    }
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_list_every_message_once_newest_first() {
    let it = delivered(200).await;
    assert_eq!(listed(&it, "").await, (1..=200).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn type_and_time_narrow_the_list() {
    let it = delivered(200).await;
    assert_eq!(listed(&it, "event_type=Refund&since=1230s&until=630s").await, [12, 15, 18]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_that_stops_early_says_so() {
    let it = delivered(10_050).await;
    sql(&it.store, "UPDATE outbox SET event_type = 'Rare' WHERE id = 10040").await;
    it.client.get("/messages?event_type=Rare").await.has("searched 10,000 messages").lacks("No message matches");
    assert_eq!(listed(&it, "event_type=Rare").await, [10_040]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_state_lists_its_own() {
    let it = delivered(6).await;
    let states = "UPDATE outbox SET skip_reason = 'x' WHERE id = 2;
        UPDATE outbox SET status = 'pending', done_at = NULL, parked = id = 4 WHERE id IN (3, 4);
        UPDATE outbox SET status = 'dead', done_at = NULL WHERE id = 5;
        UPDATE outbox SET status = 'processing', done_at = NULL, lease_owner = 'w', lease_until = now() WHERE id = 6";
    sql(&it.store, states).await;
    for (state, id) in ["delivered", "skipped", "pending", "waiting", "dead", "processing"].into_iter().zip(1..) {
        assert_eq!(listed(&it, &format!("state={state}")).await, [id], "{state}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_filters_are_rejected() {
    let it = delivered(1).await;
    for query in ["state=stuck", "since=yesterday", "since=1h&until=2h", "after=x", "after=-1:1:a", "type=Paid"] {
        let status = it.client.get(&format!("/messages?{query}")).await.status;
        assert!((400..500).contains(&status), "{query}: {status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_copies_the_filtered_period() {
    let it = delivered(30).await;
    let form = it.form("/messages?event_type=Refund&since=1230s&until=630s", "/resend").await.with("purpose", "again");
    it.client.complete(&form, 3).await;
    let copies = texts(&it.store, "SELECT aggregate_id FROM outbox WHERE id > 30 ORDER BY aggregate_id").await;
    assert_eq!(copies, ["order-12", "order-15", "order-18"]);
}
