//! Reads the [`System`] from the options, the variables and `outbox.toml`, in that order of precedence.

use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args as _, CommandFactory as _};
use tracing::warn;

use super::args::{Cli, Command};
use crate::config::input::values::bare;
use crate::config::options::transports::TransportArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::file;
use crate::config::system::overlay::overlay;
use crate::config::system::settings::{Setting, Settings};
use crate::config::system::{Declaration, Part, System, choices, findings};
use crate::display::suggestion;
use crate::model::locator::option;

const DEFAULT_PATH: &str = "outbox.toml";

pub(super) fn system(cli: &Cli, matches: &ArgMatches) -> Result<System, BadUsage> {
    let global = &cli.global;
    let typed = typed_options(matches);
    // A leftover OUTBOX_SCHEMA would run half of a service, and hide the rest.
    let schema = global.database.schema().filter(|_| is_typed(matches, "schema"));
    let locating = typed_globals(matches, &["config", "database-url-file", "database-auth"]);
    suggestion::repeat_options(&locating);
    let Some(path) = path(cli, &typed) else {
        if let Some(schema) = schema {
            suggestion::repeat_schema(schema);
        }
        return Ok(System::of_options(global.database.clone()));
    };
    let file::File { mut services, mut parts } = file::read(&path, "with --config")?;
    let selection = PartSelection::new(global.service.as_deref().map(bare), schema, &parts);
    selection.ensure_any(&parts)?;
    let mut selected: Vec<_> = parts.iter_mut().filter(|part| selection.has(part)).collect();
    overlay(&mut selected, &typed, |key| is_setting_of(&cli.command, key))?;

    for location in services.values_mut() {
        location.options = typed_globals(matches, &["config", "database-auth"]);
        if matches.value_source("database_auth") != Some(ValueSource::DefaultValue) {
            location.auth = None;
        }
    }
    if let Some(url_file) = global.database.url_file() {
        let service = &selected[0].service;
        if selected.iter().any(|part| part.service != *service) {
            return Err(BadUsage::new("--database-url-file is for one service: add --service"));
        }
        let location = services.entry(service.clone()).or_default();
        location.file = Some(url_file.to_string_lossy().into_owned());
        location.options = locating;
    }
    let database = global.database.clone().with_services(services);
    let parts = parts.into_iter().map(|part| {
        let is_selected = selection.has(&part);
        Part::new(part, &database, is_selected)
    });
    let system = System::of_file(parts.collect::<Result<_, _>>()?, database.clone());
    // `dev` has databases of its own.
    if matches.subcommand_name() != Some("dev") {
        findings::ensure_distinct(&system)?;
    }
    Ok(system)
}

/// The file that this command uses. One that is only lying around changes no command that has a database.
fn path(cli: &Cli, typed: &Settings) -> Option<PathBuf> {
    if cli.global.config.is_some() || cli.global.service.is_some() {
        return Some(cli.global.config.as_deref().map_or_else(|| DEFAULT_PATH.into(), unquoted_path));
    }
    let needs_no_database = typed.contains_key("print") || typed.contains_key("connect");
    let is_there = !needs_no_database && Path::new(DEFAULT_PATH).exists();
    if is_there && cli.global.database.is_given() {
        warn!("outbox.toml is not used, since a database is given: to use it, unset DATABASE_URL or pass --service");
        return None;
    }
    is_there.then(|| DEFAULT_PATH.into())
}

/// An env file can leave quotes or a carriage return around a path.
fn unquoted_path(path: &Path) -> PathBuf {
    path.to_str().filter(|_| !path.exists()).map_or_else(|| path.to_owned(), |text| bare(text).into())
}

/// What `--service` and `--schema` select.
struct PartSelection<'a> {
    service: Option<&'a str>,
    schema: Option<String>,
}

impl<'a> PartSelection<'a> {
    /// `service` can also be a part's name, such as `billing.inbox`, as metrics and alerts have it.
    /// `orders.outbox` is that service's outbox, as in the file, unless a schema has this name.
    fn new(service: Option<&'a str>, schema: Option<&str>, parts: &[Declaration]) -> Self {
        let Some((service, name)) = service.and_then(|name| name.split_once('.')) else {
            return Self { service, schema: schema.map(str::to_owned) };
        };
        let own = || parts.iter().filter(|part| part.service == service);
        let is_outbox = name == "outbox" && own().all(|part| part.schema != name);
        let named = own().find(|part| is_outbox && !part.is_inbox).map_or(name, |outbox| &outbox.schema);
        Self { service: Some(service), schema: Some(schema.unwrap_or(named).to_owned()) }
    }

    fn has(&self, part: &Declaration) -> bool {
        self.service.is_none_or(|name| name == part.service)
            && self.schema.as_deref().is_none_or(|name| name == part.schema)
    }

    fn ensure_any(&self, parts: &[Declaration]) -> Result<(), BadUsage> {
        if parts.iter().any(|part| self.has(part)) {
            return Ok(());
        }
        let choices = choices(parts.iter().map(|part| (&*part.service, &*part.schema)));
        let wanted = [("service", self.service), ("schema", self.schema.as_deref())];
        let wanted: Vec<_> = wanted.into_iter().filter_map(|(name, value)| Some(option(name, value?))).collect();
        Err(BadUsage::new(format!(
            "the file has no such service or schema as {} (OUTBOX_SERVICE counts too): choose {choices}",
            wanted.join(" ")
        )))
    }
}

fn is_typed(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// Those of these global options that the user has typed, as a shell needs them.
fn typed_globals(matches: &ArgMatches, names: &[&str]) -> Vec<String> {
    let typed = names.iter().filter_map(|name| {
        let id = name.replace('-', "_");
        let value = matches.get_raw(&id).filter(|_| is_typed(matches, &id))?.next()?;
        Some(option(name, &value.to_string_lossy()))
    });
    typed.collect()
}

/// The options of the innermost subcommand that the user has typed, without the global ones.
fn typed_options(mut matches: &ArgMatches) -> Settings {
    let program = Cli::command();
    let mut command = &program;
    while let Some((name, inner)) = matches.subcommand() {
        command = command.find_subcommand(name).unwrap_or(command);
        matches = inner;
    }
    let typed = command.get_arguments().filter(|option| is_typed(matches, option.get_id().as_str()));
    let settings = typed.filter_map(|option| {
        let values = matches.get_raw(option.get_id().as_str())?.map(|it| it.to_string_lossy().into_owned());
        Some((option.get_long()?.to_owned(), Setting::new(values.collect())))
    });
    settings.collect()
}

/// Whether this option of the command, or its variable, means the same as the key of its name.
fn is_setting_of(command: &Command, key: &str) -> bool {
    match command {
        Command::Migrate(_) | Command::Check(_) | Command::Run(_) | Command::Receive(_) => true,
        Command::Resend(_) => {
            let options = TransportArgs::augment_args(clap::Command::new(""));
            options.get_arguments().any(|option| option.get_long() == Some(key))
        }
        _ => false,
    }
}
