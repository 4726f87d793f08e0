//! What `outbox dev` runs: one outbox with one inbox, or the services of `outbox.toml` with direct routes
//! in place of brokers.

use std::collections::BTreeMap;

use url::{Host, Url};

use crate::config::options::routing::DeclaredRoute;
use crate::config::options::usage::BadUsage;
use crate::config::options::webhook::format;
use crate::config::system::{Part, System, findings};
use crate::model::check::State;
use crate::publisher::Routes;
use crate::runtime::checks::StartupCause;
use crate::runtime::start::StartupFailed;
use crate::transport::inbox::joined;
use crate::transport::webhook::WebhookConfig;
use crate::transport::{INBOX_PREFIX, WEBHOOK_PREFIX};

#[derive(Default)]
pub(super) struct DevPlan {
    /// Each gets a database of that name. Empty without a file.
    pub(super) services: Vec<String>,
    pub(super) outboxes: Vec<OutboxPlan>,
    pub(super) inboxes: Vec<InboxPlan>,
    pub(super) warnings: Vec<String>,
}

#[derive(Default)]
pub(super) struct OutboxPlan {
    pub(super) service: Option<String>,
    /// `None`: that of the login.
    pub(super) schema: Option<String>,
    /// To inboxes of this plan. `None` if nothing here reads this outbox.
    pub(super) routes: Option<Routes>,
    /// The aggregate types that its own service handles, by a webhook or in the application.
    pub(super) required_types: Vec<String>,
    pub(super) webhook: Option<WebhookConfig>,
    pub(super) has_embedded_handler: bool,
}

pub(super) struct InboxPlan {
    pub(super) service: Option<String>,
    pub(super) schema: String,
    /// Without either kind of handler, its messages are printed.
    pub(super) webhook: Option<WebhookConfig>,
    pub(super) has_embedded_handler: bool,
    /// `None` keeps those that it has.
    pub(super) event_types: Option<Vec<String>>,
    pub(super) requires_apply: bool,
}

impl DevPlan {
    pub(super) fn single(schema: &str, webhook: Option<WebhookConfig>) -> Self {
        let inbox = InboxPlan {
            service: None,
            schema: schema.to_owned(),
            webhook,
            has_embedded_handler: false,
            event_types: None,
            requires_apply: true,
        };
        let outbox = OutboxPlan { routes: Some(Routes::All(inbox.address())), ..OutboxPlan::default() };
        Self { outboxes: vec![outbox], inboxes: vec![inbox], ..Self::default() }
    }

    pub(super) fn webhooks(&mut self) -> impl Iterator<Item = &mut WebhookConfig> {
        let of_outboxes = self.outboxes.iter_mut().flat_map(|outbox| &mut outbox.webhook);
        of_outboxes.chain(self.inboxes.iter_mut().flat_map(|inbox| &mut inbox.webhook))
    }

    pub(super) fn of_system(system: &System) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        let mut problems = Vec::new();

        for check in findings::of_file(system) {
            let list = if check.state == State::Problem { &mut problems } else { &mut plan.warnings };
            list.push(check.finding);
        }
        if !problems.is_empty() {
            return Err(StartupFailed { problems, cause: StartupCause::Usage }.into());
        }

        plan.services = system.parts().iter().map(|part| part.service.clone()).collect();
        plan.services.sort();
        plan.services.dedup();

        for outbox in system.outboxes() {
            let direct = |route: &DeclaredRoute| {
                let inboxes: Vec<_> =
                    system.readers(outbox, &route.destination).into_iter().map(Part::address).collect();
                let destination = joined(inboxes.iter().map(String::as_str));
                (!inboxes.is_empty()).then(|| DeclaredRoute { destination, ..route.clone() })
            };
            plan.outboxes.push(OutboxPlan {
                service: Some(outbox.service.clone()),
                schema: Some(outbox.schema.clone()),
                routes: collect(outbox.routes.iter().filter_map(direct)),
                required_types: outbox.required_types().to_vec(),
                webhook: webhook(outbox, &own_routes(outbox)).map_err(invalid(outbox))?,
                has_embedded_handler: outbox.has_embedded_handler(),
            });
        }

        for part in system.parts() {
            let Some(inbox) = &part.inbox else { continue };
            plan.inboxes.push(InboxPlan {
                service: Some(part.service.clone()),
                schema: part.schema.clone(),
                webhook: webhook(part, &part.routes).map_err(invalid(part))?,
                has_embedded_handler: part.has_embedded_handler(),
                event_types: Some(inbox.event_types.clone()),
                requires_apply: inbox.requires_apply,
            });
        }

        Ok(plan)
    }
}

impl InboxPlan {
    /// Its name in a route.
    pub(super) fn address(&self) -> String {
        let database = self.service.as_ref().map_or_default(|name| format!("@{name}"));
        format!("{INBOX_PREFIX}{}{database}", self.schema)
    }
}

fn collect(routes: impl Iterator<Item = DeclaredRoute>) -> Option<Routes> {
    let mut by_type = BTreeMap::new();
    for DeclaredRoute { aggregate_type, destination } in routes {
        let Some(name) = aggregate_type else { return Some(Routes::All(destination)) };
        by_type.insert(name, destination);
    }
    (!by_type.is_empty()).then_some(Routes::ByAggregateType(by_type))
}

fn invalid(part: &Part) -> impl Fn(anyhow::Error) -> BadUsage {
    |error| BadUsage::new(format!("{}: {error}", part.name()))
}

/// The routes of the aggregate types that an outbox's own service handles. Its other webhooks are not called.
fn own_routes(outbox: &Part) -> Vec<DeclaredRoute> {
    let route = |name: &String| {
        let route = outbox.routes.iter().find(|route| route.aggregate_type.as_ref().is_none_or(|own| own == name))?;
        Some(DeclaredRoute { aggregate_type: Some(name.clone()), ..route.clone() })
    };
    outbox.required_types().iter().filter_map(route).collect()
}

fn webhook(part: &Part, routes: &[DeclaredRoute]) -> anyhow::Result<Option<WebhookConfig>> {
    let urls = routes.iter().map(|route| {
        let destination = route.destination.trim_start_matches(WEBHOOK_PREFIX).to_owned();
        DeclaredRoute { destination, ..route.clone() }
    });
    let Some(routes) = collect(urls) else { return Ok(None) };
    anyhow::ensure!(!part.has_embedded_handler(), "it has both a route and `embedded-handler`: keep one of them");
    anyhow::ensure!(
        routes.places().into_iter().all(is_local),
        "its handler is not on this machine: write a default, as in webhook = \"${{WEBHOOK:-http://127.0.0.1:8000/events}}\""
    );
    let config = match &routes {
        Routes::All(url) => WebhookConfig::new(url)?,
        Routes::ByAggregateType(urls) => WebhookConfig::by_aggregate_type(urls.iter().map(|(a, b)| (&**a, &**b)))?,
    };
    let chosen = part.setting("webhook-format").ok().flatten().and_then(|name| format(name).ok());
    Ok(Some(config.with_format(chosen.unwrap_or_default())))
}

fn is_local(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    })
}
