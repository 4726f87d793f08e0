//! Which of an outbox's messages are meant for one consumer, by the outbox's record of its consumers and
//! by `outbox.toml`. A reconciliation and a restore share this rule. It infers nothing, and does no I/O.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};

use super::producer::Written;
use crate::registry::consumers::{Consumer, ConsumerRoute};
use crate::transport::Kind;
use crate::transport::inbox::members;

/// Stands for the destination of a message that an older version sent.
pub(crate) const UNRECORDED: &str = "unrecorded";

/// What `outbox.toml` sends from one outbox to one inbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileLink {
    /// The queues, topics and inboxes that lead there, as holds name them.
    pub(crate) destinations: BTreeSet<String>,
    /// Empty if it gets all.
    pub(crate) aggregate_types: BTreeSet<String>,
    /// The ARN of each topic that the outbox sends to.
    pub(crate) topic_arns: BTreeSet<String>,
    /// The names of the inbox's queues.
    pub(crate) queues: BTreeSet<String>,
}

/// What the file and the operator say about a consumer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Description {
    pub(crate) file: Option<FileLink>,
    /// Further destinations that it reads, as holds name them.
    pub(crate) destinations: BTreeSet<String>,
    /// Further aggregate types that it takes.
    pub(crate) aggregate_types: BTreeSet<String>,
}

/// Whether a message is meant for the consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Intent {
    Meant,
    /// The consumer does not take its aggregate type.
    OtherType,
    /// It was sent before the start that `outbox consumer add` has declared.
    BeforeStart,
    /// It went elsewhere, and nothing says whether the consumer should have got it too.
    SentWithout,
    /// Nothing says whether the consumer reads its destination.
    Unknown,
}

impl Intent {
    /// Whether the record or the file rules the message out.
    pub(crate) const fn is_excluded(self) -> bool {
        matches!(self, Self::OtherType | Self::BeforeStart)
    }
}

/// All that is known about one consumer of an outbox.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expectation {
    record: Option<Consumer>,
    file: Option<FileLink>,
    aggregate_types: BTreeSet<String>,
    /// The destinations that lead to the consumer.
    names: BTreeSet<String>,
    /// The recorded inboxes that are known to be other consumers.
    other_inboxes: BTreeSet<String>,
}

impl Expectation {
    /// `inbox_source` is the consumer's own source, or `None` if it has no inbox.
    pub(crate) fn new(description: Description, recorded: &[Consumer], inbox_source: Option<&str>) -> Self {
        let record = inbox_source.and_then(|source| find_record(&description, recorded, source)).cloned();
        let Description { file, destinations: mut names, aggregate_types } = description;
        names.extend(file.iter().flat_map(|file| file.destinations.clone()));
        names.extend(record.iter().map(|record| record.inbox.clone()));
        names.extend(record.iter().filter_map(|record| record.next_name.clone()));
        let others = recorded.iter().filter(|other| inbox_source.is_none_or(|own| has_other_source(other, own)));
        let other_inboxes = others.map(|other| other.inbox.clone()).collect();
        Self { record, file, aggregate_types, names, other_inboxes }
    }

    /// The outbox's record of this consumer.
    pub(crate) const fn record(&self) -> Option<&Consumer> {
        self.record.as_ref()
    }

    /// When the inbox's new server was noticed, if it gets nothing until `outbox restore` has run (P13).
    pub(crate) fn waiting_since(&self) -> Option<DateTime<Utc>> {
        self.record.as_ref().filter(|record| record.waits_for.is_some())?.suspected_at
    }

    /// The destinations that are known to lead to the consumer.
    pub(crate) const fn names(&self) -> &BTreeSet<String> {
        &self.names
    }

    /// Its name on a direct route, if that is known.
    pub(crate) fn inbox_name(&self) -> Option<&str> {
        let is_one_inbox = |name: &&String| Kind::Inbox.matches(name) && members(name).count() == 1;
        let recorded = self.record.as_ref().map(|record| &record.inbox);
        recorded.or_else(|| self.names.iter().find(is_one_inbox)).map(String::as_str)
    }

    /// The recorded routes that give the consumer this aggregate type.
    pub(crate) fn routes(&self, aggregate_type: &str) -> impl Iterator<Item = &ConsumerRoute> {
        let routes = self.record.iter().flat_map(|record| &record.routes);
        routes.filter(move |route| route.aggregate_type.as_deref().is_none_or(|name| name == aggregate_type))
    }

    /// Whether the record, the file or the operator says that the consumer takes this aggregate type.
    pub(crate) fn takes(&self, aggregate_type: &str) -> bool {
        let gives = |file: &FileLink| file.aggregate_types.is_empty() || file.aggregate_types.contains(aggregate_type);
        self.routes(aggregate_type).next().is_some()
            || self.file.as_ref().is_some_and(gives)
            || self.aggregate_types.contains(aggregate_type)
    }

    /// Whether `outbox consumer add` has said when the consumer began to take this aggregate type.
    pub(crate) fn has_declared_start(&self, aggregate_type: &str) -> bool {
        self.routes(aggregate_type).any(|route| route.is_declared)
    }

    pub(crate) fn intent(&self, message: &Written) -> Intent {
        let aggregate_type = message.aggregate_type.as_str();
        let destination = message.queue.as_deref().unwrap_or(UNRECORDED);
        let is_direct = Kind::Inbox.matches(destination);
        // After a move, the file has the former queue only among those that the inbox reads.
        let is_read = self.file.as_ref().is_some_and(|file| file.queues.contains(destination));
        let is_named = is_read || self.names.iter().any(|name| reaches(destination, name));

        if self.routes(aggregate_type).any(|route| covers(route, message)) || is_named && !is_direct {
            return Intent::Meant;
        }
        if self.has_declared_start(aggregate_type) {
            return Intent::BeforeStart;
        }
        if is_named {
            return Intent::Meant;
        }

        // It was stored once. If its type has moved to an inbox since, a resend would apply it again (P10).
        if message.is_applied {
            return Intent::OtherType;
        }

        // The record knows only direct routes.
        let is_described = self.file.is_some() || is_direct && self.record.is_some();
        if is_described {
            return if self.takes(aggregate_type) { Intent::SentWithout } else { Intent::OtherType };
        }

        let has_only_others = members(destination).all(|name| self.other_inboxes.contains(name));
        if is_direct && (has_only_others || self.inbox_name().is_some()) {
            Intent::SentWithout
        } else {
            Intent::Unknown
        }
    }
}

/// Whether what is sent to `destination` arrives at `name`. A route that has gained an inbox still leads
/// to those that it had.
pub(crate) fn reaches(destination: &str, name: &str) -> bool {
    members(name).all(|wanted| members(destination).any(|member| member == wanted))
}

/// A dispatcher with the previous route can finish its messages after a lease has recorded the new one.
/// Only a declared consumer is owed those.
fn covers(route: &ConsumerRoute, message: &Written) -> bool {
    let Some((since, sent_at)) = route.since.zip(message.done_at) else { return true };
    since <= if route.is_declared { sent_at } else { message.first_tried_at.unwrap_or(sent_at) }
}

fn has_other_source(consumer: &Consumer, source: &str) -> bool {
    consumer.inbox_source.as_ref().is_some_and(|recorded| recorded != source)
}

/// By the file's name for the inbox, else by the operator's, else by its source.
fn find_record<'c>(description: &Description, recorded: &'c [Consumer], source: &str) -> Option<&'c Consumer> {
    let only = |matches: &dyn Fn(&Consumer) -> bool| {
        let mut found = recorded.iter().filter(|consumer| matches(consumer));
        found.next().filter(|_| found.next().is_none())
    };
    let has_name = |consumer: &Consumer, names: &BTreeSet<String>| names.iter().any(|name| consumer.is_named(name));
    only(&|consumer| description.file.as_ref().is_some_and(|file| has_name(consumer, &file.destinations)))
        // After a typo, a restore would pay another inbox's debts to this one.
        .or_else(|| only(&|it| has_name(it, &description.destinations) && !has_other_source(it, source)))
        .or_else(|| only(&|consumer| consumer.inbox_source.as_deref() == Some(source)))
}

#[cfg(test)]
mod tests;
