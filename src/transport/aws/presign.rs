//! Presigned requests, which RDS and MSK take as passwords.

use std::error::Error;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// How long a signature is valid.
pub(crate) const VALID: Duration = Duration::from_mins(15);

/// Appends a signature to `request`, a URL with a query and without a scheme.
pub(crate) fn presign(
    request: &str,
    service: &str,
    region: &str,
    credentials: Credentials,
    time: SystemTime,
) -> Result<String, Box<dyn Error + Send + Sync>> {
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(VALID);
    let identity = credentials.into();
    let params = SigningParams::builder().identity(&identity).region(region).name(service).time(time);
    let params = params.settings(settings).build()?.into();

    let url = format!("https://{request}");
    let signature = sign(SignableRequest::new("GET", &url, std::iter::empty(), SignableBody::empty())?, &params)?;
    let mut signed = request.to_owned();
    for (name, value) in signature.output().params() {
        signed.extend(["&", name, "=", &escaped(value)]);
    }
    Ok(signed)
}

/// Percent-encodes everything but the unreserved characters of RFC 3986, as AWS requires.
pub(crate) fn escaped(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ENCODED).to_string()
}
