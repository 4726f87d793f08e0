//! Which destination a message goes to.

use std::collections::BTreeMap;

use crate::publisher::Destination;

/// Maps messages to destinations: queue URLs, topic ARNs or `kafka:TOPIC`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Routes {
    /// All messages go to one destination.
    All(String),
    /// One destination per aggregate type. Messages of other types stay pending.
    ByAggregateType(BTreeMap<String, String>),
}

impl Routes {
    /// Each aggregate type with its destination. `None` stands for all types.
    pub(crate) fn pairs(&self) -> Vec<(Option<&str>, &str)> {
        match self {
            Self::All(name) => vec![(None, name)],
            Self::ByAggregateType(routes) => routes.iter().map(|(to, name)| (Some(&**to), &**name)).collect(),
        }
    }

    /// Each destination once.
    pub(crate) fn places(&self) -> Vec<&str> {
        let mut places: Vec<_> = self.pairs().into_iter().map(|(_, name)| name).collect();
        places.sort_unstable();
        places.dedup();
        places
    }
}

/// [`Routes`] with shared [`Destination`]s, since every message looks one up.
#[derive(Debug)]
pub(crate) enum Targets {
    All(Destination),
    ByAggregateType(BTreeMap<String, Destination>),
}

impl Targets {
    pub(crate) fn of(routes: &Routes) -> Self {
        Self::made_by(routes, Destination::new)
    }

    /// For queues and topics, whose messages name their predecessors under this source.
    #[cfg_attr(not(feature = "sqs"), expect(dead_code, reason = "only SQS and SNS have links"))]
    pub(crate) fn with_links(routes: &Routes, source: &str) -> Self {
        Self::made_by(routes, |name| Destination::with_links(name, source))
    }

    fn made_by(routes: &Routes, destination: impl Fn(&str) -> Destination) -> Self {
        match routes {
            Routes::All(url) => Self::All(destination(url)),
            Routes::ByAggregateType(routes) => {
                Self::ByAggregateType(routes.iter().map(|(kind, url)| (kind.clone(), destination(url))).collect())
            }
        }
    }

    pub(crate) fn destination(&self, aggregate_type: &str) -> Option<Destination> {
        match self {
            Self::All(destination) => Some(destination.clone()),
            Self::ByAggregateType(routes) => routes.get(aggregate_type).cloned(),
        }
    }

    pub(crate) fn destinations(&self) -> Vec<Destination> {
        match self {
            Self::All(destination) => vec![destination.clone()],
            Self::ByAggregateType(routes) => routes.values().cloned().collect(),
        }
    }

    pub(crate) fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        match self {
            Self::All(_) => None,
            Self::ByAggregateType(routes) => {
                Some(routes.iter().filter(|(_, to)| *to == destination).map(|(kind, _)| kind.clone()).collect())
            }
        }
    }
}
