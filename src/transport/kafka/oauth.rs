//! OAUTHBEARER tokens by the client credentials grant (RFC 6749, section 4.4).
//!
//! librdkafka's own implementation would add libcurl to every build.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rdkafka::client::OAuthToken;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;

use super::secrets::Secrets;
use super::settings::OAuth;
use crate::transport::aws::presign::escaped;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_BYTES: usize = 1 << 20;
/// For a response that does not say when its token expires.
const DEFAULT_LIFETIME: Duration = Duration::from_mins(1);
const MAX_LIFETIME: Duration = Duration::from_hours(24);

/// The rest of a response is never shown, since it can repeat the request.
const ERRORS: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];

pub(super) async fn token(login: &OAuth, secrets: &Secrets) -> Result<OAuthToken, Box<dyn Error + Send + Sync>> {
    #[expect(clippy::disallowed_methods, reason = "the client compares it with this machine's clock")]
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let (status, body) = request_in_either_form(login, secrets).await.map_err(|error| {
        let cause = std::iter::successors(Some(&*error as &dyn Error), |error| (*error).source()).last();
        format!("the request to --kafka-oauth-url failed ({})", cause.unwrap_or(&*error))
    })?;
    let (token, lifetime) = parse(status, &body)?;
    Ok(OAuthToken { token, principal_name: login.client_id.clone(), lifetime_ms: (now + lifetime).as_millis() as i64 })
}

type Response = Result<(StatusCode, Vec<u8>), Box<dyn Error + Send + Sync>>;

/// The RFC has the credentials percent-encoded. Kafka's own client sends them as they are, and some providers
/// accept only that.
async fn request_in_either_form(login: &OAuth, secrets: &Secrets) -> Response {
    let (id, secret) = (login.client_id.as_str(), secrets.password().unwrap_or_default());
    let (encoded_id, encoded_secret) = (escaped(id), escaped(secret));
    let (status, body) = request(login, secrets, &encoded_id, &encoded_secret).await?;
    let is_refused = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
    if is_refused && (encoded_id != id || encoded_secret != secret) {
        let second = request(login, secrets, id, secret).await?;
        if second.0.is_success() {
            return Ok(second);
        }
    }
    Ok((status, body))
}

async fn request(login: &OAuth, secrets: &Secrets, id: &str, secret: &str) -> Response {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let private = CertificateDer::pem_slice_iter(secrets.authorities().unwrap_or_default().as_bytes());
    roots.add_parsable_certificates(private.flatten());
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let client = Client::builder().tls_backend_preconfigured(tls).redirect(Policy::none()).timeout(TIMEOUT).build()?;

    let scope = login.scope.as_deref().map_or_default(|scope| format!("&scope={}", escaped(scope)));
    let request = client
        .post(login.url.clone())
        .basic_auth(id, Some(secret))
        .header(ACCEPT, "application/json")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(format!("grant_type=client_credentials{scope}"));
    let (mut response, mut body) = (request.send().await.map_err(reqwest::Error::without_url)?, Vec::new());
    while body.len() < MAX_BYTES
        && let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)?
    {
        body.extend(chunk);
    }
    Ok((response.status(), body))
}

fn parse(status: StatusCode, body: &[u8]) -> Result<(String, Duration), String> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let Some(token) = body["access_token"].as_str().filter(|_| status.is_success()) else {
        let error = ERRORS.into_iter().find(|error| body["error"] == *error).unwrap_or("no access_token");
        return Err(format!("--kafka-oauth-url responded with {} and {error}", status.as_u16()));
    };
    // Some providers send it as a string.
    let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
    Ok((token.to_owned(), seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs).min(MAX_LIFETIME)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_a_bounded_lifetime() {
        for (expiry, seconds) in [("300", 300), ("\"300\"", 300), ("null", 60), ("18446744073709551615", 86_400)] {
            let body = format!(r#"{{"access_token": "t", "expires_in": {expiry}}}"#);
            assert_eq!(parse(StatusCode::OK, body.as_bytes()), Ok(("t".to_owned(), Duration::from_secs(seconds))));
        }
    }

    #[test]
    fn an_unknown_response_is_not_quoted() {
        for body in ["<html>s3cret", "[]", r#"{"error": "s3cret"}"#] {
            let error = parse(StatusCode::OK, body.as_bytes()).unwrap_err();
            assert_eq!(error, "--kafka-oauth-url responded with 200 and no access_token");
        }
    }
}
