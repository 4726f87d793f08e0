//! `outbox check`: everything is checked, every problem comes with its remedy, and nothing changes.

use serde_json::{Value, json};

use test_support::program::{Outbox, Ran, filtered, with_newest};
use test_support::queue::Queue;
use test_support::sqs::{Fault, Sqs};
use test_support::{Database, Postgres, execute, rows, seed};

fn check(database: &Database, queue: &Queue, args: &[&str]) -> Ran {
    Outbox::on(database).with_aws().env("OUTBOX_QUEUE_URL", queue.url()).run(&[&["check"], args].concat())
}

/// What differs from server to server.
fn stable(assert: impl FnOnce()) {
    let mut settings = insta::Settings::clone_current();
    settings.add_filter(r"PostgreSQL 1[89]\.\d+", "PostgreSQL 18.X");
    settings.add_filter(r"\d+m?s apart, accurate to \d+ms", "N apart, accurate to N");
    settings.add_filter(r"room for \d+ connections", "room for N connections");
    settings.add_filter(r"\b[0-9a-f]{12}\b", "SOURCE");
    settings.bind(|| filtered(assert));
}

#[tokio::test]
async fn all_is_well_where_all_is_well_and_no_row_or_queue_is_touched() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    let before = rows(&store).await;
    stable(|| {
        let ran = check(&database, &queue, &["--listen=127.0.0.1:9464", "--drain"]);
        insta::assert_snapshot!(with_newest(&ran.to_string()), @r"
        state  check                found
        ok     lease                publish timeout 10s, lease 1m, SQS drops duplicates for 5m
        ok     settings             500 rows per claim, 64 requests in flight
        ok     connection           outbox@HOST:PORT/DATABASE
        ok     database version     PostgreSQL 18.X
        ok     writable             the server accepts writes
        ok     isolation level      read committed
        ok     planner settings     set as required
        ok     pool size            4 connections: one for claims, one for results, the rest for maintenance
        ok     clock skew           N apart, accurate to N
        ok     schema version       NEWEST, in schema public
        ok     privileges           the role has all privileges that a dispatcher needs
        ok     indexes              8 present and valid
        ok     schema drift         none
        ok     statements           these writes succeed in a dry run: dispatch, delivery to handlers, catch-up, gates and holds, erase, move, resend, consumers, purge, enqueue
        ok     identity             dispatchers use the stored source
        ok     route conflicts      no running dispatcher uses another destination
        ok     source name          SOURCE
        ok     SDK retries          2 attempts of 4s 450ms within 9s, publish timeout 10s
        ok     credentials          found by the AWS default chain
        ok     region               us-east-1
        ok     queue                exists, and accepts messages of up to 1048576 bytes
        ok     FIFO                 keeps order
        ok     deduplication scope  queue
        ok     throughput limit     300 requests per second of up to 10 messages
        ok     encryption           no KMS key is needed
        ok     permission to send   SQS authorized a deliberately invalid test request
        ok     pool budget          one replica opens up to 5 connections to DATABASE, and keeps 2 when idle, not counting the pools of your application and its handlers; the limits now have room for N connections

        27 checks: 27 ok
        exit 0
        ");
    });
    let ran = check(&database, &queue, &["--json"]);
    let report = ran.json();
    assert_eq!((ran.code, ran.stderr.as_str(), &report["ok"]), (0, "", &json!(true)), "{ran}");
    for check in report["checks"].as_array().unwrap() {
        assert_eq!(check["state"], "ok", "{check}");
        let is_of_the_queue = check["subject"] == json!(queue.url());
        assert!(is_of_the_queue || check["subject"] == Value::Null, "{check}");
    }
    assert_eq!(rows(&store).await, before);
    assert_eq!(queue.receive_all().await, []);
}

#[tokio::test]
async fn group_batching_to_a_queue_is_a_warning() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let ran = check(&database, &queue, &["--group-batching=5"]);
    let line = ran.stdout.lines().find(|line| line.contains("group batching")).unwrap();
    assert!(ran.code == 0 && line.starts_with("warning") && line.contains("can reorder"), "{ran}");
}

#[tokio::test]
async fn every_problem_is_in_one_report_with_its_remedy() {
    let (database, queue) = (Database::unmigrated(Postgres::Latest).await, Queue::fifo().await);
    queue.delete().await;
    let ran = check(&database, &queue, &["--lease=4m", "--publish-timeout=3m", "--source=größe"]);
    stable(|| {
        insta::assert_snapshot!(ran.to_string().replace(queue.url(), "URL"), @r#"
        state    check             found
        problem  lease             publish timeout 3m is too long for the lease 4m: choose at most half of it, for example 10s and 60s
        problem  lease             lease 4m exceeds half the 5-minute SQS deduplication window: choose 150s or less
        ok       settings          500 rows per claim, 64 requests in flight
        ok       connection        outbox@HOST:PORT/DATABASE
        ok       database version  PostgreSQL 18.X
        ok       writable          the server accepts writes
        ok       isolation level   read committed
        ok       planner settings  set as required
        ok       pool size         4 connections: one for claims, one for results, the rest for maintenance
        ok       clock skew        N apart, accurate to N
        problem  schema version    database DATABASE has no outbox in schema public: run `outbox migrate` first
        unknown  privileges        fix the schema version first, then check again
        unknown  indexes           fix the schema version first, then check again
        problem  source name       source name "größe" is invalid: choose 1 to 107 ASCII letters, digits and punctuation, no space
        ok       SDK retries       2 attempts of 1m 20s 950ms within 2m 42s, publish timeout 3m
        ok       credentials       found by the AWS default chain
        ok       region            us-east-1
        problem  queue             there is no queue URL (AWS.SimpleQueueService.NonExistentQueue): create it, or correct account, region and name in the URL
        ok       pool budget       one replica opens up to 5 connections to DATABASE, and keeps 2 when idle, not counting the pools of your application and its handlers; the limits now have room for N connections

        19 checks: 12 ok, 2 unknown, 5 problems
        stderr: outbox: 19 checks: 12 ok, 2 unknown, 5 problems: apply the remedies in the report, then check again
        exit 1
        "#);
    });
}

#[tokio::test]
async fn a_warning_is_no_failure() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let ran = check(&database, &queue, &["--expected-rate=2000"]);
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran}");
    assert!(ran.stdout.contains("warning  throughput limit") && ran.stdout.ends_with("26 ok, 1 warning\n"), "{ran}");
    let too_much = check(&database, &queue, &["--expected-rate=20000", "--json"]);
    assert_eq!(too_much.code, 1, "{too_much}");
    assert_eq!(too_much.json()["ok"], json!(false));
    assert!(too_much.json_error().starts_with("27 checks: 26 ok, 1 problem"), "{too_much}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nobody_can_know_fails_a_check_and_is_a_warning_in_the_log_of_a_run() {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let url = sqs.create("orders.fifo", &[]);
    sqs.script(|request| (request.sends() && !request.offers()).then_some(Fault::Refused(400, "NeverHeardOf")));
    let outbox = || Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
    let ran = outbox().run(&["check", "--queue-url", &url]);
    assert_eq!(ran.code, 1, "{ran}");
    assert!(ran.stdout.contains("unknown  permission to send"), "{ran}");
    let ran = outbox().run(&["run", "--drain", "--queue-url", &url]);
    assert_eq!(ran.code, 0, "{ran}");
    assert!(ran.stderr.contains("HTTP 400: NeverHeardOf") && ran.stderr.contains("WARN"), "{ran}");
}

#[tokio::test]
async fn the_checks_of_a_start_are_those_of_check() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    execute(&database.store().await, "DROP INDEX outbox_leased").await;
    let remedy = "index outbox_leased is missing: CREATE INDEX CONCURRENTLY outbox_leased ON outbox USING btree \
                  (lease_until, id) WHERE (status = 'processing'::text)";
    let checked = check(&database, &queue, &[]);
    assert!(checked.code == 1 && checked.stdout.contains(remedy), "{checked}");
    let run = Outbox::on(&database).with_aws().run(&["run", "--drain", "--queue-url", queue.url()]);
    assert_eq!(run.to_string(), format!("stderr: outbox: {remedy}\nexit 1"));
}

#[tokio::test]
async fn the_queues_are_named_where_there_are_several() {
    let (database, orders, payments) = (Database::new().await, Queue::fifo().await, Queue::fifo().await);
    payments.delete().await;
    let routes = format!("order={},payment={}", orders.url(), payments.url());
    let ran = Outbox::on(&database).with_aws().env("OUTBOX_ROUTES", &routes).run(&["check"]);
    assert!(ran.stdout.contains(&format!("queue of {}", orders.url())), "{ran}");
    assert!(ran.stdout.contains(&format!("queue of {}", payments.url())), "{ran}");
}

#[test]
fn no_secret_of_a_url_or_of_the_environment_is_shown() {
    let url = "https://user:hunter2@sqs.us-east-1.amazonaws.com/1/orders.fifo?key=hunter2";
    let outbox = || {
        let outbox = Outbox::new().env("AWS_REGION", "us-east-1").env("AWS_ACCESS_KEY_ID", "hunter2");
        let outbox = outbox.env("AWS_SECRET_ACCESS_KEY", "hunter2").env("OUTBOX_QUEUE_URL", url);
        outbox.env("DATABASE_URL", "postgres://outbox:hunter2@127.0.0.1:1/outbox")
    };
    for args in [&["check"][..], &["check", "--json"], &["run"]] {
        let ran = outbox().run(args);
        assert_eq!(ran.code, 1, "{ran}");
        assert!(!ran.to_string().contains("hunter2"), "{ran}");
    }
}

#[tokio::test]
async fn a_system_without_certificate_authorities_is_a_problem_with_a_remedy_and_no_panic() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let outbox = Outbox::on(&database).with_aws().env("SSL_CERT_FILE", "/dev/null");
    let ran = outbox.run(&["run", "--drain", "--queue-url", queue.url()]);
    insta::assert_snapshot!(ran, @r"
    stderr: outbox: no trusted CA certificates found: install them (Debian: apt-get install ca-certificates), or set SSL_CERT_FILE to a CA bundle
    exit 1
    ");
}

#[tokio::test]
async fn a_retention_is_checked_for_its_length_and_for_the_right_to_delete() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let retention = |value: &str| {
        let ran = check(&database, &queue, &["--json", "--retention", value]);
        let told = ran.json()["checks"].as_array().unwrap().clone();
        let of_it =
            told.iter().filter(|check| check["finding"].as_str().unwrap().contains("DELETE") || check["state"] != "ok");
        let of_it: Vec<_> = of_it.map(|check| format!("{} {}", check["state"], check["finding"])).collect();
        (ran.code, of_it.join("\n"))
    };
    assert_eq!(retention("7d"), (0, r#""ok" "DELETE on outbox, outbox_guard and outbox_replaced""#.to_owned()));
    let short = r#""problem" "retention 10s is too short: keep done messages for 5m or longer, for example 7d""#;
    assert!(matches!(retention("10s"), (1, told) if told.starts_with(short)), "{:?}", retention("10s"));
}
