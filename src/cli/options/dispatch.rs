//! What `run` and `check` are given: queues, settings, and how much of the database.

use std::time::Duration;

use clap::Args;

use super::database::DatabaseArgs;
use super::kafka::KafkaArgs;
use super::mistakes::{check_file_name, check_route_names};
use super::routing::{RoutingArgs, To, Way};
use super::settings::SettingsArgs;
use super::webhook::WebhookArgs;
use crate::cli::failure::BadUsage;
use crate::frontend::inbox::detect;
use crate::frontend::sentence::sentence;
use crate::frontend::values::{boolean, name, number};
use crate::inbox;
use crate::inbox::publisher::{InboxPublisher, InboxRoutes};
use crate::inbox::receiver::{Receiver, ReceiverError, check_storing};
use crate::inspect;
use crate::kafka;
use crate::kafka::settings::{Cluster, KafkaRoutes, Subscription};
use crate::model::check::{Check, State};
use crate::model::config::DispatcherConfig;
use crate::publisher::aws::routes::Routes;
use crate::publisher::names::KAFKA_PREFIX;
use crate::publisher::webhook::{WebhookConfig, source_warning};
use crate::publisher::{Destination, RoutedPublisher, SqsPublisher};
use crate::routes::agreement::check_route_conflicts;
use crate::routes::shared_inbox::check_shared_inbox;
use crate::schema;
use crate::schema::SchemaError;
use crate::store::{Login, Store, StoreError};

/// What a dispatcher needs to know.
#[derive(Args, Debug)]
pub(crate) struct DispatchArgs {
    /// Name of this outbox, the prefix of every deduplication id [default: the stored name, see `outbox
    /// source`]
    #[arg(long, env = "OUTBOX_SOURCE", hide_env_values = true, value_name = "NAME", value_parser = name)]
    source: Option<String>,
    /// Maximum database connections; at least 3, for claims, results and maintenance
    #[arg(long, value_name = "CONNECTIONS", default_value_t = 4, value_parser = clap::value_parser!(u32).range(3..=1_000))]
    database_connections: u32,
    /// Connect through a transaction-mode pooler such as PgBouncer; disables prepared statements and
    /// LISTEN
    #[arg(long, env = "OUTBOX_PGBOUNCER", hide_env_values = true, action = clap::ArgAction::SetTrue, value_parser = boolean)]
    pgbouncer: bool,
    /// Expected messages per second to the busiest queue or topic, checked against its throughput limit
    #[arg(long, env = "OUTBOX_EXPECTED_RATE", hide_env_values = true, value_name = "MESSAGES", value_parser = number)]
    expected_rate: Option<u32>,
    /// Send attributes to topics in a form that filter policies do not drop: values with quotes, backslashes,
    /// control characters or emoji as Binary, and outbox-id as a String
    #[arg(long, env = "OUTBOX_SNS_SAFE_ATTRIBUTES", hide_env_values = true)]
    #[arg(action = clap::ArgAction::SetTrue, value_parser = boolean)]
    sns_safe_attributes: bool,
    #[command(flatten)]
    routing: RoutingArgs,
    #[command(flatten)]
    webhooks: WebhookArgs,
    #[command(flatten)]
    kafka: KafkaArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    #[arg(skip)]
    source_queue: Option<String>,
    #[arg(skip)]
    subscription: Option<Subscription>,
}

/// Everything that was checked, and what to start with if all is well.
pub(crate) struct Checked {
    /// In the order of settings, database, queues.
    pub(crate) checks: Vec<Check>,
    /// How many problems the command line and the environment are to blame for.
    pub(crate) bad_usage: usize,
    /// The settings.
    pub(crate) config: DispatcherConfig,
    /// Unless there is a problem with what it needs.
    pub(crate) ready: Option<Ready>,
}

/// What a dispatcher starts with.
pub(crate) struct Ready {
    pub(crate) store: Store,
    pub(crate) way: Way,
    pub(crate) source: String,
}

/// What the command line and the environment say, before anybody is asked.
#[derive(Clone)]
pub(crate) struct Setup {
    /// What is wrong with it.
    checks: Vec<Check>,
    pub(crate) config: DispatcherConfig,
    pub(crate) way: Option<Way>,
    pub(crate) webhooks: Option<WebhookConfig>,
    pub(crate) inboxes: Option<InboxRoutes>,
    pub(crate) kafka: Option<KafkaRoutes>,
    /// The name of the queue or topics to receive from.
    pub(crate) source_queue: Option<String>,
    pub(crate) subscription: Option<(Cluster, Subscription)>,
    login: Option<Login>,
    pub(crate) source: Option<String>,
    database_connections: u32,
    expected_rate: Option<u32>,
    pub(crate) sns_safe_attributes: bool,
}

impl DispatchArgs {
    /// Receives from `--queue-url`, `fallback` or the topics. Routes must then lead to webhooks.
    pub(crate) fn receive(&mut self, fallback: Option<String>, topics: Option<Subscription>) -> Result<(), BadUsage> {
        self.source_queue = Some(match (self.routing.take_queue_url().or(fallback), &topics) {
            (Some(url), None) if !url.starts_with(KAFKA_PREFIX) => url,
            (None, Some(topics)) => topics.name(),
            (Some(_), None) => return Err(BadUsage::new("--queue-url reads only SQS: use --kafka-topic TOPIC")),
            (Some(_), Some(_)) => {
                return Err(BadUsage::new(
                    "--queue-url and --kafka-topic are both given (their variables count too): keep one of them, and \
                     run another receiver for the other",
                ));
            }
            (None, None) => {
                return Err(BadUsage::new(
                    "no queue to receive from: pass --queue-url or --kafka-topic, or set OUTBOX_RECEIVE_QUEUE_URL",
                ));
            }
        });
        self.subscription = topics;
        // The receiver's connection must not be one of the dispatcher's.
        self.database_connections += 1;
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

    /// Checks the command line and the environment alone.
    pub(crate) fn read(mut self, database: &DatabaseArgs) -> Setup {
        let mut config = self.settings.config();
        let routed = self.routing.add_debezium_routes(self.kafka.debezium()).and_then(|()| self.routing.way());
        let has_only_webhooks = matches!(&routed, Ok((way, Some(_))) if !way.forwards());
        let mut checks = if has_only_webhooks { config.checks_for_handlers() } else { config.checks() };
        let (way, webhooks) = routed.map_err(|error| checks.push(problem("routes", error))).ok().unzip();
        let webhooks = match way {
            Some(Way::Routes(_)) => self.webhooks.apply(webhooks.flatten()),
            _ => Ok(None),
        };
        let webhooks = webhooks.map_err(|error| checks.push(problem("webhook files", error))).ok().flatten();
        if let Some(Way::Lines(_)) = way {
            // they are written one after the other anyway, and so come in the order of the claim
            config.concurrency = 1;
        }
        let login = database.login().map_err(|error| checks.push(problem("database URL", error))).ok();
        let pooled = |login: Login| if self.pgbouncer { login.through_pooler() } else { login };
        let login = login.map(pooled);
        // Without the outbox's URL, that error would only be repeated.
        let inboxes = way.as_ref().and_then(Way::inbox_routes).filter(|_| login.is_some());
        let inboxes = inboxes.map(|routes| database.inboxes(routes, self.database_connections)).transpose();
        let mut inboxes = inboxes.map_err(|error| checks.push(problem("routes", error))).ok().flatten();
        for login in inboxes.iter_mut().flat_map(|inboxes| inboxes.logins.values_mut()) {
            *login = pooled(login.clone());
        }
        let kafka_routes = way.as_ref().and_then(Way::kafka_routes);
        let cluster = (kafka_routes.is_some() || self.subscription.is_some()).then(|| self.kafka.cluster());
        let cluster =
            cluster.transpose().map_err(|error| checks.push(problem("Kafka connection", error))).ok().flatten();
        let kafka = cluster.clone().zip(kafka_routes).map(|(cluster, routes)| KafkaRoutes { cluster, routes });
        let subscription = cluster.zip(self.subscription).map(|(cluster, mut subscription)| {
            subscription.type_header.clone_from(&cluster.type_header);
            (cluster, subscription)
        });
        let Self { source, source_queue, database_connections, expected_rate, sns_safe_attributes, .. } = self;
        Setup {
            checks,
            config,
            way,
            webhooks,
            inboxes,
            kafka,
            source_queue,
            subscription,
            login,
            source,
            database_connections,
            expected_rate,
            sns_safe_attributes,
        }
    }
}

impl Setup {
    /// How many problems there are already.
    pub(crate) fn problems(&self) -> usize {
        self.checks.iter().filter(|check| check.state == State::Problem).count()
    }

    /// Checks the settings, the database and the queues; all of them, whatever is wrong with one.
    pub(crate) async fn check(self) -> Checked {
        let bad_usage = self.problems();
        let (outbox, queues) = tokio::join!(Box::pin(self.check_outbox()), Box::pin(self.check_destinations()));
        let opened = outbox.opened.as_ref().map(|(store, source)| (store, source.as_str()));
        let topics = Box::pin(self.check_kafka(opened)).await;
        let Self { mut checks, mut config, way, .. } = self;
        config.wake_up &= !outbox.is_pooled;
        checks.extend(outbox.checks);
        checks.extend(queues);
        if let (Some(url), Some((store, _))) = (&self.source_queue, opened) {
            if url.starts_with(KAFKA_PREFIX) {
                checks.push(check_storing(store).await);
            } else {
                checks.extend(Box::pin(Receiver::checks(store, url)).await);
            }
        }
        checks.extend(topics);
        let ready = outbox.opened.zip(way).map(|((store, source), way)| Ready { store, way, source });
        Checked { checks, bad_usage: bad_usage + usize::from(outbox.is_bad_usage), config, ready }
    }

    /// What the login is for, and whether all is well for that, if it is not for dispatchers.
    pub(crate) async fn check_work(&self) -> Option<Vec<Check>> {
        let store = Store::log_in_by(self.login.clone()?, 1).await.ok()?;
        let checks = inspect::check_work(&store, self.way.is_some()).await;
        store.close().await;
        checks
    }

    /// `None` with `--to`, or if the routes are invalid.
    const fn routes(&self) -> Option<&Routes> {
        match &self.way {
            Some(Way::Routes(routes)) => Some(routes),
            _ => None,
        }
    }

    /// Checks queues, topics, inboxes and webhooks. AWS credentials are looked up only for the first two.
    pub(crate) async fn check_destinations(&self) -> Vec<Check> {
        let mut checks = match self.way.as_ref().and_then(Way::aws_routes) {
            Some(routes) => RoutedPublisher::checks(&routes, self.config.publish_timeout, self.expected_rate).await,
            None => Vec::new(),
        };
        if let Some(inboxes) = &self.inboxes {
            // It sends nothing, so the source does not matter.
            let publisher = InboxPublisher::new(inboxes.clone(), "");
            checks.extend(publisher.checks().await);
            publisher.close().await;
        }
        if let Some(webhooks) = &self.webhooks {
            checks.extend(webhooks.checks().await);
        }
        if let Some(Way::Lines(To::File(path))) = &self.way {
            checks.extend(check_file_name(path));
        }
        for check in checks.iter_mut().filter(|check| self.sns_safe_attributes && check.name == "unsafe attributes") {
            check.state = State::Ok;
            check.finding = "sent in a form that a FilterPolicy on other attributes does not drop".into();
        }
        checks
    }

    /// Checks the topics that are sent to or read. `opened` is the database, and its source.
    pub(crate) async fn check_kafka(&self, opened: Option<(&Store, &str)>) -> Vec<Check> {
        match (&self.kafka, &self.subscription, opened) {
            (Some(routes), ..) => kafka::check_destinations(routes, opened.map(|(store, _)| store)).await,
            (_, Some((cluster, topics)), Some((_, source))) => kafka::check_subscription(cluster, topics, source).await,
            _ => Vec::new(),
        }
    }

    /// Opens the database and checks it.
    pub(crate) async fn check_outbox(&self) -> Outbox {
        let Some(login) = self.login.clone() else { return Outbox::default() };
        let store = match Store::log_in_by(login, self.database_connections).await {
            Ok(store) => store,
            Err(error) => {
                let is_bad_usage = matches!(error, StoreError::Url | StoreError::UrlProtection(_));
                return Outbox { checks: vec![problem("connection", error)], is_bad_usage, ..Outbox::default() };
            }
        };
        let forwards = self.way.as_ref().is_some_and(Way::forwards);
        let (receives, writes_lines) = (self.source_queue.is_some(), matches!(self.way, Some(Way::Lines(_))));
        let intent = Intent { receives, forwards, writes_lines, source: self.source.as_deref() };
        if let Some((mismatch, is_bad_usage)) = intent.check(&store).await {
            store.close().await;
            return Outbox { checks: vec![mismatch], is_bad_usage, ..Outbox::default() };
        }
        let is_pooled = store.is_pooled();
        let mut checks = Vec::new();
        if is_pooled {
            let finding = "new messages and operator actions are found only by polling, because a \
                pooler in transaction mode does not forward notifications: connect directly to \
                PostgreSQL to receive them";
            checks.push(Check::new("pooler", State::Warning, finding));
        }
        checks.extend(inspect::checks(&store).await);
        let is_newer = matches!(schema::check_schema(&store).await, Err(SchemaError::Newer { .. }));
        // of a schema that does not fit is reported already
        let is_well = |checks: &[Check]| checks.iter().all(|check| check.state != State::Problem);
        if self.config.retention.is_some() && is_well(&checks) {
            checks.push(inspect::check_retention(&store).await);
        }
        if let Some(Routes::ByAggregateType(routes)) = self.routes()
            && is_well(&checks)
        {
            let aggregate_types: Vec<_> = routes.keys().cloned().collect();
            checks.push(inspect::check_routes(&store, &aggregate_types).await);
            checks.extend(check_route_names(&store, &aggregate_types).await);
        }
        if is_well(&checks) {
            checks.push(schema::check_identity(&store, self.source.as_deref()).await);
            if let Some(routes) = self.routes() {
                checks.push(check_route_conflicts(&store, destinations(routes)).await);
                if let Some(queue) = &self.source_queue {
                    checks.extend(check_shared_inbox(&store, queue, &destinations(routes)).await);
                }
            }
        }
        let source = match &self.source {
            Some(source) => Ok(source.clone()),
            None => schema::source(&store).await,
        };
        let opened = match source {
            Ok(source) => {
                checks.push(SqsPublisher::check_source(&source));
                let warning = self.webhooks.as_ref().and_then(|_| source_warning(&source));
                checks.extend(warning.map(|finding| Check::new("event source", State::Warning, finding)));
                Some((store, source))
            }
            // why it could not be read is among the problems already, unless it is one of its own
            Err(error) => {
                if is_well(&checks) {
                    checks.push(problem("source name", error));
                }
                None
            }
        };
        Outbox { checks, opened, is_pooled, is_newer, is_bad_usage: false }
    }
}

/// What the database side came to.
#[derive(Default)]
pub(crate) struct Outbox {
    pub(crate) checks: Vec<Check>,
    /// The outbox, and the name in front of its deduplication ids.
    pub(crate) opened: Option<(Store, String)>,
    /// Through a pooler in transaction mode.
    pub(crate) is_pooled: bool,
    /// A newer program has migrated it, which this one cannot use.
    pub(crate) is_newer: bool,
    pub(crate) is_bad_usage: bool,
}

fn destinations(routes: &Routes) -> Vec<(Option<String>, Destination)> {
    match routes {
        Routes::All(url) => vec![(None, Destination::new(url))],
        Routes::ByAggregateType(routes) => {
            routes.iter().map(|(name, url)| (Some(name.clone()), Destination::new(url))).collect()
        }
    }
}

fn problem(name: &'static str, error: impl Into<anyhow::Error>) -> Check {
    Check::problem(name, &sentence(&error.into()))
}

const TIMEOUT: Duration = Duration::from_secs(10);

/// What a command line asks of the installation.
pub(super) struct Intent<'a> {
    pub(super) receives: bool,
    pub(super) forwards: bool,
    pub(super) writes_lines: bool,
    pub(super) source: Option<&'a str>,
}

impl Intent<'_> {
    /// A problem, and whether it is a usage error. A schema that is still to be migrated is none.
    /// A failed query is left to the other checks.
    pub(super) async fn check(&self, store: &Store) -> Option<(Check, bool)> {
        let check = async {
            Some((Check::problem("inbox", &self.mismatch(store).await?), schema::check_schema(store).await.is_ok()))
        };
        tokio::time::timeout(TIMEOUT, Box::pin(check)).await.ok()?
    }

    async fn mismatch(&self, store: &Store) -> Option<String> {
        if !detect(store).await.ok()? {
            return self.receives.then(|| ReceiverError::NotAnInbox.to_string());
        }
        if self.forwards {
            return Some(
                "an inbox cannot be sent to a queue, topic or inbox: use `outbox receive --queue-url URL --webhook \
                 URL` and check it with both options, or use --webhook alone if no queue feeds it"
                    .to_owned(),
            );
        }
        if self.writes_lines && inbox::requires_apply(store).await.ok()? {
            return Some(
                "this inbox requires outbox_apply, so --to could finish no message: use --webhook, or first run \
                 `outbox migrate --inbox --require-apply=false`"
                    .to_owned(),
            );
        }
        (self.source? != schema::source(store).await.ok()?).then(|| {
            "outbox_apply accepts only the stored source of an inbox: remove --source and OUTBOX_SOURCE".to_owned()
        })
    }
}
