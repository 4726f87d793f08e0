//! What `outbox dev` runs: one outbox with one inbox, or the services of `outbox.toml` with direct routes
//! in place of brokers.

use std::collections::BTreeMap;

use url::{Host, Url};

use crate::cli::failure::{BadUsage, StartupFailed};
use crate::cli::options::routing::DeclaredRoute;
use crate::cli::options::webhook::format;
use crate::cli::system::{Part, System, findings};
use crate::model::check::State;
use crate::publisher::Routes;
use crate::transport::inbox::joined;
use crate::transport::webhook::WebhookConfig;
use crate::transport::{INBOX_PREFIX, WEBHOOK_PREFIX};

#[derive(Default)]
pub(super) struct Plan {
    /// Each gets a database of that name. Empty without a file.
    pub(super) services: Vec<String>,
    pub(super) outboxes: Vec<OutboxPlan>,
    pub(super) inboxes: Vec<InboxPlan>,
    pub(super) warnings: Vec<String>,
}

pub(super) struct OutboxPlan {
    pub(super) service: Option<String>,
    /// `None`: that of the login.
    pub(super) schema: Option<String>,
    /// To inboxes of this plan. `None` if nothing here reads this outbox.
    pub(super) routes: Option<Routes>,
}

pub(super) struct InboxPlan {
    pub(super) service: Option<String>,
    pub(super) schema: String,
    /// `None`: its messages are printed.
    pub(super) webhook: Option<WebhookConfig>,
    /// `None` keeps those that it has.
    pub(super) event_types: Option<Vec<String>>,
    pub(super) requires_apply: bool,
}

impl Plan {
    pub(super) fn single(schema: &str, webhook: Option<WebhookConfig>) -> Self {
        let inbox =
            InboxPlan { service: None, schema: schema.to_owned(), webhook, event_types: None, requires_apply: true };
        let outbox = OutboxPlan { service: None, schema: None, routes: Some(Routes::All(inbox.address())) };
        Self { outboxes: vec![outbox], inboxes: vec![inbox], ..Self::default() }
    }

    pub(super) fn of_system(system: &System) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        let mut problems = Vec::new();
        for check in findings::of_file(system) {
            let list = if check.state == State::Problem { &mut problems } else { &mut plan.warnings };
            list.push(check.finding);
        }
        if !problems.is_empty() {
            return Err(StartupFailed { problems, is_bad_usage: true }.into());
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
            });
        }
        for part in system.parts() {
            let Some(inbox) = &part.inbox else { continue };
            plan.inboxes.push(InboxPlan {
                service: Some(part.service.clone()),
                schema: part.schema.clone(),
                webhook: webhook(part).map_err(|error| BadUsage::new(format!("{}: {error}", part.name())))?,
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
        let database = self.service.as_ref().map(|name| format!("@{name}")).unwrap_or_default();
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

fn webhook(inbox: &Part) -> anyhow::Result<Option<WebhookConfig>> {
    let urls = inbox.routes.iter().map(|route| {
        let destination = route.destination.trim_start_matches(WEBHOOK_PREFIX).to_owned();
        DeclaredRoute { destination, ..route.clone() }
    });
    let Some(routes) = collect(urls) else { return Ok(None) };
    anyhow::ensure!(
        routes.places().into_iter().all(is_local),
        "its handler is not on this machine: write a default, as in webhook = \"${{WEBHOOK:-http://127.0.0.1:8000/events}}\""
    );
    let config = match &routes {
        Routes::All(url) => WebhookConfig::new(url)?,
        Routes::ByAggregateType(urls) => WebhookConfig::by_aggregate_type(urls.iter().map(|(a, b)| (&**a, &**b)))?,
    };
    let chosen = inbox.setting("webhook-format").ok().flatten().and_then(|name| format(name).ok());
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
