//! What limits the rate at which a dispatcher delivers to a handler.

use serde::{Deserialize, Serialize};

/// What a handler's next message waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Bottleneck {
    /// The handler has as many requests as its limit allows, has asked for a pause, or is down.
    Handler,
    /// The handler could take a request, but the dispatcher waits for a statement.
    Database,
    /// A few aggregates hold the backlog. A dispatcher takes that for the database, since it keeps claiming in vain.
    Aggregates,
}

impl Bottleneck {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Handler => "handler",
            Self::Database => "database",
            Self::Aggregates => "aggregates",
        }
    }
}

/// The shares of the last seconds with each bottleneck, from 0 to 1. In the rest, no message waited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Shares {
    pub(crate) handler: f64,
    pub(crate) database: f64,
}

impl Shares {
    /// The larger of the two, unless the dispatcher has kept up most of the time.
    pub(crate) fn bottleneck(self) -> Option<Bottleneck> {
        let larger = if self.handler >= self.database { Bottleneck::Handler } else { Bottleneck::Database };
        (self.handler + self.database > 0.5).then_some(larger)
    }
}

/// Why a handler's concurrency limit has fallen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DecreaseCause {
    Latency,
    Timeouts,
    Unavailable,
    NoConnection,
    Throttled,
    /// A newer version has reported it.
    #[serde(other)]
    Other,
}

impl DecreaseCause {
    pub(crate) const fn explanation(self) -> &'static str {
        match self {
            Self::Latency => "all requests took longer than usual",
            Self::Timeouts => "requests timed out",
            Self::Unavailable => "more than a quarter of the responses were 503",
            Self::NoConnection => "the handler's pool was full, or could not connect to the database",
            Self::Throttled => "the handler responded with 429",
            Self::Other => "the handler seemed overloaded",
        }
    }
}

/// The last time that a limit fell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Decrease {
    pub(crate) cause: DecreaseCause,
    /// As of the dispatcher's report.
    pub(crate) age_seconds: u64,
}

/// The calls for one event type that have all failed or been deferred, since its last success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailingCalls {
    pub(crate) calls: u64,
    /// Since the first of them, as of the dispatcher's report.
    pub(crate) age_seconds: u64,
}

/// One dispatcher's view of one handler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HandlerLoad {
    /// The destination's label.
    pub(crate) handler: String,
    /// The requests that may be in flight now.
    pub(crate) limit: usize,
    /// The value of `--concurrency`, or an event type's own limit.
    pub(crate) maximum: u32,
    pub(crate) time_shares: Shares,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_decrease: Option<Decrease>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failing: Option<FailingCalls>,
}
