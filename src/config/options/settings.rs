//! Dispatcher settings on the command line. Defaults come from the library.

use clap::Args;

use crate::config::dispatcher::DispatcherConfig;
use crate::config::input::values::{Span, SpanOrOff, boolean, name, number};
use crate::model::backoff::Backoff;
use crate::model::outcome::Patience;
use crate::registry::default_owner;

/// The library's default of one setting.
fn default<T>(setting: impl FnOnce(DispatcherConfig) -> T) -> T {
    setting(DispatcherConfig::default())
}

/// How to dispatch.
#[derive(Args, Debug)]
#[command(next_help_heading = "Dispatching (durations like 500ms, 60s, 15m, 24h)")]
pub(crate) struct SettingsArgs {
    /// Dispatcher name, stored in `lease_owner` for diagnosis [default: HOSTNAME-PID]
    #[arg(long, env = "OUTBOX_OWNER", hide_env_values = true, value_name = "NAME", value_parser = name)]
    owner: Option<String>,
    /// How long a claim (a batch that this dispatcher takes to send) is reserved for it, 2s to 1h;
    /// at most 150s with SQS or SNS
    #[arg(long, env = "OUTBOX_LEASE", hide_env_values = true, value_name = "DURATION", allow_hyphen_values = true)]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.lease)))]
    lease: Span,
    /// Timeout of a publish request; at most half the lease
    #[arg(long, env = "OUTBOX_PUBLISH_TIMEOUT", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.publish_timeout)), allow_hyphen_values = true)]
    pub(crate) publish_timeout: Span,
    /// Maximum messages per claim, 1 to 10000; claims exceed 100 only during a backlog
    #[arg(long, env = "OUTBOX_BATCH_SIZE", hide_env_values = true, value_name = "MESSAGES")]
    #[arg(value_parser = number, default_value_t = default(|c| c.batch_size))]
    batch_size: u32,
    /// Maximum bytes of payload and headers per claim; up to twice this is kept in memory
    #[arg(long, env = "OUTBOX_BATCH_BYTES", hide_env_values = true, value_name = "BYTES")]
    #[arg(value_parser = number, default_value_t = default(|c| c.batch_bytes))]
    batch_bytes: u32,
    /// Maximum claimed, unsent messages of one aggregate; they are sent in order
    #[arg(long, env = "OUTBOX_RUN_LENGTH", hide_env_values = true, value_name = "MESSAGES")]
    #[arg(value_parser = number, default_value_t = default(|c| c.run_length))]
    run_length: u32,
    /// Maximum messages of one aggregate per request to a broker, up to 10; above 1, only an inbox keeps
    /// their order. 0 is 10 for an SQS queue whose inbox is known, and otherwise 1
    #[arg(long, env = "OUTBOX_GROUP_BATCHING", hide_env_values = true, value_name = "MESSAGES")]
    #[arg(value_parser = number, default_value_t = default(|c| c.group_batching))]
    group_batching: u32,
    /// Maximum publish requests in flight per destination; a handler gets only as many as it can take
    #[arg(long, env = "OUTBOX_CONCURRENCY", hide_env_values = true, value_name = "REQUESTS")]
    #[arg(value_parser = number, default_value_t = default(|c| c.concurrency))]
    concurrency: u32,
    /// Requests that a handler can always take at once, however slow they are; a 429 still lowers that
    #[arg(long, env = "OUTBOX_MIN_CONCURRENCY", hide_env_values = true, value_name = "REQUESTS")]
    #[arg(value_parser = number, default_value_t = default(|c| c.min_concurrency))]
    min_concurrency: u32,
    /// Maximum interval between polls when idle
    #[arg(long, env = "OUTBOX_POLL_INTERVAL", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.poll_interval)), allow_hyphen_values = true)]
    poll_interval: Span,
    /// Use LISTEN/NOTIFY to pick up new messages and operator actions immediately; `false` only polls
    #[arg(long, env = "OUTBOX_WAKE_UP", hide_env_values = true, value_name = "BOOLEAN")]
    #[arg(action = clap::ArgAction::Set, value_parser = boolean, default_value_t = default(|c| c.wake_up))]
    wake_up: bool,
    /// Maximum attempts before a failing message is marked dead
    #[arg(long, env = "OUTBOX_MAX_ATTEMPTS", hide_env_values = true, value_name = "ATTEMPTS")]
    #[arg(value_parser = number, default_value_t = default(|c| c.patience.max_attempts))]
    max_attempts: u32,
    /// Base of the retry backoff: the wait after attempt n is random, up to base * 2^n, so the first is
    /// up to twice the base
    #[arg(long, env = "OUTBOX_BACKOFF_BASE", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.patience.backoff.base)), allow_hyphen_values = true)]
    backoff_base: Span,
    /// Maximum wait between attempts
    #[arg(long, env = "OUTBOX_BACKOFF_CAP", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.patience.backoff.cap)), allow_hyphen_values = true)]
    backoff_cap: Span,
    /// Message age after which a handler's deferral is an ordinary failure
    #[arg(long, env = "OUTBOX_MAX_DEFER_AGE", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.patience.max_defer_age)), allow_hyphen_values = true)]
    max_defer_age: Span,
    /// Circuit breaker: maximum wait before the first probe of an unavailable destination; doubles
    /// after each failed probe
    #[arg(long, env = "OUTBOX_BREAKER_BASE", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.breaker.base)), allow_hyphen_values = true)]
    breaker_base: Span,
    /// Circuit breaker: maximum wait between probes
    #[arg(long, env = "OUTBOX_BREAKER_CAP", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.breaker.cap)), allow_hyphen_values = true)]
    breaker_cap: Span,
    /// Interval between samples of the table's metrics, shared by all dispatchers of an outbox
    #[arg(long, env = "OUTBOX_SAMPLE_INTERVAL", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::positive, default_value_t = Span(default(|c| c.sample_interval)), allow_hyphen_values = true)]
    sample_interval: Span,
    /// Delete messages sent or skipped longer ago than this, for example 7d; at least 5m [default: keep
    /// them]
    #[arg(long, env = "OUTBOX_RETENTION", hide_env_values = true, value_name = "DURATION", allow_hyphen_values = true)]
    #[arg(value_parser = Span::positive)]
    retention: Option<Span>,
    /// Longest loss that an inbox of a direct route gets again by itself after a failover; 0 waits for an
    /// operator after any loss, and `off` ignores losses
    #[arg(
        long,
        env = "OUTBOX_HEAL_LIMIT",
        hide_env_values = true,
        value_name = "DURATION",
        allow_hyphen_values = true
    )]
    #[arg(value_parser = SpanOrOff::any, default_value_t = SpanOrOff(default(|c| c.heal_limit)))]
    heal_limit: SpanOrOff,
    /// How long shutdown waits for in-flight requests and the database
    #[arg(long, env = "OUTBOX_SHUTDOWN_GRACE", hide_env_values = true, value_name = "DURATION")]
    #[arg(value_parser = Span::any, default_value_t = Span(default(|c| c.shutdown_grace)), allow_hyphen_values = true)]
    shutdown_grace: Span,
}

impl SettingsArgs {
    /// The settings; not validated yet.
    pub(crate) fn config(self) -> DispatcherConfig {
        DispatcherConfig {
            owner: self.owner.unwrap_or_else(default_owner),
            batch_size: self.batch_size,
            batch_bytes: self.batch_bytes,
            run_length: self.run_length,
            group_batching: self.group_batching,
            concurrency: self.concurrency,
            min_concurrency: self.min_concurrency,
            lease: self.lease.0,
            publish_timeout: self.publish_timeout.0,
            poll_interval: self.poll_interval.0,
            wake_up: self.wake_up,
            patience: Patience {
                max_attempts: self.max_attempts,
                max_defer_age: self.max_defer_age.0,
                backoff: Backoff { base: self.backoff_base.0, cap: self.backoff_cap.0 },
            },
            breaker: Backoff { base: self.breaker_base.0, cap: self.breaker_cap.0 },
            sample_interval: self.sample_interval.0,
            retention: self.retention.map(|retention| retention.0),
            heal_limit: self.heal_limit.0,
            shutdown_grace: self.shutdown_grace.0,
        }
    }
}
