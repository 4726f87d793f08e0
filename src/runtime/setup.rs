//! The description of one outbox or inbox that a process runs.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::host::Host;
use super::listing::Listing;
use crate::config::dispatcher::DispatcherConfig;
use crate::inbox::receiving::VISIBILITY_TIMEOUT;
use crate::inspect::check::budget::{PlannedPool, PoolUser};
use crate::model::check::Check;
use crate::model::warning::Warning;
use crate::publisher::Destination;
use crate::store::Login;
use crate::transport::Transports;
#[cfg(feature = "sqs")]
use crate::transport::aws::AwsConfig;
use crate::transport::kafka::settings::{Cluster, Subscription};
use crate::transport::lines::LinePublisher;
use crate::transport::routing::Routing;

/// The default maximum of an outbox, an inbox or a direct route.
pub(crate) const CONNECTIONS: u32 = 4;

/// What to run. Making one contacts neither the database nor a destination.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) host: Host,
    /// `None` if no service lists this part, as when only options describe it.
    pub(crate) listing: Option<Listing>,
    /// The options that could not be read. Each leaves a `None` below.
    pub(crate) invalid_options: Vec<Check>,
    pub(crate) login: Option<Login>,
    /// Each receiver gets one more.
    pub(crate) database_connections: u32,
    /// Replaces the stored source.
    pub(crate) source: Option<String>,
    /// The sources of other outboxes that reach one of its destinations, each with the problem of having it too.
    pub(crate) taken_sources: BTreeMap<String, Check>,
    pub(crate) config: DispatcherConfig,
    pub(crate) target: Option<DeliveryTarget>,
    /// Also `None` without routes.
    pub(crate) transports: Option<Transports>,
    pub(crate) left_types: LeftTypes,
    /// What fills an inbox.
    pub(crate) inflow: Option<Inflow>,
    pub(crate) ignored_warnings: Vec<Warning>,
}

/// The aggregate types of an outbox that this part leaves to another dispatcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeftTypes {
    /// A type without a route is a mistake.
    None,
    /// Those that require `outbox_apply`, since an application has their handler.
    Embedded,
    /// These, and any for which only another running dispatcher has a route.
    Named(Vec<String>),
}

/// Where the messages of an inbox come from.
#[derive(Clone)]
pub(crate) enum Inflow {
    Queues(Queues),
    Topics {
        /// `None` if its options are invalid.
        cluster: Option<Box<Cluster>>,
        subscription: Subscription,
    },
}

/// SQS queues, and how they are read.
#[derive(Clone, Debug)]
pub(crate) struct Queues {
    pub(crate) urls: Vec<String>,
    pub(crate) visibility_timeout: Duration,
    /// Whether a drain outwaits the lag of SQS's counts.
    pub(crate) confirms_empty: bool,
    /// `None`: the lag that is usual at the endpoint.
    pub(crate) counter_lag: Option<Duration>,
    #[cfg(feature = "sqs")]
    pub(crate) aws: AwsConfig,
}

impl Queues {
    pub(crate) const fn new(urls: Vec<String>) -> Self {
        Self {
            urls,
            visibility_timeout: VISIBILITY_TIMEOUT,
            confirms_empty: false,
            counter_lag: None,
            #[cfg(feature = "sqs")]
            aws: AwsConfig::DefaultChain,
        }
    }
}

impl Setup {
    /// A part without routes or receivers.
    pub(crate) fn new(host: Host, login: Login, config: DispatcherConfig) -> Self {
        Self {
            host,
            listing: None,
            invalid_options: Vec::new(),
            login: Some(login),
            database_connections: CONNECTIONS,
            source: None,
            taken_sources: BTreeMap::new(),
            config,
            target: Some(DeliveryTarget::Embedded),
            transports: None,
            left_types: LeftTypes::None,
            inflow: None,
            ignored_warnings: Vec::new(),
        }
    }

    /// Gives it the routes of these transports.
    pub(crate) fn sending_by(self, transports: Transports) -> Self {
        Self { target: Some(DeliveryTarget::Routes(transports.routing.clone())), transports: Some(transports), ..self }
    }

    /// Sends and receives with this configuration.
    #[cfg(feature = "sqs")]
    pub(crate) fn with_aws(mut self, aws: &AwsConfig) -> Self {
        if let Some(transports) = &mut self.transports {
            transports.aws = aws.clone();
        }
        if let Some(Inflow::Queues(queues)) = &mut self.inflow {
            queues.aws = aws.clone();
        }
        self
    }

    pub(crate) fn routing(&self) -> Option<&Routing> {
        self.target.as_ref().and_then(DeliveryTarget::routing)
    }

    /// The name of each queue that it reads, or one for all of its topics.
    pub(super) fn source_queues(&self) -> Vec<Destination> {
        match &self.inflow {
            None => Vec::new(),
            Some(Inflow::Queues(queues)) => queues.urls.iter().map(|url| Destination::new(url)).collect(),
            Some(Inflow::Topics { subscription, .. }) => vec![Destination::new(&subscription.name())],
        }
    }

    /// A receiver's connection must not be one of the dispatcher's.
    pub(super) fn pool_size(&self) -> u32 {
        self.database_connections + self.source_queues().len() as u32
    }

    /// The pools that the dispatcher and its direct routes open.
    pub(crate) fn pools(&self) -> Vec<PlannedPool> {
        let pool = |login: &Login, size, user| PlannedPool { login: login.clone(), size, user };
        let dispatcher = PoolUser::Dispatcher { listens: self.config.wake_up };
        let mut pools: Vec<_> = self.login.iter().map(|login| pool(login, self.pool_size(), dispatcher)).collect();

        if let Some(inboxes) = self.transports.as_ref().and_then(|transports| transports.inboxes.as_ref()) {
            pools.extend(inboxes.by_name.values().map(|login| pool(login, inboxes.connections, PoolUser::Route)));
        }
        pools
    }
}

/// Where messages go in place of queues and topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum To {
    Stdout,
    File(PathBuf),
}

/// Where messages go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryTarget {
    Routes(Routing),
    Lines(To),
    /// To a handler in a Rust application. Any other process only purges, and exports metrics.
    Embedded,
}

impl DeliveryTarget {
    pub(crate) const fn routing(&self) -> Option<&Routing> {
        match self {
            Self::Routes(routing) => Some(routing),
            Self::Lines(_) | Self::Embedded => None,
        }
    }
}

impl fmt::Display for DeliveryTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Routes(routing) => routing.fmt(f),
            Self::Embedded => f.write_str("the application"),
            Self::Lines(To::Stdout) => f.write_str("stdout"),
            Self::Lines(To::File(path)) => path.display().fmt(f),
        }
    }
}

impl To {
    /// The error names the remedy.
    pub(super) fn open(&self) -> Result<LinePublisher, String> {
        match self {
            Self::Stdout => LinePublisher::to_stdout().map_err(|error| format!("--to: {error}")),
            Self::File(path) => LinePublisher::to_file(path).map_err(|error| {
                format!("--to: {} cannot be opened ({error}): choose a writable file", path.display())
            }),
        }
    }
}
