//! How the commands and the console describe the consumers of direct routes.

use super::text::{age, messages, one_line};
use crate::consumers::{Backlog, Consumer};
use crate::model::locator::option;

/// How an operator writes the aggregate type of a route that has all.
pub(crate) const ALL_TYPES: &str = "*";

/// Aggregate types, for a sentence or a table. `None` stands for all.
pub(crate) fn types<'t>(names: impl IntoIterator<Item = Option<&'t str>>) -> String {
    let names = names.into_iter().map(|name| name.map_or_else(|| "all types".to_owned(), one_line));
    names.collect::<Vec<_>>().join(", ")
}

/// One or two words.
pub(crate) fn state(consumer: &Consumer) -> &'static str {
    if consumer.is_held {
        "held"
    } else if consumer.unrouted().next().is_some() {
        "on no route"
    } else if consumer.trouble.is_some() {
        "unavailable"
    } else if consumer.behind_since.is_some() {
        "catching up"
    } else {
        "up to date"
    }
}

/// Such as `12 messages`, or `over 100000 messages`.
pub(crate) fn owed(backlog: Backlog) -> String {
    let count = messages(backlog.messages as u64);
    if backlog.is_capped { format!("over {count}") } else { count }
}

/// How far it is behind, why, and what to do. `None` if it is not.
pub(crate) fn lag(consumer: &Consumer, backlog: Backlog) -> Option<String> {
    consumer.behind_since?;
    let inbox = one_line(&consumer.inbox);
    let extent = format!("{inbox} is owed {}, for up to {}", owed(backlog), age(backlog.age_seconds));
    let unrouted: Vec<_> = consumer.unrouted().map(|route| route.aggregate_type.as_deref()).collect();
    let cause = if !unrouted.is_empty() {
        let selection = if unrouted.len() == consumer.routes.len() {
            String::new()
        } else {
            unrouted.iter().map(|name| format!(" {}", option("aggregate-type", name.unwrap_or(ALL_TYPES)))).collect()
        };
        format!(
            "no dispatcher has it on the route of {}, and nothing of that is purged. Deploy a route that has it, or \
             run `outbox consumer remove {inbox}{selection} --reason TEXT`",
            types(unrouted)
        )
    } else if consumer.is_held {
        "it is held, see `outbox holds`".to_owned()
    } else {
        consumer.trouble.as_deref().map_or_else(|| "it is catching up".to_owned(), one_line)
    };
    Some(format!("{extent}: {cause}"))
}
