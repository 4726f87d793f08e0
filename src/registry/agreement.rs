//! Which of its configured routes a dispatcher may use beside the leases of the others.

use std::collections::BTreeSet;

use super::identity::{ANY_WEBHOOK, identity};
use super::lease;
use super::lease::{RouteLease, RouteTable, destination};
use crate::model::check::{Check, State};
use crate::publisher::Destination;
use crate::store::{Store, StoreError};

/// The key of the route for every aggregate type that has none of its own.
const DEFAULT: &str = "";

/// `None` as the aggregate type: the default route.
pub(crate) fn table(routes: impl IntoIterator<Item = (Option<String>, Destination)>) -> RouteTable {
    routes.into_iter().map(|(name, to)| (name.unwrap_or_default(), Some(identity(&to)))).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Agreement {
    /// The configured routes, with `None` for each aggregate type in conflict.
    pub(crate) routes: RouteTable,
    /// One sentence for each conflict.
    pub(crate) conflicts: Vec<String>,
}

impl Agreement {
    pub(crate) fn new(configured: &RouteTable, others: &[RouteLease]) -> Self {
        let mut agreement = Self { routes: configured.clone(), conflicts: Vec::new() };
        let types: BTreeSet<_> = others.iter().flat_map(|other| other.routes.keys()).chain(configured.keys()).collect();
        for aggregate_type in types {
            let Some(ours) = destination(configured, aggregate_type) else { continue };
            let holder = others.iter().find_map(|other| {
                let theirs = destination(&other.routes, aggregate_type)?;
                (theirs != ours).then_some((&other.dispatcher, theirs))
            });
            let Some((dispatcher, theirs)) = holder else { continue };
            let what = match aggregate_type.as_str() {
                DEFAULT => "every aggregate type".to_owned(),
                name => format!("aggregate type `{name}`"),
            };
            agreement.routes.insert(aggregate_type.clone(), None);
            agreement.conflicts.push(format!(
                "dispatcher {dispatcher} sends {what} to {theirs}, so the route to {ours} is not used: stop the \
                 dispatchers that have the wrong route"
            ));
        }
        agreement
    }

    /// The aggregate types that must not be claimed; `None`: nothing may be claimed.
    pub(crate) fn except(&self) -> Option<Vec<String>> {
        let unused = self.routes.iter().filter(|(_, to)| to.is_none());
        unused.map(|(name, _)| (name != DEFAULT).then(|| name.clone())).collect()
    }
}

/// Looks for the dispatcher of an application. Its absence is only a warning, since it may start later.
pub(crate) async fn check_embedded_handler(store: &Store, name: &'static str) -> Result<Check, StoreError> {
    const MISSING: &str = "no application dispatches to the embedded handler, so its messages wait: start it, and \
                           check that it calls `Service::run` on this database and schema";
    let leases = lease::route_leases(store).await?;
    Ok(match leases.iter().find(|lease| lease.has_embedded_handler()) {
        Some(lease) => Check::ok(name, format!("the application {} dispatches to it", lease.dispatcher)),
        None => Check::new(name, State::Warning, MISSING),
    })
}

/// Warns of queues that the inbox's Rust service does not read, as when it was built with an older
/// `outbox.toml`. A service that reads none leaves them all to the program, which takes no lease.
#[cfg(feature = "cli")]
pub(crate) async fn check_read_queues(store: &Store, urls: &[String]) -> Option<Check> {
    let leases = lease::route_leases(store).await.ok()?;
    let services = leases.iter().filter(|lease| lease.service.is_some());
    let read: BTreeSet<_> = services.filter_map(|lease| lease.consumer.as_ref()).flat_map(|it| &it.queues).collect();

    let queues = urls.iter().map(|url| identity(&Destination::new(url)));
    let unread: Vec<_> = queues.filter(|queue| !read.contains(queue)).collect();
    let finding = format!(
        "the running service does not read {}, so messages wait there unless `outbox run` reads them: deploy it with \
         this file",
        unread.join(", ")
    );
    (!read.is_empty() && !unread.is_empty()).then(|| Check::new("unread queues", State::Warning, finding))
}

/// Warns if a running dispatcher sends one of these aggregate types to another destination.
/// `None` stands for every aggregate type. Read-only.
pub async fn check_route_conflicts(store: &Store, routes: Vec<(Option<String>, Destination)>) -> Check {
    const NAME: &str = "route conflicts";
    let leases = match lease::route_leases(store).await {
        Ok(leases) => leases,
        Err(error) => return Check::new(NAME, State::Unknown, error.to_string()),
    };

    let configured = table(routes);
    if let Some(conflict) = Agreement::new(&configured, &leases).conflicts.first() {
        return Check::new(NAME, State::Warning, conflict);
    }

    let has_webhook = configured.values().flatten().any(|to| to == ANY_WEBHOOK);
    if has_webhook {
        Check::ok(NAME, "none found, but webhook URLs are not compared: another dispatcher may use a different one")
    } else {
        Check::ok(NAME, "no running dispatcher uses another destination")
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_type_goes_only_where_the_first_dispatcher_with_a_route_sends_it(
            fleet in vec(btree_map("[ab]?", "[12]".prop_map(Some), 0..3), 1..5),
        ) {
            let mut leases = Vec::new();
            for configured in &fleet {
                leases.push(RouteLease { routes: Agreement::new(configured, &leases).routes, ..RouteLease::default() });
            }
            for name in ["a", "b", "c"] {
                let used: BTreeSet<_> = leases.iter().filter_map(|lease| destination(&lease.routes, name)).collect();
                let first = fleet.iter().find_map(|configured| destination(configured, name));
                prop_assert_eq!(used, BTreeSet::from_iter(first));
            }
        }
    }
}
