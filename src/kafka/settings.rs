//! What the options say about Kafka.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::publisher::aws::routes::Routes;
use crate::publisher::names::KAFKA_PREFIX;

/// Debezium's outbox router names a topic by this and the aggregate type.
pub(crate) const DEBEZIUM_TOPIC: &str = "outbox.event.";

/// How to reach a cluster. It names the files that have secrets, and contains none.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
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

#[derive(Clone, Debug)]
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
    pub(crate) url: url::Url,
    pub(crate) scope: Option<String>,
    pub(crate) client_id: String,
    /// It has the client secret.
    pub(crate) file: PathBuf,
}

/// Routes whose destinations are all `kafka:TOPIC`.
#[derive(Clone, Debug)]
pub(crate) struct KafkaRoutes {
    pub(crate) cluster: Cluster,
    pub(crate) routes: Routes,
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

/// What brokers know the clients of an outbox or inbox by.
pub(crate) fn client_id(source: &str) -> String {
    format!("outbox-{source}")
}

/// The topic of the destination `kafka:TOPIC`.
pub(crate) fn topic_of(destination: &str) -> &str {
    destination.strip_prefix(KAFKA_PREFIX).unwrap_or(destination)
}

/// Applies Kafka's rule for topic names. The error does not quote `topic`, which may be a URL.
pub(crate) fn check_topic(topic: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=249).contains(&topic.len()) && topic.bytes().all(is_allowed) && ![".", ".."].contains(&topic) {
        return Ok(());
    }
    Err("a Kafka topic has 1 to 249 letters, digits, `.`, `_` or `-`; its brokers go into --kafka-brokers")
}
