//! A service's own section of `outbox.toml`.
//!
//! The program's code reads the file, and describes each part. This module only takes out what a service
//! leaves to the program: Kafka, webhooks, and an inbox that has another handler.

use std::path::Path;
use std::sync::Arc;

use tracing::warn;

use super::builder::Service;
use super::error::{Error, ErrorKind};
use super::outbox::Outbox;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::routing::{DeclaredRoute, check_routes};
use crate::config::options::usage::BadUsage;
use crate::config::system::file::{self, File};
use crate::config::system::overlay::overlay;
use crate::config::system::reconciling::{self, Scheduling};
use crate::config::system::settings::Settings;
use crate::config::system::{Link, Part, System, findings};
use crate::display::sentence::safe;
use crate::inbox::subscription::Subscription;
use crate::model::check::{Check, State};
use crate::model::warning::Warning;
use crate::runtime::checks::unlisted_functions;
use crate::runtime::reconciler::Reconciler;
use crate::runtime::setup::{LeftTypes, Setup};
use crate::store::Login;
use crate::transport::{Kind, Transports};

mod migration;

/// The service's parts within the whole file.
pub(super) struct Section<'s> {
    system: &'s System,
}

impl Service {
    /// Takes the service's routes, queues and settings from its section of `outbox.toml`, so that they are
    /// stated once for the service and for the operators' commands. It needs the feature `config-file`.
    ///
    /// ```no_run
    /// # use ordered_outbox::service::{Error, Service};
    /// # async fn start(service: Service) -> Result<(), Error> {
    /// let service = service.config_file("outbox.toml")?;
    /// service.migrate().await?;
    /// service.run(tokio::signal::ctrl_c()).await
    /// # }
    /// ```
    ///
    /// The file is read as the program reads it, and `OUTBOX_*` variables take precedence. The service's
    /// database is that of its pool, and a `${VARIABLE}` must be set only once it is used. The service leaves
    /// Kafka and webhooks to the program, and logs a warning if it has such a part.
    ///
    /// [`run`](Self::run) refuses a route, a queue, a database URL, a schedule or a retention that the builder states as well.
    /// Any other setting of the builder applies after the file's. If the file gives the
    /// service several inboxes with an embedded handler, choose one with [`inbox_schema`](Self::inbox_schema).
    ///
    /// # Errors
    /// The file cannot be read, is invalid, or has no service of this name.
    pub fn config_file(self, path: impl AsRef<Path>) -> Result<Self, Error> {
        self.with_file(file::read(path.as_ref(), "in `config_file`"))
    }

    /// Like [`config_file`](Self::config_file), for the file's contents, as from `include_str!`. A relative path
    /// in it starts in the working directory.
    ///
    /// # Errors
    /// The text is invalid, or has no service of this name.
    pub fn config_text(self, text: &str) -> Result<Self, Error> {
        self.with_file(file::parse_text(Path::new("outbox.toml"), text))
    }

    fn with_file(mut self, file: Result<File, BadUsage>) -> Result<Self, Error> {
        let system = file.and_then(|file| system(file, &self));
        let system = system.map_err(|error| ErrorKind::Configuration.because(safe(&error.to_string())))?;
        let section = Section { system: &system };

        if let Some(outbox) = section.outbox() {
            self.outbox.get_or_insert_with(|| Outbox::in_schema(outbox.schema.clone()));
            self.own_types.extend(section.own_types().cloned());
        }
        if let [only] = section.own_inboxes()[..] {
            self.inbox_schema.get_or_insert_with(|| only.schema.clone());
        }

        self.file = Some(Arc::new(system));
        self.pass_pools_to_file();
        Ok(self)
    }

    /// Lets the file's other services be reached through the pools of `database_pool`.
    pub(super) fn pass_pools_to_file(&mut self) {
        let Some(system) = &mut self.file else { return };
        for (name, database) in &self.databases {
            if database.has_pool && *name != self.name {
                *system = Arc::new(system.with_login(name, &database.login));
            }
        }
    }

    pub(super) fn section(&self) -> Option<Section<'_>> {
        self.file.as_deref().map(|system| Section { system })
    }
}

/// Selects the service's parts, and gives them its pool as their database.
fn system(File { services, mut parts }: File, service: &Service) -> Result<System, BadUsage> {
    let name = &service.name;
    if !services.contains_key(name) {
        let names = services.into_keys().collect::<Vec<_>>().join(", ");
        return Err(BadUsage::new(format!(
            "outbox.toml has no service `{name}`: add it, or give `Service::new` one of the names [{names}]"
        )));
    }

    let mut own: Vec<_> = parts.iter_mut().filter(|part| part.service == *name).collect();
    overlay(&mut own, &Settings::new(), |_| true).map_err(|_of_program| {
        BadUsage::new(
            "a variable such as OUTBOX_ROUTES, OUTBOX_QUEUE_URL, OUTBOX_RECEIVE_QUEUE_URL or OUTBOX_SOURCE is set, which \
             fits only a service with a single outbox or inbox: unset it, and state its value in the file",
        )
    })?;
    // The file's own routes are valid, but a variable may have replaced them.
    for list in own.iter().filter_map(|part| part.settings.get("route")).flat_map(|setting| &setting.values) {
        check_routes(list).map_err(|remedy| {
            BadUsage::new(format!("a route of the service is invalid (OUTBOX_ROUTES counts too): {remedy}"))
        })?;
    }

    let database = DatabaseArgs::of_application(name, Login::of_pool(service.pool.clone())).with_services(services);
    let parts = parts.into_iter().map(|part| {
        let is_selected = part.service == *name;
        Part::new(part, &database, is_selected)
    });
    Ok(System::of_file(parts.collect::<Result<_, _>>()?, database.clone()))
}

#[cfg_attr(not(feature = "monitoring"), allow(clippy::elidable_lifetime_names, reason = "`listen_address` needs it"))]
impl<'s> Section<'s> {
    fn outbox(&self) -> Option<&Part> {
        self.system.outboxes().find(|part| part.is_selected)
    }

    /// The service's inboxes that have no webhook.
    fn own_inboxes(&self) -> Vec<&Part> {
        self.system.inboxes().filter(|part| part.is_selected && part.routes.is_empty()).collect()
    }

    /// The one whose events the functions get.
    fn inbox(&self, service: &Service) -> Option<&Part> {
        self.own_inboxes().into_iter().find(|part| service.inbox_schema.as_ref() == Some(&part.schema))
    }

    /// The outbox's aggregate types that require `outbox_apply`, and have no webhook.
    fn own_types(&self) -> impl Iterator<Item = &String> {
        self.outbox().into_iter().flat_map(|outbox| {
            let has_webhook = |name: &String| {
                let takes = |route: &&DeclaredRoute| route.aggregate_type.as_ref().is_none_or(|own| own == name);
                outbox.routes.iter().filter(takes).any(|route| Kind::Webhook.matches(&route.destination))
            };
            outbox.required_types().iter().filter(move |name| !has_webhook(name) && !name.contains("${"))
        })
    }

    /// Fails if the file alone proves a mistake of this service.
    fn check_file(&self) -> Result<(), String> {
        findings::ensure_distinct(self.system).map_err(|error| error.to_string())?;
        findings::ensure_no_problem(self.system).map_err(|error| safe(&error.to_string()))
    }

    /// Fails if the file has a mistake, or if it and the builder contradict each other.
    pub(super) fn check(&self, service: &Service) -> Result<(), String> {
        self.check_file()?;
        if let Some(outbox) = self.outbox() {
            outbox.setting("require-apply-for").map_err(|error| error.to_string())?;
        }

        let is_in_file = |name| self.own_types().any(|own| own == name);
        let outbox_schema = self.outbox().map(|outbox| outbox.schema.as_str());
        let repeated = [
            (!service.routes.is_empty(), "`route` or `send_to`", "route"),
            (!service.queues.is_empty(), "`receive_from`", "queue-url"),
            (service.databases.values().any(|database| !database.has_pool), "`database`", "database-url-env"),
            (!service.schedules.is_empty(), "`reconcile`", "reconcile-every"),
            (!service.disjoint_types.is_empty(), "`disjoint_aggregate_ids`", "disjoint-aggregate-ids"),
            (service.config().retention.is_some(), "`retention`", "retention"),
            (!service.own_types.iter().all(is_in_file), "`handle_own`", "require-apply-for"),
            (service.outbox.as_ref().map(|outbox| &*outbox.schema) != outbox_schema, "`outbox`", "schema"),
        ];
        if let Some((_, method, key)) = repeated.into_iter().find(|(is_repeated, ..)| *is_repeated) {
            return Err(format!(
                "the service reads outbox.toml, and the operators' commands would not know of its {method}: remove \
                 that call, and set `{key}` in the file"
            ));
        }

        let is_service = |name: &String| self.system.parts().iter().any(|part| part.service == *name);
        if let Some(name) = service.databases.keys().find(|name| !is_service(name)) {
            return Err(format!("outbox.toml has no service `{name}`: correct that name in `database_pool`"));
        }

        let schemas: Vec<_> = self.own_inboxes().iter().map(|part| part.schema.as_str()).collect();
        match (self.inbox(service), &schemas[..]) {
            (Some(inbox), _) => check_event_types(service, inbox),
            (None, []) if service.inbox().is_none() => Ok(()),
            (None, []) => Err(format!(
                "the service has functions for other services' events, but outbox.toml gives it no inbox for them: \
                 add [service.{}.inbox] with `embedded-handler = true`, or list their aggregate types in its outbox's \
                 `require-apply-for`",
                service.name
            )),
            (None, _) => Err(format!(
                "choose the inbox that the service's functions handle: give `inbox_schema` one of [{}]",
                schemas.join(", ")
            )),
        }
    }

    #[cfg(feature = "monitoring")]
    pub(super) fn listen_address(&self) -> Result<Option<&'s str>, String> {
        self.system.selected()[0].setting("listen").map_err(|error| error.to_string())
    }

    /// `None` if the file gives the service no outbox.
    pub(super) fn outbox_setup(&self, service: &Service, is_dev: bool) -> Option<Result<Setup, String>> {
        let outbox = self.outbox()?;
        let routes: Vec<_> = outbox.routes.iter().filter(|route| !is_dev && !needs_program(route)).collect();
        let routed_types = outbox.routes.iter().filter_map(|route| route.aggregate_type.clone()).collect();

        let setup = setup(self.system, service, outbox, &routes, false);
        Some(setup.map(|setup| Setup { left_types: LeftTypes::Named(routed_types), ..setup }))
    }

    pub(super) fn inbox_setup(&self, service: &Service, is_dev: bool) -> Result<Setup, String> {
        let inbox = self.inbox(service).ok_or("outbox.toml lacks the service's inbox: add it")?;
        Ok(Setup { left_types: LeftTypes::None, ..setup(self.system, service, inbox, &[], !is_dev)? })
    }

    pub(super) fn reconcilers(&self, service: &Service) -> Result<Vec<Reconciler>, String> {
        let links = self.system.links();
        let declines_default = service.ignored_warnings.contains(&Warning::Reconciliation);
        let is_declined = |link: &Link<'_>| declines_default && link.scheduling() == Some(Scheduling::Default);
        let own = links.iter().filter(|link| link.outbox.is_selected && !is_declined(link));
        let reconcilers = own.filter_map(|link| link.reconciler(self.system).transpose());
        reconcilers.collect::<Result<_, _>>().map_err(|error| safe(&error.to_string()))
    }

    /// Logs the warnings that only the whole file shows, and what the service leaves to the program.
    pub(super) async fn warn_of_findings(&self, service: &Service) {
        let mut checks = [findings::of_file(self.system), findings::shared_sources(self.system)].concat();
        if !service.ignored_warnings.contains(&Warning::Reconciliation) {
            checks.extend(reconciling::unfed_queues(self.system));
        }
        for part in self.system.selected() {
            checks.extend(self.check_program(service, part));
        }
        if let Some(inbox) = self.inbox(service)
            && let Err(error) = findings::ensure_nothing_is_discarded(inbox).await
        {
            checks.push(Check::new("inbox settings", State::Warning, error.to_string()));
        }

        for Check { name: check, finding, .. } in checks {
            warn!(service = service.name, check, finding = safe(&finding), "a check of outbox.toml has a finding");
        }
    }

    /// Warns if this part of the service needs the program, or if the program would mistake it for its own.
    fn check_program(&self, service: &Service, part: &Part) -> Vec<Check> {
        let sends_to = |kind: Kind| part.routes.iter().any(|route| kind.matches(&route.destination));
        let reads_topics = part.inbox.as_ref().is_some_and(|inbox| !inbox.kafka_topics.is_empty());
        let used_kinds = Kind::ALL.iter().filter(|kind| sends_to(**kind) || reads_topics && **kind == Kind::Kafka);

        let needs = used_kinds.filter_map(|kind| kind.traits().only_in_program).map(|what| {
            let command = format!("`outbox run --service={}`", part.service);
            format!("{} has {what}, which needs the program: run {command} beside the service", part.name())
        });
        let mut findings: Vec<_> = needs.collect();

        let has_functions = match self.inbox(service) {
            Some(own) if part.is_inbox() => own.schema == part.schema,
            _ => !part.is_inbox() && !service.own_types.is_empty(),
        };
        if has_functions && !part.has_embedded_handler() {
            let name = part.name();
            findings.push(format!(
                "the commands do not know that this service handles {name}: add `embedded-handler = true`"
            ));
        }
        if !cfg!(feature = "monitoring") && part.has_setting("listen") {
            findings.push(format!("nothing serves the metrics of {}: enable the feature `monitoring`", part.name()));
        }
        findings.into_iter().map(|finding| Check::new("program", State::Warning, finding)).collect()
    }
}

/// Even while the inbox takes all types, the next `outbox migrate` would give it the file's list.
fn check_event_types(service: &Service, inbox: &Part) -> Result<(), String> {
    // A variable that is not set here can have any value.
    if inbox.setting("event-type").is_err() {
        return Ok(());
    }
    let handled_types = service.functions.event_types(&service.own_types);
    unlisted_functions(&handled_types, &Subscription::new(inbox.event_types())).map_or(Ok(()), Err)
}

fn needs_program(route: &DeclaredRoute) -> bool {
    Kind::of(&route.destination).is_some_and(|kind| kind.traits().only_in_program.is_some())
}

/// What the program would run for this part, if it had only these routes.
fn setup(
    system: &System,
    service: &Service,
    part: &Part,
    routes: &[&DeclaredRoute],
    receives: bool,
) -> Result<Setup, String> {
    for DeclaredRoute { destination, .. } in routes {
        if let Some((_, reference)) = destination.split_once("${") {
            let variable = reference.split('}').next().unwrap_or_default();
            return Err(format!("a route of {} needs the variable {variable}: give it a value", part.name()));
        }
    }

    let own_part = part.in_service(routes.iter().copied().cloned().collect(), receives);
    let setup = system.job(&own_part).map_err(|error| safe(&error.to_string()))?.setup;

    let config = service.changes.applied_to(setup.config.clone());
    let publish_timeout = config.publish_timeout;
    Ok(Setup {
        host: service.host(&part.schema, part.is_inbox()),
        listing: setup.listing.clone().map(|listing| service.completed(listing)),
        config,
        transports: setup.transports.clone().map(|transports| Transports { publish_timeout, ..transports }),
        ignored_warnings: [&setup.ignored_warnings[..], &service.ignored_warnings].concat(),
        ..setup
    })
}
