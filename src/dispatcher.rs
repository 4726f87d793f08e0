//! The dispatcher: a pipeline of three bounded stages that claim, publish and finalize messages.
//!
//! ```text
//! claimer --lanes--> publish stage --settlements--> finalizer
//!    ^                                                  |
//!    +---------------- capacity, wake-up ---------------+
//! ```
//!
//! The claimer reserves capacity in rows and bytes before each claim. A row keeps its share until it
//! leaves `processing` or is left for its lease to expire, so what a dispatcher holds is bounded.
//!
//! Each row belongs to one lane, and each lane to one stage. A lane has at most one request in
//! flight, with one message or up to `group_batching` consecutive ones.
//!
//! Stages stop in order: the claimer closes its channel, the publish stage drains, and the finalizer
//! writes the remaining results. After any other exit, lease expiry recovers the rows.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use self::application::Application;
use self::background::Background;
use self::capacity::Capacity;
use self::claim::Claimer;
use self::claim::request::QueueOf;
use self::destination::Destinations;
use self::fan_out::FanOut;
use self::finalizer::Finalizer;
use self::finalizer::gathering::Gathering;
use self::label::Label;
use self::lag::Lag;
use self::publish::{Observer, PublishStage};
use self::shared::{RunMode, SharedState};
use self::tasks::inversions::InversionCheck;
use self::tasks::recovery::LostClaims;
use self::tasks::route_lease::RouteKeeper;
use self::tasks::{Loops, bounds};
use self::wakeup::Wakeup;
use crate::config::dispatcher::{ConfigError, DispatcherConfig, MIN_CONNECTIONS};
use crate::publisher::link::Linker;
use crate::publisher::{Destination, Publisher};
use crate::registry::identity::aws_address;
use crate::schema::pause::Sender;
use crate::store::Store;
use crate::telemetry::health::Health;
use crate::telemetry::metrics;
use crate::telemetry::scope::{self, Scope};
use crate::transport::inbox::InboxPublisher;

pub(crate) mod application;
mod background;
mod capacity;
pub(crate) mod claim;
pub(crate) mod destination;
mod fan_out;
pub(crate) mod finalizer;
mod label;
mod lag;
mod lane;
mod publish;
mod records;
mod shared;
pub(crate) mod tasks;
mod wakeup;

pub(crate) use background::maintain;
pub(crate) use tasks::purge::{purge, purge_except};

/// Sends an outbox's committed messages to a publisher. Any number can run concurrently.
#[derive(Debug)]
pub struct Dispatcher<P> {
    store: Store,
    publisher: Arc<P>,
    config: DispatcherConfig,
    health: Health,
    sender: Sender,
    source_queues: Vec<Destination>,
    application: Arc<Application>,
    observer: Option<Observer>,
    inboxes: Option<InboxPublisher>,
    left_types: Option<Vec<String>>,
    name: MetricsName,
}

/// The label `outbox` of a dispatcher's metrics.
#[derive(Clone, Debug)]
enum MetricsName {
    Given(Scope),
    Derived(Arc<Label>),
}

/// Why a dispatcher stopped abnormally. Its messages are recovered when their leases expire.
#[derive(Debug, thiserror::Error)]
pub enum DispatcherError {
    /// The broker or the database did not respond within the shutdown grace period.
    #[error(
        "shutdown did not complete within the grace period of {}; messages to be retried when \
         their lease expires: {held}",
        humantime::format_duration(*grace)
    )]
    GraceExceeded {
        /// The configured value.
        grace: Duration,
        /// The number of messages still leased, excluding claims whose response never arrived.
        held: usize,
    },
    /// A stage panicked.
    #[error("a stage of the dispatcher failed, which is a bug: {0}")]
    Panicked(#[from] JoinError),
}

/// What a stage reports when it ends.
enum StageResult {
    Claimer { claimed: u64 },
    Publish(Summary),
    Finalizer { lease_lost: u64 },
}

impl<P: Publisher> Dispatcher<P> {
    /// Runs the three stages until they end, with the background tasks beside them.
    async fn dispatch(self, stop: CancellationToken, mode: RunMode) -> Result<Summary, DispatcherError> {
        let (shared, background) = self.prepare(mode);
        let SharedState { config, health, .. } = &shared;

        let capacity = Capacity::new(config.batch_size, config.batch_bytes);
        let claimed_count = capacity.claimed_count();
        let (to_publish, lanes) = mpsc::channel(capacity.channel_size());
        let (to_finalizer, settlements) = mpsc::channel(capacity.channel_size());
        let (may_delay_results, gathering) = Gathering::new(config);

        let publish = PublishStage::new(Arc::clone(&self.publisher), &shared, to_finalizer, self.observer);
        let load = publish.load();
        let claimer = |pulse| Claimer::new(&shared, pulse, capacity, load, to_publish, may_delay_results);
        let finalizer = |pulse| Finalizer::new(&shared, pulse, gathering);

        // Dropping `stages` or `background` aborts them, so no return leaves a loop running.
        health.begins();
        let mut stages = Loops::new(health);
        stages
            .start("claimer", |pulse| claimer(pulse).run(stop.clone()).map(|claimed| StageResult::Claimer { claimed }));
        stages.start("publish stage", |_| publish.run(lanes, stop.clone()).map(StageResult::Publish));
        stages.start("finalizer", |pulse| {
            finalizer(pulse).run(settlements).map(|lease_lost| StageResult::Finalizer { lease_lost })
        });
        let background = background.start(&shared, self.publisher, &stop);

        let summary = tokio::select! {
            summary = join(&mut stages) => summary?,
            () = grace(&stop, health, config.shutdown_grace) => {
                return Err(DispatcherError::GraceExceeded { grace: config.shutdown_grace, held: claimed_count.count() });
            }
        };
        let stranded = background.finish(&stop).await;
        if stop.is_cancelled() {
            let since_seconds = health.stopping_for().as_secs_f64();
            tracing::info!(since_seconds, "stopping: all results written");
        }
        Ok(Summary { stranded, ..summary })
    }

    /// Creates a dispatcher without starting it.
    ///
    /// # Errors
    /// A setting is invalid (see [`DispatcherConfig::validate`]), or the store's pool allows fewer
    /// than 3 connections.
    pub fn new(store: Store, publisher: P, config: DispatcherConfig) -> Result<Self, ConfigError> {
        let destinations = publisher.destinations();
        if !destinations.is_empty() && !destinations.iter().any(|to| publisher.has_deduplication_window(to)) {
            config.validate_without_window()?;
        } else {
            config.validate()?;
        }

        let connections = store.pool().options().get_max_connections();
        if connections < MIN_CONNECTIONS {
            return Err(ConfigError::Connections(connections));
        }

        let source = publisher.source_name().map(str::to_owned);
        Ok(Self {
            sender: Sender { source, addresses: destinations.iter().filter_map(aws_address).collect() },
            name: Scope::active().map_or_else(|| MetricsName::Derived(Label::of(&store)), MetricsName::Given),
            store: store.with_query_timeout(),
            publisher: Arc::new(publisher),
            config,
            health: Health::default(),
            source_queues: Vec::new(),
            application: Arc::default(),
            observer: None,
            inboxes: None,
            left_types: None,
        })
    }

    /// Gives its metrics and log lines the label `outbox`, by which alerts tell outboxes and inboxes apart.
    ///
    /// Without a name, the first outbox of a process has no such label, and the metrics of any further one
    /// have `DATABASE.SCHEMA`. That cannot tell two [custom pools](Store::new) apart if their connect
    /// options are the same.
    #[must_use]
    pub fn name(self, name: &str) -> Self {
        Self { name: MetricsName::Given(Scope::of_part(name, None)), ..self }
    }

    /// For a caller that knows more than the publisher says: the source of a handler, or the cluster of a topic.
    pub(crate) fn sending_as(self, sender: Sender) -> Self {
        Self { sender, ..self }
    }

    /// With `Some`, an application and the program divide the outbox. This dispatcher then leaves these
    /// aggregate types alone, and any for which only another running dispatcher has a route.
    pub(crate) fn sharing_outbox(self, left_types: Option<Vec<String>>) -> Self {
        Self { left_types, ..self }
    }

    /// Names the queue from which a receiver in this process fills the inbox. Dispatchers warn if
    /// they have different queues and send an aggregate type to different webhooks, since each
    /// delivers messages of both.
    #[must_use]
    pub fn source_queue(self, queue_url: &str) -> Self {
        self.source_queues(vec![Destination::new(queue_url)])
    }

    /// Like [`source_queue`](Self::source_queue), for any number of receivers.
    pub(crate) fn source_queues(self, source_queues: Vec<Destination>) -> Self {
        Self { source_queues, ..self }
    }

    /// Describes the Rust service whose functions the publisher calls.
    pub(crate) fn in_application(self, application: Application) -> Self {
        Self { application: Arc::new(application), ..self }
    }

    /// Names the inboxes of the publisher's direct routes, so that each is independent of the others (P12).
    pub(crate) fn with_inboxes(self, inboxes: Option<InboxPublisher>) -> Self {
        Self { inboxes, ..self }
    }

    /// Calls `observe` with the verdict on each message that was tried. Publishing waits for it.
    #[cfg(feature = "console")]
    pub(crate) fn observe(
        self,
        observe: impl Fn(&crate::message::Message, &finalizer::statements::Settlement) + Send + Sync + 'static,
    ) -> Self {
        Self { observer: Some(Observer(Arc::new(observe))), ..self }
    }

    /// A handle that reports the dispatcher's health until it exits.
    #[must_use]
    pub fn health(&self) -> Health {
        self.health.clone()
    }

    /// Dispatches until `stop` is cancelled, then shuts down gracefully. Requests in flight
    /// complete. Unsent messages are released, which does not count as an attempt.
    ///
    /// Database and broker failures are retried.
    ///
    /// # Errors
    /// The grace period expired, or a stage panicked.
    pub async fn run(self, stop: CancellationToken) -> Result<Summary, DispatcherError> {
        self.dispatch_by_name(stop, RunMode::Continuous).await
    }

    /// Like [`run`](Self::run), but also stops when no due messages remain.
    ///
    /// It does not wait for messages that are not yet due, gated, or leased by another dispatcher.
    /// It does wait for unavailable destinations and route conflicts: see [`Health::blocked`].
    ///
    /// # Errors
    /// See [`run`](Self::run).
    pub async fn drain(self, stop: CancellationToken) -> Result<Summary, DispatcherError> {
        self.dispatch_by_name(stop, RunMode::Drain).await
    }

    async fn dispatch_by_name(self, stop: CancellationToken, mode: RunMode) -> Result<Summary, DispatcherError> {
        // A derived name stays reserved while this clone exists.
        let name = self.name.clone();
        let scope = match &name {
            MetricsName::Given(scope) => Some(scope.clone()),
            MetricsName::Derived(label) => label.scope(),
        };
        scope::under(scope, self.dispatch(stop, mode)).await
    }

    /// Creates the state that the stages and the background tasks share. It starts nothing.
    fn prepare(&self, mode: RunMode) -> (SharedState, Background) {
        let config = &self.config;
        metrics::start(config.patience.max_attempts, config.sample_interval);

        let survey = match mode {
            RunMode::Continuous => bounds::survey(self.store.clone()),
            RunMode::Drain => bounds::survey_for_drain(self.store.clone()),
        };
        let store = survey.store();
        let wakeup = Arc::new(Wakeup::new(config.poll_interval));

        let source = self.publisher.source_name();
        let routes = routes_of(&*self.publisher);
        let queues = routes
            .iter()
            .map(|(name, to)| QueueOf { aggregate_type: name.clone(), queue: to.label().to_owned() })
            .collect();
        let publisher = Arc::clone(&self.publisher);
        let linker = Linker::new(move |message| publisher.destination(message), config.lease).following_moves(&routes);
        let routes = RouteKeeper::new(store.clone(), config, routes, source, &self.source_queues, Arc::clone(&wakeup))
            .sending_as(self.sender.clone())
            .of_application(&self.application)
            .leaving(self.left_types.clone());

        let lag = Lag::default();
        let fan_out = |inboxes| Arc::new(FanOut::new(store.clone(), inboxes, lag.clone(), config.publish_timeout));
        let (inversion_check, tried) = InversionCheck::new(store.clone());
        let (records, record_reader) = records::open();

        let shared = SharedState {
            mode,
            config: config.clone(),
            health: self.health.clone(),
            application: Arc::clone(&self.application),
            destinations: Arc::new(Destinations::new(&self.config, &*self.publisher)),
            queues,
            linker,
            routes: Arc::new(routes),
            fan_out: self.inboxes.clone().map(fan_out),
            lag,
            records,
            wakeup,
            saw_waiting: Arc::default(),
            lost: LostClaims::new(store.clone(), config.lease),
            tried,
            store,
        };

        let source = source.map(str::to_owned);
        (shared, Background { survey, inversion_check, record_reader, source, heal_limit: self.config.heal_limit })
    }
}

/// Waits for every stage; the first panic ends the wait.
async fn join(stages: &mut Loops<StageResult>) -> Result<Summary, DispatcherError> {
    let mut summary = Summary::default();
    while let Some(ended) = stages.join_next().await {
        summary = match ended? {
            StageResult::Claimer { claimed } => Summary { claimed, ..summary },
            StageResult::Publish(totals) => {
                Summary { claimed: summary.claimed, lease_lost: summary.lease_lost, ..totals }
            }
            StageResult::Finalizer { lease_lost } => Summary { lease_lost, ..summary },
        };
    }
    Ok(summary)
}

async fn grace(stop: &CancellationToken, health: &Health, grace: Duration) {
    stop.cancelled().await;
    health.stops();
    tokio::time::sleep(grace).await;
}

/// The destination of each aggregate type (`None`: of all), as far as the publisher knows in advance.
fn routes_of(publisher: &impl Publisher) -> Vec<(Option<String>, Destination)> {
    let destinations = publisher.destinations().into_iter().filter(|to| to.event_type().is_none());
    let routes = destinations.flat_map(|to| match publisher.aggregate_types(&to) {
        None => vec![(None, to)],
        Some(types) => types.into_iter().map(|aggregate_type| (Some(aggregate_type), to.clone())).collect(),
    });
    routes.collect()
}

/// Totals for one dispatcher run. All fields except `outages` count messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Claimed, including retries.
    pub claimed: u64,
    /// Confirmed by the broker.
    pub published: u64,
    /// Failed and scheduled for a retry. Counts as an attempt.
    pub backoff: u64,
    /// Deferred. Does not count as an attempt.
    pub deferred: u64,
    /// Declared dead.
    pub dead: u64,
    /// Released without being sent. Does not count as an attempt.
    pub released: u64,
    /// Offered to a destination that was unavailable. Does not count as an attempt.
    pub unavailable: u64,
    /// How often a circuit breaker opened.
    pub outages: u64,
    /// Failed unexpectedly, and left for their lease to expire.
    pub unclassified: u64,
    /// Taken over before they could be finalized or released.
    pub lease_lost: u64,
    /// Parked heads with no predecessor, left by a manual change and now unparked.
    pub stranded: u64,
    /// Overtaken by a later message of their aggregate in one request. It leaves out those that an inbox is known
    /// to wait for.
    pub order_gaps: u64,
}
