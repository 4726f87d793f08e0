//! Several columns can give the order of existing rows.

use ordered_outbox::internals::adopt::Adoption;
use test_support::Postgres;

use super::fixture::{Shop, TIMESTAMP};

const BODIES: &str = "SELECT payload::text FROM outbox ORDER BY id";

/// Its ids come from the application. The clocks go back between the rows 1 and 2.
async fn in_autumn(postgres: Postgres, id: &str, [first, second]: [&str; 2]) -> Shop {
    let table = format!(
        "CREATE TABLE events (id {id}, obsolete int, aggregate_type text DEFAULT 'invoice', aggregate_id text, \
         event_type text DEFAULT 'Issued', created_at timestamp, {TIMESTAMP})"
    );
    let shop = Shop::on(postgres, &table).await;
    shop.sql(&format!(
        "INSERT INTO events (id, aggregate_id, payload, created_at) \
         VALUES ('{first}', 'a', '1', '2025-11-02 01:50'), ('{second}', 'a', '2', '2025-11-02 01:10')"
    ))
    .await;
    shop
}

async fn numbered() -> Shop {
    in_autumn(Postgres::Latest, "bigint PRIMARY KEY", ["7", "8"]).await
}

#[tokio::test]
async fn an_id_that_contradicts_the_time_stops() {
    for (postgres, _) in Postgres::all() {
        for (id, values) in [
            ("bigint PRIMARY KEY", ["7", "8"]),
            ("numeric", ["9", "10"]),
            ("uuid PRIMARY KEY", ["019a431d-0000-7fff-8000-000000000000", "019a432f-0000-7000-8000-000000000000"]),
            ("text PRIMARY KEY", ["01K91HV000ZZZZZZZZZZZZZZZZ", "01K91JZ0000000000000000000"]),
        ] {
            let shop = in_autumn(postgres, id, values).await;
            shop.asks(&[], &["such as a): choose with --order-by created_at or --order-by id"]);
            shop.adopt(&["--order-by=id"]);
            assert_eq!(shop.texts(BODIES).await, ["1", "2"], "{id}");
        }
    }
}

#[tokio::test]
async fn only_a_sort_column_settles_a_disagreement() {
    let shop = numbered().await;
    for option in ["--stored-order", "--print"] {
        shop.asks(&[option], &["--order-by id"]);
    }
    shop.warns(&["--order-by=created_at"], &["`id` gives another order"]);
    assert_eq!(shop.texts(BODIES).await, ["2", "1"]);
}

#[tokio::test]
async fn a_disagreement_deep_in_the_backlog_is_found() {
    let shop = numbered().await;
    shop.sql(
        "INSERT INTO events (id, aggregate_id, created_at) \
         SELECT 10 + n, n, CASE n % 2 WHEN 0 THEN timestamp '2025-01-01' ELSE '2025-12-01' END \
         FROM generate_series(1, 2100) AS n",
    )
    .await;
    shop.asks(&[], &["--order-by id"]);
}

#[tokio::test]
async fn the_library_stops_at_a_disagreement_too() {
    let shop = numbered().await;
    let adoption = Adoption::propose(shop.store.pool(), "public", &super::events()).await.unwrap();
    for step in [1, 10] {
        let error = adoption.adopt(shop.store.pool(), step, |_| ()).await.unwrap_err();
        assert!(error.to_string().contains("--order-by id"), "{error}");
    }
    assert!(shop.keys().await.is_empty());
}

#[tokio::test]
async fn different_aggregates_may_disagree() {
    let shop = numbered().await;
    shop.sql("UPDATE events SET aggregate_id = id").await;
    assert!(!shop.adopt(&[]).contains("--order-by"));
}

#[tokio::test]
async fn a_disagreement_with_a_sent_row_only_warns() {
    let shop = numbered().await;
    shop.sql("UPDATE events SET sent_at = now() WHERE id = 8").await;
    shop.warns(&[], &["`id` gives another order"]);
}

#[tokio::test]
async fn a_local_time_without_a_rival_warns() {
    let random = ["f0000000-0000-4000-8000-000000000000", "f1000000-0000-4000-8000-000000000000"];
    in_autumn(Postgres::Latest, "uuid PRIMARY KEY", random).await.warns(&[], &["has no time zone"]);
}

#[tokio::test]
async fn a_missing_time_matters_only_within_an_aggregate() {
    let shop = numbered().await;
    shop.sql("UPDATE events SET created_at = NULL WHERE id = 8").await;
    shop.asks(&[], &["without `created_at` are sent last"]);
    shop.sql("UPDATE events SET aggregate_id = id").await;
    shop.adopt(&[]);
}
