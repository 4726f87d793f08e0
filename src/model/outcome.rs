//! Publish outcomes and the retry policy.

use std::time::Duration;

use crate::message::Message;
use crate::model::backoff::{Backoff, jitter};
use crate::model::publish_error::{Origin, PublishError};
use crate::model::url_secrets::without_url_secrets;

/// Maximum length of a stored error, in characters.
pub(crate) const MAX_ERROR_CHARS: usize = 500;

/// Maximum retry delay after a partial destination failure or a missing route. During a full outage,
/// the circuit breaker schedules retries instead.
pub(crate) const MAX_OUTAGE_WAIT: Duration = Duration::from_secs(30);

/// Starts the `last_error` of a failure at a handler that will be retried.
pub(crate) const HANDLER_FAILED: &str = "handler failed: ";

/// Starts the `last_error` of a deferral.
const DEFERRED: &str = "deferred: ";

/// How the stored error of a message starts whose destination was down.
const UNAVAILABLE: &str = "destination unavailable: ";

/// In an error, what follows this came from a handler and may quote the payload.
pub(crate) const RESPONSE: &str = "; response: ";

/// What the database leaves of that in `last_error`. See the SQL function `outbox_split_error`.
pub(crate) const WITHHELD: &str = "(withheld)";

/// Starts the reason of a handler's deferral.
pub(crate) const NOT_READY: &str = "the handler is not ready for it";

/// Starts the reason of a handler that cannot read a payload.
pub(crate) const INVALID_PAYLOAD: &str = "InvalidPayload";

/// The minimum delay of a handler's deferral.
pub(crate) const MIN_DEFER: Duration = Duration::from_secs(1);

/// So many crashes during a call that ran alone make its message a gate.
pub(crate) const MAX_CRASHES: i16 = 3;

/// Jitter lengthens a deferral by up to its delay divided by this.
const DEFER_JITTER_DIVISOR: u32 = 5;

/// The kind of a destination failure. Also used as a metric label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Trouble {
    /// The connection was refused or reset, or the response was malformed.
    Network,
    /// The request timed out.
    Timeout,
    /// The broker is rate limiting requests.
    Throttled,
    /// The broker reported an internal error.
    Internal,
    /// The credentials are missing or invalid.
    Credentials,
    /// The caller is authenticated but not authorized.
    Access,
    /// The destination's encryption key (KMS) cannot be used.
    Kms,
    /// The destination does not exist or is of an unsupported type.
    Queue,
    /// The endpoint is not the broker, or expects another protocol.
    Endpoint,
    /// No destination is known for this aggregate type.
    Route,
}

impl Trouble {
    /// All variants.
    pub const ALL: [Self; 10] = [
        Self::Network,
        Self::Timeout,
        Self::Throttled,
        Self::Internal,
        Self::Credentials,
        Self::Access,
        Self::Kms,
        Self::Queue,
        Self::Endpoint,
        Self::Route,
    ];

    /// The value used in metrics and logs.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Timeout => "timeout",
            Self::Throttled => "throttled",
            Self::Internal => "internal",
            Self::Credentials => "credentials",
            Self::Access => "access",
            Self::Kms => "kms",
            Self::Queue => "queue",
            Self::Endpoint => "endpoint",
            Self::Route => "route",
        }
    }
}

/// The result of publishing one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The broker acknowledged this message, or is already in the requested state.
    Published {
        /// The broker's id of the accepted message, if it has one.
        broker_message_id: Option<String>,
        /// The broker's sequence number of the accepted message, if it has one.
        broker_sequence: Option<String>,
    },
    /// A function in this process has applied the message, and its record is committed. It counts as
    /// [published](Self::is_published), and the dispatcher need not read that record.
    Applied,
    /// A transient failure of this message. Counts as an attempt. The message is retried after a
    /// backoff, or becomes dead if no attempts remain.
    Backoff {
        /// What went wrong.
        error: PublishError,
    },
    /// The application is not ready for this message. Does not count as an attempt. The message is
    /// retried after `delay` and up to a fifth more, but at the latest at the maximum age. Past that, it becomes dead.
    Defer {
        /// How long to wait.
        delay: Duration,
        /// What it waits for.
        reason: PublishError,
    },
    /// The message can never be accepted. It becomes dead immediately and gates its aggregate (P3).
    Permanent {
        /// What went wrong.
        error: PublishError,
    },
    /// A destination failure. Does not count as an attempt, and is retried indefinitely (P7). The
    /// circuit breaker opens if no other request succeeds. [`Throttled`](Trouble::Throttled) reduces
    /// the request rate instead. At a [handler](crate::Publisher::is_handler), it does count once a
    /// message keeps getting it while others succeed.
    Unavailable {
        /// The kind of failure.
        trouble: Trouble,
        /// What went wrong.
        error: PublishError,
    },
    /// The request timed out. Treated as `Backoff` if the message was sent alone while the
    /// destination accepted others, and as `Unavailable` otherwise.
    TimedOut {
        /// What went wrong.
        error: PublishError,
    },
    /// An unexpected failure. Counts as an attempt and is logged as an error. The message waits for
    /// its lease to expire, so that fast retries do not hide a bug.
    Unclassified {
        /// What went wrong.
        error: PublishError,
    },
    /// Not sent, to preserve the order, because an earlier message of its aggregate in this request was
    /// not published. The message is released, and this does not count as an attempt. Treated as
    /// `Unclassified` if there is no such earlier message.
    Untried,
    /// Not started, because its turn did not come in time. The message is released, and this does not count as
    /// an attempt.
    Withheld,
    /// Its function has run in a shared transaction, which has failed through no known fault of this message. The
    /// message is released and then sent alone, and this does not count as an attempt.
    RolledBack,
}

impl Outcome {
    /// `Published` without a broker message id or sequence number.
    #[must_use]
    pub const fn published() -> Self {
        Self::Published { broker_message_id: None, broker_sequence: None }
    }

    /// Whether the destination confirmed the message.
    #[must_use]
    pub const fn is_published(&self) -> bool {
        matches!(self, Self::Published { .. } | Self::Applied)
    }

    /// Whether the message was left out of its request, or its part in that was undone.
    pub(crate) const fn is_unsent(&self) -> bool {
        matches!(self, Self::Untried | Self::Withheld | Self::RolledBack)
    }

    /// Why it has failed or was deferred.
    #[must_use]
    pub const fn error(&self) -> Option<&PublishError> {
        match self {
            Self::Backoff { error }
            | Self::Defer { reason: error, .. }
            | Self::Permanent { error }
            | Self::Unavailable { error, .. }
            | Self::TimedOut { error }
            | Self::Unclassified { error } => Some(error),
            Self::Published { .. } | Self::Applied | Self::Untried | Self::Withheld | Self::RolledBack => None,
        }
    }

    pub(crate) const fn error_mut(&mut self) -> Option<&mut PublishError> {
        match self {
            Self::Backoff { error }
            | Self::Defer { reason: error, .. }
            | Self::Permanent { error }
            | Self::Unavailable { error, .. }
            | Self::TimedOut { error }
            | Self::Unclassified { error } => Some(error),
            Self::Published { .. } | Self::Applied | Self::Untried | Self::Withheld | Self::RolledBack => None,
        }
    }

    pub(crate) fn origin(&self) -> Origin {
        self.error().map_or(Origin::Unknown, PublishError::origin)
    }

    /// The outcome's name in metrics and logs.
    #[must_use]
    pub const fn class(&self) -> &'static str {
        match self {
            Self::Published { .. } | Self::Applied => "published",
            Self::Backoff { .. } => "backoff",
            Self::Defer { .. } => "defer",
            Self::Permanent { .. } => "permanent",
            Self::Unavailable { .. } => "unavailable",
            Self::TimedOut { .. } => "timed out",
            Self::Unclassified { .. } => "unclassified",
            Self::Untried | Self::Withheld | Self::RolledBack => "untried",
        }
    }
}

/// The state to store for a row after an attempt.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// `done`.
    Done {
        /// Kept for audit.
        broker_message_id: Option<String>,
        /// Kept for audit.
        broker_sequence: Option<String>,
    },
    /// `pending` after `delay`. Counts as an attempt.
    Backoff {
        /// Time from the finalize, by the database clock.
        delay: Duration,
        /// Goes to `last_error`.
        error: String,
    },
    /// `pending` after `delay`. Does not count as an attempt.
    Defer {
        /// Time from the finalize, by the database clock.
        delay: Duration,
        /// Goes to `last_error`.
        error: String,
    },
    /// `dead`.
    Dead {
        /// Goes to `last_error`.
        error: String,
    },
}

/// The retry policy: delays between attempts, and when a message becomes dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// Attempts after which a failing message is dead. Default 12.
    pub max_attempts: u32,
    /// [Age](Message::age) after which a deferred message is dead. At a [handler](crate::Publisher::is_handler), the
    /// deferral becomes an ordinary failure instead. Default 24 h.
    pub max_defer_age: Duration,
    /// Waits between attempts.
    pub backoff: Backoff,
}

impl Default for Patience {
    fn default() -> Self {
        Self { max_attempts: 12, max_defer_age: Duration::from_hours(24), backoff: Backoff::default() }
    }
}

impl Patience {
    /// Converts an outcome to a verdict, or to `None` if it is unclassified or untried.
    ///
    /// `wait` is the maximum retry delay after a destination failure, capped at [`MAX_OUTAGE_WAIT`].
    /// It is zero when the circuit breaker delays the retry.
    #[must_use]
    pub(crate) fn verdict(&self, message: &Message, outcome: Outcome, wait: Duration) -> Option<Verdict> {
        let attempts = u32::try_from(message.attempts).unwrap_or(0);
        match outcome {
            Outcome::Published { broker_message_id, broker_sequence } => Some(Verdict::Done {
                broker_message_id: broker_message_id.as_deref().map(clean),
                broker_sequence: broker_sequence.as_deref().map(clean),
            }),
            Outcome::Applied => Some(Verdict::Done { broker_message_id: None, broker_sequence: None }),
            Outcome::Backoff { error } if attempts >= self.max_attempts => {
                Some(Verdict::Dead { error: clean(&format!("retries exhausted after {attempts} attempts: {error}")) })
            }
            Outcome::Backoff { error } => {
                Some(Verdict::Backoff { delay: self.backoff.full_jitter(attempts), error: clean(&error) })
            }
            Outcome::Defer { reason, .. } if message.age >= self.max_defer_age => Some(Verdict::Dead {
                error: clean(&format!(
                    "deferred past the maximum age of {}: {reason}",
                    humantime::format_duration(self.max_defer_age)
                )),
            }),
            Outcome::Defer { delay, reason } => {
                // Messages that were deferred together would otherwise return together.
                let remaining = self.max_defer_age.saturating_sub(message.age);
                let delay = delay.saturating_add(jitter(delay / DEFER_JITTER_DIVISOR)).min(remaining);
                Some(Verdict::Defer { delay, error: clean(&format!("{DEFERRED}{reason}")) })
            }
            Outcome::Permanent { error } => Some(Verdict::Dead { error: clean(&error) }),
            // a timeout that nobody was blamed for is taken for an outage
            Outcome::Unavailable { error, .. } | Outcome::TimedOut { error } => Some(Verdict::Defer {
                delay: jitter(wait.min(MAX_OUTAGE_WAIT)),
                error: clean(&format!("{UNAVAILABLE}{error}")),
            }),
            Outcome::Unclassified { .. } | Outcome::Untried | Outcome::Withheld | Outcome::RolledBack => None,
        }
    }

    /// The verdict on a message that went to a handler, once its failure has been attributed.
    pub(crate) fn handler_verdict(&self, message: &Message, outcome: Outcome, wait: Duration) -> Option<Verdict> {
        // grows with the time that it has been failing, which survives restarts
        let growing = message.first_tried.unwrap_or_default().max(self.backoff.base).min(self.backoff.cap);
        let uncounted = |wait: Duration, error: PublishError| {
            let wait = wait.min(MAX_OUTAGE_WAIT);
            Verdict::Defer { delay: wait / 2 + jitter(wait / 2), error: error.to_string() }
        };

        let mut verdict = match outcome {
            Outcome::Defer { reason, .. } if reason.origin() == Origin::InvalidPayload => uncounted(growing, reason),
            Outcome::Defer { .. } => return self.verdict(message, outcome, wait),
            Outcome::Unavailable { trouble: Trouble::Network, error } => uncounted(wait, error),
            Outcome::Unavailable { error, .. } => uncounted(growing, error),
            // one counted failure may be the start of a second outage
            outcome => Self { max_attempts: self.max_attempts.max(2), ..*self }.verdict(message, outcome, wait)?,
        };

        if let Verdict::Backoff { error, .. } | Verdict::Defer { error, .. } = &mut verdict {
            *error = clean(&format!("{HANDLER_FAILED}{error}"));
        }
        Some(verdict)
    }
}

/// The reason of a deferral, without the prefix that its stored error has.
pub(crate) fn deferral_reason(error: &str) -> &str {
    error.strip_prefix(DEFERRED).unwrap_or(error)
}

/// The part of an error that may appear in logs, spans and outage records.
pub(crate) fn without_response(error: &str) -> &str {
    error.split_once(RESPONSE).map_or(error, |(cause, _)| cause)
}

/// A stored error without the dispatcher's verdict on it, so that it reads the same before and
/// after the last attempt.
pub(crate) fn without_verdict(error: &str) -> &str {
    let exhausted = error.strip_prefix("retries exhausted after ").and_then(|rest| rest.split_once(" attempts: "));
    let retried = [HANDLER_FAILED, UNAVAILABLE].iter().find_map(|start| error.strip_prefix(start));
    exhausted.map(|(_, cause)| cause).or(retried).unwrap_or(error)
}

/// A text that any row can hold: no NUL (PostgreSQL refuses it), at most [`MAX_ERROR_CHARS`] characters. A
/// finalize must not fail because of the failure it reports. Its URLs lose their secrets.
pub(crate) fn clean(text: &str) -> String {
    without_url_secrets(text).chars().filter(|c| *c != '\0').take(MAX_ERROR_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(attempts: i32, age: Duration) -> Message {
        Message {
            id: 7,
            lease_version: 3,
            attempts,
            aggregate_type: "order".into(),
            aggregate_id: "order-7".into(),
            event_type: "OrderPlaced".into(),
            payload: "{}".into(),
            headers_json: "{}".into(),
            first_tried: None,
            created_at: chrono::DateTime::UNIX_EPOCH,
            age,
            ..Message::default()
        }
    }

    fn verdict(attempts: i32, outcome: Outcome) -> Option<Verdict> {
        Patience::default().verdict(&message(attempts, Duration::ZERO), outcome, Duration::ZERO)
    }

    #[test]
    fn a_published_message_is_done_and_keeps_what_the_broker_said() {
        let outcome = Outcome::Published { broker_message_id: Some("m".into()), broker_sequence: Some("1".into()) };
        let done = Verdict::Done { broker_message_id: Some("m".into()), broker_sequence: Some("1".into()) };
        assert_eq!(verdict(1, outcome), Some(done));
    }

    #[test]
    fn a_failing_message_backs_off_until_its_last_attempt_and_is_dead_then() {
        let failure = || Outcome::Backoff { error: "throttled entry".into() };
        for attempts in 1..12 {
            let Some(Verdict::Backoff { delay, error }) = verdict(attempts, failure()) else {
                panic!("attempt {attempts} is not the last");
            };
            assert!(delay <= Backoff::default().ceiling(attempts as u32));
            assert_eq!(error, "throttled entry");
        }
        for attempts in [12, 13, i32::MAX] {
            let error = format!("retries exhausted after {attempts} attempts: throttled entry");
            assert_eq!(verdict(attempts, failure()), Some(Verdict::Dead { error }));
        }
    }

    #[test]
    fn jitter_only_lengthens_a_deferral() {
        let asked = Duration::from_secs(30);
        let delay = |_| match verdict(1, Outcome::Defer { delay: asked, reason: PublishError::default() }) {
            Some(Verdict::Defer { delay, .. }) => delay,
            other => panic!("{other:?} is no deferral"),
        };

        let delays: std::collections::BTreeSet<_> = (0..100).map(delay).collect();
        assert!(delays.iter().all(|delay| (asked..=Duration::from_secs(36)).contains(delay)));
        assert!(delays.len() > 1);
    }

    #[test]
    fn a_deferral_ends_at_the_maximum_age_and_then_dies() {
        let patience = Patience::default();
        let defer = || Outcome::Defer { delay: Duration::MAX, reason: "no account yet".into() };
        assert_eq!(
            patience.verdict(&message(9, Duration::from_hours(20)), defer(), Duration::ZERO),
            Some(Verdict::Defer { delay: Duration::from_hours(4), error: "deferred: no account yet".into() })
        );
        assert_eq!(
            patience.verdict(&message(1, patience.max_defer_age), defer(), Duration::ZERO),
            Some(Verdict::Dead { error: "deferred past the maximum age of 1day: no account yet".into() })
        );
    }

    #[test]
    fn a_permanent_failure_is_dead_at_the_first_attempt() {
        let outcome = Outcome::Permanent { error: "illegal character".into() };
        assert_eq!(verdict(1, outcome), Some(Verdict::Dead { error: "illegal character".into() }));
    }

    #[test]
    fn an_outage_refunds_the_attempt_whatever_the_count_and_the_age() {
        for attempts in [1, 12, 1_000] {
            let old = message(attempts, Duration::from_hours(8760));
            let outcome = Outcome::Unavailable { trouble: Trouble::Network, error: "connection refused".into() };
            let Some(Verdict::Defer { delay, error }) =
                Patience::default().verdict(&old, outcome, Duration::from_hours(1))
            else {
                panic!("an outage killed a message at attempt {attempts}");
            };
            assert!(delay <= MAX_OUTAGE_WAIT);
            assert_eq!(error, "destination unavailable: connection refused");
        }
    }

    #[test]
    fn an_unclassified_failure_and_a_message_that_was_not_tried_have_no_verdict() {
        assert_eq!(verdict(1, Outcome::Unclassified { error: "?".into() }), None);
        assert_eq!(verdict(1, Outcome::Untried), None);
    }

    #[test]
    fn the_delay_after_an_unattributed_failure_grows_to_a_bound() {
        for (failing_for, most) in [(0, 1), (8, 8), (86_400, 30)] {
            let message = Message { first_tried: Some(Duration::from_secs(failing_for)), ..message(1, Duration::ZERO) };
            let outcome = Outcome::Unavailable { trouble: Trouble::Internal, error: PublishError::default() };
            let verdict = Patience::default().handler_verdict(&message, outcome, Duration::ZERO);
            let most = Duration::from_secs(most);
            assert!(matches!(verdict, Some(Verdict::Defer { delay, .. }) if (most / 2..=most).contains(&delay)));
        }
    }

    #[test]
    fn an_error_text_is_stored_short_and_without_nul() {
        let huge = "\0é".repeat(1_000_000);
        let Some(Verdict::Dead { error }) = verdict(1, Outcome::Permanent { error: huge.into() }) else {
            panic!("not dead")
        };
        assert_eq!(error, "é".repeat(MAX_ERROR_CHARS));
    }
}
