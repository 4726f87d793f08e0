//! The command line of `outbox console`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderName;
use clap::Args;
use futures::future::join_all;
use ipnet::IpNet;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use url::Url;

use super::reconcile::planner::repair_planner;
use crate::cli::options::by::By;
use crate::cli::options::connect::Connect;
use crate::cli::output::Output;
use crate::cli::signals::stop_token;
use crate::config::input::values::{bare, name};
use crate::config::options::database::DatabaseArgs;
use crate::config::options::transports::TransportArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::System;
use crate::console::access::{Policy, Proxy, Token};
use crate::console::app::App;
use crate::console::connection::{Connection, ConnectionSpec};
use crate::console::declared::{Declared, Reader};
use crate::console::jobs::Jobs;
use crate::console::server;
use crate::inbox::subscription::Subscription;
use crate::transport::inbox::{InboxName, Logins};
use crate::transport::routing::Routing;

const PROXY: &str = "Behind an authenticating proxy";

/// What the console shows, and to whom.
#[derive(Args, Debug)]
pub(crate) struct ConsoleArgs {
    /// Address to listen on. Any but a loopback address requires --trusted-proxy
    // Not OUTBOX_LISTEN, which a shared env file sets for the dispatcher.
    #[arg(long, env = "OUTBOX_CONSOLE_LISTEN", hide_env_values = true, value_name = "ADDRESS:PORT")]
    #[arg(default_value = "127.0.0.1:9470", value_parser = address)]
    pub(super) listen: SocketAddr,
    /// An outbox or inbox to show; repeatable. Keys: `schema`; `url-file` or `url-env` for its database
    /// URL; `destination` to resend missing messages to an inbox [default: that of the global options]
    #[arg(long, value_name = "NAME[,KEY=VALUE]...", value_parser = Connect::parse)]
    connect: Vec<Connect>,
    #[command(flatten)]
    by: By,
    /// Accept requests, with their identity headers, only from this address or network; repeatable
    #[arg(long, help_heading = PROXY, value_name = "CIDR", value_parser = network, requires = "public_url")]
    trusted_proxy: Vec<IpNet>,
    /// The URL that users open, which may have a path. Requests for another host are rejected
    #[arg(long, help_heading = PROXY, value_name = "URL", value_parser = public_url, requires = "trusted_proxy")]
    public_url: Option<Url>,
    /// Members may read, act and view payloads; repeatable
    #[arg(long, help_heading = PROXY, value_name = "GROUP", value_parser = group, requires = "trusted_proxy")]
    operator_group: Vec<String>,
    /// Members may read all but payloads and handlers' texts; repeatable
    #[arg(long, help_heading = PROXY, value_name = "GROUP", value_parser = group, requires = "trusted_proxy")]
    viewer_group: Vec<String>,
    /// The header with the user's name, for the audit log
    #[arg(long, help_heading = PROXY, value_name = "NAME", default_value = "X-Forwarded-User")]
    #[arg(requires = "trusted_proxy")]
    user_header: HeaderName,
    /// The header with the user's groups, separated by commas
    #[arg(long, help_heading = PROXY, value_name = "NAME", default_value = "X-Forwarded-Groups")]
    #[arg(requires = "trusted_proxy")]
    groups_header: HeaderName,
    #[command(flatten)]
    transports: TransportArgs,
}

impl ConsoleArgs {
    pub(super) fn targets(&self, database: &DatabaseArgs) -> anyhow::Result<Vec<ConnectionSpec>> {
        if self.connect.is_empty() {
            let login = database.login_with(None, None, None)?;
            return Ok(vec![ConnectionSpec { name: "default".to_owned(), login, feed: None, declared: None }]);
        }

        let mut targets: Vec<ConnectionSpec> = Vec::new();
        for connect in &self.connect {
            let name = &connect.name;
            if targets.iter().any(|other| other.name == *name) {
                return Err(BadUsage::new(format!("--connect {name} is given twice: choose another name")).into());
            }

            let schema = connect.get("schema");
            let destination = connect.get("destination");
            let inbox = destination.and_then(|name| InboxName::parse(name).ok());
            if let Some(inbox) = inbox.filter(|inbox| schema != Some(inbox.schema)) {
                let remedy = format!("set schema={}, or correct destination", inbox.schema);
                return Err(BadUsage::new(format!("--connect {name} names two inboxes: {remedy}")).into());
            }

            let login = connect.login(database)?;
            let feed = destination.map(|destination| {
                let routing = Routing::for_resend(destination).map_err(BadUsage::new)?;
                let inboxes = inbox.map(|_| Logins::only(destination, login.clone(), 1));
                self.transports.transports(routing, inboxes)
            });
            let feed = feed.transpose()?;

            targets.push(ConnectionSpec { name: name.clone(), login, feed, declared: None });
        }

        Ok(targets)
    }

    pub(super) fn policy(self) -> Result<Policy, BadUsage> {
        match self.public_url {
            None if self.listen.ip().to_canonical().is_loopback() => Ok(Policy::Token(Token::new(self.by.name()))),
            None => Err(BadUsage::new(format!(
                "other machines can reach {}, so it needs authentication: put a proxy in front and pass \
                 --trusted-proxy, or listen on 127.0.0.1 and use an SSH tunnel",
                self.listen
            ))),
            Some(_) if self.operator_group.is_empty() && self.viewer_group.is_empty() => {
                Err(BadUsage::new("nobody would have access: pass --operator-group or --viewer-group"))
            }
            Some(url) => Ok(Policy::Proxy(Box::new(Proxy {
                networks: self.trusted_proxy,
                url,
                operators: self.operator_group,
                viewers: self.viewer_group,
                user_header: self.user_header,
                groups_header: self.groups_header,
            }))),
        }
    }
}

/// Adds what the file says to the targets that are its parts.
pub(super) fn declare(mut targets: Vec<ConnectionSpec>, system: &System) -> Vec<ConnectionSpec> {
    let links = system.links();
    for target in targets.iter_mut().filter(|_| system.has_file) {
        let Some(part) = system.parts().iter().find(|part| part.name() == target.name) else { continue };
        let readers = links.iter().filter(|link| link.outbox.name() == target.name).map(|link| {
            let event_types = Subscription::new(link.inbox.event_types());
            (link.inbox.name(), Reader { aggregate_types: link.aggregate_types.clone(), event_types })
        });
        target.declared = Some(Arc::new(Declared {
            service: part.service.clone(),
            is_embedded: system.parts().iter().any(|it| it.service == part.service && it.has_embedded_handler()),
            url: part.database.locator().url,
            readers: readers.collect(),
            has_producer: links.iter().any(|link| link.inbox.name() == target.name),
            repair_planner: repair_planner(system, part),
        }));
    }
    targets
}

pub(super) fn address(text: &str) -> Result<SocketAddr, &'static str> {
    bare(text).parse().map_err(|_| "expected an address and port, for example 127.0.0.1:9470 or [::1]:9470")
}

fn network(text: &str) -> Result<IpNet, &'static str> {
    let text = bare(text);
    match text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
        Ok(network) if network.prefix_len() > 0 => Ok(network),
        Ok(_) => Err("this would let anyone claim any identity: name the proxy's own address or network"),
        Err(_) => Err("expected an IP address or a network, for example 127.0.0.1 or 10.0.8.0/24"),
    }
}

fn public_url(text: &str) -> Result<Url, &'static str> {
    let is_plain = |url: &Url| {
        ["http", "https"].contains(&url.scheme())
            && url.as_str() == format!("{}{}", url.origin().ascii_serialization(), url.path())
    };
    let url = Url::parse(bare(text)).ok().filter(is_plain);
    let url =
        url.ok_or("expected a URL with a scheme and no user, query or fragment, such as https://example.com/outbox")?;
    // A link that starts with `//` would lead to another host.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_.~".contains(&byte);
    if url.path().contains("//") || !url.path().bytes().all(is_allowed) {
        return Err("write the path with letters, digits, `-`, `_`, `.`, `~` and single slashes");
    }
    Ok(url)
}

fn group(text: &str) -> Result<String, String> {
    if text.contains(',') {
        return Err("commas separate groups in the header: repeat the option for each group".to_owned());
    }
    name(text)
}

/// How long the link waits for the databases, so that the first page has their data.
const STARTUP_WAIT: Duration = Duration::from_secs(2);

const SHUTDOWN_GRACE: Duration = Duration::from_secs(15);

/// Serves until SIGTERM, SIGINT or SIGHUP.
pub(crate) async fn execute(mut args: ConsoleArgs, system: &System, output: Output) -> anyhow::Result<()> {
    if system.has_file {
        args.connect.extend(system.selected().into_iter().map(|part| {
            // Straight into the inbox, a resend would overtake what waits at a broker.
            let feed = (part.is_inbox() && !part.has_receiver()).then(|| part.address());
            Connect::of_service(&part.service, &part.schema, feed)
        }));
    }
    let address = args.listen;
    let targets = declare(args.targets(&system.database)?, system);
    let policy = args.policy()?;
    let listener = TcpListener::bind(address).await.map_err(|error| {
        BadUsage::new(format!("cannot listen on {address} ({error}): choose another address with --listen"))
    })?;
    let announce = |url: &str, address| {
        output.write(&json!({ "url": url, "address": address }), || format!("the console is at {url}"))
    };
    serve(listener, targets, policy, stop_token()?, announce).await
}

/// Serves until `stop`. `announce` gets the link and the address once the first page has its data.
pub(super) async fn serve(
    listener: TcpListener,
    targets: Vec<ConnectionSpec>,
    policy: Policy,
    stop: CancellationToken,
    announce: impl FnOnce(&str, SocketAddr) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let address = listener.local_addr()?;
    let connections: Vec<_> = targets.into_iter().map(Connection::open).collect();
    let _late = timeout(STARTUP_WAIT, join_all(connections.iter().map(|it| it.first_probe()))).await;

    announce(&policy.link(address), address)?;
    let app = Arc::new(App { connections, jobs: Arc::new(Jobs::new(stop.clone())), policy: Arc::new(policy) });
    let server = tokio::spawn(server::serve(listener, Arc::clone(&app), stop.clone()));
    stop.cancelled().await;
    let _late = timeout(SHUTDOWN_GRACE, async { tokio::join!(server, app.jobs.finished()) }).await;
    join_all(app.connections.iter().map(|it| it.close())).await;
    Ok(())
}
