//! Passes the W3C trace context on, by the rules of the conformance suite.

#[cfg(feature = "opentelemetry")]
use {
    opentelemetry::Context, opentelemetry::propagation::TextMapPropagator as _,
    opentelemetry_sdk::propagation::TraceContextPropagator, std::collections::HashMap,
};

use crate::message::validation::{MAX_BYTES, MAX_HEADERS, is_trace_header};
use crate::message::{BODY_HEADER, NewMessage};

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";

/// Leaves 4 KiB for the trace context, and for what the outbox adds.
const MAX_TRACED_BYTES: usize = MAX_BYTES - 4096;

#[derive(Clone, Debug)]
pub(super) struct Trace {
    pub(super) parent: String,
    pub(super) state: Option<String>,
}

#[cfg(feature = "dispatcher")]
tokio::task_local! {
    /// Set while a service's function runs, to the trace of its event.
    static HANDLED: Option<Trace>;
}

/// Who enqueues a message.
#[derive(Debug)]
enum Origin {
    Producer,
    /// With the trace of the event that it handles.
    Handler(Option<Trace>),
}

impl Origin {
    #[cfg(feature = "dispatcher")]
    fn of_this_task() -> Self {
        HANDLED.try_with(Clone::clone).map_or(Self::Producer, Self::Handler)
    }

    #[cfg(not(feature = "dispatcher"))]
    const fn of_this_task() -> Self {
        Self::Producer
    }
}

/// Runs the call of a function, so that its spans and what it enqueues join the event's trace.
#[cfg(feature = "dispatcher")]
pub(super) fn handling<F: Future>(trace: Option<Trace>, call: F) -> impl Future<Output = F::Output> {
    #[cfg(feature = "opentelemetry")]
    let call = opentelemetry::context::FutureExt::with_context(call, trace.as_ref().map_or_default(Trace::context));
    HANDLED.scope(trace, call)
}

impl Trace {
    fn id(&self) -> Option<&str> {
        self.parent.split('-').nth(1)
    }

    #[cfg(feature = "opentelemetry")]
    fn of_active_span() -> Option<Self> {
        let mut headers = HashMap::new();
        TraceContextPropagator::new().inject_context(&Context::current(), &mut headers);
        Some(Self { parent: headers.remove(PARENT)?, state: headers.remove(STATE).filter(|state| !state.is_empty()) })
    }

    #[cfg(not(feature = "opentelemetry"))]
    const fn of_active_span() -> Option<Self> {
        None
    }

    #[cfg(feature = "opentelemetry")]
    fn context(&self) -> Context {
        let mut headers = HashMap::from([(PARENT.to_owned(), self.parent.clone())]);
        headers.extend(self.state.clone().map(|state| (STATE.to_owned(), state)));
        TraceContextPropagator::new().extract_with_context(&Context::new(), &headers)
    }
}

/// Adds the trace's headers, unless the message has its own, or they could make it invalid.
pub(super) fn pass_on(message: &mut NewMessage) {
    let origin = Origin::of_this_task();
    let trace = match (&origin, Trace::of_active_span()) {
        (Origin::Handler(Some(event)), Some(span)) if span.id() == event.id() => span,
        (Origin::Handler(Some(event)), _) => event.clone(),
        (_, Some(span)) => span,
        (_, None) => return,
    };

    let has_own = message.headers.keys().any(|name| is_trace_header(name));
    if has_own || may_be_near_limit(message) {
        return;
    }

    // In a handler, the database adds the header `outbox-cause` (P11).
    let reserved = usize::from(matches!(origin, Origin::Handler(_)));
    let used = message.headers.keys().filter(|name| *name != BODY_HEADER).count();
    let headers = [(PARENT, Some(trace.parent)), (STATE, trace.state)];
    let fitting = headers.into_iter().take(MAX_HEADERS.saturating_sub(used + reserved));
    message.headers.extend(fitting.filter_map(|(name, value)| Some((name.to_owned(), value?))));
}

fn may_be_near_limit(message: &NewMessage) -> bool {
    // PostgreSQL prints a space after each comma and colon.
    let payload = message.payload.len() + message.payload.matches([',', ':']).count();
    let headers: usize = message.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    payload + headers + message.aggregate_type.len() + message.event_type.len() > MAX_TRACED_BYTES
}
