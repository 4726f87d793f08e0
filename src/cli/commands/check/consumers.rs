//! Compares the recorded consumers with the routes that are being checked.

use tokio::time::timeout;

use crate::cli::options::dispatch::Setup;
use crate::cli::options::routing::Target;
use crate::consumers::{self, Backlog, Consumer, ConsumerRoute};
use crate::display::consumers::{lag, owed, removal, types};
use crate::model::check::{CHECK_TIMEOUT, Check, State};
use crate::registry::lease::{RouteTable, destination};
use crate::store::{Store, StoreError};
use crate::transport::Kind;
use crate::transport::inbox::members;
use crate::transport::routing::Routing;

const NAME: &str = "inbox behind";

/// At most one finding for each consumer. Never worse than a warning, since only a running dispatcher
/// lets an inbox catch up. A role that may not read the record gets no finding.
pub(crate) async fn consumer_checks(setup: &Setup, store: &Store) -> Vec<Check> {
    let routes = &route_table(setup);
    let read = async {
        let mut checks = Vec::new();
        for consumer in consumers::recorded(store).await? {
            let backlog = consumers::backlog(store, &consumer).await?;
            checks.extend(check_dropped(&consumer, backlog, routes).or_else(|| check_lag(consumer, backlog, routes)));
        }
        Ok::<_, StoreError>(checks)
    };
    timeout(CHECK_TIMEOUT, read).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn route_table(setup: &Setup) -> RouteTable {
    if let Some(lines @ Target::Lines(_)) = &setup.target {
        return RouteTable::from([(String::new(), Some(lines.to_string()))]);
    }
    let routes = setup.target.iter().filter_map(Target::routing).flat_map(Routing::routes);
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
    members(destination).any(|member| consumer.is_named(member))
}

/// Warns if the routes lack a consumer that stays recorded without them, as `outbox_leave_route` decides.
fn check_dropped(consumer: &Consumer, backlog: Backlog, routes: &RouteTable) -> Option<Check> {
    let is_dropped = |route: &&ConsumerRoute| destinations(routes, route).iter().any(|to| !has_inbox(to, consumer));
    let staying = consumer.routes.iter().filter(|route| route.is_declared || consumer.behind_since.is_some());
    let dropped: Vec<_> = staying.filter(is_dropped).collect();
    if dropped.is_empty() {
        return None;
    }
    let inbox = &consumer.inbox;
    let names = types(dropped.iter().map(|route| route.aggregate_type.as_deref()));
    let remove = removal(consumer, &dropped);
    let owed = owed(backlog);
    let broker = dropped.iter().flat_map(|route| destinations(routes, route)).find(|to| !Kind::Inbox.matches(to));
    let finding = match broker {
        Some(broker) if backlog.messages > 0 => format!(
            "{inbox} is owed {owed}, and these routes send {names} to {broker}. If that leads to the same inbox, new \
             messages overtake the owed ones: keep the direct route until it has caught up, and then run {remove}"
        ),
        _ => format!(
            "these routes do not send {names} to {inbox}, which is a recorded consumer. It is owed {owed} and all \
             that it misses, and none of that is purged: add it to the route, or deploy and run {remove}"
        ),
    };
    Some(Check::new(NAME, State::Warning, finding))
}

/// Describes the consumer as it will be once a dispatcher has these routes.
fn check_lag(mut consumer: Consumer, backlog: Backlog, routes: &RouteTable) -> Option<Check> {
    let was_added = consumer.unrouted().any(|route| route.is_declared);
    for route in &mut consumer.routes {
        // `check_dropped` has found none of these destinations without the inbox.
        route.is_routed |= !destinations(routes, route).is_empty();
    }
    let has_obstacle = consumer.is_held || consumer.trouble.is_some() || consumer.unrouted().next().is_some();
    if was_added && !has_obstacle {
        let finding = format!("{} was added, and gets {} once these routes are in use", consumer.inbox, owed(backlog));
        return Some(Check::ok("new consumer", finding));
    }
    lag(&consumer, backlog).map(|finding| Check::new(NAME, State::Warning, finding))
}
