//! `outbox dev`: an outbox, an inbox, their dispatchers and the console in one process.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::chaos::Chaos;
use self::folder::Folder;
use self::pipeline::Pipeline;
use self::postgres::Server;
use self::report::{Report, Welcome};
use super::console;
use crate::cli::failure::BadUsage;
use crate::cli::options::by::By;
use crate::cli::options::database::DatabaseArgs;
use crate::cli::options::webhook::format;
use crate::cli::output::Output;
use crate::cli::signals;
use crate::console::access::{Policy, Token};
use crate::inbox::handler::{Event, Handler, HandlerError};
use crate::input::values::{Span, bare};
use crate::store::{Login, StoreError};
use crate::transport::INBOX_PREFIX;
use crate::transport::inbox::InboxName;
use crate::transport::webhook::{Format, WebhookConfig, WebhookPublisher};

mod binaries;
mod chaos;
mod folder;
mod pipeline;
mod postgres;
mod report;

const CONSOLE_PORT: u16 = 9470;
/// Development servers have few threads.
const CONCURRENCY: u32 = 8;

/// None has a variable: an environment file of `run` must not lead to a real handler.
#[derive(Args, Debug)]
#[command(after_help = "\
Database: that of DATABASE_URL or --database-url-file. Without either, this starts PostgreSQL in --data-dir.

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
    #[arg(long, requires = "webhook")]
    chaos: bool,
    /// Timeout of a request to the handler, up to 30m; raise it to step through a request
    #[arg(long, value_name = "DURATION", value_parser = Span::positive, default_value = "10s")]
    #[arg(allow_hyphen_values = true)]
    publish_timeout: Span,
    /// Schema of the inbox; the handler calls `SCHEMA.outbox_apply`
    #[arg(long, value_name = "SCHEMA", default_value = "inbox", value_parser = schema)]
    inbox: String,
    /// Loopback address of the console [default: 127.0.0.1:9470, or a free port]
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = loopback)]
    listen: Option<SocketAddr>,
    /// Folder for the signing secret, and for PostgreSQL's data
    #[arg(long, value_name = "PATH", default_value = ".outbox")]
    data_dir: PathBuf,
    /// Folder with initdb and postgres [default: search for PostgreSQL 15 to 18]
    #[arg(long, value_name = "PATH")]
    postgres_bin: Option<PathBuf>,
}

/// Runs until SIGTERM or SIGINT.
pub(crate) async fn execute(args: DevArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let webhook = args.webhook.as_deref().map(|url| WebhookConfig::new(bare(url))).transpose();
    let webhook = webhook.map_err(|error| BadUsage::new(error.to_string()))?;
    if args.publish_timeout.0 > Duration::from_mins(30) {
        return Err(BadUsage::new("--publish-timeout is too long: choose up to 30m").into());
    }
    let given_url = database.optional_url()?;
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
    let welcome = Welcome {
        env_file: folder.write_env(own_url.as_deref())?,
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
    let webhook = webhook.map(|it| it.with_format(args.webhook_format).with_secret_file(folder.secret_file()));
    let running = Box::pin(run(&args, login, webhook.transpose()?, listener, welcome, Report::new(output), stop));
    match server {
        Some(server) => server.during(running).await,
        None => running.await,
    }
}

async fn run(
    args: &DevArgs,
    login: Login,
    webhook: Option<WebhookConfig>,
    listener: TcpListener,
    welcome: Welcome,
    report: Report,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let timeout = args.publish_timeout.0;
    let concurrency = if args.chaos { 1 } else { CONCURRENCY };
    let installing = Pipeline::install(login, &args.inbox, timeout, concurrency, report.clone());
    let Some(pipeline) = stop.run_until_cancelled(installing).await else { return Ok(()) };
    let mut pipeline = pipeline.map_err(|error| match error.downcast_ref() {
        Some(cause @ StoreError::Connect { .. }) if welcome.database_url.is_none() => {
            anyhow!("{cause}; or unset DATABASE_URL, and `outbox dev` starts a PostgreSQL of its own")
        }
        _ => error,
    })?;
    if webhook.is_none() {
        pipeline.ensure_nothing_waits().await?;
    }
    let (announced, place) = (CancellationToken::new(), pipeline.outbox_place.clone());
    let announce = |link: &str, _| {
        report.welcome(&Welcome {
            database: place.database,
            outbox_schema: place.schema.unwrap_or_default(),
            inbox_schema: args.inbox.clone(),
            has_handler: webhook.is_some(),
            console_url: link.to_owned(),
            has_chaos: args.chaos,
            ..welcome
        })?;
        announced.cancel();
        Ok(())
    };
    let policy = Policy::Token(Token::new(By::default().name()));
    let serving = console::serve(listener, pipeline.targets(), policy, stop.clone(), announce);
    let dispatching = async {
        if stop.run_until_cancelled(announced.cancelled()).await.is_none() {
            return Ok(());
        }
        loop {
            let result = dispatch(args, &pipeline, webhook.clone(), &report, &stop).await;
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

/// Runs until `stop` or a reset. Publishers know their inbox's source, which a reset changes.
async fn dispatch(
    args: &DevArgs,
    pipeline: &Pipeline,
    webhook: Option<WebhookConfig>,
    report: &Report,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let (inbox, timeout) = (&pipeline.inbox, args.publish_timeout.0);
    let Some(config) = webhook else {
        let handler = Handler::new(inbox.pool().clone(), inbox, timeout, ignore).await?;
        return pipeline.run(handler, true, stop).await;
    };
    let publisher = WebhookPublisher::new(config, &crate::schema::source(inbox).await?, timeout)?;
    if !args.chaos {
        return pipeline.run(publisher, false, stop).await;
    }
    let (chaos, late_copies) = Chaos::new(publisher, inbox.clone(), report.clone());
    tokio::select! {
        result = pipeline.run(chaos, false, stop) => result,
        () = late_copies => Ok(()),
    }
}

async fn ignore(_: Event, _: &mut sqlx::PgConnection) -> Result<(), HandlerError> {
    Ok(())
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
