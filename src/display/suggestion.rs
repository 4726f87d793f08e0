//! Completes the commands that a text suggests, so that they work on the same outbox or inbox.

use std::sync::OnceLock;

use super::text::one_line;
use crate::model::locator::option;
use crate::model::user_text;
use crate::telemetry::scope;

/// The typed options that say where the databases are.
static OPTIONS: OnceLock<Vec<String>> = OnceLock::new();

/// The schema of a process without `outbox.toml`, if a command would not find it by itself.
static SCHEMA: OnceLock<String> = OnceLock::new();

/// From now on, suggested commands have these options too.
pub(crate) fn repeat_options(options: &[String]) {
    OPTIONS.get_or_init(|| options.iter().map(|option| one_line(option)).collect());
}

/// From now on, suggested commands name this schema.
pub(crate) fn repeat_schema(schema: &str) {
    SCHEMA.get_or_init(|| schema.to_owned());
}

/// Like [`one_line`], for a sentence of ours whose commands must not be [`completed`], as those for another database.
/// A [user's text](user_text) needs no such call.
pub(crate) fn literal(text: &str) -> String {
    user_text::note(text);
    one_line(text)
}

/// Completes each command in backticks, unless it is part of a user's text.
pub(crate) fn completed(text: String) -> String {
    let selection = match scope::current().as_deref().and_then(|name| name.split_once('.')) {
        Some((service, schema)) => vec![option("service", service), option("schema", schema)],
        None => SCHEMA.get().iter().map(|schema| one_line(&option("schema", schema))).collect(),
    };
    let options = OPTIONS.get().map_or(&[][..], Vec::as_slice);
    if options.is_empty() && selection.is_empty() { text } else { complete(&text, options, &selection) }
}

fn complete(text: &str, options: &[String], selection: &[String]) -> String {
    let complete_one = |rest: &str| {
        let names_database = rest.contains("--service") || rest.contains("--database-url-file");
        let mut words = vec!["outbox"];
        // Of these options, only the file also holds for another database.
        let applies =
            |option: &&String| !names_database || option.starts_with("--config") && !rest.contains("--config");
        words.extend(options.iter().filter(applies).map(String::as_str));
        if !names_database && !rest.contains("--schema") {
            words.extend(selection.iter().map(String::as_str));
        }
        words.push(rest);
        words.join(" ")
    };

    let mut pieces = text.split('`');
    let before_any = pieces.next().map(str::to_owned);
    let after_backticks =
        text.match_indices('`').zip(pieces).map(|((at, _), piece)| match piece.strip_prefix("outbox ") {
            Some(rest) if !user_text::has_backtick(text, at) => complete_one(rest),
            _ => piece.to_owned(),
        });
    before_any.into_iter().chain(after_backticks).collect::<Vec<_>>().join("`")
}

#[cfg(test)]
mod tests {
    fn complete(text: &str) -> String {
        super::complete(text, &["--config=a", "--database-url-file=u"].map(str::to_owned), &["--schema=b".to_owned()])
    }

    #[test]
    fn a_command_gets_the_options_and_the_selection() {
        assert_eq!(
            complete("outbox x: run `outbox holds`"),
            "outbox x: run `outbox --config=a --database-url-file=u --schema=b holds`"
        );
    }

    #[test]
    fn a_command_for_another_schema_keeps_it() {
        assert_eq!(complete("`outbox holds --schema c`"), "`outbox --config=a --database-url-file=u holds --schema c`");
    }

    #[test]
    fn a_command_for_another_service_gets_only_the_file() {
        assert_eq!(complete("`outbox run --service=c`"), "`outbox --config=a run --service=c`");
    }
}
