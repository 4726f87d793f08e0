//! Gives a connection the verification that its URL asks of libpq, and names what is left.
//!
//! The driver reads a root certificate only in the modes that verify, and has no other way to authenticate a
//! server. So whatever asks for more than its mode gives raises the mode. What the driver cannot do in any mode
//! is a finding of `outbox check`.
//!
//! It cannot distrust the system's CAs. sqlx-core 0.9 has code for an empty set of roots, but each feature that gives
//! rustls its cryptography also adds roots, so that code cannot be built. Nor does sqlx take a verifier, or show the
//! server's certificate. A check on a connection of our own would prove nothing about the driver's next one.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{ConnectOptions as _, Connection as _, PgConnection};
use tokio::time::timeout;

/// A server that has no TLS says so in one round trip.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The value of `sslrootcert` with which libpq trusts the system's CAs, and insists on `verify-full`.
const SYSTEM: &str = "system";

/// Parameters with which libpq authenticates the server, and their variables. The driver has none of them, so
/// `verify-full` takes their place.
const AUTHENTICATING: [(&str, &str); 3] =
    [("channel_binding", "PGCHANNELBINDING"), ("gssencmode", "PGGSSENCMODE"), ("require_auth", "PGREQUIREAUTH")];

/// libpq's older spelling of `sslmode=require`, and its variable.
const ENCRYPTING: (&str, &str) = ("requiressl", "PGREQUIRESSL");

/// The parameters and variables that name a certificate or key file.
const FILE_PARAMETERS: [&str; 7] =
    ["sslrootcert", "ssl-root-cert", "ssl-ca", "sslcert", "ssl-cert", "sslkey", "ssl-key"];
const FILE_VARIABLES: [&str; 4] = ["PGSSLROOTCERT", "PGSSLCERT", "PGSSLKEY", "SSL_CERT_FILE"];

/// What a URL and the environment ask for, beside the mode.
#[derive(Debug, Default)]
pub(super) struct Wishes {
    /// The root certificate that the URL or a variable names.
    root_certificate: Option<PathBuf>,
    /// The one that libpq finds in the home folder otherwise.
    default_root_certificate: Option<PathBuf>,
    wants_authentication: bool,
    wants_encryption: bool,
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
        let named = in_url.cloned().or_else(|| variable("PGSSLROOTCERT")).filter(|path| !path.is_empty());
        let default_root_certificate = in_home("root.crt").filter(|_| named.is_none());
        let is_wanted = |(parameter, name): (&str, &'static str)| {
            parameters.get(parameter).cloned().or_else(|| variable(name)).is_some_and(|value| is_required(&value))
        };

        let files = FILE_PARAMETERS.into_iter().filter_map(|name| parameters.get(name).cloned());
        let files = files.chain(FILE_VARIABLES.into_iter().filter_map(variable)).map(PathBuf::from);
        Self {
            files: files.chain(default_root_certificate.clone()).collect(),
            root_certificate: named.map(PathBuf::from),
            default_root_certificate,
            wants_authentication: AUTHENTICATING.into_iter().any(is_wanted),
            wants_encryption: is_wanted(ENCRYPTING),
            has_revocation_list: variable("PGSSLCRL").is_some() || in_home("root.crl").is_some(),
        }
    }

    /// Those of an application's pool. The driver shows its files only in its URL, and has dropped the parameters
    /// that it does not know.
    pub(super) fn of_options(options: &PgConnectOptions) -> Self {
        // It would panic on a host or a user name that no URL can have.
        let url = options.clone().host("localhost").username("any").to_url_lossy();
        let parameters = url.query_pairs().filter_map(|(name, value)| {
            // A root certificate in memory counts as named too. A key must not be kept.
            let file = value.strip_prefix("file: ").or((name == "sslrootcert").then_some(&*value))?;
            Some((name.to_string(), file.to_owned()))
        });
        Self::new(&parameters.collect())
    }

    /// A file of that name takes precedence, since it always has.
    fn trusts_system(&self) -> bool {
        self.root_certificate.as_deref().is_some_and(|path| path == Path::new(SYSTEM) && !path.is_file())
    }

    /// Setting the mode also makes the driver forget the certificates that it has read.
    pub(super) fn apply(&self, options: PgConnectOptions) -> PgConnectOptions {
        // libpq uses no TLS on a socket.
        let given = options.get_ssl_mode();
        let mode = if is_socket(&options) { given } else { self.raise(given, options.get_host()) };
        let options = options.ssl_mode(mode);

        match &self.default_root_certificate {
            Some(path) => options.ssl_root_cert(path),
            // The driver always trusts the system's CAs, and would read `system` as a file's name.
            None if self.trusts_system() => options.ssl_root_cert_from_pem(Vec::new()),
            None => options,
        }
    }

    /// The weakest mode that gives all that is asked for.
    ///
    /// With `prefer`, libpq connects without TLS if the verification fails. A root certificate that is named would
    /// then protect nothing, so here it makes TLS mandatory.
    ///
    /// The driver trusts the system's CAs beside that certificate, so only the host's name keeps out a server with a
    /// public certificate. A certificate rarely has an address, and `verify-ca` asks not to compare the name.
    fn raise(&self, mode: PgSslMode, host: &str) -> PgSslMode {
        let verifying = if address(host).is_some() { PgSslMode::VerifyCa } else { PgSslMode::VerifyFull };
        let is_optional = matches!(mode, PgSslMode::Allow | PgSslMode::Prefer);
        let mode = if is_optional && self.wants_encryption { PgSslMode::Require } else { mode };

        match mode {
            _ if self.wants_authentication => PgSslMode::VerifyFull,
            PgSslMode::Disable | PgSslMode::VerifyFull => mode,
            _ if self.trusts_system() => PgSslMode::VerifyFull,
            PgSslMode::VerifyCa => mode,
            _ if self.root_certificate.is_some() => verifying,
            PgSslMode::Require if self.default_root_certificate.is_some() => verifying,
            _ => mode,
        }
    }

    /// `system_file` is the only file that the system's CAs come from, if one is named.
    fn unmet(&self, mode: PgSslMode, system_file: Option<&Path>) -> Vec<String> {
        let own_file = self.root_certificate.as_deref().filter(|_| !self.trusts_system());
        let own_file = own_file.or(self.default_root_certificate.as_deref());

        let trusts_more = own_file.is_none() || own_file != system_file;
        let verifies = matches!(mode, PgSslMode::VerifyCa | PgSslMode::VerifyFull);

        // With `verify-full`, a public certificate must be for this very host, as with `sslrootcert=system`.
        let certificates = (matches!(mode, PgSslMode::VerifyCa) && trusts_more).then_some(
            "the host name is not verified, and the system's CAs are trusted too, so a public certificate for any \
             host is accepted: set sslmode=verify-full. To connect to an address, put the certificate's name into \
             the URL, and add hostaddr=ADDRESS",
        );

        let revocations = (verifies && self.has_revocation_list).then_some(
            "a revoked certificate is accepted, because the revocation list that psql would read is not supported",
        );
        certificates.into_iter().chain(revocations).map(str::to_owned).collect()
    }
}

/// Whether this parameter raises the mode, and is unknown to the driver.
pub(super) fn raises_mode(parameter: &str) -> bool {
    AUTHENTICATING.iter().chain([&ENCRYPTING]).any(|(name, _)| *name == parameter)
}

fn is_required(value: &str) -> bool {
    !matches!(value, "" | "0" | "disable" | "prefer")
}

fn is_socket(options: &PgConnectOptions) -> bool {
    options.get_socket().is_some() || options.get_host().starts_with('/')
}

/// Each weakness of connections with these options, and its remedy. Behind a pooler, they end at the pooler.
pub(super) async fn weaknesses(options: &PgConnectOptions, wishes: &Wishes) -> Vec<String> {
    if is_socket(options) {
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
    !address(host).map_or(host == "localhost", |address| address.is_loopback())
}

fn address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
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
    fn a_root_certificate_in_the_home_folder_is_verified_only_where_tls_is_required() {
        let wishes = Wishes { default_root_certificate: Some("root.crt".into()), ..Wishes::default() };

        assert!(matches!(wishes.raise(PgSslMode::Require, "10.0.0.7"), PgSslMode::VerifyCa));
        assert!(matches!(wishes.raise(PgSslMode::Prefer, "10.0.0.7"), PgSslMode::Prefer));
    }

    #[test]
    fn what_libpq_would_verify_is_named() {
        for (wishes, mode, finding) in [
            (Wishes::default(), PgSslMode::VerifyCa, "for any host"),
            (with_root("ca.pem"), PgSslMode::VerifyCa, "for any host"),
            (Wishes { has_revocation_list: true, ..with_root(SYSTEM) }, PgSslMode::VerifyFull, "revoked"),
        ] {
            let unmet = wishes.unmet(mode, None);
            assert!(unmet.len() == 1 && unmet[0].contains(finding), "{wishes:?} {mode:?}: {unmet:?}");
        }
    }

    #[test]
    fn nothing_is_named_if_no_certificate_of_another_host_passes() {
        for (wishes, mode) in [
            (Wishes::default(), PgSslMode::Require),
            (with_root(SYSTEM), PgSslMode::VerifyFull),
            (with_root("ca.pem"), PgSslMode::VerifyCa),
            (with_root("rds.pem"), PgSslMode::VerifyFull),
        ] {
            assert_eq!(wishes.unmet(mode, Some(Path::new("ca.pem"))), [""; 0], "{wishes:?} {mode:?}");
        }
    }
}
