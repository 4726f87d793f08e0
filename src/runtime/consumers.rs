//! Compares the recorded consumers with the routes that are being checked.

use tokio::time::timeout;

use super::setup::{DeliveryTarget, Setup};
use crate::display::consumers::{lag, owed, removal, types};
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::registry::consumers::{self, Backlog, Consumer, ConsumerRoute};
use crate::registry::lease::{RouteTable, destination};
use crate::store::{Store, StoreError};
use crate::transport::Kind;
use crate::transport::inbox::members;
use crate::transport::routing::Routing;

const NAME: &str = "inbox behind";

/// At most one finding for each consumer. An inbox that is behind is only a warning, since only a running
/// dispatcher lets it catch up. A role that may not read the record gets no finding.
pub(crate) async fn consumer_checks(setup: &Setup, store: &Store) -> Vec<Check> {
    let routes = &route_table(setup);
    let read = async {
        let mut checks = Vec::new();
        let recorded = consumers::recorded(store).await?;
        checks.extend(check_joining(&recorded, routes));
        for consumer in recorded {
            let backlog = consumers::backlog(store, &consumer).await?;
            checks.extend(check_dropped(&consumer, backlog, routes).or_else(|| check_lag(consumer, backlog, routes)));
        }
        Ok::<_, StoreError>(checks)
    };
    timeout(CHECK_TIMEOUT, read).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn route_table(setup: &Setup) -> RouteTable {
    if let Some(lines @ DeliveryTarget::Lines(_)) = &setup.target {
        return RouteTable::from([(String::new(), Some(lines.to_string()))]);
    }
    let routes = setup.routing().into_iter().flat_map(Routing::routes);
    let by_type = routes.map(|route| (route.aggregate_type.clone().unwrap_or_default(), &route.destination));
    by_type.map(|(name, to)| (name, Some(to.label().to_owned()))).collect()
}

/// Where `routes` send the messages of a recorded route. Empty if they leave them to other dispatchers.
fn destinations<'r>(routes: &'r RouteTable, recorded: &ConsumerRoute) -> Vec<&'r str> {
    match &recorded.aggregate_type {
        Some(name) => destination(routes, name).into_iter().collect(),
        None => routes.values().filter_map(Option::as_deref).collect(),
    }
}

fn has_inbox(destination: &str, consumer: &Consumer) -> bool {
    members(destination).any(|member| consumer.is_named(member) || consumer.former_name.as_deref() == Some(member))
}

/// Warns of each inbox that joins the consumers of an aggregate type without `outbox consumer add`. Once it
/// has new messages, older ones can only arrive late.
fn check_joining(recorded: &[Consumer], routes: &RouteTable) -> Vec<Check> {
    let mut checks = Vec::new();
    for (key, to) in routes {
        let aggregate_type = Some(key.as_str()).filter(|key| !key.is_empty());
        let overlaps = |route: &ConsumerRoute| {
            route.aggregate_type.as_deref().zip(aggregate_type).is_none_or(|(own, routed)| own == routed)
        };
        let consumers: Vec<_> = recorded.iter().filter(|consumer| consumer.routes.iter().any(overlaps)).collect();
        let inboxes =
            to.iter().filter(|to| !consumers.is_empty() && Kind::Inbox.matches(to)).flat_map(|to| members(to));
        for inbox in inboxes.filter(|inbox| !consumers.iter().any(|consumer| has_inbox(inbox, consumer))) {
            let finding = format!(
                "{inbox} is new on the route of {}, and gets only what is sent from now on. Before you deploy, give \
                 it earlier messages with `outbox consumer add`, or run `outbox consumer rename` if it had another name",
                types([aggregate_type])
            );
            checks.push(Check::new("new consumer", State::Warning, finding));
        }
    }
    checks
}

/// Warns if the routes lack a consumer, which stays recorded. They must not replace its direct route by a queue or a
/// handler while it is owed messages, since no link would keep new ones from overtaking those (P2, P12).
fn check_dropped(consumer: &Consumer, backlog: Backlog, routes: &RouteTable) -> Option<Check> {
    let is_dropped = |route: &&ConsumerRoute| destinations(routes, route).iter().any(|to| !has_inbox(to, consumer));
    let dropped: Vec<_> = consumer.routes.iter().filter(is_dropped).collect();
    if dropped.is_empty() {
        return None;
    }

    let inbox = &consumer.inbox;
    let names = types(dropped.iter().map(|route| route.aggregate_type.as_deref()));

    let remove = removal(consumer, &dropped);
    let owed = owed(backlog);
    let in_use = dropped.iter().filter(|route| route.is_routed);
    let broker = in_use.flat_map(|route| destinations(routes, route)).find(|to| !Kind::Inbox.matches(to));

    if let Some(broker) = broker.filter(|_| backlog.messages > 0) {
        let finding = format!(
            "{inbox} is owed {owed}, and these routes send {names} to {broker}, where new messages could overtake the \
             owed ones: keep the direct route until it has caught up. If it is retired, stop the dispatchers that send \
             to it, and run {remove}"
        );
        return Some(Check::problem(NAME, &finding));
    }

    let finding = format!(
        "these routes do not send {names} to {inbox}, which is a recorded consumer. It is owed {owed} and all that it \
         misses, and none of that is purged: add it to the route. If it has a new name, run `outbox consumer rename`. \
         If it is retired, deploy and run {remove}"
    );
    Some(Check::new(NAME, State::Warning, finding))
}

/// Describes the consumer as it will be once a dispatcher has these routes.
fn check_lag(mut consumer: Consumer, backlog: Backlog, routes: &RouteTable) -> Option<Check> {
    let was_added = consumer.unrouted().any(|route| route.is_declared);
    for route in &mut consumer.routes {
        // `check_dropped` has found none of these destinations without the inbox.
        route.is_routed |= !destinations(routes, route).is_empty();
    }
    let has_obstacle = consumer.is_held
        || consumer.trouble.is_some()
        || consumer.waits_for.is_some()
        || consumer.unrouted().next().is_some();
    if was_added && !has_obstacle {
        let finding = format!("{} was added, and gets {} once these routes are in use", consumer.inbox, owed(backlog));
        return Some(Check::ok("new consumer", finding));
    }
    lag(&consumer, backlog).map(|finding| Check::new(NAME, State::Warning, finding))
}
