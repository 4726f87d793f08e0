//! "Copy as command": the command line that does what a form does.

use std::fmt;

use axum::response::{IntoResponse, Response};

use super::connection::Live;
use super::extract::optional;
use crate::message::MessageId;
use crate::model::shell::shell_word;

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
        if value.is_empty() { self } else { Self(format!("{} --{name}={}", self.0, shell_word(value))) }
    }

    pub(super) fn flag(self, name: &str, is_set: bool) -> Self {
        if is_set { Self(format!("{} --{name}", self.0)) } else { self }
    }

    /// A missing reason becomes an empty one, which the command rejects.
    pub(super) fn reason(self, reason: &str) -> Self {
        Self(format!("{} --reason={}", self.0, shell_word(optional(reason).unwrap_or_default())))
    }

    /// Ends the command with a positional argument, which may start with a dash.
    pub(super) fn argument(self, value: &str) -> Self {
        Self(format!("{} -- {}", self.0, shell_word(value)))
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
    format!("{}--schema={}", service.unwrap_or_default(), shell_word(&live.schema))
}

/// Adds the service and the schema to the commands that a sentence suggests, unless they start with options.
pub(super) fn with_schema(live: &Live, sentence: &str) -> String {
    let mut pieces = sentence.split("`outbox ");
    let before_any = pieces.next().map(str::to_owned);
    let commands =
        pieces.map(|rest| if rest.starts_with("--") { rest.to_owned() } else { format!("{} {rest}", selection(live)) });
    before_any.into_iter().chain(commands).collect::<Vec<_>>().join("`outbox ")
}
