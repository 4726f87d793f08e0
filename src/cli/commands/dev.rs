//! `outbox dev`: an outbox, an inbox, their dispatchers and the console in one process.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::folder::Folder;
use self::pipeline::Pipeline;
use self::plan::DevPlan;
use self::postgres::Server;
use self::report::{Report, Welcome};
use super::console;
use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::signals;
use crate::config::input::values::{Span, bare};
use crate::config::options::database::variable_of;
use crate::config::options::usage::BadUsage;
use crate::config::options::webhook::format;
use crate::config::system::{DEFAULT_INBOX, System};
use crate::console::access::{Policy, Token};
use crate::store::{Login, StoreError};
use crate::transport::INBOX_PREFIX;
use crate::transport::inbox::InboxName;
use crate::transport::webhook::{Format, WebhookConfig};

mod binaries;
mod chaos;
mod folder;
mod pipeline;
mod plan;
mod postgres;
mod report;

const CONSOLE_PORT: u16 = 9470;

/// None has a variable: an environment file of `run` must not lead to a real handler.
#[derive(Args, Debug)]
#[command(after_help = "\
Database: that of DATABASE_URL or --database-url-file. Without either, this starts PostgreSQL in --data-dir, \
with a database for each service of outbox.toml if there is such a file.

Logs: off, unless --log or OUTBOX_LOG is set.")]
pub(crate) struct DevArgs {
    /// POST each message to the handler at this URL [default: print it, and count it as applied]
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Request body: a `cloudevents` JSON envelope, or the bare `payload` with metadata in ce-* headers
    #[arg(long, value_name = "FORMAT", value_parser = format)]
    #[arg(default_value = "cloudevents", requires = "webhook")]
    webhook_format: Format,
    /// Roll each message's first delivery back, lose a response, retry twice at once, and send a late copy
    #[arg(long)]
    chaos: bool,
    /// Timeout of a request to the handler, up to 30m; raise it to step through a request
    #[arg(long, value_name = "DURATION", value_parser = Span::positive, default_value = "10s")]
    #[arg(allow_hyphen_values = true)]
    publish_timeout: Span,
    /// Schema of the inbox; the handler calls `SCHEMA.outbox_apply` [default: inbox]
    #[arg(long, value_name = "SCHEMA", value_parser = schema)]
    inbox: Option<String>,
    /// Loopback address of the console [default: 127.0.0.1:9470, or a free port]
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = loopback)]
    listen: Option<SocketAddr>,
    /// Folder for the signing secret, and for PostgreSQL's data
    #[arg(long, value_name = "PATH", default_value = ".outbox")]
    data_dir: PathBuf,
    /// Folder with initdb and postgres [default: search for PostgreSQL 15 to 19]
    #[arg(long, value_name = "PATH")]
    postgres_bin: Option<PathBuf>,
}

impl DevArgs {
    fn inbox(&self) -> &str {
        self.inbox.as_deref().unwrap_or(DEFAULT_INBOX)
    }

    /// Refuses options that are wrong or contradict the file, and returns the handler's webhook.
    fn checked_webhook(&self, system: &System) -> Result<Option<WebhookConfig>, BadUsage> {
        let has_part_options = self.webhook.is_some() || self.inbox.is_some();
        if system.has_file && (has_part_options || system.selected().len() < system.parts().len()) {
            let remedy = "remove --service, --schema, --webhook and --inbox";
            return Err(BadUsage::new(format!("`outbox dev` runs all services of the file: {remedy}")));
        }

        let webhook = self.webhook.as_deref().map(|url| WebhookConfig::new(bare(url))).transpose();
        let webhook = webhook.map_err(|error| BadUsage::new(error.to_string()))?;

        if self.publish_timeout.0 > Duration::from_mins(30) {
            return Err(BadUsage::new("--publish-timeout is too long: choose up to 30m"));
        }
        Ok(webhook)
    }

    /// What to run: the services of the file, or else one outbox with its inbox.
    fn plan(&self, system: &System, webhook: Option<WebhookConfig>) -> anyhow::Result<DevPlan> {
        let mut plan = if system.has_file {
            DevPlan::of_system(system)?
        } else {
            DevPlan::single(self.inbox(), webhook.map(|it| it.with_format(self.webhook_format)))
        };

        if plan.services.is_empty() && Path::new("outbox.toml").exists() {
            plan.warnings
                .push("outbox.toml is not used, since a database is given: unset DATABASE_URL to run it".to_owned());
        }
        if self.chaos && plan.webhooks().next().is_none() {
            return Err(BadUsage::new("--chaos tests a handler: add --webhook <URL>").into());
        }
        Ok(plan)
    }
}

/// Runs until SIGTERM, SIGINT or SIGHUP.
pub(crate) async fn execute(args: DevArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let database = &system.database;

    let webhook = args.checked_webhook(system)?;
    let given_url = if system.has_file { None } else { database.optional_url()? };
    let mut plan = args.plan(system, webhook)?;

    let (stop, listener) = (signals::patient_stop_token()?, listen(args.listen).await?);
    let folder = Folder::open(&args.data_dir)?;

    // A shell that has read the folder's env file has the URL of the folder's server.
    let server = if given_url.is_none() || given_url == folder.database_url() {
        postgres::drop_foreign_settings()?;
        let starting = Server::start(&folder, args.postgres_bin.as_deref());
        let Some(server) = stop.run_until_cancelled(starting).await else { return Ok(()) };
        Some(server?)
    } else {
        None
    };

    let own_url = server.as_ref().map(|server| server.url.clone());
    let mut services = BTreeMap::new();
    for (server, name) in server.iter().cycle().zip(&plan.services) {
        services.insert(name.clone(), server.database(name).await?);
    }

    // With DATABASE_URL, other commands would not read the file.
    let single = own_url.iter().filter(|_| services.is_empty()).map(|url| ("DATABASE_URL".to_owned(), url.clone()));
    let urls = single.chain(services.iter().map(|(name, url)| (variable_of(name, "URL"), url.clone())));
    let welcome = Welcome {
        env_file: folder.write_env(urls.collect())?,
        services,
        psql: server.as_ref().and_then(Server::psql),
        database_url: own_url.clone(),
        ..Welcome::default()
    };

    let login = match own_url {
        Some(url) => {
            let login = Login::new(move || Ok(url.clone()));
            database.schema().map_or(login.clone(), |schema| login.in_schema(schema))
        }
        None => database.login()?,
    };
    for webhook in plan.webhooks() {
        *webhook = webhook.clone().with_secret_file(folder.secret_file())?;
    }

    let running = Box::pin(run(&args, system, login, plan, listener, welcome, Report::new(output), stop));
    match server {
        Some(server) => server.during(running).await,
        None => running.await,
    }
}

#[expect(clippy::too_many_arguments, reason = "each has another source, and this is the only call")]
async fn run(
    args: &DevArgs,
    system: &System,
    login: Login,
    mut plan: DevPlan,
    listener: TcpListener,
    welcome: Welcome,
    report: Report,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let login = |service: Option<&str>| match service.and_then(|name| welcome.services.get(name).cloned()) {
        Some(url) => Login::new(move || Ok(url.clone())),
        None => login.clone(),
    };

    let warnings = std::mem::take(&mut plan.warnings);
    let is_own_server = welcome.database_url.is_some();
    let installing = Pipeline::install(plan, login, is_own_server, args.publish_timeout.0, args.chaos, report.clone());
    let Some(pipeline) = stop.run_until_cancelled(installing).await else { return Ok(()) };
    let mut pipeline = pipeline.map_err(|error| match error.downcast_ref() {
        Some(cause @ StoreError::Connect { .. }) if !is_own_server => {
            anyhow!("{cause}; or unset DATABASE_URL, and `outbox dev` starts a PostgreSQL of its own")
        }
        _ => error,
    })?;

    pipeline.ensure_nothing_waits().await?;

    let mut welcome = Welcome { has_handler: args.webhook.is_some(), has_chaos: args.chaos, ..welcome };
    if let Some((outbox, _)) = pipeline.outboxes.first() {
        (welcome.database, welcome.outbox_schema) = (outbox.database.clone(), outbox.schema.clone());
    }

    let announced = CancellationToken::new();
    let announce = |link: &str, _| {
        report.welcome(&Welcome { inbox_schema: args.inbox().to_owned(), console_url: link.to_owned(), ..welcome })?;
        for warning in &warnings {
            report.warning(warning);
        }
        announced.cancel();
        Ok(())
    };

    let policy = Policy::Token(Token::new(By::default().name()));
    let serving =
        console::serve(listener, console::declare(pipeline.targets(), system), policy, stop.clone(), announce);

    let dispatching = async {
        if stop.run_until_cancelled(announced.cancelled()).await.is_none() {
            return Ok(());
        }
        loop {
            let result = pipeline.run(&stop).await;
            // Any step can fail from a reset before the watch sees it.
            if stop.is_cancelled() || result.is_err() && !pipeline.is_reset().await {
                break result?;
            }
            if stop.run_until_cancelled(pipeline.reinstall()).await.is_none() {
                break;
            }
        }
        report.conclude()
    };

    // A failure of either stops the other.
    let (served, dispatched) = tokio::join!(async { Box::pin(serving).await.inspect_err(|_| stop.cancel()) }, async {
        Box::pin(dispatching).await.inspect_err(|_| stop.cancel())
    });
    pipeline.close().await;
    dispatched.and(served)
}

async fn listen(address: Option<SocketAddr>) -> Result<TcpListener, BadUsage> {
    let wanted = address.unwrap_or((Ipv4Addr::LOCALHOST, CONSOLE_PORT).into());
    let listener = match TcpListener::bind(wanted).await {
        Err(error) if address.is_none() && error.kind() == ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await
        }
        listener => listener,
    };
    listener.map_err(|error| {
        BadUsage::new(format!("cannot listen on {wanted} ({error}): choose another address with --listen"))
    })
}

fn loopback(text: &str) -> Result<SocketAddr, &'static str> {
    let address = console::address(text)?;
    let is_loopback = address.ip().to_canonical().is_loopback();
    is_loopback.then_some(address).ok_or("this console serves only its own machine: use 127.0.0.1")
}

fn schema(text: &str) -> Result<String, &'static str> {
    match InboxName::parse(&format!("{INBOX_PREFIX}{}", bare(text))) {
        Ok(InboxName { schema, database: None }) => Ok(schema.to_owned()),
        _ => Err("expected up to 63 letters, digits and underscores"),
    }
}
