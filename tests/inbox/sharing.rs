//! Two consumers on one inbox, each with its own queue and webhook.

use test_support::handler::Handler;
use test_support::program::{Outbox, TempFile};
use test_support::queue::Queue;
use test_support::{eventually, execute};

use crate::fixture::{Inbox, assert_has};
use crate::process::Receiving;

const TOKEN: &str = "t0ken-in-the-url";

struct Consumer {
    queue: Queue,
    handler: Handler,
}

impl Consumer {
    async fn new() -> Self {
        Self { queue: Queue::fifo().await, handler: Handler::start() }
    }

    fn options(&self) -> String {
        format!("--queue-url={} --webhook={}?key={TOKEN}", self.queue.url(), self.handler.url())
    }

    /// Returns once it has its route lease.
    async fn start(&self, inbox: &Inbox) -> Receiving {
        let leases = || execute(&inbox.store, "SELECT FROM outbox_destination WHERE kind = 'dispatcher'");
        let before = leases().await;
        let receiving = Receiving::start(inbox, &format!("{} --lease=6s --publish-timeout=2s", self.options()));
        eventually("it has a lease", || async { leases().await > before }).await;
        receiving
    }
}

async fn setup() -> (Inbox, [Consumer; 2]) {
    (Inbox::new().await, [Consumer::new().await, Consumer::new().await])
}

#[track_caller]
fn assert_names_both(warning: &str, consumers: &[Consumer; 2]) {
    for Consumer { queue, handler } in consumers {
        assert_has(&warning, queue.url().rsplit('/').next().unwrap());
        assert_has(&warning, &format!("webhook:{}:", handler.url().split('/').nth(2).unwrap()));
    }
    assert_has(&warning, "its own inbox");
    assert!(!warning.contains(TOKEN), "{warning}");
}

fn check_warnings(inbox: &Inbox, options: &str) -> Vec<String> {
    let report: serde_json::Value = serde_json::from_str(&inbox.ok(&format!("check --json {options}"))).unwrap();
    let checks = report["checks"].as_array().unwrap().iter().filter(|check| check["name"] == "shared inbox");
    checks.map(|check| check["finding"].to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn both_receivers_log_a_shared_inbox() {
    let (inbox, consumers) = setup().await;
    for receiving in &mut [consumers[0].start(&inbox).await, consumers[1].start(&inbox).await] {
        assert_names_both(&receiving.logs("another consumer shares this inbox").await, &consumers);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_warning_ends_with_the_other_receiver() {
    let (inbox, consumers) = setup().await;
    let (other, mut receiving) = (consumers[0].start(&inbox).await, consumers[1].start(&inbox).await);
    receiving.logs("another consumer shares this inbox").await;
    other.terminate().await;
    receiving.logs("the inbox is no longer shared").await;
    assert!(!inbox.ok("status").contains("shared inbox"));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_a_shared_inbox() {
    let (inbox, consumers) = setup().await;
    let _running = [consumers[0].start(&inbox).await, consumers[1].start(&inbox).await];
    assert_names_both(&inbox.ok("status"), &consumers);
    assert_names_both(inbox.run("status --json").json()["shared_inbox"][0].as_str().unwrap(), &consumers);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_before_the_second_consumer_starts() {
    let (inbox, consumers) = setup().await;
    let _running = consumers[0].start(&inbox).await;
    assert_eq!(check_warnings(&inbox, &consumers[0].options()), [""; 0]);
    assert_names_both(&check_warnings(&inbox, &consumers[1].options())[0], &consumers);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_service_of_the_file_is_refused_the_inbox_of_a_running_one() {
    let (inbox, consumers) = setup().await;
    inbox.sql("INSERT INTO outbox_service (name) VALUES ('billing')").await;
    let _billing = consumers[0].start(&inbox).await;

    let (queue, webhook) = (consumers[1].queue.url(), consumers[1].handler.url());
    let file = TempFile::new(format!("[service.mail.inbox.ledger]\nqueue-url = '{queue}'\nwebhook = '{webhook}'"));
    let mail =
        Outbox::new().with_aws().env("OUTBOX_CONFIG", file.path()).env("MAIL_DATABASE_URL", inbox.database.url());
    let ran = mail.run(&["run", "--drain"]);

    assert_has(&ran, "its own inbox");
    assert_has(&ran, "exit 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_once_of_running_consumers() {
    let (inbox, consumers) = setup().await;
    let _running = [consumers[0].start(&inbox).await, consumers[1].start(&inbox).await];
    let [warning] = &check_warnings(&inbox, &consumers[0].options())[..] else { panic!("one warning") };
    assert_names_both(warning, &consumers);
}

/// Released dispatchers compare this column, and would wait if it named the webhook.
#[tokio::test(flavor = "multi_thread")]
async fn a_shared_inbox_is_no_route_conflict() {
    let (inbox, consumers) = setup().await;
    let _running = [consumers[0].start(&inbox).await, consumers[1].start(&inbox).await];
    let agreed = r#"SELECT FROM outbox_destination WHERE routes = '{"": "a webhook"}' AND error IS NULL"#;
    assert_eq!(execute(&inbox.store, agreed).await, 2);
}
