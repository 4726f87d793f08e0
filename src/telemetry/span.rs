//! Spans: with the feature `opentelemetry` each try of a message is one. Without it this costs nothing.

#[cfg(not(feature = "opentelemetry"))]
mod off;
#[cfg(feature = "opentelemetry")]
mod on;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use off::Span;
#[cfg(feature = "opentelemetry")]
pub(crate) use on::Span;
