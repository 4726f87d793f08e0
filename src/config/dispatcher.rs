//! Dispatcher configuration and its validation.

use std::time::Duration;

use crate::model::backoff::Backoff;
use crate::model::check::Check;
use crate::model::outcome::Patience;

/// SQS FIFO drops a duplicate of a message for this long after it accepted the first. Source: the SQS developer guide,
/// "Using the message deduplication ID".
pub const DEDUPLICATION_WINDOW: Duration = Duration::from_mins(5);

/// Maximum lease: half the deduplication window. A stalled dispatcher can send until its lease
/// expires, and its successor's duplicate must still fall within the window (P9).
pub(crate) const MAX_LEASE: Duration = Duration::from_secs(150);

/// Maximum lease if no destination has a deduplication window.
pub(crate) const MAX_LONG_LEASE: Duration = Duration::from_hours(1);

/// Minimum lease. Even with the maximum publish timeout, claimed rows can queue for 500 ms.
pub(crate) const MIN_LEASE: Duration = Duration::from_secs(2);

/// Minimum retention: the deduplication window. For that long, rows show what was sent and when.
/// They also reveal that a message was committed late, so that a retry of it is rejected.
pub(crate) const MIN_RETENTION: Duration = DEDUPLICATION_WINDOW;

/// Time reserved at the end of a lease for writing results.
pub(crate) const FINALIZE_MARGIN: Duration = Duration::from_millis(500);

/// Maximum rows per claim.
pub(crate) const MAX_BATCH_SIZE: u32 = 10_000;

/// Maximum bytes per claim.
pub(crate) const MAX_BATCH_BYTES: u32 = 1 << 30;

/// Maximum messages of one aggregate per request: the entry limit of `SendMessageBatch`.
pub(crate) const MAX_GROUP_BATCHING: u32 = 10;

/// Minimum pool size: one connection each for claims, results and maintenance.
pub(crate) const MIN_CONNECTIONS: u32 = 3;

/// Settings of a [`Dispatcher`](crate::Dispatcher).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DispatcherConfig {
    /// Identifies this dispatcher to operators in `lease_owner`. Default `outbox`.
    pub owner: String,
    /// Maximum rows per claim, 1 to 10,000. Default 500. Claims exceed 100 rows only during a backlog.
    /// Up to three times as many are in memory.
    pub batch_size: u32,
    /// Maximum bytes of payloads and headers per claim, at least 1. Default 16 MiB. Up to twice as
    /// many are in memory. A message that exceeds the limit is claimed alone.
    pub batch_bytes: u32,
    /// Maximum claimed, unsent rows of one aggregate, at least 1. Default 50. They are sent in order.
    pub run_length: u32,
    /// Maximum consecutive messages of one aggregate per request, up to 10. The default, 0, chooses by destination:
    /// 10 for an SQS queue whose inbox a scheduled reconciliation has seen, and otherwise 1.
    ///
    /// Above 1, a broker can reject one message and accept a later one. An inbox applies them in order, but any other
    /// consumer gets them out of order (P2).
    pub group_batching: u32,
    /// Maximum publish requests in flight per destination, at least 1. Default 64. A
    /// [handler](crate::Publisher::is_handler) gets only as many as it can work on.
    pub concurrency: u32,
    /// How many requests each handler can always take. Default 1. The adaptive limit stays between this and
    /// `concurrency`. A handler that throttles, as with a 429, still gets fewer.
    pub min_concurrency: u32,
    /// How long this dispatcher owns claimed rows, 2 s to 1 h. Default 60 s. At most 150 s if a
    /// destination has a [deduplication window](crate::Publisher::has_deduplication_window), as SQS does.
    pub lease: Duration,
    /// How long a publish request may take. Default 10 s; at most half the lease.
    pub publish_timeout: Duration,
    /// Maximum polling interval while idle. Default 1 s. Jitter shortens it by up to half.
    pub poll_interval: Duration,
    /// Whether to use LISTEN/NOTIFY for new messages and resolutions, in addition to polling.
    /// Default `true`. The first producer to write after a dispatcher goes idle pays for the NOTIFY,
    /// and cannot PREPARE that transaction (two-phase commit).
    pub wake_up: bool,
    /// The retry policy.
    pub patience: Patience,
    /// The circuit breaker's delay between probes. Nothing is claimed for the destination meanwhile.
    /// Each delay is uniformly random up to a ceiling that starts at `base` (default 1 s) and
    /// doubles up to `cap` (default 10 s). Recovery is detected within `cap` plus one publish
    /// timeout.
    pub breaker: Backoff,
    /// The interval between samples of table metrics, shared by all dispatchers. Default 15 s.
    pub sample_interval: Duration,
    /// How long to keep done messages, at least 5 minutes. Default `None` (forever). One dispatcher
    /// at a time purges them.
    pub retention: Option<Duration>,
    /// The longest loss of a direct route's inbox that heals without an operator (P13). Default 15 minutes. `None`
    /// turns healing off.
    pub heal_limit: Option<Duration>,
    /// How long a shutdown waits for requests in flight and for the database. Default 30 s.
    pub shutdown_grace: Duration,
}

impl Default for DispatcherConfig {
    fn default() -> Self {
        Self {
            owner: "outbox".to_owned(),
            batch_size: 500,
            batch_bytes: 16 << 20,
            run_length: 50,
            group_batching: 0,
            concurrency: 64,
            min_concurrency: 1,
            lease: Duration::from_mins(1),
            publish_timeout: Duration::from_secs(10),
            poll_interval: Duration::from_secs(1),
            wake_up: true,
            patience: Patience::default(),
            breaker: Backoff { base: Duration::from_secs(1), cap: Duration::from_secs(10) },
            sample_interval: Duration::from_secs(15),
            retention: None,
            heal_limit: Some(Duration::from_mins(15)),
            shutdown_grace: Duration::from_secs(30),
        }
    }
}

/// An invalid dispatcher setting. Each message includes a remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The value is zero or above the maximum.
    #[error("batch size {0} is invalid: choose 1 to {MAX_BATCH_SIZE} rows")]
    BatchSize(u32),
    /// The value is zero or above the maximum.
    #[error("batch bytes {0} is invalid: choose 1 to {MAX_BATCH_BYTES} bytes, for example 16777216 (16 MiB)")]
    BatchBytes(u32),
    /// The named setting must not be zero.
    #[error("{0} is 0: choose 1 or more")]
    Zero(&'static str),
    /// The value is above the maximum.
    #[error(
        "group batching {0} is invalid: leave it unset to keep the order, or choose 1 to {MAX_GROUP_BATCHING} \
         messages of an aggregate in one request"
    )]
    GroupBatching(u32),
    /// The timeout exceeds half the lease, so a request could outlive it or have no time to queue.
    #[error(
        "publish timeout {} is too long for the lease {}: choose at most half of it, for example 10s and 60s",
        humantime::format_duration(*publish_timeout),
        humantime::format_duration(*lease)
    )]
    PublishTimeout {
        /// The configured value.
        publish_timeout: Duration,
        /// The configured value.
        lease: Duration,
    },
    /// No time would be left between the publish timeout and the end of the lease.
    #[error("lease {} is too short: choose 2s or more, for example 60s", humantime::format_duration(*.0))]
    LeaseTooShort(Duration),
    /// The lease exceeds an hour, or a duplicate could arrive after the deduplication window.
    #[error(
        "lease {} {}",
        humantime::format_duration(*.0),
        if *.0 > MAX_LONG_LEASE {
            "is too long: choose 1h or less, and 150s or less with SQS or SNS"
        } else {
            "exceeds half the 5-minute SQS deduplication window: choose 150s or less"
        }
    )]
    Lease(Duration),
    /// The retention is below five minutes.
    #[error(
        "retention {} is too short: keep done messages for 5m or longer, for example 7d",
        humantime::format_duration(*.0)
    )]
    Retention(Duration),
    /// The pool has no connection left for maintenance.
    #[error("a pool of {0} connections is too small: claims, results and maintenance need one each; choose 3 or more")]
    Connections(u32),
}

impl ConfigError {
    const fn is_of_the_lease(&self) -> bool {
        matches!(self, Self::PublishTimeout { .. } | Self::LeaseTooShort(_) | Self::Lease(_))
    }
}

impl DispatcherConfig {
    /// How long after a claim was sent a publish may start at the latest: it must not outlive the lease (P6).
    pub(crate) const fn start_within(&self) -> Duration {
        let window = self.lease.saturating_sub(self.publish_timeout).saturating_sub(FINALIZE_MARGIN);

        // After a timeout, a handler takes up to a second to ask what became of its function's transaction. A lease
        // that is too short to spare that has been chosen for a quick takeover.
        if window.as_secs() >= 5 { window.saturating_sub(Duration::from_secs(1)) } else { window }
    }

    /// Lengthens the lease, and the default grace period, as far as the publish timeout needs.
    pub(crate) fn fit_to_timeout(&mut self) {
        self.lease = self.lease.max(self.publish_timeout.saturating_mul(2));
        self.fit_grace_to(self.publish_timeout);
    }

    /// Lengthens the grace period to the longest request, unless somebody has chosen one.
    pub(crate) fn fit_grace_to(&mut self, longest_request: Duration) {
        let default = Self::default().shutdown_grace;
        if [default, default.max(self.publish_timeout)].contains(&self.shutdown_grace) {
            self.shutdown_grace = self.shutdown_grace.max(longest_request);
        }
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns the first invalid setting. [`problems`](Self::problems) returns all of them.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.problems().into_iter().next().map_or(Ok(()), Err)
    }

    /// Like [`validate`](Self::validate), if no destination has a deduplication window.
    pub(crate) fn validate_without_window(&self) -> Result<(), ConfigError> {
        self.problems_with(MAX_LONG_LEASE).into_iter().next().map_or(Ok(()), Err)
    }

    /// All invalid settings.
    #[must_use]
    pub fn problems(&self) -> Vec<ConfigError> {
        self.problems_with(MAX_LEASE)
    }

    fn problems_with(&self, max_lease: Duration) -> Vec<ConfigError> {
        let mut problems = Vec::new();

        if !(1..=MAX_BATCH_SIZE).contains(&self.batch_size) {
            problems.push(ConfigError::BatchSize(self.batch_size));
        }
        if !(1..=MAX_BATCH_BYTES).contains(&self.batch_bytes) {
            problems.push(ConfigError::BatchBytes(self.batch_bytes));
        }

        for (name, zero) in [
            ("run length", self.run_length == 0),
            ("concurrency", self.concurrency == 0),
            ("max attempts", self.patience.max_attempts == 0),
            ("poll interval", self.poll_interval.is_zero()),
            ("publish timeout", self.publish_timeout.is_zero()),
            ("breaker base", self.breaker.base.is_zero()),
            ("breaker cap", self.breaker.cap.is_zero()),
            ("sample interval", self.sample_interval.is_zero()),
        ] {
            if zero {
                problems.push(ConfigError::Zero(name));
            }
        }
        if self.group_batching > MAX_GROUP_BATCHING {
            problems.push(ConfigError::GroupBatching(self.group_batching));
        }

        if self.lease < MIN_LEASE {
            problems.push(ConfigError::LeaseTooShort(self.lease));
        }
        if self.publish_timeout > self.lease / 2 {
            problems.push(ConfigError::PublishTimeout { publish_timeout: self.publish_timeout, lease: self.lease });
        }
        if self.lease > max_lease {
            problems.push(ConfigError::Lease(self.lease));
        }
        if let Some(retention) = self.retention.filter(|retention| *retention < MIN_RETENTION) {
            problems.push(ConfigError::Retention(retention));
        }

        problems
    }

    /// Reports validation as checks named `lease` and `settings`, with one finding per problem.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        let window = humantime::format_duration(DEDUPLICATION_WINDOW);
        self.checks_with(MAX_LEASE, &format!(", SQS drops duplicates for {window}"))
    }

    /// Like [`checks`](Self::checks), if no destination has a deduplication window.
    pub(crate) fn checks_without_window(&self) -> Vec<Check> {
        self.checks_with(MAX_LONG_LEASE, "")
    }

    fn checks_with(&self, max_lease: Duration, note: &str) -> Vec<Check> {
        let (lease, settings): (Vec<_>, Vec<_>) =
            self.problems_with(max_lease).into_iter().partition(ConfigError::is_of_the_lease);
        let [publish_timeout, lease_time] = [self.publish_timeout, self.lease].map(humantime::format_duration);
        let in_order = format!("publish timeout {publish_timeout}, lease {lease_time}{note}");
        let most = format!("{} rows per claim, {} requests in flight", self.batch_size, self.concurrency);
        [("lease", lease, in_order), ("settings", settings, most)]
            .into_iter()
            .flat_map(|(name, problems, fine)| match problems.as_slice() {
                [] => vec![Check::ok(name, fine)],
                problems => problems.iter().map(|problem| Check::problem(name, problem)).collect(),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::check::State;

    fn refused(change: impl FnOnce(&mut DispatcherConfig)) -> String {
        let mut config = DispatcherConfig::default();
        change(&mut config);
        config.validate().unwrap_err().to_string()
    }

    #[test]
    fn the_defaults_are_accepted() {
        assert_eq!(DispatcherConfig::default().validate(), Ok(()));
    }

    #[test]
    fn each_invalid_setting_is_its_own_problem() {
        let mut config = DispatcherConfig { batch_size: 0, concurrency: 0, ..DispatcherConfig::default() };
        config.lease = Duration::from_mins(4);
        config.publish_timeout = Duration::from_mins(3);
        let found: Vec<_> = config.checks().into_iter().map(|check| (check.name, check.state)).collect();
        let problem = |name| (name, State::Problem);
        assert_eq!(found, [problem("lease"), problem("lease"), problem("settings"), problem("settings")]);

        let fine: Vec<_> = DispatcherConfig::default().checks().into_iter().map(|check| check.finding).collect();
        assert_eq!(
            fine,
            ["publish timeout 10s, lease 1m, SQS drops duplicates for 5m", "500 rows per claim, 64 requests in flight"]
        );
    }

    #[test]
    fn only_a_deduplication_window_forbids_a_lease_of_an_hour() {
        let config = |minutes| DispatcherConfig { lease: Duration::from_mins(minutes), ..DispatcherConfig::default() };
        assert!(config(60).validate().is_err());
        assert_eq!(config(60).validate_without_window(), Ok(()));
        assert!(config(61).validate_without_window().unwrap_err().to_string().contains("1h or less"));
    }

    // P2
    #[test]
    fn group_batching_allows_ten() {
        let most = DispatcherConfig { group_batching: MAX_GROUP_BATCHING, ..DispatcherConfig::default() };
        assert_eq!(most.validate(), Ok(()));
    }

    #[test]
    fn each_unusable_setting_is_refused_with_its_remedy() {
        insta::assert_snapshot!(
            [
                refused(|c| c.batch_size = 0),
                refused(|c| c.batch_size = 10_001),
                refused(|c| c.batch_bytes = 0),
                refused(|c| c.batch_bytes = (1 << 30) + 1),
                refused(|c| c.run_length = 0),
                refused(|c| c.concurrency = 0),
                refused(|c| c.patience.max_attempts = 0),
                refused(|c| c.breaker.base = Duration::ZERO),
                refused(|c| c.breaker.cap = Duration::ZERO),
                refused(|c| c.group_batching = 11),
                refused(|c| c.publish_timeout = c.lease),
                refused(|c| c.publish_timeout = c.lease / 2 + Duration::from_millis(1)),
                refused(|c| c.lease = Duration::from_millis(1_999)),
                refused(|c| c.lease = Duration::from_secs(151)),
                refused(|c| c.retention = Some(Duration::from_secs(299))),
            ]
            .join("\n"),
            @r"
        batch size 0 is invalid: choose 1 to 10000 rows
        batch size 10001 is invalid: choose 1 to 10000 rows
        batch bytes 0 is invalid: choose 1 to 1073741824 bytes, for example 16777216 (16 MiB)
        batch bytes 1073741825 is invalid: choose 1 to 1073741824 bytes, for example 16777216 (16 MiB)
        run length is 0: choose 1 or more
        concurrency is 0: choose 1 or more
        max attempts is 0: choose 1 or more
        breaker base is 0: choose 1 or more
        breaker cap is 0: choose 1 or more
        group batching 11 is invalid: leave it unset to keep the order, or choose 1 to 10 messages of an aggregate in one request
        publish timeout 1m is too long for the lease 1m: choose at most half of it, for example 10s and 60s
        publish timeout 30s 1ms is too long for the lease 1m: choose at most half of it, for example 10s and 60s
        lease 1s 999ms is too short: choose 2s or more, for example 60s
        lease 2m 31s exceeds half the 5-minute SQS deduplication window: choose 150s or less
        retention 4m 59s is too short: keep done messages for 5m or longer, for example 7d
        "
        );
    }
}
