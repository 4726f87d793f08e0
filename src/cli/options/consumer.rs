//! How an operator names the consumer of a direct route.

use std::fmt;

use crate::config::input::values::unquoted;
use crate::config::options::usage::BadUsage;
use crate::config::system::{Part, System};
use crate::registry::consumers::Consumer;
use crate::registry::consumers::changes::ALL_TYPES;
use crate::transport::Kind;
use crate::transport::inbox::{InboxName, is_database_name, members};

/// An inbox as a route names it, or with `outbox.toml`, `SERVICE` or `SERVICE.SCHEMA`.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerName(String);

/// What one outbox of the file sends to an inbox.
#[derive(Clone, Debug)]
pub(crate) struct Routed {
    /// Its name on the route.
    pub(crate) inbox: String,
    pub(crate) aggregate_types: Vec<String>,
}

impl fmt::Display for ConsumerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl ConsumerName {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let name = unquoted(text.trim());
        let (service, schema) = name.split_once('.').unwrap_or((name, "inbox"));
        let as_route = if Kind::Inbox.matches(name) { name.to_owned() } else { format!("inbox:{schema}") };
        if InboxName::parse(&as_route).is_ok() && (Kind::Inbox.matches(name) || is_database_name(service)) {
            return Ok(Self(name.to_owned()));
        }
        Err("name one inbox as its route does, such as inbox:mail, or name its service in outbox.toml".to_owned())
    }

    /// Without a file, only the route's own name for it is known.
    pub(crate) fn on_route(&self) -> Result<&str, BadUsage> {
        if Kind::Inbox.matches(&self.0) {
            return Ok(&self.0);
        }
        Err(BadUsage::new(format!(
            "without outbox.toml, `{self}` names no inbox: write inbox:SCHEMA or inbox:SCHEMA@NAME, as the route does"
        )))
    }

    /// Whether it means the inbox that `outbox` knows by this name.
    fn means(&self, outbox: &Part, inbox: &str) -> bool {
        let Ok(InboxName { schema, database }) = InboxName::parse(inbox) else { return false };
        let service = database.unwrap_or(&outbox.service);
        [inbox, service, &format!("{service}.{schema}"), &format!("inbox:{schema}@{service}")].contains(&&*self.0)
    }

    fn only<T>(&self, found: Vec<T>, name: impl Fn(&T) -> &str) -> Result<Option<T>, BadUsage> {
        if found.len() > 1 {
            let names = found.iter().map(name).collect::<Vec<_>>().join(", ");
            return Err(BadUsage::new(format!("{self} has several inboxes: name one of {names}")));
        }
        Ok(found.into_iter().next())
    }

    /// What the direct routes of this outbox in the file send to it.
    pub(crate) fn routed(&self, outbox: &Part) -> Result<Option<Routed>, BadUsage> {
        let mut found: Vec<Routed> = Vec::new();
        for route in &outbox.routes {
            let aggregate_type = route.aggregate_type.as_deref().unwrap_or(ALL_TYPES).to_owned();
            for inbox in members(&route.destination).filter(|inbox| self.means(outbox, inbox)) {
                match found.iter_mut().find(|routed| routed.inbox == inbox) {
                    Some(routed) => routed.aggregate_types.push(aggregate_type.clone()),
                    None => {
                        found.push(Routed { inbox: inbox.to_owned(), aggregate_types: vec![aggregate_type.clone()] });
                    }
                }
            }
        }
        self.only(found, |routed| &routed.inbox)
    }

    /// Its record among those of this outbox.
    pub(crate) fn recorded(&self, outbox: &Part, consumers: Vec<Consumer>) -> Result<Option<Consumer>, BadUsage> {
        let is_meant = |it: &Consumer| it.next_name.iter().chain([&it.inbox]).any(|name| self.means(outbox, name));
        self.only(consumers.into_iter().filter(is_meant).collect(), |consumer| &consumer.inbox)
    }

    /// The [`producers`] whose direct routes in the file have it. Never empty.
    pub(crate) fn senders<'s>(&self, system: &'s System) -> Result<Vec<(&'s Part, Routed)>, BadUsage> {
        let mut senders = Vec::new();
        for outbox in producers(system) {
            senders.extend(self.routed(outbox)?.map(|routed| (outbox, routed)));
        }
        if senders.is_empty() {
            return Err(BadUsage::new(format!(
                "no direct route of the selected outboxes in outbox.toml has {self}: add it to a route first. A \
                 consumer behind a broker has no record, see docs/operations/repairing.md"
            )));
        }
        Ok(senders)
    }
}

/// The outboxes that keep the record: the selected ones. If one service that receives is selected, as by
/// `OUTBOX_SERVICE`, its own outbox may not be meant, so its producers count too. Without any outbox, it is the
/// selected inboxes, of which a command then says what they are.
pub(crate) fn producers(system: &System) -> Vec<&Part> {
    let links = system.links();
    let feeds_selected =
        |outbox: &Part| links.iter().any(|link| link.inbox.is_selected && std::ptr::eq(link.outbox, outbox));
    let outboxes: Vec<_> = system.outboxes().filter(|outbox| outbox.is_selected || feeds_selected(outbox)).collect();
    if outboxes.is_empty() { system.selected() } else { outboxes }
}
