//! Failure reporting: one line on standard error, and an exit code.

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::OnceLock;

use clap::ValueEnum as _;
use clap::error::ErrorKind;

use super::output::{self, LogFormat};
use crate::config::dispatcher::ConfigError;
use crate::config::options::usage::{BadUsage, describe};
use crate::display::sentence::{safe, sentence};
use crate::display::suggestion;
use crate::runtime::checks::StartupCause;
use crate::runtime::start::StartupFailed;
use crate::store::StoreError;
use crate::store::error::is_denial;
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

/// Failures that have been printed, and the exit code for them.
#[derive(Debug, thiserror::Error)]
#[error("exit code {0}")]
pub(crate) struct Reported(pub(crate) u8);

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// From now on, errors have this format.
pub(crate) fn use_format(format: LogFormat) {
    FORMAT.get_or_init(|| format);
}

static REQUIREMENT: OnceLock<Option<&str>> = OnceLock::new();

/// From now on, the error of a privilege that PostgreSQL has denied starts with this.
pub(crate) fn explain_denials(requirement: Option<&'static str>) {
    REQUIREMENT.get_or_init(|| requirement);
}

/// Reports an error and gives its exit code.
pub(crate) fn report(error: &anyhow::Error) -> u8 {
    let format = FORMAT.get().copied().unwrap_or(LogFormat::Human);
    if let Some(Reported(code)) = error.downcast_ref() {
        return *code;
    }
    if let Some(StartupFailed { problems, cause }) = error.downcast_ref() {
        for problem in problems {
            print(problem, format);
        }
        return if *cause == StartupCause::Usage { BAD_USAGE } else { FAILED };
    }
    match REQUIREMENT.get().copied().flatten().filter(|_| is_denial(error.as_ref())) {
        Some(requirement) => print(&format!("{requirement}: {}", sentence(error)), format),
        None => print(&sentence(error), format),
    }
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
    let sentence = scope::current().map_or_default(|name| format!("{name}: ")) + &sentence;
    let line = match format {
        LogFormat::Json => serde_json::json!({ "error": sentence }).to_string(),
        LogFormat::Human => format!("outbox: {sentence}"),
    };
    // If standard error is closed, only the exit code reports the failure.
    writeln!(io::stderr(), "{line}").ok();
}
