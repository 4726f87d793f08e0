//! Whether the filter of a subscription can let any message of ours through. Pure.
//!
//! Source: the SNS developer guide, "Amazon SNS subscription filter policies".

use serde_json::{Map, Value};

use crate::message::validation::preflight::CREATED_AT;
use crate::message::validation::{AGGREGATE_TYPE, EVENT_TYPE, OUTBOX_ID};

/// Why no message, or only an unusual one, passes this filter policy on attributes, as the end of a sentence. `None`: nothing speaks
/// against it.
///
/// `aggregate_types`: those that go to the topic; `None`: all.
pub(super) fn obstacle(policy: &str, aggregate_types: Option<&[String]>) -> Option<String> {
    let policy: Map<String, Value> = serde_json::from_str(policy).ok()?;
    policy.iter().find_map(|(name, wanted)| {
        if name == "$or" {
            // One of them must match.
            let ways = wanted.as_array()?;
            let obstacles = ways.iter().map(|way| obstacle(&way.to_string(), aggregate_types));
            return obstacles.collect::<Option<Vec<_>>>()?.into_iter().next();
        }
        let wanted = wanted.as_array()?;

        if ![OUTBOX_ID, EVENT_TYPE, AGGREGATE_TYPE, CREATED_AT].contains(&name.as_str()) {
            let may_be_missing = wanted.iter().any(|wanted| wanted["exists"] == Value::Bool(false));
            return (!may_be_missing).then(|| {
                format!("requires the attribute {name:?}, which only messages with a header of that name have; every message has {EVENT_TYPE} and {AGGREGATE_TYPE}")
            });
        }

        let can_pass = |wanted: &Value| match wanted {
            Value::Object(operator) if operator.contains_key("exists") => operator["exists"] == Value::Bool(true),
            Value::Object(operator) if operator.contains_key("numeric") => name == OUTBOX_ID,
            Value::Object(_) => true,
            Value::Number(_) => name == OUTBOX_ID,
            Value::String(text) if name == AGGREGATE_TYPE => aggregate_types.is_none_or(|types| types.contains(text)),
            Value::String(_) => name != OUTBOX_ID,
            _ => false,
        };
        (!wanted.iter().any(can_pass)).then(|| {
            let types = aggregate_types.filter(|_| name == AGGREGATE_TYPE);
            let types = types.map_or_default(|types| format!("; this topic receives {}", types.join(", ")));
            format!("requires values of {name} that no message has{types}")
        })
    })
}

/// Whether this policy may decide differently if it cannot see that attribute's value.
pub(super) fn depends_on(policy: &str, attribute: &str, value: &str) -> bool {
    let may_apply = |condition: &Value| match condition {
        Value::Object(operator) => match (operator.get("prefix"), operator.get("suffix")) {
            (Some(Value::String(prefix)), _) => value.starts_with(prefix),
            (_, Some(Value::String(suffix))) => value.ends_with(suffix),
            _ => true,
        },
        exact => exact == value,
    };

    let policy: Map<String, Value> = serde_json::from_str(policy).unwrap_or_default();
    policy.iter().any(|(name, wanted)| match wanted {
        Value::Array(branches) if name == "$or" => {
            branches.iter().any(|branch| depends_on(&branch.to_string(), attribute, value))
        }
        Value::Array(conditions) => name == attribute && conditions.iter().any(may_apply),
        _ => false,
    })
}

/// The attributes that a filter policy refers to.
pub(super) fn attribute_names(policy: &str) -> Vec<String> {
    let policy: Map<String, Value> = serde_json::from_str(policy).unwrap_or_default();
    let names = policy.into_iter().flat_map(|(name, wanted)| match wanted {
        Value::Array(branches) if name == "$or" => {
            branches.iter().flat_map(|branch| attribute_names(&branch.to_string())).collect()
        }
        _ => vec![name],
    });
    names.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(policy: &str) -> bool {
        obstacle(policy, Some(&["order".to_owned(), "refund".to_owned()])).is_none()
    }

    #[test]
    fn a_filter_by_what_messages_have_lets_them_through() {
        for policy in [
            "{}",
            r#"{"event-type": ["OrderPlaced", "OrderPaid"]}"#,
            r#"{"event-type": [{"prefix": "Order"}], "aggregate-type": ["order"]}"#,
            r#"{"aggregate-type": [{"anything-but": ["refund"]}]}"#,
            r#"{"outbox-id": [{"numeric": [">", 5]}]}"#,
            r#"{"created-at": [{"exists": true}]}"#,
            r#"{"test": [{"exists": false}]}"#,
            r#"{"$or": [{"aggregate-type": ["payment"]}, {"event-type": ["OrderPaid"]}]}"#,
        ] {
            assert!(passes(policy), "{policy}");
        }
    }

    #[test]
    fn a_filter_that_no_message_passes_is_found() {
        for policy in [
            r#"{"event_type": ["OrderPlaced"]}"#,
            r#"{"event-type": [5]}"#,
            r#"{"event-type": [{"numeric": ["=", 5]}]}"#,
            r#"{"event-type": [{"exists": false}]}"#,
            r#"{"event-type": []}"#,
            r#"{"aggregate-type": ["payment"]}"#,
            r#"{"outbox-id": ["5"]}"#,
            r#"{"$or": [{"aggregate-type": ["payment"]}, {"event_type": ["OrderPaid"]}]}"#,
        ] {
            assert!(!passes(policy), "{policy}");
        }
    }

    #[test]
    fn the_obstacle_says_what_would_do() {
        let types = ["order".to_owned()];
        let said = obstacle(r#"{"aggregate-type": ["payment"]}"#, Some(&types));
        assert_eq!(said.unwrap(), "requires values of aggregate-type that no message has; this topic receives order");
        assert!(obstacle(r#"{"type": ["OrderPlaced"]}"#, None).unwrap().contains("every message has event-type"));
    }
}
