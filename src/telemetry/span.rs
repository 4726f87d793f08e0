//! One span per attempt with the `opentelemetry` feature, and a no-op without it.

#[cfg(not(feature = "opentelemetry"))]
mod off;
#[cfg(feature = "opentelemetry")]
mod on;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use off::Span;
#[cfg(feature = "opentelemetry")]
pub(crate) use on::Span;
