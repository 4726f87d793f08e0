//! Schema 53 lowers the limits of a message, so its migration stops while a producer exceeds them.

use ordered_outbox::Store;
use ordered_outbox::internals::known_version;

use super::fixture::{RELEASED, assert_clean, assert_fails, deliver, run, script, succeed};
use test_support::program::Outbox;
use test_support::{Database, Postgres, migrate_to};

/// What `outbox_apply` sets.
const IN_A_HANDLER: &str =
    r#"SELECT set_config('outbox.cause', '{"source": "shop", "id": "7", "identity": [], "handling": 1}', true)"#;

/// The longest string that leaves room for the link, beside the types `order` and `Fits` or `Huge`.
const LONGEST: usize = (1 << 20) - 67 - 512 - "orderFits".len() - 2;

async fn outbox_at(postgres: Postgres, version: i64) -> (Database, Store) {
    let database = Database::unmigrated(postgres).await;
    let store = database.store().await;
    migrate_to(&store, version).await;
    (database, store)
}

fn headers(count: usize, more: &[&str]) -> serde_json::Value {
    let names = (0..count).map(|n| format!("h{n}")).chain(more.iter().map(|name| (*name).to_owned()));
    names.map(|name| (name, "x")).collect()
}

fn with_headers(event_type: &str, headers: &serde_json::Value, is_ordered: bool) -> String {
    format!("SELECT outbox_enqueue('order', 'a', '{event_type}', '1', '{headers}', ordered => {is_ordered});")
}

fn with_length(event_type: &str, length: usize, is_ordered: bool) -> String {
    let payload = format!("to_jsonb(repeat('x', {length}))");
    format!("SELECT outbox_enqueue('order', 'a', '{event_type}', {payload}, ordered => {is_ordered});")
}

async fn version(store: &Store) -> i64 {
    sqlx::query_scalar("SELECT max(version) FROM outbox_migrations").fetch_one(store.pool()).await.unwrap()
}

/// The event types that `outbox migrate` names, and the statements that it suggests.
fn refusal(database: &Database) -> (String, String) {
    let ran = Outbox::on(database).run(&["migrate"]);
    assert_eq!(ran.code, 1, "{ran}");
    let (_, named) = ran.stderr.split_once("could no longer enqueue them: ").unwrap_or_else(|| panic!("{ran}"));
    let (_, remedy) = named.split_once("migrate again: ").unwrap();
    (named.split_once(". ").unwrap().0.to_owned(), remedy.lines().next().unwrap().to_owned())
}

#[tokio::test]
async fn the_upgrade_names_the_event_types_that_exceed_the_limits() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox_at(postgres, 52).await;
        let produced = [
            with_headers("Seven", &headers(7, &[]), true),
            with_headers("Binary", &headers(6, &["outbox-binary"]), true),
            with_length("Huge", LONGEST + 1, true),
            with_headers("Fits", &headers(6, &[]), true),
        ];
        run(&store, &produced.concat()).await;
        let effects = [
            with_headers("SixInHandler", &headers(6, &[]), true),
            with_headers("SixAndTraceInHandler", &headers(6, &["traceparent"]), true),
            with_headers("UnorderedInHandler", &headers(7, &[]), false),
        ];
        run(&store, &format!("{IN_A_HANDLER}; {}", effects.concat())).await;

        assert_eq!(refusal(&database).0, "Binary, Huge, Seven, SixAndTraceInHandler, SixInHandler, UnorderedInHandler");
    }
}

#[tokio::test]
async fn messages_within_the_limits_pass_and_are_sent() {
    let (database, store) = outbox_at(Postgres::Latest, 52).await;
    let produced = [
        with_headers("Fits", &headers(6, &["traceparent"]), true),
        with_headers("Fits", &headers(5, &["TraceParent", "tracestate"]), true),
        with_headers("Fits", &headers(7, &[]), false),
        with_headers("Copy", &headers(6, &["outbox-original-id"]), true),
        with_length("Fits", LONGEST, true),
        with_length("Fits", LONGEST + 512, false),
    ];
    run(&store, &produced.concat()).await;
    let effects = [
        with_headers("Fits", &headers(5, &["traceparent", "tracestate"]), true),
        with_headers("Fits", &headers(6, &[]), false),
    ];
    run(&store, &format!("{IN_A_HANDLER}; {}", effects.concat())).await;

    succeed(&database, &["migrate"]);
    assert_eq!(deliver(&database).len(), produced.len() + effects.len());
}

#[tokio::test]
async fn a_refused_upgrade_leaves_each_release_its_schema() {
    // A later release has the lower limits already.
    for released in RELEASED.into_iter().filter(|released| *released < 53) {
        let (database, store) = outbox_at(Postgres::Latest, released).await;
        run(&store, &with_headers("Seven", &headers(7, &[]), true)).await;

        assert_eq!(refusal(&database).0, "Seven");
        assert_fails(&store, &script(&[]), "could no longer enqueue them: Seven. ").await;
        assert_eq!(version(&store).await, released);
    }
}

#[tokio::test]
async fn the_remedy_excuses_only_earlier_messages() {
    let (database, store) = outbox_at(Postgres::Latest, 50).await;
    run(&store, &with_headers("Fixed", &headers(7, &[]), true)).await;
    let (_, remedy) = refusal(&database);
    run(&store, &remedy).await;
    run(&store, &with_headers("Forgotten", &headers(7, &[]), true)).await;
    assert_eq!(refusal(&database).0, "Forgotten");

    run(&store, &remedy).await;
    succeed(&database, &["migrate"]);
    assert_eq!(deliver(&database).len(), 2);
    assert_fails(&store, "TABLE outbox_fixed_producers", "does not exist").await;
    assert_clean(&database);
}

#[tokio::test]
async fn a_message_from_over_a_week_ago_does_not_count() {
    let (database, store) = outbox_at(Postgres::Latest, 52).await;
    run(&store, &with_headers("Seven", &headers(7, &[]), true)).await;
    run(&store, "UPDATE outbox SET created_at = now() - interval '7 days 1 minute'").await;

    succeed(&database, &["migrate"]);
    assert_eq!(version(&store).await, known_version());
}

#[tokio::test]
async fn the_messages_of_an_inbox_do_not_count() {
    let (_database, store) = outbox_at(Postgres::Latest, 52).await;
    run(&store, &with_headers("Seven", &headers(7, &[]), true)).await;
    let mark = "CREATE TRIGGER outbox_inbox BEFORE INSERT OR UPDATE OF headers ON outbox FOR EACH ROW
                WHEN (NOT NEW.headers ?& '{outbox:source,outbox:id,outbox:time}')
                EXECUTE FUNCTION outbox_keep_identity()";
    run(&store, mark).await;

    store.migrate().await.unwrap();
    assert_eq!(version(&store).await, known_version());
}
