//! How a destination is named in metrics, holds and route leases.
//!
//! Only queues, topics, inboxes and webhooks have rules of their own. Any other destination is
//! known by the last segment of its name.

use super::Destination;

/// The start of every webhook's name.
pub(crate) const WEBHOOK_PREFIX: &str = "webhook:";

/// The start of every inbox's name.
pub(crate) const INBOX_PREFIX: &str = "inbox:";

/// The start of every Kafka topic's name.
pub(crate) const KAFKA_PREFIX: &str = "kafka:";

/// An inbox as a destination: `inbox:SCHEMA`, or `inbox:SCHEMA@DATABASE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InboxName<'a> {
    pub(crate) schema: &'a str,
    /// The name of its database's URL. `None`: the outbox's own database.
    pub(crate) database: Option<&'a str>,
}

impl<'a> InboxName<'a> {
    /// The error is a remedy. It does not quote `name`, which may be a URL with a password.
    pub(crate) fn parse(name: &'a str) -> Result<Self, &'static str> {
        const SYNTAX: &str = "write inbox:SCHEMA, or inbox:SCHEMA@NAME for the database whose URL is in \
                              NAME_DATABASE_URL, with NAME in lower case";
        let rest = name.strip_prefix(INBOX_PREFIX).ok_or(SYNTAX)?;
        let (schema, database) = rest.split_once('@').map_or((rest, None), |(schema, name)| (schema, Some(name)));
        let is_schema = (1..=63).contains(&schema.len())
            && schema.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-$".contains(&byte));
        if is_schema && database.is_none_or(is_database_name) { Ok(Self { schema, database }) } else { Err(SYNTAX) }
    }
}

/// Whether this can be the NAME of `NAME_DATABASE_URL`, in lower case.
pub(crate) fn is_database_name(name: &str) -> bool {
    name.len() <= 40
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
}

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
