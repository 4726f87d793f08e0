//! What the program logs, and how.

use std::time::Instant;

use serde_json::{Value, json};

use test_support::program::{Outbox, Ran};
use test_support::queue::Queue;
use test_support::sqs::{Fault, Request, Sqs};
use test_support::{Database, seed};

fn lines(ran: &Ran) -> Vec<Value> {
    let lines = ran.stderr.lines();
    lines.map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_and_errors_have_the_format_asked_for_whatever_the_result_has() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let run = |args: &[&str]| {
        let ran =
            Outbox::on(&database).with_aws().run(&[&["run", "--drain", "--queue-url", queue.url()], args].concat());
        assert_eq!(ran.code, 0, "{ran}");
        ran
    };
    let json = run(&["--log-format", "json"]);
    // The servers are shared, so a startup check can warn first.
    assert!(lines(&json).iter().any(|line| line["message"] == "dispatching"), "{json}");
    assert!(json.stdout.starts_with("claimed 0"), "{json}");
    let human = run(&["--json", "--log-format", "human"]);
    assert_eq!(human.json()["published"], 0);
    assert!(!human.stderr.lines().any(|line| line.starts_with('{')), "{human}");
    assert!(human.stderr.contains("INFO ordered_outbox::cli::commands::run: dispatching version="), "{human}");
    let refused = Outbox::new().env("OUTBOX_LOG_FORMAT", "json").run(&["status"]);
    assert_eq!(refused.code, 2);
    assert!(lines(&refused)[0]["error"].as_str().unwrap().contains("DATABASE_URL"), "{refused}");
    // a command line that is not understood, too
    let misspelled = |outbox: Outbox, args: &[&str]| outbox.run(&[&["stauts"], args].concat());
    for ran in [
        misspelled(Outbox::new().env("OUTBOX_LOG_FORMAT", "json"), &[]),
        misspelled(Outbox::new(), &["--log-format", "json"]),
        misspelled(Outbox::new().env("OUTBOX_LOG_FORMAT", "human"), &["--log-format=json"]),
        misspelled(Outbox::new(), &["--json"]),
    ] {
        assert!(ran.json_error().contains("stauts"), "{ran}");
    }
    let human = misspelled(Outbox::new().env("OUTBOX_LOG_FORMAT", "json"), &["--json", "--log-format=human"]);
    assert!(human.stderr.starts_with("outbox: "), "{human}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_by_the_name_that_another_program_gives_it_does_not_silence_the_log() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let url = sqs.create("orders.fifo", &[]);
    // SQS takes U+FFFF in no message: a gate, which is logged as an error
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order-1', 'e', '\"\u{ffff}\"')";
    for filter in ["warn", "ERROR", " info ", "ordered-outbox=debug"] {
        sqlx::query("DELETE FROM outbox").execute(database.store().await.pool()).await.unwrap();
        sqlx::query(insert).execute(database.store().await.pool()).await.unwrap();
        let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
        let ran = outbox.env("OUTBOX_LOG", filter).run(&["run", "--drain", "--json", "--queue-url", &url]);
        assert!(lines(&ran).iter().any(|line| line["level"] == "ERROR"), "{filter}: {ran}");
    }
    let refused = Outbox::on(&database).env("OUTBOX_LOG", "loud").run(&["status"]);
    assert!(refused.code == 2 && refused.stderr.contains("error, warn, info, debug, trace or off"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_one_line_with_its_identity_and_nothing_of_its_payload_and_headers() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    // SQS takes U+FFFF in no message: a dead row
    for (aggregate, card) in [("order-1", "4111111111111111"), ("order-2", "4111111111111111\u{ffff}")] {
        let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) \
                      VALUES ('order', $1, 'OrderPlaced', $2, '{\"token\": \"hunter2\"}')";
        let insert = sqlx::query(insert).bind(aggregate).bind(json!({ "card": card }));
        insert.execute(store.pool()).await.unwrap();
    }
    let log = ["--log", "debug", "--log-format", "json"];
    let ran =
        Outbox::on(&database).with_aws().run(&[&["run", "--drain", "--queue-url", queue.url()], &log[..]].concat());
    assert_eq!(ran.code, 0, "{ran}");
    assert!(!ran.stderr.contains("41111111") && !ran.stderr.contains("hunter2"), "{ran}");
    let told = |id: i64| {
        let lines = lines(&ran).into_iter();
        let mut of_it: Vec<_> = lines.filter(|line| line["message.id"] == id).collect();
        assert_eq!(of_it.len(), 1, "{of_it:?}");
        let line = of_it.remove(0);
        let fields = ["level", "message", "aggregate.id", "lease.version", "attempts"];
        json!(fields.map(|field| line[field].clone()))
    };
    assert_eq!(told(1), json!(["DEBUG", "published", "order-1", 1, 1]));
    let dead = "message is dead; its aggregate is gated until an operator resolves it";
    assert_eq!(told(2), json!(["ERROR", dead, "order-2", 1, 1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_repeats_is_logged_once_in_ten_seconds_and_every_time_at_level_debug() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let url = sqs.create("orders.fifo", &[]);
    let bad: Vec<_> = (0..40).map(|n| format!("bad-{n}")).collect();
    let all: Vec<_> = bad.iter().flat_map(|bad| [(bad.as_str(), "a"), ("good", "a")]).collect();
    seed(&database.store().await, &all).await;
    // the check before the start sends something without a group, and has to be refused as ever
    let is_of_the_outbox = |request: &Request| request.entries.iter().any(|entry| !entry.group.is_empty());
    sqs.script(move |request| is_of_the_outbox(request).then(|| refuses_the_bad(request)));
    let start = Instant::now();
    let ran = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint()).run(&[
        "run",
        "--drain",
        "--json",
        "--log=debug",
        "--queue-url",
        &url,
        "--max-attempts=2",
        "--backoff-base=1ms",
    ]);
    let pauses = start.elapsed().as_secs() as usize / 10;
    assert_eq!((ran.code, ran.json()["dead"].clone()), (0, json!(40)), "{ran}");
    let failed = "attempt failed; the message is retried after a backoff";
    let failed: Vec<_> = lines(&ran).into_iter().filter(|line| line["message"] == failed).collect();
    assert_eq!(failed.len(), 40);
    let (told, left_out): (Vec<_>, Vec<_>) = failed.iter().partition(|line| line["level"] == "WARN");
    assert!((1..=1 + pauses).contains(&told.len()), "{told:?}");
    assert!(left_out.iter().all(|line| line["level"] == "DEBUG"), "{left_out:?}");
    // a gate is never left out: a person has to decide on each
    let gates = lines(&ran).into_iter().filter(|line| line["level"] == "ERROR").count();
    assert_eq!(gates, 40);
}

/// A content code of which SQS takes the blame: the attempt failed, and the message is sent again.
fn refuses_the_bad(request: &Request) -> Fault {
    let (bad, good): (Vec<_>, Vec<_>) = request.entries.iter().partition(|entry| entry.group.starts_with("bad"));
    let failed =
        bad.iter().map(|entry| json!({"Id": entry.id, "Code": "InvalidMessageContents", "SenderFault": false}));
    let accepted = good.iter().map(|entry| json!({"Id": entry.id, "MessageId": "m", "MD5OfMessageBody": "0"}));
    Fault::says(&json!({"Successful": accepted.collect::<Vec<_>>(), "Failed": failed.collect::<Vec<_>>()}))
}
