//! The options that say how to reach Kafka, and what to read from it.

use std::path::{Path, PathBuf};

use clap::builder::EnumValueParser;
use clap::{Args, ValueEnum};
use url::Url;

use super::webhook::unquoted;
use crate::cli::failure::BadUsage;
use crate::frontend::values::{Bare, bare, boolean, entries, name, words};
use crate::kafka::settings::{Cluster, OAuth, Sasl, Subscription, Tls, check_topic, topic_of};

/// How to reach a cluster. They are ignored unless a route or a subscription needs them.
#[derive(Args, Clone, Debug)]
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
    #[arg(value_parser = Bare(EnumValueParser::<Mechanism>::new()), ignore_case = true)]
    sasl: Option<Mechanism>,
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
enum Mechanism {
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

    pub(crate) fn cluster(&self) -> Result<Cluster, BadUsage> {
        if !cfg!(feature = "kafka") {
            return Err(BadUsage::new(
                "this program was built without Kafka: install a release package, or build with `--features kafka`",
            ));
        }
        let [ca_file, certificate, key, password, properties] =
            [&self.authorities, &self.certificate, &self.private_key, &self.password, &self.properties]
                .map(|path| path.as_deref().map(|path| unquoted(path).to_owned()));
        let identity = match (certificate, key) {
            (None, Some(_)) => {
                return Err(BadUsage::new("--kafka-key-file needs a certificate: add --kafka-cert-file"));
            }
            (certificate, key) => certificate.map(|certificate| (certificate.clone(), key.unwrap_or(certificate))),
        };
        let sasl = self.sasl(password.as_deref())?;
        let has_tls = self.tls || ca_file.is_some() || identity.is_some() || matches!(sasl, Some(Sasl::MskIam));
        Ok(Cluster {
            brokers: brokers(self.brokers.as_deref().unwrap_or_default()).map_err(BadUsage::new)?,
            tls: has_tls.then_some(Tls { ca_file, identity }),
            sasl,
            properties,
            debezium: self.debezium().flat_map(|entry| words(entry).chain([entry])).map(str::to_owned).collect(),
            type_header: self.type_header.clone(),
        })
    }

    fn sasl(&self, file: Option<&Path>) -> Result<Option<Sasl>, BadUsage> {
        if self.sasl != Some(Mechanism::Oauthbearer) && (self.oauth_url.is_some() || self.oauth_scope.is_some()) {
            return Err(BadUsage::new("a --kafka-oauth-* option is set: add --kafka-sasl oauthbearer"));
        }
        let login = || {
            let missing = "this --kafka-sasl needs a login: add --kafka-username and --kafka-password-file";
            self.username.clone().zip(file.map(Path::to_owned)).ok_or_else(|| BadUsage::new(missing))
        };
        let mechanism = match self.sasl {
            Some(Mechanism::Plain) => "PLAIN",
            Some(Mechanism::ScramSha256) => "SCRAM-SHA-256",
            Some(Mechanism::ScramSha512) => "SCRAM-SHA-512",
            Some(Mechanism::Oauthbearer) => {
                let (url, (client_id, file)) = (self.token_endpoint()?, login()?);
                return Ok(Some(Sasl::OAuth(Box::new(OAuth {
                    url,
                    scope: self.oauth_scope.clone(),
                    client_id,
                    file,
                }))));
            }
            _ if self.username.is_some() || file.is_some() => {
                return Err(BadUsage::new(
                    "a Kafka user name or password is set: add --kafka-sasl plain, scram-sha-256, scram-sha-512 or \
                     oauthbearer",
                ));
            }
            other => return Ok(other.map(|_| Sasl::MskIam)),
        };
        let (username, file) = login()?;
        Ok(Some(Sasl::Password { mechanism, username, file }))
    }

    fn token_endpoint(&self) -> Result<Url, BadUsage> {
        let url = self.oauth_url.as_deref().and_then(|text| Url::parse(bare(text)).ok());
        url.filter(|url| url.scheme() == "https" && url.username().is_empty() && url.password().is_none()).ok_or_else(
            || {
                BadUsage::new(
                    "oauthbearer needs a token endpoint: set --kafka-oauth-url to an https:// URL without a login",
                )
            },
        )
    }
}

fn brokers(text: &str) -> Result<String, &'static str> {
    let brokers: Vec<_> = entries(text).collect();
    let is_host = |host: &str| {
        let name = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        name.is_some_and(|address| address.parse::<std::net::Ipv6Addr>().is_ok())
            || !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    let is_broker = |broker: &&str| {
        broker
            .rsplit_once(':')
            .is_some_and(|(host, port)| is_host(host) && port.parse::<std::num::NonZeroU16>().is_ok())
    };
    if brokers.is_empty() {
        Err("no Kafka brokers are set: pass --kafka-brokers HOST:PORT, or set OUTBOX_KAFKA_BROKERS")
    } else if brokers.iter().all(is_broker) {
        Ok(brokers.join(","))
    } else {
        Err("--kafka-brokers is invalid: write HOST:PORT without a scheme or login, separated by commas")
    }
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
    #[arg(value_parser = crate::frontend::time::time)]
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
        assert_eq!(brokers(" \"a.b:9092, [::1]:9093,\" ").as_deref(), Ok("a.b:9092,[::1]:9093"));
        for text in ["", "a", "a:0", "a:x", ":9092", "a:1 b:2", "a:1;b:2", "SSL://a:1", "user:secret@a:1"] {
            assert!(brokers(text).is_err(), "{text}");
        }
    }
}
