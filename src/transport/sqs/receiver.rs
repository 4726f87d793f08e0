//! The receiver: moves messages from an SQS queue into an inbox.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use self::drain::Drain;
use self::pipeline::ReceivePipeline;
use self::queue::{InboundQueue, SOURCE_QUEUE};
use crate::inbox::Received;
use crate::inbox::receiving::{Pause, ReceiverError, VISIBILITY_TIMEOUT, check_storing};
use crate::model::check::Check;
use crate::store::Store;
use crate::telemetry::health::Health;
use crate::transport::aws::AwsConfig;
use crate::transport::sqs::SqsError;

mod budget;
mod drain;
mod last_polls;
mod pipeline;
mod queue;
mod wait;

/// Stores the messages of an SQS queue in an [inbox](Store::migrate_inbox), and deletes them from
/// the queue after the commit. Any number can run concurrently.
///
/// A [`Dispatcher`](crate::Dispatcher) on the same inbox delivers the messages. The receiver uses
/// one connection at a time, so add one to a pool that they share.
pub struct Receiver {
    store: Store,
    queue: Arc<InboundQueue>,
    visibility_timeout: Duration,
    counter_lag: Duration,
    health: Health,
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").field("queue", &self.queue.name()).finish_non_exhaustive()
    }
}

impl Receiver {
    /// The default [visibility timeout](Self::visibility_timeout).
    pub const VISIBILITY_TIMEOUT: Duration = VISIBILITY_TIMEOUT;

    /// Loads region, credentials and endpoint from the AWS default chain. Does not contact SQS.
    ///
    /// # Errors
    /// The URL is malformed or in another region, or the region is missing.
    pub async fn connect(store: Store, queue_url: &str) -> Result<Self, SqsError> {
        Self::connect_by(&AwsConfig::DefaultChain, store, queue_url).await
    }

    /// Like [`connect`](Self::connect), with an explicit endpoint.
    ///
    /// # Errors
    /// See [`connect`](Self::connect).
    pub async fn connect_at(endpoint: &str, store: Store, queue_url: &str) -> Result<Self, SqsError> {
        Self::connect_by(&AwsConfig::at(endpoint), store, queue_url).await
    }

    pub(crate) async fn connect_by(aws: &AwsConfig, store: Store, queue_url: &str) -> Result<Self, SqsError> {
        Ok(Self::new(store, Box::pin(InboundQueue::open(aws, queue_url)).await?))
    }

    fn new(store: Store, queue: InboundQueue) -> Self {
        let (store, queue) = (store.with_query_timeout(), Arc::new(queue));
        Self {
            store,
            queue,
            visibility_timeout: Self::VISIBILITY_TIMEOUT,
            counter_lag: Duration::ZERO,
            health: Health::default(),
        }
    }

    /// Sets how long the messages of a crashed receiver, and their groups, stay hidden. It has to
    /// cover storing a message, not handling it.
    ///
    /// # Errors
    /// It is not a whole number of seconds from 1 s to 12 h.
    pub fn visibility_timeout(self, timeout: Duration) -> Result<Self, ReceiverError> {
        if timeout.subsec_nanos() > 0 || !(1..=43_200).contains(&timeout.as_secs()) {
            return Err(ReceiverError::VisibilityTimeout);
        }
        Ok(Self { visibility_timeout: timeout, ..self })
    }

    /// Makes a [drain](Self::drain) keep receiving for `counter_lag` after the queue first looks
    /// empty, because SQS's message counts can be that far behind.
    ///
    /// `None` means a minute if requests go to AWS or to an endpoint with TLS, and no wait otherwise.
    #[must_use]
    pub fn confirm_empty(self, counter_lag: Option<Duration>) -> Self {
        Self { counter_lag: counter_lag.unwrap_or(self.queue.counter_lag), ..self }
    }

    /// Reports to a dispatcher's health, so that the process is not ready while receiving is paused.
    #[must_use]
    pub fn health(self, health: Health) -> Self {
        Self { health, ..self }
    }

    /// Checks the inbox, the privilege to store, and the queue. Consumes no message.
    pub async fn checks(store: &Store, queue_url: &str) -> Vec<Check> {
        let mut checks = vec![check_storing(store).await];
        match Box::pin(InboundQueue::open(&AwsConfig::DefaultChain, queue_url)).await {
            Ok(queue) => checks.extend(Box::pin(queue.checks()).await),
            Err(error) => checks.push(Check::problem(SOURCE_QUEUE, &error)),
        }
        checks
    }

    /// Receives until `stop` is cancelled, then stores and deletes what it has, within 5 s. If messages
    /// have been arriving, that includes what its open polls return within 3 s.
    ///
    /// Failures are retried. Receiving pauses meanwhile, since each receive counts toward the
    /// queue's `maxReceiveCount`.
    ///
    /// # Errors
    /// The store is not an inbox, or a task panicked.
    pub async fn run(self, stop: CancellationToken) -> Result<Received, ReceiverError> {
        self.receive(stop, false).await
    }

    /// Like [`run`](Self::run), but also logs how the queue can lose or reorder messages, as `outbox check` does.
    pub(crate) async fn run_with_warnings(self, stop: CancellationToken) -> Result<Received, ReceiverError> {
        let queue = Arc::clone(&self.queue);
        let warning = async {
            for Check { name: check, finding, .. } in Box::pin(queue.durability_warnings()).await {
                let queue = queue.name();
                tracing::warn!(queue, check, finding, "a check of the source queue has a finding");
            }
            std::future::pending().await
        };
        tokio::select! {
            received = self.run(stop) => received,
            never = warning => never,
        }
    }

    /// Like [`run`](Self::run), but also stops once SQS counts no message, visible or in flight.
    /// See [`confirm_empty`](Self::confirm_empty), and [`Received::delayed`] for what remains.
    ///
    /// # Errors
    /// As [`run`](Self::run), or a failure needs an operator. It waits for outages.
    pub async fn drain(self, stop: CancellationToken) -> Result<Received, ReceiverError> {
        self.receive(stop, true).await
    }

    async fn receive(self, stop: CancellationToken, is_drain: bool) -> Result<Received, ReceiverError> {
        if !self.queue.is_fifo {
            let queue = self.queue.name();
            tracing::warn!(queue, "receiving from a standard queue: use a FIFO queue if order matters");
        }
        let pause = Pause::new(self.health.enter("receiver"), is_drain, stop.clone());
        let drain = is_drain.then(|| Drain::new(self.counter_lag));
        Box::pin(ReceivePipeline::new(self.store, self.queue, self.visibility_timeout, pause, drain).run(&stop)).await
    }
}
