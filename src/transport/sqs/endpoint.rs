//! Where requests for a queue go: to the endpoint that is configured, else to the host that the queue's URL names, else to
//! the SDK's own endpoint of the region.

use std::sync::{Arc, OnceLock};

use aws_config::SdkConfig;
use aws_sdk_sqs::config::endpoint::{DefaultResolver, Params, ResolveEndpoint as _};
use aws_sdk_sqs::config::{Builder, ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_sqs::{Client, Config};
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::endpoint::EndpointResolverParams;
use aws_smithy_runtime_api::client::interceptors::context::BeforeSerializationInterceptorContextRef;
use url::Url;

use super::url::{QueueUrl, is_aws_host};

/// What there is to choose from.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Endpoints {
    configured: Option<String>,
    of_region: Option<String>,
}

impl Endpoints {
    pub(crate) async fn of(config: &SdkConfig) -> Self {
        let listener = Listener::default();
        let _ended_before_it_was_sent =
            Client::new(config).list_queues().customize().interceptor(listener.clone()).send().await;
        match listener.0.get() {
            Some(params) => Self::reported_by(params).await,
            None => Self::default(),
        }
    }

    async fn reported_by(params: &Params) -> Self {
        if let Some(configured) = params.endpoint() {
            return Self { configured: Some(configured.to_owned()), of_region: None };
        }
        let resolved = DefaultResolver::new().resolve_endpoint(params).await;
        Self { configured: None, of_region: resolved.ok().map(|endpoint| endpoint.url().to_owned()) }
    }

    /// Whether a configured endpoint overrides the hosts of queue URLs.
    pub(crate) const fn is_configured(&self) -> bool {
        self.configured.is_some()
    }

    /// The endpoint for a queue whose URL is not known.
    #[cfg(feature = "sns")]
    pub(super) fn into_default(self) -> Option<String> {
        self.configured.or(self.of_region)
    }

    /// The endpoint for this queue. `None`: the SDK cannot resolve one, and reports why at the first request.
    pub(crate) fn of_queue(&self, queue: &QueueUrl) -> Option<String> {
        self.configured.clone().or_else(|| queue.endpoint().map(str::to_owned)).or_else(|| self.of_region.clone())
    }

    /// Whether requests for this queue go straight to AWS, and not to an emulator or a proxy.
    pub(crate) fn is_aws(&self, queue: &QueueUrl) -> bool {
        let named = self.configured.as_deref().or_else(|| queue.endpoint());
        named.is_none_or(|endpoint| Url::parse(endpoint).is_ok_and(|url| url.host_str().is_some_and(is_aws_host)))
    }

    /// An endpoint with TLS can be a proxy of AWS, whereas an emulator has none.
    pub(crate) fn may_be_aws(&self, queue: &QueueUrl) -> bool {
        let named = self.configured.as_deref().or_else(|| queue.endpoint());
        self.is_aws(queue) || named.is_some_and(|endpoint| endpoint.starts_with("https://"))
    }
}

/// What a request has to be sent with to go there. The SDK refuses FIPS and dual-stack together with an endpoint.
pub(crate) fn at(endpoint: Option<&str>) -> Builder {
    match endpoint {
        Some(endpoint) => Config::builder().endpoint_url(endpoint).use_fips(false).use_dual_stack(false),
        None => Config::builder(),
    }
}

/// Records the parameters by which the SDK resolves an endpoint, and then aborts the request.
///
/// The endpoint can be configured by two variables and at two places of a profile. The SDK reads them all, but exposes
/// the result only to an interceptor.
#[derive(Clone, Debug, Default)]
struct Listener(Arc<OnceLock<Params>>);

impl Intercept for Listener {
    fn name(&self) -> &'static str {
        "listener"
    }

    fn read_before_serialization(
        &self,
        _: &BeforeSerializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        settings: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        if let Some(params) = settings.load::<EndpointResolverParams>().and_then(|params| params.get::<Params>()) {
            self.0.get_or_init(|| params.clone());
        }
        Err("only asked for the endpoint".into())
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_sqs::config::endpoint::ParamsBuilder;

    use super::*;

    const STANDARD: &str = "https://sqs.eu-west-1.amazonaws.com/1/q.fifo";
    const VPC: &str = "https://vpce-0a-1b.sqs.eu-west-1.vpce.amazonaws.com/1/q.fifo";

    async fn endpoint(params: ParamsBuilder, url: &str) -> String {
        let params = params.region("eu-west-1").build().unwrap();
        Endpoints::reported_by(&params).await.of_queue(&QueueUrl::parse(url).unwrap()).unwrap()
    }

    #[test]
    fn the_effective_endpoint_decides_what_is_aws() {
        let local = "http://127.0.0.1:4566/000000000000/q.fifo";
        for (configured, url, expected) in [
            (None, STANDARD, true),
            (None, VPC, true),
            (None, local, false),
            (Some("http://127.0.0.1:4566"), STANDARD, false),
            (Some("https://SQS.eu-west-1.api.aws:443/"), local, true),
        ] {
            let endpoints = Endpoints { configured: configured.map(str::to_owned), of_region: None };
            assert_eq!(endpoints.is_aws(&QueueUrl::parse(url).unwrap()), expected, "{configured:?} {url}");
        }
    }

    #[tokio::test]
    async fn a_standard_host_has_the_endpoint_that_the_sdk_has_for_the_region() {
        for url in [STANDARD, "https://eu-west-1.queue.amazonaws.com/1/q.fifo"] {
            assert_eq!(endpoint(Params::builder(), url).await, "https://sqs.eu-west-1.amazonaws.com");
            let fips = endpoint(Params::builder().use_fips(true), url).await;
            assert_eq!(fips, "https://sqs-fips.eu-west-1.amazonaws.com");
            let dual_stack = endpoint(Params::builder().use_dual_stack(true), url).await;
            assert_eq!(dual_stack, "https://sqs.eu-west-1.api.aws");
        }
    }

    #[tokio::test]
    async fn a_custom_host_is_its_own_endpoint() {
        for params in [Params::builder(), Params::builder().use_fips(true).use_dual_stack(true)] {
            assert_eq!(endpoint(params, VPC).await, "https://vpce-0a-1b.sqs.eu-west-1.vpce.amazonaws.com");
        }
    }

    #[tokio::test]
    async fn an_endpoint_that_is_configured_goes_before_every_host_of_a_url() {
        for url in [STANDARD, VPC, "http://127.0.0.1:4566/000000000000/q.fifo"] {
            let params = Params::builder().endpoint("http://127.0.0.1:9").use_fips(true);
            assert_eq!(endpoint(params, url).await, "http://127.0.0.1:9");
        }
    }
}
