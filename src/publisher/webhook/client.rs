//! The HTTP client: TLS, proxies, connection reuse and transport errors.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::{ClientConfig, RootCertStore};
use tower::BoxError;
use tower::util::MapResultLayer;

use super::endpoint::Endpoint;
use super::error::WebhookError;
use crate::model::outcome::{Outcome, Trouble};

/// Below the keep-alive timeout of common servers (gunicorn: 2 s). A request on a connection that
/// the server is closing cannot be told from one that crashed the handler.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Covers DNS, TCP and TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connecting times out before the request does, so that it is never blamed on a message.
pub(super) fn build(endpoint: &Endpoint, publish_timeout: Duration) -> Result<Client, WebhookError> {
    let builder = builder(endpoint)?.connect_timeout(CONNECT_TIMEOUT.min(publish_timeout / 2));
    builder.build().map_err(|error| unusable(&error))
}

fn builder(endpoint: &Endpoint) -> Result<ClientBuilder, WebhookError> {
    let mut roots = RootCertStore::empty();
    // A proxy may use TLS even if the webhook does not.
    if endpoint.is_https() || !endpoint.is_loopback() {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    if endpoint.is_https() && roots.is_empty() {
        return Err(WebhookError::new(
            "no CA certificates were found for https: install ca-certificates, or set SSL_CERT_FILE to a PEM file",
        ));
    }
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| unusable(&error))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .http1_only()
        .redirect(Policy::none())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .user_agent(concat!("ordered-outbox/", env!("CARGO_PKG_VERSION")));
    Ok(if endpoint.is_loopback() { builder.no_proxy() } else { builder })
}

fn unusable(error: &dyn Error) -> WebhookError {
    WebhookError::new(format!("cannot create an HTTP client: {error}"))
}

/// Aborts a probe once its connection is established.
#[derive(Debug, thiserror::Error)]
#[error("connected")]
struct Connected;

fn disconnect<C>(connection: Result<C, BoxError>) -> Result<C, BoxError> {
    connection.and(Err(Connected.into()))
}

/// Connects as a request would, and sends none: a handler may take any request for a message.
pub(super) async fn probe(endpoint: &Endpoint) -> Result<(), WebhookError> {
    let builder = builder(endpoint)?.connect_timeout(CONNECT_TIMEOUT).connector_layer(MapResultLayer::new(disconnect));
    let client = builder.build().map_err(|error| unusable(&error))?;
    match client.head(&endpoint.origin).send().await {
        Err(error) if !root_cause(&error).is::<Connected>() => Err(WebhookError::new(unreachable(endpoint, &error))),
        _ => Ok(()),
    }
}

/// The outcome of a request that got no response.
pub(super) fn outcome(endpoint: &Endpoint, error: reqwest::Error) -> Outcome {
    let error = error.without_url();
    if error.is_connect() || error.is_builder() {
        return Outcome::Unavailable { trouble: Trouble::Network, error: unreachable(endpoint, &error) };
    }
    Outcome::Backoff { error: format!("no valid response ({}): check the handler's log", root_cause(&error)) }
}

fn unreachable(endpoint: &Endpoint, error: &reqwest::Error) -> String {
    let cause = root_cause(error).to_string();
    let remedy = if cause.contains("certificate") {
        "check its certificate, or set SSL_CERT_FILE to trust a private CA"
    } else {
        "check the webhook URL, and that the handler is running"
    };
    format!("cannot connect to {} ({cause}): {remedy}", endpoint.origin)
}

fn root_cause<'e>(error: &'e (dyn Error + 'static)) -> &'e (dyn Error + 'static) {
    error.source().map_or(error, root_cause)
}
