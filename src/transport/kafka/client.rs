//! What producers and consumers share: configuration, errors and metadata.
//!
//! Everything here blocks. Call it through [`blocking`].

use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::client::{Client, OAuthToken};
use rdkafka::config::{ClientConfig, FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::consumer::{BaseConsumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::fault::Fault;
use super::layout::Layout;
use super::secrets::Secrets;
use super::settings::{Cluster, Sasl, client_id};
use super::{msk, oauth};
use crate::model::check::CHECK_TIMEOUT;
use crate::model::outcome::Trouble;

/// How long a connection error explains a timeout.
const EXPLAINS_FOR: Duration = Duration::from_secs(35);

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Receives the callbacks of one or more clients.
#[derive(Clone)]
pub(super) struct Context {
    cluster: Arc<Cluster>,
    runtime: Handle,
    /// In the copy that a client has: what it was made with.
    secrets: Secrets,
    /// A request that fails for lack of a connection does not say why there is none.
    connection_error: Arc<Mutex<Option<(Instant, Fault)>>>,
    rebalance: Arc<Mutex<Option<bool>>>,
}

impl Context {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            cluster: Arc::new(cluster.clone()),
            runtime: Handle::current(),
            secrets: Secrets::default(),
            connection_error: Arc::default(),
            rebalance: Arc::default(),
        }
    }

    /// If a consumer's partitions have changed since the last call: whether it has its new ones.
    pub(super) fn take_rebalance(&self) -> Option<bool> {
        self.rebalance.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Makes a client with these properties, beside those of the connection.
    pub(super) fn create<T: FromClientConfigAndContext<Self>>(
        &self,
        secrets: &Secrets,
        source: &str,
        properties: &[(&str, &str)],
    ) -> Result<T, Fault> {
        let Cluster { brokers, tls, sasl, .. } = &*self.cluster;
        let protocol = match (sasl.is_some(), tls.is_some()) {
            (false, false) => "plaintext",
            (false, true) => "ssl",
            (true, false) => "sasl_plaintext",
            (true, true) => "sasl_ssl",
        };

        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", brokers).set("client.id", client_id(source)).set("security.protocol", protocol);
        // A topic that a typo has created would take messages that nobody reads.
        config.set("allow.auto.create.topics", "false");
        config.set("enable.metrics.push", "false").set("socket.keepalive.enable", "true");
        config.set("reconnect.backoff.max.ms", "2000").set("socket.connection.setup.timeout.ms", "10000");

        if tls.as_ref().is_some_and(|tls| tls.ca_file.is_none()) {
            config.set("ssl.ca.location", "probe");
        }
        match sasl {
            Some(Sasl::Password { mechanism, username, .. }) => {
                config.set("sasl.mechanism", *mechanism).set("sasl.username", username)
            }
            Some(Sasl::MskIam | Sasl::OAuth(_)) => config.set("sasl.mechanism", "OAUTHBEARER"),
            None => &mut config,
        };

        for (name, value) in properties.iter().copied().chain(secrets.properties()) {
            config.set(name, value);
        }
        // The members of a group recognize their own inbox by this id.
        if config.get("group.id").is_some() {
            config.set("client.id", client_id(source));
        }

        config.create_with_context(Self { secrets: secrets.clone(), ..self.clone() }).map_err(|error| {
            // This variant's own text has the property's value.
            let cause = if let KafkaError::ClientConfig(_, cause, ..) = error { cause } else { error.to_string() };
            let hint = if cause.contains("ssl.key.pem") {
                "; an encrypted key needs the property ssl.key.password"
            } else {
                ""
            };
            Fault::new(Trouble::Credentials, format!("{cause}: check the --kafka-* files{hint}"))
        })
    }

    pub(super) fn explain(&self, error: &KafkaError) -> Fault {
        self.with_cause(
            error.rdkafka_error_code().map_or_else(|| Fault::of(Code::Fail, &error.to_string()), Fault::from),
        )
    }

    fn with_cause(&self, fault: Fault) -> Fault {
        let latest = self.connection_error.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match latest.filter(|(at, _)| at.elapsed() < EXPLAINS_FOR) {
            Some((_, cause)) if matches!(fault.trouble, Trouble::Network | Trouble::Timeout) => cause,
            _ => fault,
        }
    }

    /// Makes a request for a consumer that reads nothing yet. Only a poll gives it its token, and
    /// the cause of a failure.
    pub(super) fn polling<T>(
        &self,
        consumer: &BaseConsumer<Self>,
        request: impl FnOnce() -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let poll = || while consumer.poll(Duration::from_millis(10)).is_some() {};
        poll();
        request().map_err(|fault| {
            poll();
            self.with_cause(fault)
        })
    }

    /// Asks a broker about a topic.
    pub(super) fn describe(
        &self,
        client: &Client<impl ClientContext>,
        topic: &str,
        timeout: Duration,
    ) -> Result<Topic, Fault> {
        let metadata = client.fetch_metadata(Some(topic), timeout).map_err(|error| self.explain(&error))?;
        let found = metadata.topics().first().ok_or(Code::UnknownTopic)?;
        if let Some(error) = found.error() {
            return Err(Code::from(error).into());
        }
        let least = |count: fn(&_) -> usize| found.partitions().iter().map(count).min().ok_or(Code::UnknownPartition);
        Ok(Topic {
            replicas: least(|partition| partition.replicas().len())?,
            in_sync: least(|partition| if partition.leader() < 0 { 0 } else { partition.isr().len() })?,
            layout: Layout {
                cluster: client.fetch_cluster_id(timeout).ok_or(Code::OperationTimedOut)?,
                partitions: found.partitions().len() as i32,
            },
        })
    }
}

/// What a broker says about a topic. The counts are those of its worst partition.
pub(super) struct Topic {
    pub(super) layout: Layout,
    pub(super) replicas: usize,
    pub(super) in_sync: usize,
}

impl ClientContext for Context {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    /// Whatever matters also fails a request, which reports it.
    fn log(&self, _level: RDKafkaLogLevel, facility: &str, text: &str) {
        tracing::debug!(facility, text, "librdkafka");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!(%error, reason, "librdkafka");
        let causes = [
            Code::Authentication,
            Code::SSL,
            Code::BrokerTransportFailure,
            Code::Resolve,
            Code::GroupAuthorizationFailed,
        ];
        if let Some(code) = error.rdkafka_error_code().filter(|code| causes.contains(code)) {
            // The time in a state would make each repetition a new error.
            let mut fault = Fault::of(code, reason.split(" (after ").next().unwrap_or(reason));
            if let Some(mistake) = self.secrets.password_mistake().filter(|_| code == Code::Authentication) {
                fault = fault.at(&format!("--kafka-password-file {mistake}, but must have only the password"));
            }
            *self.connection_error.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), fault));
        }
    }

    fn generate_oauth_token(&self, _config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        // This may be a thread of the runtime, where `block_on` would panic.
        let ((sender, token), Self { cluster, secrets, .. }) = (mpsc::channel(), self.clone());
        self.runtime.spawn(async move {
            let token = match &cluster.sasl {
                Some(Sasl::OAuth(login)) => oauth::token(login, &secrets).await,
                _ => msk::token(&cluster.brokers).await,
            };
            sender.send(token).ok()
        });
        Ok(token.recv_timeout(CHECK_TIMEOUT)?.map_err(|error| error.to_string())?)
    }
}

impl ConsumerContext for Context {
    fn post_rebalance(&self, _consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let is_assigned = matches!(rebalance, Rebalance::Assign(_));
        *self.rebalance.lock().unwrap_or_else(PoisonError::into_inner) = Some(is_assigned);
    }
}
