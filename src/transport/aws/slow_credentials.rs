//! Tells credentials that load too slowly from a service that does not respond.
//!
//! The SDK loads credentials within the timeout of a request's attempt, and reports the same error wherever that
//! timeout strikes. But it waits for nothing else before it transmits, so an attempt that times out with its
//! request unsent was waiting for credentials.

use aws_sdk_sqs::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::context::FinalizerInterceptorContextMut;
use aws_smithy_runtime_api::client::orchestrator::OrchestratorError;

/// The cause of such a timeout.
#[derive(Debug, thiserror::Error)]
#[error("AWS credentials did not load in time; check their provider, such as STS or a credential process")]
pub(super) struct SlowCredentials;

/// Gives such a timeout the cause [`SlowCredentials`]. Every client needs it.
#[derive(Debug)]
pub(crate) struct NameSlowCredentials;

impl Intercept for NameSlowCredentials {
    fn name(&self) -> &'static str {
        "name slow credentials"
    }

    fn modify_before_attempt_completion(
        &self,
        context: &mut FinalizerInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        // Transmitting takes the request out of the context.
        let is_unsent = context.request().is_some();

        if is_unsent
            && let Some(Err(error)) = context.output_or_error_mut()
            && error.is_timeout_error()
        {
            *error = OrchestratorError::timeout(Box::new(SlowCredentials));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::time::Duration;

    use aws_config::{Region, SdkConfig};
    use aws_credential_types::credential_fn::provide_credentials_fn;
    use aws_sdk_sqs::config::SharedCredentialsProvider;

    use crate::publisher::routes::Routes;
    use crate::transport::aws::AwsConfig;
    use crate::transport::sqs::connect::connect_lazy;

    /// No request is sent without credentials, so nothing needs to listen.
    const ENDPOINT: &str = "http://127.0.0.1:1";

    #[tokio::test(start_paused = true)]
    async fn they_are_named_whatever_the_publish_timeout_is() {
        let never_loads = SharedCredentialsProvider::new(provide_credentials_fn(pending));
        let config = SdkConfig::builder().endpoint_url(ENDPOINT).region(Region::new("us-east-1"));
        let aws = AwsConfig::of_application(&config.credentials_provider(never_loads).build());
        let routes = Routes::All(format!("{ENDPOINT}/1/orders.fifo"));

        for seconds in [2, 10, 20, 60] {
            let publisher = connect_lazy(&aws, &routes, "test", Duration::from_secs(seconds)).await.unwrap();
            let (_, error) = &publisher.reach().await[0];
            assert!(error.to_string().contains("AWS credentials did not load in time"), "{seconds} s: {error}");
        }
    }
}
