//! A span for each try of a message, in the trace of its W3C `traceparent` header.
//!
//! It goes to the tracer provider of the process, whoever set that. Names are those of OpenTelemetry's semantic conventions
//! for messaging, and our own as in the log. The kind is *client*, since the context that consumers continue is not this
//! span's: the headers travel as the producer wrote them.

use std::collections::HashMap;

use opentelemetry::global::{self, BoxedSpan};
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{Span as _, SpanKind, Status, Tracer as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::propagation::TraceContextPropagator;

use crate::message::Message;
use crate::model::outcome::{Outcome, without_response};

/// One try of one message, over when this is dropped.
pub(crate) struct Span(BoxedSpan);

impl Span {
    /// Its request leaves to this queue. `system` is the kind of broker.
    pub(crate) fn start(message: &Message, queue: &str, system: &'static str) -> Self {
        let tracer = global::tracer(env!("CARGO_PKG_NAME"));
        let span = tracer
            .span_builder(format!("send {queue}"))
            .with_kind(SpanKind::Client)
            .with_attributes([
                KeyValue::new("messaging.system", system),
                KeyValue::new("messaging.operation.name", "send"),
                KeyValue::new("messaging.operation.type", "send"),
                KeyValue::new("messaging.destination.name", queue.to_owned()),
                KeyValue::new("message.id", message.id),
                KeyValue::new("aggregate.id", message.aggregate_id.clone()),
                KeyValue::new("aggregate.type", message.aggregate_type.clone()),
                KeyValue::new("event.type", message.event_type.clone()),
                KeyValue::new("lease.version", message.lease_version),
                KeyValue::new("attempts", i64::from(message.attempts)),
            ])
            .start_with_context(&tracer, &parent(message));
        Self(span)
    }

    /// What came of it.
    pub(crate) fn end(mut self, outcome: &Outcome) {
        self.0.set_attribute(KeyValue::new("outcome", outcome.class()));
        match outcome {
            Outcome::Published { broker_message_id, .. } => {
                if let Some(id) = broker_message_id {
                    self.0.set_attribute(KeyValue::new("messaging.message.id", id.clone()));
                }
            }
            Outcome::Applied | Outcome::Defer { .. } | Outcome::Untried | Outcome::Withheld | Outcome::RolledBack => {}
            Outcome::Unavailable { trouble, error } => self.fail(trouble.as_str(), error),
            Outcome::Backoff { error }
            | Outcome::Permanent { error }
            | Outcome::TimedOut { error }
            | Outcome::Unclassified { error } => self.fail(outcome.class(), error),
        }
    }

    fn fail(&mut self, kind: &'static str, error: &str) {
        self.0.set_attribute(KeyValue::new("error.type", kind));
        self.0.set_status(Status::error(without_response(error).to_owned()));
    }
}

/// Where the trace comes from. Headers that are none of W3C begin a trace of their own.
fn parent(message: &Message) -> Context {
    let headers = message.headers().unwrap_or_default();
    let headers: HashMap<_, _> = headers.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
    // never that of the task this runs in, which has nothing to do with this message
    TraceContextPropagator::new().extract_with_context(&Context::new(), &headers)
}
