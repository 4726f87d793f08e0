//! A webhook's URL, which may contain a token, and its name, which does not.

use std::fmt;

use percent_encoding::percent_decode_str;
use sha2::{Digest as _, Sha256};
use url::{Host, Url};

use super::WebhookError;
use crate::publisher::Destination;
use crate::transport::WEBHOOK_PREFIX;
use crate::transport::proxy::Proxy;

#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) url: Url,
    /// Scheme, host and port.
    pub(super) origin: String,
    pub(super) destination: Destination,
    /// Never set for loopback.
    pub(super) proxy: Option<Proxy>,
}

impl Endpoint {
    pub(super) fn parse(text: &str) -> Result<Self, WebhookError> {
        let invalid = |problem: &str| WebhookError::new(format!("the webhook URL {problem}"));
        // The parser would repair `http:/path` and `http:///path` by reading the path as the host.
        let lowercase = text.to_ascii_lowercase();
        let rest = lowercase.strip_prefix("https://").or_else(|| lowercase.strip_prefix("http://"));
        if rest.is_none_or(|rest| rest.starts_with('/')) {
            return Err(invalid("must start with https:// or http:// and a host"));
        }
        if text.contains(|c: char| c.is_whitespace() || c.is_control() || matches!(c, '#' | '\\')) {
            return Err(invalid("contains whitespace, # or a backslash: remove or percent-encode it"));
        }
        let url = Url::parse(text)
            .map_err(|error| invalid(&format!("is malformed ({error}): write https://HOST:PORT/PATH")))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid("contains credentials: put an Authorization header into the headers file instead"));
        }
        let hash = Sha256::digest(url.as_str()).iter().take(6).fold(0, |hash, byte| (hash << 8) | u64::from(*byte));
        let (host, port) = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
        let destination = Destination::new(&format!("{WEBHOOK_PREFIX}{host}:{port}:{hash:012x}"));
        let direct = Self { origin: url.origin().ascii_serialization(), url, destination, proxy: None };
        Ok(Self { proxy: Proxy::of(&direct.origin).filter(|_| !direct.is_loopback()), ..direct })
    }

    /// Names the proxy in parentheses, or is empty.
    pub(super) fn via(&self) -> String {
        self.proxy.as_ref().map_or_default(|proxy| format!(" ({proxy})"))
    }

    pub(super) fn is_https(&self) -> bool {
        self.url.scheme() == "https"
    }

    /// Includes `0.0.0.0`, which servers print as their address and which reaches this host.
    pub(super) fn is_loopback(&self) -> bool {
        match self.url.host() {
            Some(Host::Domain(name)) => name.trim_end_matches('.').rsplit('.').next() == Some("localhost"),
            Some(Host::Ipv4(address)) => address.is_loopback() || address.is_unspecified(),
            Some(Host::Ipv6(address)) => address.to_canonical().is_loopback() || address.is_unspecified(),
            None => false,
        }
    }

    /// What to redact: the path, the query, and each part of them that is not an ordinary word.
    pub(super) fn sensitive(&self) -> Vec<String> {
        let whole = [self.url.path(), self.url.query().unwrap_or_default()];
        let is_token = |part: &&str| part.len() >= 16 || part.len() >= 6 && !part.chars().all(char::is_lowercase);
        let tokens = whole.into_iter().flat_map(|text| text.split(['/', '&', '='])).filter(is_token);
        let parts = whole.into_iter().chain(tokens);
        parts.flat_map(|part| [part.to_owned(), percent_decode_str(part).decode_utf8_lossy().into_owned()]).collect()
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.destination.as_str())
    }
}
