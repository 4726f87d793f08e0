//! Text bodies, and the repair of messages that were invalid when they were written.

use std::time::Duration;

use ordered_outbox::without_inbox::{Arrival, Delivery, deduplicate};
use ordered_outbox::{NewMessage, Store};
use serde_json::{Value, json};

use crate::logins::Logins;
use test_support::program::{Outbox, Ran, die};
use test_support::queue::{Queue, Server};
use test_support::topic::Topic;
use test_support::{Database, Postgres, execute, migrate_to};

const XML: &str = " <a b=\"\\u0000\">\n\tü🎁 &amp;</a>\n";

/// Writes pairs of aggregate id and payload with `outbox_enqueue_or_gate`.
pub(crate) async fn write(store: &Store, messages: &[(&str, &str)], is_text: bool) {
    for (key, payload) in messages {
        let call = sqlx::query("SELECT outbox_enqueue_or_gate('order', $1, 'e', $2, NULL, NULL, true, $3)");
        call.bind(key).bind(payload).bind(is_text).execute(store.pool()).await.unwrap();
    }
}

pub(crate) async fn outbox(messages: &[(&str, &str)]) -> (Database, Store) {
    let database = Database::new().await;
    let store = database.store().await;
    write(&store, messages, false).await;
    (database, store)
}

pub(crate) fn run(database: &Database, line: &str) -> Ran {
    Outbox::on(database).with_aws().run(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub(crate) fn succeeds(database: &Database, line: &str) -> Ran {
    let ran = run(database, line);
    assert_eq!(ran.code, 0, "{line}: {ran}");
    ran
}

#[track_caller]
pub(crate) fn fails(database: &Database, line: &str, cause: &str) {
    let ran = run(database, line);
    assert!(ran.code != 0 && ran.to_string().contains(cause), "{line}: {ran}");
}

/// Dispatches what is due, and returns these keys of each message.
pub(crate) fn drain(database: &Database, keys: &[&str]) -> Value {
    let ran = run(database, "run --drain --to stdout");
    let lines = ran.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.map(|line| keys.iter().map(|key| line[key].clone()).collect::<Value>()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_body_reaches_consumers_of_queues_and_topics() {
    let (database, store) = outbox(&[]).await;
    let (queue, topic) = (Queue::fifo().await, Topic::fifo_on(Server::LocalStack).await);
    for destination in [queue.url(), topic.arn()] {
        write(&store, &[("a", XML)], true).await;
        succeeds(&database, &format!("run --drain --route order={destination}"));
    }
    succeeds(&database, "migrate --consumer");
    for received in [&topic.receive(1).await[0], &queue.receive_all().await[0]] {
        let attributes = received.attributes.iter().map(|(name, (_, value))| (name.as_str(), value.as_str()));
        let delivery = Delivery::new(&received.group, &received.deduplication_id, attributes, &received.body).unwrap();
        assert_eq!(delivery.payload, XML);
        assert!(!delivery.attributes.contains_key("outbox:body"));
        let tx = store.pool().begin().await.unwrap();
        if let Arrival::New(tx) = deduplicate(tx, "billing", &delivery).await.unwrap() {
            tx.commit().await.unwrap();
        }
    }
    let late = sqlx::query_scalar::<_, String>("SELECT message::json ->> 'payload' FROM outbox_consumer_late");
    assert_eq!(late.fetch_all(store.pool()).await.unwrap(), [XML]);
}

#[tokio::test]
async fn text_bodies_are_printed_as_valid_json_lines() {
    let (database, store) = outbox(&[]).await;
    let bodies = [XML, "{\n}", " 1", r#""\ud83d""#];
    write(&store, &bodies.map(|body| ("a", body)), true).await;
    assert_eq!(drain(&database, &["text"]), json!(bodies.map(|body| [body])));
    let json = r#"{"$type":"Moved","id":7,"kg":1.0E3}"#;
    write(&store, &[("a", json)], true).await;
    assert!(run(&database, "run --drain --to stdout").stdout.ends_with(&format!("\"payload\":{json}}}\n")));
}

#[tokio::test]
async fn producers_and_dispatchers_agree_on_the_size_limit() {
    let (database, store) = outbox(&[]).await;
    succeeds(&database, "recover");
    let sendable = (1 << 20) - 67 - "te".len() - "hStringv".len();
    // A producer leaves room for the link.
    let room = sendable - 512;
    for size in [room, room + 1, sendable, sendable + 1] {
        let text = NewMessage::from_text("t", format!("text-{size}"), "e", "\"".repeat(size));
        let json = NewMessage::new("t", format!("json-{size}"), "e", &"x".repeat(size - 2)).unwrap();
        for message in [text, json].map(|message| message.header("h", "v")) {
            let write = |sql: &'static str| {
                let query = sqlx::query(sql).bind(&message.aggregate_id).bind(&message.payload);
                query.bind(json!(message.headers)).execute(store.pool())
            };
            let is_accepted = write("SELECT outbox_enqueue('t', $1, 'e', $2::jsonb, $3)").await.is_ok();
            assert_eq!([is_accepted, message.validate().is_ok()], [size == room; 2]);
            if !is_accepted {
                let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
                              VALUES ('t', $1, 'e', $2::jsonb, $3)";
                write(insert).await.unwrap();
            }
        }
        assert_eq!(drain(&database, &[]), if size <= sendable { json!([[], []]) } else { json!([]) });
    }
}

fn headers(count: usize) -> String {
    (0..count).map(|n| (format!("h{n}"), "x")).collect::<serde_json::Value>().to_string()
}

/// The exit code of replacing the headers of a gate, which a plain INSERT or an older schema has stored.
async fn replace_headers(before: usize, after: usize, is_ordered: bool) -> i32 {
    let (database, store) = outbox(&[]).await;
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
                  VALUES ('t', 'a', 'e', '1', $1::jsonb, $2) RETURNING id::text";
    let query = sqlx::query_scalar(insert).bind(headers(before)).bind(is_ordered);
    let id: String = query.fetch_one(store.pool()).await.unwrap();
    test_support::kill(&store, |_| "rejected".to_owned()).await;

    let file = test_support::program::TempFile::new(headers(after));
    Outbox::on(&database).run(&["replace", &id, "--headers-file", file.path(), "--reason=x"]).code
}

#[tokio::test]
async fn a_replacement_keeps_the_room_for_the_link() {
    assert_eq!([replace_headers(1, 6, true).await, replace_headers(1, 7, true).await], [0, 1]);
}

#[tokio::test]
async fn a_replacement_needs_no_room_for_a_link_that_the_message_would_not_get() {
    assert_eq!([replace_headers(7, 7, true).await, replace_headers(1, 7, false).await], [0, 0]);
}

#[tokio::test]
async fn a_replaced_text_body_stays_text() {
    for (option, input, body) in [
        (&["--headers-file=-"][..], "{}", XML),
        (&["--remove-header=outbox:body"], "", XML),
        (&["--set-event-type=other"], "", XML),
        (&["--payload-file=-"], "[1.0E3]\n", "[1.0E3]\n"),
        (&["--payload-file=-", "--text"], "<b/>", "<b/>"),
    ] {
        let (database, store) = outbox(&[]).await;
        write(&store, &[("a", XML)], true).await;
        die(&store, "error").await;
        let ran = Outbox::on(&database).stdin(input).run(&[&["replace", "1", "--reason=r"], option].concat());
        assert_eq!(drain(&database, &["text"]), json!([[body]]), "{ran}");
    }
}

#[tokio::test]
async fn an_inserted_gate_blocks_only_later_messages() {
    let (database, store) = outbox(&[("a", "1"), ("a", "2"), ("a", XML), ("a", "4")]).await;
    store.park(None, 100, Duration::ZERO).await.unwrap();
    assert_eq!(drain(&database, &["id"]), json!([[1], [2]]));
    let gates = run(&database, "blocked --dead --json").json();
    assert_eq!([&gates["blocked"][0]["id"], &gates["blocked"][0]["waiting"]], [3, 1]);
    assert_eq!(run(&database, "status --json").json()["waiting_behind_gates"], 1);
    succeeds(&database, "verify");
    assert!(!succeeds(&database, "replace 3 --text --reason=r").stdout.contains("but"));
    assert_eq!(drain(&database, &["id", "text"]), json!([[3, XML], [4, null]]));
    succeeds(&database, "verify");
}

#[tokio::test]
async fn the_original_is_shown_on_request() {
    let (database, _) = outbox(&[("a", "<secret\u{1b}>")]).await;
    assert!(!succeeds(&database, "show 1 --json").stdout.contains("secret"));
    assert!(succeeds(&database, "show 1 --payload").stdout.contains(r#""<secret\u001b>""#));
    assert_eq!(succeeds(&database, "show 1 --payload --json").json()["original"]["payload"], "<secret\u{1b}>");
}

#[tokio::test]
async fn a_retry_rejects_an_invalid_message() {
    let (database, store) = outbox(&[("a", XML), ("b", "2")]).await;
    die(&store, "error").await;
    for line in ["retry 1", "retry 1 --dry-run", "retry --aggregate-type=order --yes"] {
        fails(&database, line, "needs `outbox replace`");
    }
    assert_eq!(drain(&database, &["id"]), json!([[2]]));
}

#[tokio::test]
async fn a_repair_must_correct_every_problem() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let write = r#"SELECT outbox_enqueue_or_gate(NULL, NULL, NULL, '<', '{"x":"","y":"1"}', NULL, true, false)"#;
        execute(&logins.store("producer").await, write).await;
        let options =
            ["--text", "--set-aggregate-id=a", "--set-aggregate-type=t", "--set-event-type=e", "--remove-header=x"];
        let all = [&["replace", "1", "--reason=r"][..], &options].concat();
        for omitted in options {
            let ran = logins.run("operator", &all.iter().copied().filter(|arg| *arg != omitted).collect::<Vec<_>>());
            assert!(ran.stderr.contains(omitted.split('=').next().unwrap()), "{ran}");
        }
        assert_eq!(logins.run("operator", &all).code, 0);
        let sent = drain(logins.database(), &["aggregate_type", "aggregate_id", "event_type", "text", "headers"]);
        assert_eq!(sent, json!([["t", "a", "e", "<", {"y": "1"}]]));
    }
}

#[tokio::test]
async fn a_failed_mapping_needs_a_new_payload() {
    let (database, store) = outbox(&[]).await;
    execute(&store, "SELECT outbox_enqueue_or_gate('t', 'a', 'e', '{}', NULL, NULL, true, false, 'failed')").await;
    fails(&database, "replace 1 --text --reason=r", "--payload-file");
    Outbox::on(&database).stdin("7").run(&["replace", "1", "--payload-file=-", "--reason=r"]);
    assert_eq!(drain(&database, &["payload"]), json!([[7]]));
}

#[tokio::test]
async fn a_bulk_repair_leaves_what_is_still_invalid() {
    let (database, _) = outbox(&[("a b", "<1>"), ("b", "<2>")]).await;
    fails(&database, "replace --aggregate-type=order --text --reason=r --yes", "message 1: aggregate_id contains");
    assert_eq!(drain(&database, &["text"]), json!([["<2>"]]));
}

#[tokio::test]
async fn messages_with_an_invalid_key_move_together() {
    let (database, _) = outbox(&[("ab", "1"), ("a b", "2"), ("a b", "3"), ("a b", "<4>"), ("a b", "5")]).await;
    for dry_run in [" --dry-run", ""] {
        let ran = succeeds(&database, &format!("replace 2 --set-aggregate-id=ab --reason=r --json{dry_run}"));
        assert_eq!(ran.json()["moved"], json!([3, 4, 5]));
    }
    assert_eq!(drain(&database, &["payload"]), json!([[1], [2], [3]]));
    succeeds(&database, "replace 4 --text --reason=r");
    assert_eq!(drain(&database, &["id", "aggregate_id"]), json!([[4, "ab"], [5, "ab"]]));
    assert_eq!(succeeds(&database, "show 5 --json").json()["history"][0]["before"]["aggregate_id"], "a b");
}

#[tokio::test]
async fn a_move_keeps_delays() {
    for (time, status) in [("2999-01-01", "pending"), ("infinity", "dead")] {
        let (database, store) = outbox(&[("a b", "1")]).await;
        let write = "SELECT outbox_enqueue_or_gate('t', 'a b', 'e', '2', NULL, $1::timestamptz, true, false)";
        sqlx::query(write).bind(time).execute(store.pool()).await.unwrap();
        succeeds(&database, "replace 1 --set-aggregate-id=ab --reason=r");
        assert_eq!(drain(&database, &["id"]), json!([[1]]));
        assert_eq!(succeeds(&database, "show 2 --json").json()["status"], status);
    }
}

#[tokio::test]
async fn a_move_that_could_break_the_order_is_rejected() {
    let (database, _) = outbox(&[("a b", "1"), ("a b", "2"), ("c", "3"), ("d", "<4>"), ("d", "5")]).await;
    fails(&database, "replace 2 --set-aggregate-id=x --reason=r", "overtake message 1");
    fails(&database, "replace 4 --text --set-aggregate-id=x --reason=r", "message 5 waits behind it");
    fails(&database, "replace 1 --set-aggregate-id=c --reason=r", "later message 3");
    assert_eq!(drain(&database, &["id"]), json!([[3]]));
    fails(&database, "replace 1 --set-aggregate-id=c --reason=r", "later message 3");
}

#[tokio::test]
async fn an_operator_from_before_the_migration_can_repair() {
    let logins = Logins::without_roles(Database::unmigrated(Postgres::Latest).await);
    let (store, name) = (logins.database().store().await, logins.name("operator"));
    migrate_to(&store, 18).await;
    let grants = format!(
        "CREATE ROLE {name} LOGIN PASSWORD 'outbox'; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {name};
         GRANT UPDATE (status, payload, headers, available_at, attempts, parked, died_at) ON outbox TO {name};
         GRANT INSERT ON outbox_audit, outbox_replaced TO {name}"
    );
    logins.execute(&grants).await;
    store.migrate().await.unwrap();
    write(&store, &[("a", XML)], false).await;
    let ran = logins.run("operator", &["replace", "--aggregate=a", "--text", "--reason=r", "--yes"]);
    assert_eq!(ran.code, 0, "{ran}");
}
