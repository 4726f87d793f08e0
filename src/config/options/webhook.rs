//! The options that shape requests to webhooks.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;

#[cfg(not(feature = "webhook"))]
pub(super) use self::not_built::{Format, Webhooks, extract_webhooks, public_name};
use super::usage::BadUsage;
use crate::config::input::values::{bare, boolean};
use crate::publisher::Routes;
#[cfg(feature = "webhook")]
use crate::transport::{
    WEBHOOK_PREFIX,
    webhook::{self, Format, WebhookConfig},
};

#[cfg(feature = "webhook")]
pub(super) type Webhooks = WebhookConfig;

/// How requests are signed, authorized and formatted.
#[derive(Args, Debug)]
#[command(next_help_heading = "Webhooks")]
pub(crate) struct WebhookArgs {
    /// File with Standard Webhooks signing secrets, one per line; reloaded when it changes
    #[arg(long = "webhook-secret-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_WEBHOOK_SECRET_FILE", hide_env_values = true)]
    secret_file: Option<PathBuf>,
    /// File with request headers, one `Name: value` per line; reloaded when it changes
    #[arg(long = "webhook-headers-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_WEBHOOK_HEADERS_FILE", hide_env_values = true)]
    headers_file: Option<PathBuf>,
    /// PEM file with CA certificates to trust for webhooks, in addition to the system's
    #[arg(long = "webhook-ca-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_WEBHOOK_CA_FILE", hide_env_values = true)]
    ca_file: Option<PathBuf>,
    /// PEM file with a client certificate, followed by its intermediates
    #[arg(long = "webhook-cert-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_WEBHOOK_CERT_FILE", hide_env_values = true)]
    cert_file: Option<PathBuf>,
    /// PEM file with the client certificate's private key [default: the certificate's file]
    #[arg(long = "webhook-key-file", value_name = "PATH")]
    #[arg(env = "OUTBOX_WEBHOOK_KEY_FILE", hide_env_values = true)]
    key_file: Option<PathBuf>,
    /// Send the header Idempotency-Key in double quotes, as the IETF draft defines it
    #[arg(long = "webhook-quote-idempotency-key")]
    #[arg(env = "OUTBOX_WEBHOOK_QUOTE_IDEMPOTENCY_KEY", hide_env_values = true)]
    #[arg(action = clap::ArgAction::SetTrue, value_parser = boolean)]
    quote_idempotency_key: bool,
    /// Request body: a `cloudevents` JSON envelope, or the bare `payload` with metadata in ce-* headers
    #[arg(long = "webhook-format", value_name = "FORMAT", value_parser = format, default_value = "cloudevents")]
    #[arg(env = "OUTBOX_WEBHOOK_FORMAT", hide_env_values = true)]
    format: Format,
}

#[cfg(feature = "webhook")]
impl WebhookArgs {
    /// Reads the files, and applies the options to the routed webhooks.
    pub(crate) fn apply(self, webhooks: Option<WebhookConfig>) -> anyhow::Result<Option<WebhookConfig>> {
        let Some(mut config) = webhooks else {
            let files = [self.secret_file, self.headers_file, self.ca_file, self.cert_file, self.key_file];
            ensure!(
                files.iter().all(Option::is_none) && self.format == Format::default() && !self.quote_idempotency_key,
                "a --webhook-* option is set, but no destination is a webhook: remove it, or use --webhook URL or \
                 --route AGGREGATE_TYPE=webhook:URL"
            );
            return Ok(None);
        };

        if let Some(path) = &self.secret_file {
            config = config.with_secret_file(unquoted(path))?;
        }
        if let Some(path) = &self.headers_file {
            config = config.with_headers_file(unquoted(path))?;
        }
        if let Some(path) = &self.ca_file {
            config = config.with_ca_file(unquoted(path))?;
        }
        if let Some(path) = &self.cert_file {
            config =
                config.with_client_certificate(unquoted(path), unquoted(self.key_file.as_ref().unwrap_or(path)))?;
        } else {
            ensure!(self.key_file.is_none(), "--webhook-key-file needs a certificate: add --webhook-cert-file");
        }

        if self.quote_idempotency_key {
            config = config.with_quoted_idempotency_key();
        }
        Ok(Some(config.with_format(self.format)))
    }
}

/// Replaces a webhook's URL, which may contain a token, with its name.
#[cfg(feature = "webhook")]
pub(super) fn public_name(place: &str) -> Result<String, BadUsage> {
    let Some(url) = place.strip_prefix(WEBHOOK_PREFIX) else { return Ok(place.to_owned()) };
    webhook::destination(url).map(|name| name.to_string()).map_err(|error| BadUsage::new(error.to_string()))
}

/// Moves the URLs of webhooks out of the routes, and leaves their names.
#[cfg(feature = "webhook")]
pub(super) fn extract_webhooks(routes: &mut Routes) -> Result<Option<Webhooks>, BadUsage> {
    let (config, places) = match routes {
        Routes::All(place) => (place.strip_prefix(WEBHOOK_PREFIX).map(WebhookConfig::new), vec![place]),
        Routes::ByAggregateType(routes) => {
            let urls: Vec<_> = routes
                .iter()
                .filter_map(|(name, to)| Some((name.as_str(), to.strip_prefix(WEBHOOK_PREFIX)?)))
                .collect();
            ((!urls.is_empty()).then(|| WebhookConfig::by_aggregate_type(urls)), routes.values_mut().collect())
        }
    };
    let config = config.transpose().map_err(|error| BadUsage::new(error.to_string()))?;
    for place in places {
        *place = public_name(place)?;
    }
    Ok(config)
}

/// Strips whitespace and quotes, unless a file has exactly this name.
pub(super) fn unquoted(path: &Path) -> &Path {
    path.to_str().filter(|_| !path.exists()).map(bare).map_or(path, Path::new)
}

pub(crate) fn format(text: &str) -> Result<Format, &'static str> {
    match bare(text).to_ascii_lowercase().as_str() {
        "cloudevents" => Ok(Format::CloudEvents),
        "payload" => Ok(Format::Payload),
        _ => Err("expected cloudevents or payload"),
    }
}

/// A Rust service leaves its webhooks to the program, and only has to accept their keys.
#[cfg(not(feature = "webhook"))]
#[expect(clippy::unnecessary_wraps, reason = "they stand in for functions that can fail")]
mod not_built {
    use super::{BadUsage, Routes};

    pub(crate) type Webhooks = std::convert::Infallible;

    #[derive(Clone, Copy, Debug)]
    pub(crate) enum Format {
        CloudEvents,
        Payload,
    }

    pub(crate) fn public_name(place: &str) -> Result<String, BadUsage> {
        Ok(place.to_owned())
    }

    pub(crate) const fn extract_webhooks(_: &mut Routes) -> Result<Option<Webhooks>, BadUsage> {
        Ok(None)
    }
}
