//! A publisher that posts each message to an HTTP handler.
//!
//! ```no_run
//! # async fn dispatch(store: ordered_outbox::Store) -> Result<(), Box<dyn std::error::Error>> {
//! use ordered_outbox::publisher::webhook::{WebhookConfig, WebhookPublisher};
//! use ordered_outbox::{Dispatcher, DispatcherConfig};
//!
//! let config = DispatcherConfig::default();
//! let webhook = WebhookConfig::new("https://billing.example/events")?.with_secret_file("secret")?;
//! let publisher = WebhookPublisher::new(webhook, &store.source().await?, config.publish_timeout)?;
//! let dispatcher = Dispatcher::new(store, publisher, config)?;
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use reqwest::StatusCode;
use tokio::time::{Instant, timeout_at};

use self::batch::Announcement;
use self::client::Pool;
use self::endpoint::Endpoint;
use self::request::Request;
use self::response::Head;
use super::Kind;
use super::client::Client;
use crate::message::Message;
use crate::model::outcome::Outcome;
use crate::model::publish_error::Origin;
use crate::publisher::{Destination, Limits, Publisher};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

mod batch;
mod client;
mod config;
mod endpoint;
mod event;
mod file;
mod headers;
mod request;
mod response;
mod sections;
mod signature;
mod tls;

pub use config::WebhookConfig;
pub(crate) use event::source_warning;
pub use request::Format;

/// A request ends this long before the dispatcher would drop it, so that its outcome is kept.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(20);

static REFUSED_BATCH: LogRateLimiter = LogRateLimiter::new();

/// The name of the webhook at this URL in logs, metrics and holds: `webhook:HOST:PORT:HASH`. The
/// hash replaces the path and query, which may contain a token.
///
/// # Errors
/// See [`WebhookConfig::new`].
pub fn destination(url: &str) -> Result<Destination, WebhookError> {
    Endpoint::parse(url).map(|endpoint| endpoint.destination)
}

/// Posts one message per request, which any 2xx status acknowledges. A handler that responds with the
/// header `Outbox-Batch` also gets several at once. Clones share their connections.
#[derive(Clone, Debug)]
pub struct WebhookPublisher(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    config: WebhookConfig,
    source: String,
    timeout: Duration,
    webhooks: BTreeMap<Destination, Webhook>,
}

#[derive(Debug)]
struct Webhook {
    endpoint: Endpoint,
    pool: Arc<Pool>,
    paused_until: Mutex<Option<Instant>>,
    announcement: Mutex<Announcement>,
}

impl Webhook {
    /// Notes a batch without results. `None`: it got no response.
    fn refused_batch(&self, status: Option<StatusCode>) {
        if !lock(&self.announcement).refuse(Instant::now()) {
            return;
        }
        repeated!(
            REFUSED_BATCH,
            warn,
            destination = %self.endpoint.destination,
            status = status.map(|status| status.as_u16()),
            remedy = batch::remedy(status),
            "the webhook refused a batch, and gets single messages for a minute"
        );
    }
}

impl WebhookPublisher {
    /// Creates a publisher without connecting. `source` is the outbox's name, which starts every
    /// idempotency key. `publish_timeout` should be the dispatcher's.
    ///
    /// # Errors
    /// The source is invalid, or a URL uses https and there are no CA certificates.
    pub fn new(config: WebhookConfig, source: &str, publish_timeout: Duration) -> Result<Self, WebhookError> {
        if source.is_empty() || !source.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(WebhookError::new("the source name is invalid: use ASCII letters, digits and punctuation"));
        }
        let mut webhooks = BTreeMap::new();
        for endpoint in config.endpoints() {
            let pool = Arc::new(Pool::new(endpoint, &config.certificates, publish_timeout)?);
            let webhook = Webhook {
                endpoint: endpoint.clone(),
                pool,
                paused_until: Mutex::default(),
                announcement: Mutex::default(),
            };
            webhooks.insert(endpoint.destination.clone(), webhook);
        }
        Ok(Self(Arc::new(Shared { config, source: source.to_owned(), timeout: publish_timeout, webhooks })))
    }

    /// Connects to every webhook, without sending a request.
    ///
    /// # Errors
    /// Returns the first connection failure.
    pub async fn reach(&self) -> Result<(), WebhookError> {
        let config = &self.0.config;
        try_join_all(config.endpoints().into_iter().map(|to| client::probe(to, &config.certificates))).await.map(drop)
    }

    async fn post(&self, webhook: &Webhook, messages: &[Message]) -> Vec<Outcome> {
        let Shared { config, source, timeout, .. } = &*self.0;
        let Webhook { endpoint, pool, paused_until, announcement } = webhook;
        let is_batch = messages.len() != 1;
        let for_all = |outcome| vec![outcome; messages.len()];
        let deadline = Instant::now() + timeout.saturating_sub(TIMEOUT_MARGIN.min(*timeout / 10));

        let (secrets, fixed) = config.credentials(endpoint).await;
        let request = match messages {
            [message] => Request::new(message, source, config.format, &secrets, now()),
            _ => Request::batch(messages, source, &secrets, now()),
        };
        let Request { mut headers, body } = match request {
            Ok(request) => request,
            Err(_) if is_batch => return for_all(Outcome::Untried),
            Err(error) => return for_all(Outcome::Permanent { error: error.into() }),
        };
        if config.quotes_key {
            request::quote_key(&mut headers);
        }
        headers.extend(fixed.to_map());

        let lost = |outcome| {
            if is_batch {
                webhook.refused_batch(None);
            }
            for_all(outcome)
        };
        let sending = pool.client().await.post(endpoint.url.clone()).headers(headers).body(body).send();

        let (head, body) = match timeout_at(deadline, sending).await {
            // Also after a success: only a connection whose response was read can be reused.
            Ok(Ok(response)) => response::read(response, is_batch, deadline).await,
            Ok(Err(error)) => return lost(client::outcome(endpoint, error)),
            Err(_) => {
                let error = format!(
                    "no response within {}{}: check the handler and its connection pool; a longer publish \
                     timeout helps only if one message needs that long",
                    humantime::format_duration(*timeout),
                    endpoint.via()
                );
                return for_all(Outcome::TimedOut { error: error.into() });
            }
        };

        let judge = |head: &Head, body: &[u8]| {
            if head.status.is_success() {
                return Outcome::published();
            }
            if let Some(pause) = response::pause(head, now()) {
                let mut until = lock(paused_until);
                *until = (*until).max(Some(Instant::now() + pause));
            }
            let sensitive = [endpoint.sensitive(), secrets.sensitive(), fixed.sensitive()].concat();
            response::failure(endpoint, head, &response::excerpt(body, sensitive), now())
        };

        let outcome = judge(&head, &body);
        if !is_batch {
            if outcome.is_published() && config.format == Format::CloudEvents {
                lock(announcement).update(&head, false);
            }
            return vec![outcome];
        } else if matches!(outcome.origin(), Origin::Gateway | Origin::ServiceUnavailable | Origin::GatewayTimeout) {
            return lost(outcome);
        } else if response::is_throttling(&head) {
            // A gateway counts requests, so the others stay together. The first one shows the error.
            let mut outcomes = for_all(Outcome::Untried);
            outcomes[0] = outcome;
            return outcomes;
        }

        let Some(results) = batch::results(&head, &body, messages.len()) else {
            webhook.refused_batch(Some(head.status));
            return for_all(Outcome::Untried);
        };
        lock(announcement).update(&head, true);
        results
            .iter()
            .map(|it| it.as_ref().map_or(Outcome::Untried, |(head, body)| judge(head, body.as_bytes())))
            .collect()
    }
}

/// No panic can leave these values half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[expect(clippy::disallowed_methods, reason = "HTTP timestamps are never compared in SQL")]
fn now() -> SystemTime {
    SystemTime::now()
}

impl Publisher for WebhookPublisher {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.0.config.route(&message.aggregate_type).map(|endpoint| endpoint.destination.clone())
    }

    fn destinations(&self) -> Vec<Destination> {
        self.0.webhooks.keys().cloned().collect()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        self.0.config.aggregate_types(destination)
    }

    fn limits(&self, destination: &Destination) -> Limits {
        let limits = Kind::Webhook.traits().limits;
        match self.0.webhooks.get(destination).map(|webhook| lock(&webhook.announcement).max_messages(Instant::now())) {
            Some(announced @ 2..) => Limits { entries: limits.entries.min(announced), ..limits },
            _ => Limits { entries: 1, bytes: usize::MAX },
        }
    }

    fn accepts_runs(&self, _destination: &Destination) -> bool {
        true
    }

    fn size(&self, message: &Message) -> usize {
        message.size_bytes()
    }

    fn system(&self) -> &'static str {
        "webhook"
    }

    fn is_handler(&self, destination: &Destination) -> bool {
        self.0.webhooks.contains_key(destination)
    }

    fn retry_after(&self, destination: &Destination) -> Option<Duration> {
        let until = *lock(&self.0.webhooks.get(destination)?.paused_until);
        Some(until?.saturating_duration_since(Instant::now())).filter(|rest| !rest.is_zero())
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let Some(webhook) = self.0.webhooks.get(destination) else {
            let error = format!("{destination} is not among the routes");
            return vec![Outcome::Unclassified { error: error.into() }; messages.len()];
        };
        // The handler may have withdrawn its announcement since this request was assembled.
        if !(1..=self.limits(destination).entries).contains(&messages.len()) {
            return vec![Outcome::Untried; messages.len()];
        }
        self.post(webhook, messages).await
    }
}

impl Client for WebhookPublisher {
    async fn connect(&self) -> Result<(), String> {
        self.reach().await.map_err(|error| error.to_string())
    }
}

/// A webhook is misconfigured or unreachable. The message names the remedy, and has no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WebhookError(String);

impl WebhookError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}
