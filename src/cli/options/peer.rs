//! Another service on the command line: `NAME[,KEY=VALUE]...`.

use anyhow::Context as _;
use chrono::{DateTime, Utc};

use super::named;
use crate::config::input::time::moment;
use crate::config::options::database::DatabaseArgs;
use crate::model::target::HoldKind;
use crate::operator::HoldTarget;
use crate::repair::reconcile::FileLink;
use crate::repair::restore::{Filter, Peer};
use crate::transport::inbox::is_database_name;

const KEYS: [&str; 8] =
    ["url-env", "url-file", "schema", "source", "since", "destination", "aggregate-type", "event-type"];

/// One `--producer` or `--consumer`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerArg {
    pub(crate) name: String,
    url_variable: Option<String>,
    url_file: Option<String>,
    schema: Option<String>,
    local_schema: Option<String>,
    source: Option<String>,
    marks_name: Option<String>,
    filter: Filter,
    file: Option<FileLink>,
    pub(crate) excluded_before: Option<DateTime<Utc>>,
}

impl PeerArg {
    pub(crate) fn producer(text: &str) -> Result<Self, String> {
        Self::parse(text, &["inbox"])
    }

    pub(crate) fn consumer(text: &str) -> Result<Self, String> {
        Self::parse(text, &["outbox", "name"])
    }

    fn parse(text: &str, own_keys: &[&'static str]) -> Result<Self, String> {
        let (name, settings) = named::split(text, &[&KEYS, own_keys].concat());
        let mut peer = Self { name: name.to_owned(), ..Self::default() };
        if !is_database_name(&peer.name) {
            return Err(
                "start with a name in lower case, such as `orders` for the URL in ORDERS_DATABASE_URL".to_owned()
            );
        }
        for (key, value) in settings? {
            if peer.set(key, value)? {
                return Err(format!("`{key}` is given twice: remove one"));
            }
        }
        Ok(peer)
    }

    /// Returns whether it has replaced an earlier value.
    fn set(&mut self, key: &str, value: &str) -> Result<bool, String> {
        let single = match key {
            "url-env" => &mut self.url_variable,
            "url-file" => &mut self.url_file,
            "schema" => &mut self.schema,
            "source" => &mut self.source,
            "name" => &mut self.marks_name,
            "inbox" | "outbox" => &mut self.local_schema,
            "since" => return Ok(self.filter.since.replace(moment(value)?).is_some()),
            "aggregate-type" => return Ok(!self.filter.aggregate_types.insert(value.to_owned())),
            "event-type" => return Ok(!self.filter.event_types.insert(value.to_owned())),
            _ => {
                let destination = HoldTarget::new(HoldKind::Queue, value).map_err(|error| error.to_string())?;
                return Ok(!self.filter.destinations.insert(destination.name().to_owned()));
            }
        };
        Ok(single.replace(value.to_owned()).is_some())
    }

    /// A service of `outbox.toml`, whose `schema` sends to or receives from the restored `local_schema`.
    pub(crate) fn of_service(
        name: &str,
        schema: &str,
        local_schema: &str,
        source: Option<&str>,
        file: Option<FileLink>,
    ) -> Self {
        Self {
            name: name.to_owned(),
            schema: Some(schema.to_owned()),
            local_schema: Some(local_schema.to_owned()),
            source: source.map(str::to_owned),
            file,
            ..Self::default()
        }
    }

    /// Whether this typed peer can be that one of the file.
    pub(crate) fn may_be(&self, other: &Self) -> bool {
        let agrees = |typed: &Option<String>, known| typed.is_none() || typed == known;
        self.name == other.name
            && agrees(&self.schema, &other.schema)
            && agrees(&self.local_schema, &other.local_schema)
    }

    /// Takes from the file what was not typed.
    pub(crate) fn complete(&mut self, known: &Self) {
        self.schema.clone_from(&known.schema);
        self.local_schema.clone_from(&known.local_schema);
        self.file.clone_from(&known.file);
        self.excluded_before = known.excluded_before;
        self.source = self.source.take().or_else(|| known.source.clone());
    }

    /// Reads its URL. `option` names it in an error.
    pub(crate) fn resolve(self, option: &str, database: &DatabaseArgs) -> anyhow::Result<Peer> {
        let Self {
            name,
            url_variable,
            url_file,
            schema,
            local_schema,
            source,
            marks_name,
            filter,
            file,
            excluded_before,
        } = self;
        let (login, locator) = match (url_file.as_deref(), url_variable.as_deref(), schema.as_deref()) {
            (None, None, schema) => {
                (database.login_by_name(Some(&name), schema), database.named(&name, schema)?.locator())
            }
            (path, variable, schema) => {
                (database.login_with(path, variable, schema), database.other(path, variable, schema).locator())
            }
        };
        let login = login.with_context(|| format!("{option} {name}"))?;
        let has_schema = schema.is_some();
        Ok(Peer { name, login, locator, has_schema, local_schema, source, marks_name, filter, excluded_before, file })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_named_as_in_holds() {
        let peer = PeerArg::producer("shop, destination=https://sqs/1/a.fifo,destination=inbox:b@c,inbox=b").unwrap();
        assert_eq!(peer.filter.destinations.iter().collect::<Vec<_>>(), ["a.fifo", "inbox:b@c"]);
        assert_eq!(peer.local_schema.as_deref(), Some("b"));
    }

    #[test]
    fn mistakes_are_rejected() {
        for (text, remedy) in [
            ("", "start with a name"),
            ("postgres://ann:secret@db/shop", "start with a name"),
            ("shop,billing", "expected KEY=VALUE"),
            ("shop,outbox=public", "expected KEY=VALUE"),
            ("shop,schema=", "has no value"),
            ("shop,schema=a,schema=b", "given twice"),
            ("shop,url-env=postgres://db", "names where the URL is"),
            ("shop,url-env=A,url-file=b", "not both"),
        ] {
            let error = PeerArg::producer(text).unwrap_err();
            assert!(error.contains(remedy) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
