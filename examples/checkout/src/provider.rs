//! The payment provider's client.

use std::time::Duration;

use reqwest::{Client, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Below the call's timeout of 10 s, which would count as a failed attempt.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// The provider promises 24 hours.
const KEY_LIFETIME: Duration = Duration::from_hours(23);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum Decision {
    Approved {
        id: String,
    },
    Declined {
        reason: String,
    },
    /// The provider decides later, and then sends a webhook.
    Pending {
        id: String,
    },
}

#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    /// The request has certainly not been executed.
    #[error("{cause}")]
    Refused { cause: String, retry_after: Duration },
    #[error("the provider says 429 Too Many Requests")]
    Throttled { retry_after: Duration },
    /// The request may have been executed.
    #[error("{cause}")]
    Unconfirmed { cause: String, retry_after: Duration },
    /// No retry can help.
    #[error("the provider rejects this request")]
    Rejected,
}

#[derive(Clone)]
pub struct Provider {
    http: Client,
    url: String,
    /// How long a request can safely be repeated with its idempotency key.
    pub key_lifetime: Duration,
}

impl Provider {
    pub fn new(url: String) -> reqwest::Result<Self> {
        Ok(Self { http: Client::builder().timeout(TIMEOUT).build()?, url, key_lifetime: KEY_LIFETIME })
    }

    /// While the provider knows this key, it repeats its first response, even an error.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, key: &str, body: &impl Serialize) -> anyhow::Result<T> {
        let request = self.http.post(format!("{}/{path}", self.url)).header("idempotency-key", key);
        send(request.header("content-type", "application/json").body(serde_json::to_vec(body)?)).await
    }

    /// The present state of the charge that was requested with this key.
    pub async fn look_up(&self, key: &str) -> anyhow::Result<Decision> {
        let mut url = reqwest::Url::parse(&format!("{}/charges", self.url))?;
        url.path_segments_mut().map_err(|()| anyhow::anyhow!("the provider's URL has no path"))?.push(key);
        send(self.http.get(url)).await
    }
}

async fn send<T: DeserializeOwned>(request: RequestBuilder) -> anyhow::Result<T> {
    let response = request.send().await.map_err(without_response)?;
    let (status, retry_after) = (response.status(), retry_after(&response));
    let cause = format!("the provider says {status}");

    let error = match status {
        // A decline is an answer too.
        StatusCode::OK | StatusCode::PAYMENT_REQUIRED => {
            return Ok(serde_json::from_slice(&response.bytes().await.map_err(without_response)?)?);
        }
        StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => ProviderError::Rejected,
        StatusCode::UNAUTHORIZED => ProviderError::Refused { cause, retry_after },
        StatusCode::TOO_MANY_REQUESTS => ProviderError::Throttled { retry_after },
        // That includes 409, which says that an earlier try is still running.
        _ => ProviderError::Unconfirmed { cause, retry_after },
    };
    Err(error.into())
}

fn without_response(error: reqwest::Error) -> ProviderError {
    let was_never_sent = error.is_connect();
    let (cause, retry_after) = (format!("{:#}", anyhow::Error::new(error)), RETRY_DELAY);
    if was_never_sent {
        ProviderError::Refused { cause, retry_after }
    } else {
        ProviderError::Unconfirmed { cause, retry_after }
    }
}

fn retry_after(response: &Response) -> Duration {
    let seconds = response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
    seconds.map_or(RETRY_DELAY, Duration::from_secs).min(Duration::from_mins(5))
}
