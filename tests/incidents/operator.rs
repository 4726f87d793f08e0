//! The commands of the runbook.

use serde_json::Value;
use test_support::queue::Queue;

use crate::producer::{Producer, Sent};
use crate::service::{Service, run, succeed};

/// The output of `reconcile --json`.
pub(crate) struct Report {
    text: String,
    lines: Vec<Value>,
}

/// The aggregate id and the producer's id of each message, in the order of a report.
pub(crate) type Listing = Vec<(String, i64)>;

pub(crate) fn listing(sent: &[Sent]) -> Listing {
    let mut listing: Listing = sent.iter().map(|sent| (format!("account-{}", sent.entry.account), sent.id)).collect();
    listing.sort();
    listing
}

impl Report {
    fn list(&self, wanted: impl Fn(&Value) -> bool) -> Listing {
        let lines = self.lines.iter().filter(|line| wanted(line));
        let ids = lines.flat_map(|line| line["ids"].as_array().into_iter().flatten().map(move |id| (line, id)));
        ids.map(|(line, id)| (line["aggregate_id"].as_str().unwrap().to_owned(), id.as_i64().unwrap())).collect()
    }

    /// Its differences, which must all be of this kind.
    #[track_caller]
    pub(crate) fn only(&self, kind: &str) -> Listing {
        assert_eq!(self.list(|line| line["kind"] != kind), [], "{}", self.text);
        self.list(|_| true)
    }

    pub(crate) fn overtaken(&self) -> Listing {
        self.list(|line| line["overtaken"] == true)
    }

    pub(crate) fn count(&self, name: &str) -> usize {
        serde_json::from_value(self.lines.last().unwrap()[name].clone()).unwrap()
    }

    #[track_caller]
    pub(crate) fn assert_clean(&self, at_least_compared: usize) {
        assert_eq!(self.list(|_| true), [], "{}", self.text);
        assert!(self.count("compared") >= at_least_compared, "expected {at_least_compared}: {}", self.text);
    }
}

pub(crate) async fn reconcile(producer: &Producer, consumer: &Service, options: &str) -> Report {
    let words = format!("reconcile --json --consumer-schema {} {options}", consumer.schema);
    let output = run(producer.service.command(&words).env("CONSUMER_DATABASE_URL", consumer.database.url())).await;
    let text = String::from_utf8(output.stdout.clone()).unwrap();
    let report = Report { lines: text.lines().map(|line| serde_json::from_str(line).unwrap()).collect(), text };
    let has_differences = !report.list(|_| true).is_empty();
    assert_eq!(output.status.code(), Some(has_differences.into()), "{output:?}");
    report
}

/// Runs `reconcile --repair`, which must exit with this code. Returns its result.
pub(crate) async fn repair(producer: &Producer, inbox: &Service, code: i32) -> String {
    repair_with(producer, inbox, "--yes", code).await
}

pub(crate) async fn repair_with(producer: &Producer, inbox: &Service, options: &str, code: i32) -> String {
    let words = format!("reconcile --consumer-schema {} --repair --reason incident {options}", inbox.schema);
    let output = run(producer.service.command(&words).env("CONSUMER_DATABASE_URL", inbox.database.url())).await;
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns what the command printed.
pub(crate) async fn resend_missing(producer: &Producer, report: &Report, queue: &Queue, options: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &report.text).unwrap();
    let words = format!("resend missing --destination {} --reason incident --yes {options} --from", queue.url());
    succeed(producer.service.command(&words).arg(file.path())).await
}

/// Runs `retry` or `skip` once, after which `left` late messages must remain in the inbox.
pub(crate) async fn resolve_late(inbox: &Service, action: &str, left: usize) {
    let words = format!("{action} --cause LateArrival --dead --include-blocked --reason late --yes");
    succeed(&mut inbox.command(&words)).await;
    let dead = sqlx::query("SELECT FROM billing.outbox WHERE status = 'dead'");
    assert_eq!(dead.fetch_all(&inbox.pool).await.unwrap().len(), left);
}

/// Admits or dismisses a plain consumer's late messages of the selected aggregates.
pub(crate) async fn resolve_entries(consumer: &Service, action: &str, selects: fn(&Value) -> bool) {
    let listed: Value =
        serde_json::from_slice(&run(&mut consumer.command("consumer late --json")).await.stdout).unwrap();
    let entries = listed["late"].as_array().unwrap().iter().filter(|late| selects(&late["aggregate_id"]));
    let mut command = consumer.command(&format!("consumer {action} --reason late"));
    succeed(command.args(entries.map(|late| late["entry"].to_string()))).await;
}
