//! One outbox or inbox at work: its clients, its dispatcher and its receivers.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use tokio_util::sync::CancellationToken;

use super::checks::StartupCause;
use super::host::ServicePart;
use super::receivers::{self, Receiver};
use super::setup::{DeliveryTarget, Setup};
use super::start::{Opened, PAUSE, StartupFailed, Waiting};
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::application::Application;
use crate::dispatcher::{Dispatcher, DispatcherError, Summary, maintain};
use crate::inbox::receiving::ReceiverError;
use crate::inbox::{Received, discards};
use crate::model::check::State;
use crate::registry::services;
use crate::schema::pause::Sender;
use crate::store::Store;
use crate::telemetry::health::Health;
use crate::transport::client::{AnyClient, Clients};
use crate::transport::lines::LinePublisher;

/// An inbox of a direct route that starts together with its outbox has a dispatcher after this long.
const NEIGHBOURS_START: Duration = Duration::from_secs(3);

/// An outbox or inbox that is ready to run.
pub(crate) struct Part {
    pub(crate) connections: Connections,
    pub(crate) source: String,
    /// The settings in effect.
    pub(crate) config: DispatcherConfig,
    pub(crate) health: Health,
    /// With [`DeliveryTarget::Lines`], the only client.
    pub(crate) lines: Option<LinePublisher>,
    setup: Setup,
    /// Without one, the part only purges and exports metrics.
    dispatcher: Option<Box<Dispatcher<Clients>>>,
    receivers: Vec<Receiver>,
}

/// What a part leaves open when it ends. Clones share it.
#[derive(Clone)]
pub(crate) struct Connections {
    pub(crate) store: Store,
    pub(crate) clients: Clients,
}

impl Connections {
    pub(crate) async fn close(&self) {
        tokio::join!(self.store.close(), self.clients.disconnect());
    }
}

/// What a part has done.
#[derive(Default)]
pub(crate) struct Totals {
    /// `None` without a receiver.
    pub(crate) received: Option<Received>,
    pub(crate) dispatched: Summary,
}

/// Why a part has ended abnormally.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PartError {
    #[error(transparent)]
    Receiver(#[from] ReceiverError),
    #[error(transparent)]
    Dispatcher(#[from] DispatcherError),
}

impl Part {
    /// Contacts no destination. `handler` takes the messages that have no route in `setup`.
    pub(crate) async fn new(
        setup: Setup,
        opened: Opened,
        handler: Option<Box<dyn AnyClient>>,
    ) -> Result<Self, StartupFailed> {
        let bad_usage = |error: String| StartupFailed::because(StartupCause::Usage, &error);
        let Opened { store, source } = &opened;
        if let Some(listing) = &setup.listing {
            let recorded = services::record(store, &listing.service).await;
            recorded.map_err(|error| StartupFailed::because(StartupCause::Database, &error))?;
        }

        let lines = if let Some(DeliveryTarget::Lines(to)) = &setup.target {
            Some(to.open().map_err(bad_usage)?)
        } else {
            None
        };
        let mut clients = Vec::from_iter(lines.clone().map(|lines| Box::new(lines) as Box<dyn AnyClient>));
        if let Some(transports) = &setup.transports {
            let opening = transports.open_each(source, store).await;
            clients.extend(opening.map_err(|error| StartupFailed::because(StartupCause::Other, &error))?);
        }
        clients.extend(handler);
        let has_clients = !clients.is_empty();
        let connections = Connections { store: store.clone(), clients: Clients::new(clients) };

        let mut config = setup.config.clone();
        config.wake_up &= !store.is_pooled();
        if lines.is_some() {
            // Lines are written one at a time anyway, and so keep the order of the claim.
            config.concurrency = 1;
        }
        let dispatcher = if has_clients {
            Some(Box::new(dispatcher(&setup, &connections, source, config.clone()).await?))
        } else {
            None
        };

        let health = dispatcher.as_deref().map_or_default(Dispatcher::health);
        if setup.host.service().is_some() {
            health.ignore_brokers();
        }

        let receivers = match &setup.inflow {
            Some(inflow) => Box::pin(receivers::open(inflow, &opened)).await.map_err(bad_usage)?,
            None => Vec::new(),
        };
        Ok(Self { connections, source: opened.source, config, health, lines, setup, dispatcher, receivers })
    }

    /// Calls `observe` with the verdict on each message that was tried.
    #[cfg(feature = "console")]
    pub(crate) fn observed(
        self,
        observe: impl Fn(&crate::message::Message, &crate::dispatcher::finalizer::statements::Settlement)
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self { dispatcher: self.dispatcher.map(|dispatcher| Box::new(dispatcher.observe(observe))), ..self }
    }

    /// Runs until `stop`. If the dispatcher or a receiver ends, it cancels `stop`, so that none is missing
    /// unnoticed. With `waiting`, it meanwhile contacts the destinations, and checks them once all have responded.
    pub(crate) async fn run(self, stop: &CancellationToken, waiting: Option<Waiting<'_>>) -> Result<Totals, PartError> {
        let Self { connections, source, config, health, setup, dispatcher, receivers, .. } = self;

        let receiving = receivers.into_iter().map(|receive| receive(health.clone(), stop.clone(), false));
        let receiving = join_all(receiving.map(|receiver| cancelling(stop, receiver)).collect::<Vec<_>>());
        let dispatching = cancelling(stop, async {
            if let Some(dispatcher) = dispatcher {
                return Box::pin(dispatcher.run(stop.clone())).await;
            }
            maintain(connections.store.clone(), config, health.clone(), stop.clone()).await;
            Ok(Summary::default())
        });
        let reaching = stop.run_until_cancelled(async {
            if let Some(waiting) = waiting {
                reach(&setup, &connections, &source, waiting).boxed().await;
            }
        });

        let (received, dispatched, _) = tokio::join!(receiving, dispatching, reaching);
        let received = receivers::sum(received.into_iter().collect::<Result<Vec<_>, _>>()?);
        Ok(Totals { received, dispatched: dispatched? })
    }

    /// Empties the queues, and then dispatches until nothing due is left.
    pub(crate) async fn drain(self, stop: &CancellationToken) -> Result<Totals, PartError> {
        let receiving = self.receivers.into_iter().map(|receive| receive(Health::default(), stop.clone(), true));
        // A receiver that fails does not interrupt the others, which may have messages to delete.
        let received = join_all(receiving.collect::<Vec<_>>()).await;
        let received = receivers::sum(received.into_iter().collect::<Result<Vec<_>, _>>()?);

        let dispatched = match self.dispatcher {
            Some(dispatcher) => Box::pin(dispatcher.drain(stop.clone())).await?,
            None => Summary::default(),
        };
        Ok(Totals { received, dispatched })
    }
}

/// The only place outside of tests that assembles a dispatcher.
async fn dispatcher(
    setup: &Setup,
    Connections { store, clients }: &Connections,
    source: &str,
    config: DispatcherConfig,
) -> Result<Dispatcher<Clients>, StartupFailed> {
    let left_types =
        setup.left_types(store).await.map_err(|error| StartupFailed::because(StartupCause::Database, &error))?;
    let dispatcher = Dispatcher::new(store.clone(), clients.clone(), config)
        .map_err(|error| StartupFailed::because(StartupCause::Usage, &error))?
        .with_inboxes(clients.find())
        .sending_as(Sender { source: Some(source.to_owned()), addresses: setup.destination_addresses() })
        .sharing_outbox(left_types)
        .source_queues(setup.source_queues());

    Ok(match setup.host.service() {
        Some(part) => dispatcher.name(&part.name()).in_application(application(part, store).await),
        None => dispatcher,
    })
}

/// Call it before the receivers start, since it reads what the inbox has discarded so far.
async fn application(part: &ServicePart, store: &Store) -> Application {
    // If that cannot be read, earlier discards count too, which is better than missing later ones.
    let discards = if part.is_inbox { discards::discards(store).await.unwrap_or_default() } else { Vec::new() };
    let discarded = |name: &String| discards.iter().find(|it| it.event_type == *name).map_or(0, |it| it.messages);

    Application {
        inbox_handler: part.is_inbox.then(|| part.service.clone()),
        may_share_inbox: part.may_share_inbox,
        ignored_types: part.ignored_types.clone(),
        discarded_before: part.handled_types.iter().map(|name| (name.clone(), discarded(name))).collect(),
    }
}

/// Retries until every destination has responded once. Those that have already get messages.
async fn reach(setup: &Setup, connections: &Connections, source: &str, mut waiting: Waiting<'_>) {
    let mut tries = 0;
    while let Err(error) = connections.clients.connect().await {
        waiting.on(Some(&error));
        tokio::time::sleep(PAUSE.full_jitter(tries)).await;
        tries += 1;
    }

    waiting.on(None);
    let check = || Box::pin(setup.check_destinations(Some((&connections.store, source))));
    let mut checks = check().await;
    if checks.iter().any(|check| check.name == "inbox" && check.state == State::Warning) {
        tokio::time::sleep(NEIGHBOURS_START).await;
        checks = check().await;
    }
    setup.host.warn_of(&checks);
}

/// Cancels `stop` when `task` ends, in whatever way.
async fn cancelling<T>(stop: &CancellationToken, task: impl Future<Output = T>) -> T {
    let _on_exit = stop.drop_guard_ref();
    task.await
}
