//! Access on loopback: a random token in the link, then in a cookie.
//!
//! A browser sends a cookie to every port of its host, and so to whatever else listens there. So the pages and the
//! cookie are under a random path, which no other service has. Only a request with the token learns it.

use std::net::IpAddr;

use axum::http::header::COOKIE;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode};
use subtle::ConstantTimeEq as _;

use super::User;
use crate::console::failure::Failure;

const COOKIE_NAME: &str = "outbox_console";

/// How the random path starts.
pub(crate) const SESSION_PATH: &str = "/session-";

pub(crate) struct Token {
    secret: String,
    path: String,
    name: String,
}

impl Token {
    /// `name` is the operator for the audit log.
    pub(crate) fn new(name: String) -> Self {
        let path = format!("{SESSION_PATH}{:016x}", rand::random::<u64>());
        Self { secret: format!("{:032x}", rand::random::<u128>()), path, name }
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    pub(super) fn secret(&self) -> &str {
        &self.secret
    }

    /// Also accepts the whole link, as users paste it.
    pub(crate) fn accepts(&self, given: &str) -> bool {
        let given = given.rsplit("token=").next().unwrap_or_default().trim();
        given.as_bytes().ct_eq(self.secret.as_bytes()).into()
    }

    /// `Lax`, so that a link in a ticket works.
    pub(crate) fn cookie(&self) -> String {
        format!("{COOKIE_NAME}={}; Path={}; HttpOnly; SameSite=Lax", self.secret, self.path)
    }

    pub(crate) fn user(&self, headers: &HeaderMap) -> Option<User> {
        let lines = headers.get_all(COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let has_token = |line: &str| {
            let mut cookies = line.split(';').filter_map(|cookie| cookie.trim().split_once('='));
            cookies.any(|(name, value)| name == COOKIE_NAME && self.accepts(value))
        };
        lines.into_iter().any(|line| has_token(&line)).then(|| User { name: self.name.clone(), is_operator: true })
    }
}

/// The origin of a loopback host. Any port is allowed, since a tunnel may change it.
pub(super) fn origin(host: &str) -> Result<String, Failure> {
    let is_loopback = |authority: Authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
    };
    if host.contains('@') || !host.parse().is_ok_and(is_loopback) {
        let remedy = "Open the link that `outbox console` printed, or configure `--trusted-proxy` and `--public-url`.";
        return Err(Failure::new(
            StatusCode::MISDIRECTED_REQUEST,
            format!("This console serves only localhost. {remedy}"),
        ));
    }
    Ok(format!("http://{host}"))
}
