//! Symmetric signatures of the Standard Webhooks specification.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use super::sections::Entries;

/// The specification's minimum.
const MIN_KEY_BYTES: usize = 24;

/// Each secret signs every request, so that a handler can change its own at any time.
#[derive(Default)]
pub(super) struct Secrets(Vec<Secret>);

struct Secret {
    encoded: String,
    mac: Hmac<Sha256>,
}

impl Secrets {
    pub(super) const fn count(&self) -> usize {
        self.0.len()
    }

    /// The value of `webhook-signature`, if there is a secret.
    pub(super) fn sign(&self, id: &str, timestamp: &str, body: &[u8]) -> Option<String> {
        let signatures = self.0.iter().map(|secret| {
            let mut mac = secret.mac.clone();
            for part in [id.as_bytes(), b".", timestamp.as_bytes(), b".", body] {
                mac.update(part);
            }
            format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
        });
        signatures.reduce(|all, next| format!("{all} {next}"))
    }

    /// What to redact.
    pub(super) fn sensitive(&self) -> Vec<String> {
        self.0.iter().map(|secret| secret.encoded.clone()).collect()
    }
}

impl Entries for Secrets {
    const FILE: &'static str = "webhook secret file";

    fn add(&mut self, line: &str) -> Result<(), &'static str> {
        const SYNTAX: &str = "is not a secret: write whsec_ followed by the output of `openssl rand -base64 32`";
        let encoded = line.trim_matches(['"', '\'']).strip_prefix("whsec_").ok_or(SYNTAX)?.trim_end_matches('=');
        let key = STANDARD_NO_PAD.decode(encoded).map_err(|_| SYNTAX)?;
        if key.len() < MIN_KEY_BYTES {
            return Err("has a secret of fewer than 24 bytes: generate one with `openssl rand -base64 32`");
        }
        self.0.push(Secret { encoded: encoded.to_owned(), mac: Hmac::new_from_slice(&key).map_err(|_| SYNTAX)? });
        Ok(())
    }
}
