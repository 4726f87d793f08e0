//! Where going on would lose, double or reorder a message, the command stops and names the option.

use test_support::eventually;
use test_support::program::Outbox;

use super::fixture::{BY_STATUS, STATUS, Shop, TIMESTAMP, table};

#[tokio::test]
async fn all_questions_come_in_one_run() {
    let shop = Shop::new("payload text, body text, sent_at timestamp DEFAULT now()").await;
    shop.sql("ALTER TABLE events DROP event_type; INSERT INTO events (aggregate_id, body) VALUES ('a', '1')").await;
    shop.asks(&[], &["--event-type", "`payload`, `body`", "`sent_at` is set in new rows too"]);
}

#[tokio::test]
async fn a_key_that_splits_unsent_rows_is_questioned() {
    let shop = Shop::new(&format!("{TIMESTAMP}, message_group_id text DEFAULT 'customer-1'")).await;
    shop.sql("INSERT INTO events (aggregate_id) VALUES ('a'), ('b')").await;
    shop.asks(&[], &["overtake each other: choose one with --aggregate-id"]);
}

#[tokio::test]
async fn a_status_that_contradicts_the_timestamp_stops() {
    let shop = Shop::new(&format!("{STATUS}, processed_at timestamp")).await;
    for rows in ["('SENT', NULL)", "('Failed', now())", "('1', now()), ('2', now())", "('N', now()), ('N', NULL)"] {
        shop.sql(&format!("TRUNCATE events; INSERT INTO events (status, processed_at) VALUES {rows}")).await;
        shop.asks(&["--aggregate-id=id"], &["`status` contradicts"]);
    }
}

#[tokio::test]
async fn two_timestamps_that_disagree_stop() {
    let shop = Shop::new(&format!("{TIMESTAMP}, delivered_at timestamp")).await;
    shop.sql("INSERT INTO events (aggregate_id, delivered_at) VALUES ('a', now())").await;
    shop.asks(&[], &["`delivered_at` contradicts"]);
}

#[tokio::test]
async fn a_processed_row_with_an_error_is_questioned() {
    let shop = Shop::new("payload jsonb, processed_at timestamp, error text").await;
    shop.sql("INSERT INTO events (aggregate_id, processed_at, error) VALUES ('a', now(), 'timeout')").await;
    shop.asks(&[], &["have a value in `error`"]);
}

#[tokio::test]
async fn a_failed_attempt_is_not_taken_for_sent() {
    let shop = Shop::new(&format!("{STATUS}, processed_at timestamp")).await;
    shop.sql("INSERT INTO events (aggregate_id, processed_at) VALUES ('a', now()), ('a', NULL)").await;
    shop.asks(&[], &["--unsent"]);
    shop.adopt(BY_STATUS);
    assert_eq!(shop.keys().await, ["a", "a"]);
}

#[tokio::test]
async fn a_status_column_needs_its_mark() {
    let shop = Shop::new(&format!("{STATUS}, completed_at timestamp")).await;
    shop.asks(&BY_STATUS[..1], &["--mark"]);
    shop.adopt(BY_STATUS);
    shop.write("a").await;
    shop.adopt(&["--drop"]);
    assert_eq!(shop.texts("SELECT status FROM events").await, ["sent"]);
}

#[tokio::test]
async fn a_sent_row_after_an_unsent_one_is_questioned() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.sql("INSERT INTO events (aggregate_id, sent_at) VALUES ('a', NULL), ('a', now())").await;
    shop.asks(&[], &["follow an unsent row"]);
}

#[tokio::test]
async fn two_orders_need_a_choice() {
    let shop = Shop::new(&format!("{TIMESTAMP}, version int")).await;
    shop.sql("INSERT INTO events (aggregate_id, version, payload) VALUES ('a', 2, '2'), ('a', 1, '1')").await;
    shop.asks(&[], &["--order-by"]);
    shop.adopt(&["--order-by=version"]);
    assert_eq!(shop.texts("SELECT payload::text FROM outbox ORDER BY id").await, ["1", "2"]);
}

#[tokio::test]
async fn delays_and_headers_are_mapped() {
    let shop = Shop::new(&format!("{TIMESTAMP}, due timestamptz, headers text, traceparent text, meta json")).await;
    let insert =
        r#"INSERT INTO events (aggregate_id, due, headers, traceparent) VALUES ('a', '2999-01-01', '{"h":"1"}', 't')"#;
    shop.sql(insert).await;
    shop.asks(&[], &["--available-at due"]);
    shop.warns(&["--dry-run", "--ignore=due"], &["--headers headers", "--header traceparent=", "--ignore meta"]);
    let report = shop.adopt(&["--available-at=due", "--headers=headers", "--header=t=traceparent", "--ignore=meta"]);
    assert!(report.contains("unused columns     meta\n"), "{report}");
    shop.sql(insert).await;
    let delayed = shop.texts("SELECT headers::text FROM outbox WHERE available_at = '2999-01-01'").await;
    assert_eq!(delayed, [r#"{"h": "1", "t": "t"}"#; 2]);
}

#[tokio::test]
async fn rows_that_are_not_due_are_not_left_behind() {
    let shop = Shop::new(&format!("{TIMESTAMP}, due timestamptz DEFAULT '2999-01-01'")).await;
    shop.write("a").await;
    shop.asks(&["--unsent=sent_at IS NULL AND due < now()", "--available-at=due"], &["never be copied"]);
}

#[tokio::test]
async fn unordered_rows_do_not_block_each_other() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.write("*").await;
    shop.warns(&["--dry-run"], &["--unordered"]);
    shop.adopt(&["--unordered=aggregate_id = '*'"]);
    let mut open = shop.store.pool().begin().await.unwrap();
    sqlx::query("INSERT INTO events (aggregate_id) VALUES ('*')").execute(&mut *open).await.unwrap();
    shop.sql("SET LOCAL lock_timeout = '1s'; INSERT INTO events (aggregate_id) VALUES ('*'), ('a')").await;
    open.commit().await.unwrap();
    assert_eq!(shop.keys().await, ["*#", "*#", "*#", "a"]);
}

#[tokio::test]
async fn a_typo_fails_on_an_empty_table() {
    Shop::new(TIMESTAMP).await.asks(&["--event-type=(upper(typo))"], &["\"typo\" does not exist"]);
}

#[tokio::test]
async fn an_unqualified_table_gets_a_hint() {
    Shop::new(TIMESTAMP).await.asks(&["--unsent=id > (TABLE progress)"], &["SCHEMA.NAME"]);
}

#[tokio::test]
async fn a_table_named_outbox_is_found() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.sql(&format!("CREATE SCHEMA app; {}", table(TIMESTAMP).replace("events", "app.outbox"))).await;
    let ran = shop.run(&["adopt", "outbox"]);
    assert!(ran.code == 0 && ran.stdout.contains("app.outbox"), "{ran}");
}

#[tokio::test]
async fn forced_row_security_is_an_error() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.adopt(&[]);
    shop.sql(
        "GRANT ALL ON ALL TABLES IN SCHEMA public TO pg_monitor; \
         ALTER TABLE events OWNER TO pg_monitor, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    )
    .await;
    let url = format!("{}?options=-c%20role%3Dpg_monitor", shop.database.url());
    for option in ["--only=true", "--drop"] {
        let ran = Outbox::new().env("DATABASE_URL", &url).run(&["adopt", "events", option]);
        assert!(ran.code == 1 && ran.stderr.contains("NO FORCE ROW LEVEL SECURITY"), "{ran}");
    }
}

#[tokio::test]
async fn row_security_is_harmless_if_nothing_is_copied() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.sql(
        "GRANT ALL ON SCHEMA public TO pg_monitor; GRANT ALL ON ALL TABLES IN SCHEMA public TO pg_monitor; \
         GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO pg_monitor; \
         GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO pg_monitor; ALTER TABLE outbox OWNER TO pg_monitor; \
         ALTER TABLE events OWNER TO pg_monitor, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    )
    .await;
    let url = format!("{}?options=-c%20role%3Dpg_monitor", shop.database.url());
    for option in ["--unsent=false", "--drop"] {
        let ran = Outbox::new().env("DATABASE_URL", &url).run(&["adopt", "events", option]);
        assert_eq!(ran.code, 0, "{ran}");
        shop.write("a").await;
    }
    assert_eq!(shop.keys().await, ["a"]);
}

#[tokio::test]
async fn a_column_may_have_the_name_of_an_alias() {
    let shop = Shop::new(&format!("{TIMESTAMP}, r int, m int, it int, written int, outbox_key int")).await;
    shop.write("a").await;
    shop.adopt(&[]);
    shop.write("b").await;
    shop.write("c d").await;
    assert_eq!(shop.keys().await, ["a", "b", "c d!"]);
}

#[tokio::test]
async fn a_condition_that_reads_the_clock_leaves_no_row_behind() {
    let shop = Shop::new(&format!("{TIMESTAMP}, created_at timestamptz DEFAULT now()")).await;
    let lagging = "--unsent=sent_at IS NULL AND created_at < now() - interval '1 hour'";
    shop.write("a").await;
    shop.asks(&[lagging], &["reads the clock"]);
    let parts = ["--aggregate-type=('a')", "--aggregate-id=aggregate_id", "--event-type=('b')", "--payload=payload"];
    shop.asks(&[&parts[..], &[lagging, "--mark=sent_at = now()"]].concat(), &["reads the clock"]);
    assert!(shop.adopt(&[lagging, "--ignore=created_at"]).contains("warning: --unsent reads the clock"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_written_after_the_review_is_noticed() {
    let shop = std::sync::Arc::new(Shop::new(&format!("{TIMESTAMP}, due timestamptz DEFAULT '2999-01-01'")).await);
    let mut open = shop.store.pool().begin().await.unwrap();
    sqlx::query("INSERT INTO events (aggregate_id) VALUES ('a')").execute(&mut *open).await.unwrap();
    let operator = std::sync::Arc::clone(&shop);
    let adopt = move || operator.run(&["adopt", "events", "--unsent=sent_at IS NULL AND due < now()"]);
    let adopting = tokio::task::spawn_blocking(adopt);
    let waiting = "SELECT l.mode FROM pg_locks AS l JOIN pg_database AS d ON d.oid = l.database \
                   WHERE d.datname = current_database() AND l.relation = 'events'::regclass AND NOT l.granted";
    eventually("it waits for the lock", || async { !shop.texts(waiting).await.is_empty() }).await;
    open.commit().await.unwrap();
    let ran = adopting.await.unwrap();
    assert!(ran.code == 1 && ran.stderr.contains("not due yet (1)"), "{ran}");
}

#[tokio::test]
async fn a_clock_that_cannot_be_tested_stops() {
    let shop = Shop::new(&format!("{TIMESTAMP}, due timestamptz")).await;
    shop.asks(&["--unsent=sent_at IS NULL AND due - now() < '0'"], &["reads the clock"]);
}

#[tokio::test]
async fn a_filter_that_matches_only_later_stops() {
    let shop = Shop::new(&format!("{TIMESTAMP}, due timestamptz DEFAULT now()")).await;
    shop.write("a").await;
    shop.asks(&["--only=due <= now()"], &["--only reads the clock"]);
}

#[tokio::test]
async fn a_rollback_warns_of_rows_that_are_not_due() {
    let shop = Shop::new(&format!("{TIMESTAMP}, due timestamptz DEFAULT '2999-01-01'")).await;
    shop.adopt(&["--unsent=sent_at IS NULL AND due < now()", "--available-at=due", "--ignore=due"]);
    shop.write("a").await;
    assert!(shop.adopt(&["--drop"]).contains("mark the other forwarded rows"));
    shop.asks(&["--available-at=due"], &["--missed"]);
}

async fn with_citext() -> Shop {
    let shop = Shop::new(STATUS).await;
    shop.sql("CREATE SCHEMA ext; CREATE EXTENSION citext SCHEMA ext; ALTER TABLE events ALTER status TYPE ext.citext")
        .await;
    shop
}

const IN_CAPITALS: &str = "INSERT INTO events (aggregate_id, status) VALUES ('a', 'READY')";

#[tokio::test]
async fn citext_is_not_silently_compared_as_text() {
    let shop = with_citext().await;
    shop.sql(IN_CAPITALS).await;
    shop.asks(BY_STATUS, &["lower(status)"]);
    shop.adopt(&["--unsent=lower(status) = 'ready'", BY_STATUS[1]]);
    shop.sql(IN_CAPITALS).await;
    assert_eq!(shop.keys().await, ["a", "a"]);
}

#[tokio::test]
async fn citext_is_a_question_even_if_all_rows_have_one_case() {
    let shop = with_citext().await;
    shop.write("b").await;
    shop.asks(BY_STATUS, &["every new row would be forwarded"]);
}
