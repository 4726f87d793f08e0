//! What a dispatcher reports about itself, through the `metrics` facade: every name, its help, its labels and its buckets. A
//! process without a recorder pays nothing; [`Exporter`](crate::Exporter) is one for Prometheus.
//!
//! Every label value that can be known is there from the start, at zero, so that a first event is an increase. No label is
//! ever an aggregate, an error text or a queue's address: the number of series does not depend on what is sent.

mod record;

pub(crate) use record::*;

use crate::model::outcome::Trouble;

/// One metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Its name.
    pub name: &'static str,
    /// What it reports.
    pub help: &'static str,
    /// What kind it is.
    pub kind: Kind,
    /// What it is distinguished by.
    pub labels: &'static [Label],
    /// Whose it is.
    pub family: Family,
}

/// What kind a metric is.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// Only rises.
    Counter,
    /// Rises and falls.
    Gauge,
    /// Counts by size: the upper bounds of its buckets, ascending.
    Histogram(&'static [f64]),
}

/// A label.
#[derive(Clone, Copy, Debug)]
pub struct Label {
    /// Its name.
    pub name: &'static str,
    /// Every value it can have.
    pub values: Values,
}

/// The values of a label.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// These.
    Known(&'static [&'static str]),
    /// The names of the queues that this dispatcher sends to.
    Queues,
    /// The version of this program.
    Version,
}

/// Whose a metric is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// The process's own: to be summed over the fleet.
    Process,
    /// The table's, and the same in every process: the maximum over the fleet, never the sum.
    Table,
}

/// Milliseconds to the default publish timeout and beyond, in seconds.
const TIMES: &[f64] = &[0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
/// From a message that is sent at once to one that waited for an outage of a day, in seconds.
const AGES: &[f64] = &[
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3_600.0, 21_600.0,
    86_400.0,
];
/// A request of SQS has ten entries at most.
const ENTRIES: &[f64] = &[1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0, 8.0, 9.0, 10.0];
/// A request of SQS has a mebibyte at most.
const BYTES: &[f64] = &[1_024.0, 4_096.0, 16_384.0, 65_536.0, 131_072.0, 262_144.0, 524_288.0, 1_048_576.0];
/// Up to the most rows of one write.
const ROWS: &[f64] = &[1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0];
/// Twelve are the default's end.
const ATTEMPTS: &[f64] = &[1.0, 2.0, 3.0, 4.0, 6.0, 9.0, 12.0, 20.0, 50.0];

const CLASSES: &[&str] = &["published", "backoff", "defer", "permanent", "unavailable", "unclassified"];
/// What a status can be, in the order of the state machine.
pub(crate) const STATUSES: &[&str] = &["pending", "processing", "done", "dead"];
/// Attempts in the sample, and the label of each: `sample_take.sql` counts them in this order.
pub(crate) const ATTEMPTS_SPENT: &[&str] = &["0", "1", "2", "3", "4_to_6", "7_to_9", "10_or_more"];
const TROUBLES: &[&str] = &{
    let mut names = [""; Trouble::ALL.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = Trouble::ALL[at].as_str();
        at += 1;
    }
    names
};

const QUEUE: Label = Label { name: "queue", values: Values::Queues };
const CLASS: Label = Label { name: "class", values: Values::Known(CLASSES) };
const TROUBLE: Label = Label { name: "trouble", values: Values::Known(TROUBLES) };
const STATEMENT: Label = Label { name: "statement", values: Values::Known(&["finalize", "release"]) };

const fn own(name: &'static str, kind: Kind, labels: &'static [Label], help: &'static str) -> Metric {
    Metric { name, help, kind, labels, family: Family::Process }
}

const fn of_table(name: &'static str, labels: &'static [Label], help: &'static str) -> Metric {
    Metric { name, help, kind: Kind::Gauge, labels, family: Family::Table }
}

pub(crate) const BUILD_INFO: Metric = own(
    "outbox_build_info",
    Kind::Gauge,
    &[Label { name: "version", values: Values::Version }],
    "1, with the version of this program",
);
pub(crate) const MAX_ATTEMPTS: Metric =
    own("outbox_max_attempts", Kind::Gauge, &[], "Attempts after which a failing message is dead");
pub(crate) const CLAIMS: Metric = own(
    "outbox_claims_total",
    Kind::Counter,
    &[Label { name: "result", values: Values::Known(&["rows", "empty", "window_exhausted", "failed"]) }],
    "Claims that found messages, that saw everything due and found none, that saw a full window of waiting messages, that failed",
);
pub(crate) const CLAIM_DURATION: Metric = own(
    "outbox_claim_duration_seconds",
    Kind::Histogram(TIMES),
    &[],
    "Time of a claim, with the way to the database and back",
);
pub(crate) const CLAIMED: Metric = own("outbox_claimed_total", Kind::Counter, &[], "Messages claimed");
pub(crate) const HELD: Metric =
    own("outbox_messages_held", Kind::Gauge, &[], "Messages claimed and not finalized or released yet");
pub(crate) const REQUEST_ENTRIES: Metric =
    own("outbox_request_entries", Kind::Histogram(ENTRIES), &[QUEUE], "Messages in a publish request");
pub(crate) const REQUEST_BYTES: Metric =
    own("outbox_request_bytes", Kind::Histogram(BYTES), &[QUEUE], "Bytes of body and attributes in a publish request");
pub(crate) const IN_FLIGHT: Metric =
    own("outbox_requests_in_flight", Kind::Gauge, &[QUEUE], "Publish requests in flight");
pub(crate) const CONCURRENCY: Metric = own(
    "outbox_publish_concurrency",
    Kind::Gauge,
    &[QUEUE],
    "Most publish requests in flight just now; throttling shrinks it",
);
pub(crate) const PUBLISH_DURATION: Metric = own(
    "outbox_publish_duration_seconds",
    Kind::Histogram(TIMES),
    &[QUEUE, Label { name: "result", values: Values::Known(&["published", "partial", "failed", "timed_out"]) }],
    "Time of a publish request of which all was accepted, some, none, or that was not answered in time",
);
pub(crate) const OUTCOMES: Metric =
    own("outbox_outcomes_total", Kind::Counter, &[CLASS], "Messages that were tried, by what came of it");
pub(crate) const ATTEMPTS_SPENT_TOTAL: Metric = own(
    "outbox_attempts_spent_total",
    Kind::Counter,
    &[CLASS],
    "Attempts that stayed spent; of defer and unavailable always 0",
);
pub(crate) const MESSAGE_ATTEMPTS: Metric = own(
    "outbox_message_attempts",
    Kind::Histogram(ATTEMPTS),
    &[],
    "Attempts of a message, with this one, whenever one was spent on it",
);
pub(crate) const END_TO_END: Metric = own(
    "outbox_end_to_end_seconds",
    Kind::Histogram(AGES),
    &[QUEUE],
    "From created_at until the broker accepted the message",
);
pub(crate) const LAST_PUBLISH: Metric = own(
    "outbox_last_publish_timestamp_seconds",
    Kind::Gauge,
    &[QUEUE],
    "When the broker last accepted a message, by this machine's clock, seconds since 1970; 0 not yet",
);
pub(crate) const FINALIZE_DURATION: Metric = own(
    "outbox_finalize_duration_seconds",
    Kind::Histogram(TIMES),
    &[STATEMENT],
    "Time of one bulk write of results, or of one that hands messages back",
);
pub(crate) const FINALIZE_ROWS: Metric =
    own("outbox_finalize_rows", Kind::Histogram(ROWS), &[STATEMENT], "Rows of such a write");
pub(crate) const RELEASED: Metric =
    own("outbox_released_total", Kind::Counter, &[], "Messages handed back untried, attempt refunded");
pub(crate) const LEASE_LOST: Metric =
    own("outbox_lease_lost_total", Kind::Counter, &[], "Messages whose finalize or release found the lease taken over");
pub(crate) const REAPED: Metric = own(
    "outbox_reaped_total",
    Kind::Counter,
    &[],
    "Messages declared dead because their lease ran out with no attempts left",
);
pub(crate) const PARKED: Metric = own(
    "outbox_parked_total",
    Kind::Counter,
    &[],
    "Messages parked: they wait behind others, and claims do not scan them any more",
);
pub(crate) const STRANDED_HEADS: Metric = own(
    "outbox_stranded_heads_total",
    Kind::Counter,
    &[],
    "Heads found parked with nothing in front of them, and made ready; only a change by hand leaves one",
);
pub(crate) const ORDER_GAPS: Metric = own(
    "outbox_order_gaps_total",
    Kind::Counter,
    &[],
    "Messages not accepted in a request in which a later one of the same aggregate was",
);
pub(crate) const ORDER_INVERSIONS: Metric = own(
    "outbox_order_inversions_total",
    Kind::Counter,
    &[],
    "Messages committed after a later one of the same aggregate had been sent; never under the order guard",
);
pub(crate) const DEDUP_WINDOW_EXCEEDED: Metric = own(
    "outbox_dedup_window_exceeded_total",
    Kind::Counter,
    &[],
    "Messages sent again later than 5 minutes after their first try: a consumer may see these twice",
);
pub(crate) const UNSAFE_ATTRIBUTES: Metric = own(
    "outbox_unsafe_attribute_messages_total",
    Kind::Counter,
    &[QUEUE, Label { name: "filter", values: Values::Known(&["attributes", "body", "unknown", "none"]) }],
    "Messages that SNS accepted with an attribute value for which a filter policy may drop them",
);
pub(crate) const BREAKER_STATE: Metric =
    own("outbox_breaker_state", Kind::Gauge, &[QUEUE], "0 closed, 1 half open, 2 open");
pub(crate) const BREAKER_OPENINGS: Metric =
    own("outbox_breaker_openings_total", Kind::Counter, &[QUEUE, TROUBLE], "How often the breaker opened");
pub(crate) const DESTINATION_TROUBLE: Metric = own(
    "outbox_destination_trouble_total",
    Kind::Counter,
    &[QUEUE, TROUBLE],
    "Requests that a queue did not take; throttled ones are among them",
);
pub(crate) const ROUTE_CONFLICTS: Metric = own(
    "outbox_route_conflicts",
    Kind::Gauge,
    &[],
    "Routes not in use because a running dispatcher sends the same aggregate type to another destination",
);
pub(crate) const WAKEUPS: Metric = own(
    "outbox_wakeups_total",
    Kind::Counter,
    &[Label {
        name: "reason",
        values: Values::Known(&[
            "poll",
            "lane_ended",
            "breaker_closed",
            "probe_due",
            "unparked",
            "enqueued",
            "answered",
        ]),
    }],
    "What ended a wait of the claimer",
);
pub(crate) const CONNECTIONS: Metric = own(
    "outbox_database_connections",
    Kind::Gauge,
    &[Label { name: "state", values: Values::Known(&["idle", "used"]) }],
    "Connections of the pool",
);
pub(crate) const CONNECTIONS_MAX: Metric =
    own("outbox_database_connections_max", Kind::Gauge, &[], "Most connections the pool opens");

pub(crate) const MESSAGES: Metric = of_table(
    "outbox_messages",
    &[Label { name: "status", values: Values::Known(STATUSES) }],
    "Messages by status; beyond 10,000 an estimate",
);
pub(crate) const PARKED_MESSAGES: Metric =
    of_table("outbox_parked_messages", &[], "Pending messages that are parked; beyond 10,000 an estimate");
pub(crate) const OLDEST_PENDING: Metric = of_table(
    "outbox_oldest_pending_age_seconds",
    &[],
    "Age, since created_at, of the oldest message that is in processing, or pending and not parked; 0 there is none",
);
pub(crate) const OLDEST_DUE: Metric = of_table(
    "outbox_oldest_due_age_seconds",
    &[],
    "For how long the message that waits longest could have been claimed; 0 there is none",
);
pub(crate) const EXPIRED_LEASES: Metric = of_table(
    "outbox_expired_leases",
    &[],
    "Messages in processing whose lease ran out and that nobody took over yet; up to 10,000",
);
pub(crate) const BY_ATTEMPTS: Metric = of_table(
    "outbox_messages_by_attempts",
    &[Label { name: "attempts", values: Values::Known(ATTEMPTS_SPENT) }],
    "Messages that are ready or in processing, by attempts spent; a sample where there are many",
);
pub(crate) const HIGHEST_ATTEMPTS: Metric =
    of_table("outbox_highest_attempts", &[], "Most attempts among messages that are ready or in processing");
pub(crate) const GATED: Metric =
    of_table("outbox_gated_aggregates", &[], "Aggregates with a dead message; of at most 10,000 dead messages");
pub(crate) const HELD_AGGREGATES: Metric =
    of_table("outbox_held_aggregates", &[], "Aggregates that a person holds, by a hold of their own; up to 10,000");
pub(crate) const BEHIND_GATES: Metric =
    of_table("outbox_waiting_behind_gates", &[], "Messages that wait behind dead ones; up to 10,000");
pub(crate) const OLDEST_GATE: Metric = of_table(
    "outbox_oldest_gate_age_seconds",
    &[],
    "Age, since created_at, of the oldest dead message; 0 there is none",
);
pub(crate) const OLDEST_DONE: Metric =
    of_table("outbox_oldest_done_age_seconds", &[], "Since when the oldest done message is done; 0 there is none");
pub(crate) const PURGED: Metric = Metric {
    kind: Kind::Counter,
    ..of_table("outbox_purged_total", &[], "Done messages that were deleted, by whichever process")
};
pub(crate) const UNROUTED_TYPES: Metric =
    of_table("outbox_unrouted_aggregate_types", &[], "Aggregate types of messages for which a dispatcher has no route");
pub(crate) const SAMPLED_AT: Metric = of_table(
    "outbox_sample_timestamp_seconds",
    &[],
    "When the table was last sampled, by the database's clock, seconds since 1970; 0 not yet",
);
pub(crate) const SAMPLE_DURATION: Metric = of_table("outbox_sample_duration_seconds", &[], "How long that took");

/// Every metric there is.
pub const ALL: [Metric; 50] = [
    BUILD_INFO,
    MAX_ATTEMPTS,
    CLAIMS,
    CLAIM_DURATION,
    CLAIMED,
    HELD,
    REQUEST_ENTRIES,
    REQUEST_BYTES,
    IN_FLIGHT,
    CONCURRENCY,
    PUBLISH_DURATION,
    OUTCOMES,
    ATTEMPTS_SPENT_TOTAL,
    MESSAGE_ATTEMPTS,
    END_TO_END,
    LAST_PUBLISH,
    FINALIZE_DURATION,
    FINALIZE_ROWS,
    RELEASED,
    LEASE_LOST,
    REAPED,
    PARKED,
    STRANDED_HEADS,
    ORDER_GAPS,
    ORDER_INVERSIONS,
    DEDUP_WINDOW_EXCEEDED,
    UNSAFE_ATTRIBUTES,
    BREAKER_STATE,
    BREAKER_OPENINGS,
    DESTINATION_TROUBLE,
    ROUTE_CONFLICTS,
    WAKEUPS,
    CONNECTIONS,
    CONNECTIONS_MAX,
    MESSAGES,
    PARKED_MESSAGES,
    OLDEST_PENDING,
    OLDEST_DUE,
    EXPIRED_LEASES,
    BY_ATTEMPTS,
    HIGHEST_ATTEMPTS,
    GATED,
    HELD_AGGREGATES,
    BEHIND_GATES,
    OLDEST_GATE,
    OLDEST_DONE,
    PURGED,
    UNROUTED_TYPES,
    SAMPLED_AT,
    SAMPLE_DURATION,
];
