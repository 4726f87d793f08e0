//! What the application learns of each call: a span around it, and its error.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tracing::Span;

use super::Event;
use super::error::HandlerError;
use crate::message::Message;

const CANCELLED: &str = "the call was cancelled, because it exceeded its timeout or the service is stopping";

type Hook = dyn Fn(Event, &HandlerError) + Send + Sync;

/// The application's function that gets the error of each failed call.
#[derive(Clone)]
pub(crate) struct ErrorHook(pub(crate) Arc<Hook>);

impl fmt::Debug for ErrorHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ErrorHook").finish_non_exhaustive()
    }
}

impl ErrorHook {
    /// For a call that has only the rest of its request's time. Its timeout is no failure of the event.
    pub(super) fn except_timeouts(&self) -> Self {
        let hook = Arc::clone(&self.0);
        Self(Arc::new(move |event, error| {
            if !error.is_timed_out() {
                hook(event, error);
            }
        }))
    }
}

/// The span of one call. It has the highest level, so that a filter which shows an error also shows
/// its event.
pub(super) fn span(message: &Message, event: &Event) -> Span {
    tracing::error_span!(
        "event",
        event.type = event.event_type,
        event.source = event.source,
        event.id = event.id,
        aggregate.type = event.aggregate_type,
        aggregate.id = event.aggregate_id,
        message.id = message.id,
    )
}

/// Runs `call`, and tells `hook` if that fails or is dropped before its end.
pub(super) async fn errors<T>(
    call: impl Future<Output = Result<T, HandlerError>>,
    hook: Option<&ErrorHook>,
    message: &Message,
    source: &str,
) -> Result<T, HandlerError> {
    let mut watched = WatchedCall { hook, message, source, has_ended: false };
    let result = call.await;
    watched.has_ended = true;

    if let Err(failure) = &result {
        error(failure, hook, message, source);
    }
    result
}

/// Tells `hook` of this error.
pub(super) fn error(error: &HandlerError, hook: Option<&ErrorHook>, message: &Message, source: &str) {
    let Some(ErrorHook(hook)) = hook else { return };

    // The function has consumed its event. Reading it again costs a successful call nothing.
    if let Ok(event) = Event::new(message, source) {
        // The panic has been printed, and must not change what becomes of the message.
        let _panic = catch_unwind(AssertUnwindSafe(|| hook(event, error)));
    }
}

/// A timeout drops the call, so only a destructor can report it.
struct WatchedCall<'a> {
    hook: Option<&'a ErrorHook>,
    message: &'a Message,
    source: &'a str,
    has_ended: bool,
}

impl Drop for WatchedCall<'_> {
    fn drop(&mut self) {
        if !self.has_ended && !std::thread::panicking() {
            error(&CANCELLED.into(), self.hook, self.message, self.source);
        }
    }
}
