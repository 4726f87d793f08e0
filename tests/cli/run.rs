//! `outbox run`: what it refuses before it claims anything.

use ordered_outbox::operator::Action;
use test_support::program::Outbox;
use test_support::queue::Queue;
use test_support::{Database, Postgres, execute, seed};

const QUEUE: &str = "--queue-url=http://sqs/1/orders.fifo";

/// Refused by the command line alone: there is no database in sight.
fn refused(args: &[&str]) -> String {
    let args = [&["run"], args].concat();
    Outbox::new().run(&args).to_string()
}

/// A database and a queue with which nothing is wrong.
struct Sound {
    database: Database,
    queue: Queue,
}

impl Sound {
    async fn new() -> Self {
        Self { database: Database::new().await, queue: Queue::fifo().await }
    }

    /// Refused for these arguments and variables alone.
    fn refused(&self, args: &[&str], variables: &[(&str, &str)]) -> String {
        let outbox = Outbox::on(&self.database).with_aws().env("OUTBOX_QUEUE_URL", self.queue.url());
        let outbox = variables.iter().fold(outbox, |outbox, (name, value)| outbox.env(name, value));
        outbox.run(&[&["run", "--drain"], args].concat()).to_string()
    }
}

#[tokio::test]
async fn settings_that_would_break_a_promise_are_bad_usage() {
    let sound = Sound::new().await;
    let refused = |args: &[&str]| sound.refused(args, &[]);
    insta::assert_snapshot!(
        [
            refused(&["--publish-timeout=60s", "--lease=60s"]),
            refused(&["--publish-timeout=2m", "--lease=60s"]),
            refused(&["--lease=4m"]),
            refused(&["--batch-size=0"]),
            refused(&["--batch-size=10001"]),
            refused(&["--run-length=0"]),
            refused(&["--concurrency=0"]),
            refused(&["--max-attempts=0"]),
            refused(&["--group-batching=11"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: publish timeout 1m is too long for the lease 1m: choose at most half of it, for example 10s and 60s
        exit 2
        stderr: outbox: publish timeout 2m is too long for the lease 1m: choose at most half of it, for example 10s and 60s
        exit 2
        stderr: outbox: lease 4m exceeds half the 5-minute SQS deduplication window: choose 150s or less
        exit 2
        stderr: outbox: batch size 0 is invalid: choose 1 to 10000 rows
        exit 2
        stderr: outbox: batch size 10001 is invalid: choose 1 to 10000 rows
        exit 2
        stderr: outbox: run length is 0: choose 1 or more
        exit 2
        stderr: outbox: concurrency is 0: choose 1 or more
        exit 2
        stderr: outbox: max attempts is 0: choose 1 or more
        exit 2
        stderr: outbox: group batching 11 is invalid: leave it unset to keep the order, or choose 1 to 10 messages of an aggregate in one request
        exit 2
        "
    );
}

#[test]
fn values_that_make_no_sense_are_bad_usage() {
    insta::assert_snapshot!(
        [
            refused(&[QUEUE, "--lease=0s"]),
            refused(&[QUEUE, "--lease", "-5s"]),
            refused(&[QUEUE, "--lease=60"]),
            refused(&[QUEUE, "--publish-timeout=0s"]),
            refused(&[QUEUE, "--poll-interval=0ms"]),
            refused(&[QUEUE, "--backoff-base=0s"]),
            refused(&[QUEUE, "--backoff-cap=584554530000y"]),
            refused(&[QUEUE, "--batch-size=-1"]),
            refused(&[QUEUE, "--batch-size=many"]),
            refused(&[QUEUE, "--owner="]),
            refused(&[QUEUE, "--source= "]),
            refused(&[QUEUE, "--database-connections=2"]),
            refused(&[QUEUE, "--log=ordered_outbox=loud"]),
        ]
        .join("\n"),
        @"
    stderr: outbox: invalid value '0s' for '--lease <DURATION>': must be greater than zero
    exit 2
    stderr: outbox: invalid value '-5s' for '--lease <DURATION>': expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d
    exit 2
    stderr: outbox: invalid value '60' for '--lease <DURATION>': expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d
    exit 2
    stderr: outbox: invalid value '0s' for '--publish-timeout <DURATION>': must be greater than zero
    exit 2
    stderr: outbox: invalid value '0ms' for '--poll-interval <DURATION>': must be greater than zero
    exit 2
    stderr: outbox: invalid value '0s' for '--backoff-base <DURATION>': must be greater than zero
    exit 2
    stderr: outbox: invalid value '584554530000y' for '--backoff-cap <DURATION>': expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d
    exit 2
    stderr: outbox: invalid value '-1' for '--batch-size <MESSAGES>': expected an integer from 0 to 4294967295
    exit 2
    stderr: outbox: invalid value 'many' for '--batch-size <MESSAGES>': expected an integer from 0 to 4294967295
    exit 2
    stderr: outbox: invalid value '' for '--owner <NAME>': must not be empty
    exit 2
    stderr: outbox: invalid value ' ' for '--source <NAME>': must not be empty
    exit 2
    stderr: outbox: invalid value '2' for '--database-connections <CONNECTIONS>': 2 is not in 3..=1000
    exit 2
    stderr: outbox: log filter `ordered_outbox=loud` is invalid: use error, warn, info, debug, trace or off, or `warn,ordered_outbox=debug` to set a level per module
    exit 2
    "
    );
}

#[tokio::test]
async fn exactly_one_way_of_routing_is_required() {
    let sound = Sound::new().await;
    // a variable that is set to nothing is not set
    let without_queue = |args: &[&str]| sound.refused(args, &[("OUTBOX_QUEUE_URL", "")]);
    let with_queue = |args: &[&str]| sound.refused(args, &[]);
    insta::assert_snapshot!(
        [
            without_queue(&[]),
            without_queue(&["--queue-url=orders.fifo"]),
            without_queue(&["--route=order"]),
            without_queue(&["--route==http://sqs/1/orders.fifo"]),
            without_queue(&["--route=order="]),
            without_queue(&["--route=order=orders.fifo"]),
            without_queue(&["--route=order=http://sqs/1/a.fifo", "--route=order=http://sqs/1/b.fifo"]),
            with_queue(&["--route=order=http://sqs/1/orders.fifo"]),
        ]
        .join("\n"),
        @r"
        stderr: outbox: no destination is set: use --destination or --webhook for all messages, or --route per aggregate type
        exit 2
        stderr: outbox: invalid value 'orders.fifo' for '--queue-url <URL>': expected a queue URL (see `aws sqs get-queue-url`), a topic ARN (see `aws sns list-topics`), kafka:TOPIC or inbox:SCHEMA
        exit 2
        stderr: outbox: invalid value 'order' for '--route <AGGREGATE_TYPE=URL>': expected AGGREGATE_TYPE=URL, for example order=https://sqs.eu-west-1.amazonaws.com/123/orders.fifo
        exit 2
        stderr: outbox: invalid value '=http://sqs/1/orders.fifo' for '--route <AGGREGATE_TYPE=URL>': expected AGGREGATE_TYPE=URL, for example order=https://sqs.eu-west-1.amazonaws.com/123/orders.fifo
        exit 2
        stderr: outbox: invalid value 'order=' for '--route <AGGREGATE_TYPE=URL>': expected AGGREGATE_TYPE=URL, for example order=https://sqs.eu-west-1.amazonaws.com/123/orders.fifo
        exit 2
        stderr: outbox: invalid value 'order=orders.fifo' for '--route <AGGREGATE_TYPE=URL>': expected a queue URL (see `aws sqs get-queue-url`), a topic ARN (see `aws sns list-topics`), kafka:TOPIC or inbox:SCHEMA
        exit 2
        stderr: outbox: aggregate type `order` has two routes, one to http://sqs/1/a.fifo: keep one of them, or reach several consumers through an SNS or Kafka topic
        exit 2
        stderr: outbox: --destination (or --queue-url) and --route are both given (OUTBOX_QUEUE_URL and OUTBOX_ROUTES count too): keep one of them
        exit 2
        "
    );
}

#[tokio::test]
async fn the_environment_is_refused_as_the_command_line_is() {
    let sound = Sound::new().await;
    let refused = |name, value| sound.refused(&[], &[(name, value)]);
    insta::assert_snapshot!(
        [
            refused("OUTBOX_LEASE", "10m"),
            refused("OUTBOX_PUBLISH_TIMEOUT", "soon"),
            refused("OUTBOX_BATCH_SIZE", "0"),
            refused("OUTBOX_GROUP_BATCHING", "11"),
            refused("OUTBOX_ROUTES", "order=http://sqs/1/a.fifo,payment=http://sqs/1/b.fifo"),
            refused("OUTBOX_QUEUE_URL", ""),
        ]
        .join("\n"),
        @r"
        stderr: outbox: lease 10m exceeds half the 5-minute SQS deduplication window: choose 150s or less
        exit 2
        stderr: outbox: invalid value 'soon' for '--publish-timeout <DURATION>': expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d
        exit 2
        stderr: outbox: batch size 0 is invalid: choose 1 to 10000 rows
        exit 2
        stderr: outbox: group batching 11 is invalid: leave it unset to keep the order, or choose 1 to 10 messages of an aggregate in one request
        exit 2
        stderr: outbox: --destination (or --queue-url) and --route are both given (OUTBOX_QUEUE_URL and OUTBOX_ROUTES count too): keep one of them
        exit 2
        stderr: outbox: no destination is set: use --destination or --webhook for all messages, or --route per aggregate type
        exit 2
        "
    );
}

#[tokio::test]
async fn an_option_overrides_its_variable() {
    let sound = Sound::new().await;
    let ran = sound.refused(&["--lease", "60s"], &[("OUTBOX_LEASE", "10m"), ("OUTBOX_ROUTES", "")]);
    assert!(ran.ends_with("exit 0"), "{ran}");
}

#[tokio::test]
async fn all_problems_are_reported_with_one_exit_code() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let missing = Queue::fifo().await;
    missing.delete().await;
    let args = ["run", "--lease=4m", "--batch-size=0", "--queue-url", missing.url()];
    let ran = Outbox::on(&database).with_aws().run(&args).to_string();
    let told = ran.replace(missing.url(), "URL").replace(database.name(), "DATABASE");
    insta::assert_snapshot!(told, @r"
        stderr: outbox: lease 4m exceeds half the 5-minute SQS deduplication window: choose 150s or less
        stderr: outbox: batch size 0 is invalid: choose 1 to 10000 rows
        stderr: outbox: database DATABASE has no outbox in schema public: run `outbox migrate` first
        stderr: outbox: there is no queue URL (AWS.SimpleQueueService.NonExistentQueue): create it, or correct account, region and name in the URL
        exit 1
        ");
    let ran = Outbox::new().run(&["run", "--lease=2h", "--json"]).to_string();
    insta::assert_snapshot!(ran, @r#"
        stderr: {"error":"lease 2h is too long: choose 1h or less, and 150s or less with SQS or SNS"}
        stderr: {"error":"no destination is set: use --destination or --webhook for all messages, or --route per aggregate type"}
        stderr: {"error":"DATABASE_URL is not set: set it to postgres://user:password@host:5432/database, or use --database-url-file"}
        exit 2
        "#);
}

#[tokio::test]
async fn a_drain_fails_on_leftovers_only_if_asked() {
    let sound = Sound::new().await;
    let store = sound.database.store().await;
    let drain = |args: &[&str]| sound.refused(&[&["--log=off"], args].concat(), &[]);
    let mut told = Vec::new();
    // SQS takes no U+FFFE in a body; JSON and PostgreSQL do
    seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
    execute(&store, "UPDATE outbox SET payload = to_jsonb(U&'\\FFFE'::text) WHERE id = 1").await;
    told.push(drain(&["--fail-if-left"]));
    told.push(drain(&[]));
    Action::skip("ann", "why").apply(&store, 1).await.unwrap();
    seed(&store, &[("scheduled", "a"), ("tried", "a")]).await;
    execute(&store, "UPDATE outbox SET available_at = now() + interval '1 hour' WHERE id > 2").await;
    execute(&store, "UPDATE outbox SET first_tried_at = now() WHERE id = 4").await;
    told.push(drain(&["--fail-if-left"]));
    execute(&store, "DELETE FROM outbox WHERE id = 4").await;
    told.push(drain(&["--fail-if-left"]));
    insta::assert_snapshot!(told.join("\n"), @r"
    claimed 2: 0 published, 1 dead, 1 released
    stderr: outbox: unsent messages remain: 1 dead, 0 waiting for a retry; see `outbox blocked` and `outbox status`
    exit 1
    claimed 0: 0 published
    exit 0
    claimed 1: 1 published
    stderr: outbox: unsent messages remain: 0 dead, 1 waiting for a retry; see `outbox blocked` and `outbox status`
    exit 1
    claimed 0: 0 published
    exit 0
    ");
}
