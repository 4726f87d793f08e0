//! A private CA, a client certificate, and remedies for failed handshakes.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, SignatureScheme};

use super::WebhookError;
use super::file::{invalid, read_bytes};

const MAX_BYTES: u64 = 1 << 20;
const CA_FILE: &str = "webhook CA file";
const CERTIFICATE_FILE: &str = "webhook certificate file";
const KEY_FILE: &str = "webhook key file";

const OLD_VERSION: &str = "UnsupportedCertVersion";
const OLD_VERSION_REMEDY: &str = "reissue the certificate as X.509 v3; `openssl x509 -req` creates v1 unless \
    `-extfile` adds an extension such as subjectAltName";

pub(super) const CLIENT_REMEDY: &str =
    "set --webhook-cert-file and --webhook-key-file to a valid certificate that the handler trusts";

/// The TLS files and their content.
#[derive(Clone, Default)]
pub(super) struct Certificates {
    authorities: Option<(PathBuf, RootCertStore)>,
    identity: Option<([PathBuf; 2], Arc<CertifiedKey>)>,
}

impl Certificates {
    pub(super) fn with_authorities(self, path: &Path) -> Result<Self, WebhookError> {
        let mut roots = RootCertStore::empty();
        if roots.add_parsable_certificates(certificates(CA_FILE, path)?).1 > 0 {
            return Err(invalid(CA_FILE, path, "it has a damaged certificate: export it again"));
        }
        Ok(Self { authorities: Some((path.to_owned(), roots)), ..self })
    }

    pub(super) fn with_identity(self, certificate: &Path, key: &Path) -> Result<Self, WebhookError> {
        let chain = certificates(CERTIFICATE_FILE, certificate)?;
        // The parser's error can quote the file.
        let private = PrivateKeyDer::from_pem_slice(&read(KEY_FILE, key)?).map_err(|_| {
            let remedy = if key == certificate { "set --webhook-key-file" } else { "convert it with `openssl pkey`" };
            invalid(KEY_FILE, key, &format!("it has no unencrypted PEM private key: {remedy}"))
        })?;
        let pair = CertifiedKey::from_der(chain, private, &default_provider()).map_err(|error| {
            let remedy = if error.to_string().contains(OLD_VERSION) {
                OLD_VERSION_REMEDY
            } else {
                "put the key's own X.509 v3 certificate first, before any intermediates"
            };
            let problem = format!("it cannot be used with the key ({error}): {remedy}");
            invalid(CERTIFICATE_FILE, certificate, &problem)
        })?;
        Ok(Self { identity: Some(([certificate.to_owned(), key.to_owned()], Arc::new(pair))), ..self })
    }

    /// Reads the files again, except pipes, which can be read only once.
    pub(super) fn reloaded(mut self) -> Result<Self, WebhookError> {
        let is_pipe = |path: &PathBuf| path.exists() && !path.is_file();
        if let Some((path, _)) = self.authorities.take_if(|(path, _)| !is_pipe(path)) {
            self = self.with_authorities(&path)?;
        }
        match self.identity.take_if(|(paths, _)| !paths.iter().any(is_pipe)) {
            Some(([certificate, key], _)) => self.with_identity(&certificate, &key),
            None => Ok(self),
        }
    }

    pub(super) const fn has_authorities(&self) -> bool {
        self.authorities.is_some()
    }

    /// Adds the private CAs to the system's.
    pub(super) fn config(&self, mut roots: RootCertStore) -> Result<(ClientConfig, Arc<Identity>), rustls::Error> {
        roots.extend(self.authorities.iter().flat_map(|(_, private)| private.roots.clone()));
        let pair = self.identity.as_ref().map(|(_, pair)| Arc::clone(pair));
        let identity = Arc::new(Identity { pair, is_requested: AtomicBool::new(false) });
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_cert_resolver(identity.clone());
        Ok((config, identity))
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates")
            .field("authorities", &self.authorities.as_ref().map(|(path, _)| path))
            .field("identity", &self.identity.as_ref().map(|(paths, _)| paths))
            .finish()
    }
}

/// Presents the client certificate, and notes that a server asked for one: in TLS 1.3, a handshake
/// that the server will reject still succeeds for the client.
#[derive(Debug)]
pub(super) struct Identity {
    pair: Option<Arc<CertifiedKey>>,
    is_requested: AtomicBool,
}

impl Identity {
    pub(super) fn is_missing(&self) -> bool {
        self.pair.is_none() && self.is_requested.load(Ordering::Relaxed)
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _issuers: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.is_requested.store(true, Ordering::Relaxed);
        self.pair.clone()
    }

    fn has_certs(&self) -> bool {
        self.pair.is_some()
    }
}

/// The remedy, if this error of rustls is about a certificate. I/O errors hide its type.
pub(super) fn remedy(cause: &str) -> Option<&'static str> {
    if let Some(alert) = cause.strip_prefix("received fatal alert: ") {
        let is_rejection = alert.contains("Certificate") || ["UnknownCA", "AccessDenied"].contains(&alert);
        return is_rejection.then_some(CLIENT_REMEDY);
    }
    if cause.contains("InvalidContentType") {
        return Some("this port does not speak TLS: correct it, or use http://");
    }
    let problem = cause.strip_prefix("invalid peer certificate: ")?;
    Some(if problem.contains("CaUsedAsEndEntity") {
        "the handler presents a CA certificate, as `openssl req -x509` creates by default; create it with `-addext \
         basicConstraints=CA:FALSE -addext subjectAltName=DNS:HOST`, and set --webhook-ca-file to it"
    } else if problem.contains("UnknownIssuer") || problem.contains("BadSignature") {
        "set --webhook-ca-file to the certificate of its CA, and make the handler send any intermediate certificates"
    } else if problem.contains("not valid for name") {
        "use a host that the certificate's subjectAltName lists, or reissue it; the common name is ignored"
    } else if problem.contains(OLD_VERSION) {
        OLD_VERSION_REMEDY
    } else {
        "renew the handler's certificate, and check the system clock"
    })
}

fn certificates(kind: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, WebhookError> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(kind, path)?).collect();
    let problem = "it has no PEM certificate, or a damaged one: check the path, or convert it with `openssl x509`";
    parsed.ok().filter(|found| !found.is_empty()).ok_or_else(|| invalid(kind, path, problem))
}

fn read(kind: &str, path: &Path) -> Result<Vec<u8>, WebhookError> {
    let bytes = read_bytes(path, MAX_BYTES).map_err(|problem| invalid(kind, path, &problem))?;
    Ok(crate::encoding::pem(&bytes).unwrap_or_default().into_bytes())
}
