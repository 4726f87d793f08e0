//! The overview, causes, timelines and search.

use test_support::program::{Outbox, die, publish_heads};
use test_support::seed;

use crate::fixture::{AGGREGATE, ERROR, Fixture, MESSAGE, RECEIVED, cause, gated, receive, sql};
use crate::page::href;

#[tokio::test]
async fn the_overview_follows_new_gates() {
    let it = Fixture::new(1).await;
    it.client.until("/", "1 blocked aggregate (1 dead) with 1 message waiting").await;
    seed(&it.store, &[("later", "Paid")]).await;
    die(&it.store, ERROR).await;
    it.client.until("/", "2 blocked aggregates (2 dead) with 1 message waiting").await;
}

#[tokio::test]
async fn the_overviews_table_lists_a_dead_message() {
    let it = Fixture::new(1).await;
    let states = it.client.until("/", "1 blocked aggregate").await.column(4);
    assert!(matches!(&states[..], [only] if only.starts_with("Dead")), "{states:?}");
}

#[tokio::test]
async fn errors_that_differ_only_in_ids_share_a_cause() {
    let database = gated(1).await;
    let store = database.store().await;
    seed(&store, &[("a", "Paid"), ("b", "Paid"), ("b", "Shipped")]).await;
    test_support::kill(&store, |message| format!("no account {}", message.id)).await;
    let rows = Fixture::on(database, &[]).await.client.until("/causes", "2 causes").await.rows();
    assert!(rows[0][0].starts_with("no account *") && rows[1][0].starts_with(ERROR), "{rows:?}");
    assert_eq!([&rows[0][1..4], &rows[1][1..4]], [["dead", "2", "1"], ["dead", "1", "1"]]);
}

async fn assert_agrees(it: &Fixture, filters: &[(&str, &str)]) {
    let options = filters.iter().map(|(name, value)| format!("--{}={value}", name.replace('_', "-")));
    let options: Vec<_> = options.chain([format!("--cause={ERROR}")]).collect();
    let args = ["blocked", "--dead", "--json"].into_iter().chain(options.iter().map(String::as_str));
    let listed = Outbox::on(&it.database).run(&args.collect::<Vec<_>>()).json();
    let expected: Vec<_> = listed["blocked"].as_array().unwrap().iter().map(|gate| gate["id"].to_string()).collect();
    let address = href("/causes", &[&[("outbox", "default"), ("fingerprint", ERROR)], filters].concat());
    assert_eq!(it.client.get(&address).await.is(200).column(1), expected, "{filters:?}");
}

#[tokio::test]
async fn filters_agree_with_the_command() {
    let database = gated(5).await;
    let changes = "UPDATE outbox SET created_at = now() - interval '3 hours' WHERE id <= 2; \
                   UPDATE outbox SET event_type = 'Refunded' WHERE id IN (2, 3); \
                   UPDATE outbox SET aggregate_type = 'invoice' WHERE id IN (3, 4); \
                   UPDATE outbox SET last_error = 'another error' WHERE id = 5; \
                   UPDATE outbox SET status = 'dead', last_error = 'the ledger is closed' WHERE id = 6";
    sql(&database.store().await, changes).await;
    let it = Fixture::on(database, &[]).await;
    let (event, kind, age) = (("event_type", "Refunded"), ("aggregate_type", "invoice"), ("older_than", "2h"));
    for filters in [&[][..], &[event], &[kind], &[age], &[event, age], &[event, kind, age], &[("event_type", "paid")]] {
        assert_agrees(&it, filters).await;
    }
}

#[tokio::test]
async fn a_filter_with_pasted_whitespace_agrees_with_the_command() {
    assert_agrees(&Fixture::new(1).await, &[("event_type", "Paid ")]).await;
}

#[tokio::test]
async fn the_pages_of_a_cause_list_each_gate_once() {
    let it = Fixture::new(120).await;
    let (mut listed, mut next) = (Vec::new(), Some(cause("default")));
    while let Some(address) = next {
        let page = it.client.get(&address).await;
        listed.extend(page.column(1));
        next = page.link("Next page");
    }
    assert_eq!(listed, (1..=120).map(|id| id.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn the_timeline_matches_an_inbox_by_source() {
    let (it, inbox) = Fixture::with_inbox().await;
    seed(&it.store, &[("order-1", "Paid"), ("order-1", "Shipped")]).await;
    publish_heads(&it.store).await;
    publish_heads(&it.store).await;
    receive(&inbox, "shop", "order-1", 1, "{}").await;
    receive(&inbox, "warehouse", "order-1", 2, "{}").await;
    die(&inbox, ERROR).await;
    let cells = it.client.until(AGGREGATE, "Blocked in billing").await.column(3);
    assert!(cells[0].starts_with("Dead") && cells[1] == "No record", "{cells:?}");
}

#[tokio::test]
async fn the_timeline_shows_the_unordered_messages_of_its_key() {
    let it = Fixture::new(0).await;
    let write = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, ordered) \
                 VALUES ('order', 'order-1', 'Viewed', '{}', false), ('order', 'order-10', 'Other', '{}', false), \
                        ('order', 'order-1#99', 'Ordered', '{}', true)";
    sql(&it.store, write).await;
    assert_eq!(it.client.get(AGGREGATE).await.has("Unordered messages").column(0), ["Viewed 1"]);
    assert_eq!(it.client.get("/search?q=order-1").await.location(), AGGREGATE);
}

#[tokio::test]
async fn search_leads_to_an_aggregate_or_a_message() {
    let it = Fixture::new(1).await;
    for (query, expected) in [("order-1", AGGREGATE), (" \"order-1\" ", AGGREGATE), ("1", MESSAGE)] {
        assert_eq!(it.client.get(&href("/search", &[("q", query)])).await.location(), expected, "{query}");
    }
}

#[tokio::test]
async fn search_finds_a_received_message_by_the_id_of_its_producer() {
    let (it, inbox) = Fixture::with_inbox().await;
    receive(&inbox, "shop", "order-1", 7, "{}").await;
    for query in ["shop/7", "7", "row:101"] {
        assert_eq!(it.client.get(&href("/search", &[("q", query)])).await.location(), RECEIVED, "{query}");
    }
    it.client.get("/search?q=warehouse/7").await.is(404);
}

#[tokio::test]
async fn search_lists_an_id_that_has_several_meanings() {
    let it = Fixture::new(0).await;
    seed(&it.store, &[("1", "Paid")]).await;
    assert_eq!(it.client.get("/search?q=1").await.is(200).rows().len(), 2);
}

#[tokio::test]
async fn search_suggests_an_aggregate_in_another_case() {
    let page = Fixture::new(1).await.client.get("/search?q=ORDER-1").await;
    assert_eq!(page.is(404).link("order-1").unwrap(), AGGREGATE);
}

#[tokio::test]
async fn the_overview_shows_a_gap() {
    let (it, inbox) = Fixture::with_inbox().await;
    sql(&inbox, "INSERT INTO outbox_gap VALUES ('kafka:orders', 2, 'expired', 7, 3)").await;
    it.client.until("/", "Gap:").await.has("kafka:orders, partition 2").has("acknowledge kafka:orders");
}

#[tokio::test]
async fn the_overview_shows_what_an_inbox_discards() {
    let (it, inbox) = Fixture::with_inbox().await;
    let discard = "INSERT INTO outbox_subscription VALUES ('Paid'); SELECT outbox_store_discards('{Payed,Payed}')";
    sql(&inbox, discard).await;
    it.client.until("/", "Discarded:").await.has("all event types but").has("Payed (2)").has("acknowledge");
}

#[tokio::test]
async fn the_overview_warns_of_a_shared_inbox() {
    let (it, inbox) = Fixture::with_inbox().await;
    let leases = "INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until, source_queue, webhooks) \
        SELECT 'dispatcher', n, n, '{}', now() + interval '1 hour', n || '.fifo', jsonb_build_object('', 'webhook:' || n) \
        FROM unnest(ARRAY['mail', 'tax']) AS n";
    sql(&inbox, leases).await;
    it.client.until("/", "Shared inbox").await.has("mail.fifo").has("webhook:tax").has("its own inbox");
}
