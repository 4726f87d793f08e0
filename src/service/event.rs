//! An event, as a service's function gets it.

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, Utc};

use super::event_type::EventType;
use crate::inbox::handler::{self, Cause, EventTimes, HandlerError};
use crate::message::binary::BINARY_HEADER;
use crate::model::trace::TraceHeaders;

/// The source of every event in a test.
pub(super) const TEST_SOURCE: &str = "test";

/// An event, as its function gets it.
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct Event<T> {
    /// The decoded body.
    pub payload: T,
    /// The aggregate id as its producer enqueued it, also for an [unordered](crate::NewMessage::unordered)
    /// message.
    pub aggregate_id: String,
    /// The event's name, for a function that handles several.
    pub name: String,
    /// The producer's source.
    pub source: String,
    /// The id that the producer knows. If the producer is restored and enqueues the message again, it
    /// gets a new one. So derive a provider's idempotency key from a business id instead.
    pub id: String,
    /// The producer's own headers.
    pub headers: BTreeMap<String, String>,
    /// The message whose handler enqueued this one, if a handler did.
    pub cause: Option<Cause>,
    /// The W3C trace context, which is passed on to what its function enqueues.
    pub traceparent: Option<String>,
    /// The vendors' part of that context.
    pub tracestate: Option<String>,
    times: EventTimes,
}

/// Two deliveries of an event are equal, whenever they take place.
impl<T: PartialEq> PartialEq for Event<T> {
    fn eq(&self, other: &Self) -> bool {
        (&self.source, &self.id, &self.cause) == (&other.source, &other.id, &other.cause)
            && (&self.aggregate_id, &self.name, &self.payload) == (&other.aggregate_id, &other.name, &other.payload)
            && (&self.traceparent, &self.tracestate) == (&other.traceparent, &other.tracestate)
            && self.headers == other.headers
    }
}

impl<T> Event<T> {
    /// An event for a unit test, such as that of a [remote call](super::Functions::on_remote). It has the source
    /// `test`, the id `1` and no headers, and is in its first try. Set any other field afterwards.
    ///
    /// ```
    /// # use ordered_outbox::service::{Event, EventType};
    /// const PAID: EventType<i64> = EventType::new("order", "OrderPaid");
    ///
    /// let event = Event::for_test(PAID, "order-42", 1999);
    /// assert_eq!((event.name.as_str(), event.payload), ("OrderPaid", 1999));
    /// ```
    pub fn for_test(event_type: EventType<T>, aggregate_id: impl Into<String>, payload: T) -> Self {
        Self {
            payload,
            aggregate_id: aggregate_id.into(),
            name: event_type.name().to_owned(),
            source: TEST_SOURCE.to_owned(),
            id: "1".to_owned(),
            headers: BTreeMap::new(),
            cause: None,
            traceparent: None,
            tracestate: None,
            times: EventTimes::default(),
        }
    }

    /// Makes a [test's event](Self::for_test) a retry, whose [first try](Self::since_first_try) was this long ago.
    #[must_use]
    pub const fn first_tried_ago(mut self, duration: Duration) -> Self {
        self.times.since_first_try = duration;
        self
    }

    /// Gives a [test's event](Self::for_test) this number of [tries](Self::tries).
    #[must_use]
    pub const fn with_tries(mut self, tries: u32) -> Self {
        self.times.earlier_tries = tries.saturating_sub(1);
        self
    }

    /// When the producer's transaction began, by the clock of its database. If the message did not
    /// carry that time, this is when it reached the queue or the inbox.
    pub const fn enqueued_at(&self) -> DateTime<Utc> {
        self.times.enqueued_at
    }

    /// How long ago this service first tried the event, by the clock of its database. It is zero in
    /// the first call, and an operator's retry does not reset it.
    ///
    /// It leaves out the time in a queue or a backlog. If you give up on a provider after some time, the call's
    /// outcome is unknown, and not a failure.
    pub const fn since_first_try(&self) -> Duration {
        self.times.since_first_try
    }

    /// How often this service has tried the event, including this try. Unlike its attempts, that includes deferrals,
    /// outages and crashes, and an operator's retry does not reset it.
    pub const fn tries(&self) -> u32 {
        self.times.earlier_tries.saturating_add(1)
    }

    /// Converts the payload, so that the function of an old version can call that of the new one.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Event<U> {
        Event {
            payload: convert(self.payload),
            aggregate_id: self.aggregate_id,
            name: self.name,
            source: self.source,
            id: self.id,
            headers: self.headers,
            cause: self.cause,
            traceparent: self.traceparent,
            tracestate: self.tracestate,
            times: self.times,
        }
    }

    pub(super) fn read(event_type: EventType<T>, mut raw: handler::Event) -> Result<Self, HandlerError> {
        let content_type = raw.bytes.as_ref().and_then(|_| raw.headers.remove(BINARY_HEADER));
        let body = raw.bytes.take().unwrap_or_else(|| std::mem::take(&mut raw.body).into_bytes());
        let payload = event_type.read(body, content_type.as_deref());
        let invalid = |problem| HandlerError::invalid_payload(format!("{}: {problem}", event_type.name()));
        Ok(Self::with_payload(payload.map_err(invalid)?, raw))
    }

    pub(super) fn with_payload(payload: T, mut raw: handler::Event) -> Self {
        let TraceHeaders { traceparent, tracestate } = TraceHeaders::take(&mut raw.headers);
        Self {
            payload,
            aggregate_id: raw.enqueued_aggregate_id().to_owned(),
            cause: raw.cause().cloned(),
            name: raw.event_type,
            source: raw.source,
            id: raw.id,
            headers: raw.headers,
            traceparent,
            tracestate,
            times: raw.times,
        }
    }
}
