//! Gives options and variables precedence over the keys of the file.

use clap::{Arg, Args as _, Command};
use tracing::warn;

use super::keys::{self, Level};
use super::settings::{Setting, Settings};
use super::{Declaration, choices};
use crate::config::options::run::{ReceiveArgs, RunArgs};
use crate::config::options::usage::{BadUsage, without_empty_variable};

/// The alternative ways to say where an inbox's messages go. An outbox has `queue-url` too.
const HANDLER_KEYS: [&str; 3] = ["to", "route", "webhook"];

/// Lets variables and typed options take precedence over the file, for the keys that `applies` accepts.
pub(crate) fn overlay(
    parts: &mut [&mut Declaration],
    typed: &Settings,
    applies: impl Fn(&str) -> bool,
) -> Result<(), BadUsage> {
    let choices = choices(parts.iter().map(|part| (&*part.service, &*part.schema)));
    let is_single = parts.len() == 1;

    for part in parts {
        let mut given: Settings = variables(part.is_inbox).into_iter().chain(typed.clone()).collect();
        // An option without its value, such as a bare `--roles`, keeps the file's.
        given.retain(|key, setting| applies(key) && !setting.values.is_empty());

        for key in given.keys().filter(|key| !keys::levels(key).contains(&Level::Service)) {
            if !is_single {
                return Err(BadUsage::new(format!(
                    "--{key} or its variable is set, which fits only one outbox or inbox: remove it, or choose {choices}"
                )));
            }
            if !typed.contains_key(key) {
                let outbox = format!("{}.{}", part.service, part.schema);
                warn!(outbox, option = key, "a variable replaces a route or source of the file");
            }
        }

        // These are alternatives, so one replaces them all.
        let further = if part.is_inbox { "embedded-handler" } else { "queue-url" };
        let is_destination = |key: &String| HANDLER_KEYS.contains(&key.as_str()) || key == further;
        if given.keys().any(is_destination) {
            part.settings.retain(|key, _| !is_destination(key));
        }
        part.settings.extend(given);
    }
    Ok(())
}

/// The options of a dispatcher or a receiver whose variables are set.
fn variables(is_inbox: bool) -> Settings {
    let setting = |option: Arg| {
        let value = std::env::var(option.get_env()?).ok()?;
        Some((option.get_long()?.to_owned(), Setting::new(vec![value])))
    };

    let add_options = if is_inbox { ReceiveArgs::augment_args } else { RunArgs::augment_args };
    let command = add_options(Command::new(""));
    let options = command.get_arguments().cloned();
    options.map(without_empty_variable).filter_map(setting).collect()
}
