//! `outbox hold`, `unhold`, `holds` and `audit`.

use serde_json::json;

use test_support::program::{Outbox, die, filtered};
use test_support::sqs::Sqs;
use test_support::{Database, execute, rows, seed};

async fn seeded() -> Database {
    let database = Database::new().await;
    seed(&database.store().await, &[("order-1", "a"), ("order-1", "b"), ("order-2", "a")]).await;
    database
}

#[tokio::test]
async fn what_is_held_is_listed_with_who_and_why_until_it_is_released() {
    let database = seeded().await;
    let run = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let by = "--by=ann";
    let told = [
        run(&["holds"]),
        run(&["hold", "order-1", "--reason", "wrong totals", by]),
        run(&["hold", "--aggregate-type", "payment", "--in-advance", "--reason", "refunds first", by]),
        run(&[
            "hold",
            "--destination",
            "payments.fifo",
            "--in-advance",
            "--reason",
            "the consumer is broken",
            by,
            "--json",
        ]),
        run(&["hold", "order-1", "--reason", "again", by]),
        run(&["holds"]),
        run(&["show", "2", "--json"]),
        run(&["unhold", "order-1", "--reason", "totals are right", "--by=bob"]),
        run(&["unhold", "order-1", by]),
        run(&["unhold", "--destination", "payments.fifo", "--json", by]),
        run(&["holds", "--json"]),
    ];
    filtered(|| {
        insta::assert_snapshot!(told.join("\n"), @r#"
        nothing is held
        exit 0
        aggregate order-1 is held by ann: only messages already claimed will still be sent
        exit 0
        aggregate type payment is held by ann: only messages already claimed will still be sent
        exit 0
        {"held":true,"held_by":"ann","kind":"queue","name":"payments.fifo","reason":"the consumer is broken"}
        exit 0
        stderr: outbox: aggregate `order-1` is already held: see `outbox holds`
        exit 1
        kind            name           waiting  age  by   reason
        aggregate       order-1        2        AGE   ann  wrong totals
        aggregate type  payment        -        AGE   ann  refunds first
        queue           payments.fifo  -        AGE   ann  the consumer is broken

        release one with `outbox unhold AGGREGATE`, `--aggregate-type TYPE` or `--destination NAME`
        exit 0
        {"id":2,"aggregate_type":"order","aggregate_id":"order-1","event_type":"b","status":"pending","attempts":0,"created_at":"TIME","available_at":"TIME","first_tried_at":null,"lease_owner":null,"lease_until":null,"lease_version":0,"last_error":null,"died_at":null,"done_at":null,"skip_reason":null,"broker_message_id":null,"broker_sequence":null,"queue":null,"waits_behind":{"id":1,"status":"pending","available_at":"TIME"},"held":{"kind":"aggregate","reason":"wrong totals","held_by":"ann","held_at":"TIME"},"history":[]}
        exit 0
        aggregate order-1 is no longer held
        exit 0
        stderr: outbox: aggregate `order-1` is not held: list current holds with `outbox holds`
        exit 1
        {"held":false,"kind":"queue","name":"payments.fifo","released_by":"ann"}
        exit 0
        {"holds":[{"kind":"aggregate_type","name":"payment","reason":"refunds first","held_by":"ann","held_at":"TIME","age_seconds":SECONDS,"waiting":null}],"more":false}
        exit 0
        "#);
    });
}

#[tokio::test]
async fn a_hold_without_a_reason_or_of_nothing_or_of_two_things_is_bad_usage() {
    let run = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [
            run(&["hold", "order-1"]),
            run(&["hold", "--reason", "x"]),
            run(&["hold", "order-1", "--destination", "q.fifo", "--reason", "x"]),
            run(&["hold", "order-1", "--reason", " "]),
            run(&["unhold"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: the following required arguments were not provided: --reason <TEXT>; see `outbox hold --help`
        exit 2
        stderr: outbox: the following required arguments were not provided: <AGGREGATE|--aggregate-type <TYPE>|--destination <NAME>>; see `outbox hold --help`
        exit 2
        stderr: outbox: the argument '[AGGREGATE]' cannot be used with '--destination <NAME>'; see `outbox hold --help`
        exit 2
        stderr: outbox: invalid value ' ' for '--reason <TEXT>': must not be empty
        exit 2
        stderr: outbox: the following required arguments were not provided: <AGGREGATE|--aggregate-type <TYPE>|--destination <NAME>>; see `outbox unhold --help`
        exit 2
        "
    );
}

#[tokio::test]
async fn the_record_says_who_answered_what_and_why_newest_first() {
    let database = seeded().await;
    let store = database.store().await;
    die(&store, "boom").await;
    let run = |args: &[&str]| Outbox::on(&database).env("OUTBOX_BY", "ann").run(args).to_string();
    let empty = run(&["audit"]);
    for args in [
        &["retry", "1", "--reason", "the queue is back"][..],
        &["skip", "3", "--reason", "a duplicate", "--by", "bob"],
        &["hold", "order-2", "--reason", "look\nfirst"],
    ] {
        assert!(run(args).ends_with("exit 0"), "{args:?}");
    }
    let told = [empty, run(&["audit"]), run(&["audit", "--message", "3"]), run(&["audit", "--limit", "1"])];
    filtered(|| {
        insta::assert_snapshot!(told.join("\n"), @"
        no audit entries
        exit 0
        id  at                    by   action  kind       name     aggregate  reason
        3   TIME  ann  hold    aggregate  order-2  order-2    look first
        2   TIME  bob  skip    message    3        order-2    a duplicate
        1   TIME  ann  retry   message    1        order-1    the queue is back
        exit 0
        id  at                    by   action  kind     name  aggregate  reason
        2   TIME  bob  skip    message  3     order-2    a duplicate
        exit 0
        id  at                    by   action  kind       name     aggregate  reason
        3   TIME  ann  hold    aggregate  order-2  order-2    look first

        more: --before 3
        exit 0
        ");
    });
    filtered(|| {
        insta::assert_snapshot!(run(&["audit", "--aggregate", "order-1", "--json"]), @r#"
        {"answers":[{"id":1,"answered_at":"TIME","answered_by":"ann","login":"outbox","action":"retry","kind":"message","name":"1","aggregate_id":"order-1","reason":"the queue is back","before":{"attempts":1,"died_at":"TIME","error_code":"permanent","last_error":"boom","status":"dead"},"after":{"attempts":0,"status":"pending"}}],"next_before":null}
        exit 0
        "#);
    });
}

#[tokio::test]
async fn without_a_name_the_record_has_the_user_of_the_operating_system() {
    let database = seeded().await;
    Outbox::on(&database).run(&["hold", "order-1", "--reason", "x"]);
    let record = Outbox::on(&database).run(&["audit", "--json"]).json();
    let user = std::process::Command::new("id").arg("-un").output().unwrap().stdout;
    assert_eq!(record["answers"][0]["answered_by"], json!(String::from_utf8(user).unwrap().trim()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispatcher_sends_nothing_to_a_held_queue_and_continues_when_it_is_released() {
    let (database, sqs) = (seeded().await, Sqs::start());
    let store = database.store().await;
    execute(&store, "UPDATE outbox SET aggregate_type = 'payment' WHERE aggregate_id = 'order-2'").await;
    let routes = format!("order={},payment={}", sqs.create("orders.fifo", &[]), sqs.create("payments.fifo", &[]));
    let drain = || {
        let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
        let ran = outbox.env("OUTBOX_ROUTES", &routes).run(&["run", "--drain", "--json"]);
        assert_eq!(ran.code, 0, "{ran}");
        ran.json()["published"].clone()
    };
    let statuses = async || rows(&store).await.into_iter().map(|(_, status, _)| status).collect::<Vec<_>>();
    let answer = |args: &[&str]| assert_eq!(Outbox::on(&database).run(args).code, 0, "{args:?}");
    answer(&["hold", "--destination", "orders.fifo", "--in-advance", "--reason", "x"]);
    assert_eq!(drain(), json!(1));
    assert_eq!(statuses().await, ["pending", "pending", "done"]);
    answer(&["unhold", "--destination", "orders.fifo"]);
    assert_eq!(drain(), json!(2));
    assert_eq!(statuses().await, ["done", "done", "done"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_held_by_its_arn_and_a_queue_of_its_name_is_not() {
    let (database, sqs) = (seeded().await, Sqs::start());
    let store = database.store().await;
    execute(&store, "UPDATE outbox SET aggregate_type = 'payment' WHERE aggregate_id = 'order-2'").await;
    let (queue, topic) = (sqs.create("orders.fifo", &[]), sqs.create_topic("orders.fifo", &["orders.fifo"]));
    let run = |args: &[&str]| {
        let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
        outbox.env("OUTBOX_ROUTES", &format!("order={topic},payment={queue}")).run(args)
    };
    assert_eq!(run(&["hold", "--destination", &topic, "--in-advance", "--reason", "x"]).code, 0);
    assert_eq!(run(&["run", "--drain", "--json"]).json()["published"], json!(1));
    assert_eq!(run(&["unhold", "--destination", "sns:orders.fifo"]).code, 0);
    assert_eq!(run(&["run", "--drain", "--json"]).json()["published"], json!(2));
    assert_eq!(sqs.delivered().into_values().flatten().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_of_a_name_that_nothing_has_is_refused_and_names_what_may_be_meant() {
    let (database, sqs) = (seeded().await, Sqs::start());
    let run = |args: &[&str]| Outbox::on(&database).run(&[args, &["--reason=x", "--by=ann"]].concat()).to_string();
    let before = run(&["hold", "--destination", "orders.fifo"]);
    let routes = format!("order={},refund={}", sqs.create("hv-orders.fifo", &[]), sqs.create("refunds.fifo", &[]));
    let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
    assert_eq!(outbox.env("OUTBOX_ROUTES", &routes).run(&["run", "--drain"]).code, 0);
    let told = [
        before,
        run(&["hold", "--destination", "hv-orders"]),
        run(&["hold", "--aggregate-type", "Order"]),
        run(&["hold", "Order-1"]),
        run(&["hold", "customer-7"]),
        run(&["hold", "customer-7", "--in-advance"]),
        run(&["hold", "order-1"]),
        run(&["hold", "--aggregate-type", "refund"]),
        run(&["hold", "--destination", "arn:aws:sqs:eu-west-1:123456789012:hv-orders.fifo"]),
        run(&["unhold", "--destination", "https://sqs.eu-west-1.amazonaws.com/123456789012/hv-orders.fifo"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @"
    queue orders.fifo is held by ann; no dispatcher has reported its queues yet, so check the spelling
    exit 0
    stderr: outbox: no queue `hv-orders` is known: use `hv-orders.fifo`, or add --in-advance if it does not exist yet
    exit 1
    stderr: outbox: no aggregate type `Order` is known: use `order`, or add --in-advance if it does not exist yet
    exit 1
    stderr: outbox: no aggregate `Order-1` is known: use `order-1` or `order-2`, or add --in-advance if it does not exist yet
    exit 1
    stderr: outbox: no aggregate `customer-7` is known: correct it, or add --in-advance if it does not exist yet
    exit 1
    aggregate customer-7 is held by ann; it has no unsent messages
    exit 0
    aggregate order-1 is held by ann; it has no unsent messages
    exit 0
    aggregate type refund is held by ann: only messages already claimed will still be sent
    exit 0
    queue hv-orders.fifo is held by ann: only messages already claimed will still be sent
    exit 0
    queue hv-orders.fifo is no longer held
    exit 0
    ");
}
