//! `--chaos`: a handler's first commit fails, and it gets every kind of duplicate that production
//! can send.
//!
//! Nothing is random, so that one message shows them all.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::report::{ROLLED_BACK, Report};
use crate::inbox::rollback;
use crate::message::{Message, MessageId};
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::{Destination, Limits, Publisher};
use crate::store::{Store, StoreError};
use crate::transport::client::Client;
use crate::transport::webhook::WebhookPublisher;

/// Long enough for the aggregate's next message to be applied first.
const LATENESS: Duration = Duration::from_secs(2);
const MAX_LATE_COPIES: usize = 1_000;
/// A table that changes within this time without a delivery has other writers.
const QUIET: Duration = Duration::from_millis(300);

/// What has been done to a message. Each step is one attempt, and so has the whole publish timeout.
enum Step {
    /// These tables changed during a rollback. If they do so again, that was no coincidence.
    Suspected(BTreeSet<String>),
    RolledBack,
    ResponseLost,
}

pub(super) struct Chaos {
    webhook: WebhookPublisher,
    inbox: Store,
    report: Report,
    /// Of the messages that are not done yet.
    steps: Mutex<HashMap<MessageId, Step>>,
    late: mpsc::Sender<(Instant, Destination, Message)>,
}

impl Chaos {
    /// The future sends the late copies. Publish one message at a time, or one handler's writes are
    /// taken for another's.
    pub(super) fn new(webhook: WebhookPublisher, inbox: Store, report: Report) -> (Self, impl Future<Output = ()>) {
        let (late, mut copies) = mpsc::channel(MAX_LATE_COPIES);
        let chaos = Self { webhook: webhook.clone(), inbox, report: report.clone(), steps: Mutex::default(), late };
        let sending = async move {
            let copies = futures::stream::poll_fn(|context| copies.poll_recv(context));
            let send = async |(due, destination, message): (Instant, Destination, Message)| {
                sleep_until(due).await;
                let outcome = post(&webhook, &destination, &message).await;
                report.message("chaos", &message, &format!("a late copy {}", fate(&outcome)));
            };
            copies.for_each_concurrent(4, send).await;
            std::future::pending::<()>().await;
        };
        (chaos, sending)
    }

    fn steps(&self) -> std::sync::MutexGuard<'_, HashMap<MessageId, Step>> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// After a failure of the handler, the steps begin again, since its code may have changed.
    async fn deliver(&self, destination: &Destination, message: &Message) -> Outcome {
        let step = self.steps().remove(&message.id);
        let result = match step {
            None => self.roll_back(destination, message, None).await,
            Some(Step::Suspected(tables)) => self.roll_back(destination, message, Some(tables)).await,
            Some(Step::RolledBack) => Ok(self.lose_response(destination, message).await),
            Some(Step::ResponseLost) => Ok(self.duplicate(destination, message).await),
        };
        let (outcome, next) = result.unwrap_or_else(|error| {
            self.report.message("chaos", message, &format!("the rollback was not checked: {error}"));
            (again(), Some(Step::RolledBack))
        });
        self.steps().extend(next.map(|step| (message.id, step)));
        outcome
    }

    async fn roll_back(
        &self,
        destination: &Destination,
        message: &Message,
        suspected: Option<BTreeSet<String>>,
    ) -> Result<(Outcome, Option<Step>), StoreError> {
        let (outcome, changed) = rollback::rolled_back(&self.inbox, post(&self.webhook, destination, message)).await?;
        if matches!(outcome, Outcome::Unavailable { trouble: Trouble::Network, .. }) {
            return Ok((outcome, None));
        }

        let Some(suspected) = suspected else {
            return Ok((again(), Some(if changed.is_empty() { Step::RolledBack } else { Step::Suspected(changed) })));
        };

        let kept = &(&suspected & &changed) - &rollback::changing(&self.inbox, QUIET).await?;
        if kept.is_empty() {
            let detail = format!(
                "{} changed during a rollback: if no other session wrote there, the handler did, outside its \
                 transaction",
                list(&suspected)
            );
            self.report.message("chaos", message, &detail);
        } else {
            self.report.kept_write(message, &list(&kept));
        }

        Ok((again(), Some(Step::RolledBack)))
    }

    /// Alone: a copy's success would hide a handler that commits and then fails.
    async fn lose_response(&self, destination: &Destination, message: &Message) -> (Outcome, Option<Step>) {
        let outcome = post(&self.webhook, destination, message).await;
        if !outcome.is_published() {
            return (outcome, None);
        }
        (Outcome::TimedOut { error: "--chaos lost the handler's response".into() }, Some(Step::ResponseLost))
    }

    async fn duplicate(&self, destination: &Destination, message: &Message) -> (Outcome, Option<Step>) {
        let post = || post(&self.webhook, destination, message);
        let (first, second) = tokio::join!(post(), post());
        let (outcome, copy) = if second.is_published() { (second, first) } else { (first, second) };
        if !outcome.is_published() {
            return (outcome, Some(Step::ResponseLost));
        }
        self.report.message("chaos", message, &format!("a simultaneous copy {}", fate(&copy)));
        // A full channel only means fewer copies.
        self.late.try_send((Instant::now() + LATENESS, destination.clone(), message.clone())).ok();
        (outcome, None)
    }
}

/// Spends no attempt, and does not count against the handler.
fn again() -> Outcome {
    Outcome::Defer { delay: Duration::ZERO, reason: ROLLED_BACK.to_owned().into() }
}

fn list(tables: &BTreeSet<String>) -> String {
    tables.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

async fn post(webhook: &WebhookPublisher, destination: &Destination, message: &Message) -> Outcome {
    webhook.publish(destination, std::slice::from_ref(message)).await.pop().unwrap_or(Outcome::Untried)
}

fn fate(outcome: &Outcome) -> String {
    match outcome {
        _ if outcome.is_published() => "got a 2xx".to_owned(),
        _ => outcome.error().map_or_else(|| "was not sent".to_owned(), |error| format!("failed: {error}")),
    }
}

impl Client for Chaos {}

impl Publisher for Chaos {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.webhook.destination(message)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.webhook.destinations()
    }

    fn limits(&self, destination: &Destination) -> Limits {
        self.webhook.limits(destination)
    }

    fn size(&self, message: &Message) -> usize {
        self.webhook.size(message)
    }

    fn is_handler(&self, _destination: &Destination) -> bool {
        true
    }

    fn retry_after(&self, destination: &Destination) -> Option<Duration> {
        self.webhook.retry_after(destination)
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        match messages {
            [message] => vec![self.deliver(destination, message).await],
            _ => self.webhook.publish(destination, messages).await,
        }
    }
}
