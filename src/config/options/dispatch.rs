//! The options that `run`, `receive` and `check` share, and the [`Setup`] that they describe.

use std::collections::BTreeMap;

use clap::Args;

use super::database::DatabaseArgs;
use super::routing::{RoutingArgs, queue_urls};
use super::settings::SettingsArgs;
use super::transports::TransportArgs;
use super::usage::BadUsage;
use super::webhook::WebhookArgs;
use crate::config::input::values::{boolean, entries, name, number};
use crate::display::sentence::sentence;
use crate::model::check::Check;
use crate::model::warning::Warning;
use crate::runtime::host::Host;
use crate::runtime::setup::{CONNECTIONS, DeliveryTarget, Inflow, LeftTypes, Queues, Setup};
use crate::store::Login;
use crate::transport::kafka::settings::Subscription;
use crate::transport::{Kind, Transports};

/// The options of a dispatcher.
#[derive(Args, Debug)]
pub(crate) struct DispatchArgs {
    /// Name of this outbox, the prefix of every deduplication id [default: the stored name, see `outbox
    /// source`]
    #[arg(long, env = "OUTBOX_SOURCE", hide_env_values = true, value_name = "NAME", value_parser = name)]
    source: Option<String>,
    /// Maximum database connections of each outbox or inbox; at least 3, for claims, results and maintenance
    #[arg(long, value_name = "CONNECTIONS", default_value_t = CONNECTIONS, value_parser = clap::value_parser!(u32).range(3..=1_000))]
    database_connections: u32,
    /// Connect through a transaction-mode pooler such as PgBouncer; disables prepared statements and
    /// LISTEN
    #[arg(long, env = "OUTBOX_PGBOUNCER", hide_env_values = true, action = clap::ArgAction::SetTrue, value_parser = boolean)]
    pgbouncer: bool,
    /// Expected messages per second to the busiest queue or topic, checked against its throughput limit
    #[arg(long, env = "OUTBOX_EXPECTED_RATE", hide_env_values = true, value_name = "MESSAGES", value_parser = number)]
    expected_rate: Option<u32>,
    /// Send outbox-id to topics as a String, since SNS documents numbers only up to 10^9
    #[arg(long, env = "OUTBOX_SNS_SAFE_ATTRIBUTES", hide_env_values = true)]
    #[arg(action = clap::ArgAction::SetTrue, value_parser = boolean)]
    sns_safe_attributes: bool,
    #[command(flatten)]
    warnings: WarningArgs,
    #[command(flatten)]
    pub(super) routing: RoutingArgs,
    #[command(flatten)]
    webhooks: WebhookArgs,
    #[command(flatten)]
    transports: TransportArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    #[arg(skip)]
    queues: Option<Queues>,
    #[arg(skip)]
    subscription: Option<Subscription>,
}

/// The warnings to turn off.
#[derive(Args, Debug)]
pub(crate) struct WarningArgs {
    /// Turn off the warning `replication` or `reconciliation`; repeatable or comma-separated
    #[arg(long, env = "OUTBOX_IGNORE_WARNING", hide_env_values = true, value_name = "NAME")]
    #[arg(value_parser = warning_list)]
    ignore_warning: Vec<WarningList>,
}

impl WarningArgs {
    pub(crate) fn ignored(&self) -> Vec<Warning> {
        self.ignore_warning.iter().flat_map(|list| &list.0).copied().collect()
    }
}

/// One value of the option. Clap's own delimiter would split a pair of quotes, and `outbox.toml` validates a
/// value without it.
#[derive(Clone, Debug)]
struct WarningList(Vec<Warning>);

fn warning_list(text: &str) -> Result<WarningList, &'static str> {
    let warnings = entries(text).map(Warning::parse).collect::<Result<Vec<_>, _>>()?;
    if warnings.is_empty() { Err("must not be empty") } else { Ok(WarningList(warnings)) }
}

impl DispatchArgs {
    /// Receives from the queues of `--queue-url` or else of `queues`, or from the topics. Routes must then lead
    /// to webhooks.
    pub(crate) fn receive(&mut self, mut queues: Queues, topics: Option<Subscription>) -> Result<(), BadUsage> {
        let typed = self.routing.take_queue_urls();
        queues.urls = if typed.is_empty() { queue_urls(&queues.urls) } else { typed };

        match (queues.urls.is_empty(), &topics) {
            (false, None) if queues.urls.iter().any(|url| Kind::Kafka.matches(url)) => {
                return Err(BadUsage::new("--queue-url reads only SQS: use --kafka-topic TOPIC"));
            }
            (false, None) => self.queues = Some(queues),
            (true, Some(_)) => self.subscription = topics,
            (false, Some(_)) => {
                return Err(BadUsage::new(
                    "--queue-url and --kafka-topic are both given (their variables count too): keep one of them, and \
                     run another receiver for the other",
                ));
            }
            (true, None) => {
                return Err(BadUsage::new(
                    "no queue to receive from: pass --queue-url or --kafka-topic, or set OUTBOX_RECEIVE_QUEUE_URL",
                ));
            }
        }
        Ok(())
    }

    /// `check` reads `OUTBOX_QUEUE_URL`, which `receive` does not.
    pub(crate) fn clear_queue_url(&mut self) {
        self.routing.clear_queue_url();
    }

    /// Whether these can only be the options of `receive`.
    pub(crate) const fn has_queue_and_handler(&self) -> bool {
        self.routing.has_queue_and_handler()
    }

    /// Reads the options and the files that they name. It continues after an invalid one.
    pub(crate) fn read(mut self, database: &DatabaseArgs) -> Setup {
        let mut invalid = InvalidOptions::default();
        let left_types = if self.routing.embedded_handler { LeftTypes::Embedded } else { LeftTypes::None };
        let config = self.settings.config();

        let routed =
            self.routing.add_debezium_routes(self.transports.kafka.debezium()).and_then(|()| self.routing.target());
        #[cfg_attr(not(feature = "webhook"), expect(unused_variables, reason = "there are none"))]
        let (target, webhooks) = invalid.note("routes", routed).unzip();
        let routing = target.as_ref().and_then(DeliveryTarget::routing);
        #[cfg(feature = "webhook")]
        let webhooks = routing.and_then(|_| invalid.note("webhook files", self.webhooks.apply(webhooks.flatten()))?);

        let pooled = |login: Login| if self.pgbouncer { login.through_pooler() } else { login };
        let login = invalid.note("database URL", database.login()).map(pooled);
        // Without the outbox's URL, that error would only be repeated.
        let inboxes = routing.filter(|_| login.is_some()).map(|it| database.inboxes(it, self.database_connections));
        let mut inboxes = inboxes.and_then(|inboxes| invalid.note("routes", inboxes)?);
        for login in inboxes.iter_mut().flat_map(|inboxes| inboxes.by_name.values_mut()) {
            *login = pooled(login.clone());
        }

        let transports = routing.map(|routing| self.transports.transports(routing.clone(), inboxes));
        let transports = transports.and_then(|it| invalid.note("Kafka connection", it)).map(|transports| Transports {
            publish_timeout: config.publish_timeout,
            expected_rate: self.expected_rate,
            sns_safe_attributes: self.sns_safe_attributes,
            #[cfg(feature = "webhook")]
            webhooks,
            ..transports
        });

        let topics = self.subscription.map(|subscription| {
            let cluster = invalid.note("Kafka connection", self.transports.kafka.cluster()).map(Box::new);
            let type_header = cluster.as_ref().and_then(|cluster| cluster.type_header.clone());
            Inflow::Topics { cluster, subscription: Subscription { type_header, ..subscription } }
        });

        Setup {
            host: Host::Program,
            listing: None,
            invalid_options: invalid.0,
            login,
            database_connections: self.database_connections,
            source: self.source,
            taken_sources: BTreeMap::new(),
            config,
            target,
            transports,
            left_types,
            inflow: self.queues.map(Inflow::Queues).or(topics),
            ignored_warnings: self.warnings.ignored(),
        }
    }
}

#[derive(Default)]
struct InvalidOptions(Vec<Check>);

impl InvalidOptions {
    /// Keeps an error as a problem of the check with this name.
    fn note<T>(&mut self, name: &'static str, result: Result<T, impl Into<anyhow::Error>>) -> Option<T> {
        result.map_err(|error| self.0.push(Check::problem(name, &sentence(&error.into())))).ok()
    }
}
