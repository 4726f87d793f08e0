//! Options that cannot be used, and how they are reported.

use std::error::Error as _;

use clap::Arg;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::config::input::values::bare;

/// The command line or the environment cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadUsage(String);

impl BadUsage {
    /// With a sentence that names the remedy.
    pub(crate) fn new(sentence: impl Into<String>) -> Self {
        Self(sentence.into())
    }
}

/// Treats an empty variable as unset, as Compose files expect.
pub(crate) fn without_empty_variable(arg: Arg) -> Arg {
    let value = arg.get_env().and_then(std::env::var_os);
    let is_empty = value.is_some_and(|value| value.to_str().is_some_and(|value| bare(value).is_empty()));
    if is_empty { arg.env(None::<&'static str>) } else { arg }
}

/// The problem, any suggestion, and a pointer to the help of `command`.
pub(crate) fn describe(error: &clap::Error, command: &str) -> String {
    let mut parts = vec![problem(error)];

    for (kind, noun) in [
        (ContextKind::SuggestedSubcommand, "subcommand"),
        (ContextKind::SuggestedArg, "argument"),
        (ContextKind::SuggestedValue, "value"),
    ] {
        let mut names = values(error, kind).to_vec();
        if let [typed] = values(error, ContextKind::InvalidSubcommand) {
            names.retain(|name| kind != ContextKind::SuggestedSubcommand || is_mistyped(typed, name));
        }

        match names.as_slice() {
            [] => {}
            [name] => parts.push(format!("a similar {noun} exists: '{name}'")),
            names => parts.push(format!("some similar {noun}s exist: '{}'", names.join("', '"))),
        }
    }

    // clap reads a leading hyphen as an option even where a value is expected. Its own tip, `--`,
    // only works for positional arguments.
    if let (ErrorKind::UnknownArgument, [found]) = (error.kind(), values(error, ContextKind::InvalidArg))
        && found.starts_with('-')
        && (!found.starts_with("--") || found.contains(' '))
    {
        parts.push("to pass a value that starts with a hyphen, use =, for example --reason='- x'".to_owned());
    }

    // An invalid value has no usage context: its message already names the remedy.
    if error.get(ContextKind::Usage).is_some() {
        parts.push(format!("see `{command} --help`"));
    }
    parts.join("; ")
}

/// Whether the user meant this subcommand, and shortened it or missed by one key. clap also suggests those that only
/// share some letters, such as `restore` for `reorder`, and a hurried operator could run one that changes data.
fn is_mistyped(typed: &str, subcommand: &str) -> bool {
    subcommand.starts_with(typed) || strsim::osa_distance(typed, subcommand) <= 1
}

fn problem(error: &clap::Error) -> String {
    let [arg, value, subcommand] = [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand]
        .map(|kind| values(error, kind).join(" "));

    let list = |label, kind| match values(error, kind) {
        [] => String::new(),
        names => format!(" [{label}: {}]", names.join(", ")),
    };
    let choices = list("possible values", ContextKind::ValidValue);
    let cause = error.source().map_or_default(|cause| format!(": {cause}"));

    match error.kind() {
        ErrorKind::InvalidValue if value.is_empty() => format!("a value is required for '{arg}'{choices}"),
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            format!("invalid value '{value}' for '{arg}'{choices}{cause}")
        }
        ErrorKind::TooManyValues => format!("unexpected value '{value}' for '{arg}'"),
        ErrorKind::UnknownArgument => format!("unexpected argument '{arg}' found"),
        ErrorKind::InvalidSubcommand => format!("unrecognized subcommand '{subcommand}'"),
        ErrorKind::MissingSubcommand => {
            format!("'{subcommand}' requires a subcommand{}", list("subcommands", ContextKind::ValidSubcommand))
        }
        ErrorKind::MissingRequiredArgument => format!("the following required arguments were not provided: {arg}"),
        ErrorKind::ArgumentConflict => match values(error, ContextKind::PriorArg) {
            [] => format!("the argument '{arg}' conflicts with another argument"),
            [prior] if *prior == arg => format!("the argument '{arg}' cannot be used multiple times"),
            prior => format!("the argument '{arg}' cannot be used with '{}'", prior.join("', '")),
        },
        kind if arg.is_empty() => format!("{}{cause}", kind.as_str().unwrap_or("invalid command line")),
        kind => format!("{kind}: '{arg}'"),
    }
}

fn values(error: &clap::Error, kind: ContextKind) -> &[String] {
    match error.get(kind) {
        Some(ContextValue::String(value)) => std::slice::from_ref(value),
        Some(ContextValue::Strings(values)) => values,
        _ => &[],
    }
}
