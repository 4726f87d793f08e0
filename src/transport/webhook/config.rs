//! Which webhooks get which messages, and with which credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use futures::future::join_all;

use super::endpoint::Endpoint;
use super::file::WatchedFile;
use super::headers::Headers;
use super::request::Format;
use super::signature::Secrets;
use super::tls::{CLIENT_REMEDY, Certificates};
use super::{WebhookError, client};
use crate::model::check::{Check, State};
use crate::publisher::Destination;

/// The settings of a [`WebhookPublisher`](super::WebhookPublisher).
///
/// The secret and headers files are reloaded within a second of a change. If the webhooks have
/// several origins, each line must be in a section: `[https://host]` for one origin, or `[*]` for
/// all. The TLS files apply to all webhooks, and are reloaded every 30 seconds.
#[derive(Clone, Debug)]
pub struct WebhookConfig {
    default: Option<Endpoint>,
    routes: BTreeMap<String, Endpoint>,
    secrets: Option<Arc<WatchedFile<Secrets>>>,
    headers: Option<Arc<WatchedFile<Headers>>>,
    pub(super) certificates: Certificates,
    pub(super) format: Format,
    pub(super) quotes_key: bool,
}

impl WebhookConfig {
    /// Sends all messages to one URL.
    ///
    /// # Errors
    /// The URL is not an http or https URL, or contains a user name or password.
    pub fn new(url: &str) -> Result<Self, WebhookError> {
        Ok(Self::with_routes(Some(Endpoint::parse(url)?), BTreeMap::new()))
    }

    /// Takes pairs of aggregate type and URL. Messages of other types stay pending.
    ///
    /// # Errors
    /// There is no route, a type has two, or a URL is invalid.
    pub fn by_aggregate_type<'r>(urls: impl IntoIterator<Item = (&'r str, &'r str)>) -> Result<Self, WebhookError> {
        let mut routes = BTreeMap::new();
        for (name, url) in urls {
            let endpoint =
                Endpoint::parse(url).map_err(|error| WebhookError::new(format!("route `{name}`: {error}")))?;
            if routes.insert(name.to_owned(), endpoint).is_some() {
                return Err(WebhookError::new(format!("aggregate type `{name}` has two routes: keep one of them")));
            }
        }
        if routes.is_empty() {
            return Err(WebhookError::new("no webhook is set: add a route"));
        }
        Ok(Self::with_routes(None, routes))
    }

    fn with_routes(default: Option<Endpoint>, routes: BTreeMap<String, Endpoint>) -> Self {
        let (certificates, format) = Default::default();
        Self { default, routes, secrets: None, headers: None, certificates, format, quotes_key: false }
    }

    /// Signs requests with each Standard Webhooks secret (`whsec_...`) in this file, one per line.
    ///
    /// # Errors
    /// The file is unreadable, empty or invalid.
    pub fn with_secret_file(self, path: impl AsRef<Path>) -> Result<Self, WebhookError> {
        Ok(Self { secrets: Some(Arc::new(WatchedFile::open(path.as_ref(), self.origins())?)), ..self })
    }

    /// Adds the headers in this file to each request, one `Name: value` per line.
    ///
    /// # Errors
    /// The file is unreadable, empty or invalid, or has a header that the publisher sets.
    pub fn with_headers_file(self, path: impl AsRef<Path>) -> Result<Self, WebhookError> {
        Ok(Self { headers: Some(Arc::new(WatchedFile::open(path.as_ref(), self.origins())?)), ..self })
    }

    /// Trusts the CA certificates in this PEM file, in addition to the system's.
    ///
    /// # Errors
    /// The file is unreadable, or has no certificate or a damaged one.
    pub fn with_ca_file(self, path: impl AsRef<Path>) -> Result<Self, WebhookError> {
        Ok(Self { certificates: self.certificates.with_authorities(path.as_ref())?, ..self })
    }

    /// Presents a client certificate to webhooks that ask for one. Both files are PEM, and may be
    /// the same. Intermediate certificates follow the client's.
    ///
    /// # Errors
    /// A file is unreadable or invalid, or the key is encrypted or not the certificate's.
    pub fn with_client_certificate(
        self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, WebhookError> {
        Ok(Self { certificates: self.certificates.with_identity(certificate.as_ref(), key.as_ref())?, ..self })
    }

    /// Sends the header `Idempotency-Key` in double quotes, as the IETF draft defines it.
    /// `outbox_apply` takes the key without them, as the event's `idempotencykey` has it.
    #[must_use]
    pub fn with_quoted_idempotency_key(self) -> Self {
        Self { quotes_key: true, ..self }
    }

    /// Sets the format of the request body.
    #[must_use]
    pub fn with_format(self, format: Format) -> Self {
        Self { format, ..self }
    }

    /// Checks the connection and credentials of each webhook, without sending a request.
    pub async fn checks(&self) -> Vec<Check> {
        let mut checks = join_all(self.endpoints().into_iter().map(|endpoint| self.check(endpoint))).await.concat();
        let warning = self.headers.as_ref().and_then(|file| file.warning());
        checks.extend(warning.map(|finding| Check::new("webhook files", State::Warning, finding)));
        checks
    }

    async fn check(&self, endpoint: &Endpoint) -> Vec<Check> {
        let Endpoint { origin, destination, .. } = endpoint;
        let via = endpoint.via();
        let connection = match client::probe(endpoint, &self.certificates).await {
            Ok(identity) if identity.is_missing() => {
                let finding = format!("{destination} asks for a client certificate: if it needs one, {CLIENT_REMEDY}");
                Check::new("webhook", State::Warning, finding)
            }
            Ok(_) if endpoint.proxy.is_some() && !endpoint.is_https() => {
                let finding = format!("only a proxy was reached, which may be unable to reach {origin}{via}");
                Check::new("webhook", State::Warning, finding)
            }
            Ok(_) => Check::ok("webhook", format!("{destination} accepts connections{via}; no request was sent")),
            Err(error) => Check::problem("webhook", &error),
        };
        let (secrets, headers) = self.credentials(endpoint).await;
        let counts = format!("signing secrets: {}, fixed headers: {}", secrets.count(), headers.count());
        let mut checks = vec![connection, Check::ok("webhook credentials", counts)];
        if !endpoint.is_https() && !endpoint.is_loopback() {
            let finding = format!("messages and any tokens travel to {origin} unencrypted: use https");
            checks.push(Check::new("webhook encryption", State::Warning, finding));
        }
        checks.into_iter().map(|check| check.of(destination.as_str())).collect()
    }

    pub(super) async fn credentials(&self, endpoint: &Endpoint) -> (Arc<Secrets>, Arc<Headers>) {
        let secrets = match &self.secrets {
            Some(file) => file.get(&endpoint.origin).await,
            None => Arc::default(),
        };
        let headers = match &self.headers {
            Some(file) => file.get(&endpoint.origin).await,
            None => Arc::default(),
        };
        (secrets, headers)
    }

    pub(super) fn route(&self, aggregate_type: &str) -> Option<&Endpoint> {
        self.routes.get(aggregate_type).or(self.default.as_ref())
    }

    pub(super) fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        let routes = self.routes.iter().filter(|(_, to)| to.destination == *destination);
        self.default.is_none().then(|| routes.map(|(name, _)| name.clone()).collect())
    }

    /// Each webhook once.
    pub(super) fn endpoints(&self) -> Vec<&Endpoint> {
        let mut seen = BTreeSet::new();
        self.default.iter().chain(self.routes.values()).filter(|to| seen.insert(to.destination.clone())).collect()
    }

    fn origins(&self) -> BTreeSet<String> {
        self.endpoints().into_iter().map(|endpoint| endpoint.origin.clone()).collect()
    }
}
