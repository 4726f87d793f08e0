//! `outbox run --to`: messages as lines of JSON, without a queue.

use ordered_outbox::enqueue;

use test_support::program::{Outbox, TempFile, filtered};
use test_support::running::Running;
use test_support::{Database, eventually, execute, message, rows, seed};

#[tokio::test]
async fn a_message_is_one_line_with_all_that_a_consumer_gets_and_nothing_else_is_on_standard_output() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut tx = store.pool().begin().await.unwrap();
    let with_headers = message("order-1", "OrderPlaced").header("trace", "t\n1");
    for message in [with_headers, message("order-1", "OrderPaid"), message("order-1", "OrderSent")] {
        enqueue(&mut tx, &message).await.unwrap();
    }
    tx.commit().await.unwrap();
    execute(&store, r#"UPDATE outbox SET payload = '{"total": 0.10, "id": 9007199254740993}' WHERE id = 1"#).await;
    // as on a machine that also sends to queues
    let outbox = Outbox::on(&database).env("OUTBOX_QUEUE_URL", "https://sqs/1/orders.fifo");
    let ran = outbox.env("OUTBOX_ROUTES", "order=https://sqs/1/orders.fifo").run(&["run", "--drain", "--to", "stdout"]);
    assert_eq!(ran.code, 0, "{ran}");
    filtered(|| {
        insta::assert_snapshot!(ran.stdout, @r#"
        {"id":1,"aggregate_id":"order-1","aggregate_type":"order","event_type":"OrderPlaced","created_at":"TIME","headers":{"trace":"t\n1"},"payload":{"id": 9007199254740993, "total": 0.10}}
        {"id":2,"aggregate_id":"order-1","aggregate_type":"order","event_type":"OrderPaid","created_at":"TIME","headers":{},"payload":{"event": "OrderPaid"}}
        {"id":3,"aggregate_id":"order-1","aggregate_type":"order","event_type":"OrderSent","created_at":"TIME","headers":{},"payload":{"event": "OrderSent"}}
        "#);
    });
    assert!(ran.stderr.contains("claimed 3: 3 published"), "{ran}");
    assert!(rows(&store).await.iter().all(|(_, status, _)| status == "done"));
}

#[tokio::test]
async fn a_file_gets_the_lines_behind_those_it_has() {
    let database = Database::new().await;
    let file = TempFile::new("");
    for event in ["a", "b"] {
        seed(&database.store().await, &[("order-1", event)]).await;
        let ran = Outbox::on(&database).run(&["run", "--drain", "--log=warn", "--to", file.path()]);
        assert_eq!(ran.to_string(), "claimed 1: 1 published\nexit 0");
    }
    let lines = std::fs::read_to_string(file.path()).unwrap();
    let events: Vec<_> = lines
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["event_type"].clone())
        .collect();
    assert_eq!(events, ["a", "b"]);
}

#[tokio::test]
async fn lines_and_a_queue_are_not_both_asked_for_and_what_cannot_be_written_is_said_at_once() {
    let database = Database::new().await;
    let run = |args: &[&str]| Outbox::on(&database).run(&[&["run", "--drain"], args].concat()).to_string();
    insta::assert_snapshot!(
        [
            run(&["--to=stdout", "--queue-url=https://sqs/1/orders.fifo"]),
            run(&["--to=stdout", "--route=order=https://sqs/1/orders.fifo"]),
            run(&["--to="]),
            run(&["--to=/no/such/folder"]),
        ]
        .join("\n"),
        @"
    stderr: outbox: --to replaces queues and topics: remove either --to, or --destination (--queue-url) and --route
    exit 2
    stderr: outbox: --to replaces queues and topics: remove either --to, or --destination (--queue-url) and --route
    exit 2
    stderr: outbox: invalid value '' for '--to <stdout|FILE>': expected `stdout` or a file path
    exit 2
    stderr: outbox: --to: /no/such/folder cannot be opened (No such file or directory (os error 2)): choose a writable file
    exit 2
    "
    );
}

#[tokio::test]
async fn an_outbox_with_a_real_consumer_is_refused_while_its_dispatcher_is_stopped() {
    let (database, handler) = (Database::new().await, test_support::handler::Handler::start());
    let store = database.store().await;
    assert_eq!(Outbox::on(&database).run(&["run", "--drain", "--webhook", &handler.url()]).code, 0);
    seed(&store, &[("order-1", "a")]).await;

    for command in [&["run", "--drain", "--to=stdout"][..], &["run", "--listen=off", "--to=stdout"]] {
        let ran = Outbox::on(&database).run(command);
        assert!(ran.code == 2 && ran.stderr.contains("use a database that is only for tests"), "{ran}");
    }
    assert_eq!(rows(&store).await[0].1, "pending");
}

#[tokio::test]
async fn an_earlier_file_or_standard_output_is_no_real_consumer() {
    let (database, first, second) = (Database::new().await, TempFile::new(""), TempFile::new(""));
    for to in [first.path(), "stdout", second.path()] {
        let ran = Outbox::on(&database).run(&["run", "--drain", "--to", to]);
        assert_eq!(ran.code, 0, "{ran}");
    }
}

/// P7
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_costs_no_message_and_no_attempt() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
    let _running = Running::begin(&database, &["--to", "/dev/full"]).await;
    eventually("the trouble is told", || async {
        store
            .troubles()
            .await
            .unwrap()
            .iter()
            .any(|found| found.name == "file:full" && found.error.contains("No space left"))
    })
    .await;
    eventually("nothing is in flight", || async {
        rows(&store).await == [(1, "pending".to_owned(), 0), (2, "pending".to_owned(), 0)]
    })
    .await;
}

#[tokio::test]
async fn a_destination_in_to_sends_nothing() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    for destination in ["kafka:orders", "inbox:billing", "webhook:http://127.0.0.1/s3cret"] {
        let ran = Outbox::on(&database).run(&["run", "--drain", "--to", destination]);
        assert!(ran.code == 2 && ran.stderr.contains("use --destination") && !ran.stderr.contains("s3cret"), "{ran}");
    }
    assert_eq!(rows(&store).await[0].1, "pending");
}
