//! The client for SNS.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sns::Client;
use aws_sdk_sns::config::Builder;
use aws_sdk_sns::operation::publish_batch::PublishBatchError;

use crate::transport::aws::{NameSlowCredentials, NoRetryOnThrottling, check_timeouts, retries, timeouts};

pub(super) fn client(config: &SdkConfig, publish_timeout: Duration) -> Client {
    let config = Builder::from(config)
        .timeout_config(timeouts(publish_timeout))
        .retry_config(retries())
        .retry_classifier(NoRetryOnThrottling::<PublishBatchError>::new())
        .interceptor(NameSlowCredentials)
        .build();
    Client::from_conf(config)
}

/// Where requests go, to name their proxy. The SDK does not expose it.
pub(super) fn endpoint(config: &SdkConfig) -> Option<String> {
    let configured = std::env::var("AWS_ENDPOINT_URL_SNS").ok().or_else(|| config.endpoint_url().map(str::to_owned));
    configured.or_else(|| Some(format!("https://sns.{}.amazonaws.com", config.region()?)))
}

/// A client that waits as long as a check may take.
pub(super) fn check_client(config: &SdkConfig) -> Client {
    let config = Builder::from(config)
        .timeout_config(check_timeouts())
        .retry_config(retries())
        .interceptor(NameSlowCredentials)
        .build();
    Client::from_conf(config)
}
