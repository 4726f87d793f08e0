//! The client for SQS.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::Builder;
use aws_sdk_sqs::operation::send_message_batch::SendMessageBatchError;

use super::endpoint::at;
use crate::transport::aws::{NameSlowCredentials, NoRetryOnThrottling, check_timeouts, retries, timeouts};

pub(crate) fn client(config: &SdkConfig, publish_timeout: Duration) -> Client {
    let config = Builder::from(config)
        .timeout_config(timeouts(publish_timeout))
        .retry_config(retries())
        .retry_classifier(NoRetryOnThrottling::<SendMessageBatchError>::new())
        .interceptor(NameSlowCredentials)
        .build();
    Client::from_conf(config)
}

/// What a check of a queue is sent with, to get there and to wait for its answer.
pub(crate) fn check_config(endpoint: Option<&str>) -> Builder {
    at(endpoint).timeout_config(check_timeouts())
}
