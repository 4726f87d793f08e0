//! Names the proxy that the environment selects. The HTTP clients use it by the same rules.

use std::{env, fmt};

use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;

/// Displays as `through the proxy ...`, with the way around it and without credentials.
#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    address: String,
    variable: String,
    target: String,
}

impl Proxy {
    /// `None` if requests to this URL go directly.
    pub(crate) fn of(url: &str) -> Option<Self> {
        let target: Uri = url.parse().ok()?;
        let proxy = Matcher::from_env().intercept(&target)?;
        let port = proxy.uri().port_u16().map_or_default(|port| format!(":{port}"));
        let mut variables = [target.scheme_str()?, "all"]
            .into_iter()
            .map(|scheme| format!("{scheme}_proxy"))
            .flat_map(|name| [name.to_uppercase(), name]);
        Some(Self {
            address: format!("{}{port}", proxy.uri().host()?),
            variable: variables.find(|name| env::var_os(name).is_some_and(|value| !value.is_empty()))?,
            target: target.host()?.trim_matches(['[', ']']).to_owned(),
        })
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, variable, target } = self;
        write!(f, "through the proxy {address} of {variable}; to bypass it, add {target} to NO_PROXY")
    }
}
