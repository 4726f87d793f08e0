//! The keys of `outbox.toml`. They are the options of `migrate`, `run` and `receive`, so that both have
//! one definition.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::error::Error as _;

use clap::{Arg, ArgAction, Args as _, Command};

use super::reconciling::ScheduleArgs;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::migrate::MigrateArgs;
use crate::config::options::run::{ReceiveArgs, RunArgs};
use crate::transport::routing::place;

/// Options that describe one invocation, not the system.
pub(super) const NOT_KEYS: [&str; 15] = [
    "config",
    "consumer",
    "counter-lag",
    "drain",
    "fail-if-left",
    "inbox",
    "json",
    "log",
    "log-format",
    "print",
    "remove-service",
    "separate-roles",
    "service",
    "to",
    "waive-apply-for",
];

/// A kind of table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Top,
    Service,
    Outbox,
    Inbox,
}

impl Level {
    pub(super) const fn heading(self) -> &'static str {
        match self {
            Self::Top => "the top of the file",
            Self::Service => "[service.NAME]",
            Self::Outbox => "[service.NAME.outbox]",
            Self::Inbox => "[service.NAME.inbox]",
        }
    }
}

/// The tables in which a key may stand.
pub(super) fn levels(key: &str) -> &'static [Level] {
    use Level::{Inbox, Outbox, Service, Top};
    match key {
        "database-url-env" | "database-url-file" | "login" => &[Service],
        "listen" | "database-auth" => &[Top, Service],
        "heal-limit" | "reconcile-every" | "reconcile-short-every" | "reconcile-since" | "reconcile-older-than" => {
            &[Top, Service, Outbox]
        }
        "schema"
        | "source"
        | "kafka-debezium"
        | "require-apply-for"
        | "waive-apply-for"
        | "destination"
        | "disjoint-aggregate-ids" => &[Outbox],
        "event-type"
        | "kafka-topic"
        | "kafka-group"
        | "kafka-start-at"
        | "kafka-id-header"
        | "kafka-content-type"
        | "require-apply"
        | "subscribed-to"
        | "taken-over-queue"
        | "wait-for-predecessors" => &[Inbox],
        "queue-url" | "route" | "webhook" | "embedded-handler" | "roles" | "to" | "another" | "remove-service" => {
            &[Outbox, Inbox]
        }
        _ => &[Top, Service, Outbox, Inbox],
    }
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Boolean,
    Integer,
    Text,
    List,
    Routes,
}

#[derive(Clone, Debug)]
pub(super) struct Key(Arg);

impl Key {
    pub(super) fn shape(&self) -> Shape {
        let parsed = self.0.get_value_parser().type_id();
        match self.0.get_action() {
            _ if self.0.get_long() == Some("route") => Shape::Routes,
            ArgAction::Append => Shape::List,
            action if !action.takes_values() || parsed == TypeId::of::<bool>() => Shape::Boolean,
            _ if parsed == TypeId::of::<u32>() => Shape::Integer,
            _ => Shape::Text,
        }
    }

    pub(super) fn is_path(&self) -> bool {
        self.0.get_value_names().is_some_and(|names| names[0] == "PATH")
    }

    /// Parses a value as its option does. The error does not quote it.
    pub(super) fn check(&self, value: &str) -> Result<(), String> {
        let alone = Arg::new("value").value_parser(self.0.get_value_parser().clone());
        let parser = Command::new("").arg(alone.ignore_case(self.0.is_ignore_case_set()));
        parser.try_get_matches_from(["", "--", value]).map(drop).map_err(|error| match error.source() {
            Some(cause) => cause.to_string(),
            None if value.is_empty() => "it is empty".to_owned(),
            None => format!("choose one of {}", self.choices().join(", ")),
        })
    }

    fn choices(&self) -> Vec<String> {
        self.0.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect()
    }
}

/// Every key of a kind of table, and those that belong in another.
pub(super) fn all(level: Level) -> BTreeMap<String, Key> {
    let own = [
        Arg::new("database-url-env")
            .long("database-url-env")
            .value_parser(variable)
            .help("Variable that holds the database URL [default: NAME_DATABASE_URL]"),
        Arg::new("destination")
            .long("destination")
            .value_parser(place)
            .help("Send all messages to this service, SQS queue URL, SNS topic ARN, kafka:TOPIC or inbox:SCHEMA"),
        Arg::new("disjoint-aggregate-ids")
            .long("disjoint-aggregate-ids")
            .action(ArgAction::Append)
            .help("Aggregate types that share no aggregate id, and so may reach one inbox by different ways; an array"),
        Arg::new("subscribed-to")
            .long("subscribed-to")
            .action(ArgAction::Append)
            .help("ARNs of the SNS topics that feed this inbox's queue; an array, or comma-separated"),
    ];
    // Of two options with one name, the later one describes the key.
    let (run, receive) = (RunArgs::augment_args as fn(_) -> _, ReceiveArgs::augment_args as fn(_) -> _);
    let (earlier, later) = if level == Level::Inbox { (run, receive) } else { (receive, run) };
    let groups = [MigrateArgs::augment_args, earlier, later, DatabaseArgs::augment_args, ScheduleArgs::augment_args];
    let groups = groups.map(|add_options| add_options(Command::new("")));

    let options = groups.iter().flat_map(Command::get_arguments).chain(&own);
    let keys = options.filter_map(|option| Some((option.get_long()?.to_owned(), Key(option.clone()))));
    keys.filter(|(name, _)| !NOT_KEYS.contains(&name.as_str())).collect()
}

pub(super) fn variable(text: &str) -> Result<String, &'static str> {
    let is_name = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_name.then(|| text.to_owned()).ok_or("expected the name of a variable, with letters, digits and _")
}

/// The contents of `deploy/outbox.schema.json`.
#[cfg(feature = "internals")]
pub(crate) fn json_schema() -> serde_json::Value {
    use serde_json::{Value, json};

    /// A number or a boolean is a string only if it comes from a variable.
    const VARIABLE: &str = r"\$\{";

    let list = json!({ "type": ["string", "array"], "items": { "type": "string" }, "minItems": 1 });
    let property = |key: &Key| {
        let mut property = match key.shape() {
            Shape::Boolean => json!({ "type": ["boolean", "string"], "pattern": VARIABLE }),
            Shape::Integer => json!({ "type": ["integer", "string"], "minimum": 0, "pattern": VARIABLE }),
            Shape::Text => json!({ "type": "string" }),
            Shape::List => list.clone(),
            Shape::Routes => json!({ "type": "object", "additionalProperties": list }),
        };
        property["description"] = key.0.get_help().map_or_default(ToString::to_string).into();
        property
    };
    let table = |level, inner: Vec<(&str, Value)>| {
        let keys = all(level);
        let own = keys.iter().filter(|(name, _)| levels(name).contains(&level));
        let own = own.map(|(name, key)| {
            let is_shared = level != Level::Top && levels(name).contains(&Level::Top);
            (name.as_str(), if is_shared { json!({ "$ref": format!("#/properties/{name}") }) } else { property(key) })
        });
        json!({ "type": "object", "additionalProperties": false, "properties": own.chain(inner).collect::<Value>() })
    };
    let by_name = |each: Value| json!({ "type": "object", "additionalProperties": each });
    // Beside the keys of the default inbox, any table is an inbox in the schema of that name.
    let inbox = json!({ "$ref": "#/definitions/inbox" });
    let inbox_keys = table(Level::Inbox, vec![]);
    let own_keys = inbox_keys["properties"].as_object().into_iter().flat_map(serde_json::Map::keys);
    let key_or_inbox = |key: &String| {
        (key.clone(), json!({ "anyOf": [{ "$ref": format!("#/definitions/inbox/properties/{key}") }, inbox] }))
    };
    let mut inboxes = by_name(inbox.clone());
    inboxes["properties"] = own_keys.map(key_or_inbox).collect();
    let parts = vec![("outbox", table(Level::Outbox, vec![])), ("inbox", inboxes)];
    let mut schema = table(Level::Top, vec![("service", by_name(table(Level::Service, parts)))]);
    schema["definitions"] = json!({ "inbox": inbox_keys });
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "outbox.toml".into();
    schema
}
