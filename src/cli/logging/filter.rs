//! What to log, as people write it.

use crate::input::values::bare;

/// One filter, read part by part.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Filter {
    /// As `tracing_subscriber` reads them.
    parts: Vec<String>,
}

impl Filter {
    /// Reads levels by any of their usual names, and `TARGET=LEVEL` for a part of the program. The error names what is wrong.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let parts = bare(text).split(',').map(str::trim).filter(|part| !part.is_empty());
        let mut parts = parts.map(read_part).collect::<Result<Vec<_>, _>>()?;
        if parts.is_empty() {
            parts.push("info".to_owned());
        } else if parts.iter().all(|part| level(part).is_none()) {
            // whoever asks to set a level per module, or misspells its name, does not mean to miss an error of the others
            parts.insert(0, "error".to_owned());
        }
        Ok(Self { parts })
    }

    /// Whether nothing but errors is wanted, if so much.
    pub(super) fn is_errors_at_most(&self) -> bool {
        matches!(&self.parts[..], [only] if only == "error" || only == "off")
    }

    pub(super) fn directives(&self) -> String {
        self.parts.join(",")
    }
}

fn read_part(part: &str) -> Result<String, String> {
    if let Some(level) = level(part) {
        return Ok(level.to_owned());
    }
    // spans and fields may hold any character
    if part.contains('[') {
        return Ok(part.to_owned());
    }
    // the package's name has a hyphen, and what it logs an underscore
    let target = |name: &str| name.trim().replace("ordered-outbox", "ordered_outbox");
    match part.split_once('=') {
        Some((name, "")) => Ok(format!("{}=trace", target(name))),
        Some((name, wanted)) => {
            let level = level(wanted.trim()).ok_or_else(|| format!("`{}` is not a log level", wanted.trim()))?;
            Ok(format!("{}={level}", target(name)))
        }
        None if is_known(&target(part)) => Ok(format!("{}=trace", target(part))),
        None => Err(format!("`{part}` is not a log level")),
    }
}

/// The level that other programs, too, call so.
fn level(name: &str) -> Option<&'static str> {
    Some(match name.to_ascii_lowercase().as_str() {
        "off" | "none" | "0" => "off",
        "error" | "err" | "critical" | "crit" | "fatal" | "severe" | "1" => "error",
        "warn" | "warning" | "2" => "warn",
        "info" | "information" | "notice" | "3" => "info",
        "debug" | "verbose" | "4" => "debug",
        "trace" | "all" | "5" => "trace",
        _ => return None,
    })
}

/// Whether something here logs under this name. All other words without a level would switch the log off.
fn is_known(target: &str) -> bool {
    let ours_and_libraries =
        ["ordered_outbox", "sqlx", "aws_", "h2", "hyper", "opentelemetry", "reqwest", "rustls", "tokio", "tower"];
    let is_path = target.split("::").all(|part| part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_'));
    is_path && ours_and_libraries.iter().any(|known| target.starts_with(known))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        Filter::read(text).unwrap().directives()
    }

    #[test]
    fn a_level_has_its_usual_names_in_any_case_and_with_blanks_around_it() {
        for (names, level) in [
            (&["off", "NONE", "0"][..], "off"),
            (&["error", "ERR", "critical", "Fatal", "1"], "error"),
            (&["warn", "warning", "WARNING", " Warn ", "\"warn\""], "warn"),
            (&["info", " info ", "Information", "notice", "", " ", "info,"], "info"),
            (&["debug", "verbose", "DEBUG\n"], "debug"),
            (&["trace", "all", "5"], "trace"),
        ] {
            for name in names {
                assert_eq!(read(name), level, "{name:?}");
            }
        }
    }

    #[test]
    fn a_module_filter_keeps_the_errors_of_other_modules() {
        for (text, directives) in [
            ("info,ordered_outbox=debug", "info,ordered_outbox=debug"),
            (" Warning , ordered-outbox = DEBUG ", "warn,ordered_outbox=debug"),
            ("ordered-outbox=debug", "error,ordered_outbox=debug"),
            ("hyper::client=warning,off", "hyper::client=warn,off"),
            ("ordered_outbox", "error,ordered_outbox=trace"),
            ("hyper=", "error,hyper=trace"),
            ("info,outbox[span{id=7}]=debug", "info,outbox[span{id=7}]=debug"),
        ] {
            assert_eq!(read(text), directives, "{text:?}");
        }
    }

    #[test]
    fn a_word_that_is_neither_is_refused_by_its_name() {
        for (text, word) in [
            ("loud", "loud"),
            ("info,loud", "loud"),
            ("ordered_outbox=loud", "loud"),
            ("6", "6"),
            ("a=b=c", "b=c"),
            ("ordered_outbox:debug", "ordered_outbox:debug"),
        ] {
            assert_eq!(Filter::read(text), Err(format!("`{word}` is not a log level")), "{text:?}");
        }
    }
}
