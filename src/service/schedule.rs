//! The scheduled reconciliations of a service without a file.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::moment::Moment;
use crate::model::setting;
use crate::repair::reconcile::pair::{DeclaredPair, Pair};
use crate::repair::reconcile::progress::{FULL_INTERVAL, SHORT_INTERVAL};
use crate::repair::reconcile::{FileLink, Scope};
use crate::runtime::reconciler::Reconciler;
use crate::store::Login;
use crate::transport::Kind;
use crate::transport::routing::Route;

/// How a service looks for messages that one of its consumers has not received. Pass it to
/// [`Service::reconcile`](super::Service::reconcile).
#[derive(Clone, Debug)]
#[must_use = "pass it to `Service::reconcile`"]
pub struct ReconcileSchedule {
    pub(super) consumer: String,
    login: Login,
    inbox_schema: String,
    scope: Scope,
    full_every: Duration,
    short_every: Option<Duration>,
}

impl ReconcileSchedule {
    /// Compares all messages once a day, and the recent ones every minute. `consumer` names it in metrics and
    /// logs. The login in `database_url` needs only the reader role of the consumer's inbox.
    pub fn new(consumer: impl Into<String>, database_url: impl Into<String>) -> Self {
        let url = setting::database_url(&database_url.into()).to_owned();
        Self {
            consumer: consumer.into(),
            login: Login::new(move || Ok(url.clone())).without_statement_logs(),
            inbox_schema: "inbox".to_owned(),
            scope: Scope::default(),
            full_every: FULL_INTERVAL,
            short_every: Some(SHORT_INTERVAL),
        }
    }

    /// Names the schema of the consumer's inbox. The default is `inbox`.
    pub fn inbox_schema(self, schema: impl Into<String>) -> Self {
        Self { inbox_schema: schema.into(), ..self }
    }

    /// States that the consumer gets this aggregate type. Repeat it for more types. By default, it gets all that go
    /// to the service's only queue or topic.
    pub fn aggregate_type(mut self, aggregate_type: impl Into<String>) -> Self {
        self.scope.aggregate_types.insert(aggregate_type.into());
        self
    }

    /// Sets the interval of the full comparison, which reads all retained messages.
    pub fn every(self, interval: Duration) -> Self {
        Self { full_every: interval, ..self }
    }

    /// Sets the interval of the short comparison, which reads the recently sent and the missing messages. `None`
    /// turns it off.
    pub fn short_every(self, interval: Option<Duration>) -> Self {
        Self { short_every: interval, ..self }
    }

    /// Sets how long a sent message may be in flight before it counts as missing. The default is 5 minutes.
    pub const fn older_than(mut self, age: Duration) -> Self {
        self.scope.older_than = age;
        self
    }

    /// Leaves out the messages that were created before this moment, as before the consumer had its inbox.
    pub const fn since(mut self, moment: Moment) -> Self {
        self.scope.since = Some(moment);
        self
    }

    /// Whether the consumer is stated to get this aggregate type.
    pub(super) fn names(&self, aggregate_type: &str) -> bool {
        self.scope.aggregate_types.contains(aggregate_type)
    }

    /// The routes that lead to the consumer.
    fn own_routes<'r>(&self, routes: &'r [Route]) -> Result<Vec<&'r Route>, String> {
        let consumer = &self.consumer;
        if !self.scope.aggregate_types.is_empty() {
            let route_of = |name: &String| {
                let missing =
                    || format!("{consumer} is reconciled for `{name}`, which has no route: correct that type");
                routes.iter().find(|route| route.takes(name)).ok_or_else(missing)
            };
            return self.scope.aggregate_types.iter().map(route_of).collect();
        }

        let mut by_destination = BTreeMap::<_, Vec<_>>::new();
        for route in routes.iter().filter(|route| !Kind::Inbox.matches(route.destination.as_str())) {
            by_destination.entry(route.destination.as_str()).or_default().push(route);
        }
        match (by_destination.pop_first(), by_destination.is_empty()) {
            (Some((_, routes)), true) => Ok(routes),
            _ => Err(format!(
                "the service does not send to exactly one queue or topic, so name each type that {consumer} gets: \
                 call `aggregate_type` on its `ReconcileSchedule`"
            )),
        }
    }

    /// `outbox` is the producer's `SERVICE.SCHEMA`.
    pub(super) fn reconciler(&self, outbox: String, producer: Login, routes: &[Route]) -> Result<Reconciler, String> {
        if self.full_every.is_zero() || self.short_every.is_some_and(|interval| interval.is_zero()) {
            return Err(format!("an interval of the `ReconcileSchedule` of {} is zero: raise it", self.consumer));
        }

        let routes = self.own_routes(routes)?;
        let mut scope = self.scope.clone();
        let routed_types: BTreeSet<_> = routes.iter().filter_map(|route| route.aggregate_type.clone()).collect();
        scope.aggregate_types.extend(routed_types.iter().cloned());
        let destinations = routes.iter().map(|route| route.destination.label().to_owned()).collect();

        let declared = DeclaredPair {
            outbox,
            inbox: self.consumer.clone(),
            routes: Some(FileLink {
                destinations,
                aggregate_types: scope.aggregate_types.clone(),
                ..FileLink::default()
            }),
            routed_types,
            is_filtered: false,
            is_only_producer: false,
            event_types: None,
        };
        let pair = Pair {
            producer,
            consumer: self.login.clone().in_schema(&self.inbox_schema),
            consumer_setting: "the URL of its `ReconcileSchedule`".to_owned(),
            scope,
            declared: Some(declared),
        };
        Ok(Reconciler::new(pair, self.full_every, self.short_every))
    }
}
