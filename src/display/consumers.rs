//! How the commands and the console describe the consumers of direct routes.

use serde_json::Value;

use super::text::{age, messages, one_line, precise_time};
use crate::inspect::audit::Answered;
use crate::model::locator::option;
use crate::model::shell::shell_word;
use crate::publisher::Destination;
use crate::registry::consumers::healing::verdict::Wait;
use crate::registry::consumers::{Backlog, Consumer, ConsumerRoute};
use crate::transport::inbox::command;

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
    } else if consumer.waits_for.is_some() {
        "awaiting restore"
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

    let unrouted: Vec<_> = consumer.unrouted().collect();
    let cause = if !unrouted.is_empty() {
        format!(
            "no dispatcher has it on the route of {}, and nothing of that is purged. Deploy a route that has it. \
             If it has a new name, run `outbox consumer rename`. If it is retired, run {}",
            types(unrouted.iter().map(|route| route.aggregate_type.as_deref())),
            removal(consumer, &unrouted)
        )
    } else if consumer.is_held {
        "it is held, and catches up once that hold is released. See `outbox holds`".to_owned()
    } else if let Some(wait) = consumer.waits_for {
        format!("{}. {}", wait.cause(), remedy(&inbox, wait))
    } else if let Some(trouble) = &consumer.trouble {
        format!("{}. Once that is fixed, it catches up by itself", one_line(trouble))
    } else if consumer.suspected_at.is_some() {
        "its database has a new server, and is being checked for lost messages. If that stalls, check that a \
         dispatcher has its route"
            .to_owned()
    } else {
        "it is catching up. If that stalls, check that a dispatcher has its route, and see `outbox holds`".to_owned()
    };

    Some(format!("{extent}: {cause}"))
}

fn remedy(inbox: &str, wait: Wait) -> String {
    let restore = command(&Destination::new(inbox), "restore --dry-run", "--producer NAME");
    match wait {
        Wait::Limit | Wait::Purged | Wait::Moved => {
            format!("It gets nothing until you restore it: begin with {restore}")
        }
        Wait::Copy => format!(
            "Only the newer one gets messages, so shut the former one down. To return to it instead, shut the \
             newer one down and begin with {restore}"
        ),
    }
}

/// The command that removes these routes of a consumer, in backticks.
pub(crate) fn removal(consumer: &Consumer, routes: &[&ConsumerRoute]) -> String {
    let inbox = one_line(&shell_word(&consumer.inbox));
    let selection: String = if routes.len() == consumer.routes.len() {
        String::new()
    } else {
        let names = routes.iter().map(|route| route.aggregate_type.as_deref().unwrap_or(ALL_TYPES));
        names.map(|name| " ".to_owned() + &one_line(&option("aggregate-type", name))).collect()
    };
    format!("`outbox consumer remove {inbox}{selection} --reason TEXT`")
}

/// What an audit entry has changed in the record of a consumer. `None` for any other entry.
pub(crate) fn change(entry: &Answered) -> Option<String> {
    let types_in = |state: &Value| {
        let names = state["aggregate_types"].as_array()?.iter().filter_map(Value::as_str);
        Some(types(names.map(|name| Some(name).filter(|name| !name.is_empty()))))
    };
    match entry.action.as_str() {
        "add" => {
            // The start of a consumer that gets every message is `-infinity`.
            let since = entry.after["since"].as_str().and_then(|since| since.parse().ok());
            let since = since.map_or_else(|| "the first message".to_owned(), precise_time);
            Some(format!("takes {} since {since}", types_in(&entry.after)?))
        }
        "heal" => {
            let time = |key: &str| entry.after[key].as_str()?.parse().ok().map(precise_time);
            let count = messages(entry.after["messages"].as_u64()?);
            Some(format!("had lost {count}, sent from {} to {}", time("first_sent_at")?, time("last_sent_at")?))
        }
        "remove" => Some(format!("no longer takes {}", types_in(&entry.before)?)),
        "rename" => Some(format!("formerly {}", one_line(entry.before["name"].as_str()?))),
        _ => None,
    }
}
