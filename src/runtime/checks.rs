//! The checks of a part: its settings, its database, and its destinations. They change nothing.

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use tokio::time::timeout;

use super::consumers::consumer_checks;
use super::host::{Host, ServicePart};
use super::mistakes::{check_file_name, check_route_names};
use super::setup::{DeliveryTarget, Inflow, LeftTypes, Setup, To};
use crate::display::inbox::detect;
use crate::display::sentence::with_causes;
use crate::inbox::receiving::{ReceiverError, check_storing};
use crate::inbox::subscription::{self, Subscription};
use crate::model::check::{Check, State};
use crate::model::shell::shell_word;
use crate::registry::agreement::{check_embedded_handler, check_route_conflicts};
use crate::registry::shared_inbox::check_shared_inbox;
use crate::schema::SchemaError;
use crate::store::{Store, StoreError};
use crate::transport::Kind;
use crate::transport::routing::Routing;
use crate::{inbox, inspect, registry, schema};

const HANDLER: &str = "handler";

const MISMATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// What has to change before a part can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartupCause {
    /// The options or the environment.
    Usage,
    /// The database is unavailable.
    Database,
    /// A migration is pending.
    OutdatedSchema,
    /// Something else, such as a privilege or a queue.
    Other,
}

/// The result of checking the database.
#[derive(Default)]
pub(crate) struct DatabaseChecks {
    pub(crate) checks: Vec<Check>,
    /// The outbox or inbox, and its source.
    pub(crate) opened: Option<(Store, String)>,
    /// Set if the only check is a problem that has prevented the others.
    pub(super) refusal: Option<StartupCause>,
    /// A query has failed, which is among the problems.
    pub(super) is_unavailable: bool,
    /// A newer program has migrated it, which this one cannot use.
    pub(super) is_newer: bool,
}

impl DatabaseChecks {
    fn refused(problem: Check, cause: StartupCause) -> Self {
        Self { checks: vec![problem], refusal: Some(cause), ..Self::default() }
    }
}

pub(crate) fn problems(checks: &[Check]) -> Vec<String> {
    checks.iter().filter(|check| check.state == State::Problem).map(|check| check.finding.clone()).collect()
}

/// The refusal of a service that has functions for event types which this list lacks.
pub(crate) fn unlisted_functions(handled_types: &BTreeSet<String>, list: &Subscription) -> Option<String> {
    let unlisted: Vec<_> = handled_types.iter().map(String::as_str).filter(|name| !list.takes(name)).collect();
    let refusal = format!(
        "the service has functions for {}, but its inbox would discard those events: add each type to `event-type` in \
         outbox.toml and migrate as the owner, or name all types in `outbox migrate --inbox --event-type NAME`",
        unlisted.join(", ")
    );
    (!unlisted.is_empty()).then_some(refusal)
}

fn has_no_problem(checks: &[Check]) -> bool {
    checks.iter().all(|check| check.state != State::Problem)
}

fn problem(name: &'static str, error: &(dyn Error + 'static)) -> Check {
    Check::problem(name, &with_causes(error))
}

impl Setup {
    /// All findings, in the order of settings, database and destinations. It continues after a problem.
    pub(crate) async fn check(&self) -> DatabaseChecks {
        let database = Box::pin(self.check_database()).await;
        let opened = database.opened.as_ref().map(|(store, source)| (store, source.as_str()));
        let destinations = Box::pin(self.check_destinations(opened)).await;

        let mut checks = [self.check_settings(), database.checks, destinations].concat();
        match (&self.inflow, opened) {
            (Some(Inflow::Topics { .. }), Some((store, _))) => checks.push(check_storing(store).await),
            #[cfg(feature = "sqs")]
            (Some(Inflow::Queues(queues)), Some((store, _))) => {
                for url in &queues.urls {
                    let mut found = Box::pin(crate::transport::sqs::receiver::Receiver::checks(store, url)).await;
                    found.retain(|check| !checks.contains(check));
                    checks.extend(found);
                }
            }
            _ => {}
        }
        DatabaseChecks { checks, ..database }
    }

    /// The findings that need neither the database nor a destination.
    pub(crate) fn check_settings(&self) -> Vec<Check> {
        let config = &self.config;
        let has_window = |routing: &Routing| routing.has(|kind| kind.traits().deduplication_window.is_some());
        let mut checks =
            if self.routing().is_some_and(has_window) { config.checks() } else { config.checks_without_window() };

        if config.min_concurrency > config.concurrency.max(1) {
            checks.push(self.host.excessive_min_concurrency(config.min_concurrency, config.concurrency));
        }
        checks.extend(self.routing().filter(|_| config.group_batching > 1).map(Routing::check_group_batching));
        checks.extend_from_slice(&self.invalid_options);
        checks
    }

    /// The checks for a role that is not a dispatcher's. `None` if it is one.
    pub(crate) async fn check_work(&self) -> Option<Vec<Check>> {
        let store = Store::log_in_by(self.login.clone()?, 1).await.ok()?;
        let checks = inspect::check_work(&store, self.target.is_some()).await;
        store.close().await;
        checks
    }

    /// Checks the destinations, and the topics that are read. `opened` is the database, and its source.
    pub(super) async fn check_destinations(&self, opened: Option<(&Store, &str)>) -> Vec<Check> {
        let mut checks = Vec::new();
        if let Some(transports) = &self.transports {
            checks.extend(transports.checks(opened.map(|(store, _)| store)).await);
        }
        if let Some(DeliveryTarget::Lines(To::File(path))) = &self.target {
            checks.extend(check_file_name(path));
        }
        #[cfg(feature = "kafka")]
        if let (Some(Inflow::Topics { cluster: Some(cluster), subscription }), Some((_, source))) =
            (&self.inflow, opened)
        {
            checks.extend(Box::pin(crate::transport::kafka::check_subscription(cluster, subscription, source)).await);
        }
        checks
    }

    /// Opens the database and checks it.
    pub(super) async fn check_database(&self) -> DatabaseChecks {
        let Some(login) = self.login.clone() else { return DatabaseChecks::default() };
        let store = match Store::log_in_by(login, self.pool_size()).await {
            Ok(store) => store,
            Err(error) => {
                let is_bad_url = matches!(error, StoreError::Url | StoreError::UrlProtection(_));
                let cause = if is_bad_url { StartupCause::Usage } else { StartupCause::Database };
                return DatabaseChecks::refused(problem("connection", &error), cause);
            }
        };

        let mismatch = match &self.host {
            Host::Program => self.mismatch_of_options(&store).await,
            Host::Service(part) => mismatch_of_service(part, &store).await.err(),
        };
        if let Some((finding, cause)) = mismatch {
            store.close().await;
            return DatabaseChecks::refused(Check::problem("inbox", &finding), cause);
        }

        let mut checks = Vec::from_iter(store.is_pooled().then(|| self.check_pooler()));
        checks.extend(Box::pin(inspect::checks(&store)).await);
        let is_newer = matches!(schema::check_schema(&store).await, Err(SchemaError::Newer { .. }));
        let mut is_unavailable = false;

        // Each step needs what the earlier ones have checked, and would only repeat their problem.
        if has_no_problem(&checks) && self.config.retention.is_some() {
            checks.push(inspect::check_retention(&store).await);
        }
        if has_no_problem(&checks) {
            let handler = self.check_handler(&store).await;
            is_unavailable = handler.is_err();
            checks.extend(handler.unwrap_or_else(|error| Some(problem(HANDLER, &error))));
        }
        if has_no_problem(&checks) {
            let listing = Box::pin(self.check_listing(&store)).await;
            is_unavailable = listing.is_err();
            checks.extend(listing.unwrap_or_else(|error| Some(problem("schema name", &error))));
        }
        if has_no_problem(&checks) {
            checks.extend(self.check_aggregate_types(&store).await);
        }
        if has_no_problem(&checks) {
            checks.push(schema::check_identity(&store, self.source.as_deref()).await);
            checks.extend(schema::pause::check(&store, self.source.as_deref(), &self.addresses()).await);
            checks.extend(self.check_other_dispatchers(&store).await);
            checks.extend(self.check_event_types(&store).await);
            checks.extend(Box::pin(consumer_checks(self, &store)).await);
        }

        let source = match &self.source {
            Some(source) => Ok(source.clone()),
            None => schema::source(&store).await,
        };
        match &source {
            Ok(source) => checks.extend(self.check_source(source)),
            Err(error) if has_no_problem(&checks) => {
                is_unavailable = true;
                checks.push(problem("source name", error));
            }
            Err(_follows_from_a_problem) => {}
        }
        DatabaseChecks {
            checks,
            opened: source.ok().map(|source| (store, source)),
            refusal: None,
            is_unavailable,
            is_newer,
        }
    }

    fn check_pooler(&self) -> Check {
        let finding = match self.host {
            Host::Program => {
                "new messages and operator actions are found only by polling, because a pooler in transaction mode \
                 does not forward notifications: connect directly to PostgreSQL to receive them"
            }
            Host::Service(_) => {
                "a pooler in transaction mode forwards no notifications, so messages are found only by polling; your \
                 pool also needs PgBouncer 1.21 or later, with max_prepared_statements"
            }
        };
        Check::new("pooler", State::Warning, finding)
    }

    /// The aggregate types that this part leaves alone. `None` if it shares its outbox with no other kind of
    /// dispatcher.
    pub(super) async fn left_types(&self, store: &Store) -> Result<Option<Vec<String>>, StoreError> {
        match &self.left_types {
            LeftTypes::None => Ok(None),
            LeftTypes::Embedded => inbox::required_types(store).await.map(Some),
            LeftTypes::Named(names) => Ok(Some(names.clone())),
        }
    }

    /// The aggregate types that have a route here, or that it knows another handler or dispatcher to take.
    async fn served_types(&self, store: &Store) -> Result<Vec<String>, StoreError> {
        let routes = self.routing().map_or(&[][..], Routing::routes);
        let mut names: Vec<_> = routes.iter().filter_map(|route| route.aggregate_type.clone()).collect();
        names.extend(self.left_types(store).await?.unwrap_or_default());

        if let Some(part) = self.host.service() {
            names.extend_from_slice(&part.own_types);
            // With one route for all types, none can lack a route.
            if !names.is_empty() && routes.iter().all(|route| route.aggregate_type.is_some()) {
                let leases = registry::route_leases(store).await?;
                names.extend(leases.into_iter().flat_map(|lease| lease.routes.into_keys()).filter(|it| !it.is_empty()));
            }
        }
        Ok(names)
    }

    /// Checks that the messages which need a record can reach a handler.
    async fn check_handler(&self, store: &Store) -> Result<Option<Check>, StoreError> {
        let problem = |finding: &str| Ok(Some(Check::problem(HANDLER, &finding)));
        let required = inbox::required_types(store).await?;

        if let Some((name, route)) = self.routing().and_then(|routing| routing.diverted(&required)) {
            return Ok(Some(self.host.diverted_type(name, route)));
        }
        if !required.is_empty() && matches!(self.target, Some(DeliveryTarget::Lines(_))) {
            return problem("some aggregate types require outbox_apply, so --to could not finish them: use --route");
        }
        if !required.is_empty() && self.source.is_some() && self.source != Some(schema::source(store).await?) {
            return problem("outbox_apply accepts only the stored source: remove --source and OUTBOX_SOURCE");
        }

        if self.left_types != LeftTypes::Embedded {
            let served = if required.is_empty() { Vec::new() } else { self.served_types(store).await? };
            let routes = self.routing().map_or(&[][..], Routing::routes);
            let has_handler = |name: &&String| served.contains(name) || routes.iter().any(|route| route.takes(name));
            let unhandled = required.iter().find(|name| !has_handler(name));
            return Ok(unhandled.map(|name| Check::new(HANDLER, State::Warning, self.host.unhandled_type(name))));
        }

        let is_inbox = inbox::is_inbox(store).await?;
        if is_inbox && self.routing().is_some() {
            return problem("an embedded handler gets all messages of its inbox: remove the routes");
        }
        if !is_inbox && required.is_empty() {
            return problem(
                "this outbox has no type for --embedded-handler: remove that, or migrate with --require-apply-for",
            );
        }
        check_embedded_handler(store, HANDLER).await.map(Some)
    }

    async fn check_listing(&self, store: &Store) -> Result<Option<Check>, StoreError> {
        let (Some(listing), Some(login)) = (&self.listing, &self.login) else { return Ok(None) };
        listing.check(store, login).await
    }

    /// Looks for messages without a route, and for routes that no message can match.
    async fn check_aggregate_types(&self, store: &Store) -> Vec<Check> {
        let names = self.served_types(store).await.unwrap_or_default();
        if names.is_empty() {
            return Vec::new();
        }
        // A backlog can make this query exceed the login's `statement_timeout`, which must not prevent a start.
        let routes = inspect::check_routes(store, &names).await;
        let routes = Check { state: routes.state.min(State::Unknown), ..routes };
        [vec![routes], check_route_names(store, &names).await].concat()
    }

    async fn check_other_dispatchers(&self, store: &Store) -> Vec<Check> {
        let Some(routing) = self.routing() else { return Vec::new() };
        let routes = routing.routes().iter().map(|route| (route.aggregate_type.clone(), route.destination.clone()));
        let routes: Vec<_> = routes.collect();

        let mut checks = vec![check_route_conflicts(store, routes.clone()).await];
        if self.inflow.is_some() {
            // With another queue and another handler, only a second name shows that it is no new release.
            let shared = check_shared_inbox(store, &self.source_queues(), &routes).await;
            let is_of_another_service = !shared.is_empty() && self.has_other_owner(store).await;
            let state = if is_of_another_service { State::Problem } else { State::Warning };
            checks.extend(shared.into_iter().map(|check| Check { state, ..check }));
        }
        checks
    }

    async fn has_other_owner(&self, store: &Store) -> bool {
        let Some(listing) = &self.listing else { return false };
        let owners = registry::services::owners(store).await.unwrap_or_default();
        owners.iter().any(|owner| *owner != listing.service)
    }

    /// Refuses functions whose events the inbox discards.
    async fn check_event_types(&self, store: &Store) -> Option<Check> {
        const NAME: &str = "event types";
        let part = self.host.service().filter(|part| part.is_inbox)?;
        let list = match subscription::read(store).await {
            Ok(list) => list,
            Err(error) => return Some(Check::new(NAME, State::Unknown, error.to_string())),
        };

        unlisted_functions(&part.handled_types, &list).map(|finding| Check::problem(NAME, &finding))
    }

    #[cfg_attr(not(any(feature = "sqs", feature = "webhook")), allow(unused_mut, reason = "only they limit it"))]
    fn check_source(&self, source: &str) -> Vec<Check> {
        let mut checks = Vec::from_iter(self.taken_sources.get(source).cloned());
        #[cfg(feature = "sqs")]
        checks.push(crate::transport::sqs::SqsPublisher::check_source(source));
        #[cfg(feature = "webhook")]
        if self.transports.as_ref().is_some_and(|transports| transports.webhooks.is_some()) {
            let warning = crate::transport::webhook::source_warning(source);
            checks.extend(warning.map(|finding| Check::new("event source", State::Warning, finding)));
        }
        checks
    }

    /// Whether the program's options are meant for an inbox where there is an outbox, or the reverse. That is no
    /// usage error while the schema is still to be migrated. A failed query is left to the other checks.
    async fn mismatch_of_options(&self, store: &Store) -> Option<(String, StartupCause)> {
        // A diversion is never left to a timeout.
        let finding = match self.diversion(store).await {
            Some(finding) => finding,
            None => timeout(MISMATCH_TIMEOUT, Box::pin(self.misplaced_option(store))).await.ok()??,
        };
        let is_migrated = timeout(MISMATCH_TIMEOUT, schema::check_schema(store)).await.is_ok_and(|it| it.is_ok());
        Some((finding, if is_migrated { StartupCause::Usage } else { StartupCause::OutdatedSchema }))
    }

    /// Whether `--to` would take messages away from real consumers (P1).
    async fn diversion(&self, store: &Store) -> Option<String> {
        if !matches!(self.target, Some(DeliveryTarget::Lines(_))) {
            return None;
        }
        match registry::real_destinations(&store.clone().with_query_timeout()).await {
            Ok(names) if names.is_empty() => None,
            Ok(names) => Some(format!(
                "these messages go to {}, and --to would mark them as sent without delivering them: use a database \
                 that is only for tests, or read a message with `outbox show`",
                names.join(", ")
            )),
            Err(error) => Some(error.to_string()),
        }
    }

    async fn misplaced_option(&self, store: &Store) -> Option<String> {
        if !detect(store).await.ok()? {
            return self.inflow.is_some().then(|| ReceiverError::NotAnInbox.to_string());
        }

        if self.routing().is_some_and(|routing| routing.has(|kind| kind != Kind::Webhook)) {
            return Some(
                "an inbox cannot be sent to a queue, topic or inbox: use `outbox receive --queue-url URL --webhook \
                 URL` and check it with both options, or use --webhook alone if no queue feeds it"
                    .to_owned(),
            );
        }
        if matches!(self.target, Some(DeliveryTarget::Lines(_))) && inbox::requires_apply(store).await.ok()? {
            return Some(
                "this inbox requires outbox_apply, so --to could finish no message: use --webhook, or first run \
                 `outbox migrate --inbox --require-apply=false`"
                    .to_owned(),
            );
        }
        (*self.source.as_ref()? != schema::source(store).await.ok()?).then(|| {
            "outbox_apply accepts only the stored source of an inbox: remove --source and OUTBOX_SOURCE".to_owned()
        })
    }
}

/// Fails unless the schema is what the service's `migrate` would have made of it.
async fn mismatch_of_service(part: &ServicePart, store: &Store) -> Result<(), (String, StartupCause)> {
    let name = part.name();
    let unavailable = |error: StoreError| (error.to_string(), StartupCause::Database);

    let schema = &part.schema;
    let command = if part.is_inbox {
        format!("`outbox migrate --inbox --schema {}`", shell_word(schema))
    } else {
        "`outbox migrate`".to_owned()
    };
    schema::check_schema(store).await.map_err(|error| match error {
        SchemaError::Query(_) => (format!("{name}: {error}"), StartupCause::Database),
        SchemaError::Newer { .. } => (format!("{name}: {error}"), StartupCause::Other),
        SchemaError::Unmigrated => (
            format!("{name} is not installed: run {command}, or call `Service::migrate`"),
            StartupCause::OutdatedSchema,
        ),
        SchemaError::Older { .. } => {
            (format!("{name}: {error}, or call `Service::migrate`"), StartupCause::OutdatedSchema)
        }
    })?;

    match (inbox::is_inbox(store).await.map_err(unavailable)?, part.is_inbox) {
        (true, false) => {
            return Err((format!("{name} is an inbox: give the outbox a schema of its own"), StartupCause::Other));
        }
        (false, true) => {
            return Err((format!("{name} is an outbox: give the inbox a schema of its own"), StartupCause::Other));
        }
        _ => {}
    }

    let required = inbox::required_types(store).await.map_err(unavailable)?;
    let Some(own) = part.own_types.iter().find(|own| !required.contains(own)) else { return Ok(()) };
    let finding = format!(
        "{name} does not require outbox_apply for `{own}`: call `migrate`, or add the type to `require-apply-for` in \
         outbox.toml and run `outbox migrate`"
    );
    Err((finding, StartupCause::OutdatedSchema))
}
