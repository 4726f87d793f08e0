//! Commands on the services of `outbox.toml`.
//!
//! The file only supplies options. Each outbox and inbox gets the command line that a user would have
//! typed for it, so the commands themselves know nothing of the file.

use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches as _};
use tracing::warn;

use self::invocation::{Invocation, conclude};
use self::topology::{Link, Setting, Settings, System, Unit, choices};
use super::args::{Cli, Command};
use super::commands::check;
use super::commands::migrate::ALL_EVENT_TYPES;
use super::commands::restore::{self, RestoreArgs};
use super::execute;
use super::failure::{self, BadUsage, NoVerdict};
use super::options::peer::PeerArg;
use super::output::Output;
use crate::input::values::bare;
use crate::model::check::Check;

mod file;
mod findings;
mod invocation;
pub(crate) mod keys;
#[cfg(feature = "console")]
mod laptop;
mod service;
mod topology;

const DEFAULT_PATH: &str = "outbox.toml";

/// The file that this command uses. One that is only lying around changes no command that has a database.
pub(super) fn path(cli: &Cli, matches: &ArgMatches) -> Option<PathBuf> {
    let (name, own) = matches.subcommand()?;
    let needs_no_database = ["print", "connect"].iter().any(|key| invocation::typed(name, own).contains_key(*key));
    if cli.global.config.is_some() || cli.global.service.is_some() {
        return Some(cli.global.config.clone().unwrap_or_else(|| DEFAULT_PATH.into()));
    }
    let is_there = !needs_no_database && Path::new(DEFAULT_PATH).exists();
    if is_there && cli.global.database.is_given() {
        warn!("outbox.toml is not used, since a database is given: to use it, unset DATABASE_URL or pass --service");
        return None;
    }
    is_there.then(|| DEFAULT_PATH.into())
}

pub(super) async fn execute(path: &Path, mut cli: Cli, matches: &ArgMatches) -> anyhow::Result<()> {
    let (system, global) = (file::read(path)?, &cli.global);
    // A leftover OUTBOX_SCHEMA would run half of a service, and hide the rest.
    let schema = global.database.schema().filter(|_| matches.value_source("schema") == Some(ValueSource::CommandLine));
    let mut units = system.select(global.service.as_deref().map(bare), schema)?;
    let mut services = system.services.clone();
    if let Some(file) = global.database.url_file() {
        let service = one_service(&units, "--database-url-file")?;
        services.entry(service.to_owned()).or_default().file = Some(file.to_string_lossy().into_owned());
    }
    if matches.value_source("database_auth") != Some(ValueSource::DefaultValue) {
        for location in services.values_mut() {
            location.auth = None;
        }
    }
    let (database, output) = (global.database.clone().with_services(services), Output::new(global.json));
    let invocation = &Invocation { database, output, log_format: global.log_format() };
    if matches.subcommand_name() != Some("dev") {
        findings::ensure_distinct(invocation, &system)?;
    }
    let typed = matches.subcommand().map(|(name, own)| invocation::typed(name, own)).unwrap_or_default();
    if matches!(cli.command, Command::Migrate(_) | Command::Check(_) | Command::Run(_) | Command::Receive(_)) {
        invocation::overlay(&mut units, &typed)?;
    }
    match cli.command {
        Command::Migrate(_) => migrate(invocation, units, !typed.contains_key("event-type")).await,
        Command::Status | Command::Blocked(_) | Command::Gates(_) | Command::Holds(_) => {
            let command = |unit: &Unit| {
                let mut cli = Cli::from_arg_matches(matches).map_err(|error| BadUsage::new(error.to_string()))?;
                cli.global.database = invocation.database_of(unit)?;
                Ok(cli)
            };
            conclude(in_turn(invocation, &units, command).await?)
        }
        Command::Check(_) => check(invocation, &system, &units).await,
        Command::Run(_) | Command::Receive(_) => {
            one_service(&units, "this command")?;
            service::run(invocation, &units, &findings::of_file(&system, &units)).await
        }
        Command::Reconcile(_) => reconcile(invocation, &system, &units, &typed).await,
        Command::Restore(args) => restore(invocation, &system, one_service(&units, "this command")?, args).await,
        #[cfg(feature = "console")]
        Command::Dev(args) => {
            if units.len() < system.units.len() || ["webhook", "inbox"].iter().any(|key| typed.contains_key(*key)) {
                let remedy = "remove --service, --schema, --webhook and --inbox";
                return Err(BadUsage::new(format!("`outbox dev` runs all of {}: {remedy}", path.display())).into());
            }
            let plan = Some(laptop::plan(&system)?);
            Box::pin(super::commands::dev::execute(args, plan, &invocation.database, output)).await
        }
        #[cfg(feature = "console")]
        Command::Console(mut args) => {
            args.connect.extend(units.iter().map(|unit| {
                // Straight into the inbox, a resend would overtake what waits at a broker.
                let feed = (unit.is_inbox && !unit.has_receiver()).then(|| unit.address());
                super::options::connect::Connect::of_service(&unit.service, &unit.schema, feed)
            }));
            super::commands::console::execute(args, &invocation.database, output).await
        }
        _ => {
            let unit = one_unit(&units)?;
            cli.global.database = invocation.database_of(unit)?;
            // Its advice is for the consumer, so it must not select this outbox.
            if matches!(cli.command, Command::Resend(_)) {
                return Box::pin(execute::execute(cli, output)).await;
            }
            conclude([invocation.scoped(unit, move || execute::execute(cli, output)).await])
        }
    }
}

fn one_service<'u>(units: &'u [Unit], what: &str) -> Result<&'u str, BadUsage> {
    let mut names: Vec<_> = units.iter().map(|unit| unit.service.as_str()).collect();
    names.dedup();
    match names[..] {
        [name] => Ok(name),
        _ => Err(BadUsage::new(format!("{what} is for one service: add --service with one of {}", names.join(", ")))),
    }
}

fn one_unit(units: &[Unit]) -> Result<&Unit, BadUsage> {
    match units {
        [unit] => Ok(unit),
        _ => Err(BadUsage::new(format!("this command is for one outbox or inbox: choose {}", choices(units)))),
    }
}

fn set_default(settings: &mut Settings, key: &str, values: Vec<String>) {
    settings.entry(key.to_owned()).or_insert(Setting { values, unresolved: None });
}

fn heading(output: Output, text: &str) -> anyhow::Result<()> {
    if output.is_json() { Ok(()) } else { output.write_verbatim(&(), || format!("\n== {text}")) }
}

/// Runs a command for each unit, also after a failure. Returns their exit codes.
async fn in_turn(
    invocation: &Invocation,
    units: &[Unit],
    command: impl Fn(&Unit) -> Result<Cli, BadUsage>,
) -> anyhow::Result<Vec<u8>> {
    let commands: Vec<_> = units.iter().map(command).collect::<Result<_, _>>()?;
    let (mut codes, output) = (Vec::new(), invocation.output.named());
    for (unit, cli) in units.iter().zip(commands) {
        if !unit.settings.contains_key("print") {
            heading(output, &unit.name())?;
        }
        codes.push(invocation.scoped(unit, move || execute::execute(cli, output)).await);
    }
    Ok(codes)
}

async fn migrate(invocation: &Invocation, mut units: Vec<Unit>, keeps_event_types: bool) -> anyhow::Result<()> {
    if units.iter().any(|it| it.settings.contains_key("consumer") || !it.is_inbox && it.settings.contains_key("inbox"))
    {
        return Err(BadUsage::new("the file says what each schema is: remove --inbox and --consumer").into());
    }
    if units[0].settings.contains_key("print") {
        one_unit(&units)?;
    }
    for Unit { settings, .. } in units.iter_mut().filter(|unit| unit.is_inbox) {
        set_default(settings, "inbox", vec![true.to_string()]);
        set_default(settings, "require-apply", vec![true.to_string()]);
        set_default(settings, "event-type", vec![ALL_EVENT_TYPES.to_owned()]);
    }
    let command = |unit: &Unit| {
        let mut cli = invocation.command("migrate", unit)?;
        if let Command::Migrate(args) = &mut cli.command {
            args.keeps_event_types = keeps_event_types;
        }
        Ok(cli)
    };
    conclude(in_turn(invocation, &units, command).await?)
}

async fn check(invocation: &Invocation, system: &System, units: &[Unit]) -> anyhow::Result<()> {
    let mut codes = in_turn(invocation, units, |unit| invocation.command("check", unit)).await?;
    let mut checks = findings::of_file(system, units);
    checks.extend(findings::of_databases(invocation, system, units).await);
    if checks.is_empty() {
        checks.push(Check::ok("consumers", "every destination and every recent event type has one"));
        checks.push(Check::ok("sources", "no two inboxes share a queue or a consumer group"));
    }
    heading(invocation.output, "the system")?;
    let result = check::report(checks, "", invocation.output);
    codes.extend(result.err().map(|error| failure::report(&error, invocation.log_format)));
    conclude(codes)
}

/// Compares each selected inbox with its producers, or else the selected outbox with its consumers.
async fn reconcile(invocation: &Invocation, system: &System, units: &[Unit], typed: &Settings) -> anyhow::Result<()> {
    let (mut links, has_inbox) = (system.links(), units.iter().any(|unit| unit.is_inbox));
    links
        .retain(|link| units.iter().any(|unit| unit.name() == if has_inbox { link.inbox } else { link.outbox }.name()));
    if links.is_empty() {
        return Err(
            BadUsage::new("no route of the file connects this to another outbox or inbox: check --service").into()
        );
    }
    if typed.keys().any(|key| key.starts_with("consumer")) || typed.contains_key("every") && links.len() > 1 {
        return Err(BadUsage::new(
            "--every and the --consumer options are for one producer and one consumer: name both by DATABASE_URL and \
             CONSUMER_DATABASE_URL, without --service and --config",
        )
        .into());
    }
    let (mut codes, output) = (Vec::new(), invocation.output);
    for Link { outbox, inbox, aggregate_types } in links {
        let mut producer = Unit { settings: typed.clone(), ..outbox.clone() };
        set_default(&mut producer.settings, "consumer-schema", vec![inbox.schema.clone()]);
        set_default(&mut producer.settings, "aggregate-type", aggregate_types);
        set_default(&mut producer.settings, "source", outbox.values("source").to_vec());
        let mut cli = invocation.command("reconcile", &producer)?;
        if let Command::Reconcile(args) = &mut cli.command {
            args.consumer_database.service = Some(inbox.service.clone());
        }
        heading(output, &format!("{} to {}", outbox.name(), inbox.name()))?;
        let result = async {
            let taken = findings::ensure_nothing_is_discarded(inbox, &invocation.database_of(inbox)?).await;
            taken.map_err(|error| error.context(NoVerdict))?;
            Box::pin(execute::execute(cli, output)).await
        };
        codes.extend(result.await.err().map(|error| failure::report(&error, invocation.log_format)));
    }
    conclude(codes)
}

/// Adds the producers and consumers that the user has not described.
async fn restore(invocation: &Invocation, system: &System, service: &str, mut args: RestoreArgs) -> anyhow::Result<()> {
    let names = |peers: &[PeerArg]| peers.iter().map(|peer| peer.name.clone()).collect::<Vec<_>>();
    let (producers, consumers) = (names(&args.producer), names(&args.consumer));
    for Link { outbox, inbox, .. } in system.links() {
        let source = outbox.values("source").first().map(|name| format!(",source={name}")).unwrap_or_default();
        if inbox.service == service && !producers.contains(&outbox.service) {
            let peer = format!("{},schema={},inbox={}{source}", outbox.service, outbox.schema, inbox.schema);
            args.producer.push(PeerArg::producer(&peer).map_err(BadUsage::new)?);
        } else if outbox.service == service && inbox.service != service && !consumers.contains(&inbox.service) {
            let peer = format!("{},schema={},outbox={}{source}", inbox.service, inbox.schema, outbox.schema);
            args.consumer.push(PeerArg::consumer(&peer).map_err(BadUsage::new)?);
        }
    }
    Box::pin(restore::execute(args, &invocation.database.named(service, None)?, invocation.output)).await
}
