//! The files that the options name: certificates, a password, and further client properties.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use super::fault::Fault;
use super::properties;
use super::settings::{Cluster, Sasl};
use crate::encoding::decoded;
use crate::model::outcome::Trouble;

const MAX_FILE_BYTES: u64 = 1 << 20;

const CA: &str = "ssl.ca.pem";
const PASSWORD: &str = "sasl.password";

/// The client properties that come from files. A change needs a new client.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Secrets(BTreeMap<String, String>);

impl Secrets {
    pub(super) fn read(cluster: &Cluster) -> Result<Self, Fault> {
        let mut secrets = BTreeMap::new();
        if let Some(file) = &cluster.properties {
            let parse = |bytes: &[u8]| properties::parse(&text(bytes)?, cluster.tls.is_some());
            secrets = read("--kafka-properties-file", file, parse)?;
        }
        if let Some(tls) = &cluster.tls {
            if let Some(file) = &tls.ca_file {
                secrets.insert(CA.to_owned(), read("--kafka-ca-file", file, pem)?);
            }
            if let Some((certificate, key)) = &tls.identity {
                secrets.insert("ssl.certificate.pem".to_owned(), read("--kafka-cert-file", certificate, pem)?);
                secrets.insert("ssl.key.pem".to_owned(), read("--kafka-key-file", key, pem)?);
            }
        }
        if let Some(file) = cluster.sasl.as_ref().and_then(Sasl::password_file) {
            secrets.insert(PASSWORD.to_owned(), read("--kafka-password-file", file, password)?);
        }
        Ok(Self(secrets))
    }

    pub(super) fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(super) fn authorities(&self) -> Option<&str> {
        self.0.get(CA).map(String::as_str)
    }

    pub(super) fn password(&self) -> Option<&str> {
        self.0.get(PASSWORD).map(String::as_str)
    }

    /// What may be wrong with a password that was rejected. Any of this can also be part of a right one.
    pub(super) fn password_mistake(&self) -> Option<&'static str> {
        let password = self.password()?;
        let is_quoted = |quote| password.trim().starts_with(quote) && password.trim().ends_with(quote);
        if ["password=", "password:", "password =", "sasl."].iter().any(|it| password.to_lowercase().contains(it)) {
            Some("looks like a file of properties")
        } else if password.contains('\n') {
            Some("has several lines")
        } else if is_quoted('"') || is_quoted('\'') {
            Some("has quotes")
        } else {
            (password.trim() != password).then_some("begins or ends with whitespace")
        }
    }
}

/// `parse` says what is wrong with the content, and the remedy.
fn read<T>(option: &str, path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, Fault> {
    let mut bytes = Vec::new();
    let parsed = match File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)) {
        Err(error) => Err(format!("cannot be read ({error}): correct its path, or its permissions")),
        Ok(count) if count as u64 > MAX_FILE_BYTES => Err("exceeds 1 MiB: correct its path".to_owned()),
        Ok(_) => parse(&bytes),
    };
    parsed.map_err(|problem| Fault::new(Trouble::Credentials, format!("{option} {problem}")))
}

fn text(bytes: &[u8]) -> Result<String, String> {
    let text = decoded(bytes)?;
    if text.contains('\0') { Err("is not text: correct its path".to_owned()) } else { Ok(text.into_owned()) }
}

/// Without the line break at its end.
fn password(bytes: &[u8]) -> Result<String, String> {
    match text(bytes)? {
        text if text.trim().is_empty() => Err("is empty: write the password into it".to_owned()),
        text => Ok(text.trim_end_matches(['\r', '\n']).to_owned()),
    }
}

fn pem(bytes: &[u8]) -> Result<String, String> {
    crate::encoding::pem(bytes).ok_or_else(|| {
        "is not PEM: convert DER with `openssl x509 -inform der` or `openssl pkey -inform der`, PKCS#12 with \
         `openssl pkcs12 -nodes`, or a Java truststore with `keytool -list -rfc`"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_kept_and_its_likely_mistake_is_named() {
        for (file, mistake) in [
            ("s3cret", None),
            ("s3cret ", Some("begins or ends with whitespace")),
            ("\"s3cret\"", Some("has quotes")),
            ("shop\ns3cret", Some("has several lines")),
            (
                "sasl.jaas.config=a.PlainLoginModule required password=\"s3cret\";",
                Some("looks like a file of properties"),
            ),
        ] {
            let secrets = Secrets([(PASSWORD.to_owned(), password(format!("{file}\r\n").as_bytes()).unwrap())].into());
            assert_eq!((secrets.password(), secrets.password_mistake()), (Some(file), mistake));
        }
    }
}
