//! A payload, or headers, in a file or from standard input.

use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};

use crate::encoding::decoded;

/// Longest file, and longest line of `enqueue --stdin`. SQS takes 1 MiB; JSON may spell it with blanks and escapes that
/// PostgreSQL takes out.
pub(crate) const MAX_BYTES: u64 = 8 << 20;

/// A payload out of a file, not yet checked; `-` is standard input.
pub(crate) fn read_payload(path: &Path) -> anyhow::Result<String> {
    read("payload", path)
}

/// The result of a call out of a file, not yet checked; `-` is standard input.
pub(crate) fn read_result(path: &Path) -> anyhow::Result<String> {
    read("result", path)
}

/// Headers from a file, checked only for JSON syntax; `-` is standard input.
pub(crate) fn read_headers(path: &Path) -> anyhow::Result<String> {
    let headers = read("headers", path)?;
    check_headers(&headers).map_err(anyhow::Error::msg)?;
    Ok(headers)
}

/// Checks the JSON syntax of headers. The error has the line and column.
pub(crate) fn check_headers(headers: &str) -> Result<(), String> {
    serde_json::from_str::<serde::de::IgnoredAny>(headers)
        .map(drop)
        .map_err(|error| format!(r#"the headers are not JSON ({error}): expected {{"NAME": "VALUE"}}"#))
}

fn read(what: &str, path: &Path) -> anyhow::Result<String> {
    let is_stdin = path.as_os_str() == "-";
    let place = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let cannot_read = || format!("cannot read the {what} from {place}");
    let input: Box<dyn Read> =
        if is_stdin { Box::new(io::stdin()) } else { Box::new(std::fs::File::open(path).with_context(cannot_read)?) };
    let mut bytes = Vec::new();
    input.take(MAX_BYTES + 1).read_to_end(&mut bytes).with_context(cannot_read)?;
    if bytes.len() as u64 > MAX_BYTES {
        bail!("the {what} in {place} is longer than {} MiB: the SQS limit is 1 MiB", MAX_BYTES >> 20);
    }
    let text = decoded(&bytes).map_err(|reason| anyhow!("the {what} in {place} {reason}"))?;
    Ok(text.into_owned())
}
