//! `outbox retry` and `outbox skip`: a person's answers to a gate.

use ordered_outbox::internals;
use test_support::program::{Outbox, TempFile, die, filtered, publish_heads};
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, execute, ids, request, rows, seed};

#[tokio::test]
async fn a_retried_message_goes_again_with_its_attempts_afresh() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b"), ("order-2", "a")]).await;
    die(&store, "boom").await;
    let retry = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    insta::assert_snapshot!([retry(&["retry", "1"]), retry(&["retry", "3", "--json"])].join("\n"), @r#"
    message 1 is retried: it is pending with its attempts reset, and will fail again if the cause persists
    exit 0
    {"id":3,"status":"pending"}
    exit 0
    "#);
    let pending = |id| (id, "pending".to_owned(), 0);
    assert_eq!(rows(&store).await, [pending(1), pending(2), pending(3)]);
    assert_eq!(ids(&internals::claim(&store, &request("w2", 10)).await.unwrap().messages), [1, 3]);
}

#[tokio::test]
async fn a_skipped_message_is_done_with_its_reason_and_the_next_goes_at_once() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b"), ("order-2", "a")]).await;
    die(&store, "boom").await;
    let skip = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let reason = "customer was told by phone";
    insta::assert_snapshot!(
        [skip(&["skip", "1", "--reason", reason]), skip(&["skip", "3", "--reason", reason, "--json"])].join("\n"),
        @r#"
        message 1 is skipped, its aggregate continues
        exit 0
        {"id":3,"skip_reason":"customer was told by phone","status":"done"}
        exit 0
        "#
    );
    let row = store.show(1).await.unwrap().unwrap();
    assert_eq!((row.status.as_str(), row.skip_reason.as_deref()), ("done", Some(reason)));
    assert_eq!(ids(&internals::claim(&store, &request("w2", 10)).await.unwrap().messages), [2]);
}

#[tokio::test]
async fn only_a_dead_message_can_be_answered() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "done")]).await;
    publish_heads(&store).await;
    seed(&store, &[("order-2", "leased")]).await;
    internals::claim(&store, &request("w1", 1)).await.unwrap();
    seed(&store, &[("order-3", "pending")]).await;
    let before = rows(&store).await;

    let answer = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let mut told = Vec::new();
    for id in ["1", "2", "3", "4"] {
        told.push(answer(&["retry", id]));
        told.push(answer(&["skip", id, "--reason", "x"]));
    }
    insta::assert_snapshot!(told.join("\n"), @r"
    stderr: outbox: message 1 is done, not dead: only a blocked one can be retried, replaced or skipped; see `outbox show 1`
    exit 1
    stderr: outbox: message 1 is done, not dead: only a blocked one can be retried, replaced or skipped; see `outbox show 1`
    exit 1
    stderr: outbox: message 2 is processing, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 2`
    exit 1
    stderr: outbox: message 2 is processing, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 2`
    exit 1
    stderr: outbox: message 3 is pending, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 3`
    exit 1
    stderr: outbox: message 3 is pending, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 3`
    exit 1
    stderr: outbox: there is no message 4: it never existed, or it was purged
    exit 1
    stderr: outbox: there is no message 4: it never existed, or it was purged
    exit 1
    ");
    assert_eq!(rows(&store).await, before);
}

#[tokio::test]
async fn a_skip_needs_a_reason() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    die(&store, "boom").await;
    let before = rows(&store).await;
    let skip = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    insta::assert_snapshot!(
        [skip(&["skip", "1"]), skip(&["skip", "1", "--reason", ""]), skip(&["skip", "1", "--reason", " \t"])].join("\n"),
        @r"
    stderr: outbox: the following required arguments were not provided: --reason <TEXT>; see `outbox skip --help`
    exit 2
    stderr: outbox: invalid value '' for '--reason <TEXT>': must not be empty
    exit 2
    stderr: outbox: invalid value ' \t' for '--reason <TEXT>': must not be empty
    exit 2
    "
    );
    assert_eq!(rows(&store).await, before);
}

#[tokio::test]
async fn replace_reads_a_file_and_keeps_the_old_payload() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
    die(&store, "boom").await;
    let file = TempFile::new(r#"{"total": 12.50}"#);
    let answer = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let replace = ["replace", "1", "--payload-file", file.path(), "--reason", "total was missing", "--by", "ann"];
    let told = [answer(&replace), answer(&replace), answer(&["show", "1"]), answer(&["show", "1", "--payload"])];
    filtered(|| {
        insta::assert_snapshot!(told.join("\n"), @r#"
        message 1 is replaced: it is pending with its attempts reset; the previous contents are archived
        exit 0
        stderr: outbox: message 1 is pending, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 1`
        exit 1
        id             1
        aggregate      order-1
        type           order
        event          a
        status         pending
        attempts       0
        created at     TIME
        available at   TIME
        waits behind   nothing
        held           no
        lease version  1
        last error     boom

        history                           event          by   reason             previous state
        TIME  created        -    -                  -
        TIME  first attempt  -    -                  -
        TIME  died           -    -                  -
        TIME  replace        ann  total was missing  dead after 1 attempt: boom

        failure  at                                error
        1        TIME  boom
        exit 0
        id             1
        aggregate      order-1
        type           order
        event          a
        status         pending
        attempts       0
        created at     TIME
        available at   TIME
        waits behind   nothing
        held           no
        lease version  1
        last error     boom
        headers        {}
        payload        {"total": 12.50}

        history                           event          by   reason             previous state
        TIME  created        -    -                  -
        TIME  first attempt  -    -                  -
        TIME  died           -    -                  -
        TIME  replace        ann  total was missing  dead after 1 attempt: boom, payload {"event": "a"}, headers {}

        failure  at                                error
        1        TIME  boom
        exit 0
        "#);
    });
    assert_eq!(ids(&internals::claim(&store, &request("w2", 10)).await.unwrap().messages), [1]);
    let shown = Outbox::on(&database).run(&["show", "1", "--payload", "--json"]);
    filtered(|| {
        insta::assert_snapshot!(shown, @r#"
        {"id":1,"aggregate_type":"order","aggregate_id":"order-1","event_type":"a","status":"processing","attempts":1,"created_at":"TIME","available_at":"TIME","first_tried_at":"TIME","lease_owner":"w2","lease_until":"TIME","lease_version":2,"last_error":"boom","died_at":null,"done_at":null,"skip_reason":null,"broker_message_id":null,"broker_sequence":null,"queue":null,"waits_behind":null,"held":null,"history":[{"id":1,"answered_at":"TIME","answered_by":"ann","login":"outbox","action":"replace","kind":"message","name":"1","aggregate_id":"order-1","reason":"total was missing","before":{"aggregate_id":"order-1","aggregate_type":"order","attempts":1,"died_at":"TIME","error_code":"permanent","event_type":"a","last_error":"boom","size_bytes":16,"status":"dead"},"after":{"aggregate_id":"order-1","aggregate_type":"order","attempts":0,"event_type":"a","size_bytes":18,"status":"pending"}}],"failures":[{"number":1,"failed_at":"TIME","error_code":"permanent","error":"boom"}],"replaced":[{"audit_id":1,"payload":{"event": "a"},"headers":{}}],"headers":{},"payload":{"total": 12.50}}
        exit 0
        "#);
    });
}

#[tokio::test]
async fn replace_reads_headers_and_keeps_the_old_ones() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    execute(&store, r#"UPDATE outbox SET headers = '{"a b": "c"}'"#).await;
    die(&store, "SQS cannot take this message: header name \"a b\" holds a blank").await;
    let (headers, broken) = (TempFile::new(r#"{"a-b": "c"}"#), TempFile::new("{"));
    let answer = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let told = [
        answer(&["replace", "1", "--reason=x"]),
        answer(&["replace", "1", "--headers-file", broken.path(), "--reason=x"]),
        answer(&["replace", "--aggregate=order-1", "--headers-file", headers.path(), "--reason=x"]),
        answer(&["replace", "--aggregate=order-1", "--remove-header=a b", "--reason=x"]),
        answer(&["replace", "1", "--headers-file", headers.path(), "--reason=x", "--by=ann"]),
        answer(&["show", "1", "--payload"]),
        answer(&["show", "1", "--payload", "--json"]),
    ];
    filtered(|| {
        insta::assert_snapshot!(told.join("\n"), @r#"
        stderr: outbox: the following required arguments were not provided: <--payload-file <PATH>|--headers-file <PATH>|--remove-header <NAME>|--text|--set-aggregate-id <ID>|--set-aggregate-type <NAME>|--set-event-type <NAME>>; see `outbox replace --help`
        exit 2
        stderr: outbox: the headers are not JSON (EOF while parsing an object at line 1 column 1): expected {"NAME": "VALUE"}
        exit 1
        stderr: outbox: this sends 1 dead message, the head of 1 aggregate, each with the same new headers: confirm with --yes, or preview with --dry-run
        exit 2
        stderr: outbox: this sends 1 dead message, the head of 1 aggregate, each without the header `a b`: confirm with --yes, or preview with --dry-run
        exit 2
        message 1 is replaced: it is pending with its attempts reset; the previous contents are archived
        exit 0
        id             1
        aggregate      order-1
        type           order
        event          a
        status         pending
        attempts       0
        created at     TIME
        available at   TIME
        waits behind   nothing
        held           no
        lease version  1
        last error     SQS cannot take this message: header name "a b" holds a blank
        headers        {"a-b": "c"}
        payload        {"event": "a"}

        history                           event          by   reason  previous state
        TIME  created        -    -       -
        TIME  first attempt  -    -       -
        TIME  died           -    -       -
        TIME  replace        ann  x       dead after 1 attempt: SQS cannot take this message: header name "a b" holds a blank, payload {"event": "a"}, headers {"a b": "c"}

        failure  at                                error
        1        TIME  SQS cannot take this message: header name "a b" holds a blank
        exit 0
        {"id":1,"aggregate_type":"order","aggregate_id":"order-1","event_type":"a","status":"pending","attempts":0,"created_at":"TIME","available_at":"TIME","first_tried_at":"TIME","lease_owner":null,"lease_until":null,"lease_version":1,"last_error":"SQS cannot take this message: header name \"a b\" holds a blank","died_at":null,"done_at":null,"skip_reason":null,"broker_message_id":null,"broker_sequence":null,"queue":null,"waits_behind":null,"held":null,"history":[{"id":1,"answered_at":"TIME","answered_by":"ann","login":"outbox","action":"replace","kind":"message","name":"1","aggregate_id":"order-1","reason":"x","before":{"aggregate_id":"order-1","aggregate_type":"order","attempts":1,"died_at":"TIME","error_code":"rejected","event_type":"a","last_error":"SQS cannot take this message: header name \"a b\" holds a blank","size_bytes":26,"status":"dead"},"after":{"aggregate_id":"order-1","aggregate_type":"order","attempts":0,"event_type":"a","size_bytes":26,"status":"pending"}}],"failures":[{"number":1,"failed_at":"TIME","error_code":"rejected","error":"SQS cannot take this message: header name \"a b\" holds a blank"}],"replaced":[{"audit_id":1,"payload":{"event": "a"},"headers":{"a b": "c"}}],"headers":{"a-b": "c"},"payload":{"event": "a"}}
        exit 0
        "#);
    });
}

#[tokio::test]
async fn the_retry_of_a_rejected_message_says_that_it_will_be_rejected_again() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    die(&store, "SQS refused this message: InvalidMessageContents").await;
    insta::assert_snapshot!(Outbox::on(&database).run(&["retry", "1"]), @r"
    message 1 is retried, but its contents were rejected, and will be again unless the destination has changed: correct them with `outbox replace`
    exit 0
    ");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_waits_for_an_answer_learns_what_became_of_the_message() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-2", "b"), ("order-3", "c")]).await;
    execute(&store, "UPDATE outbox SET event_type = E'\\x01' WHERE id = 2").await;
    die(&store, "SQS refused this message: boom").await;
    let answer = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let late = answer(&["retry", "3", "--wait=1ms"]);
    let _dispatcher = Running::start(&database, queue.url()).await;
    let told = [
        late,
        answer(&["retry", "1", "--wait"]),
        answer(&["retry", "2", "--wait=1m"]),
        answer(&["retry", "2", "--wait=1m", "--json"]),
        answer(&["retry", "--aggregate=order-2", "--wait"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    message 3 is retried
    stderr: outbox: message 3 is retried, but it is not sent after 1ms: no dispatcher has claimed it: check that one is running
    exit 1
    message 1 is retried and sent
    exit 0
    message 2 is retried
    stderr: outbox: message 2 is retried, but it is dead again: PreflightRejected: attribute "event-type" contains '\u{1}': SQS does not allow this character
    exit 1
    {"id":2,"status":"dead"}
    stderr: {"error":"message 2 is retried, but it is dead again: PreflightRejected: attribute \"event-type\" contains '\\u{1}': SQS does not allow this character"}
    exit 1
    stderr: outbox: the argument '--aggregate <ID>' cannot be used with '--wait[=<DURATION>]'; see `outbox retry --help`
    exit 2
    "#);
}

/// Two dead rows in one aggregate are made by hand; a hold, or somebody who was faster, is usual.
#[tokio::test]
async fn an_answer_says_what_still_keeps_its_message_from_being_sent() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b"), ("order-1", "c"), ("order-2", "a"), ("order-2", "b")]).await;
    execute(&store, "UPDATE outbox SET status = 'dead' WHERE id <> 5").await;
    let file = TempFile::new("{}");
    let answer = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let told = [
        answer(&["retry", "3"]),
        answer(&["skip", "1", "--reason", "x"]),
        answer(&["skip", "2", "--reason", "x"]),
        answer(&["hold", "order-2", "--reason", "look first", "--by", "ann"]),
        answer(&["replace", "4", "--payload-file", file.path(), "--not-delivered", "--reason", "x", "--json"]),
        answer(&["show", "4"]).lines().find(|line| line.starts_with("held")).unwrap().to_owned(),
        answer(&["hold", "order-20", "--in-advance", "--reason", "x", "--by", "ann"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    message 3 is retried, but it waits behind message 1, which is dead: see `outbox show 1`
    exit 0
    message 1 is skipped, but message 2 of its aggregate is dead, too: see `outbox show 2`
    exit 0
    message 2 is skipped, its aggregate continues
    exit 0
    aggregate order-2 is held by ann: only messages already claimed will still be sent
    exit 0
    {"id":4,"status":"pending","warnings":["its aggregate is held by ann: see `outbox holds`"]}
    exit 0
    held           its aggregate, by ann: look first
    aggregate order-20 is held by ann; it has no unsent messages
    exit 0
    "#);
    execute(&store, "UPDATE outbox SET status = 'dead' WHERE id = 4").await;
    insta::assert_snapshot!([answer(&["retry", "4"]), answer(&["skip", "3", "--reason", "x"])].join("\n"), @r"
    message 4 is retried, but its aggregate is held by ann: see `outbox holds`
    exit 0
    stderr: outbox: message 3 is pending, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 3`
    exit 1
    ");
}

#[tokio::test]
async fn a_file_that_is_not_json_or_would_lose_a_part_replaces_nothing() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    die(&store, "boom").await;
    let before = rows(&store).await;
    let broken = TempFile::new("{\"total\": ");
    let replace = ["replace", "1", "--payload-file", broken.path(), "--reason", "x"];
    let empty = TempFile::new("");
    let twice = TempFile::new(r#"{"total": 100, "total": 250}"#);
    let told = [
        Outbox::on(&database).run(&replace).to_string(),
        Outbox::on(&database)
            .run(&["replace", "1", "--payload-file", empty.path(), "--reason", "x", "--json"])
            .to_string(),
        Outbox::on(&database).run(&["replace", "1", "--payload-file", twice.path(), "--reason", "x"]).to_string(),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    stderr: outbox: the new payload is invalid: payload is not JSON (EOF while parsing a value at line 1 column 10): give one JSON value
    exit 1
    stderr: {"error":"the new payload is invalid: payload is not JSON (EOF while parsing a value at line 1 column 0): give one JSON value"}
    exit 1
    stderr: outbox: the new payload has the key `total` twice in one object, and one would be lost: keep one
    exit 1
    "#);
    assert_eq!(rows(&store).await, before);
}
