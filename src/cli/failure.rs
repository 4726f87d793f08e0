//! Failure reporting: one line on standard error, and an exit code.

use std::error::Error as _;
use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::ValueEnum as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::output::{self, LogFormat};
use crate::display::sentence::{safe, sentence};
use crate::display::suggestion;
use crate::model::config::ConfigError;
use crate::store::StoreError;
use crate::telemetry::scope;

/// The command failed or was rejected.
const FAILED: u8 = 1;
/// The command line or the environment has to change.
const BAD_USAGE: u8 = 2;
/// `reconcile` or `restore` failed. Their exit code 1 means a difference.
const NO_VERDICT: u8 = 3;

/// The context of an error that a script must not take for a difference.
#[derive(Debug, thiserror::Error)]
#[error("no verdict")]
pub(crate) struct NoVerdict;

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

/// Failures that have been printed, and the exit code for them.
#[derive(Debug, thiserror::Error)]
#[error("exit code {0}")]
pub(crate) struct Reported(pub(crate) u8);

/// Startup failed, with all problems found.
#[derive(Debug, thiserror::Error)]
#[error("{}", problems.join("; "))]
pub(crate) struct StartupFailed {
    /// Each is a sentence that names the remedy.
    pub(crate) problems: Vec<String>,
    /// All problems are usage errors.
    pub(crate) is_bad_usage: bool,
}

/// Reports an error and gives its exit code.
pub(crate) fn report(error: &anyhow::Error, format: LogFormat) -> u8 {
    if let Some(Reported(code)) = error.downcast_ref() {
        return *code;
    }
    if let Some(StartupFailed { problems, is_bad_usage }) = error.downcast_ref() {
        for problem in problems {
            print(problem, format);
        }
        return if *is_bad_usage { BAD_USAGE } else { FAILED };
    }
    print(&sentence(error), format);
    let bad_usage = error.is::<BadUsage>()
        || error.is::<ConfigError>()
        || matches!(error.downcast_ref(), Some(StoreError::Url | StoreError::UrlProtection(_)));
    let failed = if error.is::<NoVerdict>() { NO_VERDICT } else { FAILED };
    if bad_usage { BAD_USAGE } else { failed }
}

/// Reports what `clap` found, or prints the help that was asked for.
pub(crate) fn usage(error: &clap::Error, command: &str) -> ExitCode {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return match error.print().map_err(output::closed) {
            Ok(()) | Err(None) => ExitCode::SUCCESS,
            Err(Some(_)) => ExitCode::from(FAILED),
        };
    }
    // Parsing failed, so the log format must come from the raw arguments.
    let arguments: Vec<_> = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let variable = std::env::var("OUTBOX_LOG_FORMAT").unwrap_or_default();
    print(&describe(error, command), wanted_format(&arguments, &variable));
    ExitCode::from(BAD_USAGE)
}

/// The option takes precedence over the variable, and the variable over `--json`.
fn wanted_format(arguments: &[String], variable: &str) -> LogFormat {
    let read = |name: &str| LogFormat::from_str(name.trim().trim_matches(['"', '\'']).trim(), true).ok();
    let behind = arguments.iter().skip_while(|argument| *argument != "--log-format").nth(1);
    let option =
        arguments.iter().find_map(|argument| argument.strip_prefix("--log-format=")).or(behind.map(String::as_str));
    let by_default =
        if arguments.iter().any(|argument| argument == "--json") { LogFormat::Json } else { LogFormat::Human };
    option.and_then(read).or_else(|| read(variable)).unwrap_or(by_default)
}

fn print(sentence: &str, format: LogFormat) {
    let sentence = suggestion::completed(safe(sentence));
    let sentence = scope::current().map(|name| format!("{name}: ")).unwrap_or_default() + &sentence;
    let line = match format {
        LogFormat::Json => serde_json::json!({ "error": sentence }).to_string(),
        LogFormat::Human => format!("outbox: {sentence}"),
    };
    // If standard error is closed, only the exit code reports the failure.
    writeln!(io::stderr(), "{line}").ok();
}

/// The problem, any suggestion, and a pointer to the help of `command`.
pub(super) fn describe(error: &clap::Error, command: &str) -> String {
    let mut parts = vec![problem(error)];
    for (kind, noun) in [
        (ContextKind::SuggestedSubcommand, "subcommand"),
        (ContextKind::SuggestedArg, "argument"),
        (ContextKind::SuggestedValue, "value"),
    ] {
        match values(error, kind) {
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

fn problem(error: &clap::Error) -> String {
    let [arg, value, subcommand] = [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand]
        .map(|kind| values(error, kind).join(" "));
    let list = |label, kind| match values(error, kind) {
        [] => String::new(),
        names => format!(" [{label}: {}]", names.join(", ")),
    };
    let choices = list("possible values", ContextKind::ValidValue);
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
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
