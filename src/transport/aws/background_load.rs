//! Lets requests go on while the source of the credentials is slow or hangs.
//!
//! The SDK renews credentials up to an hour before they expire, inside whichever request comes first. It falls back
//! on the cached ones only after a timeout that is longer than our attempt. So each attempt would begin that load
//! again, and none would be sent. A shorter timeout is no cure, since a slow source could then never deliver.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_config::SdkConfig;
use aws_config::identity::IdentityCache;
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::identity::{
    Identity, IdentityFuture, ResolveCachedIdentity, SharedIdentityCache, SharedIdentityResolver,
};
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::{ConfigBag, Layer};
use aws_smithy_types::retry::RetryConfig;
use aws_smithy_types::timeout::TimeoutConfig;
use futures::FutureExt as _;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a request waits for new credentials while the former ones are valid.
const PATIENCE: Duration = Duration::from_millis(100);

/// The configuration for one client, whose slow loads of credentials continue in the background.
pub(super) fn loading_in_background(config: &SdkConfig) -> SdkConfig {
    let cache = BackgroundLoad {
        cache: config.identity_cache().unwrap_or_else(|| IdentityCache::lazy().build()),
        latest: Arc::default(),
        background: Arc::new(Semaphore::new(1)),
    };
    config.to_builder().identity_cache(cache).build()
}

/// Wraps the SDK's cache, which still decides when to load. It serves one provider.
#[derive(Debug)]
struct BackgroundLoad {
    cache: SharedIdentityCache,
    /// What `cache` has returned last.
    latest: Arc<Mutex<Option<Identity>>>,
    /// Only one load at a time outlives its request.
    background: Arc<Semaphore>,
}

impl BackgroundLoad {
    /// Asks the SDK's cache, and borrows nothing from the request.
    fn load(
        &self,
        resolver: SharedIdentityResolver,
        components: &RuntimeComponents,
        settings: &ConfigBag,
    ) -> impl Future<Output = Result<Identity, BoxError>> + use<> {
        let (cache, latest, components) = (self.cache.clone(), Arc::clone(&self.latest), components.clone());

        // The SDK derives the timeout of a load from these two.
        let mut limits = Layer::new("limits of a load");
        limits.store_or_unset(settings.load::<RetryConfig>().cloned());
        limits.store_or_unset(settings.load::<TimeoutConfig>().cloned());

        async move {
            let limits = ConfigBag::of_layers([limits]);
            let identity = cache.resolve_cached_identity(resolver, &components, &limits).await?;
            *lock(&latest) = Some(identity.clone());
            Ok(identity)
        }
    }

    fn unexpired(&self, components: &RuntimeComponents) -> Option<Identity> {
        let now = components.time_source()?.now();
        lock(&self.latest).clone().filter(|identity| identity.expiration().is_none_or(|expiration| now < expiration))
    }
}

impl ResolveCachedIdentity for BackgroundLoad {
    fn resolve_cached_identity<'a>(
        &'a self,
        resolver: SharedIdentityResolver,
        components: &'a RuntimeComponents,
        settings: &'a ConfigBag,
    ) -> IdentityFuture<'a> {
        IdentityFuture::new(async move {
            let mut loading = self.load(resolver, components, settings).boxed();
            if let Ok(loaded) = timeout(PATIENCE, &mut loading).await {
                return loaded;
            }

            if let Ok(permit) = Arc::clone(&self.background).try_acquire_owned() {
                let task = tokio::spawn(loading.inspect(|_| drop(permit)));
                loading = async { task.await? }.boxed();
            }

            match self.unexpired(components) {
                Some(identity) => Ok(identity),
                None => loading.await,
            }
        })
    }

    fn invalidate(&self, rejected: &Identity, components: &RuntimeComponents, settings: &ConfigBag) {
        *lock(&self.latest) = None;
        self.cache.invalidate(rejected, components, settings);
    }
}

fn lock(latest: &Mutex<Option<Identity>>) -> MutexGuard<'_, Option<Identity>> {
    latest.lock().unwrap_or_else(PoisonError::into_inner)
}
