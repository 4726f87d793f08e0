//! The options that shape requests to webhooks.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use ordered_outbox::publisher::webhook::{Format, WebhookConfig};

use crate::options::values::bare;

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
    /// Request body: a `cloudevents` JSON envelope, or the bare `payload` with metadata in ce-* headers
    #[arg(long = "webhook-format", value_name = "FORMAT", value_parser = format, default_value = "cloudevents")]
    #[arg(env = "OUTBOX_WEBHOOK_FORMAT", hide_env_values = true)]
    format: Format,
}

impl WebhookArgs {
    /// Reads the files, and applies the options to the routed webhooks.
    pub(crate) fn apply(self, webhooks: Option<WebhookConfig>) -> anyhow::Result<Option<WebhookConfig>> {
        let Some(mut config) = webhooks else {
            ensure!(
                self.secret_file.is_none() && self.headers_file.is_none() && self.format == Format::default(),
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
        Ok(Some(config.with_format(self.format)))
    }
}

/// Strips whitespace and quotes, unless a file has exactly this name.
fn unquoted(path: &Path) -> &Path {
    path.to_str().filter(|_| !path.exists()).map(bare).map_or(path, Path::new)
}

fn format(text: &str) -> Result<Format, &'static str> {
    match bare(text).to_ascii_lowercase().as_str() {
        "cloudevents" => Ok(Format::CloudEvents),
        "payload" => Ok(Format::Payload),
        _ => Err("expected cloudevents or payload"),
    }
}
