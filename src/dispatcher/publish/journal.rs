//! The journal: one line of the log for each message that was tried. What went well is reported at `debug`, since there is much
//! of it; what needs a person, each time; what will be tried again, once in a while.

use crate::message::Message;
use crate::model::outcome::{HANDLER_FAILED, Verdict, without_response};
use crate::telemetry::repeated::{Repeated, repeated};

#[derive(Debug, Default)]
pub(super) struct Journal {
    backoff: Repeated,
    unclassified: Repeated,
    unattributed: Repeated,
}

impl Journal {
    /// What became of a message. `outcome` is the class.
    pub(super) fn report(&self, message: &Message, outcome: &'static str, verdict: &Verdict) {
        let Message { id, lease_version, attempts, aggregate_id, .. } = message;
        match verdict {
            Verdict::Done { broker_message_id, broker_sequence } => tracing::debug!(
                message.id = id,
                aggregate.id = aggregate_id,
                lease.version = lease_version,
                attempts,
                broker.message.id = broker_message_id,
                broker.sequence = broker_sequence,
                "published"
            ),
            Verdict::Backoff { delay, error } => repeated!(
                self.backoff,
                warn,
                message.id = id,
                aggregate.id = aggregate_id,
                lease.version = lease_version,
                attempts,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                "attempt failed; the message is retried after a backoff"
            ),
            Verdict::Defer { delay, error } if error.starts_with(HANDLER_FAILED) => repeated!(
                self.unattributed,
                warn,
                message.id = id,
                aggregate.id = aggregate_id,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                "the handler failed; the message is retried without spending an attempt"
            ),
            // the breaker reports an outage, once for all of its messages
            Verdict::Defer { delay, error } => tracing::debug!(
                message.id = id,
                aggregate.id = aggregate_id,
                lease.version = lease_version,
                outcome,
                delay_seconds = delay.as_secs_f64(),
                error = without_response(error),
                "not published; this does not count as an attempt"
            ),
            Verdict::Dead { error } => tracing::error!(
                message.id = id,
                aggregate.id = aggregate_id,
                lease.version = lease_version,
                attempts,
                error = without_response(error),
                "message is dead; its aggregate is gated until an operator resolves it"
            ),
        }
    }

    /// There is no verdict on it.
    pub(super) fn report_unclassified(&self, message: &Message, error: &str) {
        repeated!(
            self.unclassified,
            error,
            message.id = message.id,
            aggregate.id = message.aggregate_id,
            lease.version = message.lease_version,
            attempts = message.attempts,
            error = without_response(error),
            "unclassified failure; the message waits for its lease to expire"
        );
    }
}
