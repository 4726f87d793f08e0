//! Access behind an authenticating proxy, which names the user and their groups in headers.

use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderName, StatusCode};
use ipnet::IpNet;
use url::Url;

use super::{User, single};
use crate::console::failure::Failure;

const MAX_NAME_BYTES: usize = 320;

pub(crate) struct Proxy {
    pub(crate) networks: Vec<IpNet>,
    pub(crate) url: Url,
    pub(crate) operators: Vec<String>,
    pub(crate) viewers: Vec<String>,
    pub(crate) user_header: HeaderName,
    pub(crate) groups_header: HeaderName,
}

impl Proxy {
    /// The public origin, if the request came through the proxy and names it.
    pub(super) fn origin(&self, peer: IpAddr, host: &str) -> Result<String, Failure> {
        let peer = peer.to_canonical();
        if !self.networks.iter().any(|network| network.contains(&peer)) {
            let text = format!("The address {peer} is not a `--trusted-proxy`. Open the console through its proxy.");
            return Err(Failure::new(StatusCode::FORBIDDEN, text));
        }
        let origin = self.url.origin().ascii_serialization();
        let named = Url::parse(&format!("{}://{host}", self.url.scheme()));
        if !named.is_ok_and(|url| url.as_str().strip_suffix('/') == Some(&origin)) {
            let text = "The `Host` header differs from `--public-url`. Correct that, or have the proxy pass it on.";
            return Err(Failure::new(StatusCode::MISDIRECTED_REQUEST, text));
        }
        Ok(origin)
    }

    /// Call this only after [`origin`](Self::origin) has accepted the peer.
    pub(crate) fn user(&self, headers: &HeaderMap) -> Result<User, Failure> {
        let name = single(headers, &self.user_header).map(str::trim);
        let Some(name) = name.filter(|name| (1..=MAX_NAME_BYTES).contains(&name.len())) else {
            let header = &self.user_header;
            let text = format!("The proxy must name exactly one user in `{header}`. Check it, or `--user-header`.");
            return Err(Failure::new(StatusCode::UNAUTHORIZED, text));
        };
        if headers.get_all(&self.groups_header).iter().count() > 1 {
            let text = format!("`{}` is repeated. The proxy must replace it with one line.", self.groups_header);
            return Err(Failure::new(StatusCode::FORBIDDEN, text));
        }
        let groups = single(headers, &self.groups_header).unwrap_or_default();
        let groups: Vec<_> = groups.split(',').map(str::trim).collect();
        let is_in = |allowed: &[String]| allowed.iter().any(|group| groups.contains(&group.as_str()));
        let is_operator = is_in(&self.operators);
        if !is_operator && !is_in(&self.viewers) {
            let text = format!("{name} is in no `--viewer-group` or `--operator-group`. Ask to be added to one.");
            return Err(Failure::new(StatusCode::FORBIDDEN, text));
        }
        Ok(User { name: name.to_owned(), is_operator })
    }
}
