//! What dispatchers compare to agree on a route.
//!
//! All webhooks count as one destination, since a change of handler cannot reorder messages. A route to
//! several inboxes is one destination, whose name lists them in sorted order.

use crate::publisher::Destination;
use crate::transport::Kind;

/// The identity of every webhook.
pub(crate) const ANY_WEBHOOK: &str = "a webhook";

/// It is the same for one queue behind any endpoint, and differs between regions and accounts.
pub(crate) fn identity(destination: &Destination) -> String {
    // A handler has finished when it responds, so a change of handler cannot reorder.
    if Kind::Webhook.matches(destination.label()) {
        return ANY_WEBHOOK.to_owned();
    }
    aws_address(destination).unwrap_or_else(|| destination.label().to_owned())
}

/// `None` unless it is an SQS queue or an SNS topic.
pub(crate) fn aws_address(destination: &Destination) -> Option<String> {
    let name = destination.as_str();
    #[cfg(feature = "sqs")]
    if let Some(address) = crate::transport::sqs::url::address(name) {
        return Some(address);
    }
    Kind::Sns.matches(name).then(|| name.to_owned())
}

#[cfg(all(test, feature = "sqs"))]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_identified_by_region_account_and_name() {
        for host in ["sqs.eu-west-1.amazonaws.com", "vpce-1.sqs.eu-west-1.vpce.amazonaws.com"] {
            let queue = Destination::new(&format!("https://{host}/123/orders.fifo"));
            assert_eq!(identity(&queue), "eu-west-1/123/orders.fifo");
        }
    }
}
