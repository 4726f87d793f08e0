//! What has to be known of a queue or a topic before the first message goes there.

use std::sync::{Mutex, PoisonError};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};

use crate::message::Message;
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::preflight;
use crate::sendable::MAX_BYTES;

/// The most bytes that a message may have there; asked once, by whoever sends first.
pub(crate) struct Asked<E> {
    question: Box<dyn Fn() -> BoxFuture<'static, Answer<E>> + Send + Sync>,
    /// Everybody who needs the answer waits for the same one. A refusal is forgotten at the next try.
    asked: Mutex<Option<Asking<E>>>,
}

type Answer<E> = Result<usize, Unusable<E>>;
type Asking<E> = Shared<BoxFuture<'static, Answer<E>>>;

/// Why nothing can be sent there. Not for ever: it can be mended while this runs.
#[derive(Clone, Debug)]
pub(crate) struct Unusable<E> {
    pub(crate) trouble: Trouble,
    pub(crate) error: E,
}

impl<E: Clone> Asked<E> {
    /// `question` is over within 15 s.
    pub(crate) fn new<F>(question: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Answer<E>> + Send + 'static,
    {
        Self { question: Box::new(move || question().boxed()), asked: Mutex::new(None) }
    }

    /// Asks unless there was an answer before.
    pub(crate) fn max_bytes(&self) -> Asking<E> {
        self.ask(|answer| !matches!(answer, Some(Err(_))))
    }

    /// As of now, if one of these messages has more than was known: somebody may have raised the limit since, and the message would be
    /// dead for one that is gone.
    pub(crate) async fn max_bytes_for(&self, messages: &[Message]) -> Answer<E> {
        let limit = self.max_bytes().await?;
        let is_too_large = |message| preflight::size(message) > limit;
        if limit < MAX_BYTES && messages.iter().any(is_too_large) {
            self.ask(|answer| answer.is_none()).await
        } else {
            Ok(limit)
        }
    }

    /// The answer, if there was one.
    #[cfg(feature = "sns")]
    pub(crate) fn known(&self) -> Option<usize> {
        let asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        asked.as_ref()?.peek()?.as_ref().ok().copied()
    }

    /// Asks, unless what was asked before will do.
    fn ask(&self, will_do: impl Fn(Option<&Answer<E>>) -> bool) -> Asking<E> {
        let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        match &*asked {
            Some(asked) if will_do(asked.peek()) => asked.clone(),
            _ => asked.insert((self.question)().shared()).clone(),
        }
    }
}

impl<E: ToString> Unusable<E> {
    /// Of every message that was to go there: none of them is at fault.
    pub(crate) fn outcome(&self) -> Outcome {
        Outcome::Unavailable { trouble: self.trouble, error: self.error.to_string() }
    }
}
