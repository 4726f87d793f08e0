//! Content never fails the producer's transaction.

use test_support::Postgres;

use super::fixture::{Shop, TIMESTAMP, table};

const TEXT: &str = "payload text DEFAULT '{}', headers jsonb, sent_at timestamptz";
const KEPT: &str = "SELECT original_payload FROM outbox_replaced ORDER BY message_id";

#[tokio::test]
async fn invalid_rows_become_gates() {
    for (postgres, _) in Postgres::all() {
        let shop = Shop::on(postgres, &table(TEXT)).await;
        shop.adopt(&["--payload-as=json"]);
        let long = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 300) AS n)";
        for key in ["NULL", "''", "'two words'", "'zürich'", long] {
            shop.sql(&format!("INSERT INTO events (aggregate_id) VALUES ({key})")).await;
        }
        for (column, value) in [
            ("payload", r#"'"\u0000"'"#),
            ("payload", r#"'"\ud800"'"#),
            ("payload", "'<a/>'"),
            ("payload", "''"),
            ("payload", "to_json(repeat('x', 5000000))"),
            ("event_type", "NULL"),
            ("headers", r#"'{"a": ""}'"#),
            ("headers", r#"'{"outbox-id": "1"}'"#),
            ("headers", "(SELECT jsonb_object_agg(n, n) FROM generate_series(1, 7) AS n)"),
            ("headers", "'[]'"),
        ] {
            shop.sql(&format!("INSERT INTO events (aggregate_id, {column}) VALUES ('a', {value})")).await;
        }
        assert_eq!(shop.texts("SELECT status FROM outbox").await, ["dead"; 15]);
    }
}

#[tokio::test]
async fn null_headers_are_no_headers() {
    let shop = Shop::new(TEXT).await;
    shop.adopt(&["--payload-as=json"]);
    shop.sql("INSERT INTO events (aggregate_id, headers) VALUES ('a', 'null')").await;
    assert_eq!(shop.keys().await, ["a"]);
}

#[tokio::test]
async fn a_gate_keeps_its_place_among_copied_and_new_rows() {
    let shop = Shop::new(TEXT).await;
    let rows = "INSERT INTO events (aggregate_id, payload) VALUES ('c', '1'), ('b', '<a/>'), ('a', '3')";
    shop.sql(rows).await;
    shop.asks(&[], &["--accept-gates"]);
    shop.adopt(&["--accept-gates"]);
    shop.sql(rows).await;
    assert_eq!(shop.keys().await, ["c", "b!", "a", "c", "b!", "a"]);
    assert_eq!(shop.texts(KEPT).await, ["<a/>"; 2]);
}

#[tokio::test]
async fn invalid_utf8_is_kept_under_its_key() {
    for (postgres, _) in Postgres::all() {
        let shop = Shop::on(postgres, &table("payload bytea, sent_at timestamptz")).await;
        shop.adopt(&["--payload-as=raw"]);
        shop.sql(r"INSERT INTO events (aggregate_id, payload) VALUES ('a', '\xff01')").await;
        assert_eq!(shop.keys().await, ["a!"]);
        assert!(shop.texts(KEPT).await[0].contains("xff01"));
    }
}

#[tokio::test]
async fn a_failed_cast_does_not_quote_the_row() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.write("secret").await;
    let report = shop.adopt(&["--aggregate-id=(aggregate_id::int)", "--accept-gates"]);
    shop.write("secret").await;
    assert_eq!(shop.keys().await, ["no-key#!"; 2]);
    assert!(!(report + &shop.texts("SELECT last_error FROM outbox").await.concat()).contains("secret"));
}

#[tokio::test]
async fn accept_refusals_fails_the_insert() {
    let shop = Shop::new(TEXT).await;
    shop.adopt(&["--accept-refusals"]);
    let insert = sqlx::query("INSERT INTO events (aggregate_id) VALUES ('a b')").execute(shop.store.pool()).await;
    assert!(insert.unwrap_err().to_string().contains("aggregate_id contains ' '"));
}

#[tokio::test]
async fn a_raw_body_is_unchanged() {
    let shop = Shop::new(TEXT).await;
    let body = r#"{"$type":"Issued", "n":1,"n":2.5E2}"#;
    let insert = format!("INSERT INTO events (aggregate_id, payload) VALUES ('a', '{body}')");
    shop.sql(&insert).await;
    shop.asks(&[], &["numbers", "duplicate keys", "$type"]);
    shop.adopt(&["--payload-as=raw"]);
    shop.sql(&insert).await;
    let stored = "SELECT payload #>> '{}' FROM outbox WHERE headers ->> 'outbox:body' = 'text'";
    assert_eq!(shop.texts(stored).await, [body; 2]);
}

#[tokio::test]
async fn the_trigger_writes_in_no_subtransaction() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&[]);
    shop.sql("INSERT INTO events (aggregate_id) VALUES ('a'); INSERT INTO events DEFAULT VALUES").await;
    assert_eq!(shop.texts("SELECT xmin::text FROM outbox UNION SELECT xmin::text FROM events").await.len(), 1);
}
