//! How a destination is named in metrics, holds and route leases.
//!
//! Only queues, topics and webhooks have rules of their own. Any other destination is known by the
//! last segment of its name.

use super::Destination;

/// The start of every webhook's name.
pub(crate) const WEBHOOK_PREFIX: &str = "webhook:";

/// The identity of every webhook.
pub(crate) const ANY_WEBHOOK: &str = "a webhook";

/// See [`Destination::label`].
pub(super) fn label(name: &str) -> String {
    match name.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(1)) {
        // A queue may have the same name.
        Some("sns") => format!("sns:{}", name.rsplit(':').next().unwrap_or_default()),
        _ => name.rsplit('/').next().unwrap_or(name).to_owned(),
    }
}

/// What dispatchers compare to agree on a route. It is the same for one queue behind any endpoint,
/// and differs between regions and accounts.
pub(crate) fn identity(destination: &Destination) -> String {
    let (name, label) = (destination.as_str(), destination.label());
    // A handler has finished when it responds, so a change of handler cannot reorder.
    if label.starts_with(WEBHOOK_PREFIX) {
        return ANY_WEBHOOK.to_owned();
    }
    #[cfg(feature = "sqs")]
    if let Ok(url) = super::sqs::url::QueueUrl::parse(name) {
        let parts = [url.region().filter(|_| url.is_at_aws()), name.rsplit('/').nth(1), Some(label)];
        return parts.into_iter().flatten().collect::<Vec<_>>().join("/");
    }
    if name.starts_with("arn:") { name } else { label }.to_owned()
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
