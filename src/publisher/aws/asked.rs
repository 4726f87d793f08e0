//! Fetches and caches a destination's message size limit.

use std::sync::{Mutex, PoisonError};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};

use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::preflight;
use crate::sendable::MAX_BYTES;

/// The maximum message size in bytes, fetched on first use.
pub(crate) struct Asked<E> {
    question: Box<dyn Fn() -> BoxFuture<'static, Answer<E>> + Send + Sync>,
    /// Shared by concurrent callers. Failures are not cached.
    asked: Mutex<Option<Asking<E>>>,
}

type Answer<E> = Result<usize, Unusable<E>>;
type Asking<E> = Shared<BoxFuture<'static, Answer<E>>>;

/// Why a destination is currently unavailable.
#[derive(Clone, Debug)]
pub(crate) struct Unusable<E> {
    pub(crate) trouble: Trouble,
    pub(crate) error: E,
}

impl<E: Clone> Asked<E> {
    /// `fetch` must complete within 15 s.
    pub(crate) fn new<F>(question: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Answer<E>> + Send + 'static,
    {
        Self { question: Box::new(move || question().boxed()), asked: Mutex::new(None) }
    }

    /// Returns the cached limit, or fetches it.
    pub(crate) fn max_bytes(&self) -> Asking<E> {
        self.ask(|answer| !matches!(answer, Some(Err(_))))
    }

    /// Refreshes the limit if a message exceeds it, so that a stale limit cannot make it dead.
    pub(crate) async fn max_bytes_for(&self, messages: &[Message]) -> Answer<E> {
        let limit = self.max_bytes().await?;
        let is_too_large = |message| preflight::size(message) > limit;
        if limit < MAX_BYTES && messages.iter().any(is_too_large) {
            self.ask(|answer| answer.is_none()).await
        } else {
            Ok(limit)
        }
    }

    /// The cached limit.
    #[cfg(feature = "sns")]
    pub(crate) fn known(&self) -> Option<usize> {
        let asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        asked.as_ref()?.peek()?.as_ref().ok().copied()
    }

    /// Starts a lookup unless the previous one is reusable.
    fn ask(&self, will_do: impl Fn(Option<&Answer<E>>) -> bool) -> Asking<E> {
        let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        match &*asked {
            Some(asked) if will_do(asked.peek()) => asked.clone(),
            _ => asked.insert((self.question)().shared()).clone(),
        }
    }
}

impl<E: ToString> Unusable<E> {
    /// The outcome for every message to this destination.
    pub(crate) fn outcome(&self) -> Outcome {
        Outcome::Unavailable { trouble: self.trouble, error: self.error.to_string() }
    }
}
