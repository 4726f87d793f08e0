//! Output, exit codes, wrong settings and privileges.

use test_support::program::{Outbox, TempFile};

use crate::fixture::{Pair, assert_exit, lines, sql};

#[tokio::test]
async fn the_text_ends_with_the_next_steps() {
    let pair = Pair::inbox().await;
    pair.send("a\u{1b}", 1..=8).await;
    pair.receive("shop", "a\u{1b}", [8]).await;
    insta::assert_snapshot!(pair.reconcile("").to_string().replace(pair.database.name(), "test"));
}

#[tokio::test]
async fn a_line_has_at_most_a_thousand_ids() {
    let pair = Pair::marks().await;
    pair.send("a", 1..=2_001).await;
    let report = lines(&pair.reconcile("--json"));
    let sizes: Vec<_> = report.iter().filter_map(|line| line["ids"].as_array()).map(Vec::len).collect();
    assert_eq!(sizes, [1_000, 1_000, 1]);
}

#[tokio::test]
async fn comparing_nothing_is_no_success() {
    let pair = Pair::marks().await;
    assert_exit(&pair.reconcile(""), 3, "nothing was compared");
    pair.send("a", [1]).await;
    assert_exit(&pair.reconcile("--older-than 1d"), 3, "1 possibly still in flight");
    assert_exit(&pair.reconcile("--event-type Payd"), 3, "no message has the event type \"Payd\"");
}

#[tokio::test]
async fn a_mistyped_aggregate_beside_a_right_one_is_named() {
    let pair = Pair::inbox().await;
    pair.send("order-1", [1]).await;
    pair.receive("shop", "order-1", [1]).await;

    let ran = pair.reconcile("--aggregate order-1 --aggregate ordr-2");

    assert!(ran.stdout.contains("no message has the aggregate \"ordr-2\""), "{ran}");
}

#[tokio::test]
async fn a_wrong_source_gives_no_report_to_resend() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.receive("store", "a", [1]).await;
    let ran = pair.reconcile("--json");
    assert_exit(&ran, 3, "pass that name as --source");
    assert!(!ran.stdout.contains("summary"), "{ran}");
    pair.expect("--source store", &[]);
}

#[tokio::test]
async fn a_wrong_schema_is_named() {
    let pair = Pair::inbox().await;
    assert_exit(&pair.run("reconcile"), 3, "other schemas to try: ledger");
    assert_exit(&pair.run("reconcile --schema ledger"), 3, "schema ledger is an inbox");
    assert_exit(&pair.reconcile("--schema none"), 3, "cannot find the producer's outbox");
}

#[tokio::test]
async fn invalid_options_are_usage_errors() {
    let pair = Pair::marks().await;
    assert_exit(&pair.reconcile("--since 2027-01-31"), 2, "a time with its offset");
    assert_exit(&pair.reconcile("--since 5m"), 2, "longer than --older-than");
    assert_exit(&pair.reconcile("--listen off"), 2, "--every");
}

#[tokio::test]
async fn errors_about_the_consumer_name_its_side() {
    let pair = Pair::marks().await;
    let with = |url: &str| Outbox::on(&pair.database).env("CONSUMER_DATABASE_URL", url).run(&["reconcile"]);
    assert_exit(&with(""), 2, "CONSUMER_DATABASE_URL is not set");
    assert_exit(&with("ledger"), 2, "CONSUMER_DATABASE_URL is not a PostgreSQL URL");
    assert_exit(&with(&format!("{}_gone", pair.database.url())), 3, "the consumer's database: cannot connect");
}

#[tokio::test]
async fn the_consumer_url_can_come_from_a_file() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    let file = TempFile::new(format!("\u{feff}CONSUMER_DATABASE_URL={}?schema=ledger\r\n", pair.database.url()));
    assert_exit(&pair.run(&format!("reconcile --consumer-database-url-file {}", file.path())), 1, "1 missing");
}

#[tokio::test]
async fn the_documented_privileges_suffice() {
    let pair = Pair::inbox().await;
    pair.send("a", [1]).await;
    pair.receive("shop", "a", [2]).await;
    pair.run("migrate --consumer");
    let prefix = format!("r{:x}", rand::random::<u64>());
    let roles = pair.run(&format!("migrate --inbox --schema ledger --json --roles {prefix}")).json()["roles"].take();
    pair.run(&format!("migrate --roles {prefix}"));
    let manual = include_str!("../../docs/operations/repairing.md");
    let grants = manual.split("```").find_map(|block| block.strip_prefix("sql")).unwrap();
    sql(&pair.producer, &grants.replace("reconciler", &format!("{prefix}_reader"))).await;

    let url = format!("{}?options=-crole%3D{prefix}_reader", pair.database.url());
    let [inbox, marks] = ["ledger", "public"].map(|schema| {
        let outbox = Outbox::new().env("DATABASE_URL", &url).env("CONSUMER_DATABASE_URL", &url);
        outbox.run(&["reconcile", "--consumer-schema", schema])
    });
    let roles = serde_json::from_value::<Vec<String>>(roles).unwrap().join(",");
    sql(&pair.producer, &format!("DROP OWNED BY {roles}; DROP ROLE {roles}")).await;
    assert_exit(&inbox, 1, "1 missing, 1 unknown");
    assert_exit(&marks, 1, "1 missing");
}

#[tokio::test]
async fn the_records_of_the_outbox_need_no_privilege() {
    let pair = Pair::marks().await;
    pair.send("a", [1, 2]).await;
    let prefix = format!("r{:x}", rand::random::<u64>());
    let roles = pair.run(&format!("migrate --json --roles {prefix}")).json()["roles"].take();
    let handled = format!(
        "UPDATE outbox SET queue = 'webhook:shop:80:1' WHERE id = 1;
         INSERT INTO outbox_applied (message_id, revision, aggregate_id) VALUES (1, 0, 'a');
         REVOKE SELECT ON outbox_applied FROM {prefix}_reader"
    );
    sql(&pair.producer, &handled).await;

    let url = format!("{}?options=-crole%3D{prefix}_reader", pair.database.url());
    let outbox = Outbox::new().env("DATABASE_URL", &url).env("CONSUMER_DATABASE_URL", pair.database.url());
    let ran = outbox.run(&["reconcile", "--consumer-schema", "ledger"]);
    let roles = serde_json::from_value::<Vec<String>>(roles).unwrap().join(",");
    sql(&pair.producer, &format!("DROP OWNED BY {roles}; DROP ROLE {roles}")).await;
    assert_exit(&ran, 1, "1 message compared: 1 missing");
}

#[tokio::test]
async fn the_time_that_was_read_is_printed() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    assert_exit(&pair.reconcile("--since 2020-01-01T01:00+01"), 1, ", since 2020-01-01T00:00:00Z");
}

#[tokio::test]
async fn an_aggregate_as_typed_takes_precedence() {
    let pair = Pair::marks().await;
    pair.send("a", [1]).await;
    pair.send("b", [2]).await;
    pair.send("'b'", [3]).await;
    pair.expect("--aggregate 'a' --aggregate 'b'", &["missing 'b' [3]", "missing a [1]"]);
}
