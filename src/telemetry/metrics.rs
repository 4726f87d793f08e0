//! Names, help, labels and buckets of a dispatcher's metrics. They use the `metrics` facade and
//! cost nothing without a recorder, such as [`Exporter`](crate::Exporter).
//!
//! Series with known label values start at zero, so the first event shows as an increase. Labels
//! never contain an aggregate, an error message or a queue URL, so cardinality does not depend on
//! traffic. One exception is the single series of `outbox_guard_wait_info`, which only the
//! [`Exporter`](crate::Exporter) has. The other is `outbox_discarded_total`, with about 500 event
//! types at most.

mod guard_wait;
mod record;

pub(crate) use guard_wait::*;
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
    /// Its labels.
    pub labels: &'static [Label],
    /// Its scope.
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
    /// A fixed set. Empty if the value is read from the database or the configuration.
    Known(&'static [&'static str]),
    /// The names of the queues that this dispatcher sends to.
    Queues,
    /// The version of this program.
    Version,
}

/// The scope of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// Per process. Aggregate across dispatchers with `sum`.
    Process,
    /// Per table, and equal in every process. Aggregate those of one outbox with `max`, never `sum`.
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
const CONTRADICTION: Label = Label { name: "kind", values: Values::Known(&["unapplied", "refused"]) };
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
    "Always 1, labelled with the program version",
);
const SOURCE_INFO: Metric = own(
    "outbox_source_info",
    Kind::Gauge,
    &[
        Label { name: "source", values: Values::Known(&[]) },
        Label { name: "database", values: Values::Known(&[]) },
        Label { name: "schema", values: Values::Known(&[]) },
        Label { name: "kind", values: Values::Known(&[]) },
    ],
    "Always 1, labelled with the identity of the outbox or inbox",
);
pub(crate) const MAX_ATTEMPTS: Metric =
    own("outbox_max_attempts", Kind::Gauge, &[], "Attempts after which a failing message is dead");
pub(crate) const CLAIMS: Metric = own(
    "outbox_claims_total",
    Kind::Counter,
    &[Label { name: "result", values: Values::Known(&["rows", "empty", "window_exhausted", "failed"]) }],
    "Claims by result: found messages, found nothing due, scanned a full window of blocked messages, or failed",
);
pub(crate) const CLAIM_DURATION: Metric = own(
    "outbox_claim_duration_seconds",
    Kind::Histogram(TIMES),
    &[],
    "Claim duration, including the database round trip",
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
    "Current limit on publish requests in flight; it follows a handler's capacity, and throttling lowers it",
);
pub(crate) const BOTTLENECK: Metric = own(
    "outbox_bottleneck_ratio",
    Kind::Gauge,
    &[QUEUE, Label { name: "bottleneck", values: Values::Known(&["handler", "database"]) }],
    "Share of the last seconds in which a handler's messages waited for the handler, or for the database",
);
pub(crate) const PUBLISH_DURATION: Metric = own(
    "outbox_publish_duration_seconds",
    Kind::Histogram(TIMES),
    &[QUEUE, Label { name: "result", values: Values::Known(&["published", "partial", "failed", "timed_out"]) }],
    "Publish request duration by result: all, some or no messages accepted, or timed out",
);
pub(crate) const OUTCOMES: Metric =
    own("outbox_outcomes_total", Kind::Counter, &[CLASS], "Publish outcomes of messages, by class");
pub(crate) const ATTEMPTS_SPENT_TOTAL: Metric = own(
    "outbox_attempts_spent_total",
    Kind::Counter,
    &[CLASS],
    "Attempts counted toward the maximum; always 0 for defer and unavailable",
);
pub(crate) const MESSAGE_ATTEMPTS: Metric = own(
    "outbox_message_attempts",
    Kind::Histogram(ATTEMPTS),
    &[],
    "Attempt number of a message, observed at each counted attempt",
);
pub(crate) const END_TO_END: Metric = own(
    "outbox_end_to_end_seconds",
    Kind::Histogram(AGES),
    &[QUEUE],
    "Time from when a message first became due until the broker accepted it",
);
pub(crate) const LAST_PUBLISH: Metric = own(
    "outbox_last_publish_timestamp_seconds",
    Kind::Gauge,
    &[QUEUE],
    "Unix time at which the broker last accepted a message, by the local clock; 0 if never",
);
pub(crate) const FINALIZE_DURATION: Metric = own(
    "outbox_finalize_duration_seconds",
    Kind::Histogram(TIMES),
    &[STATEMENT],
    "Duration of a finalize or release statement",
);
pub(crate) const FINALIZE_ROWS: Metric =
    own("outbox_finalize_rows", Kind::Histogram(ROWS), &[STATEMENT], "Rows per finalize or release statement");
pub(crate) const RELEASED: Metric =
    own("outbox_released_total", Kind::Counter, &[], "Messages released unsent; does not count as an attempt");
pub(crate) const LEASE_LOST: Metric =
    own("outbox_lease_lost_total", Kind::Counter, &[], "Messages whose finalize or release found the lease taken over");
pub(crate) const REAPED: Metric = own(
    "outbox_reaped_total",
    Kind::Counter,
    &[],
    "Messages marked dead because their lease expired with no attempts left",
);
pub(crate) const PARKED: Metric = own(
    "outbox_parked_total",
    Kind::Counter,
    &[],
    "Messages parked behind earlier ones, so that claims no longer scan them",
);
pub(crate) const STRANDED_HEADS: Metric = own(
    "outbox_stranded_heads_total",
    Kind::Counter,
    &[],
    "Parked heads that were made ready again; only manual changes leave a head parked",
);
pub(crate) const ORDER_GAPS: Metric = own(
    "outbox_order_gaps_total",
    Kind::Counter,
    &[],
    "Messages rejected in a request that delivered a later message of the same aggregate, unless an inbox is known to wait",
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
    "Messages resent more than 5 minutes after their first attempt; consumers may see duplicates",
);
pub(crate) const UNSAFE_ATTRIBUTES: Metric = own(
    "outbox_unsafe_attribute_messages_total",
    Kind::Counter,
    &[QUEUE],
    "Messages that SNS accepted with a type that no filter policy can match, while the topic's filters could not be read",
);
pub(crate) const UNLINKED: Metric = own(
    "outbox_unlinked_messages_total",
    Kind::Counter,
    &[QUEUE],
    "Ordered messages sent to SQS or SNS without the link by which an inbox notices the loss of their predecessor",
);
pub(crate) const BREAKER_STATE: Metric =
    own("outbox_breaker_state", Kind::Gauge, &[QUEUE], "0 closed, 1 half open, 2 open");
pub(crate) const BREAKER_OPENINGS: Metric =
    own("outbox_breaker_openings_total", Kind::Counter, &[QUEUE, TROUBLE], "Times the circuit breaker opened");
pub(crate) const DESTINATION_TROUBLE: Metric = own(
    "outbox_destination_trouble_total",
    Kind::Counter,
    &[QUEUE, TROUBLE],
    "Requests that a destination did not accept, including throttled ones",
);
pub(crate) const ROUTE_CONFLICTS: Metric = own(
    "outbox_route_conflicts",
    Kind::Gauge,
    &[],
    "Routes not in use because a running dispatcher sends the same aggregate type to another destination",
);
pub(crate) const PAUSED: Metric = own(
    "outbox_paused",
    Kind::Gauge,
    &[],
    "1 while this process does not send or receive, because its database has moved or is a copy",
);
pub(crate) const INBOX_SHARED: Metric = own(
    "outbox_inbox_shared",
    Kind::Gauge,
    &[],
    "1 while a Rust service with another name and other queues handles the same inbox, unless `share_inbox` allows it",
);
pub(crate) const DISCARDED_WITH_FUNCTION: Metric = own(
    "outbox_discarded_with_function",
    Kind::Gauge,
    &[],
    "Messages discarded since this Rust service started, whose type has a function and is still not in the inbox's list",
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
            "received",
        ]),
    }],
    "Wakeups of the claimer, by cause",
);
pub(crate) const CONNECTIONS: Metric = own(
    "outbox_database_connections",
    Kind::Gauge,
    &[Label { name: "state", values: Values::Known(&["idle", "used"]) }],
    "Connections in the database pool",
);
pub(crate) const CONNECTIONS_MAX: Metric =
    own("outbox_database_connections_max", Kind::Gauge, &[], "Maximum size of the database pool");
pub(crate) const RECEIVED: Metric = own(
    "outbox_received_total",
    Kind::Counter,
    &[Label { name: "result", values: Values::Known(&["stored", "duplicate", "gated"]) }],
    "Messages that a receiver stored, dropped as duplicates, or stored as gates",
);
pub(crate) const RECEIVE_FAILURES: Metric = own(
    "outbox_receive_failures_total",
    Kind::Counter,
    &[Label { name: "step", values: Values::Known(&["receive", "store", "delete", "commit"]) }],
    "Failed requests and statements of a receiver",
);
pub(crate) const RECEIVER_PAUSED: Metric =
    own("outbox_receiver_paused", Kind::Gauge, &[], "Receivers that take no messages because of a failure");
/// Only a Kafka receiver exports it.
const TOPIC: Label = Label { name: "queue", values: Values::Known(&[]) };
const RECEIVER_LAG: Metric = own(
    "outbox_receiver_lag_messages",
    Kind::Gauge,
    &[TOPIC],
    "Records of a Kafka topic that the inbox has not stored yet, also behind an open transaction; equal in all of its receivers",
);
const RECORDS_EXPIRED: Metric = own(
    "outbox_receive_expired_total",
    Kind::Counter,
    &[TOPIC],
    "Offsets that a Kafka topic's retention deleted before they were read",
);

pub(crate) const MESSAGES: Metric = of_table(
    "outbox_messages",
    &[Label { name: "status", values: Values::Known(STATUSES) }],
    "Messages by status; estimated above 10,000",
);
pub(crate) const PARKED_MESSAGES: Metric =
    of_table("outbox_parked_messages", &[], "Parked pending messages; estimated above 10,000");
pub(crate) const OLDEST_PENDING: Metric = of_table(
    "outbox_oldest_pending_age_seconds",
    &[],
    "Age of the oldest message that is processing, or pending and not parked, since it first became due; 0 if none",
);
pub(crate) const OLDEST_DUE: Metric =
    of_table("outbox_oldest_due_age_seconds", &[], "Longest time that a waiting message has been claimable; 0 if none");
pub(crate) const EXPIRED_LEASES: Metric = of_table(
    "outbox_expired_leases",
    &[],
    "Processing messages whose lease has expired and was not taken over yet; capped at 10,000",
);
pub(crate) const BY_ATTEMPTS: Metric = of_table(
    "outbox_messages_by_attempts",
    &[Label { name: "attempts", values: Values::Known(ATTEMPTS_SPENT) }],
    "Ready or processing messages by attempt count; sampled if there are many",
);
pub(crate) const HIGHEST_ATTEMPTS: Metric =
    of_table("outbox_highest_attempts", &[], "Highest attempt count among ready or processing messages");
pub(crate) const GATED: Metric = of_table(
    "outbox_gated_aggregates",
    &[],
    "Aggregates with a dead message, unless they only wait for a predecessor; capped at about 10,000",
);
pub(crate) const WAITING_AGGREGATES: Metric =
    of_table("outbox_waiting_aggregates", &[], "Aggregates of an inbox that wait for a message that it lacks");
pub(crate) const OLDEST_WAIT: Metric = of_table(
    "outbox_oldest_wait_age_seconds",
    &[],
    "Longest time that an aggregate of an inbox had waited for a predecessor at the last sample; 0 if none",
);
pub(crate) const HELD_AGGREGATES: Metric =
    of_table("outbox_held_aggregates", &[], "Aggregates held individually by an operator; capped at 10,000");
pub(crate) const BEHIND_GATES: Metric = of_table(
    "outbox_waiting_behind_gates",
    &[],
    "Messages behind a gate or a wait for a predecessor; capped at 10,000",
);
const BLOCKED_STATE: Label = Label {
    name: "state",
    values: Values::Known(&["dead", "failing", "deferred", "held", "no_route", "outage", "scheduled"]),
};
pub(crate) const BLOCKED: Metric = of_table(
    "outbox_blocked_aggregates",
    &[BLOCKED_STATE],
    "Aggregates whose head does not move, by the reason; capped at about 10,000",
);
pub(crate) const BEHIND_BLOCKED: Metric = of_table(
    "outbox_waiting_behind_blocked",
    &[BLOCKED_STATE],
    "Messages waiting behind blocked heads; capped at 10,000",
);
pub(crate) const OLDEST_GATE: Metric = of_table(
    "outbox_oldest_gate_age_seconds",
    &[],
    "Age of the oldest dead message of the gated aggregates since it first became due; 0 if none",
);
pub(crate) const OLDEST_DONE: Metric =
    of_table("outbox_oldest_done_age_seconds", &[], "Time since the oldest done message was completed; 0 if none");
pub(crate) const PURGED: Metric =
    Metric { kind: Kind::Counter, ..of_table("outbox_purged_total", &[], "Done messages deleted by any process") };
pub(crate) const UNROUTED_TYPES: Metric =
    of_table("outbox_unrouted_aggregate_types", &[], "Aggregate types of messages for which a dispatcher has no route");
pub(crate) const BROKEN_ADOPTIONS: Metric =
    of_table("outbox_broken_adoptions", &[], "Adopted tables whose new rows are not all forwarded");
pub(crate) const GAPS: Metric =
    of_table("outbox_receive_gaps", &[], "Gaps in an inbox's Kafka partitions that no operator has acknowledged");
pub(crate) const DISCARDED: Metric = Metric {
    kind: Kind::Counter,
    ..of_table(
        "outbox_discarded_total",
        &[Label { name: "event_type", values: Values::Known(&[]) }],
        "Messages that an inbox has discarded, because its list lacks their type; types after the first 500 count as `*`",
    )
};
pub(crate) const NEW_DISCARDED_TYPES: Metric = of_table(
    "outbox_new_discarded_types",
    &[],
    "Event types that an inbox has discarded, and that are neither in its list nor acknowledged",
);
pub(crate) const UNHANDLED_EVENTS: Metric = of_table(
    "outbox_unhandled_events",
    &[],
    "A provider's events that were skipped because their type had no function, until they are unskipped or acknowledged",
);
pub(crate) const CHANGED_REPEATS: Metric = of_table(
    "outbox_changed_repeats",
    &[],
    "Dropped repeats of a provider's events that had another body, for as long as the inbox keeps their records",
);
pub(crate) const WAITING_MOVES: Metric =
    of_table("outbox_waiting_moves", &[], "Aggregates whose messages wait under a hold of `outbox move`");
const OWED: Metric = of_table(
    "outbox_owed_messages",
    &[QUEUE],
    "Done messages that an inbox of a direct route has not got yet; capped at about 10,000",
);
const OLDEST_OWED: Metric = of_table(
    "outbox_oldest_owed_age_seconds",
    &[QUEUE],
    "Longest time that an inbox of a direct route has been owed a message; 0 if none",
);
const HEALED: Metric = Metric {
    kind: Kind::Counter,
    ..of_table(
        "outbox_healed_messages_total",
        &[QUEUE],
        "Messages that an inbox of a direct route had lost, and was sent again",
    )
};
const HEALED_AT: Metric = of_table(
    "outbox_healed_timestamp_seconds",
    &[QUEUE],
    "When a loss of an inbox of a direct route was last healed; 0 if never",
);
const AWAITING_RESTORE: Metric = of_table(
    "outbox_awaiting_restore",
    &[QUEUE],
    "1 while an inbox of a direct route has lost commits and waits for an operator",
);
pub(crate) const GUARD_WAITERS: Metric =
    of_table("outbox_guard_waiters", &[], "Transactions that have waited over a second for the order guard");
pub(crate) const LONGEST_GUARD_WAIT: Metric =
    of_table("outbox_longest_guard_wait_seconds", &[], "The longest current wait for the order guard; 0 if none");
const GUARD_WAIT_INFO: Metric = of_table(
    "outbox_guard_wait_info",
    &[
        Label { name: "aggregate", values: Values::Known(&[]) },
        Label { name: "waiters", values: Values::Known(&[]) },
        Label { name: "holder", values: Values::Known(&[]) },
    ],
    "One series: 1 and labelled with the longest wait for the order guard if that has lasted 30 s, otherwise 0",
);
pub(crate) const CONTRADICTED: Metric = of_table(
    "outbox_contradicted_messages",
    &[CONTRADICTION],
    "Messages of an inbox whose response and record disagree, and that nobody has resolved; capped at 10,000",
);
const CONTRADICTIONS: Metric = own(
    "outbox_contradictions_total",
    Kind::Counter,
    &[CONTRADICTION],
    "Responses of a handler that its record contradicted. Successes count only with --require-apply",
);
const GROUP_EVENTS: Metric = own(
    "outbox_group_events",
    Kind::Histogram(&[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0]),
    &[],
    "Events of each committed transaction that Rust functions have shared",
);
const GROUP_FALLBACKS: Metric = own(
    "outbox_group_fallbacks_total",
    Kind::Counter,
    &[Label { name: "reason", values: Values::Known(Fallback::LABELS) }],
    "Groups that could not share a transaction as planned, by reason",
);
pub(crate) const SAMPLED_AT: Metric = of_table(
    "outbox_sample_timestamp_seconds",
    &[],
    "Unix time of the last table sample, by the database clock; 0 if never",
);
pub(crate) const SAMPLE_DURATION: Metric =
    of_table("outbox_sample_duration_seconds", &[], "Duration of the last table sample");
const SAMPLE_INTERVAL: Metric =
    own("outbox_sample_interval_seconds", Kind::Gauge, &[], "The configured interval between table samples");
pub(crate) const RETENTION: Metric = own(
    "outbox_retention_seconds",
    Kind::Gauge,
    &[],
    "How long this process keeps done messages before it purges them; 0 if it purges none",
);

const RECONCILE_DIFFERENCES: Metric = own(
    "outbox_reconcile_differences",
    Kind::Gauge,
    &[Label { name: "kind", values: Values::Known(&["missing", "late", "gated", "unknown", "unapplied"]) }],
    "Messages that differed in the last comparison, full or short",
);
const RECONCILE_MESSAGES: Metric = own(
    "outbox_reconcile_messages",
    Kind::Gauge,
    &[Label { name: "result", values: Values::Known(&["compared", "not_compared"]) }],
    "Messages that the last full comparison read",
);
const RECONCILED_AT: Metric = own(
    "outbox_reconcile_timestamp_seconds",
    Kind::Gauge,
    &[],
    "Unix time of the last full comparison with a verdict, by the database clock; 0 if never",
);
const RECONCILE_INTERVAL: Metric = own(
    "outbox_reconcile_interval_seconds",
    Kind::Gauge,
    &[],
    "Interval between full comparisons; 0 without a schedule",
);
const RECONCILE_SHORT_AT: Metric = own(
    "outbox_reconcile_short_timestamp_seconds",
    Kind::Gauge,
    &[],
    "Unix time of the last short comparison, by the database clock; 0 if never",
);
const RECONCILE_SHORT_INTERVAL: Metric = own(
    "outbox_reconcile_short_interval_seconds",
    Kind::Gauge,
    &[],
    "Interval between short comparisons; 0 if they are off",
);
const RECONCILE_URL_MISSING: Metric = own(
    "outbox_reconcile_url_missing",
    Kind::Gauge,
    &[Label { name: "variable", values: Values::Known(&[]) }],
    "1 while a schedule lacks a valid URL of its consumer's database in this variable",
);
const RECONCILE_RECEIVERS_STOPPED: Metric = own(
    "outbox_reconcile_receivers_stopped",
    Kind::Gauge,
    &[],
    "1 while the inbox that a schedule compares has had receivers, and has none",
);

/// Every metric.
pub const CATALOG: &[Metric] = &[
    BUILD_INFO,
    SOURCE_INFO,
    MAX_ATTEMPTS,
    SAMPLE_INTERVAL,
    RETENTION,
    CLAIMS,
    CLAIM_DURATION,
    CLAIMED,
    HELD,
    REQUEST_ENTRIES,
    REQUEST_BYTES,
    IN_FLIGHT,
    CONCURRENCY,
    BOTTLENECK,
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
    UNLINKED,
    BREAKER_STATE,
    BREAKER_OPENINGS,
    DESTINATION_TROUBLE,
    ROUTE_CONFLICTS,
    PAUSED,
    INBOX_SHARED,
    DISCARDED_WITH_FUNCTION,
    WAKEUPS,
    CONNECTIONS,
    CONNECTIONS_MAX,
    RECEIVED,
    RECEIVE_FAILURES,
    RECEIVER_PAUSED,
    RECEIVER_LAG,
    RECORDS_EXPIRED,
    CONTRADICTIONS,
    GROUP_EVENTS,
    GROUP_FALLBACKS,
    RECONCILE_DIFFERENCES,
    RECONCILE_MESSAGES,
    RECONCILED_AT,
    RECONCILE_INTERVAL,
    RECONCILE_SHORT_AT,
    RECONCILE_SHORT_INTERVAL,
    RECONCILE_URL_MISSING,
    RECONCILE_RECEIVERS_STOPPED,
    MESSAGES,
    PARKED_MESSAGES,
    OLDEST_PENDING,
    OLDEST_DUE,
    EXPIRED_LEASES,
    BY_ATTEMPTS,
    HIGHEST_ATTEMPTS,
    GATED,
    WAITING_AGGREGATES,
    OLDEST_WAIT,
    HELD_AGGREGATES,
    BEHIND_GATES,
    BLOCKED,
    BEHIND_BLOCKED,
    OLDEST_GATE,
    OLDEST_DONE,
    PURGED,
    UNROUTED_TYPES,
    BROKEN_ADOPTIONS,
    GAPS,
    DISCARDED,
    NEW_DISCARDED_TYPES,
    UNHANDLED_EVENTS,
    CHANGED_REPEATS,
    WAITING_MOVES,
    OWED,
    OLDEST_OWED,
    HEALED,
    HEALED_AT,
    AWAITING_RESTORE,
    GUARD_WAITERS,
    LONGEST_GUARD_WAIT,
    GUARD_WAIT_INFO,
    CONTRADICTED,
    SAMPLED_AT,
    SAMPLE_DURATION,
];
