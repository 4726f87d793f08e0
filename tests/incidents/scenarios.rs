//! One test per incident.

use test_support::queue::Queue;
use test_support::server::programs_of;
use test_support::topic::{self, Topic};
use tokio::process::Command;
use tokio::sync::Semaphore;

use crate::checks::{Expected, absent, assert_repaired, awaited, overtake, wait_for};
use crate::consumer::{Inbox, original_id, poll};
use crate::operator::{
    Listing, Report, listing, reconcile, repair, repair_with, resend_missing, resolve_entries, resolve_late,
};
use crate::producer::{BUSY, Producer, QUIET, Sent};
use crate::service::{Service, run, succeed, wait_until};

/// LocalStack could not keep up with the writers of all tests.
static TURNS: Semaphore = Semaphore::const_new(2);

async fn purge(queue: &Queue) {
    Box::pin(queue.client().purge_queue().queue_url(queue.url()).send()).await.unwrap();
}

async fn set_filter(topic: &Topic, subscription: &str, event_type: &str) {
    let request = topic::client(topic.endpoint()).await.set_subscription_attributes().subscription_arn(subscription);
    let policy = serde_json::json!({ "event-type": [event_type] }).to_string();
    Box::pin(request.attribute_name("FilterPolicy").attribute_value(policy).send()).await.unwrap();
}

/// The manual's "Resend to the live queue", for an inbox whose busy accounts wait for their lost messages.
async fn resend_awaited(producer: &Producer, inbox: &Service, queue: &Queue) {
    let lost = awaited(producer, inbox).await;
    producer.backdate(&lost).await;

    let report = reconcile(producer, inbox, "").await;
    assert_eq!(report.only("missing"), listing(&lost));
    resend_missing(producer, &report, queue, "").await;
}

/// The same, for a consumer that does not wait. Returns the messages that now wait as late.
async fn resend_to_live_queue(producer: &Producer, consumer: &Service, queue: &Queue) -> Vec<Sent> {
    let sent = overtake(producer, consumer).await;
    producer.backdate(&sent).await;
    let lost = absent(consumer, &sent).await;
    let (in_order, late): (Vec<Sent>, _) = lost.iter().partition(|sent| sent.entry.account == QUIET);
    assert_eq!(in_order.len(), 2, "the incident lost one booking");

    let report = reconcile(producer, consumer, "").await;
    assert_eq!(report.only("missing"), listing(&lost));
    assert_eq!(report.overtaken(), listing(&late));
    let printed = resend_missing(producer, &report, queue, "").await;
    assert!(printed.contains("admit") && printed.contains("dismiss"), "{printed}");

    wait_for(consumer, &in_order).await;
    wait_until("nothing is missing", async || reconcile(producer, consumer, "").await.count("missing") == 0).await;
    assert_eq!(reconcile(producer, consumer, "").await.only("late"), listing(&late));
    assert_eq!(listing(&absent(consumer, &late).await), listing(&late), "applied without an operator");
    late
}

/// The report for a backfill. Beyond `lacking`, it may list only what the writers have added since.
async fn report_for_backfill(producer: &Producer, inbox: &Inbox, lacking: &[Sent], filters: &str) -> Report {
    let report = reconcile(producer, &inbox.service, &format!("--older-than 0s {filters}")).await;
    let mut missing = report.only("missing");
    missing.retain(|(_, id)| *id <= lacking.last().unwrap().id);
    assert_eq!(missing, listing(lacking));
    assert_eq!(report.overtaken(), []);
    report
}

/// The manual's "Backfill through a temporary queue".
async fn backfill(producer: &Producer, inbox: &Inbox, report: &Report) {
    let temporary = Queue::fifo().await;
    resend_missing(producer, report, &temporary, "--no-hold").await;
    inbox.drain(&temporary).await;
}

#[tokio::test]
async fn a_purged_queue_is_repaired() {
    let _turn = TURNS.acquire().await;
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    let mut producer = Producer::sending_to(queue.url()).await;
    producer.book().await;
    inbox.drain(&queue).await;
    producer.start_writing(BUSY);

    producer.book().await;
    purge(&queue).await;
    let _receiver = inbox.receive(&queue);

    resend_awaited(&producer, &inbox.service, &queue).await;
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

#[tokio::test]
async fn one_repair_restores_the_order_after_a_purge() {
    let _turn = TURNS.acquire().await;
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    // The inbox begins to read, and then loses its very first messages.
    inbox.drain(&queue).await;
    let mut producer = Producer::sending_to(queue.url()).await;
    producer.book().await;
    purge(&queue).await;

    producer.start_writing(BUSY);
    let _receiver = inbox.receive(&queue);
    awaited(&producer, &inbox.service).await;

    repair(&producer, &inbox.service, 0).await;
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

#[tokio::test]
async fn without_waiting_the_suggested_commands_settle_a_purged_queue() {
    let _turn = TURNS.acquire().await;
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    sqlx::query("SELECT billing.outbox_set_waiting(false)").execute(&inbox.service.pool).await.unwrap();
    let mut producer = Producer::sending_to(queue.url()).await;
    producer.book().await;
    inbox.drain(&queue).await;
    producer.start_writing(BUSY);

    producer.book().await;
    purge(&queue).await;
    let _receiver = inbox.receive(&queue);
    let mut late = absent(&inbox.service, &overtake(&producer, &inbox.service).await).await;
    late.retain(|sent| sent.entry.account != QUIET);

    let printed = repair(&producer, &inbox.service, 1).await;
    let (omitted, admitted): &(Vec<Sent>, _) = &late.iter().partition(|sent| sent.entry.account == 0);
    resolve_late(&inbox.service, "skip --aggregate account-0", admitted.len()).await;
    let retry = printed[printed.find("retry --").unwrap()..].split('`').next().unwrap();
    inbox.service.ok(&format!("{retry} --out-of-order --yes")).await;
    assert_repaired(&mut producer, &inbox.service, Expected { admitted, omitted, ..Expected::default() }).await;
}

#[tokio::test]
async fn a_repair_ahead_of_the_queue_keeps_the_order() {
    let _turn = TURNS.acquire().await;
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    let mut producer = Producer::sending_to(queue.url()).await;
    producer.book().await;
    inbox.drain(&queue).await;
    producer.book().await;
    purge(&queue).await;
    producer.book().await;

    repair_with(&producer, &inbox.service, "--yes --without-receivers", 0).await;
    let _receiver = inbox.receive(&queue);
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

#[tokio::test]
async fn a_purged_queue_of_a_plain_consumer_is_repaired() {
    let _turn = TURNS.acquire().await;
    let (queue, consumer) = (Queue::fifo().await, Service::install("public", "migrate --consumer").await);
    let mut producer = Producer::sending_to(queue.url()).await;
    let sent = producer.book().await;
    poll(&consumer.pool, &queue).await;
    wait_for(&consumer, &sent).await;
    producer.start_writing(BUSY);

    producer.book().await;
    purge(&queue).await;

    let repair = Box::pin(async {
        let late = resend_to_live_queue(&producer, &consumer, &queue).await;
        let (omitted, admitted): &(Vec<Sent>, _) = &late.iter().partition(|sent| sent.entry.account == 0);
        resolve_entries(&consumer, "dismiss", |aggregate| aggregate == "account-0").await;
        resolve_entries(&consumer, "admit", |_| true).await;
        assert_repaired(&mut producer, &consumer, Expected { admitted, omitted, ..Expected::default() }).await;
    });
    tokio::select! {
        () = repair => {}
        () = async { loop { poll(&consumer.pool, &queue).await } } => {}
    }
}

#[tokio::test]
async fn messages_that_a_filter_dropped_are_delivered() {
    let _turn = TURNS.acquire().await;
    let (mut topic, inbox) = (Topic::alone().await, Inbox::new().await);
    let subscription = topic.subscribe(Queue::fifo().await, &[]).await;
    let mut producer = Producer::sending_to(topic.arn()).await;
    let _receiver = inbox.receive(&topic.queues[0]);
    producer.start_writing(BUSY);
    wait_for(&inbox.service, &producer.book().await).await;

    set_filter(&topic, &subscription, "booked").await;
    producer.book().await;
    set_filter(&topic, &subscription, "Booked").await;

    resend_awaited(&producer, &inbox.service, &topic.queues[0]).await;
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_restored_consumer_catches_up_in_order() {
    let _turn = TURNS.acquire().await;
    let Some((mut producer, queue, inbox)) = Box::pin(restored_from_a_dump()).await else { return };

    // A message that is on its way while the command runs can make it ask for a repetition.
    let mut restore = inbox.service.command("restore --producer shop --reason restored --yes --original");
    restore.env("SHOP_DATABASE_URL", producer.service.database.url());
    wait_until("nothing is left to do", async || {
        let output = run(&mut restore).await;
        assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
        output.status.success()
    })
    .await;
    let _receiver = inbox.receive(&queue);
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn a_restored_consumer_that_resumed_first_needs_one_repair() {
    let _turn = TURNS.acquire().await;
    let Some((mut producer, queue, inbox)) = Box::pin(restored_from_a_dump()).await else { return };
    inbox.service.ok("source --keep --reason restored").await;
    let _receiver = inbox.receive(&queue);
    awaited(&producer, &inbox.service).await;

    repair(&producer, &inbox.service, 0).await;
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

/// The inbox has lost one booking of each account, and its queue has the next. `None` without PostgreSQL's programs.
async fn restored_from_a_dump() -> Option<(Producer, Queue, Inbox)> {
    let (queue, original) = (Queue::fifo().await, Inbox::new().await);
    let Some(programs) = programs_of(original.service.database.url()).await else {
        assert!(std::env::var_os("CI").is_none(), "the server's pg_dump is missing");
        eprintln!("NOT TESTED with pg_dump: the server's programs are not on this machine");
        return None;
    };
    let mut producer = Producer::sending_to(queue.url()).await;
    producer.book().await;
    original.drain(&queue).await;
    let dump = tempfile::NamedTempFile::new().unwrap();
    let client = async |program: &str, options: &[&str], service: &Service| {
        let mut command = Command::new(programs.join(program));
        succeed(command.args(options).arg("--file").arg(dump.path()).arg(service.database.url())).await
    };
    client("pg_dump", &[], &original.service).await;
    producer.book().await;
    original.drain(&queue).await;
    producer.start_writing(BUSY);

    let inbox = Inbox::of(Service::empty("billing").await);
    client("psql", &["-Xq", "--set=ON_ERROR_STOP=1"], &inbox.service).await;
    producer.book().await;
    Some((producer, queue, inbox))
}

/// The overlap arrives twice: from the resend, and in an SNS envelope.
#[tokio::test]
async fn a_new_consumer_gets_history_before_live_messages() {
    let _turn = TURNS.acquire().await;
    let (mut topic, inbox) = (Topic::alone().await, Inbox::new().await);
    topic.subscribe(Queue::fifo().await, &[]).await;
    let mut producer = Producer::sending_to(topic.arn()).await;
    let omitted = &producer.book().await;
    let filters = &format!("--since {}", producer.service.now().await);
    producer.start_writing(BUSY);
    producer.book().await;

    topic.subscribe(Queue::fifo().await, &[("RawMessageDelivery", "false")]).await;
    let report = report_for_backfill(&producer, &inbox, &producer.book().await[omitted.len()..], filters).await;
    producer.backdate(&producer.flush().await).await;
    backfill(&producer, &inbox, &report).await;
    let _receiver = inbox.receive(&topic.queues[1]);
    assert_repaired(&mut producer, &inbox.service, Expected { omitted, filters, ..Expected::default() }).await;
}

#[tokio::test]
async fn a_fixed_handler_corrects_what_its_bug_booked() {
    let _turn = TURNS.acquire().await;
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    let mut producer = Producer::sending_to(queue.url()).await;
    let _receiver = inbox.receive(&queue);
    wait_for(&inbox.service, &producer.book().await).await;

    let since = inbox.service.now().await;
    inbox.deploy(|cents| -cents);
    producer.start_writing(BUSY);
    overtake(&producer, &inbox.service).await;
    overtake(&producer, &inbox.service).await;
    inbox.deploy(|cents| cents);
    let until = inbox.service.now().await;

    let sent = overtake(&producer, &inbox.service).await;
    assert!(absent(&inbox.service, &sent).await.len() >= 2 * BUSY.len(), "the bug had no effect");
    producer.backdate(&sent).await;
    reconcile(&producer, &inbox.service, "").await.assert_clean(sent.len());
    let window = "SELECT o.aggregate_id, (headers ->> 'outbox:id')::bigint
                  FROM billing.outbox AS o JOIN billing.outbox_applied AS a ON a.message_id = o.id
                  WHERE applied_at BETWEEN $1::timestamptz AND $2::timestamptz AND status LIKE $3 ORDER BY 1, 2";
    let selected = async |status: &str| -> Listing {
        sqlx::query_as(window).bind(&since).bind(&until).bind(status).fetch_all(&inbox.service.pool).await.unwrap()
    };
    wait_until("the inbox has recorded the results", async || selected("done").await == selected("%").await).await;
    let originals = selected("done").await;

    inbox.service.ok(&format!("resend again --since {since} --until {until} --reason bug --yes")).await;
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
    inbox.service.ok("verify").await;
    let mut events: Vec<_> = inbox.handler.requests().iter().map(test_support::handler::Request::json).collect();
    // The sort is stable, so each account keeps its order. A request that timed out is repeated.
    events.sort_by_key(|event| event["subject"].to_string());
    events.dedup();
    let copies = events.iter().filter_map(|event| Some((event["subject"].as_str()?.to_owned(), original_id(event)?)));
    assert_eq!(copies.collect::<Listing>(), originals);
}

#[tokio::test]
async fn a_healthy_pipeline_under_load_has_no_differences() {
    let _turn = TURNS.acquire().await;
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    let mut producer = Producer::sending_to(queue.url()).await;
    let _receivers = [inbox.receive(&queue), inbox.receive(&queue)];
    let mut arrived = producer.book().await;
    wait_for(&inbox.service, &arrived).await;
    producer.start_writing(0..20);

    while arrived.len() < 500 {
        producer.backdate(&arrived).await;
        // Each run starts with a burst in flight, whatever the writers are doing.
        let (report, sent) = tokio::join!(reconcile(&producer, &inbox.service, ""), producer.book());
        report.assert_clean(arrived.len());
        wait_for(&inbox.service, &sent).await;
        arrived = sent;
    }
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}

#[tokio::test]
#[ignore = "takes over five minutes: `make check-resend`"]
async fn a_resend_waits_out_the_deduplication_window() {
    let (queue, inbox) = (Queue::fifo().await, Inbox::new().await);
    let mut producer = Producer::sending_to(queue.url()).await;
    let lost = producer.book().await;
    // Unlike a purge, this leaves LocalStack's deduplication ids in place.
    let first = topic::receive(&queue, lost.len()).await.remove(0);
    let copy = queue.client().send_message().queue_url(queue.url()).message_body(first.body);
    let copy = copy.message_group_id(first.group).message_deduplication_id(first.deduplication_id);
    Box::pin(copy.send()).await.unwrap();
    assert_eq!(queue.receive_all().await, [], "the queue drops an immediate resend");

    let _receiver = inbox.receive(&queue);
    let report = reconcile(&producer, &inbox.service, "--older-than 0s").await;
    assert_eq!(report.only("missing"), listing(&lost));
    // Live messages that are committed during the wait must stay behind the lost ones.
    let live = async {
        wait_until("the accounts are held", async || producer.service.ok("holds").await.contains("account-3")).await;
        producer.commit().await;
    };
    tokio::join!(resend_missing(&producer, &report, &queue, ""), live);
    assert_repaired(&mut producer, &inbox.service, Expected::default()).await;
}
