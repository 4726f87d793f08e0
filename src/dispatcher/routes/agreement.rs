//! Which of its configured routes a dispatcher may use beside the leases of the others.

use std::collections::BTreeSet;

use crate::publisher::Destination;
use crate::store::{RouteLease, RouteTable, destination};

/// The key of the route for every aggregate type that has none of its own.
const DEFAULT: &str = "";

/// `None` as the aggregate type: the default route.
pub(super) fn table(routes: impl IntoIterator<Item = (Option<String>, Destination)>) -> RouteTable {
    routes.into_iter().map(|(name, to)| (name.unwrap_or_default(), Some(to.identity()))).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Agreement {
    /// The configured routes, with `None` for each aggregate type in conflict.
    pub(super) routes: RouteTable,
    /// One sentence for each conflict.
    pub(super) conflicts: Vec<String>,
}

impl Agreement {
    pub(super) fn new(configured: &RouteTable, others: &[RouteLease]) -> Self {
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
    pub(super) fn except(&self) -> Option<Vec<String>> {
        let unused = self.routes.iter().filter(|(_, to)| to.is_none());
        unused.map(|(name, _)| (name != DEFAULT).then(|| name.clone())).collect()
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
