//! Reads `outbox.toml`. An error names its line, and never quotes a value, which may be a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::ops::Range;
use std::path::Path;

use toml_edit::{Document, Item, TableLike};

use super::keys::{self, Key, Level, Shape};
use super::settings::{Setting, Settings};
use super::unused_keys::WrittenKey;
use super::{DEFAULT_INBOX, Declaration};
use crate::config::input::values::bare;
use crate::config::options::database::Location;
use crate::config::options::usage::BadUsage;
use crate::encoding::{decoded, without_mark};
use crate::transport::inbox::{InboxName, is_database_name};
use crate::transport::routing::Route;
use crate::transport::{INBOX_PREFIX, Kind};

const MAX_BYTES: u64 = 1 << 20;

/// What the file says.
#[derive(Debug, Default)]
pub(crate) struct File {
    pub(crate) services: BTreeMap<String, Location>,
    /// In the file's order, and each service's outbox before its inboxes.
    pub(crate) parts: Vec<Declaration>,
}

/// `how_named` tells an error where the path was given, such as "with --config".
pub(crate) fn read(path: &Path, how_named: &str) -> Result<File, BadUsage> {
    let name = path.display();
    let mut bytes = Vec::new();
    if let Err(error) = std::fs::File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes)) {
        return Err(BadUsage::new(format!("cannot read {name} ({error}): name a readable file {how_named}")));
    }

    check_size(path, bytes.len())?;
    parse_text(path, &decoded(&bytes).map_err(|reason| BadUsage::new(format!("{name} {reason}")))?)
}

/// Errors name `path`, and the file's own relative paths start in its folder.
pub(crate) fn parse_text(path: &Path, text: &str) -> Result<File, BadUsage> {
    check_size(path, text.len())?;
    Reader::new(path, without_mark(text)).parse().map_err(BadUsage::new)
}

fn check_size(path: &Path, bytes: usize) -> Result<(), BadUsage> {
    if bytes as u64 > MAX_BYTES {
        return Err(BadUsage::new(format!("{} exceeds 1 MiB: check --config", path.display())));
    }
    Ok(())
}

struct Reader<'a> {
    path: &'a Path,
    text: &'a str,
    /// The offset of each line break.
    line_ends: Vec<usize>,
    /// An inbox gives some keys another meaning.
    inbox_keys: BTreeMap<String, Key>,
    other_keys: BTreeMap<String, Key>,
    /// The schemas of each service's inboxes, so that a route can name a service.
    inboxes: BTreeMap<String, Vec<String>>,
}

/// The table of one outbox or inbox.
struct PartTable<'d> {
    heading: Entry<'d>,
    level: Level,
    entries: Vec<Entry<'d>>,
}

/// A key of the file, with its value.
#[derive(Clone)]
struct Entry<'d> {
    name: &'d str,
    item: &'d Item,
    /// The file and the line.
    place: String,
}

impl Entry<'_> {
    fn error(&self, problem: &str) -> String {
        format!("{}: `{}` {problem}", self.place, self.name)
    }
}

impl<'a> Reader<'a> {
    fn new(path: &'a Path, text: &'a str) -> Self {
        Self {
            path,
            text,
            line_ends: text.match_indices('\n').map(|(offset, _)| offset).collect(),
            inbox_keys: keys::all(Level::Inbox),
            other_keys: keys::all(Level::Outbox),
            inboxes: BTreeMap::new(),
        }
    }

    fn parse(mut self) -> Result<File, String> {
        let document = Document::parse(self.text)
            .map_err(|error| format!("{}: this is not TOML: {}", self.place(error.span()), error.message()))?;
        let (tables, entries): (Vec<_>, Vec<_>) =
            self.entries(document.as_table()).into_iter().partition(|entry| entry.name == "service");
        let top = self.settings(&entries, Level::Top, &Settings::new())?;
        let mut services = Vec::new();
        for service in tables.first().map(|table| self.children(table)).transpose()?.unwrap_or_default() {
            let (entries, parts) = self.split_service(&service)?;
            let inboxes = parts.iter().filter(|part| part.level == Level::Inbox);
            self.inboxes.insert(service.name.to_owned(), inboxes.map(|part| part.heading.name.to_owned()).collect());
            services.push((service, entries, parts));
        }
        let mut file = File::default();
        for (service, own, parts) in services {
            let shared = self.settings(&own, Level::Service, &top)?;
            self.add_service(&service, shared, [&entries, &own], &parts, &mut file)?;
        }
        if file.parts.is_empty() {
            return Err(format!("{} has no service: add a table such as [service.orders.outbox]", self.path.display()));
        }
        Ok(file)
    }

    /// Returns a service's own keys, and the tables of its outbox and its inboxes, in that order.
    fn split_service<'d>(&self, service: &Entry<'d>) -> Result<(Vec<Entry<'d>>, Vec<PartTable<'d>>), String> {
        if !is_database_name(service.name) {
            return Err(service.error("is no name for a service: use up to 40 lower-case letters, digits, _ and -"));
        }
        let mut own = Vec::new();
        let mut parts = Vec::new();
        for entry in self.children(service)? {
            match entry.name {
                "outbox" => {
                    parts
                        .insert(0, PartTable { entries: self.children(&entry)?, level: Level::Outbox, heading: entry });
                }
                "inbox" => parts.extend(self.split_inboxes(entry)?),
                _ => own.push(entry),
            }
        }
        Ok((own, parts))
    }

    /// The keys of `[service.NAME.inbox]` describe the default inbox, and each table in it describes another.
    fn split_inboxes<'d>(&self, heading: Entry<'d>) -> Result<Vec<PartTable<'d>>, String> {
        let children = self.children(&heading)?;
        let has_plain_key = children.iter().any(|entry| !entry.item.is_table_like());
        // `route` is a key's table, unless it can only be meant as an inbox in a schema of that name.
        let is_key = |entry: &Entry<'_>| match entry.item.as_table_like() {
            Some(table) if entry.name == "route" => {
                has_plain_key || table.iter().any(|(key, _)| key == "destination" || !self.inbox_keys.contains_key(key))
            }
            table => table.is_none(),
        };
        let (entries, others): (Vec<_>, Vec<_>) = children.into_iter().partition(is_key);
        let mut tables = Vec::new();
        if !entries.is_empty() {
            tables.push(PartTable { heading: Entry { name: DEFAULT_INBOX, ..heading }, level: Level::Inbox, entries });
        }
        for heading in others {
            tables.push(PartTable { entries: self.children(&heading)?, level: Level::Inbox, heading });
        }
        Ok(tables)
    }

    /// `shared` has the settings of the entries at the top of the file and in the service's own table.
    fn add_service(
        &self,
        service: &Entry<'_>,
        mut shared: Settings,
        [top, own]: [&[Entry<'_>]; 2],
        tables: &[PartTable<'_>],
        file: &mut File,
    ) -> Result<(), String> {
        let [variable, url_file, auth] = ["database-url-env", "database-url-file", "database-auth"]
            .map(|key| shared.remove(key).and_then(|mut setting| setting.values.pop()));

        if variable.is_some() && url_file.is_some() {
            return Err(service.error("has both `database-url-env` and `database-url-file`: keep one of them"));
        }
        if tables.is_empty() {
            return Err(service.error(
                "has neither an outbox nor an inbox: add [service.NAME.outbox], or [service.NAME.inbox] with a `webhook`",
            ));
        }
        file.services.insert(service.name.to_owned(), Location { variable, file: url_file, auth, options: Vec::new() });

        let mut schemas = BTreeSet::new();
        for table in tables {
            let part = self.part(service.name, table, &shared, written_keys(&[top, own, &table.entries]))?;
            if !schemas.insert(part.schema.clone()) {
                return Err(table.heading.error("is the schema of the outbox or of another inbox: give it its own"));
            }
            file.parts.push(part);
        }
        Ok(())
    }

    fn part(
        &self,
        service: &str,
        table: &PartTable<'_>,
        shared: &Settings,
        keys: Vec<WrittenKey>,
    ) -> Result<Declaration, String> {
        let mut settings = self.settings(&table.entries, table.level, shared)?;
        let is_inbox = table.level == Level::Inbox;
        let schema = match settings.remove("schema") {
            Some(Setting { unresolved: Some(error), .. }) => return Err(error),
            Some(Setting { values, .. }) => values.concat(),
            None => if is_inbox { table.heading.name } else { "public" }.to_owned(),
        };
        if !InboxName::parse(&format!("{INBOX_PREFIX}{schema}")).is_ok_and(|name| name.database.is_none()) {
            return Err(table.heading.error("has an invalid schema: use up to 63 letters, digits and underscores"));
        }
        Ok(Declaration { service: service.to_owned(), schema, is_inbox, settings, keys })
    }

    /// Returns the settings of a table on top of `inherited`.
    fn settings(&self, entries: &[Entry<'_>], level: Level, inherited: &Settings) -> Result<Settings, String> {
        let known = if level == Level::Inbox { &self.inbox_keys } else { &self.other_keys };
        let mut settings = inherited.clone();
        for entry in entries {
            let key = known.get(entry.name).ok_or_else(|| unknown(entry, known, level))?;
            if entry.name == "schema" && level == Level::Inbox {
                return Err(entry.error("of an inbox stands in its heading: write [service.NAME.inbox.SCHEMA]"));
            }
            if !keys::levels(entry.name).contains(&level) {
                let places: Vec<_> = keys::levels(entry.name).iter().map(|level| level.heading()).collect();
                return Err(entry.error(&format!("cannot stand here: move it to {}", places.join(" or "))));
            }
            // Settings go by the long name of their option, and `--destination` is an alias.
            let name = if entry.name == "destination" { "queue-url" } else { entry.name };
            if name != entry.name && entries.iter().any(|other| other.name == name) {
                return Err(entry.error(&format!("is another name for `{name}`: keep one of them")));
            }
            settings.insert(name.to_owned(), self.setting(entry, key)?);
        }
        Ok(settings)
    }

    fn setting(&self, entry: &Entry<'_>, key: &Key) -> Result<Setting, String> {
        let mut setting = Setting::default();
        if key.shape() != Shape::Routes {
            for value in values(entry, key.shape())? {
                let value = if entry.name == "destination" { self.destination(entry, &value)? } else { value };
                self.add(&mut setting, entry, key, &value)?;
            }
            return Ok(setting);
        }

        let routes = entry.item.as_table_like();
        let routes = routes.ok_or_else(|| entry.error("must be a table, as in route.order = \"kafka:orders\""))?;

        for route in self.entries(routes) {
            if route.item.is_table_like() {
                return Err(route.error("is a table: quote an aggregate type with a dot, as in route.\"shop.order\""));
            }
            let destinations = values(&route, Shape::List)?;
            let destinations = destinations.iter().map(|name| self.destination(&route, name));
            let destinations = destinations.collect::<Result<Vec<_>, _>>()?;

            if destinations.len() > 1 && !destinations.iter().all(|to| Kind::Inbox.matches(to)) {
                return Err(route.error(
                    "has several destinations, which only inboxes can be: for several consumers behind a broker, \
                     route to one SNS or Kafka topic",
                ));
            }
            let destination = destinations.join("+");
            if !destination.contains("${") {
                Route::parse(None, &destination).map_err(|remedy| route.error(&format!("is invalid: {remedy}")))?;
            }

            self.add(&mut setting, &route, key, &format!("{}={destination}", route.name))?;
        }
        Ok(setting)
    }

    /// Turns `SERVICE` or `SERVICE.SCHEMA` into that inbox's address. Any other destination stays.
    fn destination(&self, route: &Entry<'_>, name: &str) -> Result<String, String> {
        let (service, schema) = name.split_once('.').map_or((name, None), |(service, schema)| (service, Some(schema)));
        if !is_database_name(&service.to_ascii_lowercase()) || name.contains([':', '/']) {
            return Ok(name.to_owned());
        }
        let schemas = self.inboxes.get(service).map_or(&[][..], Vec::as_slice);
        let mut meant = schemas.iter().filter(|it| schema.is_none_or(|schema| schema == *it));
        match (meant.next(), meant.next()) {
            (Some(schema), None) => Ok(format!("{INBOX_PREFIX}{schema}@{service}")),
            (Some(first), Some(_)) => {
                Err(route.error(&format!("names a service with several inboxes: write one, such as {service}.{first}")))
            }
            (None, _) => {
                let with_inbox = self.inboxes.iter().filter(|(_, schemas)| !schemas.is_empty());
                let names: Vec<_> = with_inbox.map(|(name, _)| name.as_str()).collect();
                Err(route.error(&format!(
                    "names no inbox of this file: choose among the services [{}], or write kafka:TOPIC, a queue URL or \
                     a topic ARN",
                    names.join(", ")
                )))
            }
        }
    }

    /// Replaces the variables in a value, and validates it.
    fn add(&self, setting: &mut Setting, entry: &Entry<'_>, key: &Key, text: &str) -> Result<(), String> {
        let (mut value, unset) =
            expand(text).ok_or_else(|| entry.error("is invalid: write ${NAME} or ${NAME:-default}"))?;
        if value.contains("postgres://") || value.contains("postgresql://") {
            return Err(entry.error("holds a database URL: put that into the service's variable, or into a file"));
        }
        match unset {
            Some(name) => {
                setting.unresolved = Some(entry.error(&format!("needs the variable {name}: give it a value")));
            }
            None => key.check(&value).map_err(|remedy| entry.error(&format!("is invalid: {remedy}")))?,
        }
        if let Some(folder) = self.path.parent().filter(|_| key.is_path()) {
            value = folder.join(value).to_string_lossy().into_owned();
        }
        setting.values.push(bare(&value).to_owned());
        Ok(())
    }

    fn children<'d>(&self, entry: &Entry<'d>) -> Result<Vec<Entry<'d>>, String> {
        let [outbox, inbox] = [Level::Outbox, Level::Inbox].map(Level::heading);
        let problem = || entry.error(&format!("stands where a table belongs: use the heading {outbox} or {inbox}"));
        entry.item.as_table_like().map(|table| self.entries(table)).ok_or_else(problem)
    }

    fn entries<'d>(&self, table: &'d dyn TableLike) -> Vec<Entry<'d>> {
        let place = |name| self.place(table.key(name).and_then(toml_edit::Key::span));
        table.iter().map(|(name, item)| Entry { name, item, place: place(name) }).collect()
    }

    fn place(&self, span: Option<Range<usize>>) -> String {
        let offset = span.map_or(0, |span| span.start);
        format!("{}:{}", self.path.display(), 1 + self.line_ends.partition_point(|end| *end < offset))
    }
}

/// The keys of nested tables, the outermost first.
fn written_keys(tables: &[&[Entry<'_>]]) -> Vec<WrittenKey> {
    let mut keys: Vec<WrittenKey> = Vec::new();
    for entry in tables.iter().copied().flatten() {
        for outer in keys.iter_mut().filter(|outer| outer.name == entry.name) {
            outer.is_overridden = true;
        }
        keys.push(WrittenKey { name: entry.name.to_owned(), place: entry.place.clone(), is_overridden: false });
    }
    keys
}

/// The error for a key that no table has.
fn unknown(entry: &Entry<'_>, known: &BTreeMap<String, Key>, level: Level) -> String {
    if keys::NOT_KEYS.contains(&entry.name) && entry.name != "inbox" {
        return entry.error(&format!("describes one command, not the system: pass --{} instead", entry.name));
    }
    let tables: &[&str] = match level {
        Level::Top => &["service"],
        Level::Service => &["outbox", "inbox"],
        Level::Outbox | Level::Inbox => &[],
    };
    // No key is long, and comparing takes quadratic time.
    let typed: String = entry.name.to_ascii_lowercase().chars().take(64).collect();
    let likeness = |name: &&str| strsim::jaro_winkler(name, &typed);
    let names = known.keys().map(String::as_str).chain(tables.iter().copied());
    let nearest = names.max_by(|one, other| likeness(one).total_cmp(&likeness(other))).unwrap_or_default();
    entry.error(&format!("is unknown: the nearest key is `{nearest}`"))
}

/// As text, if the value has this type.
fn values(entry: &Entry<'_>, shape: Shape) -> Result<Vec<String>, String> {
    let item = entry.item;
    let text = item.as_str().map(|text| vec![text.to_owned()]);
    let variable = text.clone().filter(|text| text[0].contains("${"));
    let (values, expected) = match shape {
        Shape::Boolean => {
            (item.as_bool().map(|it| vec![it.to_string()]).or(variable), "true or false without quotes, or a variable")
        }
        Shape::Integer => (
            item.as_integer().map(|it| vec![it.to_string()]).or(variable),
            "a whole number without quotes, or a variable",
        ),
        Shape::Text => (text, "a string in quotes"),
        Shape::List | Shape::Routes => {
            let array = item.as_array().filter(|array| !array.is_empty());
            let strings = array.and_then(|array| array.iter().map(|it| it.as_str().map(str::to_owned)).collect());
            (text.or(strings), "a string, or an array of at least one")
        }
    };
    values.ok_or_else(|| entry.error(&format!("must be {expected}")))
}

/// Replaces `${NAME}` and `${NAME:-default}`. Also returns a variable that is not set, whose reference stays.
fn expand(text: &str) -> Option<(String, Option<String>)> {
    let mut parts = text.split("${");
    let (mut expanded, mut unset) = (parts.next()?.to_owned(), None);
    for part in parts {
        let (reference, rest) = part.split_once('}')?;
        let (name, default) = reference.split_once(":-").map_or((reference, None), |(name, it)| (name, Some(it)));
        let value = std::env::var(keys::variable(name).ok()?).ok().filter(|value| !bare(value).is_empty());
        if let Some(value) = value.as_deref().map(bare).or(default) {
            expanded.extend([value, rest]);
        } else {
            expanded.extend(["${", part]);
            unset = Some(name.to_owned());
        }
    }
    Some((expanded, unset))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<File, String> {
        Reader::new(Path::new("etc/outbox.toml"), text).parse()
    }

    /// Each part's name, and its values of one key.
    fn values_of(text: &str, key: &str) -> Vec<String> {
        let describe = |part: &Declaration| {
            let values = part.settings.get(key).map_or_default(|setting| setting.values.join(" "));
            format!("{}.{} {values}", part.service, part.schema)
        };
        parse(text).unwrap().parts.iter().map(describe).collect()
    }

    #[test]
    fn a_mistake_names_its_line_and_remedy() {
        for (line, remedy) in [
            ("retension = '7d'", "the nearest key is `retention`"),
            ("batch_size = 5", "the nearest key is `batch-size`"),
            ("retention = 7", "must be a string"),
            ("retention = 'soon'", "is invalid"),
            ("concurrency = '8'", "must be a whole number"),
            ("pgbouncer = 'yes'", "must be true or false"),
            ("kafka-sasl = 'magic'", "plain"),
            ("ignore-warning = 'replication, s3cret'", "expected replication or reconciliation"),
            ("kafka-topic = 'a'", "move it to [service.NAME.inbox]"),
            ("route = 'kafka:a'", "must be a table"),
            ("route.order = ['kafka:a', 'kafka:b']", "only inboxes"),
            ("route.order = 'inbox:a+b'", "inbox:SCHEMA"),
            ("route.order = 'inbox:a@postgres://ann:s3cret@db'", "inbox:SCHEMA"),
            ("source = 'postgres://ann:s3cret@db'", "holds a database URL"),
            ("source = '${A'", "write ${NAME}"),
            ("route.order = 's3cret'", "names no inbox of this file"),
            ("route.shop.order = 'kafka:a'", "quote an aggregate type with a dot"),
            ("destination = 's3cret'", "names no inbox of this file"),
            ("destination = 'kafka:a'\nqueue-url = 'kafka:b'", "keep one of them"),
            ("log = 'debug'", "pass --log instead"),
            ("schema = '${NO_SUCH_SCHEMA}'", "needs the variable NO_SUCH_SCHEMA"),
            ("concurrency = '${NO_SUCH_NUMBER:-many}'", "is invalid"),
            ("source = s3cret", "not TOML"),
        ] {
            let error = parse(&format!("\r\n[service.shop.outbox]\r\n{line}\r\n")).unwrap_err();
            assert!(error.starts_with("etc/outbox.toml:3: ") && error.contains(remedy), "{line}: {error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn the_nearest_table_decides() {
        let text = "lease = '1m'\nwebhook-secret-file = 'secret'\n[service.a]\nlease = '2m'\ninbox.b.lease = '3m'\n\
                    outbox = {}\n[service.c.outbox]";
        assert_eq!(values_of(text, "lease"), ["a.public 2m", "a.b 3m", "c.public 1m"]);
        assert_eq!(values_of(text, "webhook-secret-file")[1], "a.b etc/secret");
    }

    #[test]
    fn an_unset_variable_is_kept_with_its_line() {
        let file = parse("\nservice.b.inbox.c.queue-url = '${NO_SUCH_QUEUE}'").unwrap();
        let setting = &file.parts[0].settings["queue-url"];
        assert_eq!(setting.values, ["${NO_SUCH_QUEUE}"]);
        assert!(setting.unresolved.as_ref().unwrap().contains(":2: "));
    }

    #[test]
    fn keys_of_the_inbox_table_describe_the_default_inbox() {
        let text = "[service.a.inbox]\nlease = '1m'\n[service.a.inbox.b]\nlease = '2m'";
        assert_eq!(values_of(text, "lease"), ["a.inbox 1m", "a.b 2m"]);
    }

    #[test]
    fn route_is_a_key_unless_it_can_only_be_a_schema() {
        let key = "[service.a.inbox]\nroute.order = 'webhook:http://h'";
        assert_eq!(values_of(key, "route"), ["a.inbox order=webhook:http://h"]);
        assert_eq!(values_of("[service.a.inbox.route]\nlease = '1m'", "lease"), ["a.route 1m"]);
    }

    #[test]
    fn a_route_can_name_services() {
        let text = "service.a.outbox.route.order = ['b', 'c.two', 'inbox:x@y']
                    service.b.inbox.lease = '1m'
                    service.c.inbox = { one = {}, two = {} }";
        assert_eq!(values_of(text, "route")[0], "a.public order=inbox:inbox@b+inbox:two@c+inbox:x@y");
        assert!(parse(&text.replace("c.two", "c")).unwrap_err().contains("several inboxes: write one, such as c.one"));
    }

    #[test]
    fn a_destination_is_the_queue_url_of_an_outbox() {
        for (written, meant) in [("b", "inbox:inbox@b"), ("kafka:orders", "kafka:orders")] {
            let text = format!("service.a.outbox.destination = '{written}'\nservice.b.inbox.lease = '1m'");
            assert_eq!(values_of(&text, "queue-url")[0], format!("a.public {meant}"));
        }
        assert!(parse("service.b.inbox.destination = 'kafka:a'").unwrap_err().contains("[service.NAME.outbox]"));
    }

    #[test]
    fn a_list_can_be_comma_separated() {
        for line in [
            "outbox.ignore-warning = 'replication, reconciliation'",
            "outbox.kafka-debezium = 'order, invoice'",
            "inbox.kafka-topic = 'orders, invoices'",
            "inbox.queue-url = 'http://127.0.0.1:1/1/a.fifo, http://127.0.0.1:1/1/b.fifo'",
        ] {
            assert_eq!(parse(&format!("service.a.{line}")).err(), None);
        }
    }

    #[test]
    fn a_number_can_be_a_variable() {
        let text = "service.a.outbox.concurrency = '${NO_SUCH_NUMBER:-8}'";
        assert_eq!(values_of(text, "concurrency"), ["a.public 8"]);
    }
}
