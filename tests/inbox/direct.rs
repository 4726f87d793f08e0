//! An inbox as the destination of an outbox.

use ordered_outbox::{NewMessage, Store, enqueue};
use test_support::handler::Handler;
use test_support::program::{Outbox, Ran, TempFile};
use test_support::queue::Queue;
use test_support::{Database, Postgres, eventually, execute, rows, seed};

use crate::fixture::{Inbox, assert_has};

const ROUTE: &str = "--route=order=inbox:ledger";

/// The outbox `shop`, and the inbox `ledger` in its database.
async fn pair() -> (Store, Inbox) {
    pair_on(Postgres::Latest).await
}

async fn pair_on(postgres: Postgres) -> (Store, Inbox) {
    let inbox = Inbox::on(postgres).await;
    (shop(&inbox.database).await, inbox)
}

async fn shop(database: &Database) -> Store {
    let store = database.store().await;
    execute(&store, "UPDATE outbox_identity SET source = 'shop'").await;
    store
}

/// Without AWS variables.
fn run(database: &Database, command: &str) -> Ran {
    Outbox::on(database).run(&command.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn send(inbox: &Inbox) {
    assert_has(&run(&inbox.database, &format!("run --drain {ROUTE}")), "exit 0");
}

async fn stored(inbox: &Inbox) -> Vec<String> {
    inbox.each("headers ->> 'outbox:source', '/', headers ->> 'outbox:id', ' ', event_type, ' ', status").await
}

async fn send_again(outbox: &Store) {
    execute(outbox, "UPDATE outbox SET status = 'pending', done_at = NULL").await;
}

#[tokio::test]
async fn messages_arrive_in_order_with_their_ids() {
    for (postgres, _) in Postgres::all() {
        let (outbox, inbox) = pair_on(postgres).await;
        seed(&outbox, &[("a", "Placed"), ("a", "Paid"), ("a", "Shipped")]).await;
        send(&inbox);
        assert_eq!(stored(&inbox).await, ["shop/1 Placed pending", "shop/2 Paid pending", "shop/3 Shipped pending"]);
        assert_has(&run(&inbox.database, "history a"), "inbox:ledger");
    }
}

#[tokio::test]
async fn a_run_is_stored_in_one_transaction() {
    let (outbox, inbox) = pair().await;
    seed(&outbox, &[("a", "Paid"); 30]).await;
    send(&inbox);
    assert_eq!(inbox.each("headers ->> 'outbox:id'").await, (1..=30).map(|id| id.to_string()).collect::<Vec<_>>());
    assert_eq!(execute(&inbox.store, "SELECT DISTINCT xmin::text FROM outbox").await, 1);
}

/// An inbox of an older schema has only `outbox_receive`.
#[tokio::test]
async fn both_functions_store_the_same() {
    let (outbox, inbox) = pair().await;
    let headers = [
        "{}",
        r#"{"tenant": "ü", "count": 7, "traceparent": "x", "outbox-moved-to": "eu"}"#,
        r#"{"Replayed": "true"}"#,
        r#"{"created-at": "yesterday"}"#,
        r#"{"created-at": "2026-01-02T03:04:05.000006Z"}"#,
        r#"{"created-at": "0000-01-02T03:04:05.000006Z"}"#,
        r#"{"created-at": "2026-02-31T03:04:05.000006Z"}"#,
    ];
    for headers in headers {
        let columns = "aggregate_type, aggregate_id, event_type, payload, headers";
        let insert = format!("INSERT INTO outbox ({columns}) VALUES ('order', 'a', 'Paid', '[1]', '{headers}')");
        sqlx::raw_sql(sqlx::AssertSqlSafe(insert)).execute(outbox.pool()).await.unwrap();
    }
    let contents = "aggregate_type, event_type, payload, headers, status,
        (SELECT (source, producer_id, outbox_id, digest, written_at, body_hash, type_hash, is_foreign)
         FROM outbox_received JOIN outbox_received_traits USING (message_id) WHERE message_id = id)";
    send(&inbox);
    let typed = inbox.each(contents).await;
    assert_eq!(typed.len(), headers.len());

    let leave_only_receive = "ALTER FUNCTION outbox_store RENAME TO hidden_store;
        DO $$ BEGIN
            EXECUTE replace(pg_get_functiondef('outbox_receive'::regproc), 'outbox_store(', 'hidden_store(');
        END $$";
    inbox.sql(&format!("{leave_only_receive}; DELETE FROM outbox; DELETE FROM outbox_received")).await;
    send_again(&outbox).await;
    send(&inbox);
    assert_eq!(inbox.each(contents).await, typed);
}

#[tokio::test]
async fn a_named_url_leads_to_another_database() {
    let (database, inbox) = (Database::new().await, Inbox::new().await);
    let (outbox, file) = (shop(&database).await, TempFile::new(inbox.database.url()));
    for (variable, value) in
        [("THE_BANK_DATABASE_URL", inbox.database.url()), ("THE_BANK_DATABASE_URL_FILE", file.path())]
    {
        seed(&outbox, &[("a", "Paid")]).await;
        let ran =
            Outbox::on(&database).env(variable, value).run(&["run", "--drain", "--queue-url=inbox:ledger@the-bank"]);
        assert_has(&ran, "1 published");
    }
    assert_eq!(stored(&inbox).await, ["shop/1 Paid pending", "shop/2 Paid pending"]);
}

// P9
#[tokio::test]
async fn a_repeated_send_is_dropped() {
    let (outbox, inbox) = pair().await;
    seed(&outbox, &[("a", "Placed"), ("a", "Paid")]).await;
    send(&inbox);
    send_again(&outbox).await;
    send(&inbox);
    assert_eq!(stored(&inbox).await, ["shop/1 Placed pending", "shop/2 Paid pending"]);
}

// P2, P3
#[tokio::test]
async fn what_a_queue_would_reject_is_a_gate() {
    let (outbox, inbox) = pair().await;
    seed(&outbox, &[("a", "Placed"), ("a", "Paid"), ("a", "Shipped"), ("b", "Placed")]).await;
    execute(&outbox, r#"UPDATE outbox SET headers = '{"no name": "x"}' WHERE id = 2"#).await;
    assert_has(&run(&inbox.database, &format!("run --drain {ROUTE}")), "1 dead");
    let mut stored = stored(&inbox).await;
    stored.sort();
    assert_eq!(stored, ["shop/1 Placed pending", "shop/4 Placed pending"]);
}

// P7
#[tokio::test]
async fn a_failing_inbox_spends_no_attempt() {
    let (outbox, inbox) = pair().await;
    seed(&outbox, &[("a", "Paid")]).await;
    inbox.sql("ALTER TABLE outbox ADD CONSTRAINT broken CHECK (event_type <> 'Paid')").await;
    let mut command = test_support::program::async_command();
    command.args(["run", ROUTE, "--max-attempts=1", "--listen=off", "--log=off", "--breaker-cap=1s"]);
    let _running = command.env("DATABASE_URL", inbox.database.url()).spawn().unwrap();
    let is_retried = "SELECT FROM outbox WHERE lease_version > 2 AND last_error LIKE '%inbox:ledger%broken%'";
    eventually("it is retried", || async { execute(&outbox, is_retried).await == 1 }).await;
    inbox.sql("ALTER TABLE outbox DROP CONSTRAINT broken").await;
    eventually("it is sent", || async { rows(&outbox).await == [(1, "done".to_owned(), 1)] }).await;
}

#[tokio::test]
async fn check_names_what_is_wrong() {
    let (_outbox, inbox) = pair().await;
    for (options, code, finding) in [
        ("--queue-url=inbox:ledger", 0, "inbox:ledger has no dispatcher"),
        ("--queue-url=inbox:leger", 1, "create it with `outbox migrate --schema leger --inbox`"),
        ("--queue-url=inbox:public", 1, "schema public is an outbox"),
        ("--queue-url=inbox:ledger@bank", 1, "BANK_DATABASE_URL is not set"),
        ("--queue-url=inbox:ledger --schema=ledger", 1, "an inbox cannot be sent to"),
        ("--route=a=inbox:ledger,b=webhook:http://127.0.0.1:1 --lease=10m", 1, "lease"),
    ] {
        let ran = run(&inbox.database, &format!("check --json {options}"));
        assert_eq!(ran.code, code, "{options}: {ran}");
        assert_has(&ran.stdout, finding);
    }
}

#[test]
fn a_url_in_place_of_a_name_is_not_echoed() {
    const URL: &str = "postgres://ann:s3cret@127.0.0.1:1/bank";
    for option in
        [format!("--route=a=inbox:ledger@{URL}"), format!("--queue-url=inbox:{URL}"), format!("--route=a={URL}")]
    {
        let ran = Outbox::new().env("DATABASE_URL", "postgres://127.0.0.1:1/shop").run(&["run", &option]);
        assert_has(&ran, "inbox:SCHEMA");
        assert!(!ran.to_string().contains("s3cret"), "{ran}");
    }
}

#[tokio::test]
async fn the_receiver_role_is_enough() {
    let (outbox, inbox) = pair().await;
    let name = format!("direct_{:x}", rand::random::<u64>());
    let mut roles = Vec::new();
    for ran in [
        run(&inbox.database, &format!("migrate --json --roles={name}")),
        inbox.run(&format!("migrate --inbox --json --roles={name}_in")),
    ] {
        roles.extend(serde_json::from_value::<Vec<String>>(ran.json()["roles"].take()).unwrap());
    }
    seed(&outbox, &[("a", "Paid")]).await;
    let url = format!("{}?options=-crole%3D{name}_dispatcher", inbox.database.url());
    let drain = || Outbox::new().env("DATABASE_URL", &url).run(&["run", "--drain", ROUTE]);
    assert_has(&drain(), "grant the inbox's role PREFIX_receiver");
    inbox.sql(&format!("GRANT {name}_in_receiver TO {name}_dispatcher")).await;
    let ran = drain();
    assert_has(&ran, "1 published");
    assert_has(&ran, "inbox:ledger has no dispatcher");
    inbox.sql(&format!("DROP OWNED BY {0}; DROP ROLE {0}", roles.join(","))).await;
}

#[tokio::test]
async fn a_hold_knows_it_by_its_name() {
    let (outbox, inbox) = pair().await;
    send(&inbox);
    seed(&outbox, &[("a", "Paid")]).await;
    assert_has(&run(&inbox.database, "hold --destination=inbox:ledger --reason=x"), "exit 0");
    send(&inbox);
    assert_eq!(stored(&inbox).await, [""; 0]);
}

#[tokio::test]
async fn a_loss_is_found_and_resent_at_once() {
    let (outbox, inbox) = pair().await;
    seed(&outbox, &[("a", "Placed"), ("a", "Paid")]).await;
    send(&inbox);
    inbox.sql("DELETE FROM outbox WHERE event_type = 'Paid'; DELETE FROM outbox_received WHERE outbox_id = 2").await;
    let reconcile = || {
        let outbox = Outbox::on(&inbox.database).env("CONSUMER_DATABASE_URL", inbox.database.url());
        outbox.run(&["reconcile", "--consumer-schema=ledger", "--older-than=0s", "--json"])
    };
    let report = TempFile::new(reconcile().stdout);
    let resend = format!("resend missing --from={} --destination=inbox:ledger --reason=restore --yes", report.path());
    assert_has(&run(&inbox.database, &resend), "exit 0");
    assert_eq!(stored(&inbox).await, ["shop/1 Placed pending", "shop/2 Paid pending"]);
    inbox.dispatch();
    assert_eq!(reconcile().code, 0);
}

/// The first message is sent by both paths, as after a crash during the change.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_to_a_queue_keeps_order_and_requests() {
    let ((outbox, inbox), queue, handler) = (pair().await, Queue::fifo().await, Handler::start());
    let message = NewMessage::from_text("order", "a", "Paid", "<ü id=\"9007199254740993\"/>").header("tenant", "7");
    let write = async || {
        let mut tx = outbox.pool().begin().await.unwrap();
        enqueue(&mut tx, &message).await.unwrap();
        tx.commit().await.unwrap();
    };
    write().await;
    send(&inbox);
    send_again(&outbox).await;
    write().await;
    let ran = Outbox::on(&inbox.database).with_aws().run(&["run", "--drain", "--queue-url", queue.url()]);
    assert_has(&ran, "2 published");
    let received = inbox.ok(&format!("receive --drain --queue-url={} --webhook={}", queue.url(), handler.url()));
    assert_has(&received, "1 stored, 1 duplicate, 0 gated");

    let mut events: Vec<_> = handler.requests().iter().map(test_support::handler::Request::json).collect();
    assert_eq!(events.iter().map(|event| &event["id"]).collect::<Vec<_>>(), ["1", "2"]);
    for event in &mut events {
        event.as_object_mut().unwrap().retain(|name, _| !["id", "idempotencykey", "time"].contains(&name.as_str()));
    }
    assert_eq!(events[0], events[1]);
}
