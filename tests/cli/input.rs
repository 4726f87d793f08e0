//! Names, URLs and files as users write them, and as earlier releases read them.

use ordered_outbox::store::{HoldKind, Login};
use ordered_outbox::{NewMessage, Store};

use test_support::program::{Outbox, TempFile, die};
use test_support::queue::Queue;
use test_support::{Database, Postgres, execute, rows, seed};

const LINE: &str = r#"{"aggregate_type":" order ","aggregate_id":"a","event_type":"e","payload":1}"#;

#[track_caller]
fn succeeds(outbox: Outbox, args: &[&str]) -> String {
    let ran = outbox.run(args);
    assert_eq!(ran.code, 0, "{ran}");
    ran.stdout
}

#[track_caller]
fn fails(outbox: Outbox, args: &[&str], code: i32, error: &str) {
    let ran = outbox.run(args);
    assert!(ran.code == code && ran.stderr.contains(error), "{ran}");
}

fn with_url(url: &str) -> Outbox {
    Outbox::new().env("DATABASE_URL", url)
}

async fn schemas_with(database: &Database, table: &str) -> Vec<String> {
    let query = sqlx::query_scalar("SELECT schemaname::text FROM pg_tables WHERE tablename = $1 ORDER BY 1");
    query.bind(table).fetch_all(database.store().await.pool()).await.unwrap()
}

#[tokio::test]
async fn a_queue_can_be_held_before_any_is_reported() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    let held = succeeds(Outbox::on(&database), &["hold", "--destination", queue.url(), "--reason=x"]);
    assert!(held.contains("check the spelling"), "{held}");
    succeeds(Outbox::on(&database).with_aws(), &["run", "--drain", "--queue-url", queue.url()]);
    assert_eq!(rows(&store).await[0].1, "pending");
}

#[tokio::test]
async fn a_hold_with_quotes_or_whitespace_can_be_released() {
    let database = Database::new().await;
    let store = database.store().await;
    for (kind, flag) in
        [(HoldKind::Aggregate, "--"), (HoldKind::AggregateType, "--aggregate-type"), (HoldKind::Queue, "--destination")]
    {
        store.hold(kind, "a", "ann", "x").await.unwrap();
        for name in [" a ", "\"a\""] {
            store.hold(kind, name, "ann", "x").await.unwrap();
            succeeds(Outbox::on(&database), &["unhold", flag, name]);
        }
    }
    let left: Vec<_> = store.holds(None, 10).await.unwrap().into_iter().map(|hold| hold.name).collect();
    assert_eq!(left, ["a"; 3]);
}

#[tokio::test]
async fn a_hold_prefers_the_name_as_typed() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut tx = store.pool().begin().await.unwrap();
    let messages = [("order", "a"), (" order ", "b")].map(|(name, id)| NewMessage::from_json(name, id, "e", "1"));
    ordered_outbox::enqueue_many(&mut tx, &messages).await.unwrap();
    tx.commit().await.unwrap();
    for (typed, held) in [(" order ", " order "), ("'order'", "order")] {
        let ran = Outbox::on(&database).run(&["hold", "--aggregate-type", typed, "--reason=x", "--json"]);
        assert_eq!(ran.json()["name"], held);
    }
    succeeds(Outbox::on(&database), &["unhold", "--aggregate-type= order "]);
    fails(Outbox::on(&database), &["unhold", "--aggregate-type= order "], 1, "is not held");
}

#[tokio::test]
async fn a_filter_prefers_the_name_as_typed() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e"), ("'a'", "e")]).await;
    die(&store, "broken").await;
    let skip = ["skip", "--aggregate='a'", "--reason=x", "--yes"];
    succeeds(Outbox::on(&database), &skip);
    fails(Outbox::on(&database), &skip, 1, "no gate matches");
    assert_eq!(rows(&store).await[0].1, "dead");
}

#[tokio::test]
async fn a_type_with_whitespace_can_be_routed() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    succeeds(Outbox::on(&database).stdin(LINE), &["enqueue", "-"]);
    let route = format!("--route=\" order \"={}", queue.url());
    succeeds(Outbox::on(&database).with_aws(), &["run", "--drain", &route]);
    assert_eq!(rows(&database.store().await).await[0].1, "done");
}

#[tokio::test]
async fn status_shows_whitespace_in_an_unrouted_type() {
    let database = Database::new().await;
    succeeds(Outbox::on(&database).stdin(LINE), &["enqueue", "-"]);
    let report = "INSERT INTO outbox_destination (kind, name, reported_by, trouble, error, since, ends_at) \
                  VALUES ('aggregate_type', ' order ', 'd', 'no_route', 'x', now(), now() + '1h')";
    execute(&database.store().await, report).await;
    let status = succeeds(Outbox::on(&database), &["status"]);
    assert!(status.contains("route for `\" order \" (with whitespace)`"), "{status}");
}

#[tokio::test]
async fn a_mistyped_schema_in_the_url_selects_no_other_outbox() {
    let database = Database::new().await;
    let outbox = || with_url(&format!("{}?schema=app", database.url()));

    fails(outbox(), &["status"], 1, "no outbox in schema app, but schema public has one");
    fails(outbox().stdin(LINE), &["enqueue", "-"], 1, "no outbox");
    fails(outbox(), &["migrate"], 1, "--another");
    assert_eq!(schemas_with(&database, "outbox").await, ["public"]);
}

#[tokio::test]
async fn no_outbox_is_guessed_among_several() {
    let database = Database::new().await;
    succeeds(with_url(&format!("{}?schema=app", database.url())), &["migrate", "--another"]);
    assert_eq!(schemas_with(&database, "outbox").await, ["app", "public"]);
    fails(with_url(&format!("{}?schema=third", database.url())), &["status"], 1, "select one with --schema");
}

#[tokio::test]
async fn a_consumer_stays_in_the_schema_of_the_url() {
    let database = Database::new().await;
    let url = format!("{}?schema=app", database.url());
    succeeds(with_url(&url), &["migrate", "--consumer"]);
    Store::connect(&url, 1).await.unwrap().migrate_consumer().await.unwrap();
    assert_eq!(schemas_with(&database, "outbox_consumed").await, ["app"]);
}

#[tokio::test]
async fn a_new_schema_gets_no_quotes() {
    let database = Database::unmigrated(Postgres::Latest).await;
    succeeds(Outbox::on(&database).env("OUTBOX_SCHEMA", "\"messages\""), &["migrate"]);
    assert_eq!(schemas_with(&database, "outbox").await, ["messages"]);
}

#[tokio::test]
async fn an_existing_schema_with_quotes_stays_reachable() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let url = database.url().to_owned();
    let login = Login::new(move || Ok(url.clone())).in_schema("\"messages\"");
    Store::log_in_by(login, 1).await.unwrap().migrate().await.unwrap();
    succeeds(Outbox::on(&database).env("OUTBOX_SCHEMA", "\"messages\""), &["status"]);
}

#[tokio::test]
async fn global_variables_may_be_quoted() {
    let database = Database::new().await;
    let file = TempFile::new(format!("DATABASE_URL={}  # staging\n", database.url()));
    for (name, value) in [
        ("DATABASE_URL", database.url()),
        ("DATABASE_URL_FILE", file.path()),
        ("OUTBOX_DATABASE_AUTH", "password"),
        ("OUTBOX_SCHEMA", "public"),
        ("OUTBOX_LOG", "warn"),
        ("OUTBOX_LOG_FORMAT", "JSON"),
    ] {
        succeeds(Outbox::on(&database).env(name, &format!(" \"{value}\"\r")), &["status"]);
    }
}

#[tokio::test]
async fn a_url_may_have_credentials_without_a_host() {
    let database = Database::new().await;
    let (credentials, server) = database.url().split_once('@').unwrap();
    let (host, rest) = server.split_once(':').unwrap();
    succeeds(with_url(&format!("{credentials}@:{rest}?host={host}")), &["status"]);
}

#[test]
fn a_failed_socket_connection_names_the_socket() {
    let file = TempFile::new("");
    let directory = format!("{}.missing", file.path());
    fails(
        with_url(&format!("postgres://u:p@/db?host={directory}")),
        &["status"],
        1,
        &format!("{directory}/.s.PGSQL.5432"),
    );
}

#[tokio::test]
async fn enqueue_reads_a_file() {
    let (database, file) = (Database::new().await, TempFile::new(format!("{LINE}\n{LINE}\n")));
    assert!(succeeds(Outbox::on(&database), &["enqueue", file.path()]).starts_with("enqueued 2 messages"));
    fails(Outbox::on(&database), &["enqueue", "--stdin", file.path()], 2, "keep one");
    fails(Outbox::on(&database), &["enqueue", "missing.jsonl"], 2, "cannot read messages from missing.jsonl");
}

#[test]
fn a_syntax_error_in_headers_has_a_position() {
    let outbox = Outbox::new().stdin("{\n  \"a\": \"b\",\n}");
    fails(outbox, &["replace", "1", "--reason=x", "--headers-file=-"], 1, "line 3 column 1");
}

#[tokio::test]
async fn every_file_has_a_size_limit() {
    let database = Database::new().await;
    fails(Outbox::new(), &["status", "--database-url-file=/dev/zero"], 2, "1 MiB");
    fails(Outbox::on(&database), &["enqueue", "/dev/zero"], 1, "8 MiB");
    for flag in ["--payload-file", "--headers-file"] {
        fails(Outbox::new(), &["replace", "1", "--reason=x", flag, "/dev/zero"], 1, "8 MiB");
    }
    for name in ["sslrootcert", "sslcert", "sslkey"] {
        fails(with_url(&format!("{}?{name}=/dev/zero", database.url())), &["status"], 2, "8 MiB");
    }
}

#[tokio::test]
async fn enqueue_prints_the_time_that_it_read() {
    let database = Database::new().await;
    let args = |at| {
        ["enqueue", "--aggregate-type=t", "--aggregate-id=a", "--event-type=e", "--payload=1", "--available-at", at]
    };
    assert!(succeeds(Outbox::on(&database), &args("2027-01-31 09:00+01")).contains("due 2027-01-31T08:00:00Z"));
    fails(Outbox::on(&database), &args("27-01-31T08:00:00Z"), 2, "four digits");
}

#[test]
fn routes_separated_by_semicolons_are_rejected() {
    let outbox =
        Outbox::new().env("OUTBOX_ROUTES", "order=webhook:http://127.0.0.1:9/e;pay=http://127.0.0.1:9/1/q.fifo");
    fails(outbox, &["run", "--drain"], 2, "routes are separated by commas");
}
