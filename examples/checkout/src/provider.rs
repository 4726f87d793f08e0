//! The payment provider's client.

use std::time::Duration;

use anyhow::bail;
use reqwest::{Client, Response, StatusCode};
use serde::{Deserialize, Serialize};

/// Below a function's timeout of 10 s, which would count as a failed attempt.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum Decision {
    Approved { id: String },
    Declined { reason: String },
}

#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    #[error("{cause}")]
    Unavailable { cause: String, retry_after: Duration },
    /// No retry can help.
    #[error("{0}")]
    Rejected(String),
}

#[derive(Clone)]
pub struct Provider {
    http: Client,
    url: String,
}

impl Provider {
    pub fn new(url: String) -> reqwest::Result<Self> {
        // This fails only if one is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        Ok(Self { http: Client::builder().timeout(TIMEOUT).build()?, url })
    }

    /// A request that timed out may have been carried out. Its retry with the same key gets that decision.
    pub async fn post(&self, path: &str, key: &str, body: &impl Serialize) -> anyhow::Result<Decision> {
        let request = self
            .http
            .post(format!("{}/{path}", self.url))
            .header("idempotency-key", key)
            .header("content-type", "application/json")
            .body(serde_json::to_vec(body)?);

        let outage = |error: reqwest::Error| ProviderError::Unavailable {
            cause: format!("{:#}", anyhow::Error::new(error)),
            retry_after: RETRY_DELAY,
        };
        let response = request.send().await.map_err(outage)?;
        match response.status() {
            StatusCode::OK => Ok(serde_json::from_slice(&response.bytes().await.map_err(outage)?)?),
            StatusCode::BAD_REQUEST => bail!(ProviderError::Rejected("the provider rejects this request".to_owned())),
            status => {
                let cause = format!("the provider says {status}");
                bail!(ProviderError::Unavailable { cause, retry_after: retry_after(&response) })
            }
        }
    }
}

fn retry_after(response: &Response) -> Duration {
    let seconds = response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
    seconds.map_or(RETRY_DELAY, Duration::from_secs).min(Duration::from_mins(5))
}
