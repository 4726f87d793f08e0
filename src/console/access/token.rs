//! Access on loopback: a random token in the link, then in a cookie.

use std::net::IpAddr;

use axum::http::header::COOKIE;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode};
use subtle::ConstantTimeEq as _;

use super::User;
use crate::console::failure::Failure;

pub(crate) struct Token {
    secret: String,
    name: String,
}

impl Token {
    /// `name` is the operator for the audit log.
    pub(crate) fn new(name: String) -> Self {
        Self { secret: format!("{:032x}", rand::random::<u128>()), name }
    }

    pub(super) fn secret(&self) -> &str {
        &self.secret
    }

    /// Also accepts the whole link, as users paste it.
    pub(crate) fn accepts(&self, given: &str) -> bool {
        let given = given.rsplit("token=").next().unwrap_or_default().trim();
        given.as_bytes().ct_eq(self.secret.as_bytes()).into()
    }

    /// `Lax`, so that an alert's link works. Cookies ignore ports, so the name has it.
    pub(crate) fn cookie(&self, port: u16) -> String {
        format!("outbox_console_{port}={}; Path=/; HttpOnly; SameSite=Lax", self.secret)
    }

    pub(crate) fn user(&self, headers: &HeaderMap) -> Option<User> {
        let lines = headers.get_all(COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
        let has_token = |line: &str| {
            let mut cookies = line.split(';').filter_map(|cookie| cookie.trim().split_once('='));
            cookies.any(|(name, value)| name.starts_with("outbox_console_") && self.accepts(value))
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
