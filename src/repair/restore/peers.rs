//! Connects to the other services, and pairs them with the restored inboxes and outboxes.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::error::{RestoreError, at};
use super::link::{Link, LinkEnd, LinkPurpose};
use super::local::{self, Local};
use super::report::{Decision, Kind, Topic, listed};
use super::request::{Filter, Peer, Request};
use super::survey::TopicFilters;
use super::syntax::Syntax;
use crate::model::locator::Locator;
use crate::model::shell::shell_word;
use crate::registry::consumers;
use crate::schema::SchemaError;
use crate::store::{Login, Store};
use crate::transport::INBOX_PREFIX;
use crate::{inbox, inspect, schema, transport};

/// Pairs each producer with the inboxes that it has recorded, or that have messages from it. An outbox of
/// the restored database need not be named.
pub(super) async fn producers(request: &Request, locals: &[Local]) -> Result<Vec<Link>, RestoreError> {
    let mut links: Vec<Link> = Vec::new();
    for peer in &request.producers {
        let mut inboxes = candidates(peer, locals, Kind::Inbox)?;
        let (store, source) = open_producer(peer).await?;
        let recorded = consumers::recorded(&store).await.map_err(at(&format!("producer {}", peer.name)))?;

        let feeds = |index: &usize| {
            let inbox = &locals[*index];
            inbox.has_received_from(&source)
                || recorded.iter().any(|consumer| consumer.inbox_source.as_ref() == Some(&inbox.report.source))
        };
        if inboxes.iter().any(feeds) {
            inboxes.retain(feeds);
        }

        for index in inboxes {
            if let Some(other) = links.iter().find(|link| link.local == index && link.source == source) {
                return Err(RestoreError::Request(format!(
                    "{} and {} both have source {source}: check their URLs, and name each producer of {} once",
                    other.peer, peer.name, locals[index].subject
                )));
            }
            links.push(inbound(request, peer, (&store, &source), locals, index));
        }
    }

    for outbox in locals.iter().filter(|local| !local.is_inbox()) {
        let (schema, source) = (&outbox.report.schema, &outbox.report.source);
        let recorded = consumers::recorded(&outbox.store).await.map_err(at(&outbox.subject))?;
        let feeds = |inbox: &Local| {
            let name = format!("{INBOX_PREFIX}{}", inbox.report.schema);
            inbox.has_received_from(source) || inbox.is_inbox() && recorded.iter().any(|it| it.is_named(&name))
        };

        for index in (0..locals.len()).filter(|index| feeds(&locals[*index])) {
            let is_named = links.iter().any(|link| link.local == index && link.source == *source);
            if !is_named && !request.ignored_sources.contains(source) {
                links.push(Link {
                    syntax: Syntax::KeysOf(format!(
                        "--producer own,url-env=DATABASE_URL,schema={schema},inbox={}",
                        locals[index].report.schema
                    )),
                    ..inbound(request, &own(outbox), (&outbox.store, source), locals, index)
                });
            }
        }
    }
    Ok(links)
}

fn own(outbox: &Local) -> Peer {
    Peer {
        name: outbox.subject.clone(),
        login: outbox.login.clone(),
        locator: outbox.locator.clone(),
        has_schema: true,
        local_schema: None,
        source: None,
        marks_name: None,
        filter: Filter::default(),
        excluded_before: None,
        file: None,
    }
}

fn inbound(request: &Request, peer: &Peer, (store, source): (&Store, &str), locals: &[Local], index: usize) -> Link {
    let inbox = &locals[index];
    let has_choice = locals.iter().filter(|local| local.is_inbox()).count() > 1;
    let choice = if has_choice { format!(",inbox={}", inbox.report.schema) } else { String::new() };
    Link {
        subject: format!("{}, from {}", inbox.subject, peer.name),
        peer: peer.name.clone(),
        syntax: Syntax::KeysOf(format!("--producer {}{choice}", peer.name)),
        local: index,
        producer: LinkEnd { store: store.clone(), locator: peer.locator.clone() },
        consumer: LinkEnd { store: inbox.store.clone(), locator: inbox.locator.clone() },
        has_inbox: true,
        source: source.to_owned(),
        marks_name: None,
        filter: peer.filter.clone(),
        file: peer.file.clone(),
        purpose: LinkPurpose::Restore,
        histories: None,
        excluded_before: peer.excluded_before,
        overrides: request.overrides,
        waits: Arc::default(),
        topic_filters: TopicFilters::default(),
    }
}

/// Returns its outbox and its source.
async fn open_producer(peer: &Peer) -> Result<(Store, String), RestoreError> {
    let subject = &format!("producer {}", peer.name);
    let store = connect(peer, None, subject).await?;
    let place = inspect::surroundings(&store).await.map_err(at(subject))?;
    if !place.has_outbox || inbox::is_inbox(&store).await.map_err(at(subject))? {
        let others = if place.others.is_empty() { String::new() } else { format!(" (try {})", listed(&place.others)) };
        return Err(at(subject)(format!("{} has no outbox: check its URL and `schema=`{others}", place.place())));
    }
    schema::check_schema(&store).await.map_err(at(subject))?;
    store.check_writable().await.map_err(at(subject))?;
    if !local::privileges(&store).await.map_err(at(subject))?.is_operator {
        return Err(at(subject)(
            "this login lacks the operator role, which a backfill needs: see docs/operations/security.md",
        ));
    }
    let source = match &peer.source {
        Some(source) => source.clone(),
        None => schema::source(&store).await.map_err(at(subject))?,
    };
    Ok((store, source))
}

async fn connect(peer: &Peer, schema: Option<&str>, subject: &str) -> Result<Store, RestoreError> {
    // A name must never lead to another schema's outbox.
    let login = schema.into_iter().fold(peer.login.clone(), Login::in_schema);
    let opened = Store::log_in_by(login, 1).await;
    opened.map_err(|error| at(subject)(error.naming("its database URL")))
}

/// The indexes of the inboxes or outboxes that a service can belong to.
fn candidates(peer: &Peer, locals: &[Local], kind: Kind) -> Result<Vec<usize>, RestoreError> {
    let (role, key) = if kind == Kind::Inbox { ("--producer", "inbox") } else { ("--consumer", "outbox") };
    let mut found: Vec<_> = (0..locals.len()).filter(|index| locals[*index].report.kind == kind).collect();
    let names = listed(found.iter().map(|index| &locals[*index].report.schema));
    found.retain(|index| peer.local_schema.as_ref().is_none_or(|name| *name == locals[*index].report.schema));
    // What selects messages for one inbox would send them to the others too.
    let needs_one = kind == Kind::Outbox || Filter { since: None, ..peer.filter.clone() } != Filter::default();
    let problem = match found.len() {
        _ if names.is_empty() => format!("this database has no {key}: set DATABASE_URL to the restored database"),
        0 => format!("`{key}=` names no {key} of this database: choose one of {names}"),
        2.. if needs_one => format!("this database has more than one {key}: add `{key}=` with one of {names}"),
        _ => return Ok(found),
    };
    Err(RestoreError::Request(format!("{role} {}: {problem}", peer.name)))
}

/// Pairs each consumer with its outbox.
pub(super) async fn consumers(request: &Request, locals: &[Local]) -> Result<Vec<Link>, RestoreError> {
    let mut links = Vec::new();
    for peer in &request.consumers {
        let index = candidates(peer, locals, Kind::Outbox)?[0];
        let (outbox, subject) = (&locals[index], format!("consumer {}", peer.name));

        let store = open_consumer(peer, &subject).await?;
        let schema = inspect::surroundings(&store).await.map_err(at(&subject))?.schema;

        links.push(Link {
            has_inbox: inbox::is_inbox(&store).await.map_err(at(&subject))?,
            subject,
            peer: peer.name.clone(),
            syntax: Syntax::KeysOf(format!("--consumer {}", peer.name)),
            local: index,
            producer: LinkEnd { store: outbox.store.clone(), locator: outbox.locator.clone() },
            consumer: LinkEnd { store, locator: Locator { schema, ..peer.locator.clone() } },
            source: peer.source.clone().unwrap_or_else(|| outbox.report.source.clone()),
            marks_name: peer.marks_name.clone(),
            filter: peer.filter.clone(),
            file: peer.file.clone(),
            purpose: LinkPurpose::Restore,
            histories: None,
            excluded_before: peer.excluded_before,
            overrides: request.overrides,
            waits: Arc::default(),
            topic_filters: TopicFilters::default(),
        });
    }
    Ok(links)
}

/// Without a schema, it takes the only inbox or record that the database has.
async fn open_consumer(peer: &Peer, subject: &str) -> Result<Store, RestoreError> {
    let mut store = connect(peer, None, subject).await?;
    let mut locator = peer.locator.clone();
    let mut found = local::schemas(&store).await.map_err(at(subject))?;
    found.retain(|schema| schema.kind != Kind::Outbox);
    if let ([only], false) = (&found[..], peer.has_schema) {
        store.close().await;
        store = connect(peer, Some(&only.name), subject).await?;
        locator = locator.in_schema(&only.name);
    }
    if inbox::is_inbox(&store).await.map_err(at(subject))?
        && let Err(SchemaError::Older { found, known }) = schema::check_schema(&store).await
    {
        return Err(at(subject)(format!(
            "its inbox has schema version {found}, and this program needs {known}: run {} before the \
             backfill, so that it recognizes replays",
            locator.command("migrate")
        )));
    }
    Ok(store)
}

/// The senders of an inbox that no link covers.
pub(super) fn uncovered<'a>(request: &Request, inbox: &Local, links: impl Iterator<Item = &'a Link>) -> Vec<Decision> {
    let covered: BTreeSet<_> = links.map(|link| &link.source).collect();
    let is_open = |source| !covered.contains(source) && !request.ignored_sources.contains(source);

    let decisions =
        inbox.senders.iter().filter(|sender| !sender.has_position && is_open(&sender.source)).map(|sender| {
            let source = &sender.source;
            let kind = if sender.is_outbox { Topic::NoProducer } else { Topic::ForeignSource };
            let remedy = if sender.is_outbox {
                "name its outbox with --producer (its `source` command prints this name). If it has sent nothing since \
             the backup"
            } else if transport::Kind::Kafka.matches(source) {
                "the backup is from before this inbox stored its positions, so rewind the stopped receivers' group to \
             that time with `kafka-consumer-groups.sh --reset-offsets`. After that"
            } else {
                "no outbox sent them, so ask their producer to repeat what it has sent since the backup. After that"
            };
            let word = shell_word(source);
            let text =
                format!("messages of source {source} are not backfilled: {remedy}, pass `--ignore-source {word}`");
            Decision::new(kind, &inbox.subject, text)
        });

    let mut decisions: Vec<_> = decisions.collect();
    if inbox.senders.is_empty() && covered.is_empty() {
        let schema = &inbox.report.schema;
        let text = format!(
            "it had received nothing at the time of the backup: name each of its producers, as in `--producer \
             NAME,inbox={schema}`. If it has none, pass `--ignore-schema {schema}`"
        );
        decisions.push(Decision::new(Topic::NoProducer, &inbox.subject, text));
    }
    decisions
}
