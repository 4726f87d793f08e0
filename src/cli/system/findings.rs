//! What only the whole system shows.

use std::collections::{BTreeMap, BTreeSet};

use super::invocation::Invocation;
use super::topology::{System, Unit};
use crate::cli::failure::BadUsage;
use crate::cli::options::database::DatabaseArgs;
use crate::display::sentence::sentence;
use crate::inbox::subscription::{self, Subscription, unversioned};
use crate::model::check::{Check, State};
use crate::store::Store;
use crate::transport::Kind;
use crate::transport::inbox::{InboxName, members};
use crate::{inspect, schema};

/// An outbox with more unconsumed types names only the first ones.
const MAX_TYPES: usize = 20;

/// The findings about these units that need no database.
pub(super) fn of_file(system: &System, units: &[Unit]) -> Vec<Check> {
    let findings = |unit: &Unit| if unit.is_inbox { sources(system, unit) } else { routes(system, unit) };
    units.iter().flat_map(findings).collect()
}

fn sources(system: &System, inbox: &Unit) -> Vec<Check> {
    let shared = [("queue-url", "queue"), ("kafka-group", "consumer group")].into_iter().filter_map(|(key, noun)| {
        let value = |unit: &Unit| unit.values(key).first().map(|it| it.trim_end_matches('/').to_owned());
        let (own, name) = (value(inbox)?, inbox.name());
        let other = system.inboxes().find(|it| it.name() != name && value(it).as_ref() == Some(&own))?.name();
        let finding =
            format!("{name} shares its {noun} with {other}, so each gets only part of the messages: give it its own");
        Some(Check::new("sources", State::Problem, finding))
    });
    let is_fed = inbox.has_receiver() || system.links().iter().any(|link| link.inbox.name() == inbox.name());
    let finding = format!(
        "nothing in the file sends to {}: add {} to a route, unless its events come from outside",
        inbox.name(),
        inbox.address()
    );
    shared.chain((!is_fed).then(|| Check::new("sources", State::Warning, finding))).collect()
}

/// A copied URL would make two inboxes one, and the second would get nothing.
pub(super) fn ensure_distinct(invocation: &Invocation, system: &System) -> Result<(), BadUsage> {
    let mut places = BTreeMap::new();
    for unit in &system.units {
        // A command needs only the URLs of what it works on.
        let Ok(url) = invocation.database_of(unit)?.url() else { continue };
        if let Some(other) = places.insert((url, &unit.schema), unit.name()) {
            let remedy = "give each service its own database, or its own schemas";
            return Err(BadUsage::new(format!("{other} and {} have the same database URL: {remedy}", unit.name())));
        }
    }
    Ok(())
}

/// Fails if the inbox discards event types that the file wants, which nothing else would show.
pub(super) async fn ensure_nothing_is_discarded(inbox: &Unit, database: &DatabaseArgs) -> anyhow::Result<()> {
    let store = Store::log_in_by(database.login()?, 1).await?;
    let taken = subscription::read(&store).await;
    store.close().await;
    anyhow::ensure!(
        taken?.covers(&Subscription::new(inbox.event_types())),
        "{} discards event types that the file wants: run `outbox migrate`, and then `outbox reconcile`",
        inbox.name()
    );
    Ok(())
}

fn routes(system: &System, outbox: &Unit) -> Vec<Check> {
    let (mut checks, name) = (Vec::new(), outbox.name());
    let destinations: BTreeSet<_> = outbox.routes().into_iter().map(|(_, to)| to).collect();
    for to in destinations.iter().filter(|to| !Kind::Webhook.matches(to)).flat_map(|to| members(to)) {
        let readers = system.readers(outbox, to);
        let service = InboxName::parse(to).ok().map(|inbox| inbox.database.unwrap_or(&outbox.service));
        if readers.is_empty() && service.is_some_and(|service| system.services.contains_key(service)) {
            let known: Vec<_> = system.inboxes().map(Unit::address).collect();
            let finding =
                format!("{name} sends to {to}, which the file lacks: add it, or choose among [{}]", known.join(", "));
            checks.push(Check::new("consumers", State::Problem, finding));
        } else if readers.is_empty() {
            let finding =
                format!("no inbox in the file reads {to}, to which {name} sends: unless another system does, add one");
            checks.push(Check::new("consumers", State::Warning, finding));
        }
        // A direct route to an inbox of its own is deliberate, as between two modules.
        for inbox in readers.iter().filter(|inbox| service.is_none() && inbox.service == outbox.service) {
            let finding = format!(
                "{} receives its service's own events through {to}: unless it needs them, send them elsewhere",
                inbox.name()
            );
            checks.push(Check::new("own events", State::Warning, finding));
        }
    }
    checks
}

/// Compares the file with the databases of these units.
pub(super) async fn of_databases(invocation: &Invocation, system: &System, units: &[Unit]) -> Vec<Check> {
    let (mut checks, mut sources) = (Vec::new(), BTreeMap::new());
    for unit in units {
        let read = async {
            let store = Store::log_in_by(invocation.database_of(unit)?.login()?, 1).await?;
            let types = if unit.is_inbox {
                stored_settings(unit, &store).await.map(Vec::from_iter)
            } else {
                sent_types(system, unit, &store).await
            };
            let source = schema::source(&store).await;
            store.close().await;
            anyhow::Ok((types?, source?))
        };
        let name = unit.name();
        match Box::pin(read).await {
            Ok((types, source)) => {
                checks.extend(types);
                checks.extend(sources.insert(source, name.clone()).map(|other| {
                    let finding =
                        format!("{other} and {name} are the same, or one is a copy: check their database URLs");
                    Check::new("databases", State::Problem, finding)
                }));
            }
            Err(error) => checks.push(Check::new("databases", State::Unknown, format!("{name}: {}", sentence(&error)))),
        }
    }
    checks
}

async fn stored_settings(inbox: &Unit, store: &Store) -> anyhow::Result<Option<Check>> {
    let (taken, wanted) = (subscription::read(store).await?, Subscription::new(inbox.event_types()));
    let difference = if !taken.covers(&wanted) || taken.takes_all() != wanted.takes_all() {
        "takes other event types"
    } else if crate::inbox::requires_apply(store).await? != inbox.requires_apply() {
        "has another `require-apply`"
    } else {
        let finding = format!(
            "{} also takes {}: add that to the file, or list the other types with `outbox migrate --service={} \
             --schema={} --inbox --event-type`",
            inbox.name(),
            taken.beyond(&wanted).join(", "),
            inbox.service,
            inbox.schema
        );
        return Ok((taken != wanted).then(|| Check::new("inbox settings", State::Warning, finding)));
    };
    let finding = format!("{} {difference} than the file says: run `outbox migrate`", inbox.name());
    Ok(Some(Check::new("inbox settings", State::Problem, finding)))
}

async fn sent_types(system: &System, outbox: &Unit, store: &Store) -> anyhow::Result<Vec<Check>> {
    let (types, routes) = (inspect::lookup::recent_types(store).await?, outbox.routes());
    let sent: BTreeSet<_> = types.iter().map(|(_, event_type)| unversioned(event_type)).collect();
    let (mut findings, mut unconsumed) = (BTreeSet::new(), Vec::new());
    for (aggregate_type, event_type) in &types {
        let route = routes.iter().find(|(name, _)| name.as_ref().is_none_or(|name| name == aggregate_type));
        let readers = route.map(|(_, to)| system.readers(outbox, to)).unwrap_or_default();
        let (taking, discarding): (Vec<_>, Vec<_>) =
            readers.into_iter().partition(|inbox| Subscription::new(inbox.event_types()).takes(event_type));
        // A type without a route, and a destination without readers, have findings of their own.
        if taking.is_empty() && !discarding.is_empty() && unconsumed.len() < MAX_TYPES {
            unconsumed.push(event_type.as_str());
        }
        for inbox in discarding {
            let mut unsent = inbox.event_types().iter().filter(|name| !sent.contains(unversioned(name)));
            findings.extend(unsent.find(|name| are_alike(name, event_type)).map(|name| {
                format!(
                    "{} discards {event_type}, but lists {name}: check the spelling in its `event-type`",
                    inbox.name()
                )
            }));
        }
    }
    let finding = format!(
        "no inbox takes {} of {}: if one should, add it to its `event-type`",
        unconsumed.join(", "),
        outbox.name()
    );
    let findings = findings.into_iter().take(MAX_TYPES).chain((!unconsumed.is_empty()).then_some(finding));
    Ok(findings.map(|finding| Check::new("event types", State::Warning, finding)).collect())
}

/// Whether one event type could be a misspelling of the other.
fn are_alike(one: &str, other: &str) -> bool {
    strsim::osa_distance(&unversioned(one).to_lowercase(), &unversioned(other).to_lowercase()) <= 2
}
