//! A client of the SDK, with credentials read afresh once those it has are not accepted.

use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_config::SdkConfig;
use tokio::sync::Mutex;

use super::AwsConfig;
use super::background_load::loading_in_background;
use super::classify::{Failure, Fault, request_fault};
use super::failure::Failed;
use crate::model::check::CHECK_TIMEOUT;
use crate::model::outcome::Trouble;

/// Keeps one client for all requests.
///
/// The SDK renews what expires. It reads a credentials file once and keeps what it found, and whatever else does not expire
/// for 15 minutes: keys that were replaced, or revoked before their time, would be used until a restart.
pub(crate) struct Renewing<C> {
    origin: AwsConfig,
    config: SdkConfig,
    make: Box<dyn Fn(&SdkConfig) -> C + Send + Sync>,
    client: RwLock<C>,
    is_refused: AtomicBool,
    /// Held while credentials are read, which only one has to do.
    reading: Mutex<()>,
}

impl<C: Clone> Renewing<C> {
    /// `config` was loaded from `origin`.
    pub(crate) fn new(
        origin: &AwsConfig,
        config: SdkConfig,
        make: impl Fn(&SdkConfig) -> C + Send + Sync + 'static,
    ) -> Self {
        let make = move |config: &SdkConfig| make(&loading_in_background(config));
        let client = RwLock::new(make(&config));
        Self {
            origin: origin.clone(),
            config,
            make: Box::new(make),
            client,
            is_refused: AtomicBool::new(false),
            reading: Mutex::new(()),
        }
    }

    #[cfg(feature = "sns")]
    pub(crate) const fn config(&self) -> &SdkConfig {
        &self.config
    }

    /// The client to send with. Of one that was refused, the next request waits until credentials are read.
    pub(crate) async fn get(&self) -> C {
        if self.is_refused.load(Ordering::Acquire) {
            let _reading = self.reading.lock().await;
            // Another request may have reloaded them while this one waited for the lock.
            if self.is_refused.load(Ordering::Acquire) {
                let renewed = (self.make)(&self.origin.renew(&self.config).await);
                *self.client.write().unwrap_or_else(std::sync::PoisonError::into_inner) = renewed;
                self.is_refused.store(false, Ordering::Release);
            }
        }
        self.client.read().unwrap_or_else(std::sync::PoisonError::into_inner).clone()
    }

    /// Runs a read-only operation with a timeout, and notes whether the credentials were rejected.
    pub(crate) async fn query<T, F>(&self, operation: &str, request: impl FnOnce(C) -> F) -> Result<T, Failed>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let response = tokio::time::timeout(CHECK_TIMEOUT, async { request(self.get().await).await }).await;
        response.unwrap_or_else(|_| Err(Failed::timed_out(operation))).inspect_err(|failed| self.learn_from(failed))
    }

    /// If the credentials were missing or rejected, the next request reloads them.
    pub(crate) fn learn_from(&self, failed: &Failed) {
        // A reload would drop the shared cache, which a client with longer timeouts may be about to fill.
        if failed.failure == Failure::SlowCredentials {
            return;
        }

        if request_fault(&failed.failure) == Fault::Destination(Trouble::Credentials) {
            self.is_refused.store(true, Ordering::Release);
        }
    }
}
