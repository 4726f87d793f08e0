//! Fetches and caches a destination's message size limit.

use std::sync::{Mutex, PoisonError};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};

use crate::message::Message;
use crate::message::validation::{MAX_BYTES, preflight};
use crate::model::outcome::{Outcome, Trouble};

/// The maximum message size in bytes, fetched on first use.
pub(crate) struct SizeLimit<E> {
    fetch: Box<dyn Fn() -> BoxFuture<'static, Fetched<E>> + Send + Sync>,
    /// Shared by concurrent callers. Failures are not cached.
    cached: Mutex<Option<Lookup<E>>>,
}

type Fetched<E> = Result<usize, Unusable<E>>;
type Lookup<E> = Shared<BoxFuture<'static, Fetched<E>>>;

/// Why a destination is currently unavailable.
#[derive(Clone, Debug)]
pub(crate) struct Unusable<E> {
    pub(crate) trouble: Trouble,
    pub(crate) error: E,
}

impl<E: Clone> SizeLimit<E> {
    /// `fetch` must complete within 15 s.
    pub(crate) fn new<F>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Fetched<E>> + Send + 'static,
    {
        Self { fetch: Box::new(move || fetch().boxed()), cached: Mutex::new(None) }
    }

    /// Returns the cached limit, or fetches it.
    pub(crate) fn max_bytes(&self) -> Lookup<E> {
        self.lookup(|result| !matches!(result, Some(Err(_))))
    }

    /// Refreshes the limit if a message exceeds it, so that a stale limit cannot make it dead.
    pub(crate) async fn max_bytes_for(&self, messages: &[Message]) -> Fetched<E> {
        let limit = self.max_bytes().await?;
        let is_too_large = |message| preflight::size(message) > limit;
        if limit < MAX_BYTES && messages.iter().any(is_too_large) {
            self.lookup(|result| result.is_none()).await
        } else {
            Ok(limit)
        }
    }

    /// The cached limit.
    #[cfg(feature = "sns")]
    pub(crate) fn known(&self) -> Option<usize> {
        let cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.as_ref()?.peek()?.as_ref().ok().copied()
    }

    /// Starts a lookup unless the previous one is reusable.
    fn lookup(&self, is_reusable: impl Fn(Option<&Fetched<E>>) -> bool) -> Lookup<E> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        match &*cached {
            Some(cached) if is_reusable(cached.peek()) => cached.clone(),
            _ => cached.insert((self.fetch)().shared()).clone(),
        }
    }
}

impl<E: ToString> Unusable<E> {
    /// The outcome for every message to this destination.
    pub(crate) fn outcome(&self) -> Outcome {
        Outcome::Unavailable { trouble: self.trouble, error: self.error.to_string().into() }
    }
}
