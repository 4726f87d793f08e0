//! What only the whole system shows.

use std::collections::{BTreeMap, BTreeSet};

use super::reconciling::{ScheduleArgs, discarding_problem};
use super::{Link, Part, System, unused_keys};
use crate::config::input::values::{Span, bare, boolean};
use crate::config::options::usage::BadUsage;
use crate::display::sentence::sentence;
use crate::inbox::subscription::{self, Subscription};
use crate::inbox::takeover;
use crate::model::check::{Check, State};
use crate::model::event_type::unversioned;
use crate::publisher::Destination;
use crate::repair::reconcile::progress::FULL_INTERVAL;
use crate::repair::reconcile::retention::GRACE;
use crate::runtime::checks::{StartupCause, problems};
use crate::runtime::overtaking::{self, Way};
use crate::runtime::start::StartupFailed;
use crate::store::Store;
use crate::transport::Kind;
use crate::transport::inbox::{InboxName, members};
use crate::{inspect, schema};

/// An outbox with more unconsumed types names only the first ones.
const MAX_TYPES: usize = 20;

/// The findings about the selected parts that need no database.
pub(crate) fn of_file(system: &System) -> Vec<Check> {
    let findings = |part: &Part| {
        if part.is_inbox() {
            [sources(system, part), standard_queues(system, part), literal_variables(part)].concat()
        } else {
            let others = taken_source(system, part).into_iter().chain(schedule(system, part));
            [routes(system, part), listed_required_types(part), others.collect()].concat()
        }
    };
    let of_parts = system.selected().into_iter().flat_map(findings);
    of_parts.chain(overtaking_routes(system)).chain(unused_keys::checks(system)).collect()
}

/// Fails if the file alone proves a mistake of the selected parts.
pub(crate) fn ensure_no_problem(system: &System) -> Result<(), StartupFailed> {
    let problems = problems(&of_file(system));
    if problems.is_empty() { Ok(()) } else { Err(StartupFailed { problems, cause: StartupCause::Usage }) }
}

/// A problem for each outbox that reaches one inbox by several ways, if either is selected.
fn overtaking_routes(system: &System) -> Vec<Check> {
    let problem = |Link { outbox, inbox, destinations, .. }: &Link<'_>| {
        let mut ways = Vec::new();
        for route in &outbox.routes {
            let Some(aggregate_type) = &route.aggregate_type else { continue };
            let to_inbox = members(&route.destination).filter(|destination| destinations.contains(destination));
            ways.extend(to_inbox.map(|destination| Way { aggregate_type, destination }));
        }

        let declaration =
            |types: &[&str]| format!("set `disjoint-aggregate-ids = {types:?}` in [service.{}.outbox]", outbox.service);
        let refusal = overtaking::refusal(&outbox.name(), &inbox.name(), &ways, outbox.disjoint_types(), declaration)?;
        Some(Check::new("order", State::Problem, refusal))
    };
    system.links().iter().filter(|link| link.outbox.is_selected || link.inbox.is_selected).filter_map(problem).collect()
}

fn sources(system: &System, part: &Part) -> Vec<Check> {
    let Some(inbox) = &part.inbox else { return Vec::new() };
    let name = part.name();
    let mut checks = Vec::new();

    for (other, theirs) in system.parts().iter().filter_map(|other| Some((other.name(), other.inbox.as_ref()?))) {
        let shares_queue = inbox.queues.iter().any(|queue| theirs.queues.contains(queue));
        let shares_group = inbox.kafka_group.is_some() && inbox.kafka_group == theirs.kafka_group;
        if other != name && (shares_queue || shares_group) {
            let noun = if shares_queue { "queue" } else { "consumer group" };
            let finding = format!(
                "{name} shares its {noun} with {other}, so each gets only part of the messages: give it its own"
            );
            checks.push(Check::new("sources", State::Problem, finding));
        }
    }

    let is_fed = |outbox: &Part| outbox.destinations().any(|destination| part.reads(outbox, destination));
    if !inbox.has_receiver() && !system.outboxes().any(is_fed) {
        let finding = format!(
            "nothing in the file sends to {name}: add {} to a route, unless its events come from outside",
            part.address()
        );
        checks.push(Check::new("sources", State::Warning, finding));
    }
    checks
}

/// A problem for each outbox whose messages can reach the inbox only through a standard queue. The file does not
/// say which queue is subscribed to a topic, so one FIFO queue is enough for all topics.
fn standard_queues(system: &System, part: &Part) -> Vec<Check> {
    let Some(inbox) = &part.inbox else { return Vec::new() };
    let is_standard = |queue: &&str| !queue.contains("${") && queue.rsplit('.').next() != Some("fifo");

    let standard_queue = |destination: &str| {
        let is_topic = Kind::Sns.matches(destination);
        let may_get_it = |queue: &&str| is_topic || *queue == destination.trim_end_matches('/');
        let queues: Vec<_> = inbox.queues.iter().map(String::as_str).filter(may_get_it).collect();
        queues.first().copied().filter(|_| queues.iter().all(is_standard))
    };

    let problem = |outbox: &Part| {
        let queue = outbox.destinations().filter(|to| part.reads(outbox, to)).find_map(standard_queue)?;
        let finding = format!(
            "{} gets the messages of {} through {}, a standard queue, which does not preserve order: use a FIFO queue, \
             whose name ends in .fifo",
            part.name(),
            outbox.name(),
            Destination::new(queue).label()
        );
        Some(Check::new("order", State::Problem, finding))
    };
    system.outboxes().filter_map(problem).collect()
}

/// An aggregate type may contain a comma, so `require-apply-for` is not split at one.
fn listed_required_types(outbox: &Part) -> Vec<Check> {
    let warning = |name| {
        let finding = format!(
            "{} takes `{name}` in `require-apply-for` as one aggregate type: for several, write an array",
            outbox.name()
        );
        Check::new("keys", State::Warning, finding)
    };
    outbox.required_types().iter().filter(|name| name.contains(',')).map(warning).collect()
}

/// `$NAME` is an event type's name, and the inbox would discard the type that was meant.
fn literal_variables(inbox: &Part) -> Vec<Check> {
    let names = inbox.event_types().iter().filter_map(|name| name.strip_prefix('$'));
    let findings = names
        .filter(|name| !name.starts_with('{'))
        .map(|name| format!("{} takes an event type named ${name}: for a variable, write ${{{name}}}", inbox.name()));
    findings.map(|finding| Check::new("event types", State::Warning, finding)).collect()
}

/// A message that is lost and then purged leaves no trace, and a purge waits only so long for its comparison.
fn schedule(system: &System, outbox: &Part) -> Option<Check> {
    let ScheduleArgs { every, short_every, older_than, .. } = outbox.options().ok()?;
    let retention = Span::any(outbox.setting("retention").ok()??).ok()?;
    let (interval, key) = match (every, short_every.0) {
        (None, _) if !system.is_reconciled(outbox) => return None,
        (_, Some(short_every)) => (short_every, "reconcile-older-than"),
        (every, None) => (every.map_or(FULL_INTERVAL, |every| every.0), "reconcile-every"),
    };

    (interval.saturating_add(older_than.0) >= retention.0.saturating_add(GRACE)).then(|| {
        let name = outbox.name();
        let finding =
            format!("{name} can purge a lost message before it is reconciled: raise `retention`, or lower `{key}`");
        Check::new("schedule", State::Warning, finding)
    })
}

/// A copied URL would make two inboxes one, and the second would get nothing.
pub(crate) fn ensure_distinct(system: &System) -> Result<(), BadUsage> {
    let mut places = BTreeMap::new();
    for part in system.parts() {
        // A command needs only the URLs of what it works on.
        let Ok(url) = part.database.url() else { continue };
        if let Some(other) = places.insert((url, &part.schema), part.name()) {
            let remedy = "give each service its own database, or its own schemas";
            return Err(BadUsage::new(format!("{other} and {} have the same database URL: {remedy}", part.name())));
        }
    }
    Ok(())
}

/// Fails if the inbox discards event types that the file wants, which nothing else would show.
pub(crate) async fn ensure_nothing_is_discarded(inbox: &Part) -> anyhow::Result<()> {
    let store = Store::log_in_by(inbox.database.login()?, 1).await?;
    let taken = subscription::read(&store).await;
    store.close().await;
    anyhow::ensure!(taken?.covers(&Subscription::new(inbox.event_types())), discarding_problem(inbox));
    Ok(())
}

fn routes(system: &System, outbox: &Part) -> Vec<Check> {
    let name = outbox.name();
    let mut checks = Vec::new();
    let destinations: BTreeSet<_> = outbox.destinations().filter(|to| !Kind::Webhook.matches(to)).collect();

    for to in destinations {
        let readers = system.readers(outbox, to);
        let service = InboxName::parse(to).ok().map(|inbox| inbox.database.unwrap_or(&outbox.service));
        if readers.is_empty()
            && !to.contains("${")
            && service.is_some_and(|service| system.parts().iter().any(|part| part.service == service))
        {
            let known: Vec<_> = system.inboxes().map(Part::address).collect();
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

/// The sources that the file gives to other outboxes which reach a destination or an inbox of this one. Each has the
/// problem of an outbox that has it too.
pub(crate) fn taken_sources(system: &System, outbox: &Part) -> BTreeMap<String, Check> {
    let others = system.outboxes().filter(|other| other.name() != outbox.name() && meet(system, outbox, other));
    let taken =
        |other: &Part| Some((configured_source(other)?.to_owned(), shared_source(&other.name(), &outbox.name())));
    others.filter_map(taken).collect()
}

fn taken_source(system: &System, outbox: &Part) -> Option<Check> {
    taken_sources(system, outbox).remove(configured_source(outbox)?)
}

/// Whether two outboxes send to the same destination, or reach the same inbox by any way.
fn meet(system: &System, one: &Part, other: &Part) -> bool {
    let places = |outbox: &Part| {
        let mut places = BTreeSet::new();
        for to in outbox.destinations() {
            places.insert(match InboxName::parse(to) {
                Ok(InboxName { schema, database }) => format!("{}.{schema}", database.unwrap_or(&outbox.service)),
                Err(_) => to.trim_end_matches('/').to_owned(),
            });
            places.extend(system.readers(outbox, to).into_iter().map(Part::name));
        }
        places
    };
    !places(one).is_disjoint(&places(other))
}

/// The outboxes with one source that do not meet in the file. A start only logs them, since they do no harm unless
/// they share a consumer elsewhere.
pub(crate) fn shared_sources(system: &System) -> Vec<Check> {
    let mut checks = Vec::new();
    for outbox in system.selected().into_iter().filter(|part| !part.is_inbox()) {
        let Some(source) = configured_source(outbox) else { continue };
        let is_namesake = |other: &&Part| other.name() != outbox.name() && configured_source(other) == Some(source);
        let apart = system.outboxes().filter(is_namesake).find(|other| !meet(system, outbox, other));
        checks.extend(apart.map(|other| shared_source(&outbox.name(), &other.name())));
    }
    checks
}

fn configured_source(outbox: &Part) -> Option<&str> {
    outbox.setting("source").ok().flatten().map(bare).filter(|source| !source.is_empty())
}

fn shared_source(outbox: &str, other: &str) -> Check {
    let finding = format!(
        "{outbox} has the same `source` as {other}, so a broker or an inbox can drop its messages as duplicates: \
         remove that key, or give each outbox its own"
    );
    Check::new("sources", State::Problem, finding)
}

/// Compares the file with the databases of the selected parts.
pub(crate) async fn of_databases(system: &System) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut sources = BTreeMap::new();

    for part in system.selected() {
        let read = async {
            let store = Store::log_in_by(part.database.login()?, 1).await?;
            let types = if part.is_inbox() {
                stored_settings(part, &store).await.map(Vec::from_iter)
            } else {
                sent_types(system, part, &store).await
            };
            let source = schema::source(&store).await;
            // A missing migration explains a failed read better than the server's error does.
            let migrated = if types.is_ok() && source.is_ok() { Ok(()) } else { schema::check_schema(&store).await };
            store.close().await;

            migrated?;
            anyhow::Ok((types?, source?))
        };

        let name = part.name();
        match Box::pin(read).await {
            Ok((types, source)) => {
                checks.extend(types);
                if configured_source(part).is_none() {
                    let namesakes = system.outboxes().filter(|other| configured_source(other) == Some(&source));
                    checks.extend(namesakes.map(|other| shared_source(&other.name(), &name)));
                }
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

/// How the inbox's event types or its other stored settings differ from the file.
pub(crate) async fn stored_settings(inbox: &Part, store: &Store) -> anyhow::Result<Option<Check>> {
    let taken = subscription::read(store).await?;
    let knows_requirement = inbox.setting("require-apply").is_ok();
    // A variable that is not set here can have any value.
    let wants_waiting = inbox.setting("wait-for-predecessors").ok().map(|text| text.map(boolean) != Some(Ok(false)));
    let wanted = Subscription::new(inbox.event_types());
    let difference = if !taken.covers(&wanted) || taken.takes_all() != wanted.takes_all() {
        "takes other event types"
    } else if knows_requirement
        && crate::inbox::requires_apply(store).await? != inbox.inbox.as_ref().is_some_and(|it| it.requires_apply)
    {
        "has another `require-apply`"
    } else if wants_waiting == Some(!schema::waits_for_predecessors(store).await?) {
        "has another `wait-for-predecessors`"
    } else if !takeover::undeclared(store, &inbox.taken_over_queues()).await?.is_empty() {
        "has another `taken-over-queue`"
    } else if let Some(queue) = inbox.unread_taken_over_queue().filter(|_| taken == wanted) {
        let finding =
            format!("{} does not read {queue}: correct its `taken-over-queue`, or remove that key", inbox.name());
        return Ok(Some(Check::new("inbox settings", State::Warning, finding)));
    } else {
        let finding = format!(
            "{} also takes {}: add that to the file, or name each of the other types in {}",
            inbox.name(),
            taken.beyond(&wanted).join(", "),
            inbox.database.locator().command("migrate --inbox --event-type=NAME")
        );
        return Ok((taken != wanted).then(|| Check::new("inbox settings", State::Warning, finding)));
    };
    let finding = format!("{} {difference} than the file says: run `outbox migrate`", inbox.name());
    Ok(Some(Check::new("inbox settings", State::Problem, finding)))
}

async fn sent_types(system: &System, outbox: &Part, store: &Store) -> anyhow::Result<Vec<Check>> {
    let required = crate::inbox::required_types(store).await?;
    if outbox.setting("require-apply-for").is_ok()
        && let Some(name) = outbox.required_types().iter().find(|name| !required.contains(name))
    {
        let finding = format!(
            "{} does not yet require outbox_apply for `{name}`: run {}",
            outbox.name(),
            outbox.database.locator().command("migrate")
        );
        return Ok(vec![Check::new("outbox settings", State::Problem, finding)]);
    }

    let types = inspect::lookup::recent_types(store).await?;
    let sent: BTreeSet<_> = types.iter().map(|(_, event_type)| unversioned(event_type)).collect();
    let mut findings = BTreeSet::new();
    let mut unconsumed = Vec::new();

    for (aggregate_type, event_type) in &types {
        let route =
            outbox.routes.iter().find(|route| route.aggregate_type.as_ref().is_none_or(|name| name == aggregate_type));
        let readers = route.map_or_default(|route| system.readers(outbox, &route.destination));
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
