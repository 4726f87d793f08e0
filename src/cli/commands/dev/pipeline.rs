//! The outboxes and inboxes of `outbox dev`, and their dispatchers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{bail, ensure};
use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::chaos::Chaos;
use super::plan::{DevPlan, InboxPlan, OutboxPlan};
use super::report::{LeftOut, Report, Success};
use crate::config::dispatcher::{DispatcherConfig, MIN_LEASE};
use crate::config::system::installation::check_place;
use crate::console::connection::ConnectionSpec;
use crate::dispatcher::DispatcherError;
use crate::inbox::discards::DiscardState;
use crate::inbox::handler::{Event, Handler, HandlerError};
use crate::inspect::gates::{GateFilter, GateOrder};
use crate::inspect::stats::Left;
use crate::model::backoff::Backoff;
use crate::model::outcome::Patience;
use crate::publisher::{Destination, Routes};
use crate::registry::DEV_OWNER;
use crate::registry::lease::RouteLease;
use crate::runtime::host::Host;
use crate::runtime::part::{self, PartError};
use crate::runtime::setup::{CONNECTIONS, LeftTypes, Setup};
use crate::runtime::start::Opened;
use crate::store::{Login, Store, StoreError};
use crate::transport::Transports;
use crate::transport::client::AnyClient;
use crate::transport::inbox::{Logins, members};
use crate::transport::routing::Routing;
use crate::transport::webhook::{WebhookConfig, WebhookPublisher};
use crate::{inbox, inspect, registry, schema};

/// Development servers have few threads.
const CONCURRENCY: u32 = 8;
const QUICK: Backoff = Backoff { base: Duration::from_millis(200), cap: Duration::from_secs(3) };
/// The publish timeout of an outbox, which sends only to inboxes.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const WATCH_EVERY: Duration = Duration::from_secs(1);
/// How long the sessions of a process that has just exited may take to end.
const SESSIONS_END: Duration = Duration::from_secs(3);
const MAX_GATES: u32 = 20;

const REFUSAL: &str = "`outbox dev` would take their messages: stop them, or use a database of its own";

/// The counts of messages that get no line of their own, by the index of the inbox, the reason and the event
/// type. Acknowledged types are left out.
type Discarded = BTreeMap<(usize, LeftOut, String), u64>;

/// An outbox or an inbox.
pub(super) struct Part {
    /// As the console shows it.
    name: String,
    store: Store,
    login: Login,
    pub(super) database: String,
    pub(super) schema: String,
    has_embedded_handler: bool,
    report: Report,
}

impl Part {
    /// `inbox` is the schema, if this is an inbox.
    async fn open(service: Option<&str>, inbox: Option<&str>, login: Login, report: &Report) -> anyhow::Result<Self> {
        let store = Store::log_in_by(login.clone(), CONNECTIONS).await?;
        let place = check_place(&store, inbox.is_some()).await?;
        let schema = place.schema.or_else(|| store.schema.as_deref().map(str::to_owned)).unwrap_or_default();
        let kind = if inbox.is_some() { "inbox" } else { "outbox" };
        let name = service.map_or_else(|| kind.to_owned(), |service| format!("{service}.{schema}"));
        Ok(Self {
            report: report.of(service, &schema),
            name,
            store,
            login,
            database: place.database,
            schema,
            has_embedded_handler: false,
        })
    }

    /// The leases of the dispatchers that do not belong here.
    async fn foreign_leases(&self) -> Result<Vec<RouteLease>, StoreError> {
        let mut leases = registry::route_leases(&self.store).await?;
        leases.retain(|lease| {
            lease.dispatcher != DEV_OWNER && !(self.has_embedded_handler && lease.has_embedded_handler())
        });
        Ok(leases)
    }
}

pub(super) struct Pipeline {
    pub(super) outboxes: Vec<(Part, OutboxPlan)>,
    inboxes: Vec<(Part, InboxPlan)>,
    publish_timeout: Duration,
    has_chaos: bool,
    /// Identifies each part, until it is dropped.
    installed: Vec<Option<i64>>,
    report: Report,
}

impl Pipeline {
    /// Migrates all schemas, unless a database is in real use. `login` leads to that of a service.
    pub(super) async fn install(
        plan: DevPlan,
        login: impl Fn(Option<&str>) -> Login,
        is_own_server: bool,
        publish_timeout: Duration,
        has_chaos: bool,
        report: Report,
    ) -> anyhow::Result<Self> {
        let (began, mut outboxes, mut inboxes) = (Instant::now(), Vec::new(), Vec::new());
        for plan in plan.outboxes {
            let service = plan.service.as_deref();
            let login = plan.schema.as_deref().into_iter().fold(login(service), Login::in_schema);
            let part = Part::open(service, None, login, &report).await?;
            outboxes.push((Part { has_embedded_handler: plan.has_embedded_handler, ..part }, plan));
        }

        for plan in plan.inboxes {
            let (service, schema) = (plan.service.as_deref(), plan.schema.as_str());
            let part = Part::open(service, Some(schema), login(service).in_schema(schema), &report).await?;
            inboxes.push((Part { has_embedded_handler: plan.has_embedded_handler, ..part }, plan));
        }

        let mut pipeline = Self { outboxes, inboxes, publish_timeout, has_chaos, installed: Vec::new(), report };
        pipeline.ensure_unused(began).await?;
        if !is_own_server {
            pipeline.ensure_no_real_consumer().await?;
        }
        pipeline.migrate().await?;
        Ok(pipeline)
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        self.outboxes.iter().map(|(part, _)| part).chain(self.inboxes.iter().map(|(part, _)| part))
    }

    async fn ensure_unused(&self, began: Instant) -> anyhow::Result<()> {
        for (Part { store, database, schema, .. }, _) in &self.outboxes {
            // An application reconnects as soon as the server is up.
            let has_application = self.parts().any(|part| part.has_embedded_handler && part.database == *database);
            while !has_application && registry::other_sessions(store, began).await? > 0 {
                ensure!(
                    began.elapsed() < SESSIONS_END,
                    "other `outbox` processes are connected to database {database}, and {REFUSAL}"
                );
                sleep(SESSIONS_END / 20).await;
            }

            let is_shared =
                self.inboxes.iter().any(|(inbox, _)| (&inbox.database, &inbox.schema) == (database, schema));
            ensure!(
                !is_shared && !inbox::is_inbox(store).await?,
                "{} cannot be both outbox and inbox: name the outbox with --schema (or OUTBOX_SCHEMA), and the inbox \
                 with --inbox",
                inspect::surroundings(store).await?.place()
            );
        }

        for part in self.parts() {
            if schema::check_schema(&part.store).await.is_ok() {
                ensure_alone(&part.foreign_leases().await?)?;
            }
        }
        Ok(())
    }

    /// A service that is stopped has no lease, but still needs its messages (P1).
    async fn ensure_no_real_consumer(&self) -> anyhow::Result<()> {
        let sending = self.outboxes.iter().map(|(outbox, plan)| (outbox, plan.routes.as_ref()));
        let printing = self.inboxes.iter().filter(|(_, plan)| plan.webhook.is_none()).map(|(inbox, _)| (inbox, None));

        for (Part { store, database, schema, .. }, routes) in sending.chain(printing) {
            let mut missed = registry::real_destinations(store).await?;
            missed.retain(|name| routes.into_iter().flat_map(Routes::places).all(|served| served != name));
            ensure!(
                missed.is_empty(),
                "the messages in schema {schema} of database {database} go to {}, and `outbox dev` would mark them \
                 as done without delivering them there: unset DATABASE_URL, and it starts a PostgreSQL of its own",
                missed.join(", ")
            );
        }
        Ok(())
    }

    async fn migrate(&mut self) -> anyhow::Result<()> {
        for (inbox, _) in &self.inboxes {
            schema::migrate_inbox(&inbox.store).await?;
        }
        for (outbox, _) in &self.outboxes {
            schema::migrate(&outbox.store).await?;
        }

        for Part { store, report, .. } in self.parts() {
            for finding in schema::fix_drift(store).await?.remaining {
                report.warning(&finding);
            }
            // Those of a killed predecessor, which may have had other routes.
            for lease in registry::route_leases(store).await?.iter().filter(|lease| lease.dispatcher == DEV_OWNER) {
                registry::release_route_lease(store, &lease.key).await?;
            }
        }

        for (Part { store, .. }, plan) in self.outboxes.iter().filter(|(_, plan)| plan.service.is_some()) {
            let mut others = inbox::required_types(store).await?;
            others.retain(|name| !plan.required_types.contains(name));
            schema::require_apply_for(store, &others, false).await?;
            schema::require_apply_for(store, &plan.required_types, true).await?;
        }

        for (Part { store, .. }, plan) in &self.inboxes {
            schema::require_apply(store, plan.requires_apply).await?;
            if let Some(event_types) = &plan.event_types {
                inbox::subscription::subscribe(store, &inbox::subscription::Subscription::new(event_types)).await?;
            }
        }

        self.installed = self.installations().await?;
        Ok(())
    }

    async fn installations(&self) -> Result<Vec<Option<i64>>, StoreError> {
        try_join_all(self.parts().map(|part| schema::installation(&part.store))).await
    }

    /// Installs the schemas again after a reset. That fails while a database or a schema is missing.
    pub(super) async fn reinstall(&mut self) {
        let mut last_error = None;
        loop {
            // The tool that has dropped them usually runs its own migrations next.
            sleep(WATCH_EVERY).await;
            match self.migrate().await.map_err(|error| error.to_string()) {
                Ok(()) => {
                    return self.report.warning("the database was reset; the outbox and the inbox are ready again");
                }
                Err(error) if last_error.as_ref() == Some(&error) => {}
                Err(error) => self.report.warning(last_error.insert(error)),
            }
        }
    }

    /// Whether an outbox or an inbox was dropped, as by `prisma migrate reset`.
    pub(super) async fn is_reset(&self) -> bool {
        self.installations().await.is_ok_and(|now| now != self.installed)
    }

    /// Without a handler, printing would use up what a handler has failed to apply.
    pub(super) async fn ensure_nothing_waits(&self) -> anyhow::Result<()> {
        for (inbox, plan) in
            self.inboxes.iter().filter(|(_, plan)| plan.webhook.is_none() && !plan.has_embedded_handler)
        {
            let Left { dead, waiting, tried } = inspect::left(&inbox.store).await?;
            ensure!(
                dead + waiting + tried == 0,
                "messages are waiting for a handler, and printing would count them as applied: add {}, or resolve \
                 those that `outbox blocked {}` lists",
                if plan.service.is_some() { "a `webhook` to the file" } else { "--webhook URL" },
                inbox.report.options()
            );
        }
        Ok(())
    }

    fn transports(&self, routes: &Routes) -> Result<Transports, String> {
        let is_routed = |name: &str| routes.places().into_iter().flat_map(members).any(|member| member == name);
        let inboxes = self.inboxes.iter().filter(|(_, plan)| is_routed(&plan.address()));
        let by_name = inboxes.map(|(inbox, plan)| (Destination::new(&plan.address()), inbox.login.clone())).collect();
        let inboxes = Some(Logins { by_name, connections: CONNECTIONS });
        Ok(Transports { inboxes, ..Transports::new(Routing::parse(routes)?, STORE_TIMEOUT) })
    }

    /// What the console shows.
    pub(super) fn targets(&self) -> Vec<ConnectionSpec> {
        let target = |part: &Part, feed| ConnectionSpec {
            name: part.name.clone(),
            login: part.login.clone(),
            feed,
            declared: None,
        };
        let feed = |plan: &InboxPlan| self.transports(&Routes::All(plan.address())).ok();
        let inboxes = self.inboxes.iter().map(|(inbox, plan)| target(inbox, feed(plan)));
        self.outboxes.iter().map(|(outbox, _)| target(outbox, None)).chain(inboxes).collect()
    }

    /// Dispatches until `stop` or a reset, or until another dispatcher appears. Publishers know their
    /// source, which a reset changes.
    pub(super) async fn run(&self, stop: &CancellationToken) -> anyhow::Result<()> {
        let ending = &stop.child_token();
        let discarded = self.discarded().await?;
        let watching = async { ending.run_until_cancelled(self.watch(discarded)).await.unwrap_or(Ok(())) };
        let mut tasks = vec![watching.boxed_local()];
        for (outbox, plan) in &self.outboxes {
            tasks.extend(plan.routes.as_ref().map(|routes| self.send(outbox, routes, ending).boxed_local()));
            tasks.extend(plan.webhook.clone().map(|config| self.post(outbox, config, ending).boxed_local()));
        }
        let dispatched = self.inboxes.iter().filter(|(inbox, _)| !inbox.has_embedded_handler);
        tasks.extend(dispatched.map(|(inbox, plan)| self.deliver(inbox, plan, ending).boxed_local()));
        join_all(tasks.into_iter().map(|task| task.inspect(|_| ending.cancel()))).await.into_iter().collect()
    }

    async fn send(&self, outbox: &Part, routes: &Routes, stop: &CancellationToken) -> anyhow::Result<()> {
        let transports = self.transports(routes).map_err(anyhow::Error::msg)?;
        let required_types = inbox::required_types(&outbox.store).await?;
        if let Some((name, route)) = transports.routing.diverted(&required_types) {
            bail!(
                "{}; `outbox dev` takes such routes from outbox.toml",
                Host::Program.diverted_type(name, route).finding
            );
        }

        let setup = Setup { left_types: LeftTypes::Embedded, ..self.setup(outbox, STORE_TIMEOUT) };
        run(setup.sending_by(transports), None, outbox, Success::Silent, stop).await
    }

    async fn deliver(&self, inbox: &Part, plan: &InboxPlan, stop: &CancellationToken) -> anyhow::Result<()> {
        if let Some(config) = plan.webhook.clone() {
            return self.post(inbox, config, stop).await;
        }
        let handler = Handler::new(inbox.store.pool().clone(), &inbox.store, self.publish_timeout, ignore).await?;
        self.dispatch(inbox, handler, Success::Printed, stop).await
    }

    async fn post(&self, part: &Part, config: WebhookConfig, stop: &CancellationToken) -> anyhow::Result<()> {
        let publisher = WebhookPublisher::new(config, &schema::own_source(&part.store).await?, self.publish_timeout)?;
        if !self.has_chaos {
            return self.dispatch(part, publisher, Success::Applied, stop).await;
        }
        let (chaos, late_copies) = Chaos::new(publisher, part.store.clone(), part.report.clone());
        tokio::select! {
            result = self.dispatch(part, chaos, Success::Applied, stop) => result,
            () = late_copies => Ok(()),
        }
    }

    async fn dispatch(
        &self,
        part: &Part,
        handler: impl AnyClient,
        success: Success,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        // In an outbox, `send` has the types that go to inboxes.
        let routes = self
            .outboxes
            .iter()
            .find(|(outbox, _)| outbox.name == part.name)
            .and_then(|(_, plan)| plan.routes.as_ref());
        let left_types = routes.map_or(LeftTypes::None, |routes| {
            LeftTypes::Named(routes.pairs().into_iter().filter_map(|(name, _)| name.map(str::to_owned)).collect())
        });

        let setup = Setup { left_types, ..self.setup(part, self.publish_timeout) };
        run(setup, Some(Box::new(handler)), part, success, stop).await
    }

    async fn discarded(&self) -> Result<Discarded, StoreError> {
        let mut counts = Discarded::new();
        for (index, (inbox, _)) in self.inboxes.iter().enumerate() {
            let discards = inbox::discards::discards(&inbox.store).await?.into_iter();
            let unexpected = discards.filter(|discard| discard.state != DiscardState::Acknowledged);
            counts
                .extend(unexpected.map(|discard| ((index, LeftOut::NotListed, discard.event_type), discard.messages)));
            let unhandled = inbox::external::unhandled(&inbox.store).await?.into_iter();
            counts.extend(unhandled.map(|it| ((index, LeftOut::NoFunction, it.event_type), it.events.unsigned_abs())));
        }
        Ok(counts)
    }

    /// Reports what was discarded since `known` was counted, and updates it.
    async fn report_discards(&self, known: &mut Discarded) -> Result<(), StoreError> {
        let counts = self.discarded().await?;
        for (key @ (index, reason, event_type), count) in &counts {
            let added = count.saturating_sub(known.get(key).copied().unwrap_or(0));
            if added > 0 {
                self.inboxes[*index].0.report.left_out(*reason, event_type, added);
            }
        }
        *known = counts;
        Ok(())
    }

    /// Reports discards, and gates, since a message behind one gets no line. Ends after a reset, and fails
    /// if another dispatcher starts.
    async fn watch(&self, mut discarded: Discarded) -> anyhow::Result<()> {
        let (mut reported, mut last_error) = (BTreeMap::new(), None);
        loop {
            sleep(WATCH_EVERY).await;

            if self.is_reset().await {
                return Ok(());
            }

            let read = async {
                self.report_discards(&mut discarded).await?;
                let (mut leases, mut gates) = (Vec::new(), BTreeMap::new());
                for part @ Part { name, store, report, .. } in self.parts() {
                    leases.extend(part.foreign_leases().await?);
                    for gate in
                        inspect::gates::gates(store, &GateFilter::default(), GateOrder::NEWEST, MAX_GATES).await?
                    {
                        if reported.get(&(name, gate.id)) != Some(&gate.waiting) {
                            report.gate(&gate);
                        }
                        gates.insert((name, gate.id), gate.waiting);
                    }
                }
                Ok::<_, StoreError>((leases, gates))
            };

            match read.await {
                Ok((leases, gates)) => {
                    ensure_alone(&leases)?;
                    (reported, last_error) = (gates, None);
                }
                Err(error) if last_error.as_ref() == Some(&error.to_string()) => {}
                Err(error) => self.report.warning(last_error.insert(error.to_string())),
            }
        }
    }

    fn setup(&self, part: &Part, publish_timeout: Duration) -> Setup {
        let config = DispatcherConfig {
            owner: DEV_OWNER.to_owned(),
            publish_timeout,
            lease: (publish_timeout * 2).max(MIN_LEASE),
            concurrency: if self.has_chaos { 1 } else { CONCURRENCY },
            patience: Patience { backoff: QUICK, ..Patience::default() },
            breaker: QUICK,
            sample_interval: Duration::from_secs(2),
            shutdown_grace: Duration::from_secs(2),
            ..DispatcherConfig::default()
        };
        Setup::new(Host::Program, part.login.clone(), config)
    }

    pub(super) async fn close(&self) {
        join_all(self.parts().map(|part| part.store.close())).await;
    }
}

fn ensure_alone(foreign_leases: &[RouteLease]) -> anyhow::Result<()> {
    match foreign_leases.first() {
        Some(other) if other.has_embedded_handler() => bail!(
            "the application {} dispatches to its own handler: give that inbox or outbox `embedded-handler = true` \
             in outbox.toml",
            other.dispatcher
        ),
        Some(other) => bail!("other dispatchers run on this database, such as {}, and {REFUSAL}", other.dispatcher),
        None => Ok(()),
    }
}

async fn ignore(_: Event, _: &mut sqlx::PgConnection) -> Result<(), HandlerError> {
    Ok(())
}

/// The schema was just migrated and stays open for the next run, so this needs no start of its own.
async fn run(
    setup: Setup,
    handler: Option<Box<dyn AnyClient>>,
    Part { store, report, .. }: &Part,
    success: Success,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let opened = Opened { store: store.clone(), source: schema::own_source(store).await? };
    let report = report.clone();
    let part = part::Part::new(setup, opened, handler).await?;
    let part = part.observed(move |message, verdict| report.verdict(message, verdict, success));

    let clients = part.connections.clients.clone();
    let ended = Box::pin(part.run(stop, None)).await;
    clients.disconnect().await;

    match ended {
        // A handler that hangs is no failure here: its message is retried at the next start.
        Ok(_) | Err(PartError::Dispatcher(DispatcherError::GraceExceeded { .. })) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
