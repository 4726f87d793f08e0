//! The IAM authentication of Amazon MSK: an OAUTHBEARER token that is a presigned URL.

use std::error::Error;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rdkafka::client::OAuthToken;

use crate::transport::aws::presign::{VALID, presign};
use crate::transport::aws::{AwsConfig, credentials, session};
use crate::transport::sqs::SqsError;
use crate::transport::sqs::connect::check_authorities;

/// Signs with the credentials of the AWS default chain.
pub(super) async fn token(brokers: &str) -> Result<OAuthToken, Box<dyn Error + Send + Sync>> {
    check_authorities(&AwsConfig::DefaultChain)?;
    let config = session::with_fixed_name(AwsConfig::DefaultChain.load(region(brokers)).await);
    let credentials = credentials(&config).await.or(Err(SqsError::NoCredentials))?;
    let region =
        region(brokers).or(config.region().map(AsRef::as_ref)).ok_or("no AWS region is set: set AWS_REGION")?;
    #[expect(clippy::disallowed_methods, reason = "AWS compares it with its own clock")]
    let now = SystemTime::now();
    let expiry = credentials.expiry().map_or(now + VALID, |expiry| expiry.min(now + VALID));
    let request = format!("kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect");
    let signed = presign(&request, "kafka-cluster", region, credentials, now)?;
    Ok(OAuthToken {
        token: URL_SAFE_NO_PAD.encode(format!("https://{signed}&User-Agent=ordered-outbox")),
        principal_name: "outbox".to_owned(),
        lifetime_ms: expiry.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_millis() as i64,
    })
}

/// The region in `NAME.REGION.amazonaws.com`, or in a VPC endpoint's `NAME.REGION.vpce.amazonaws.com`. It
/// may differ from the configured one.
fn region(brokers: &str) -> Option<&str> {
    let is_region = |label: &&str| {
        let area = label.trim_end_matches(|c: char| c.is_ascii_digit());
        area.ends_with('-') && area.matches('-').count() >= 2 && !area.contains(|c: char| c.is_ascii_digit())
    };
    brokers.split(',').find_map(|broker| broker.split_once(".amazonaws.")?.0.rsplit('.').take(2).find(is_region))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_the_broker() {
        assert_eq!(region("b-1.shop.a1b2c3.c2.kafka.eu-west-1.amazonaws.com:9098,b-2:9098"), Some("eu-west-1"));
        assert_eq!(region("boot-a1.c2.kafka-serverless.us-east-2.amazonaws.com:9098"), Some("us-east-2"));
        assert_eq!(region("vpce-0a1-b2.vpce-svc-0c3.us-gov-west-1.vpce.amazonaws.com:9098"), Some("us-gov-west-1"));
        assert_eq!(region("my-kafka-1.elb.eu-west-1.amazonaws.com:9098"), Some("eu-west-1"));
        assert_eq!(region("ec2-192-0-2-1.compute-1.amazonaws.com:9098"), None);
        assert_eq!(region("kafka.internal:9098"), None);
    }
}
