//! "Copy as command": the command line that does what a form does.

use std::fmt::{self, Write as _};

use axum::response::{IntoResponse, Response};

use super::connection::Live;
use super::extract::optional;
use crate::display::text::one_line;
use crate::message::MessageId;

#[derive(Clone)]
pub(super) struct Command(String);

impl Command {
    /// Always names the schema: without it, a command for an inbox would act on the outbox.
    pub(super) fn new(live: &Live, subcommand: &str) -> Self {
        Self(format!("outbox {subcommand} {}", selection(live)))
    }

    pub(super) fn for_message(live: &Live, subcommand: &str, id: MessageId) -> Self {
        Self::new(live, &format!("{subcommand} {}", live.reference(id)))
    }

    /// Omits an option whose value is empty.
    pub(super) fn option(self, name: &str, value: &str) -> Self {
        if value.is_empty() { self } else { Self(format!("{} --{name}={}", self.0, quoted(value))) }
    }

    pub(super) fn flag(self, name: &str, is_set: bool) -> Self {
        if is_set { Self(format!("{} --{name}", self.0)) } else { self }
    }

    /// A missing reason becomes an empty one, which the command rejects.
    pub(super) fn reason(self, reason: &str) -> Self {
        Self(format!("{} --reason={}", self.0, quoted(optional(reason).unwrap_or_default())))
    }

    /// Ends the command with a positional argument, which may start with a dash.
    pub(super) fn argument(self, value: &str) -> Self {
        Self(format!("{} -- {}", self.0, quoted(value)))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl IntoResponse for Command {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

/// The options that select this outbox or inbox.
fn selection(live: &Live) -> String {
    let service = live.declared.as_ref().map(|declared| format!("--service={} ", declared.service));
    format!("{}--schema={}", service.unwrap_or_default(), quoted(&live.schema))
}

/// Adds the service and the schema to the commands that a sentence suggests, unless they start with options.
pub(super) fn with_schema(live: &Live, sentence: &str) -> String {
    let mut pieces = sentence.split("`outbox ");
    let before_any = pieces.next().map(str::to_owned);
    let commands =
        pieces.map(|rest| if rest.starts_with("--") { rest.to_owned() } else { format!("{} {rest}", selection(live)) });
    before_any.into_iter().chain(commands).collect::<Vec<_>>().join("`outbox ")
}

/// One word for bash or zsh, without characters that a terminal would interpret when it is pasted.
fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.:/@%+,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    if one_line(text) == text {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let escaped = text.bytes().fold(String::new(), |mut escaped, byte| {
        let written = if is_plain(byte) { escaped.write_char(byte.into()) } else { write!(escaped, r"\x{byte:02x}") };
        written.expect("writing to a String succeeds");
        escaped
    });
    format!("$'{escaped}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_word_as_the_original_text() {
        for text in
            ["order-42", "", "it's", "$(echo a) `echo b` *!", " a\n\u{1b}[2J\u{202e}b\\", "größe 注文", "~", "#1"]
        {
            let word = quoted(text);
            assert_eq!(one_line(&word), word);
            let printed = std::process::Command::new("bash").args(["-c", &format!("printf %s {word}")]).output();
            assert_eq!(String::from_utf8(printed.unwrap().stdout).unwrap(), text);
        }
    }
}
