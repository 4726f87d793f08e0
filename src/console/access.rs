//! Who sends a request, and whether they may.
//!
//! The `Host` check stops DNS rebinding, and the `Origin` check stops forms of other sites. Every
//! action is a POST, and only operators may post.

use std::net::{IpAddr, SocketAddr};

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode};

use super::failure::Failure;

mod proxy;
pub(super) mod ticket;
mod token;

pub(crate) use proxy::Proxy;
pub(crate) use token::{SESSION_PATH, Token};

pub(crate) enum Policy {
    /// On loopback: whoever has the printed link.
    Token(Token),
    Proxy(Box<Proxy>),
}

impl Policy {
    /// The URL to print at startup.
    pub(crate) fn link(&self, address: SocketAddr) -> String {
        match self {
            Self::Token(token) => format!("http://{address}/?token={}", token.secret()),
            Self::Proxy(proxy) => proxy.url.to_string(),
        }
    }

    /// The path above all pages, without a final slash.
    pub(super) fn prefix(&self) -> &str {
        match self {
            Self::Token(token) => token.path(),
            Self::Proxy(_) => self.public_prefix(),
        }
    }

    /// The same for a page that anyone can get.
    pub(super) fn public_prefix(&self) -> &str {
        match self {
            Self::Token(_) => "",
            Self::Proxy(proxy) => proxy.url.path().trim_end_matches('/'),
        }
    }

    /// Rejects a request that bypassed the proxy, names another host, or comes from another site.
    pub(super) fn check_origin(&self, peer: IpAddr, method: &Method, headers: &HeaderMap) -> Result<(), Failure> {
        let host = single(headers, &HOST).unwrap_or_default();
        let origin = match self {
            Self::Token(_) => token::origin(host)?,
            Self::Proxy(proxy) => proxy.origin(peer, host)?,
        };
        if is_read(method) || single(headers, &ORIGIN) == Some(&origin) {
            return Ok(());
        }
        Err(Failure::new(
            StatusCode::FORBIDDEN,
            format!(
                "This form did not come from {origin}, so nothing was changed. Open the console and repeat it there."
            ),
        ))
    }
}

pub(super) fn is_read(method: &Method) -> bool {
    [Method::GET, Method::HEAD].contains(method)
}

/// A header's value, unless it is repeated: a proxy may have appended its own to a forged one.
fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let mut values = headers.get_all(name).iter();
    let value = values.next().filter(|_| values.next().is_none())?;
    std::str::from_utf8(value.as_bytes()).ok()
}

#[derive(Clone, Debug)]
pub(crate) struct User {
    /// For the audit log.
    pub(crate) name: String,
    /// Otherwise a viewer.
    pub(crate) is_operator: bool,
}
