//! `outbox enqueue --stdin`: JSON lines.

use test_support::program::Outbox;
use test_support::{Database, rows};

/// A line of order-1.
fn line(payload: &str) -> String {
    format!(r#"{{"aggregate_type":"order","aggregate_id":"order-1","event_type":"e","payload":{payload}}}"#) + "\n"
}

async fn payloads(database: &Database) -> Vec<String> {
    let store = database.store().await;
    let mut payloads = Vec::new();
    for (id, ..) in rows(&store).await {
        payloads.push(store.contents(id).await.unwrap().unwrap().payload);
    }
    payloads
}

#[tokio::test]
async fn every_line_becomes_a_message_in_order_and_digit_by_digit() {
    let database = Database::new().await;
    let input = [line("9007199254740993"), "\n".to_owned(), line("0.10"), line("[1, \"x\"]")].concat();
    let run = |args: &[&str]| Outbox::on(&database).stdin(input.clone()).run(args).to_string();
    insta::assert_snapshot!(
        [run(&["enqueue", "--stdin"]), run(&["enqueue", "-", "--chunk-size", "2", "--json"])].join("\n"),
        @r#"
        enqueued 3 messages, ids 1 to 3
        exit 0
        {"enqueued":3,"first_id":4,"last_id":6}
        exit 0
        "#
    );
    let once = ["9007199254740993", "0.10", "[1, \"x\"]"];
    assert_eq!(payloads(&database).await, [once, once].concat());
}

#[tokio::test]
async fn headers_of_a_line_are_kept() {
    let database = Database::new().await;
    let input = r#"{"aggregate_type":"a","aggregate_id":"b","event_type":"c","payload":1,"headers":{"trace":"00"}}"#;
    assert_eq!(Outbox::on(&database).stdin(input).run(&["enqueue", "-"]).code, 0);
    assert_eq!(database.store().await.contents(1).await.unwrap().unwrap().headers, r#"{"trace": "00"}"#);
}

#[tokio::test]
async fn a_bad_line_stops_with_its_number_and_the_rest_can_be_resumed() {
    let database = Database::new().await;
    let bad = [line("1"), line("2"), line("3"), "{\n".to_owned(), line("5")].concat();
    let mended = [line("1"), line("2"), line("3"), line("4"), line("5")].concat();
    let run = |input: &str, args: &[&str]| Outbox::on(&database).stdin(input).run(args).to_string();
    insta::assert_snapshot!(
        [
            run(&bad, &["enqueue", "-", "--chunk-size", "2"]),
            run(&bad, &["enqueue", "-", "--chunk-size", "2", "--skip-lines", "2"]),
            run(&mended, &["enqueue", "-", "--chunk-size", "2", "--skip-lines", "2"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: line 4: it is not JSON (EOF while parsing an object at column 1): write one JSON object per line; lines 1 to 2 are written, continue with --skip-lines 2
        exit 1
        stderr: outbox: line 4: it is not JSON (EOF while parsing an object at column 1): write one JSON object per line; nothing was written
        exit 1
        enqueued 3 messages, ids 3 to 5
        exit 0
        "
    );
    assert_eq!(payloads(&database).await, ["1", "2", "3", "4", "5"]);
}

#[tokio::test]
async fn each_kind_of_bad_line_is_reported_in_one_sentence_and_nothing_is_written() {
    let database = Database::new().await;
    let run = |second: &[u8]| {
        let input = [line("1").as_bytes(), second].concat();
        Outbox::on(&database).stdin(input).run(&["enqueue", "--stdin"]).to_string()
    };
    let of = |json: &str| run(json.as_bytes());
    insta::assert_snapshot!(
        [
            of("nonsense"),
            of(&line("")),
            of("[\"order\",\"order-1\",\"e\",1]"),
            of("{}"),
            of(r#"{"aggregate_type":"a","aggregate_id":"b","event_type":"c","payload":1,"header":{}}"#),
            of(r#"{"aggregate_type":"a","aggregate_id":"b","event_type":"c","payload":1,"headers":{"n":1}}"#),
            of(r#"{"aggregate_type":"a","aggregate_id":"","event_type":"c","payload":1}"#),
            of(r#"{"aggregate_type":"a","aggregate_id":"b c","event_type":"c","payload":1}"#),
            of(&line(r#""\u0000""#)),
            of(&line(r#""\ud800""#)),
            of(&line("1e200000")),
            of(r#"{"aggregate_type":"a","aggregate_id":42,"event_type":"c","payload":1}"#),
            run(b"\"\xff\xfe\"\n"),
        ]
        .join("\n"),
        @r"
        stderr: outbox: line 2: it is not JSON (expected ident at column 2): write one JSON object per line; nothing was written
        exit 1
        stderr: outbox: line 2: it is not JSON (expected value at column 79): write one JSON object per line; nothing was written
        exit 1
        stderr: outbox: line 2: it is not a JSON object: write one JSON object per line; nothing was written
        exit 1
        stderr: outbox: line 2: the key `aggregate_type` is missing; nothing was written
        exit 1
        stderr: outbox: line 2: the key `header` is unknown: use aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered; nothing was written
        exit 1
        stderr: outbox: line 2: `headers.n` is a number: use a quoted string; nothing was written
        exit 1
        stderr: outbox: line 2: aggregate_id is empty: provide a value; nothing was written
        exit 1
        stderr: outbox: line 2: aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation; nothing was written
        exit 1
        stderr: outbox: line 2: payload contains \u0000, which PostgreSQL cannot store: remove it; nothing was written
        exit 1
        stderr: outbox: line 2: it contains an unpaired UTF-16 surrogate at `payload`, such as a truncated emoji: complete or remove it; nothing was written
        exit 1
        stderr: outbox: line 2: insert into outbox: value overflows numeric format; nothing was written
        exit 1
        stderr: outbox: line 2: `aggregate_id` is a number: use a quoted string; nothing was written
        exit 1
        stderr: outbox: line 2: it is not UTF-8 from byte 2 on: save it as UTF-8; nothing was written
        exit 1
        "
    );
    assert_eq!(rows(&database.store().await).await, []);
}

#[tokio::test]
async fn a_byte_order_mark_or_utf_16_costs_no_message_and_what_is_no_text_is_named() {
    let database = Database::new().await;
    let marked = format!("\u{feff}{}", line("1"));
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let two_files = [marked.clone(), line("2"), marked.clone()].concat();
    let run = |input: Vec<u8>, args: &[&str]| {
        Outbox::on(&database).stdin(input).run(&[&["enqueue", "-"], args].concat()).to_string()
    };
    insta::assert_snapshot!(
        [
            run(two_files.into_bytes(), &[]),
            run("\u{feff}\n".into(), &[]),
            run(utf_16(&marked), &[]),
            run(utf_16(&[marked, line("2")].concat()), &["--skip-lines", "1"]),
            run(b"\x1F\x8B\x08\x00\x00".to_vec(), &[]),
        ]
        .join("\n"),
        @r"
        enqueued 3 messages, ids 1 to 3
        exit 0
        stderr: outbox: standard input contains no messages: write one JSON object per line
        exit 1
        enqueued 1 message, ids 4 to 4
        exit 0
        enqueued 1 message, ids 5 to 5
        exit 0
        stderr: outbox: line 1: it is compressed with gzip: decompress it first; nothing was written
        exit 1
        "
    );
    assert_eq!(payloads(&database).await, ["1", "2", "1", "1", "2"]);
}

#[tokio::test]
async fn of_two_equal_keys_none_is_lost_since_the_line_is_refused() {
    let database = Database::new().await;
    let run = |input: String| Outbox::on(&database).stdin(input).run(&["enqueue", "-"]).to_string();
    let with_headers = line(r#"1,"headers":{"trace":"a","trace":"b"}"#);
    insta::assert_snapshot!(
        [
            run(line(r#"{"amount":100,"amount":250}"#)),
            run(line("1") + &line(r#"{"lines":[{"id":1,"sku":{"id":2,"id":2}}]}"#)),
            run(with_headers),
            run(line(r#"1,"payload":2"#)),
        ]
        .join("\n"),
        @r"
        stderr: outbox: line 1: it has the key `amount` twice in one object, and one would be lost: keep one; nothing was written
        exit 1
        stderr: outbox: line 2: it has the key `id` twice in one object, and one would be lost: keep one; nothing was written
        exit 1
        stderr: outbox: line 1: it has the key `trace` twice in one object, and one would be lost: keep one; nothing was written
        exit 1
        stderr: outbox: line 1: it has the key `payload` twice in one object, and one would be lost: keep one; nothing was written
        exit 1
        "
    );
    assert_eq!(rows(&database.store().await).await, []);
}

#[tokio::test]
async fn a_line_of_fifty_megabytes_is_refused_and_can_be_passed_over() {
    let database = Database::new().await;
    let huge = format!("\"{}\"", "x".repeat(50_000_000));
    let input = [line("1"), line(&huge), line("3")].concat();
    let run = |args: &[&str]| Outbox::on(&database).stdin(input.clone()).run(args).to_string();
    insta::assert_snapshot!(
        [run(&["enqueue", "-", "--chunk-size", "1"]), run(&["enqueue", "-", "--skip-lines", "2"])].join("\n"),
        @r"
        stderr: outbox: line 2: it is longer than 8 MiB: the SQS limit is 1 MiB; line 1 is written, continue with --skip-lines 1
        exit 1
        enqueued 1 message, ids 2 to 2
        exit 0
        "
    );
    assert_eq!(payloads(&database).await, ["1", "3"]);
}

#[tokio::test]
async fn standard_input_without_a_message_is_refused() {
    let database = Database::new().await;
    let run = |input: &str, args: &[&str]| Outbox::on(&database).stdin(input).run(args).to_string();
    insta::assert_snapshot!(
        [
            run("", &["enqueue", "-"]),
            run("\n \n", &["enqueue", "--stdin"]),
            run(&line("1"), &["enqueue", "-", "--skip-lines", "9"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: standard input contains no messages: write one JSON object per line
        exit 1
        stderr: outbox: standard input contains no messages: write one JSON object per line
        exit 1
        stderr: outbox: standard input contains no messages after line 9: use a smaller --skip-lines
        exit 1
        "
    );
    assert_eq!(rows(&database.store().await).await, []);
}
