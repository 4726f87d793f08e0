//! `--connect`, which names an outbox or inbox without putting its URL on the command line.

use std::collections::BTreeMap;

use anyhow::Context as _;
use url::Url;

use super::named;
use crate::config::options::database::DatabaseArgs;
use crate::store::Login;
use crate::transport::Kind;

const KEYS: [&str; 5] = ["schema", "url-file", "url-env", "destination", "queue-url"];
const MAX_NAME: usize = 40;

/// One `--connect`.
#[derive(Clone, Debug)]
pub(crate) struct Connect {
    pub(crate) name: String,
    keys: BTreeMap<&'static str, String>,
    /// Set if it is in the database of a service of `outbox.toml`.
    service: Option<String>,
}

impl Connect {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (name, settings) = named::split(text, &KEYS);

        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.is_empty() || name.len() > MAX_NAME || !name.bytes().all(is_allowed) {
            return Err(format!(
                "start with a name of up to {MAX_NAME} letters, digits, `-`, `_` or `.`, as in billing,schema=billing"
            ));
        }

        let mut keys = BTreeMap::new();
        for (key, value) in settings? {
            let is_destination = match Kind::of(value) {
                Some(Kind::Sqs) | None => Url::parse(value).is_ok_and(|url| url.has_host()),
                Some(kind) => kind.traits().accepts_resends && (kind.traits().check_name)(value).is_ok(),
            };
            let canonical = if key == "queue-url" { "destination" } else { key };
            if canonical == "destination" && !is_destination {
                return Err(format!(
                    "`{key}` is not a URL: write it as https://sqs.REGION.amazonaws.com/ACCOUNT/NAME, as kafka:TOPIC, \
                     or as inbox:SCHEMA if no queue feeds the inbox"
                ));
            }
            if keys.insert(canonical, value.to_owned()).is_some() {
                return Err(format!("`{key}` is given twice: remove one"));
            }
        }

        Ok(Self { name: name.to_owned(), keys, service: None })
    }

    /// `feed` is where missing messages can be resent.
    pub(crate) fn of_service(service: &str, schema: &str, feed: Option<String>) -> Self {
        let keys = [("schema", schema.to_owned())].into_iter().chain(feed.map(|it| ("destination", it))).collect();
        Self { name: format!("{service}.{schema}"), keys, service: Some(service.to_owned()) }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.keys.get(key).map(String::as_str)
    }

    /// The credentials. A name must never lead to another schema's outbox, so there is no fallback.
    pub(crate) fn login(&self, database: &DatabaseArgs) -> anyhow::Result<Login> {
        let login = match &self.service {
            Some(service) => database.login_by_name(Some(service), self.get("schema")),
            None => database.login_with(self.get("url-file"), self.get("url-env"), self.get("schema")),
        };
        login.with_context(|| format!("--connect {}", self.name))
    }
}
