//! Who gets the messages of a topic, and what would go wrong on the way.

use aws_config::SdkConfig;
use futures::future::join_all;

use super::filter::{attribute_names, obstacle};
use super::subscription::Subscription;
use crate::message::validation::OUTBOX_ID;
use crate::model::check::{Check, State};
use crate::model::outcome::Trouble;
use crate::transport::aws::classify::{ErrorClass, Failure, cause};
use crate::transport::aws::failure::Failed;
use crate::transport::sqs::subscribed;

const SUBSCRIPTIONS: &str = "subscriptions";
const RAW: &str = "raw delivery";
const ORDER: &str = "order behind the topic";
const DEAD_LETTERS: &str = "undeliverable messages";
const FILTER: &str = "filter";
const PREDECESSORS: &str = "predecessors";
pub(super) const LARGE_IDS: &str = "large ids";

/// What was found of each subscription; one line if all is well.
pub(super) async fn checks(
    config: &SdkConfig,
    subscriptions: &[Subscription],
    aggregate_types: Option<&[String]>,
    topic_bytes: usize,
) -> Vec<Check> {
    if subscriptions.is_empty() {
        let finding = "the topic has no subscriptions, so accepted messages are not delivered: subscribe a FIFO queue";
        return vec![Check::new(SUBSCRIPTIONS, State::Warning, finding)];
    }
    let asked = subscriptions.iter().map(|subscription| of(config, subscription, aggregate_types, topic_bytes));
    let mut found = join_all(asked).await.concat();
    if found.is_empty() {
        let queues: Vec<_> = subscriptions.iter().map(Subscription::queue).collect();
        let finding = format!("messages are delivered unchanged and in order to {}", queues.join(", "));
        found.push(Check::ok(SUBSCRIPTIONS, finding));
    }
    found.extend(subscriptions.iter().filter_map(opaque_filter));
    found
}

/// An inbox knows only the types of a predecessor, so it would wait for one that any other filter has dropped. This
/// is no warning, since the topic does not show whether an inbox reads the queue, or with which setting.
fn opaque_filter(subscription: &Subscription) -> Option<Check> {
    let subject = subscription.opaque_subject()?;
    let queue = subscription.queue();
    let finding =
        format!("{queue} filters on {subject}, so an inbox that reads it needs `wait-for-predecessors = false`");
    Some(Check::ok(PREDECESSORS, finding))
}

async fn of(
    config: &SdkConfig,
    subscription: &Subscription,
    aggregate_types: Option<&[String]>,
    topic_bytes: usize,
) -> Vec<Check> {
    if !subscription.is_confirmed() {
        let (queue, arn) = (subscription.queue(), &subscription.arn);
        let finding = format!(
            "{queue} receives nothing while its subscription is {arn}: confirm it by its token, or subscribe again"
        );
        return vec![Check::new(SUBSCRIPTIONS, State::Warning, finding)];
    }
    let own =
        subscription.failure().map_or_else(|| judge(subscription, aggregate_types), |failed| vec![unread(failed)]);
    let (queue, redrive) = futures::join!(
        subscribed::check_queue(config, &subscription.queue_arn, topic_bytes),
        subscribed::check_redrive(config, subscription.get("RedrivePolicy"), topic_bytes),
    );
    [own, queue, redrive].concat()
}

pub(super) fn unread(failed: &Failed) -> Check {
    let is_denied = matches!(&failed.failure, Failure::Rejected { code: Some(code), .. }
        if cause(code) == Some(ErrorClass::Trouble(Trouble::Access)));
    if is_denied {
        // A dispatcher does not need this permission.
        let finding = "access to the subscriptions is denied: allow sns:ListSubscriptionsByTopic and sns:GetSubscriptionAttributes, or check \
                       with credentials that have them";
        return Check::new(SUBSCRIPTIONS, State::Warning, finding);
    }
    Check::new(SUBSCRIPTIONS, State::Unknown, format!("{}: check again", failed.text))
}

/// What speaks against this subscription of a queue. Pure.
fn judge(subscription: &Subscription, aggregate_types: Option<&[String]>) -> Vec<Check> {
    let queue = subscription.queue();
    let mut found = Vec::new();
    let mut warn = |name, finding| found.push(Check::new(name, State::Warning, finding));

    if subscription.get("RawMessageDelivery") != Some("true") {
        warn(
            RAW,
            format!(
                "{queue} receives each message and its attributes wrapped in an SNS envelope: set \
                 RawMessageDelivery=true, or unwrap it in the consumer"
            ),
        );
    }
    if queue.rsplit_once('.').is_none_or(|(_, suffix)| suffix != "fifo") {
        warn(ORDER, format!("{queue} is a standard queue, which does not preserve order: subscribe a FIFO queue"));
    }
    if subscription.get("RedrivePolicy").is_none() {
        warn(
            DEAD_LETTERS,
            format!(
                "any message that SNS cannot deliver to {queue} is lost, for example if the queue \
                 is deleted or denies SNS access: set a RedrivePolicy that names another FIFO \
                 queue"
            ),
        );
    }

    let Some(policy) = subscription.attribute_filter() else { return found };
    if attribute_names(policy).iter().any(|name| name == OUTBOX_ID) {
        warn(
            FILTER,
            format!(
                "{queue} filters on {OUTBOX_ID}, which can have 16 digits, but SNS compares numbers only up to 10^9, \
                 and no number matches it with --sns-safe-attributes: filter on another attribute"
            ),
        );
    }
    if let Some(obstacle) = obstacle(policy, aggregate_types) {
        warn(FILTER, format!("{queue} may receive nothing, because its FilterPolicy {obstacle}: correct the policy"));
    }

    warn(
        LARGE_IDS,
        format!(
            "{queue} has a FilterPolicy, and SNS does not document what that does with a number above 10^9, such as \
             {OUTBOX_ID}: --sns-safe-attributes sends it as a String"
        ),
    );
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_on_more_than_the_types_needs_the_wait_off() {
        for (policy, scope, subject) in [
            (r#"{"event-type": ["a"], "aggregate-type": ["b"]}"#, "MessageAttributes", None),
            (
                r#"{"$or": [{"event-type": ["a"]}, {"tier": ["b"]}]}"#,
                "MessageAttributes",
                Some(r#"the attribute "tier""#),
            ),
            (r#"{"event-type": ["a"]}"#, "MessageBody", Some("the body")),
        ] {
            let attributes = [("FilterPolicy", policy), ("FilterPolicyScope", scope)];
            let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let subscription =
                Subscription { arn: "arn:".into(), queue_arn: "q.fifo".into(), attributes: Ok(attributes) };

            let expected = subject.map(|subject| {
                format!("q.fifo filters on {subject}, so an inbox that reads it needs `wait-for-predecessors = false`")
            });
            assert_eq!(opaque_filter(&subscription).map(|check| check.finding), expected);
        }
    }

    #[test]
    fn each_thing_that_speaks_against_a_subscription_is_reported_with_its_remedy() {
        let found = |queue: &str, attributes: &[(&str, &str)]| {
            let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let subscription = Subscription { arn: "arn:".into(), queue_arn: queue.into(), attributes: Ok(attributes) };
            judge(&subscription, None).iter().map(|check| check.name).collect::<Vec<_>>()
        };
        let (raw, redrive) = (("RawMessageDelivery", "true"), ("RedrivePolicy", r#"{"deadLetterTargetArn": "arn"}"#));
        let (filter, of_body) = (("FilterPolicy", r#"{"event_type": ["a"]}"#), ("FilterPolicyScope", "MessageBody"));
        assert_eq!(found("q.fifo", &[raw, redrive]), [""; 0]);
        assert_eq!(found("q.fifo", &[redrive, ("RawMessageDelivery", "false")]), [RAW]);
        assert_eq!(found("q", &[raw, redrive]), [ORDER]);
        assert_eq!(found("q.fifo", &[raw]), [DEAD_LETTERS]);
        assert_eq!(found("q.fifo", &[raw, redrive, filter]), [FILTER, LARGE_IDS]);
        assert_eq!(found("q.fifo", &[raw, redrive, filter, of_body]), [""; 0]);
    }
}
