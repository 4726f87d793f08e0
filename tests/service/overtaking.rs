//! An outbox may reach one inbox by several ways only with types that share no aggregate id.

use ordered_outbox::service::{ReconcileSchedule, Service};
use test_support::program::{Outbox, TempFile};
use test_support::queue::Queue;

use crate::fixture::{App, assert_has, refusal, start};

const ORDERS: &str = "http://127.0.0.1:1/1/orders.fifo";
const PAYMENTS: &str = "http://127.0.0.1:1/1/payments.fifo";
const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:payments.fifo";

const OVERTAKES: &str = "can overtake each other";

/// The bank reads every queue and topic.
fn file(of_outbox: &str) -> String {
    format!(
        "[service.shop.outbox]
         {of_outbox}
         [service.bank.inbox.ledger]
         embedded-handler = true
         queue-url = ['{ORDERS}', '{PAYMENTS}']
         subscribed-to = '{TOPIC}'"
    )
}

fn two_queues() -> String {
    file(&format!("route = {{ order = '{ORDERS}', payment = '{PAYMENTS}' }}"))
}

#[tokio::test]
async fn both_services_and_the_program_refuse_two_queues_and_name_both_remedies() {
    const REFUSAL: &str = "shop.public sends `order` through orders.fifo and `payment` through payments.fifo to \
        bank.ledger, so messages with the same aggregate id can overtake each other: route those types to one queue \
        or topic, or if they share no aggregate id, set `disjoint-aggregate-ids = [\"order\", \"payment\"]` in \
        [service.shop.outbox]";
    let app = App::new().await;
    let file = TempFile::new(two_queues());

    for name in ["shop", "bank"] {
        assert_has(&refusal(Service::new(name, app.pool.clone()).config_text(&two_queues()).unwrap()).await, REFUSAL);

        let program =
            Outbox::new().with_aws().env(&format!("{}_DATABASE_URL", name.to_uppercase()), app.database.url());
        let ran = program.run(&["run", "--service", name, "--config", file.path()]);
        assert_has(&ran.stderr, REFUSAL);
        assert_eq!(ran.code, 2);
    }
}

#[test]
fn check_fails_exactly_the_files_with_undeclared_types_on_different_ways() {
    let routes = |payment: &str| format!("route = {{ order = '{ORDERS}', payment = '{payment}' }}");
    let declared = |routes: &str, types| format!("{routes}\ndisjoint-aggregate-ids = {types}");
    let three = format!("route = {{ order = '{ORDERS}', payment = '{PAYMENTS}', refund = '{PAYMENTS}' }}");
    let on_kafka = "service.shop.outbox.route = { order = 'kafka:a', payment = 'kafka:b' }
                    service.bank.inbox = { kafka-topic = ['a', 'b'], embedded-handler = true }";

    for (text, is_refused) in [
        (two_queues(), true),
        (file(&routes(TOPIC)), true),
        (file(&routes("bank")), true),
        (on_kafka.to_owned(), true),
        (file(&routes(&format!("{ORDERS}/"))), false),
        (file(&routes("http://127.0.0.1:1/1/elsewhere.fifo")), false),
        (file("route = { order = 'bank', payment = ['bank', 'inbox:other@mail'] }"), false),
        (file(&declared(&routes(PAYMENTS), "['order', 'payment']")), false),
        (file(&declared(&three, "['order', 'payment']")), true),
    ] {
        let file = TempFile::new(&text);
        let ran = Outbox::new().run(&["check", "--json", "--config", file.path()]);

        let whole: serde_json::Value = serde_json::from_str(ran.stdout.lines().last().unwrap()).unwrap();
        let whole = whole.to_string();
        assert_eq!(whole.contains(OVERTAKES), is_refused, "{text}\n{whole}");
        assert_eq!(whole.contains(r#""state":"problem""#), is_refused, "{text}\n{whole}");
    }
}

#[tokio::test]
async fn the_builder_refuses_the_ways_that_it_knows() {
    let app = App::new().await;
    let orders = || app.consumer().route("order", ORDERS);
    let schedule = ReconcileSchedule::new("bank", app.database.url()).aggregate_type("order").aggregate_type("payment");

    for service in [
        orders().route("payment", PAYMENTS).receive_from(ORDERS).receive_from(format!("{PAYMENTS}/")),
        orders().route("payment", "inbox:ledger").receive_from(ORDERS),
        orders().route("payment", PAYMENTS).reconcile(schedule),
    ] {
        assert_has(&refusal(service).await, r#"call `disjoint_aggregate_ids(["order", "payment"])`"#);
    }
}

#[tokio::test]
async fn declared_types_are_delivered_by_different_ways() {
    let (app, queue) = tokio::join!(App::new(), Queue::fifo());
    let service = app.consumer().route("order", queue.url()).route("payment", "inbox:ledger").receive_from(queue.url());

    let running = start(service.disjoint_aggregate_ids(["order", "payment"])).await;
    app.steps(&["1"]).await;
    app.reaches("ledger", &["done"]).await;
    running.stop().await;
}
