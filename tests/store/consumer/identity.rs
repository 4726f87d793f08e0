//! Consumer, source, aggregate type and aggregate id each keep marks apart.

use ordered_outbox::without_inbox;

use super::fixture::{Fixture, delivery, order};
use test_support::Postgres;

const FROM_THE_CLOCK: i64 = 1_798_000_000_000_000;

#[tokio::test]
async fn two_consumers_in_one_database_each_apply_everything() {
    let db = Fixture::new().await;
    for id in 1..=60 {
        for consumer in ["billing", "shipping"] {
            assert_eq!(db.receive_as(consumer, &order(id)).await, "new");
        }
    }
}

#[tokio::test]
async fn two_services_can_write_about_one_aggregate() {
    let messages = [("shop", 2), ("shop", 9), ("shop-2", 1), ("shop-2", 2), ("shop-2", 1)];
    let messages = messages.map(|(source, id)| delivery(source, "order", "order-42", id));
    assert_eq!(Fixture::new().await.receive(messages).await, "new new new new duplicate");
}

#[tokio::test]
async fn two_aggregate_types_can_share_an_id() {
    assert_eq!(Fixture::new().await.receive([order(2), delivery("shop-1", "customer", "42", 1)]).await, "new new");
}

#[tokio::test]
async fn a_new_outbox_can_start_at_a_lower_id() {
    let messages = [order(FROM_THE_CLOCK), delivery("moved", "order", "42", 1)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new new");
}

#[tokio::test]
async fn a_staging_message_does_not_hide_production() {
    let messages = [order(1), delivery("staging", "order", "42", FROM_THE_CLOCK), order(2), order(3), order(4)];
    assert_eq!(Fixture::new().await.receive(messages).await, "new new new new new");
}

#[tokio::test]
async fn of_two_replicas_only_one_applies_a_message() {
    let db = Fixture::new().await;
    for id in [1, 2] {
        assert_eq!(db.race(&order(id), db.receive([order(id)])).await, "duplicate");
    }
}

#[tokio::test]
async fn a_missing_argument_is_named() {
    let db = Fixture::new().await;
    let names = ["consumer", "deduplication_id", "aggregate_type", "aggregate_id", "id", "message"];
    for missing in names {
        for value in [None, Some(if missing == "id" { "0" } else { "" })] {
            let call = sqlx::query("SELECT outbox_deduplicate($1, $2, $3, $4, $5::bigint, $6)");
            let call =
                names.iter().fold(call, |call, name| call.bind(if *name == missing { value } else { Some("1") }));
            let error = call.execute(&db.pool).await.unwrap_err().to_string();
            assert!(error.contains(&format!(" {missing} is missing")), "{error}");
        }
    }
}

#[tokio::test]
async fn a_consumer_needs_only_execute_on_two_functions() {
    for (postgres, _) in Postgres::all() {
        let (role, schema) = (format!("outbox_test_{:016x}", rand::random::<u64>()), without_inbox::SCHEMA);
        let script = format!(
            "BEGIN; CREATE SCHEMA m; SET LOCAL search_path = m; {schema}
             CREATE ROLE {role}; GRANT USAGE ON SCHEMA m TO {role};
             GRANT EXECUTE ON FUNCTION outbox_deduplicate, outbox_admitted TO {role};
             SET LOCAL search_path = public; SET LOCAL ROLE {role};
             SELECT m.outbox_deduplicate('c', 's-' || id, 't', 'a', id, 'text') FROM unnest(ARRAY[2, 1]) AS id;
             SELECT m.outbox_admitted('c'); ROLLBACK"
        );
        Fixture::with(postgres, &script).await;
    }
}

#[tokio::test]
async fn only_the_count_is_public() {
    let public = "pg_proc WHERE proname LIKE 'outbox%' AND has_function_privilege('public', oid, 'EXECUTE')";
    let db = Fixture::new().await;
    assert_eq!(db.count(public).await, 1);
    assert_eq!(db.count(&format!("{public} AND proname = 'outbox_late_count'")).await, 1);
}
