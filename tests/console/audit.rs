//! The audit log's page and CSV.

use crate::fixture::{Fixture, sql};

/// Entry `n` is about message `n` of `order-0` or `order-1`.
async fn with_entries(count: u32) -> Fixture {
    let it = Fixture::new(0).await;
    let insert = format!(
        "INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after) \
         SELECT 'bob', 'skip', 'message', n, 'order-' || n % 2, '=1+1,\"' || n, '{{}}', '{{}}' \
         FROM generate_series(1, {count}) AS n"
    );
    sql(&it.store, &insert).await;
    it
}

async fn exported(it: &Fixture, address: &str) -> Vec<u32> {
    let csv = it.client.get(address).await;
    let ids = csv.is(200).body.lines().skip(1).map(|line| line.split(',').next().unwrap().trim_matches(['"', '\'']));
    ids.map(|id| id.parse().unwrap()).collect()
}

#[tokio::test]
async fn the_csv_has_every_entry_once() {
    let it = with_entries(2_001).await;
    assert_eq!(exported(&it, "/audit.csv").await, (1..=2_001).rev().collect::<Vec<_>>());
}

#[tokio::test]
async fn the_csv_keeps_the_filters_of_its_page() {
    let it = with_entries(2_100).await;
    let link = async |page| it.client.get(page).await.link("Download CSV").unwrap();
    let even: Vec<_> = (1..=1_050).rev().map(|n| n * 2).collect();
    assert_eq!(exported(&it, &link("/audit?aggregate=order-0").await).await, even);
    assert_eq!(exported(&it, &link("/audit?message=7").await).await, [7]);
}

#[tokio::test]
async fn a_spreadsheet_takes_each_cell_as_text() {
    let csv = with_entries(1).await.client.get("/audit.csv").await;
    assert_eq!(csv.header("content-type"), Some("text/csv; charset=utf-8"));
    assert!(csv.body.contains(r#","'1","'order-1","'=1+1,""1","#), "{}", csv.body);
}

#[tokio::test]
async fn the_pages_list_each_entry_once() {
    let it = with_entries(101).await;
    let (mut listed, mut next) = (Vec::new(), Some("/audit".to_owned()));
    while let Some(address) = next {
        let page = it.client.get(&address).await;
        listed.extend(page.column(4));
        next = page.link("Older entries");
    }
    assert_eq!(listed, (1..=101).rev().map(|n| format!("=1+1,\"{n}")).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_pasted_aggregate_id_finds_its_entries() {
    let it = with_entries(2).await;
    assert_eq!(exported(&it, "/audit.csv?aggregate=order-0+").await, [2]);
    it.client.get("/audit?aggregate=%22order-0%22").await.is(200).lacks("No entries");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_is_found_by_an_aggregate_that_its_entry_has_no_room_for() {
    let it = Fixture::new(0).await;
    let sent = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at)
                SELECT 'order', 'order-' || n, 'Paid', '{}', 'done', now() FROM generate_series(1000, 2000) AS n";
    sql(&it.store, sent).await;
    let form = it.form("/messages?since=1h", "/resend").await.with("purpose", "again");
    let (_, confirmation) = it.client.plan(&form).await;
    it.client.post(&confirmation.with("count", "1001")).await.is(303);

    let page = it.client.until("/audit?aggregate=order-2000", "resend 1").await;

    assert_eq!(page.rows().len(), 1);
    it.client.get("/audit.csv").await.has("order-1999").lacks("order-2000");
}

/// Neither of these repairs is a resend with items.
#[tokio::test]
async fn the_repair_of_a_direct_route_and_an_exclusion_are_found_by_their_aggregates() {
    let it = Fixture::new(0).await;
    let backfill = include_str!("../../src/repair/restore/sql/audit_backfill.sql");
    let exclusions = include_str!("../../src/repair/restore/sql/audit_exclusions.sql");
    let entries = format!(
        "PREPARE backfill AS {backfill}; PREPARE exclusions AS {exclusions};
         EXECUTE backfill('inbox:billing', 2, 'ann', 'stored', NULL, '{{order-1, order-2}}');
         EXECUTE exclusions('inbox:billing', 2, 'ann', 'excluded', '{{order-2, order-2}}')"
    );
    sql(&it.store, &entries).await;

    assert_eq!(it.client.get("/audit?aggregate=order-1").await.column(4), ["stored"]);
    assert_eq!(it.client.get("/audit?aggregate=order-2").await.column(4), ["excluded", "stored"]);
}
