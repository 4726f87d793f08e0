//! Where a connection verifies less than libpq would with the same URL.
//!
//! The driver has fewer options than libpq, and what has connected before must still connect. So these are
//! warnings.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{Connection as _, PgConnection};
use tokio::time::timeout;

/// A server that has no TLS says so in one round trip.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The value of `sslrootcert` with which libpq trusts the system's CAs, and insists on `verify-full`.
const SYSTEM: &str = "system";

/// Parameters with which libpq authenticates the server, and their variables. The driver has none of them.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requiressl", "PGREQUIRESSL"),
];

/// The parameters and variables that name a certificate or key file.
const FILE_PARAMETERS: [&str; 7] =
    ["sslrootcert", "ssl-root-cert", "ssl-ca", "sslcert", "ssl-cert", "sslkey", "ssl-key"];
const FILE_VARIABLES: [&str; 4] = ["PGSSLROOTCERT", "PGSSLCERT", "PGSSLKEY", "SSL_CERT_FILE"];

/// What a URL and the environment ask for, beside the mode.
#[derive(Debug, Default)]
pub(super) struct Wishes {
    root_certificate: Option<PathBuf>,
    unsupported: Vec<&'static str>,
    has_revocation_list: bool,
    /// All certificate and key files that are named.
    pub(super) files: Vec<PathBuf>,
}

impl Wishes {
    /// `parameters` are those of the URL, which take precedence.
    pub(super) fn new(parameters: &BTreeMap<String, String>) -> Self {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let in_home = |file| Some(std::env::home_dir()?.join(".postgresql").join(file)).filter(|path| path.is_file());
        let in_url = ["sslrootcert", "ssl-root-cert", "ssl-ca"].into_iter().find_map(|name| parameters.get(name));
        let named = in_url.cloned().or_else(|| variable("PGSSLROOTCERT"));
        let unsupported = UNSUPPORTED.into_iter().filter(|(parameter, name)| {
            parameters.get(*parameter).cloned().or_else(|| variable(name)).is_some_and(|value| is_required(&value))
        });
        let files = FILE_PARAMETERS.into_iter().filter_map(|name| parameters.get(name).cloned());
        Self {
            files: files.chain(FILE_VARIABLES.into_iter().filter_map(variable)).map(PathBuf::from).collect(),
            root_certificate: named.map(PathBuf::from).or_else(|| in_home("root.crt")),
            unsupported: unsupported.map(|(parameter, _)| parameter).collect(),
            has_revocation_list: variable("PGSSLCRL").is_some() || in_home("root.crl").is_some(),
        }
    }

    /// A file of that name takes precedence, since it always has.
    fn trusts_system(&self) -> bool {
        self.root_certificate.as_deref().is_some_and(|path| path == Path::new(SYSTEM) && !path.is_file())
    }

    /// The driver always trusts the system's CAs, and would read `system` as a file's name.
    pub(super) fn apply(&self, options: PgConnectOptions) -> PgConnectOptions {
        if self.trusts_system() && matches!(options.get_ssl_mode(), PgSslMode::VerifyCa | PgSslMode::VerifyFull) {
            options.ssl_root_cert_from_pem(Vec::new()).ssl_mode(PgSslMode::VerifyFull)
        } else {
            options
        }
    }

    /// `system_file` is the only file that the system's CAs come from, if one is named.
    fn unmet(&self, mode: PgSslMode, system_file: Option<&Path>) -> Vec<String> {
        let own_file = self.root_certificate.as_deref().filter(|_| !self.trusts_system());

        let trusts_more = own_file.is_none() || own_file != system_file;
        let verifies = matches!(mode, PgSslMode::VerifyCa | PgSslMode::VerifyFull);

        let certificates = match mode {
            PgSslMode::VerifyCa if trusts_more => Some(
                "sslmode=verify-ca accepts a public certificate for any host, because the system's CAs are trusted \
                 too: set sslmode=verify-full",
            ),
            PgSslMode::VerifyFull if own_file.is_some() && trusts_more => Some(
                "the system's CAs are trusted for this host name too, and not only those of sslrootcert, as in \
                 psql. If the server has a public certificate, set sslrootcert=system. To trust only the file, also \
                 name it in SSL_CERT_FILE, which applies to all connections of the process",
            ),
            PgSslMode::Allow | PgSslMode::Prefer | PgSslMode::Require if self.root_certificate.is_some() => Some(
                "the server's certificate is not verified, although psql would verify it against the root \
                 certificate: set sslmode=verify-full and sslrootcert",
            ),
            _ => None,
        };

        let unsupported = self.unsupported.iter().filter(|_| !matches!(mode, PgSslMode::VerifyFull));
        let revocations = (verifies && self.has_revocation_list).then_some(
            "a revoked certificate is accepted, because the revocation list that psql would read is not supported",
        );

        let findings = certificates.into_iter().chain(revocations).map(str::to_owned);
        findings.chain(unsupported.map(|parameter| not_supported(parameter))).collect()
    }
}

/// Whether this is a parameter with which only libpq authenticates the server.
pub(super) fn is_unsupported(parameter: &str) -> bool {
    UNSUPPORTED.iter().any(|(name, _)| *name == parameter)
}

fn is_required(value: &str) -> bool {
    !matches!(value, "" | "0" | "disable" | "prefer")
}

/// Logs the parameters that would be the only ones to authenticate the server.
pub(super) fn warn_of_unsupported(wishes: &Wishes, mode: PgSslMode) {
    if !matches!(mode, PgSslMode::VerifyFull) {
        for parameter in &wishes.unsupported {
            tracing::warn!(warning = not_supported(parameter), "the database server is not authenticated");
        }
    }
}

fn not_supported(parameter: &str) -> String {
    format!("{parameter} is not supported, so nothing authenticates the server: set sslmode=verify-full")
}

/// Each weakness of connections with these options, and its remedy. Behind a pooler, they end at the pooler.
pub(super) async fn weaknesses(options: &PgConnectOptions, wishes: &Wishes) -> Vec<String> {
    if options.get_socket().is_some() || options.get_host().starts_with('/') {
        return Vec::new();
    }
    let system_file = std::env::var_os("SSL_CERT_FILE").filter(|_| std::env::var_os("SSL_CERT_DIR").is_none());
    let mut findings = wishes.unmet(options.get_ssl_mode(), system_file.as_deref().map(Path::new));
    if is_remote(options.get_host()) && !is_encrypted(options).await {
        let finding = "the connection is not encrypted, so messages can be read and modified in transit: set \
                       sslmode=verify-full in the database URL";
        findings.insert(0, finding.to_owned());
    }
    findings
}

/// The driver does not tell, and the server knows only of a pooler's connection.
async fn is_encrypted(options: &PgConnectOptions) -> bool {
    match options.get_ssl_mode() {
        PgSslMode::Disable | PgSslMode::Allow => false,
        PgSslMode::Require | PgSslMode::VerifyCa | PgSslMode::VerifyFull => true,
        PgSslMode::Prefer => {
            let required = options.clone().ssl_mode(PgSslMode::Require);
            let probe = async { PgConnection::connect_with(&required).await?.close().await };
            !matches!(timeout(PROBE_TIMEOUT, probe).await, Ok(Err(sqlx::Error::Tls(_))))
        }
    }
}

/// Whether this is another machine, as far as its name shows.
fn is_remote(host: &str) -> bool {
    !host.trim_matches(['[', ']']).parse::<IpAddr>().map_or(host == "localhost", |address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_root(path: &str) -> Wishes {
        Wishes { root_certificate: Some(path.into()), ..Wishes::default() }
    }

    #[test]
    fn a_loopback_address_is_on_this_machine() {
        for (host, expected) in
            [("localhost", false), ("127.0.0.2", false), ("[::1]", false), ("10.0.0.7", true), ("db.example.com", true)]
        {
            assert_eq!(is_remote(host), expected, "{host}");
        }
    }

    #[test]
    fn what_libpq_would_verify_is_named() {
        for (wishes, mode, finding) in [
            (Wishes::default(), PgSslMode::VerifyCa, "for any host"),
            (with_root("ca.pem"), PgSslMode::VerifyCa, "for any host"),
            (with_root("ca.pem"), PgSslMode::VerifyFull, "SSL_CERT_FILE"),
            (with_root("ca.pem"), PgSslMode::Require, "is not verified"),
            (with_root(SYSTEM), PgSslMode::Prefer, "is not verified"),
            (Wishes { unsupported: vec!["channel_binding"], ..Wishes::default() }, PgSslMode::Require, "verify-full"),
            (Wishes { has_revocation_list: true, ..with_root(SYSTEM) }, PgSslMode::VerifyFull, "revoked"),
        ] {
            let unmet = wishes.unmet(mode, None);
            assert!(unmet.len() == 1 && unmet[0].contains(finding), "{wishes:?} {mode:?}: {unmet:?}");
        }
    }

    #[test]
    fn nothing_is_named_if_we_verify_as_much() {
        for (wishes, mode) in [
            (Wishes::default(), PgSslMode::Require),
            (with_root(SYSTEM), PgSslMode::VerifyFull),
            (with_root("ca.pem"), PgSslMode::VerifyCa),
            (with_root("ca.pem"), PgSslMode::VerifyFull),
            (Wishes { unsupported: vec!["channel_binding"], ..Wishes::default() }, PgSslMode::VerifyFull),
        ] {
            assert_eq!(wishes.unmet(mode, Some(Path::new("ca.pem"))), [""; 0], "{wishes:?} {mode:?}");
        }
    }
}
