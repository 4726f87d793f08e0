//! The settings of one outbox or inbox of `outbox.toml`, and how they fill the options of a command.

use std::collections::BTreeMap;

use clap::{Arg, Args, Command};

use crate::config::options::usage::{BadUsage, describe};

/// The values of one key, as its option takes them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Setting {
    pub(crate) values: Vec<String>,
    /// The error for a command that needs it, if it names a variable that is not set. The values then
    /// keep `${NAME}`, which still shows that a route and an inbox mean the same queue.
    pub(crate) unresolved: Option<String>,
}

impl Setting {
    pub(crate) const fn new(values: Vec<String>) -> Self {
        Self { values, unresolved: None }
    }
}

/// By key, which is the long name of an option.
pub(crate) type Settings = BTreeMap<String, Setting>;

/// The values of a key, in which a variable that is not set stays as it is written.
pub(super) fn written<'s>(settings: &'s Settings, key: &str) -> &'s [String] {
    settings.get(key).map_or(&[], |setting| &setting.values)
}

/// The values of a key. Fails if one needs a variable that is not set.
pub(super) fn resolved<'s>(settings: &'s Settings, key: &str) -> Result<&'s [String], BadUsage> {
    match settings.get(key).and_then(|setting| setting.unresolved.as_ref()) {
        Some(error) => Err(BadUsage::new(error)),
        None => Ok(written(settings, key)),
    }
}

/// Gives each option of `T` the setting of its name, or else its default. So an option and its key have
/// one type, one default and one validation. `part` names the outbox or inbox in an error.
pub(super) fn fill<T: Args>(settings: &Settings, part: &str) -> Result<T, BadUsage> {
    let options = T::augment_args(Command::new("outbox"));
    for key in options.get_arguments().filter_map(Arg::get_long) {
        resolved(settings, key)?;
    }
    // The settings already have the variables that apply to this part.
    let options = options.mut_args(|option| {
        let values = option.get_long().map_or_default(|key| written(settings, key));
        let option = option.env(None::<&'static str>);
        if values.is_empty() { option } else { option.default_values(values) }
    });
    let filled = options.try_get_matches_from(["outbox"]).and_then(|matches| T::from_arg_matches(&matches));
    filled.map_err(|error| BadUsage::new(format!("{part}: {}", describe(&error, "outbox"))))
}
