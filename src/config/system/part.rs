//! One outbox or inbox of a system.

use std::collections::BTreeSet;

use clap::Args;

use super::settings::{self, Settings, written};
use super::unused_keys::WrittenKey;
use crate::config::input::values::{boolean, entries, words};
use crate::config::options::database::DatabaseArgs;
use crate::config::options::migrate::{ALL_EVENT_TYPES, queue_name};
use crate::config::options::routing::{self, DeclaredRoute, RoutingArgs};
use crate::config::options::run::{Job, ReceiveArgs, RunArgs};
use crate::config::options::usage::BadUsage;
use crate::transport::inbox::{InboxName, members};
use crate::transport::{INBOX_PREFIX, KAFKA_PREFIX, Kind};

/// The schema in which the client packages look for an inbox.
pub(crate) const DEFAULT_INBOX: &str = "inbox";

/// An outbox or an inbox.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) service: String,
    pub(crate) schema: String,
    pub(crate) database: DatabaseArgs,
    pub(crate) routes: Vec<DeclaredRoute>,
    /// `None` for an outbox.
    pub(crate) inbox: Option<Inbox>,
    /// Whether the command works on it. The others are only its neighbours.
    pub(crate) is_selected: bool,
    /// A Rust service runs it, so its settings have no routes, and `routes` are those that the service takes.
    is_in_service: bool,
    settings: Settings,
    pub(super) keys: Vec<WrittenKey>,
}

/// What an inbox takes, and from where.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    /// Empty if it takes all.
    pub(crate) event_types: Vec<String>,
    pub(crate) requires_apply: bool,
    pub(crate) queues: Vec<String>,
    /// The SNS topics that feed its queues.
    sns_topics: Vec<String>,
    pub(crate) kafka_topics: Vec<String>,
    pub(crate) kafka_group: Option<String>,
}

/// A table of `outbox.toml`.
#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    pub(crate) service: String,
    pub(crate) schema: String,
    pub(crate) is_inbox: bool,
    /// Including those of its service, and of the top of the file.
    pub(crate) settings: Settings,
    /// The keys of those three tables, as the file has them.
    pub(crate) keys: Vec<WrittenKey>,
}

impl Inbox {
    fn new(settings: &Settings) -> Self {
        let event_types = written(settings, "event-type");
        let takes_all = event_types.iter().any(|name| name == ALL_EVENT_TYPES);
        let topics = written(settings, "kafka-topic").iter().flat_map(|list| list.split(',')).flat_map(words);
        let topics = topics.map(|topic| topic.strip_prefix(KAFKA_PREFIX).unwrap_or(topic).to_owned());
        let sns_topics = written(settings, "subscribed-to").iter().flat_map(|list| entries(list));

        Self {
            event_types: if takes_all { Vec::new() } else { event_types.to_vec() },
            requires_apply: written(settings, "require-apply").iter().all(|text| boolean(text) != Ok(false)),
            queues: routing::queue_urls(written(settings, "queue-url")),
            sns_topics: sns_topics.map(str::to_owned).collect(),
            kafka_topics: topics.collect(),
            kafka_group: written(settings, "kafka-group").first().cloned(),
        }
    }

    /// Whether it reads queues or topics.
    pub(crate) const fn has_receiver(&self) -> bool {
        !self.queues.is_empty() || !self.kafka_topics.is_empty()
    }

    /// Its queues that none of these destinations leads to. The file does not say which queue is subscribed to
    /// which topic, so each topic accounts for one, and if that leaves any, all candidates are returned.
    pub(super) fn unfed_queues(&self, destinations: &BTreeSet<&str>) -> Vec<&str> {
        let is_fed = |name: &str| destinations.iter().any(|destination| destination.trim_end_matches('/') == name);
        let without_route: Vec<_> = self.queues.iter().map(String::as_str).filter(|queue| !is_fed(queue)).collect();
        let fed_topics = self.sns_topics.iter().filter(|topic| is_fed(topic)).count();

        if without_route.len() > fed_topics { without_route } else { Vec::new() }
    }

    /// Whether it receives what is sent to this queue or topic.
    fn receives(&self, destination: &str) -> bool {
        let topic = destination.strip_prefix(KAFKA_PREFIX);
        self.queues.iter().chain(&self.sns_topics).any(|name| name == destination.trim_end_matches('/'))
            || self.kafka_topics.iter().any(|own| Some(own.as_str()) == topic)
    }
}

impl Part {
    /// The only part of a system without a file. Its command's options say the rest.
    pub(super) fn alone(database: DatabaseArgs) -> Self {
        Self {
            service: "default".to_owned(),
            schema: database.schema().unwrap_or_default().to_owned(),
            database,
            routes: Vec::new(),
            inbox: None,
            is_selected: true,
            is_in_service: false,
            settings: Settings::new(),
            keys: Vec::new(),
        }
    }

    /// `services` knows the databases by name.
    pub(crate) fn new(declared: Declaration, services: &DatabaseArgs, is_selected: bool) -> Result<Self, BadUsage> {
        let Declaration { service, schema, is_inbox, settings, keys } = declared;
        let routes = declared_routes(&settings, is_inbox);
        let database = services.named(&service, Some(&schema))?;
        let inbox = is_inbox.then(|| Inbox::new(&settings));
        Ok(Self { service, schema, database, routes, inbox, is_selected, is_in_service: false, settings, keys })
    }

    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.service, self.schema)
    }

    /// How any service's route can name this inbox.
    pub(crate) fn address(&self) -> String {
        format!("{INBOX_PREFIX}{}@{}", self.schema, self.service)
    }

    pub(crate) const fn is_inbox(&self) -> bool {
        self.inbox.is_some()
    }

    pub(crate) fn has_receiver(&self) -> bool {
        self.inbox.as_ref().is_some_and(Inbox::has_receiver)
    }

    pub(crate) fn has_embedded_handler(&self) -> bool {
        written(&self.settings, "embedded-handler").iter().any(|text| boolean(text) == Ok(true))
    }

    pub(super) fn allows_another(&self) -> bool {
        written(&self.settings, "another").iter().any(|text| boolean(text) == Ok(true))
    }

    /// The aggregate types of an outbox that its own service handles.
    pub(crate) fn required_types(&self) -> &[String] {
        written(&self.settings, "require-apply-for")
    }

    /// The aggregate types of an outbox that are declared to share no aggregate id.
    pub(crate) fn disjoint_types(&self) -> &[String] {
        written(&self.settings, "disjoint-aggregate-ids")
    }

    /// The names of the queues that an inbox has taken over, apart from those whose variable is not set.
    pub(crate) fn taken_over_queues(&self) -> Vec<String> {
        let queues = written(&self.settings, "taken-over-queue").iter().filter(|queue| !queue.contains("${"));
        queues.filter_map(|queue| queue_name(queue).ok()).collect()
    }

    /// A taken-over queue that is not among the inbox's own. `None` also if the file does not name all of those.
    pub(super) fn unread_taken_over_queue(&self) -> Option<String> {
        let own = self.inbox.iter().flat_map(|inbox| &inbox.queues).map(|queue| queue_name(queue).ok());
        let own = own.collect::<Option<Vec<_>>>().filter(|names| !names.is_empty())?;
        self.taken_over_queues().into_iter().find(|queue| !own.contains(queue))
    }

    /// Empty for an outbox, and for an inbox that takes all.
    pub(crate) fn event_types(&self) -> &[String] {
        self.inbox.as_ref().map_or(&[], |inbox| &inbox.event_types)
    }

    /// Its settings, as the options of a command. Fails if one of those needs a variable that is not set.
    pub(crate) fn options<T: Args>(&self) -> Result<T, BadUsage> {
        let has_webhook = self.routes.iter().any(|route| Kind::Webhook.matches(&route.destination));
        let mut settings = self.settings.clone();
        // A secret at the top of the file is meant for the parts that have a webhook.
        settings.retain(|key, _| has_webhook || !key.starts_with("webhook-"));
        settings::fill(&settings, &self.name())
    }

    /// What its own settings say of its job. [`System::job`](super::System::job) adds the rest.
    pub(super) fn job(&self) -> Result<Job, BadUsage> {
        let embed = |routing: &mut RoutingArgs| {
            if self.is_in_service {
                routing.embed(&self.routes);
            }
        };
        let mut job = if self.has_receiver() {
            let mut args = self.options::<ReceiveArgs>()?;
            embed(args.routing());
            args.job(&self.database)?
        } else {
            let mut args = self.options::<RunArgs>()?;
            embed(args.routing());
            args.job(&self.database)
        };

        if self.is_inbox() && !self.has_setting("lease") {
            job.setup.config.fit_to_timeout();
        }
        Ok(job)
    }

    /// The same part as a Rust service runs it: with only these routes, and perhaps without its queues.
    pub(crate) fn in_service(&self, routes: Vec<DeclaredRoute>, receives: bool) -> Self {
        // Without their keys, the variables of what it does not use need no value.
        let is_unused = |key: &str| match key {
            "queue-url" | "visibility-timeout" => !receives,
            "route" | "listen" => true,
            _ => key.starts_with("kafka-") || key.starts_with("webhook"),
        };
        Self { routes, is_in_service: true, ..self.changed(|settings| settings.retain(|key, _| !is_unused(key))) }
    }

    /// The same part with other settings.
    pub(crate) fn changed(&self, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = self.settings.clone();
        change(&mut settings);
        let inbox = self.inbox.as_ref().map(|_| Inbox::new(&settings));
        Self { routes: declared_routes(&settings, self.is_inbox()), inbox, settings, ..self.clone() }
    }

    /// One setting, for a command that needs no other.
    pub(crate) fn setting(&self, key: &str) -> Result<Option<&str>, BadUsage> {
        Ok(settings::resolved(&self.settings, key)?.first().map(String::as_str))
    }

    pub(crate) fn has_setting(&self, key: &str) -> bool {
        self.settings.contains_key(key)
    }

    /// The queues, topics, inboxes and webhooks that it sends to, as its routes name them.
    pub(crate) fn destinations(&self) -> impl Iterator<Item = &str> {
        self.routes.iter().flat_map(|route| members(&route.destination))
    }

    /// Whether it gets what `outbox` sends to this one queue, topic or inbox.
    pub(crate) fn reads(&self, outbox: &Self, destination: &str) -> bool {
        let Some(inbox) = &self.inbox else { return false };
        match InboxName::parse(destination) {
            Ok(InboxName { schema, database }) => {
                schema == self.schema && database.unwrap_or(&outbox.service) == self.service
            }
            Err(_) => inbox.receives(destination),
        }
    }
}

fn declared_routes(settings: &Settings, is_inbox: bool) -> Vec<DeclaredRoute> {
    let first = |key| written(settings, key).first().map(String::as_str);
    routing::declared(
        // An inbox reads its queues.
        first("queue-url").filter(|_| !is_inbox),
        first("webhook"),
        written(settings, "route"),
        if is_inbox { &[] } else { written(settings, "kafka-debezium") },
    )
}
