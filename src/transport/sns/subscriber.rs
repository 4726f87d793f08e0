//! What the subscription of one consumer filters on.

use std::collections::BTreeSet;

use aws_config::Region;
use tokio::time::timeout;

use super::client::check_client;
use super::connect::parse_arn;
use super::subscription::Subscription;
use crate::model::check::CHECK_TIMEOUT;
use crate::transport::aws::{self, AwsConfig};
use crate::transport::sqs::SqsError;

/// What decides whether a topic's message reaches a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SubscriberFilter {
    /// At most its aggregate type and its event type.
    OnlyTypes,
    /// A header or the body. The text is a clause such as `billing.fifo filters on the body`.
    Opaque(String),
    /// The text says why it could not be read.
    Unknown(String),
}

/// Reads the subscriptions of the queues with these names. Without a name, any subscription may be the consumer's.
pub(crate) async fn filter_of(topic_arn: &str, queues: &BTreeSet<String>) -> SubscriberFilter {
    match subscriptions(topic_arn).await {
        Ok(subscriptions) => judge(&subscriptions, queues),
        Err(cause) => SubscriberFilter::Unknown(cause),
    }
}

async fn subscriptions(topic_arn: &str) -> Result<Vec<Subscription>, String> {
    let region = parse_arn(topic_arn).map_err(|error| error.to_string())?.region;
    let aws = AwsConfig::DefaultChain;
    if aws.lacks_authorities() {
        return Err(SqsError::NoAuthorities.to_string());
    }

    // An operator's shell can have another default region than the topic.
    let config = aws.load(Some(region)).await.into_builder().region(Region::new(region.to_owned())).build();
    aws::credentials(&config).await.map_err(|cause| cause.unwrap_or_else(|| "no AWS credentials were found".into()))?;

    let client = check_client(&config);
    let listed = timeout(CHECK_TIMEOUT, Subscription::list(&client, topic_arn)).await;
    listed.map_err(|_| "SNS did not respond".to_owned())?.map_err(|failed| failed.text)
}

fn judge(subscriptions: &[Subscription], queues: &BTreeSet<String>) -> SubscriberFilter {
    let is_own = |it: &&Subscription| it.is_confirmed() && (queues.is_empty() || queues.contains(it.queue()));
    let own: Vec<_> = subscriptions.iter().filter(is_own).collect();

    if let Some((queue, subject)) = own.iter().find_map(|it| Some((it.queue(), it.opaque_subject()?))) {
        SubscriberFilter::Opaque(format!("{queue} filters on {subject}"))
    } else if let Some(failed) = own.iter().find_map(|it| it.failure()) {
        SubscriberFilter::Unknown(failed.text.clone())
    } else if own.is_empty() {
        // A subscription that was deleted may have had any filter.
        SubscriberFilter::Unknown("none of the inbox's queues is subscribed".to_owned())
    } else {
        SubscriberFilter::OnlyTypes
    }
}
