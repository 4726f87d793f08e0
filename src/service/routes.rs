//! Describes the outbox and the inbox that a service's builder has set up.

use std::collections::{BTreeMap, BTreeSet};

use tracing::warn;

use super::builder::{Database, Service};
use crate::model::setting::bare;
use crate::publisher::{Destination, Routes};
use crate::runtime::host::{FIRST_HANDLE_OWN, Host, ServicePart};
use crate::runtime::overtaking::{self, Way};
use crate::runtime::reconciler::Reconciler;
use crate::runtime::setup::{CONNECTIONS, Inflow, LeftTypes, Queues, Setup};
use crate::store::Login;
use crate::transport::inbox::{InboxName, Logins, members};
use crate::transport::routing::{Route, Routing, place};
use crate::transport::{Kind, Transports, UNSUPPORTED};

/// Reads a queue, a topic or an inbox as the program does. The error names `setting`.
fn read_destination(setting: &str, text: &str) -> Result<String, String> {
    match bare(text) {
        "" => Err(format!("{setting} is empty: if it comes from a variable, set that")),
        // It is refused later, since no route is used under `outbox dev`.
        webhook if Kind::Webhook.matches(webhook) => Ok(webhook.to_owned()),
        _ => place(text).map_err(|remedy| format!("{setting} is invalid: {remedy}")),
    }
}

impl Service {
    /// The routes that leave the service, if it has any.
    pub(super) fn routing(&self) -> Result<Option<Routing>, String> {
        let routes = match &self.routes[..] {
            [] => return Ok(None),
            [(None, destination)] if self.own_types.is_empty() => {
                Routes::All(read_destination("`send_to`", destination)?)
            }
            [(None, _)] => {
                return Err(format!(
                    "`send_to` allows no other route, so use `route` for each type: {FIRST_HANDLE_OWN}"
                ));
            }
            routes => {
                let mut by_type = BTreeMap::new();
                for (name, destination) in routes {
                    let name = name.as_ref().ok_or("`send_to` allows no other route: use `route` for each type")?;
                    if name.is_empty() {
                        return Err("a route has no aggregate type: name one, or use `send_to` for all".to_owned());
                    }
                    let destination = read_destination(&format!("the route of `{name}`"), destination)?;
                    if by_type.insert(name.clone(), destination).is_some() || self.own_types.contains(name) {
                        return Err(format!("aggregate type `{name}` has two routes: keep one of them"));
                    }
                }
                Routes::ByAggregateType(by_type)
            }
        };

        Routing::parse(&routes).map(Some)
    }

    /// Refuses routes that reach one inbox by several ways, for the inboxes that the builder knows.
    pub(super) fn check_overtaking(&self, routes: &[Route]) -> Result<(), String> {
        let outbox = format!("{}.{}", self.name, self.own_outbox().schema);
        let check = |inbox: &str, leads_there: &dyn Fn(&Way<'_>) -> bool| {
            let mut ways = Vec::new();
            for route in routes {
                let Some(aggregate_type) = &route.aggregate_type else { continue };
                let all = members(route.destination.as_str()).map(|destination| Way { aggregate_type, destination });
                ways.extend(all.filter(leads_there).take(1));
            }

            let declaration = |types: &[&str]| format!("call `disjoint_aggregate_ids({types:?})`");
            overtaking::refusal(&outbox, inbox, &ways, &self.disjoint_types, declaration).map_or(Ok(()), Err)
        };

        check("its own inbox", &|way| self.fills_own_inbox(way.destination))?;
        self.schedules.iter().try_for_each(|it| check(&it.consumer, &|way| it.names(way.aggregate_type)))
    }

    fn fills_own_inbox(&self, destination: &str) -> bool {
        match InboxName::parse(destination) {
            Ok(InboxName { schema, database }) => {
                self.inbox() == Some(schema) && database.is_none_or(|name| name == self.name)
            }
            Err(_) => self.queues.iter().any(|url| place(url).is_ok_and(|url| url == destination)),
        }
    }

    /// Under `outbox dev`, it has no routes.
    pub(super) fn outbox_setup(&self, is_dev: bool) -> Result<Setup, String> {
        #[cfg(feature = "config-file")]
        if let Some(setup) = self.section().and_then(|section| section.outbox_setup(self, is_dev)) {
            return setup;
        }

        let routed_types = self.routes.iter().filter_map(|(name, _)| name.clone()).collect();
        let setup =
            Setup { left_types: LeftTypes::Named(routed_types), ..self.setup(&self.own_outbox().schema, false) };
        let Some(routing) = self.routing()?.filter(|_| !is_dev) else { return Ok(setup) };
        if routing.has(|kind| kind.traits().only_in_program.is_some()) {
            return Err(UNSUPPORTED.to_owned());
        }

        let inboxes = routing.to(Kind::Inbox).map(|routes| self.logins(&routes)).transpose()?;
        let transports = Transports { inboxes, ..Transports::new(routing, setup.config.publish_timeout) };
        Ok(setup.sending_by(transports))
    }

    /// Under `outbox dev`, it has no queues.
    pub(super) fn inbox_setup(&self, schema: &str, is_dev: bool) -> Result<Setup, String> {
        #[cfg(feature = "config-file")]
        if let Some(section) = self.section() {
            return section.inbox_setup(self, is_dev);
        }

        let urls = self.queues.iter().filter(|_| !is_dev).map(|url| read_destination("`receive_from`", url));
        let urls = urls.collect::<Result<Vec<_>, _>>()?;
        let inflow = (!urls.is_empty()).then(|| Inflow::Queues(Queues::new(urls)));
        Ok(Setup { inflow, ..self.setup(schema, true) })
    }

    /// One for each consumer that the file or the builder reconciles with.
    pub(super) fn reconcilers(&self) -> Result<Vec<Reconciler>, String> {
        #[cfg(feature = "config-file")]
        if let Some(section) = self.section() {
            return section.reconcilers(self);
        }

        // Their metrics would replace each other.
        let mut names = BTreeSet::new();
        if let Some(repeated) = self.schedules.iter().find(|schedule| !names.insert(&schedule.consumer)) {
            return Err(format!("{} has two calls of `reconcile`: keep one, or give each a name", repeated.consumer));
        }

        let routing = self.routing()?;
        let routes = routing.as_ref().map_or(&[][..], Routing::routes);
        let schema = self.own_outbox().schema;
        let outbox = format!("{}.{schema}", self.name);
        self.schedules.iter().map(|schedule| schedule.reconciler(outbox.clone(), self.login(&schema), routes)).collect()
    }

    fn setup(&self, schema: &str, is_inbox: bool) -> Setup {
        let setup = Setup::new(self.host(schema, is_inbox), self.login(schema), self.config());
        let listing = (is_inbox || self.has_outbox()).then(|| self.listing(schema, is_inbox));
        Setup { listing, ignored_warnings: self.ignored_warnings.clone(), ..setup }
    }

    pub(super) fn host(&self, schema: &str, is_inbox: bool) -> Host {
        let has_own_schedules = !self.schedules.is_empty();
        #[cfg(feature = "config-file")]
        let has_own_schedules = has_own_schedules || self.file.is_some();

        Host::Service(ServicePart {
            service: self.name.clone(),
            schema: schema.to_owned(),
            is_inbox,
            own_types: if is_inbox { Vec::new() } else { Vec::from_iter(self.own_types.clone()) },
            handled_types: if is_inbox { self.functions.event_types(&self.own_types) } else { BTreeSet::new() },
            ignored_types: Vec::from_iter(self.functions.ignored.clone()),
            may_share_inbox: self.may_share_inbox,
            has_own_schedules,
        })
    }

    fn logins(&self, routes: &Routes) -> Result<Logins, String> {
        let mut by_name = BTreeMap::new();
        for inbox in routes.places().into_iter().flat_map(members).collect::<BTreeSet<_>>() {
            let InboxName { schema, database } = InboxName::parse(inbox)?;
            let login = match database.filter(|name| *name != self.name) {
                None => Login::of_pool(self.pool.clone()),
                Some(name) => {
                    let missing = || format!("{inbox} has no database: call `database(\"{name}\", url)`");
                    let Database { login, problem, .. } = self.databases.get(name).ok_or_else(missing)?;
                    if let Some(error) = problem {
                        warn!(queue = inbox, error, "a route's database URL is invalid; its messages wait");
                    }
                    login.clone()
                }
            };
            by_name.insert(Destination::new(inbox), login.in_schema(schema));
        }
        Ok(Logins { by_name, connections: CONNECTIONS })
    }
}
