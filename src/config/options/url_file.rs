//! The file that holds the URL of the database.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::Context as _;

use crate::config::input::values::database_url;
use crate::config::options::usage::BadUsage;
use crate::encoding::decoded;
use crate::store::Login;

const MAX_BYTES: u64 = 1 << 20;

/// The URL in this file. Errors name the file, and show nothing of what is in it.
pub(crate) fn read(path: &Path) -> anyhow::Result<String> {
    let file = path.display();
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|input| input.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .with_context(|| BadUsage::new(format!("cannot read the database URL from {file}")))?;
    if bytes.len() as u64 > MAX_BYTES {
        let limit = MAX_BYTES >> 20;
        return Err(
            BadUsage::new(format!("{file} is longer than {limit} MiB: it must contain only the database URL")).into()
        );
    }
    let invalid = |reason: &str| BadUsage::new(format!("{file} {reason}"));
    let text = decoded(&bytes).map_err(|reason| invalid(&reason))?;
    let url = only_url(&text).map_err(invalid)?;
    Login::check_url(url).map_err(|error| BadUsage::new(error.naming(&format!("the database URL in {file}"))))?;
    Ok(url.to_owned())
}

/// The URL alone, or the line of an env file that sets it. The error is a sentence without its subject.
fn only_url(text: &str) -> Result<&str, &'static str> {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let line = lines.next().ok_or("is empty: write the database URL into it")?;
    if lines.next().is_some() {
        return Err("has more than one line: it must contain only the database URL");
    }
    let setting = line.strip_prefix("export ").unwrap_or(line).trim_start();
    let is_variable = |name: &str| {
        name.ends_with("DATABASE_URL") && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let value = setting.split_once('=').filter(|(name, _)| is_variable(name.trim_end())).map(|(_, value)| value);
    match database_url(value.unwrap_or(line)) {
        "" => Err("is empty: write the database URL into it"),
        url => Ok(url),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "postgres://ann:a=b@db/shop";

    #[test]
    fn a_url_is_read_however_it_was_saved() {
        for text in [
            URL.to_owned(),
            format!(" {URL} \r\n\n"),
            format!("\"{URL}\"\n"),
            format!("DATABASE_URL={URL}\r\n"),
            format!("DATABASE_URL={URL}  # staging"),
            format!("DATABASE_URL='{URL}'\t#ann's, see ops@example.com"),
            format!("# of the shop\nexport DATABASE_URL = '{URL}'"),
        ] {
            assert_eq!(only_url(&text), Ok(URL), "{text:?}");
        }
    }

    #[test]
    fn a_file_without_a_url_or_with_more_than_that_is_refused() {
        for text in ["", "\n", "# later", "DATABASE_URL=", "\"\""] {
            assert!(only_url(text).unwrap_err().starts_with("is empty"), "{text:?}");
        }
        assert!(only_url("PGHOST=db\nPGUSER=ann").unwrap_err().starts_with("has more than one line"));
    }
}
