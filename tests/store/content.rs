//! Invalid messages that become gates, text bodies, and limits.

use ordered_outbox::enqueue::EnqueueError;
use ordered_outbox::operator::Action;
use ordered_outbox::{NewMessage, Status, Store, enqueue, internals};
use sqlx::{AssertSqlSafe, PgExecutor};
use test_support::{Database, Postgres, execute, expire_leases, ids, message, migrate_to, request, seed};

/// Calls `outbox_enqueue_or_gate` for a valid message, with one argument overridden by SQL.
async fn write(executor: impl PgExecutor<'_>, name: &str, value: &str) -> sqlx::Result<i64> {
    let arguments = [
        ("aggregate_type", "'order'"),
        ("aggregate_id", "'a'"),
        ("event_type", "'e'"),
        ("payload", "'{}'"),
        ("headers", "'{}'"),
        ("available_at", "now()"),
        ("ordered", "true"),
        ("is_text", "false"),
        ("problem", "NULL"),
    ];
    let arguments = arguments.map(|(argument, default)| if argument == name { value } else { default }).join(", ");
    sqlx::query_scalar(AssertSqlSafe(format!("SELECT outbox_enqueue_or_gate({arguments})"))).fetch_one(executor).await
}

async fn write_text(store: &Store, body: &str) {
    let mut tx = store.pool().begin().await.unwrap();
    enqueue(&mut tx, &NewMessage::from_text("order", "a", "e", body).header("h", "v")).await.unwrap();
    tx.commit().await.unwrap();
}

fn code(error: &sqlx::Error) -> String {
    error.as_database_error().unwrap().code().unwrap().into_owned()
}

const INVALID: &[(&str, &str, &str)] = &[
    ("aggregate_id", "NULL", "--set-aggregate-id"),
    ("aggregate_id", "''", "--set-aggregate-id"),
    ("aggregate_id", "'North Depot'", "--set-aggregate-id"),
    ("aggregate_id", "'köln'", "--set-aggregate-id"),
    ("aggregate_id", "repeat('k', 200)", "--set-aggregate-id"),
    ("aggregate_id", "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 999) i)", "--set-aggregate-id"),
    ("aggregate_type", "NULL", "--set-aggregate-type"),
    ("event_type", "NULL", "--set-event-type"),
    ("event_type", "chr(1)", "--set-event-type"),
    ("payload", r#"'"secret\u0000"'"#, "--text"),
    ("payload", r#"'"secret\ud83d"'"#, "--text"),
    ("payload", "'<secret/>'", "--text"),
    ("payload", "'1e999999'", "--text"),
    ("payload", "repeat('[', 200000) || repeat(']', 200000)", "nested too deeply"),
    ("payload", "''", "--payload-file"),
    ("payload", "NULL", "--payload-file"),
    ("payload", "to_json(repeat('secret', 800000))::text", "--payload-file"),
    ("headers", r#"'{"tracestate":""}'"#, "--remove-header"),
    ("headers", r#"'{"event-type":"secret"}'"#, "--remove-header"),
    ("headers", r#"'{"outbox:body":"text"}'"#, "--remove-header"),
    ("headers", "(SELECT jsonb_object_agg(i, i)::text FROM generate_series(1, 7) i)", "--remove-header"),
    ("headers", "'secret'", "--headers-file"),
    ("headers", "'[1]'", "--headers-file"),
    ("available_at", "'infinity'", "outbox retry"),
    ("available_at", "'-infinity'", "outbox retry"),
    ("problem", "'the mapping failed'", "the mapping failed"),
];

#[tokio::test]
async fn invalid_content_becomes_a_gate_that_keeps_the_original() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        for (name, value, remedy) in INVALID {
            let id = write(store.pool(), name, value).await.unwrap();
            let row = store.show(id).await.unwrap().unwrap();
            let error = row.last_error.unwrap_or_default();
            assert_eq!(row.status, Status::Dead, "{value}");
            assert!(error.contains(remedy) && !error.contains("secret"), "{value}: {error}");
            let written = sqlx::query_scalar(AssertSqlSafe(format!("SELECT ({value})::text")));
            let written: Option<String> = written.fetch_one(store.pool()).await.unwrap();
            let original = serde_json::json!(store.original(id).await.unwrap().unwrap());
            assert!(*name == "problem" || original[name].as_str() == written.as_deref(), "{value}");
        }
    }
}

#[tokio::test]
async fn null_options_mean_their_defaults() {
    let database = Database::new().await;
    let store = database.store().await;
    let nulls = ["headers", "available_at", "ordered", "is_text"].map(|name| (name, "NULL"));
    for (name, value) in nulls.into_iter().chain([("headers", "'null'")]) {
        write(store.pool(), name, value).await.unwrap();
    }
    let plain = "SELECT FROM outbox WHERE (status, aggregate_id, payload, headers) = ('pending', 'a', '{}', '{}')";
    assert_eq!(execute(&store, plain).await, 5);
}

#[tokio::test]
async fn an_unordered_message_needs_no_key() {
    let database = Database::new().await;
    let store = database.store().await;
    execute(&store, "SELECT outbox_enqueue_or_gate('t', NULL, 'e', '1', NULL, NULL, false, false)").await;
    assert_eq!(internals::claim(&store, &request("w", 9)).await.unwrap().messages[0].aggregate_id, "no-key#1");
}

#[tokio::test]
async fn a_valid_message_uses_no_subtransaction() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut tx = store.pool().begin().await.unwrap();
    write(&mut *tx, "payload", "'1'").await.unwrap();
    let own = "SELECT o.xmin = pg_current_xact_id()::xid AND g.xmin = o.xmin FROM outbox o, outbox_guard g";
    assert!(sqlx::query_scalar::<_, bool>(own).fetch_one(&mut *tx).await.unwrap());
}

#[tokio::test]
async fn a_gate_waits_for_the_order_guard() {
    let database = Database::new().await;
    let store = database.store().await;
    let (mut first, mut second) = (store.pool().begin().await.unwrap(), store.pool().begin().await.unwrap());
    write(&mut *first, "payload", "'1'").await.unwrap();
    sqlx::query("SET LOCAL lock_timeout = 10").execute(&mut *second).await.unwrap();
    assert_eq!(code(&write(&mut *second, "payload", "'<'").await.unwrap_err()), "55P03");
}

#[tokio::test]
async fn enqueue_explains_a_lock_timeout() {
    let database = Database::new().await;
    let store = database.store().await;
    let (mut first, mut second) = (store.pool().begin().await.unwrap(), store.pool().begin().await.unwrap());
    enqueue(&mut first, &message("a", "e")).await.unwrap();
    sqlx::query("SET LOCAL lock_timeout = 10").execute(&mut *second).await.unwrap();
    let error = enqueue(&mut second, &message("a", "e")).await.unwrap_err();
    assert!(error.to_string().contains("enqueue last"), "{error}");
    assert!(matches!(error, EnqueueError::Insert(source) if code(&source) == "55P03"));
}

#[tokio::test]
async fn a_placeholder_cannot_become_pending() {
    let database = Database::new().await;
    let store = database.store().await;
    let id = write(store.pool(), "payload", "'<'").await.unwrap();
    assert!(Action::retry("ann", None).apply(&store, id).await.is_err());
    assert_eq!(ids(&internals::claim(&store, &request("w", 9)).await.unwrap().messages), [0; 0]);
}

#[tokio::test]
async fn claim_and_takeover_return_a_text_body_unchanged() {
    let database = Database::new().await;
    let store = database.store().await;
    let body = " <a b=\"\\u0000\">\r\n\tü🎁</a>\n";
    write_text(&store, body).await;
    for owner in ["first", "second"] {
        let claimed = internals::claim(&store, &request(owner, 9)).await.unwrap().messages.remove(0);
        assert_eq!((claimed.payload.as_str(), claimed.headers_json.as_str()), (body, r#"{"h":"v"}"#));
        expire_leases(&store).await;
    }
}

#[test]
fn an_unsendable_text_body_is_rejected() {
    for body in ["", "\0", "a\u{1}", "\u{ffff}"] {
        assert!(NewMessage::from_text("t", "a", "e", body).validate().is_err(), "{body:?}");
    }
}

#[test]
fn nesting_is_limited() {
    let check = |payload: String| NewMessage::from_json("t", "a", "e", payload).validate();
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert_eq!(check(nested(20_000)), Ok(()));
    assert_eq!(check(format!(r#""\"{}""#, nested(30_000))), Ok(()));
    for depth in [20_001, 200_000] {
        assert!(check(nested(depth)).unwrap_err().to_string().contains("more than 20000 levels"));
    }
}

#[tokio::test]
async fn archived_contents_are_deleted_with_their_message() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        for _ in 0..2 {
            write(store.pool(), "payload", "'<'").await.unwrap();
        }
        for (statement, left) in [("DELETE FROM outbox WHERE id = 1", 1), ("TRUNCATE outbox", 0)] {
            execute(&store, statement).await;
            assert_eq!(execute(&store, "SELECT FROM outbox_replaced").await, left);
        }
    }
}

#[tokio::test]
async fn the_migration_deletes_only_orphaned_contents() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 18).await;
    let ids = seed(&store, &[("a", "e"), ("b", "e")]).await;
    execute(&store, "INSERT INTO outbox_replaced SELECT id, 1, payload FROM outbox").await;
    execute(&store, "DELETE FROM outbox WHERE aggregate_id = 'a'").await;
    store.migrate().await.unwrap();
    let left = sqlx::query_scalar::<_, i64>("SELECT message_id FROM outbox_replaced");
    assert_eq!(left.fetch_all(store.pool()).await.unwrap(), ids[1..]);
}
