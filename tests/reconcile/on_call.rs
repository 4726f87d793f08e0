//! The runbook's steps for missing messages, from the page to the handler, with the logins that it names.

use std::collections::BTreeMap;

use test_support::handler::{Handler, Request};
use test_support::program::{Outbox, Ran, TempFile};

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::Schedule;

const REPAIR: &str = "reconcile --repair --reported --reason=lost --yes";

/// No full comparison follows a new server within the test.
const SCHEDULE: &str = "--every 1d --short-every 200ms --older-than 20m";

const ORDERS: i64 = 20;

/// A service whose outbox sends to its inbox through a queue that the tests stand in for.
struct Shop {
    pair: Pair,
    /// Roles belong to the whole server, so this name is unique.
    name: String,
    file: TempFile,
    handler: Handler,
}

impl Shop {
    async fn new() -> Self {
        let (pair, name) = (Pair::inbox().await, format!("shop{:08x}", rand::random::<u32>()));
        for login in ["operator", "responder"] {
            sql(&pair.producer, &format!("CREATE ROLE {name}_a_{login} LOGIN PASSWORD 'secret'")).await;
        }
        let file = TempFile::new(format!(
            "[service.{name}]
             operator-login = '{name}_a_operator'
             responder-login = '{name}_a_responder'
             outbox.route.order = 'http://127.0.0.1:1/1/ledger.fifo'
             inbox.ledger.queue-url = 'http://127.0.0.1:1/1/ledger.fifo'
             inbox.ledger.embedded-handler = true
             inbox.ledger.require-apply = false"
        ));

        let shop = Self { pair, name, file, handler: Handler::start() };
        assert_exit(&shop.run_with(shop.pair.database.url(), &["migrate"]), 0, "");
        shop
    }

    fn run_with(&self, url: &str, arguments: &[&str]) -> Ran {
        let variable = format!("{}_DATABASE_URL", self.name.to_uppercase());
        Outbox::new().env("OUTBOX_CONFIG", self.file.path()).env(&variable, url).run(arguments)
    }

    /// Runs a command on the inbox that the alert names.
    fn run_as(&self, login: &str, command: &str) -> Ran {
        let mut url = url::Url::parse(self.pair.database.url()).unwrap();
        url.set_username(&format!("{}_a_{login}", self.name)).unwrap();
        url.set_password(Some("secret")).unwrap();

        let command = format!("{command} --service={}.ledger", self.name);
        self.run_with(url.as_str(), &command.split(' ').collect::<Vec<_>>())
    }

    /// Each order has sent this step so long ago, and it has not reached the inbox.
    async fn send(&self, step: i64, age: &str) {
        let insert = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status, created_at,
                                 first_tried_at, done_at, queue)
             OVERRIDING SYSTEM VALUE
             SELECT {step} * 100 + n, 'order', n, 'Step{step}', '{{}}', 'done', at, at, at, 'ledger.fifo'
             FROM generate_series(1, {ORDERS}) AS n, LATERAL (SELECT now() - interval '{age}' AS at) AS t"
        );
        sql(&self.pair.producer, &insert).await;
    }

    async fn deliver(&self, step: i64, age: &str) {
        self.send(step, age).await;
        let receive = format!(
            "SELECT outbox_receive(json_agg(json_build_object(
                 'messageId', 'm', 'body', '{{}}',
                 'attributes', json_build_object('MessageGroupId', n::text, 'MessageDeduplicationId', 'shop-' || id),
                 'messageAttributes', json_build_object(
                     'outbox-id', json_build_object('stringValue', id::text),
                     'event-type', json_build_object('stringValue', 'Step{step}'))))::text)
             FROM generate_series(1, {ORDERS}) AS n, LATERAL (SELECT {step} * 100 + n AS id) AS t"
        );
        sql(&self.pair.consumer, &receive).await;
    }

    /// Lets the handler take all that the inbox has, and expects these steps of every order.
    #[track_caller]
    fn assert_applied(&self, steps: &[&str]) {
        self.pair.at_consumer(&format!("run --drain --listen off --webhook {}", self.handler.url()));

        let mut by_order = BTreeMap::<_, Vec<_>>::new();
        for event in self.handler.requests().iter().map(Request::json) {
            by_order.entry(event["subject"].to_string()).or_default().push(event["type"].as_str().unwrap().to_owned());
        }
        assert_eq!(by_order.into_values().collect::<Vec<_>>(), [steps; ORDERS as usize]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restore_the_alerts_command_applies_every_order_once_and_in_order() {
    let shop = Shop::new().await;
    for (step, age) in [(1, "3h"), (2, "2h"), (3, "30 min")] {
        shop.deliver(step, age).await;
    }
    let schedule = Schedule::with_verdict(&shop.pair, SCHEDULE, 0).await;

    let restore = "DELETE FROM outbox WHERE event_type <> 'Step1';
                   DELETE FROM outbox_received WHERE outbox_id > 200;
                   TRUNCATE outbox_watermark";
    sql(&shop.pair.consumer, restore).await;
    schedule.until_missing(20).await;

    assert_exit(&shop.run_as("operator", REPAIR), 0, "40 messages backfilled");
    schedule.until_missing(0).await;
    shop.assert_applied(&["Step1", "Step2", "Step3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn once_its_type_is_acknowledged_an_old_event_neither_pages_nor_is_applied() {
    let shop = Shop::new().await;
    shop.pair.at_consumer("migrate --inbox --event-type Step1 --event-type Step3");
    for (step, age) in [(1, "3h"), (2, "2h")] {
        shop.deliver(step, age).await;
    }
    shop.send(3, "1h").await;
    shop.pair.at_consumer("migrate --inbox --event-type *");
    let schedule = Schedule::with_verdict(&shop.pair, SCHEDULE, 40).await;

    assert_exit(&shop.run_as("operator", "acknowledge --event-type=Step2 --reason=unneeded"), 0, "20 messages");
    schedule.until_missing(20).await;
    assert_exit(&shop.run_as("operator", REPAIR), 0, "20 messages backfilled");

    schedule.until_missing(0).await;
    shop.assert_applied(&["Step1", "Step3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_responder_can_list_the_missing_messages_but_not_repair_them() {
    let shop = Shop::new().await;
    shop.deliver(1, "3h").await;
    shop.send(2, "2h").await;

    assert_exit(&shop.run_as("responder", "reconcile"), 1, "20 missing");
    assert_exit(&shop.run_as("responder", REPAIR), 3, "lacks its operator and receiver roles");
}
