//! `outbox enqueue`, one message by options.

use serde_json::json;

use test_support::program::{Outbox, TempFile};
use test_support::{Database, rows};

/// The options of a good message, with `changes` behind them.
fn message<'a>(changes: &[&'a str]) -> Vec<&'a str> {
    let mut args = vec!["enqueue", "--aggregate-type", "order", "--event-type", "OrderPlaced"];
    args.extend_from_slice(changes);
    args
}

#[tokio::test]
async fn one_message_is_written_with_its_headers() {
    let database = Database::new().await;
    let outbox = |args: &[&str]| Outbox::on(&database).run(&message(args)).to_string();
    let headers = ["--header", "trace=00-abc", "--header", "eq=a=b"];
    let first = [&["--aggregate-id", "order-1", "--payload", r#"{"n": 9007199254740993}"#], &headers[..]].concat();
    insta::assert_snapshot!(
        [outbox(&first), outbox(&["--aggregate-id", "order-1", "--payload", "-1", "--json"])].join("\n"),
        @r#"
        enqueued message 1 of order-1
        exit 0
        {"enqueued":1,"first_id":2,"last_id":2}
        exit 0
        "#
    );
    let row = database.store().await.contents(1).await.unwrap().unwrap();
    assert_eq!(row.payload, r#"{"n": 9007199254740993}"#);
    assert_eq!(row.headers, r#"{"eq": "a=b", "trace": "00-abc"}"#);
}

#[tokio::test]
async fn a_payload_can_come_from_standard_input() {
    let database = Database::new().await;
    let args = message(&["--aggregate-id", "order-1", "--payload-file", "-"]);
    let ran = Outbox::on(&database).stdin("{\"from\": \"a pipe\"}\n").run(&args);
    assert_eq!(ran.code, 0, "{ran}");
    assert_eq!(database.store().await.contents(1).await.unwrap().unwrap().payload, r#"{"from": "a pipe"}"#);
    let refused = Outbox::on(&database).stdin(vec![0xff]).run(&args);
    assert!(refused.stderr.contains("the payload in standard input is not UTF-8"), "{refused}");
}

#[tokio::test]
async fn blanks_and_quotes_around_a_name_are_no_part_of_it() {
    let database = Database::new().await;
    let names =
        ["--aggregate-type=order ", "--aggregate-id= order-1", "--event-type='OrderPlaced'", "--header=trace =a b "];
    let ran = Outbox::on(&database).run(&[&["enqueue", "--payload=1", "--json"], &names[..]].concat());
    assert_eq!(ran.code, 0, "{ran}");
    let shown = Outbox::on(&database).run(&["show", "1", "--payload", "--json"]).json();
    let written = ["aggregate_type", "aggregate_id", "event_type", "headers"].map(|field| shown[field].clone());
    assert_eq!(json!(written), json!(["order", "order-1", "OrderPlaced", {"trace": "a b "}]));
}

#[tokio::test]
async fn a_payload_can_come_from_a_file() {
    let database = Database::new().await;
    // the second as some editors save it
    for (id, contents) in [(1, "{\"from\": \"file\"}\n"), (2, "\u{feff}{\"from\": \"file\"}\r\n")] {
        let file = TempFile::new(contents);
        let ran = Outbox::on(&database).run(&message(&["--aggregate-id", "order-1", "--payload-file", file.path()]));
        assert_eq!(ran.code, 0, "{ran}");
        assert_eq!(database.store().await.contents(id).await.unwrap().unwrap().payload, r#"{"from": "file"}"#);
    }
}

#[tokio::test]
async fn a_message_that_is_not_fit_is_refused_and_nothing_is_written() {
    let database = Database::new().await;
    let outbox = |args: &[&str]| Outbox::on(&database).run(&message(args)).to_string();
    let payload = |payload| outbox(&["--aggregate-id", "order-1", "--payload", payload]);
    let aggregate = |id| outbox(&["--aggregate-id", id, "--payload", "1"]);
    insta::assert_snapshot!(
        [
            payload(""),
            payload("{\"a\":}"),
            payload("{} {}"),
            payload(r#""\u0000""#),
            payload(r#""\ud800""#),
            aggregate(""),
            aggregate("order 1"),
            aggregate(&"x".repeat(129)),
            outbox(&["--aggregate-id", "order-1", "--payload-file", "/nowhere/payload"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: payload is not JSON (EOF while parsing a value at line 1 column 0): give one JSON value
        exit 1
        stderr: outbox: payload is not JSON (expected value at line 1 column 6): give one JSON value
        exit 1
        stderr: outbox: payload is not JSON (trailing characters at line 1 column 4): give one JSON value
        exit 1
        stderr: outbox: payload contains \u0000, which PostgreSQL cannot store: remove it
        exit 1
        stderr: outbox: payload contains an unpaired UTF-16 surrogate, such as a truncated emoji: complete or remove it
        exit 1
        stderr: outbox: invalid value '' for '--aggregate-id <ID>': must not be empty
        exit 2
        stderr: outbox: aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation
        exit 1
        stderr: outbox: aggregate_id has 129 characters: SQS requires a message group id of 1 to 128
        exit 1
        stderr: outbox: cannot read the payload from /nowhere/payload: No such file or directory (os error 2)
        exit 1
        "
    );
    assert_eq!(rows(&database.store().await).await, []);
}

#[tokio::test]
async fn a_payload_file_that_is_no_text_or_far_too_long_is_refused() {
    let database = Database::new().await;
    let utf_16: Vec<_> = "{}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (contents, told) in [
        (vec![b'"', 0xff, b'"'], "is not UTF-8"),
        (utf_16, "is UTF-16"),
        (vec![b' '; 50_000_000], "is longer than 8 MiB"),
    ] {
        let file = TempFile::new(contents);
        let ran = Outbox::on(&database).run(&message(&["--aggregate-id", "order-1", "--payload-file", file.path()]));
        assert_eq!((ran.code, ran.stderr.lines().count()), (1, 1), "{ran}");
        assert!(ran.stderr.contains(told), "{ran}");
    }
    assert_eq!(rows(&database.store().await).await, []);
}

#[tokio::test]
async fn of_two_equal_keys_or_headers_none_is_lost_since_the_message_is_refused() {
    let database = Database::new().await;
    let twice = r#"{"order": 7, "lines": [{"amount": 100, "amount": 250}]}"#;
    let file = TempFile::new(twice);
    let outbox = |args: &[&str]| {
        Outbox::on(&database).run(&message(&[&["--aggregate-id", "order-1"], args].concat())).to_string()
    };
    insta::assert_snapshot!(
        [
            outbox(&["--payload", twice]),
            outbox(&["--payload-file", file.path()]),
            outbox(&["--payload", "1", "--header", "trace=a", "--header", "trace=b"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: payload has the key `amount` twice in one object, and one would be lost: keep one
        exit 1
        stderr: outbox: payload has the key `amount` twice in one object, and one would be lost: keep one
        exit 1
        stderr: outbox: header `trace` is given twice: keep one of them
        exit 2
        "
    );
    assert_eq!(rows(&database.store().await).await, []);
}

#[test]
fn a_message_half_given_or_given_twice_is_bad_usage() {
    let refused = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [
            refused(&["enqueue"]),
            refused(&message(&["--aggregate-id", "order-1"])),
            refused(&message(&["--aggregate-id", "order-1", "--payload", "1", "--payload-file", "x"])),
            refused(&message(&["--aggregate-id", "order-1", "--payload", "1", "--header", "x"])),
            refused(&message(&["--aggregate-id", "order-1", "--payload", "1", "--available-at", "tomorrow"])),
            refused(&message(&["--stdin"])),
            refused(&["enqueue", "x"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: the following required arguments were not provided: --aggregate-type <NAME> --aggregate-id <ID> --event-type <NAME> --payload <JSON>; see `outbox enqueue --help`
        exit 2
        stderr: outbox: the following required arguments were not provided: --payload <JSON>; see `outbox enqueue --help`
        exit 2
        stderr: outbox: the argument '--payload <JSON>' cannot be used with '--payload-file <PATH>'; see `outbox enqueue --help`
        exit 2
        stderr: outbox: invalid value 'x' for '--header <NAME=VALUE>': expected NAME=VALUE
        exit 2
        stderr: outbox: invalid value 'tomorrow' for '--available-at <TIME>': expected a date, time and UTC offset, for example 2027-01-31T08:00:00Z
        exit 2
        stderr: outbox: the argument '--aggregate-type <NAME>' cannot be used with '--stdin'; see `outbox enqueue --help`
        exit 2
        stderr: outbox: cannot read messages from x: No such file or directory (os error 2)
        exit 2
        "
    );
}
