//! A service that takes its routes, queues and settings from `outbox.toml`.

use std::future::pending;
use std::time::Duration;

use ordered_outbox::service::{ErrorKind, Event, Outbox, Service};
use sqlx::PgTransaction;
use test_support::WithFunction as _;
use test_support::eventually;
use test_support::program::{self, TempFile};
use test_support::queue::Queue;
use test_support::topic::Topic;

use crate::fixture::{App, BILLED, STEP, assert_has, book, message, start};
use crate::log::Log;

/// Orders go to the service's own function, and invoices through its inbox.
const SHOP: &str = "
    [service.shop.outbox]
    route.invoice = 'shop.ledger'
    require-apply-for = ['order']
    embedded-handler = true

    [service.shop.inbox.ledger]
    embedded-handler = true";

fn shop(app: &App) -> Service {
    app.service().on(BILLED, book)
}

#[tokio::test]
async fn the_service_and_the_commands_read_one_file() {
    let app = App::new().await;
    let file = TempFile::new(SHOP);
    app.enqueue([message(STEP, "1"), message(BILLED, "2")]).await;

    let running = start(shop(&app).config_file(file.path()).unwrap()).await;
    app.reaches("ledger", &["done"]).await;
    app.reaches("public", &["done"; 2]).await;

    let program = program::Outbox::new().env("OUTBOX_CONFIG", file.path()).env("SHOP_DATABASE_URL", app.database.url());
    assert_has(&program.run(&["reconcile", "--older-than=0s"]), "1 message compared: no difference");
    assert_eq!(app.entries().await, ["1", "2"]);
    running.stop().await;
}

#[tokio::test]
async fn a_direct_route_finds_its_database_as_the_program_does() {
    let (producer, consumer) = tokio::join!(App::new(), App::new());
    let url = TempFile::new(consumer.database.url());
    let file = format!(
        "service.shop.outbox.route.order = 'bank'
         service.bank.database-url-file = '{}'
         service.bank.inbox.ledger.embedded-handler = true",
        url.path()
    );
    producer.steps(&["1", "2"]).await;

    let shop = start(Service::new("shop", producer.pool.clone()).config_text(&file).unwrap()).await;
    let bank = start(Service::new("bank", consumer.pool.clone()).config_text(&file).unwrap().on(STEP, book)).await;
    consumer.reaches("ledger", &["done"; 2]).await;
    tokio::join!(shop.stop(), bank.stop());

    assert_eq!(consumer.entries().await, ["1", "2"]);
}

#[tokio::test]
async fn each_part_has_the_files_settings_unless_the_builder_changes_them() {
    let app = App::new().await;
    let file = format!("owner = 'of-file'\n{SHOP}\nowner = 'of-inbox'");
    let owners = "SELECT reported_by FROM (SELECT 1 AS part, * FROM outbox_destination
                  UNION ALL SELECT 2, * FROM ledger.outbox_destination) AS lease WHERE kind = 'dispatcher' ORDER BY part";

    // `outbox` is also the default.
    for (owner, expected) in
        [(None, ["of-file", "of-inbox"]), (Some("of-builder"), ["of-builder"; 2]), (Some("outbox"), ["outbox"; 2])]
    {
        let service = shop(&app).config_text(&file).unwrap().configure(move |config| {
            config.owner = owner.map_or(config.owner.clone(), str::to_owned);
        });
        let running = start(service).await;
        eventually("both have their owner", || async { app.texts(owners).await == expected }).await;
        running.stop().await;
        tokio::join!(app.expire_route_leases("public", "true"), app.expire_route_leases("ledger", "true"));
    }
}

#[tokio::test]
async fn it_leaves_kafka_and_webhooks_to_the_program_and_needs_none_of_their_variables() {
    let app = App::new().await;
    let file = "
        kafka-brokers = '${UNSET_BROKERS}'
        webhook-secret-file = '${UNSET_SECRET}'

        [service.shop.outbox]
        route.order = 'shop.ledger'
        route.invoice = 'kafka:${UNSET_TOPIC}'

        [service.shop.inbox.ledger]
        embedded-handler = true

        [service.shop.inbox.mail]
        webhook = '${UNSET_WEBHOOK}'

        [service.other.inbox]
        queue-url = '${UNSET_QUEUE}'
        embedded-handler = true";
    app.enqueue([BILLED.message("b", &String::new()).unwrap()]).await;
    app.steps(&["1"]).await;

    let (log, _logging) = Log::start();
    let running = start(app.service().config_text(file).unwrap()).await;
    app.reaches("ledger", &["done"]).await;
    running.stop().await;

    assert_eq!(app.texts("SELECT concat(status, last_error) FROM outbox ORDER BY id").await, ["pending", "done"]);
    assert_has(&log.text(), "shop.public has Kafka, which needs the program: run `outbox run --service=shop`");
    assert_has(&log.text(), "shop.mail has a webhook, which needs the program");
}

#[tokio::test]
async fn only_run_needs_the_variables_of_routes_and_queues() {
    let app = App::new().await;
    for (file, expected) in [
        ("outbox.route.order = '${UNSET_QUEUE}'", "a route of shop.public needs the variable UNSET_QUEUE"),
        ("inbox.ledger.queue-url = '${UNSET_QUEUE}'", "outbox.toml:2: `queue-url` needs the variable UNSET_QUEUE"),
    ] {
        let service = Service::new("shop", app.pool.clone()).config_text(&format!("[service.shop]\n{file}")).unwrap();
        service.migrate().await.unwrap();
        assert_has(&service.run(pending::<()>()).await.unwrap_err(), expected);
    }
}

#[tokio::test]
async fn an_invalid_file_fails_the_call_that_reads_it() {
    let app = App::new().await;
    for (result, expected) in [
        (
            shop(&app).config_text("[service.bank.outbox]"),
            "no service `shop`: add it, or give `Service::new` one of the names [bank]",
        ),
        (shop(&app).config_text("[service.shop.outbox]\nretension = '7d'"), "outbox.toml:2: `retension` is unknown"),
        (shop(&app).config_file("/nowhere/outbox.toml"), "cannot read /nowhere/outbox.toml"),
    ] {
        let error = result.unwrap_err();
        assert_has(&error, expected);
        assert_eq!(error.kind(), ErrorKind::Configuration);
    }
}

#[tokio::test]
async fn a_services_debug_output_has_no_setting() {
    let app = App::new().await;
    let file = format!("{SHOP}\n[service.mail.inbox]\nwebhook = 'https://mail.example/s3cret'");
    assert!(!format!("{:?}", shop(&app).config_text(&file).unwrap()).contains("s3cret"));
}

#[tokio::test]
async fn two_services_of_the_file_cannot_have_one_inbox() {
    let app = App::new().await;
    let url = TempFile::new(app.database.url());
    let service =
        |name| format!("service.{name} = {{ database-url-file = '{}', inbox.embedded-handler = true }}\n", url.path());

    let error = app.service().config_text(&(service("shop") + &service("mail"))).unwrap().run(pending::<()>()).await;

    assert_has(&error.unwrap_err(), "shop.inbox and mail.inbox have the same database URL");
}

#[tokio::test]
async fn what_the_file_is_for_cannot_be_stated_in_the_builder_too() {
    let app = App::new().await;
    let with = |file: &str| shop(&app).config_text(file).unwrap();
    let two_inboxes = format!("{SHOP}\n[service.shop.inbox.mail]\nembedded-handler = true");

    for (service, expected) in [
        (with(SHOP).route("refund", "inbox:ledger"), "remove that call, and set `route` in the file"),
        (with(SHOP).receive_from("http://127.0.0.1:1/1/a.fifo"), "set `queue-url` in the file"),
        (with(SHOP).retention(Duration::from_hours(1)), "set `retention` in the file"),
        (with(SHOP).handle_own("invoice"), "set `require-apply-for` in the file"),
        (with(SHOP).outbox(Outbox::in_schema("messages")), "set `schema` in the file"),
        (with(SHOP).inbox_schema("inbox"), "give `inbox_schema` one of [ledger]"),
        (with(&two_inboxes), "give `inbox_schema` one of [ledger, mail]"),
        (with("[service.shop.outbox]"), "add [service.shop.inbox] with `embedded-handler = true`"),
    ] {
        let error = service.run(pending::<()>()).await.unwrap_err();
        assert_has(&error, expected);
        assert_eq!(error.kind(), ErrorKind::Configuration);
    }
}

/// Two producers, each with its own queue to one inbox.
struct TwoQueues {
    producers: [App; 2],
    consumer: App,
    queues: [Queue; 2],
}

impl TwoQueues {
    async fn new() -> Self {
        let (web, store, consumer) = tokio::join!(App::new(), App::new(), App::new());
        for (app, name) in [(&web, "web"), (&store, "store")] {
            app.sql(&format!("UPDATE outbox_identity SET source = '{name}'")).await;
        }
        Self { producers: [web, store], consumer, queues: [Queue::fifo().await, Queue::fifo().await] }
    }

    /// The inbox reads this many of the queues.
    fn file(&self, queues: usize) -> String {
        let urls = self.queues.each_ref().map(Queue::url);
        format!(
            "service.web.outbox.route.order = '{}'
             service.store.outbox.route.order = '{}'
             service.shop.inbox.ledger = {{ embedded-handler = true, queue-url = {:?} }}",
            urls[0],
            urls[1],
            &urls[..queues]
        )
    }

    fn run(&self, queues: usize, command: &str) -> program::Ran {
        let file = TempFile::new(self.file(queues));
        let program = program::Outbox::new().with_aws().env("OUTBOX_CONFIG", file.path());
        let program = program.env("WEB_DATABASE_URL", self.producers[0].database.url());
        let program = program.env("STORE_DATABASE_URL", self.producers[1].database.url());
        program.env("SHOP_DATABASE_URL", self.consumer.database.url()).run(&command.split(' ').collect::<Vec<_>>())
    }

    /// Each producer sends one message.
    async fn send(&self) {
        for (producer, name) in self.producers.iter().zip(["web", "store"]) {
            producer.enqueue([STEP.message(name, &name.to_owned()).unwrap()]).await;
            assert_has(&self.run(2, &format!("run --service={name} --drain")), "1 published");
        }
    }

    async fn sources(&self) -> Vec<String> {
        self.consumer.texts("SELECT source FROM ledger.outbox_received ORDER BY source").await
    }
}

#[tokio::test]
async fn a_service_reads_each_queue_of_its_inbox() {
    let system = TwoQueues::new().await;
    system.send().await;

    let running = start(system.consumer.service().config_text(&system.file(2)).unwrap()).await;
    system.consumer.reaches("ledger", &["done"; 2]).await;
    running.stop().await;

    assert_eq!(system.sources().await, ["store", "web"]);
}

// The program blocks its thread, and the service must keep its lease meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_check_names_the_queue_that_a_service_with_an_older_file_does_not_read() {
    let system = TwoQueues::new().await;
    let running = start(system.consumer.service().config_text(&system.file(1)).unwrap()).await;
    let leases = "SELECT service FROM ledger.outbox_destination WHERE service IS NOT NULL";
    eventually("it has a lease", || async { !system.consumer.texts(leases).await.is_empty() }).await;

    let [with_same_file, with_newer_file] =
        [1, 2].map(|queues| system.run(queues, "check --service=shop --json").stdout);
    running.stop().await;

    assert!(!with_same_file.contains("unread queues"), "{with_same_file}");
    assert_has(&with_newer_file, &format!("{}, so messages wait there", system.queues[1].name()));
}

#[tokio::test]
async fn the_program_reads_each_queue_of_an_inbox() {
    let system = TwoQueues::new().await;
    let [first, second] = system.queues.each_ref().map(Queue::url);
    let receive = "receive --drain --schema=ledger --embedded-handler";

    system.send().await;
    assert_has(&system.run(2, "run --service=shop --drain"), "received 2: 2 stored");
    for queues in
        [format!("--queue-url={first} --queue-url={second}"), format!("--queue-url={first},{second}/,{first}")]
    {
        system.send().await;
        assert_has(&system.consumer.run(&format!("{receive} {queues}")), "received 2: 2 stored");
    }
}

#[tokio::test]
async fn a_repair_covers_each_queue_of_an_inbox() {
    let system = TwoQueues::new().await;
    system.send().await;
    for queue in &system.queues {
        assert_eq!(queue.receive_all().await.len(), 1, "the message is lost");
    }

    let repaired = system.run(2, "reconcile --service=shop --repair --yes --reason=test");

    assert_has(&repaired, "exit 0");
    assert_eq!(system.sources().await, ["store", "web"]);
    assert!(!repaired.stdout.contains("not compared: the messages"), "{repaired}");
}

#[tokio::test]
async fn a_reconciliation_names_the_source_whose_queue_the_file_lacks() {
    let system = TwoQueues::new().await;
    system.send().await;
    assert_has(&system.run(2, "run --service=shop --drain"), "2 stored");

    for command in ["reconcile --service=shop --older-than=0s", "reconcile --service=shop --repair --dry-run"] {
        assert_has(&system.run(1, command), "not compared: the messages that shop.ledger has from store;");
    }
}

/// The steps of "Separate two services" in the reference. Mail has applied `1`, and billing `2`.
#[tokio::test]
async fn two_services_on_one_inbox_can_be_separated_and_then_have_applied_each_event_once() {
    let (producer, consumer) = tokio::join!(App::new(), App::new());
    let mut topic = Topic::alone().await;
    for queue in [Queue::fifo().await, Queue::fifo().await] {
        topic.subscribe(queue, &[("RawMessageDelivery", "true")]).await;
    }
    let inbox = |name: &str, schema: &str, queue: &Queue| {
        let keys = format!("embedded-handler = true, queue-url = '{}', subscribed-to = '{}'", queue.url(), topic.arn());
        format!("service.{name}.inbox.{schema} = {{ {keys} }}")
    };
    let file = TempFile::new(
        [
            format!("service.shop.outbox.route.order = '{}'", topic.arn()),
            inbox("billing", "ledger", &topic.queues[0]),
            inbox("mail", "mail_inbox", &topic.queues[1]),
        ]
        .join("\n"),
    );
    let command = |command: &str| {
        let program = program::Outbox::new().with_aws().env("OUTBOX_CONFIG", file.path());
        let program = program.env("SHOP_DATABASE_URL", producer.database.url());
        let program = program.env("BILLING_DATABASE_URL", consumer.database.url());
        let ran =
            program.env("MAIL_DATABASE_URL", consumer.database.url()).run(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{command}: {ran}");
    };
    let service = |name: &'static str| {
        Service::new(name, consumer.pool.clone()).on(
            STEP,
            async move |event: Event<String>, tx: &mut PgTransaction<'_>| {
                book(event.map(|payload| format!("{name} {payload}")), tx).await
            },
        )
    };

    // The inbox has adopted both in its upgrade.
    consumer.sql("INSERT INTO ledger.outbox_service VALUES ('billing', true), ('mail', true)").await;
    let mut ids = Vec::new();
    for (applied, (name, queue)) in [("mail", &topic.queues[1]), ("billing", &topic.queues[0])].into_iter().enumerate()
    {
        let payload = (applied + 1).to_string();
        ids.extend(producer.enqueue([STEP.message(format!("order-{payload}"), &payload).unwrap()]).await);
        command("run --service=shop --drain");
        let running = start(service(name).inbox_schema("ledger").receive_from(queue.url())).await;
        consumer.reaches("ledger", &vec!["done"; applied + 1]).await;
        running.stop().await;
    }

    let source = producer.texts("SELECT source FROM outbox_identity").await.remove(0);
    command("migrate --service=billing.ledger --remove-service=mail");
    command("migrate --service=mail");
    command("reconcile --service=mail.mail_inbox --repair --since=1h --event-type=Step --reason=shared --yes");
    command("hold --service=mail.mail_inbox --aggregate-type=order --reason=shared");
    command(&format!("skip --service=mail.mail_inbox {source}/{} --reason=applied", ids[0]));
    command("unhold --service=mail.mail_inbox --aggregate-type=order --reason=shared");
    command("resend again --service=billing.ledger --aggregate=order-1 --event-type=Step --reason=missed --yes");

    let billing = start(service("billing").config_file(file.path()).unwrap()).await;
    let mail = start(service("mail").config_file(file.path()).unwrap()).await;
    consumer.reaches("ledger", &["done"; 3]).await;
    consumer.reaches("mail_inbox", &["done"; 2]).await;
    tokio::join!(billing.stop(), mail.stop());

    let mut entries = consumer.entries().await;
    entries.sort();
    assert_eq!(entries, ["billing 1", "billing 2", "mail 1", "mail 2"]);
}
