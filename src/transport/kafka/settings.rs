//! How to reach a cluster, and what to read from it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use url::Url;

use crate::transport::KAFKA_PREFIX;

/// Debezium's outbox router names a topic by this and the aggregate type.
pub(crate) const DEBEZIUM_TOPIC: &str = "outbox.event.";

/// How to reach a Kafka cluster.
///
/// It names the files that have secrets, and contains none. They are read again every few seconds.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// `HOST:PORT`, separated by commas.
    pub(crate) brokers: String,
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Sasl>,
    /// A file of further client properties.
    pub(crate) properties: Option<PathBuf>,
    /// The aggregate types whose records get the `id` header of Debezium's outbox router.
    pub(crate) debezium: BTreeSet<String>,
    /// The header in which other producers and consumers have the event type.
    pub(crate) type_header: Option<String>,
}

impl Cluster {
    /// Takes the bootstrap brokers, each as `HOST:PORT`. An item may be a list with commas.
    ///
    /// # Errors
    /// There is none, or one is malformed.
    pub fn new<'b>(brokers: impl IntoIterator<Item = &'b str>) -> Result<Self, KafkaError> {
        let brokers: Vec<_> = brokers.into_iter().flat_map(|list| list.split(',')).map(str::trim).collect();
        if brokers.is_empty() || !brokers.iter().all(|broker| is_broker(broker)) {
            return Err(KafkaError::new("the brokers are invalid: write each as HOST:PORT, without a scheme or login"));
        }
        let (tls, sasl, properties, debezium, type_header) = Default::default();
        Ok(Self { brokers: brokers.join(","), tls, sasl, properties, debezium, type_header })
    }

    /// Connects with TLS, and trusts the system's certificate authorities.
    #[must_use]
    pub fn with_tls(self) -> Self {
        Self { tls: Some(self.tls.unwrap_or_default()), ..self }
    }

    /// Connects with TLS, and trusts only the CA certificates in this PEM file.
    #[must_use]
    pub fn with_ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.tls.get_or_insert_default().ca_file = Some(path.into());
        self
    }

    /// Connects with TLS, and presents a client certificate. Both files are PEM, and may be the same.
    #[must_use]
    pub fn with_client_certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.tls.get_or_insert_default().identity = Some((certificate.into(), key.into()));
        self
    }

    /// Logs in by SASL, with the password in this file.
    #[must_use]
    pub fn with_password(self, mechanism: Mechanism, username: &str, file: impl Into<PathBuf>) -> Self {
        let mechanism = match mechanism {
            Mechanism::Plain => "PLAIN",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
        };
        Self { sasl: Some(Sasl::Password { mechanism, username: username.to_owned(), file: file.into() }), ..self }
    }

    /// Logs in with OAuth client credentials. The file has the client's secret.
    ///
    /// # Errors
    /// The token endpoint is not an https URL, or has a login in it.
    pub fn with_oauth(
        self,
        token_url: &str,
        client_id: &str,
        file: impl Into<PathBuf>,
        scope: Option<&str>,
    ) -> Result<Self, KafkaError> {
        let is_safe = |url: &Url| url.scheme() == "https" && url.username().is_empty() && url.password().is_none();
        let url = Url::parse(token_url).ok().filter(is_safe);
        let url = url.ok_or_else(|| KafkaError::new("the token endpoint is invalid: use https:// without a login"))?;
        let login = OAuth { url, scope: scope.map(str::to_owned), client_id: client_id.to_owned(), file: file.into() };
        Ok(Self { sasl: Some(Sasl::OAuth(Box::new(login))), ..self })
    }

    /// Logs in to Amazon MSK with the AWS default credentials chain, over TLS.
    #[must_use]
    pub fn with_msk_iam(self) -> Self {
        Self { sasl: Some(Sasl::MskIam), ..self }.with_tls()
    }

    /// Reads `NAME=VALUE` lines for librdkafka. Properties that could lose or reorder records are refused.
    #[must_use]
    pub fn with_properties_file(self, path: impl Into<PathBuf>) -> Self {
        Self { properties: Some(path.into()), ..self }
    }
}

fn is_broker(broker: &str) -> bool {
    let is_host = |host: &str| {
        let name = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        name.is_some_and(|address| address.parse::<std::net::Ipv6Addr>().is_ok())
            || !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    broker.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && port.parse::<std::num::NonZeroU16>().is_ok())
}

/// A SASL mechanism with a user name and a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mechanism {
    /// `PLAIN`, which sends the password as it is. Use it with TLS.
    Plain,
    /// `SCRAM-SHA-256`.
    ScramSha256,
    /// `SCRAM-SHA-512`.
    ScramSha512,
}

/// Kafka is misconfigured or unreachable. The message names the remedy, and has no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KafkaError(String);

impl KafkaError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    /// `None`: the system's certificate authorities.
    pub(crate) ca_file: Option<PathBuf>,
    /// The files of a client certificate and of its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

#[derive(Clone, Debug)]
pub(crate) enum Sasl {
    Password { mechanism: &'static str, username: String, file: PathBuf },
    MskIam,
    OAuth(Box<OAuth>),
}

impl Sasl {
    pub(crate) fn password_file(&self) -> Option<&Path> {
        match self {
            Self::Password { file, .. } => Some(file),
            Self::OAuth(login) => Some(&login.file),
            Self::MskIam => None,
        }
    }
}

/// A login by OAuth's client credentials.
#[derive(Clone, Debug)]
pub(crate) struct OAuth {
    /// The token endpoint.
    pub(crate) url: Url,
    pub(crate) scope: Option<String>,
    pub(crate) client_id: String,
    /// It has the client secret.
    pub(crate) file: PathBuf,
}

/// The topics that fill an inbox.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscription {
    pub(crate) topics: BTreeSet<String>,
    /// `None`: one that only this inbox has.
    pub(crate) group: Option<String>,
    /// The header that identifies another producer's record.
    pub(crate) id_header: Option<String>,
    /// The header with the event type of another producer's record.
    pub(crate) type_header: Option<String>,
    /// Where a topic that the inbox has never read begins, in milliseconds since the epoch.
    pub(crate) start_at: Option<i64>,
    /// Other producers' values are bytes of this type.
    pub(crate) content_type: Option<String>,
}

impl Subscription {
    /// What logs and route leases call it.
    pub(crate) fn name(&self) -> String {
        self.topics.iter().map(|topic| format!("{KAFKA_PREFIX}{topic}")).collect::<Vec<_>>().join(",")
    }

    /// `source` is the inbox's own.
    pub(crate) fn group(&self, source: &str) -> String {
        self.group.clone().unwrap_or_else(|| client_id(source))
    }
}

impl Cluster {
    /// Tells a topic from those of the same name in other clusters.
    pub(crate) fn address(&self, topic: &str) -> String {
        format!("{KAFKA_PREFIX}{topic} at {}", self.brokers)
    }
}

/// What brokers know the clients of an outbox or inbox by.
pub(crate) fn client_id(source: &str) -> String {
    format!("outbox-{source}")
}

/// The topic of the destination `kafka:TOPIC`.
pub(crate) fn topic_of(destination: &str) -> &str {
    destination.strip_prefix(KAFKA_PREFIX).unwrap_or(destination)
}

/// Validates the destination `kafka:TOPIC`.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let checked = name.strip_prefix(KAFKA_PREFIX).map_or(Err("write it as kafka:TOPIC"), check_topic);
    checked.map_err(|remedy| format!("the name of a topic is invalid: {remedy}"))
}

/// Applies Kafka's rule for topic names. The error does not quote `topic`, which may be a URL.
pub(crate) fn check_topic(topic: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=249).contains(&topic.len()) && topic.bytes().all(is_allowed) && ![".", ".."].contains(&topic) {
        return Ok(());
    }
    Err("a Kafka topic has 1 to 249 letters, digits, `.`, `_` or `-`; its brokers go into --kafka-brokers")
}
