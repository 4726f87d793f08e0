//! Logs: on standard error, so that standard output stays the result.

use std::io::{self, IsTerminal as _};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::output::LogFormat;
use crate::config::input::values::entries;
use crate::config::options::usage::BadUsage;

/// Libraries that report more at `info` than a person wants to know; a filter that names them wins. `aws_config` is off:
/// of a credential process that fails, it logs what that printed, which can be a secret. So is `sqlx_postgres::options`: it
/// logs lines of `~/.pgpass` that it cannot read. `sqlx::query` warns of each statement that took a second, with all of its text, and
/// `sqlx::postgres::notice` of what the server remarks when a stop gives up a transaction that has just ended.
const QUIET: &str = "sqlx=warn,sqlx::query=error,sqlx::postgres::notice=error,sqlx_postgres::options=off,\
    aws_config=off,aws_sdk_sns=warn,aws_sdk_sqs=warn,aws_smithy_runtime=warn,hyper=warn,hyper_util=warn,rustls=warn,opentelemetry=warn,reqwest=warn";

/// Installs the log of this process.
pub(crate) fn init(wanted: &str, format: LogFormat) -> Result<(), BadUsage> {
    let filter = directives(wanted).and_then(|directives| EnvFilter::try_new(directives).ok()).ok_or_else(|| {
        BadUsage::new(format!(
            "log filter `{wanted}` is invalid: use error, warn, info, debug, trace or off, or \
             `warn,ordered_outbox=debug` to set a level per module"
        ))
    })?;

    // Reporting a failed write would panic on the same closed stream, and end the task that logs.
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).log_internal_errors(false);
    if format == LogFormat::Json {
        log.json().flatten_event(true).init();
    } else {
        let colours = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        log.with_ansi(colours).init();
    }
    Ok(())
}

/// A filter for one module keeps the errors of all others.
fn directives(wanted: &str) -> Option<String> {
    let parts: Vec<_> = entries(wanted).collect();

    // EnvFilter would take a misspelled level for the name of a module, and then log nothing.
    let mut level = if parts.is_empty() { LevelFilter::INFO } else { LevelFilter::ERROR };
    for word in parts.iter().filter(|part| !part.contains(['=', '['])) {
        level = word.parse().ok()?;
    }

    // The same would happen to two directives that lack their comma.
    let mut targets = parts.iter().filter_map(|part| part.split(['=', '[']).next());
    if targets.any(|target| target.contains([' ', ';'])) {
        return None;
    }

    // The libraries' warnings must not stay if less than warnings is wanted.
    let libraries = if level > LevelFilter::ERROR { QUIET } else { "" };
    Some(format!("{level},{libraries},{}", parts.join(",").replace("ordered-outbox", "ordered_outbox")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_wants_errors_only_gets_no_warnings_of_libraries() {
        for (wanted, has_warnings) in [("error", false), ("off", false), (" WARN ", true), ("", true)] {
            assert_eq!(directives(wanted).unwrap().contains(QUIET), has_warnings, "{wanted}");
        }
    }

    #[test]
    fn a_module_filter_keeps_the_errors_of_other_modules() {
        assert_eq!(directives("ordered-outbox=debug").unwrap(), "error,,ordered_outbox=debug");
    }

    #[test]
    fn a_word_that_is_no_level_is_refused() {
        for wanted in ["info,warning", "info ordered_outbox=debug", "info;sqlx=warn"] {
            assert_eq!(directives(wanted), None, "{wanted}");
        }
    }
}
