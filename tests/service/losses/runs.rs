//! By default, a queue gets an aggregate's run in one request, if its inbox is known to wait (P2, P3).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use ordered_outbox::service::Service;
use test_support::eventually;
use test_support::program::{self, Ran};
use test_support::sqs::{Entry, EntryFault, Fault, Sqs};

use super::{ORDERS, Pipeline, QUEUE, REFUSAL, message, order_and_event, schedule_of, start_receiver};
use crate::fixture::{App, STEP, start};
use crate::guest::sdk_config;

const INVALID: EntryFault = EntryFault::Refused("InvalidMessageContents", true);

/// The order whose events show whether runs are sent. Its number is no other's.
const PROBE: usize = ORDERS;

impl Pipeline {
    /// Sends two events of a further order in one transaction. Returns whether they shared a request.
    async fn sends_run(&self) -> bool {
        let largest = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&largest);
        self.sqs.script(move |request| {
            seen.fetch_max(if request.offers() { request.entries.len() } else { 0 }, SeqCst);
            None
        });

        self.producer.enqueue([1, 2].map(|event| message(STEP, PROBE, event))).await;
        self.until_sent().await;
        self.sqs.heal();
        largest.load(SeqCst) > 1
    }

    /// Leaves no entry of the probes behind.
    pub(super) async fn until_runs(&self) {
        eventually("the queue gets runs", || self.sends_run()).await;

        let sent = self.producer.texts("SELECT status FROM outbox").await.len();
        eventually("the probes are applied", || async { self.consumer.entries().await.len() == sent }).await;
        self.consumer.sql("DELETE FROM entries").await;
    }

    /// Sends three events of the first order, and returns the id of the second, which the queue refuses for good.
    async fn overtaken_gate(&self) -> String {
        self.sqs.script(|request| {
            let refuse_second = |entry: &Entry| (entry.body == "\"0 2\"").then_some(INVALID);
            request.offers().then(|| Fault::Entries(request.entries.iter().map(refuse_second).collect()))
        });
        let ids = self.producer.enqueue([1, 2, 3].map(|event| message(STEP, 0, event))).await;

        let unsent = "SELECT status || ' ' || (payload #>> '{}') FROM outbox WHERE status <> 'done'";
        eventually("one is overtaken", || async { self.producer.texts(unsent).await == ["dead 0 2"] }).await;
        eventually("its order waits", || async { self.waiting_orders().await == 1 }).await;
        self.until_applied(&["0 1"]).await;
        self.sqs.heal();
        ids[1].to_string()
    }

    async fn until_applied(&self, expected: &[&str]) {
        eventually("they are applied", || async { self.consumer.entries().await.len() >= expected.len() }).await;
        assert_eq!(self.consumer.entries().await, expected);
    }
}

/// The services run on this thread, so the command must not block it.
async fn try_run(app: &App, stdin: &str, command: String) -> Ran {
    let program = program::Outbox::on(&app.database).stdin(stdin);
    tokio::task::spawn_blocking(move || program.run(&command.split(' ').collect::<Vec<_>>())).await.unwrap()
}

async fn run(app: &App, stdin: &str, command: String) -> Ran {
    let ran = try_run(app, stdin, command).await;
    assert_eq!(ran.code, 0, "{ran}");
    ran
}

#[tokio::test]
async fn without_a_schedule_no_run_is_sent_and_status_says_why() {
    let pipeline = Pipeline::start().await;

    assert!(!pipeline.sends_run().await);

    let status = run(&pipeline.producer, "", "status".into()).await;
    assert!(status.stdout.contains("since no scheduled reconciliation has seen its inbox"), "{status}");
    pipeline.stop().await;
}

#[tokio::test]
async fn a_schedule_whose_inbox_does_not_read_the_queue_allows_no_run() {
    let stranger = App::new().await;
    stranger.consumer().migrate().await.unwrap();
    let pipeline = Pipeline::with_sender(|sender, _| sender.reconcile(schedule_of(&stranger))).await;
    let obstacles = "SELECT obstacle FROM outbox_queue_reader";
    eventually("it has looked", || async { pipeline.producer.texts(obstacles).await == ["not_reading"] }).await;

    assert!(!pipeline.sends_run().await);

    let status = run(&pipeline.producer, "", "status".into()).await;
    assert!(status.stdout.contains("since no running receiver of ledger was reading it"), "{status}");
    pipeline.stop().await;
}

#[tokio::test]
async fn status_says_that_a_queue_gets_runs() {
    let pipeline = Pipeline::with_runs().await;

    let status = run(&pipeline.producer, "", "status".into()).await;

    assert!(status.stdout.contains("orders.fifo gets runs of up to ten messages"), "{status}");
    pipeline.stop().await;
}

#[tokio::test]
async fn runs_end_once_the_inbox_is_seen_on_an_older_schema() {
    let pipeline = Pipeline::with_runs().await;

    pipeline.consumer.sql("DELETE FROM ledger.outbox_migrations WHERE version >= 67").await;

    eventually("the queue gets no runs", || async { !pipeline.sends_run().await }).await;
    assert_eq!(pipeline.producer.texts("SELECT obstacle FROM outbox_queue_reader").await, ["old_schema"]);
    pipeline.stop().await;
}

#[tokio::test]
async fn partly_refused_runs_are_applied_in_order_even_if_the_wait_is_off() {
    let pipeline = Pipeline::with_runs().await;
    pipeline.consumer.sql("SELECT ledger.outbox_set_waiting(false)").await;
    let mut refused = std::collections::HashSet::new();
    pipeline.sqs.script(move |request| {
        let refuse_one_in_five = |entry: &Entry| {
            let (order, event) = order_and_event(&entry.body);
            (event % 5 == order % 5 && refused.insert((order, event))).then_some(REFUSAL)
        };
        request.offers().then(|| Fault::Entries(request.entries.iter().map(refuse_one_in_five).collect()))
    });

    pipeline.send(STEP, 1..=20).await;

    assert!(pipeline.sqs.delivered().values().any(|ids| !ids.is_sorted()), "no event was overtaken");
    run(&pipeline.producer, "", "verify".into()).await;
    pipeline.assert_complete(20).await;
}

#[tokio::test]
async fn a_retry_of_an_overtaken_gate_takes_its_place() {
    let pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;
    run(&pipeline.producer, "", "verify".into()).await;

    run(&pipeline.producer, "", format!("retry {id}")).await;

    pipeline.until_applied(&["0 1", "0 2", "0 3"]).await;
    pipeline.stop().await;
}

#[tokio::test]
async fn a_retried_gate_is_in_flight_while_it_is_in_the_queue() {
    let pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;
    pipeline.sqs.withhold(QUEUE);
    run(&pipeline.producer, "", format!("retry {id}")).await;
    pipeline.until_sent().await;

    let program =
        program::Outbox::on(&pipeline.producer.database).env("CONSUMER_DATABASE_URL", pipeline.consumer.database.url());
    let ran =
        tokio::task::spawn_blocking(move || program.run(&["reconcile", "--consumer-schema=ledger"])).await.unwrap();

    assert!(ran.code == 0 && ran.stdout.contains("1 possibly still in flight"), "{ran}");
    pipeline.stop().await;
}

#[tokio::test]
async fn a_replacement_of_an_overtaken_gate_takes_its_place() {
    let pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;

    run(&pipeline.producer, "\"0 20\"", format!("replace {id} --payload-file=- --reason=test")).await;

    pipeline.until_applied(&["0 1", "0 20", "0 3"]).await;
    pipeline.stop().await;
}

#[tokio::test]
async fn an_overtaken_gate_cannot_leave_its_aggregate() {
    let pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;

    let ran = try_run(&pipeline.producer, "", format!("replace {id} --set-aggregate-id=other --reason=test")).await;

    assert!(ran.code != 0 && ran.stderr.contains("would wait for this one in vain"), "{ran}");
    pipeline.stop().await;
}

// P10
#[tokio::test]
async fn a_message_that_has_overtaken_a_gate_is_not_resent() {
    let pipeline = Pipeline::with_runs().await;
    pipeline.overtaken_gate().await;

    let obstacles = "SELECT coalesce(outbox_resend_obstacle(id, false), 'none') FROM outbox
                     WHERE aggregate_id = 'order-0' AND status = 'done' ORDER BY id";

    assert_eq!(pipeline.producer.texts(obstacles).await, ["none", "unsendable"]);
    pipeline.stop().await;
}

#[tokio::test]
async fn a_skip_of_an_overtaken_gate_ends_the_wait_and_reaches_no_function() {
    let pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;
    let blocked = run(&pipeline.consumer, "", "blocked --schema=ledger".into()).await;
    assert!(blocked.stdout.contains(&format!("Look for message {id} in the outbox")), "{blocked}");

    run(&pipeline.producer, "", format!("skip {id} --reason=test")).await;

    pipeline.until_applied(&["0 1", "0 3"]).await;
    let stored = "SELECT event_type FROM ledger.outbox WHERE aggregate_id = 'order-0'";
    assert_eq!(pipeline.consumer.texts(stored).await, ["Step", "Step"]);
    pipeline.stop().await;
}

#[tokio::test]
async fn status_counts_a_skipped_message_until_its_notice_is_sent() {
    const UNSENT: &str = "an inbox may still wait for 1 message that an operator has skipped here";
    let pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;
    let status = || async { run(&pipeline.producer, "", "status".into()).await.stdout };
    run(&pipeline.producer, "", "hold order-0 --reason=test".into()).await;

    run(&pipeline.producer, "", format!("skip {id} --reason=test")).await;
    let report = status().await;
    assert!(report.contains(UNSENT), "{report}");

    run(&pipeline.producer, "", "unhold order-0".into()).await;
    eventually("the wait ends", || async { pipeline.waiting_orders().await == 0 }).await;
    eventually("the notice is recorded", || async { !status().await.contains(UNSENT) }).await;
    pipeline.stop().await;
}

#[tokio::test]
async fn a_consumer_that_is_down_gets_its_notice_when_it_is_back() {
    let mut pipeline = Pipeline::with_runs().await;
    let id = pipeline.overtaken_gate().await;
    pipeline.receiver.stop().await;
    let obstacles = "SELECT coalesce(obstacle, '') FROM outbox_queue_reader";
    eventually("it is missed", || async { pipeline.producer.texts(obstacles).await == ["not_reading"] }).await;
    run(&pipeline.producer, "", format!("skip {id} --reason=test")).await;

    pipeline.receiver = start_receiver(&pipeline.consumer, &pipeline.sqs).await;

    pipeline.until_applied(&["0 1", "0 3"]).await;
    pipeline.stop().await;
}

/// Writes messages that were first tried 20 days ago and are skipped, with the audit entries that list their notices.
async fn skip_failed(producer: &App, aggregate_type: &str, count: u32) {
    let insert = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, first_tried_at, done_at,
                             skip_reason)
         SELECT '{aggregate_type}', 'skipped-' || n, 'Step', '1', 'done', now() - interval '20 days', now(), 'failed'
         FROM generate_series(1, {count}) AS n;
         INSERT INTO outbox_audit (answered_by, action, kind, name, before, after)
         SELECT 'test', 'skip', 'message', id, '{{}}', '{{}}' FROM outbox
         WHERE aggregate_type = '{aggregate_type}'"
    );
    producer.sql(&insert).await;
}

#[tokio::test]
async fn a_notice_ends_unless_an_inbox_may_wait_for_it() {
    let (producer, sqs) = (App::new().await, Sqs::start());
    let readers = "INSERT INTO outbox_queue_reader (queue, inbox, obstacle, checked_at, waits_since, waits_until)
        SELECT queue || '.fifo', 'ledger', obstacle, now(), now() - interval '30 days', now() - age::interval
        FROM (VALUES ('down', 'not_reading', '13 days'), ('gone', 'not_reading', '15 days'),
                     ('replaced', 'no_inbox', '1 day')) AS r (queue, obstacle, age)";
    producer.sql(readers).await;

    let mut sender = Service::new("orders", producer.pool.clone()).aws_config(&sdk_config(&sqs.endpoint()));
    for name in ["down", "gone", "replaced", "plain"] {
        sender = sender.route(name, sqs.create(&format!("{name}.fifo"), &[]));
    }
    for (aggregate_type, count) in [("down", 1), ("gone", 1), ("replaced", 1), ("plain", 300), ("unrouted", 300)] {
        skip_failed(&producer, aggregate_type, count).await;
    }
    let noted = "SELECT aggregate_type FROM outbox JOIN outbox_skip_notice ON message_id = id";
    assert_eq!(producer.texts(noted).await.len(), 603);

    let running = start(sender).await;

    eventually("notices end", || async { producer.texts(noted).await.len() < 603 }).await;
    assert_eq!(producer.texts(noted).await, ["down"]);
    assert_eq!(sqs.accepted().len(), 0);
    running.stop().await;
}

#[tokio::test]
async fn a_message_without_room_for_its_link_shares_no_request_with_its_predecessor() {
    let pipeline = Pipeline::with_runs().await;
    let (sender, requests) = std::sync::mpsc::channel();
    pipeline.sqs.script(move |request| {
        if request.offers() {
            sender.send(request.entries.iter().map(|entry| order_and_event(&entry.body).1).collect::<Vec<_>>()).ok();
        }
        None
    });

    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
        SELECT 'order', 'order-0', 'Step', to_jsonb('0 ' || n),
               (SELECT coalesce(jsonb_object_agg('h' || h, 'v'), '{}') FROM generate_series(1, 7) AS h WHERE n = 3)
        FROM generate_series(1, 4) AS n ORDER BY n";
    pipeline.producer.sql(insert).await;

    pipeline.until_applied(&["0 1", "0 2", "0 3", "0 4"]).await;
    assert_eq!(requests.try_iter().collect::<Vec<_>>(), [[1, 2], [3, 4]]);
    pipeline.stop().await;
}
