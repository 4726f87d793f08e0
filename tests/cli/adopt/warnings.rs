//! A doubt that cannot lose, double or reorder a message is a warning that names its option.

use test_support::Postgres;

use super::fixture::{BY_STATUS, STATUS, Shop, TIMESTAMP};

const BODIES: &str = "SELECT payload::text FROM outbox ORDER BY id";

#[tokio::test]
async fn the_debezium_recipe_needs_no_more_options() {
    let table = "CREATE TABLE events (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), obsolete int, aggregateid text, \
                 aggregatetype text DEFAULT 'invoice', type text DEFAULT 'Issued', payload varchar(400), \
                 tracingspancontext text)";
    let shop = Shop::on(Postgres::Latest, table).await;
    shop.warns(&["--unsent=false", "--header=id=id"], &["--payload-as", "--header tracingspancontext="]);
    shop.sql("INSERT INTO events (aggregateid, payload) VALUES ('a', '[1]')").await;
    assert_eq!(shop.texts(BODIES).await, ["[1]"]);
}

#[tokio::test]
async fn the_recipe_for_a_deleting_relay_works() {
    let shop = Shop::new("payload text").await;
    shop.warns(&["--unsent=true", "--mark=delete"], &["--payload-as"]);
    shop.sql("INSERT INTO events (aggregate_id, payload) VALUES ('a', '1'), ('b', '<not-json/>')").await;
    assert_eq!(shop.keys().await, ["a", "b!"]);
}

#[tokio::test]
async fn the_pg_boss_recipe_drops_its_delay_only_on_purpose() {
    let table = "CREATE TYPE phase AS ENUM ('created', 'retry', 'active', 'completed'); \
                 CREATE TABLE events (obsolete int, name text DEFAULT 'invoices', singleton_key text, \
                 data jsonb DEFAULT '{}', state phase DEFAULT 'created', retry_delay int DEFAULT 0, \
                 start_after timestamptz DEFAULT '2999-01-01', created_on timestamptz DEFAULT now(), \
                 completed_on timestamptz)";
    let shop = Shop::on(Postgres::Latest, table).await;
    shop.sql("INSERT INTO events (singleton_key) VALUES ('a')").await;
    let parts = ["--aggregate-type=('a')", "--aggregate-id=singleton_key", "--event-type=name", "--payload=data"];
    let state = ["--only=name = 'invoices'", "--unsent=state < 'active'", "--mark=state = 'completed'"];
    shop.asks(&[&parts[..], &state].concat(), &["in the future: 1): add --available-at start_after"]);
    shop.adopt(&[&parts[..], &state, &["--ignore=start_after"]].concat());
    assert_eq!(shop.texts("SELECT aggregate_id FROM outbox WHERE available_at <= now()").await, ["a"]);
}

#[tokio::test]
async fn an_unused_column_names_its_option() {
    let shop = Shop::new(&format!("{TIMESTAMP}, causation_id text, meta json, run_at timestamptz")).await;
    shop.sql("INSERT INTO events (aggregate_id, causation_id) VALUES ('a', 'c')").await;
    shop.warns(&[], &["--header causation_id=causation_id", "--headers meta", "--available-at run_at"]);
    assert_eq!(shop.texts("SELECT headers::text FROM outbox").await, ["{}"]);
}

#[tokio::test]
async fn the_likeliest_of_several_columns_is_used() {
    let shop = Shop::new(&format!("{TIMESTAMP}, entity_name text, partition_key text, kind text, message text")).await;
    shop.sql("INSERT INTO events (aggregate_id, partition_key, message) VALUES ('a', '1', 'x'), ('b', '2', 'y')").await;
    shop.warns(&[], &["with --aggregate-type", "with --aggregate-id", "with --event-type", "with --payload"]);
    assert_eq!(shop.keys().await, ["a", "b"]);
}

#[tokio::test]
async fn warnings_are_in_every_form_of_output() {
    let shop = Shop::new("payload bytea, sent_at timestamp").await;
    for option in ["--print", "--dry-run"] {
        assert!(shop.adopt(&[option]).contains("warning: the payload is bytea"));
        assert!(shop.adopt(&[option, "--json"]).contains("the payload is bytea"));
    }
    assert!(shop.adopt(&["--json"]).contains("the payload is bytea"));
}

#[tokio::test]
async fn a_delay_without_a_time_zone_is_accepted() {
    Shop::new(&format!("{TIMESTAMP}, due timestamp")).await.warns(&["--available-at=due"], &["AT TIME ZONE"]);
}

#[tokio::test]
async fn a_binary_expression_is_not_sent_as_hex() {
    let shop = Shop::new("payload bytea DEFAULT 'A', sent_at timestamp").await;
    shop.write("a").await;
    shop.asks(&["--payload=(payload)", "--payload-as=text"], &["convert_from()"]);

    shop.adopt(&["--payload=(convert_from(payload, 'UTF8'))", "--payload-as=text"]);
    assert_eq!(shop.texts(BODIES).await, [r#""A""#]);
}

#[tokio::test]
async fn invalid_rows_that_were_sent_stop_nothing() {
    let shop = Shop::new(TIMESTAMP).await;
    shop.sql("INSERT INTO events (aggregate_id, sent_at) VALUES ('a b', now()), ('c', NULL)").await;
    shop.warns(&[], &["--accept-gates"]);
    assert_eq!(shop.keys().await, ["c"]);
}

#[tokio::test]
async fn a_status_that_agrees_with_the_timestamp_passes() {
    for (sent, unsent) in [("'SENT'", "'PENDING'"), ("'1'", "'0'")] {
        let shop = Shop::new(&format!("{TIMESTAMP}, status text")).await;
        let insert = "INSERT INTO events (aggregate_id, status, sent_at) VALUES";
        shop.sql(&format!("{insert} ('a', {sent}, now()), ('b', {unsent}, NULL)")).await;
        shop.warns(&["--unsent=sent_at IS NULL"], &["whether a row is sent (`status`, `sent_at`)"]);
        assert_eq!(shop.keys().await, ["b"]);
    }
}

#[tokio::test]
async fn a_guessed_condition_that_could_forward_a_draft_is_a_question() {
    let shop = Shop::new(&format!("{STATUS}, published_at timestamptz")).await;
    shop.asks(&[], &["every new row would be forwarded, even a draft"]);
}

#[tokio::test]
async fn a_settled_condition_filters_new_rows() {
    let shop = Shop::new(&format!("{STATUS}, published_at timestamptz")).await;
    shop.adopt(BY_STATUS);
    shop.sql("INSERT INTO events (aggregate_id, status) VALUES ('a', 'draft'), ('b', 'ready')").await;
    assert_eq!(shop.keys().await, ["b"]);
}

#[tokio::test]
async fn an_error_before_a_successful_attempt_passes() {
    let shop = Shop::new(&format!("{TIMESTAMP}, last_error text")).await;
    shop.sql("INSERT INTO events (aggregate_id, sent_at, last_error) VALUES ('a', now(), 'timeout')").await;
    shop.warns(&[], &["have a value in `last_error`"]);
}

#[tokio::test]
async fn a_clock_passes_if_every_row_is_due() {
    let shop = Shop::new(&format!("{STATUS}, due timestamptz DEFAULT now()")).await;
    shop.sql("INSERT INTO events (aggregate_id, status, due) VALUES ('a', 'sent', '2999-01-01')").await;
    shop.write("b").await;
    let options = ["--unsent=status = 'ready' AND due <= now()", BY_STATUS[1], "--only=true"];
    shop.asks(&options[..2], &["--only true"]);
    shop.warns(&options, &["reads the clock"]);
    shop.sql("INSERT INTO events (aggregate_id, due) VALUES ('c', '2999-01-01')").await;
    assert_eq!(shop.keys().await, ["b", "c"]);
}

#[tokio::test]
async fn a_filter_that_only_expires_passes() {
    let shop = Shop::new(&format!("{TIMESTAMP}, created_at timestamptz DEFAULT now()")).await;
    shop.write("a").await;
    shop.warns(&["--only=created_at > now() - interval '7 days'"], &["--only reads the clock"]);
    assert_eq!(shop.keys().await, ["a"]);
}
