//! Credentials whose principal stays the same when they are renewed.
//!
//! For a web identity, as on EKS, the SDK puts the time into the name of each role session. MSK closes a
//! connection whose principal has changed when it authenticates again.

use std::env::{var, var_os};

use aws_config::environment::EnvironmentVariableCredentialsProvider;
use aws_config::meta::credentials::CredentialsProviderChain;
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::web_identity_token::{StaticConfiguration, WebIdentityTokenCredentialsProvider};
use aws_config::{BehaviorVersion, SdkConfig};
use aws_credential_types::provider::SharedCredentialsProvider;

use super::https;

const NAME: &str = "ordered-outbox";

/// Gives the session of a web identity a fixed name, unless `AWS_ROLE_SESSION_NAME` has one.
pub(crate) fn with_fixed_name(config: SdkConfig) -> SdkConfig {
    let (Some(file), Ok(role_arn), None) =
        (var_os("AWS_WEB_IDENTITY_TOKEN_FILE"), var("AWS_ROLE_ARN"), var_os("AWS_ROLE_SESSION_NAME"))
    else {
        return config;
    };
    let settings = ProviderConfig::without_region()
        .with_behavior_version(Some(BehaviorVersion::latest()))
        .with_http_client(https())
        .with_region(config.region().cloned())
        .with_use_fips(config.use_fips())
        .with_use_dual_stack(config.use_dual_stack());
    let role = StaticConfiguration { web_identity_token_file: file.into(), role_arn, session_name: NAME.to_owned() };
    let identity = WebIdentityTokenCredentialsProvider::builder().configure(&settings).static_configuration(role);
    // The default chain, which never gets past a web identity.
    let chain = CredentialsProviderChain::first_try("Environment", EnvironmentVariableCredentialsProvider::new())
        .or_else("Profile", ProfileFileCredentialsProvider::builder().configure(&settings).build())
        .or_else("WebIdentityToken", identity.build());
    config.into_builder().credentials_provider(SharedCredentialsProvider::new(chain)).build()
}
