//! Where the region, the credentials and the endpoint of SQS and SNS come from.

use std::fmt;
use std::sync::Arc;

use aws_config::identity::IdentityCache;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region, SdkConfig};

use super::https;

/// The origin of an [`SdkConfig`].
#[derive(Clone)]
pub(crate) enum AwsConfig {
    DefaultChain,
    /// The default chain, with this endpoint.
    Endpoint(String),
    /// That of the application in which a service runs.
    Application {
        config: Arc<SdkConfig>,
        /// The application has brought an HTTP client, which may have CA certificates of its own.
        has_own_http_client: bool,
    },
}

/// Omits the configuration, which can hold credentials.
impl fmt::Debug for AwsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Application { .. }) { "Application" } else { "DefaultChain" })
    }
}

impl AwsConfig {
    pub(crate) fn at(endpoint: &str) -> Self {
        Self::Endpoint(endpoint.to_owned())
    }

    pub(crate) fn of_application(config: &SdkConfig) -> Self {
        // A client inherits each timeout that it does not set, and a read timeout would end every
        // long poll.
        let own = config
            .to_builder()
            .timeout_config(TimeoutConfig::disabled())
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
            .http_client(config.http_client().unwrap_or_else(https));
        Self::Application { config: Arc::new(own.build()), has_own_http_client: config.http_client().is_some() }
    }

    /// Whether our HTTP client is used on a system without CA certificates, such as a container that was built
    /// without them. The SDK would panic.
    pub(crate) fn lacks_authorities(&self) -> bool {
        let uses_system_roots = !matches!(self, Self::Application { has_own_http_client: true, .. });
        uses_system_roots && rustls_native_certs::load_native_certs().certs.is_empty()
    }

    /// If it names no region, the configuration gets `region`, where the messages go. Credentials
    /// can depend on that, too.
    pub(crate) async fn load(&self, region: Option<&str>) -> SdkConfig {
        let config = self.load_in(None).await;
        match region {
            Some(region) if config.region().is_none() => self.load_in(Some(Region::new(region.to_owned()))).await,
            _ => config,
        }
    }

    /// A configuration like `refused`, whose credentials are read anew from the same origin.
    pub(super) async fn renew(&self, refused: &SdkConfig) -> SdkConfig {
        let mut config = refused.to_builder();
        if let Self::Application { .. } = self {
            config.set_identity_cache(Some(IdentityCache::lazy().build()));
        } else {
            let fresh = Self::DefaultChain.load_in(refused.region().cloned()).await;
            config.set_credentials_provider(fresh.credentials_provider());
        }
        config.build()
    }

    async fn load_in(&self, region: Option<Region>) -> SdkConfig {
        if let Self::Application { config, .. } = self {
            return config.to_builder().region(region.or_else(|| config.region().cloned())).build();
        }

        // Each request has a short overall timeout instead.
        let watched = StalledStreamProtectionConfig::disabled();
        let loader = aws_config::defaults(BehaviorVersion::latest()).http_client(https());
        let mut loader = loader.stalled_stream_protection(watched);
        if let Some(region) = region {
            loader = loader.region(region);
        }
        if let Self::Endpoint(endpoint) = self {
            loader = loader.endpoint_url(endpoint);
        }
        loader.load().await
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};

    use super::*;
    use crate::transport::aws::credentials;

    #[tokio::test]
    async fn refused_credentials_of_an_application_are_never_replaced_by_the_default_chain() {
        let provider = SharedCredentialsProvider::new(Credentials::new("assumed-role", "secret", None, None, "own"));
        let aws = AwsConfig::of_application(&SdkConfig::builder().credentials_provider(provider).build());

        let renewed = aws.renew(&aws.load(Some("eu-west-1")).await).await;

        assert_eq!(credentials(&renewed).await.unwrap().access_key_id(), "assumed-role");
        assert_eq!(renewed.region(), Some(&Region::new("eu-west-1")));
    }
}
