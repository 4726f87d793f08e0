//! The options that say how to reach Kafka, and what to read from it.

use std::path::{Path, PathBuf};

use clap::builder::EnumValueParser;
use clap::{Args, ValueEnum};

use super::webhook::unquoted;
use crate::config::input::values::{Bare, bare, boolean, entries, name, words};
use crate::config::options::usage::BadUsage;
use crate::transport::Kind;
use crate::transport::kafka::NOT_BUILT;
use crate::transport::kafka::settings::{Cluster, Mechanism, Subscription, check_topic, topic_of};
use crate::transport::routing::Routing;

/// How to reach a cluster. They are ignored unless a route or a subscription needs them.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Kafka")]
pub(crate) struct KafkaArgs {
    /// Bootstrap brokers, separated by commas
    // Validated later, because clap's error would echo a password in a URL.
    #[arg(long = "kafka-brokers", value_name = "HOST:PORT", env = "OUTBOX_KAFKA_BROKERS", hide_env_values = true)]
    brokers: Option<String>,
    /// Connect with TLS; implied by a CA file, a client certificate and aws-msk-iam
    #[arg(long = "kafka-tls", env = "OUTBOX_KAFKA_TLS", hide_env_values = true)]
    #[arg(action = clap::ArgAction::SetTrue, value_parser = boolean)]
    tls: bool,
    /// PEM file with the CA certificates to trust, instead of the system's; reloaded when it changes
    #[arg(long = "kafka-ca-file", value_name = "PATH", env = "OUTBOX_KAFKA_CA_FILE", hide_env_values = true)]
    authorities: Option<PathBuf>,
    /// PEM file with a client certificate; reloaded when it changes
    #[arg(long = "kafka-cert-file", value_name = "PATH", env = "OUTBOX_KAFKA_CERT_FILE", hide_env_values = true)]
    certificate: Option<PathBuf>,
    /// PEM file with the client certificate's private key [default: the certificate's file]
    #[arg(long = "kafka-key-file", value_name = "PATH", env = "OUTBOX_KAFKA_KEY_FILE", hide_env_values = true)]
    private_key: Option<PathBuf>,
    /// SASL mechanism; aws-msk-iam uses the AWS default credentials chain
    #[arg(long = "kafka-sasl", value_name = "MECHANISM", env = "OUTBOX_KAFKA_SASL", hide_env_values = true)]
    #[arg(value_parser = Bare(EnumValueParser::<Sasl>::new()), ignore_case = true)]
    sasl: Option<Sasl>,
    /// SASL user name, or OAuth client id
    #[arg(long = "kafka-username", value_name = "NAME", env = "OUTBOX_KAFKA_USERNAME", hide_env_values = true)]
    #[arg(value_parser = name)]
    username: Option<String>,
    /// File with the SASL password, or the OAuth client secret; reloaded when it changes
    #[arg(long = "kafka-password-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_KAFKA_PASSWORD_FILE", hide_env_values = true)]
    password: Option<PathBuf>,
    /// Token endpoint for --kafka-sasl oauthbearer, which logs in with client credentials
    // Validated later, because clap's error would echo a password in it.
    #[arg(long = "kafka-oauth-url", value_name = "URL", env = "OUTBOX_KAFKA_OAUTH_URL", hide_env_values = true)]
    oauth_url: Option<String>,
    /// Scopes to request from the token endpoint, separated by spaces
    #[arg(long = "kafka-oauth-scope", value_name = "SCOPE", env = "OUTBOX_KAFKA_OAUTH_SCOPE", hide_env_values = true)]
    #[arg(value_parser = name)]
    oauth_scope: Option<String>,
    /// File with NAME=VALUE lines of librdkafka, such as compression.type or client.rack; those that could
    /// lose or reorder records are refused; reloaded when it changes
    #[arg(long = "kafka-properties-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_KAFKA_PROPERTIES_FILE", hide_env_values = true)]
    properties: Option<PathBuf>,
    /// Send these aggregate types as Debezium's outbox router does: with a UUID in the header `id`, and to
    /// the topic outbox.event.TYPE unless they have a route; comma-separated
    #[arg(long = "kafka-debezium", value_name = "TYPE", env = "OUTBOX_KAFKA_DEBEZIUM", hide_env_values = true)]
    #[arg(value_parser = aggregate_types)]
    debezium: Vec<Names>,
    /// Header with the event type, for other consumers and producers: it is written beside event-type, and
    /// read before event-type, `ce_type`, `eventType` and type
    #[arg(long = "kafka-type-header", value_name = "NAME", env = "OUTBOX_KAFKA_TYPE_HEADER", hide_env_values = true)]
    #[arg(value_parser = type_header)]
    type_header: Option<String>,
}

/// One value of an option that takes a list. Clap's own delimiter would split a pair of quotes.
#[derive(Clone, Debug)]
struct Names(Vec<String>);

impl Names {
    fn new(names: Vec<String>) -> Result<Self, &'static str> {
        if names.is_empty() { Err("must not be empty") } else { Ok(Self(names)) }
    }
}

fn aggregate_types(text: &str) -> Result<Names, &'static str> {
    Names::new(entries(text).map(str::to_owned).collect())
}

fn type_header(text: &str) -> Result<String, String> {
    match name(text)? {
        name if name.starts_with("outbox") || ["id", "content-type", "kafka-tombstone"].contains(&&*name) => {
            Err("this header has another meaning: choose a name such as eventType".to_owned())
        }
        name => Ok(name),
    }
}

fn topics(text: &str) -> Result<Names, &'static str> {
    Names::new(entries(text).flat_map(words).map(topic).collect::<Result<_, _>>()?)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Sasl {
    Plain,
    #[value(name = "scram-sha-256")]
    ScramSha256,
    #[value(name = "scram-sha-512")]
    ScramSha512,
    AwsMskIam,
    Oauthbearer,
}

impl KafkaArgs {
    /// An entry with a space can be one aggregate type, or several.
    pub(super) fn debezium(&self) -> impl Iterator<Item = &str> {
        self.debezium.iter().flat_map(|names| &names.0).map(String::as_str)
    }

    /// The cluster, if a route leads to it.
    pub(super) fn cluster_for(&self, routing: &Routing) -> Result<Option<Cluster>, BadUsage> {
        routing.has(|kind| kind == Kind::Kafka).then(|| self.cluster()).transpose()
    }

    pub(super) fn cluster(&self) -> Result<Cluster, BadUsage> {
        if !cfg!(feature = "kafka") {
            return Err(BadUsage::new(NOT_BUILT));
        }
        let [ca_file, certificate, key, password, properties] =
            [&self.authorities, &self.certificate, &self.private_key, &self.password, &self.properties]
                .map(|path| path.as_deref().map(unquoted));
        let mut cluster = brokers(self.brokers.as_deref().unwrap_or_default()).map_err(BadUsage::new)?;
        if let Some(certificate) = certificate {
            cluster = cluster.with_client_certificate(certificate, key.unwrap_or(certificate));
        } else if key.is_some() {
            return Err(BadUsage::new("--kafka-key-file needs a certificate: add --kafka-cert-file"));
        }
        if self.tls {
            cluster = cluster.with_tls();
        }
        cluster = ca_file.into_iter().fold(cluster, Cluster::with_ca_file);
        cluster = properties.into_iter().fold(cluster, Cluster::with_properties_file);
        cluster.debezium = self.debezium().flat_map(|entry| words(entry).chain([entry])).map(str::to_owned).collect();
        cluster.type_header.clone_from(&self.type_header);
        self.with_sasl(cluster, password).map_err(BadUsage::new)
    }

    fn with_sasl(&self, cluster: Cluster, file: Option<&Path>) -> Result<Cluster, &'static str> {
        const ENDPOINT: &str =
            "oauthbearer needs a token endpoint: set --kafka-oauth-url to an https:// URL without a login";
        if self.sasl != Some(Sasl::Oauthbearer) && (self.oauth_url.is_some() || self.oauth_scope.is_some()) {
            return Err("a --kafka-oauth-* option is set: add --kafka-sasl oauthbearer");
        }

        let missing = "this --kafka-sasl needs a login: add --kafka-username and --kafka-password-file";
        let login = self.username.as_deref().zip(file).ok_or(missing);

        let mechanism = match self.sasl {
            Some(Sasl::Plain) => Mechanism::Plain,
            Some(Sasl::ScramSha256) => Mechanism::ScramSha256,
            Some(Sasl::ScramSha512) => Mechanism::ScramSha512,
            Some(Sasl::Oauthbearer) => {
                let (url, (client_id, file)) = (self.oauth_url.as_deref().ok_or(ENDPOINT)?, login?);
                return cluster.with_oauth(bare(url), client_id, file, self.oauth_scope.as_deref()).or(Err(ENDPOINT));
            }
            _ if self.username.is_some() || file.is_some() => {
                return Err("a Kafka user name or password is set: add --kafka-sasl plain, scram-sha-256, \
                            scram-sha-512 or oauthbearer");
            }
            Some(Sasl::AwsMskIam) => return Ok(cluster.with_msk_iam()),
            None => return Ok(cluster),
        };

        login.map(|(username, file)| cluster.with_password(mechanism, username, file))
    }
}

fn brokers(text: &str) -> Result<Cluster, &'static str> {
    if entries(text).next().is_none() {
        return Err("no Kafka brokers are set: pass --kafka-brokers HOST:PORT, or set OUTBOX_KAFKA_BROKERS");
    }
    Cluster::new(entries(text))
        .or(Err("--kafka-brokers is invalid: write HOST:PORT without a scheme or login, separated by commas"))
}

/// What a receiver reads.
#[derive(Args, Debug)]
#[command(next_help_heading = "Receiving")]
pub(crate) struct SubscriptionArgs {
    /// Receive from these Kafka topics instead of a queue; repeatable or comma-separated
    #[arg(long = "kafka-topic", value_name = "TOPIC", env = "OUTBOX_RECEIVE_KAFKA_TOPICS", hide_env_values = true)]
    #[arg(value_parser = topics)]
    topics: Vec<Names>,
    /// Consumer group, which only this inbox may use [default: `outbox-` and the inbox's source]
    #[arg(long = "kafka-group", value_name = "NAME", env = "OUTBOX_KAFKA_GROUP", hide_env_values = true)]
    #[arg(value_parser = name)]
    group: Option<String>,
    /// Header with the unique id of another producer's record [default: `id` in topics named
    /// outbox.event.*; otherwise a record is known by its partition, offset and timestamp]
    #[arg(long = "kafka-id-header", value_name = "NAME", env = "OUTBOX_KAFKA_ID_HEADER", hide_env_values = true)]
    #[arg(value_parser = name)]
    id_header: Option<String>,
    /// Begin a topic that this inbox has never read at this time, such as 2027-01-31T08:00:00Z
    /// [default: at the group's offsets, or else at its beginning]
    #[arg(long = "kafka-start-at", value_name = "TIME", env = "OUTBOX_KAFKA_START_AT", hide_env_values = true)]
    #[arg(value_parser = crate::config::input::time::time)]
    start_at: Option<chrono::DateTime<chrono::Utc>>,
    /// Content type of other producers' records that have no header content-type, such as application/avro
    #[arg(long = "kafka-content-type", value_name = "TYPE", env = "OUTBOX_KAFKA_CONTENT_TYPE", hide_env_values = true)]
    #[arg(value_parser = name)]
    content_type: Option<String>,
}

impl SubscriptionArgs {
    /// `None` without a topic.
    pub(crate) fn subscription(self) -> Option<Subscription> {
        let Self { topics, group, id_header, start_at, content_type } = self;
        (!topics.is_empty()).then(|| Subscription {
            topics: topics.into_iter().flat_map(|names| names.0).collect(),
            group,
            id_header,
            type_header: None,
            start_at: start_at.map(|time| time.timestamp_millis()),
            content_type,
        })
    }
}

/// `TOPIC` or `kafka:TOPIC`.
pub(crate) fn topic(text: &str) -> Result<String, &'static str> {
    let topic = topic_of(bare(text));
    check_topic(topic).map(|()| topic.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_topics_is_read_as_typed() {
        for text in ["a,b", "\"a, b\"", "'a','b'", "a b", "kafka:a;kafka:b", "a,b,"] {
            assert_eq!(topics(text).unwrap().0, ["a", "b"], "{text}");
        }
        assert!(["\"\"", ",", "\"a,b"].iter().all(|text| topics(text).is_err()));
    }

    #[test]
    fn brokers_are_hosts_with_ports() {
        assert_eq!(brokers(" \"a.b:9092, [::1]:9093,\" ").unwrap().brokers, "a.b:9092,[::1]:9093");
        for text in ["", "a", "a:0", "a:x", ":9092", "a:1 b:2", "a:1;b:2", "SSL://a:1", "user:secret@a:1"] {
            assert!(brokers(text).is_err(), "{text}");
        }
    }
}
