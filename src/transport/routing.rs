//! Parsed routes, and what opens and checks their destinations.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures::FutureExt as _;

use super::client::{AnyClient, Clients};
use super::{Batch, Kind, Transports, inbox};
use crate::model::check::{Check, State};
use crate::model::setting::bare;
use crate::publisher::{Destination, Routes};
use crate::store::Store;

/// Reads a queue URL, a topic ARN, `kafka:TOPIC` or `inbox:SCHEMA` as it was typed or saved. The error
/// does not quote it.
pub(crate) fn place(text: &str) -> Result<String, String> {
    let text = bare(text);
    let place = text.trim_end_matches('/');
    let is_place = Kind::of(place).is_some_and(|kind| kind != Kind::Webhook);
    // A script passes an empty one if its variable is unset.
    if text.is_empty() || is_place && !is_arn_of_queue(place) {
        return Ok(place.to_owned());
    }
    Err("expected a queue URL (see `aws sqs get-queue-url`), a topic ARN (see `aws sns list-topics`), kafka:TOPIC or \
         inbox:SCHEMA"
        .to_owned())
}

fn is_arn_of_queue(place: &str) -> bool {
    Kind::Sns.matches(place) && place.split(':').nth(2) == Some("sqs")
}

/// Where the messages of one aggregate type go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// `None`: all types.
    pub(crate) aggregate_type: Option<String>,
    pub(crate) kind: Kind,
    /// A webhook appears by its name, so this is safe to log.
    pub(crate) destination: Destination,
}

impl Route {
    /// The error is a remedy, and does not quote `name`.
    pub(crate) fn parse(aggregate_type: Option<&str>, name: &str) -> Result<Self, String> {
        Self::of_kind(aggregate_type, Kind::of(name), name)
    }

    pub(crate) fn takes(&self, aggregate_type: &str) -> bool {
        self.aggregate_type.as_ref().is_none_or(|own| own == aggregate_type)
    }

    /// A name of no kind is taken for a queue's URL, whose validation then says what is wrong with it.
    fn of_kind(aggregate_type: Option<&str>, kind: Option<Kind>, name: &str) -> Result<Self, String> {
        let kind = kind.unwrap_or(Kind::Sqs);
        (kind.traits().check_name)(name)?;
        // Dispatchers agree on a route by its name, in whatever order they list its inboxes.
        let destination = Destination::new(&inbox::joined(inbox::members(name)));
        Ok(Self { aggregate_type: aggregate_type.map(str::to_owned), kind, destination })
    }
}

/// One route for all aggregate types, or one for each of some. Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Routing(Vec<Route>);

impl Routing {
    pub(crate) fn parse(routes: &Routes) -> Result<Self, String> {
        routes.pairs().into_iter().map(|(to, name)| Route::parse(to, name)).collect::<Result<_, _>>().map(Self)
    }

    /// The destination of `resend missing`.
    pub(crate) fn for_resend(name: &str) -> Result<Self, String> {
        let kind = Kind::of(name).filter(|kind| kind.traits().accepts_resends);
        Ok(Self(vec![Route::of_kind(None, kind, name)?]))
    }

    pub(crate) fn routes(&self) -> &[Route] {
        &self.0
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(Kind) -> bool) -> bool {
        self.0.iter().any(|route| is_wanted(route.kind))
    }

    /// The routes to one kind of destination, if there are any.
    pub(crate) fn to(&self, kind: Kind) -> Option<Routes> {
        let mut by_type = BTreeMap::new();
        for Route { aggregate_type, destination, .. } in self.0.iter().filter(|route| route.kind == kind) {
            let Some(name) = aggregate_type else { return Some(Routes::All(destination.to_string())) };
            by_type.insert(name.clone(), destination.to_string());
        }
        (!by_type.is_empty()).then_some(Routes::ByAggregateType(by_type))
    }

    pub(crate) fn by_kind(&self) -> Vec<(Kind, Routes)> {
        Kind::ALL.iter().filter_map(|kind| Some((*kind, self.to(*kind)?))).collect()
    }

    /// The first of these aggregate types that goes to no handler, with its route. Since its messages need a
    /// record, they would be sent again and again.
    pub(crate) fn diverted<'t>(&self, required_types: &'t [String]) -> Option<(&'t str, &Route)> {
        let mut elsewhere = self.0.iter().filter(|route| route.kind != Kind::Webhook);
        elsewhere.find_map(|route| Some((required_types.iter().find(|name| route.takes(name))?.as_str(), route)))
    }

    /// Says where a request with several messages of one aggregate can reorder them.
    pub(crate) fn check_group_batching(&self) -> Check {
        const NAME: &str = "group batching";
        let Some(route) = self.0.iter().find(|route| route.kind.traits().batch == Batch::Independent) else {
            return Check::ok(NAME, "these destinations keep the order within a request");
        };
        let finding = format!(
            "a request that partly fails can reorder messages at {}: for strict order, leave `group-batching` unset",
            route.destination.label()
        );
        Check::new(NAME, State::Warning, finding)
    }
}

/// As the options take it.
impl fmt::Display for Routing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let routes = self.0.iter().map(|Route { aggregate_type, destination, .. }| match aggregate_type {
            Some(name) => format!("{name}={destination}"),
            None => destination.to_string(),
        });
        f.write_str(&routes.collect::<Vec<_>>().join(","))
    }
}

impl Transports {
    /// Shorter than the lease of a resend.
    pub(crate) const RESEND_TIMEOUT: Duration = Duration::from_secs(10);

    /// Contacts no destination. `store` is the outbox.
    pub(crate) async fn open(&self, source: &str, store: &Store) -> Result<Clients, String> {
        self.open_each(source, store).await.map(Clients::new)
    }

    /// The same, with one client for each kind of destination.
    pub(crate) async fn open_each(&self, source: &str, store: &Store) -> Result<Vec<Box<dyn AnyClient>>, String> {
        let mut clients = Vec::new();
        for (kind, routes) in self.routing.by_kind() {
            let opened = self.open_kind(kind, routes, source, Some(store)).boxed().await;
            clients.extend(opened.map_err(|error| error.to_string())?);
        }
        Ok(clients)
    }

    /// Like [`open`](Self::open), but fails unless every destination can be used.
    pub(crate) async fn connect(&self, source: &str, store: &Store) -> Result<Clients, String> {
        let clients = self.open(source, store).await?;
        clients.connect().await.map(|()| clients)
    }

    /// Rejects what can never work, without contacting a destination or the database.
    pub(crate) async fn validate(&self, source: &str) -> Result<(), String> {
        for (kind, routes) in self.routing.by_kind() {
            Box::pin(self.open_kind(kind, routes, source, None)).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Checks every destination. A finding that two kinds share, such as AWS's credentials, appears once.
    pub(crate) async fn checks(&self, store: Option<&Store>) -> Vec<Check> {
        let mut checks = Vec::new();
        for (kind, routes) in self.routing.by_kind() {
            let mut found = self.check_kind(kind, &routes, store).boxed().await.unwrap_or_default();
            found.retain(|check| !checks.contains(check));
            checks.extend(found);
        }
        checks
    }
}
