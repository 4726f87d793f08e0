//! What each stage reports, one function a thing that happens.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use metrics::{Counter, Gauge, Histogram, Label};
use tokio::time::Instant;

use super::{
    ATTEMPTS_SPENT_TOTAL, BOTTLENECK, BREAKER_OPENINGS, BREAKER_STATE, BUILD_INFO, CATALOG, CLAIM_DURATION, CLAIMED,
    CLAIMS, CONCURRENCY, CONNECTIONS, CONNECTIONS_MAX, DEDUP_WINDOW_EXCEEDED, DESTINATION_TROUBLE, END_TO_END,
    FINALIZE_DURATION, FINALIZE_ROWS, HELD, IN_FLIGHT, Kind, LAST_PUBLISH, LEASE_LOST, MAX_ATTEMPTS, MESSAGE_ATTEMPTS,
    Metric, ORDER_GAPS, ORDER_INVERSIONS, OUTCOMES, PARKED, PUBLISH_DURATION, REAPED, RECONCILE_DIFFERENCES,
    RECONCILE_INTERVAL, RECONCILE_MESSAGES, RECONCILED_AT, RELEASED, REQUEST_BYTES, REQUEST_ENTRIES, ROUTE_CONFLICTS,
    SOURCE_INFO, STRANDED_HEADS, Values, WAKEUPS,
};
use crate::model::bottleneck::{Bottleneck, HandlerLoad};
use crate::model::outcome::Trouble;
use crate::telemetry::scope::labelled;

/// A counter, gauge or histogram that also has the labels of the task's outbox, whoever's recorder it is.
macro_rules! series {
    ($kind:ident, $name:expr $(, $key:expr => $value:expr)* $(,)?) => {
        metrics::$kind!($name, labelled(vec![$(Label::new($key, $value)),*]))
    };
}

/// Gives an outbox that never starts a series to alert on.
pub(crate) fn not_sampled() {
    series!(gauge, "outbox_sample_timestamp_seconds").set(0);
}

/// Every series that does not depend on the queues, at zero.
pub(crate) fn start(max_attempts: u32, sample_interval: Duration) {
    for metric in CATALOG.iter().filter(|metric| !is_by_queue(metric)) {
        register(metric, "");
    }
    series!(gauge, BUILD_INFO.name, "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    series!(gauge, MAX_ATTEMPTS.name).set(f64::from(max_attempts));
    series!(gauge, super::SAMPLE_INTERVAL.name).set(sample_interval);
    route_conflicts(0);
    // The only values of these labels that are known in advance.
    discarded("*", 0);
    consumer_url_missing("", false);
}

/// The inbox's own count for one event type.
pub(crate) fn discarded(event_type: &str, messages: u64) {
    series!(counter, super::DISCARDED.name, "event_type" => event_type.to_owned()).absolute(messages);
}

pub(crate) fn contradiction(kind: &'static str) {
    series!(counter, super::CONTRADICTIONS.name, "kind" => kind).increment(1);
}

/// Why the events of a group have not shared one transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fallback {
    /// A function has failed or panicked.
    Error,
    /// A function has met another transaction's lock.
    Lock,
    Timeout,
    TransactionEnded,
    /// The group's record or commit has failed.
    Transaction,
    /// Some events need a rule that only `outbox_apply` has.
    Unusual,
    /// The set gives way after a conflict.
    Paused,
}

impl Fallback {
    /// In the order of the variants.
    pub(super) const LABELS: &[&str] =
        &["error", "lock", "timeout", "transaction_ended", "transaction", "unusual", "paused"];
}

pub(crate) fn group_commits(events: usize) {
    series!(histogram, super::GROUP_EVENTS.name).record(events as f64);
}

pub(crate) fn group_falls_back(reason: Fallback) {
    series!(counter, super::GROUP_FALLBACKS.name, "reason" => Fallback::LABELS[reason as usize]).increment(1);
}

/// Which outbox this process serves. Alerts compare it with the name that it is scraped under.
pub(crate) fn identified(source: String, database: String, schema: String, is_inbox: bool) {
    let kind = if is_inbox { "inbox" } else { "outbox" };
    series!(gauge, SOURCE_INFO.name, "source" => source, "database" => database, "schema" => schema, "kind" => kind)
        .set(1.0);
}

/// Every series of this queue, at zero.
pub(crate) fn queue_known(queue: &str) {
    for metric in CATALOG.iter().filter(|metric| is_by_queue(metric)) {
        register(metric, queue);
    }
}

/// Adds zero to every counter that `start` and `queue_known` have registered. A recorder with an idle timeout
/// then keeps it, or gets it back.
pub(crate) fn touch_counters(queues: &[&str]) {
    for counter in CATALOG.iter().filter(|metric| metric.kind == Kind::Counter) {
        if is_by_queue(counter) {
            for queue in queues {
                register(counter, queue);
            }
        } else {
            register(counter, "");
        }
    }
}

fn is_by_queue(metric: &Metric) -> bool {
    metric.labels.iter().any(|label| matches!(label.values, Values::Queues))
}

/// Registers every combination of labels. What another dispatcher of this process has counted stays.
fn register(metric: &Metric, queue: &str) {
    let mut series: Vec<Vec<(&'static str, String)>> = vec![Vec::new()];
    for label in metric.labels {
        let values: Vec<_> = match label.values {
            Values::Known(values) => values.to_vec(),
            Values::Queues => vec![queue],
            Values::Version => vec![env!("CARGO_PKG_VERSION")],
        };
        let with = |labels: &Vec<(&'static str, String)>| -> Vec<_> {
            values.iter().map(|value| [labels.as_slice(), &[(label.name, (*value).to_owned())]].concat()).collect()
        };
        series = series.iter().flat_map(with).collect();
    }
    for labels in series {
        let labels = labelled(labels.iter().map(Label::from).collect());
        match metric.kind {
            Kind::Counter => metrics::counter!(metric.name, labels).increment(0),
            Kind::Gauge => metrics::gauge!(metric.name, labels).increment(0.0),
            Kind::Histogram(_) => drop(metrics::histogram!(metric.name, labels)),
        }
    }
}

/// The counts stay absent until there is a result: zeros would resolve an alert after a restart.
pub(crate) fn reconcile_scheduled(interval: Duration) {
    series!(gauge, RECONCILE_INTERVAL.name).set(interval);
    register(&RECONCILED_AT, "");
}

/// `None` if short comparisons are off. The time is that of the last one, if there was any.
pub(crate) fn short_comparisons(interval: Option<Duration>, unix_time: Option<i64>) {
    series!(gauge, super::RECONCILE_SHORT_INTERVAL.name).set(interval.unwrap_or_default());
    series!(gauge, super::RECONCILE_SHORT_AT.name).set(unix_time.unwrap_or(0) as f64);
}

pub(crate) fn consumer_url_missing(variable: &str, is_missing: bool) {
    series!(gauge, super::RECONCILE_URL_MISSING.name, "variable" => variable.to_owned()).set(f64::from(is_missing));
}

pub(crate) fn receivers_stopped(have_stopped: bool) {
    series!(gauge, super::RECONCILE_RECEIVERS_STOPPED.name).set(f64::from(have_stopped));
}

pub(crate) fn differences_found(differences: &[(&'static str, u64)]) {
    for &(kind, messages) in differences {
        series!(gauge, RECONCILE_DIFFERENCES.name, "kind" => kind).set(messages as f64);
    }
}

pub(crate) fn reconciled(compared: u64, not_compared: u64, unix_time: i64) {
    for (result, messages) in [("compared", compared), ("not_compared", not_compared)] {
        series!(gauge, RECONCILE_MESSAGES.name, "result" => result).set(messages as f64);
    }
    series!(gauge, RECONCILED_AT.name).set(unix_time as f64);
}

pub(crate) fn received(stored: u64, duplicates: u64, gated: u64) {
    for (result, messages) in [("stored", stored), ("duplicate", duplicates), ("gated", gated)] {
        series!(counter, super::RECEIVED.name, "result" => result).increment(messages);
    }
}

pub(crate) fn receive_failed(step: &'static str) {
    series!(counter, super::RECEIVE_FAILURES.name, "step" => step).increment(1);
}

pub(crate) fn receivers_paused() -> Gauge {
    series!(gauge, super::RECEIVER_PAUSED.name)
}

#[cfg(feature = "kafka")]
pub(crate) fn receiver_lag(topic: &str, records: i64) {
    series!(gauge, super::RECEIVER_LAG.name, "queue" => format!("kafka:{topic}")).set(records as f64);
}

#[cfg(feature = "kafka")]
pub(crate) fn records_expired(topic: &str, offsets: u64) {
    series!(counter, super::RECORDS_EXPIRED.name, "queue" => format!("kafka:{topic}")).increment(offsets);
}

/// What a claim came to.
pub(crate) fn claim(result: &'static str, took: Duration, messages: usize) {
    series!(counter, CLAIMS.name, "result" => result).increment(1);
    series!(histogram, CLAIM_DURATION.name).record(took);
    series!(counter, CLAIMED.name).increment(messages as u64);
}

// What is counted for each message has its series at hand: to find one costs more than to count.

/// Messages that are held from now on; each is to be taken off the gauge again.
pub(crate) fn held(messages: usize) -> Gauge {
    let held = series!(gauge, HELD.name);
    held.increment(messages as f64);
    held
}

/// What the broker accepts of a queue's messages.
pub(crate) struct Accepted {
    end_to_end: Histogram,
    last_publish: Gauge,
}

impl Accepted {
    pub(crate) fn of(queue: &str) -> Self {
        Self {
            end_to_end: series!(histogram, END_TO_END.name, "queue" => queue.to_owned()),
            last_publish: series!(gauge, LAST_PUBLISH.name, "queue" => queue.to_owned()),
        }
    }

    /// By the time since each first became due.
    pub(crate) fn messages(&self, ages: impl Iterator<Item = Duration>) {
        for age in ages {
            self.end_to_end.record(age);
        }
    }

    /// Now.
    #[expect(clippy::disallowed_methods, reason = "Prometheus compares it with its own clock")]
    pub(crate) fn request(&self) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.last_publish.set(now.as_secs_f64());
    }
}

/// How long [`Outcomes`] uses its handles. Once a recorder has dropped an idle series, its handle records nothing.
const HANDLE_LIFETIME: Duration = Duration::from_secs(1);

/// What came of messages that were tried.
pub(crate) struct Outcomes {
    by_class: Vec<Class>,
    attempts: Histogram,
    created_at: Instant,
}

struct Class {
    name: &'static str,
    outcomes: Counter,
    attempts_spent: Counter,
}

impl Outcomes {
    pub(crate) fn new() -> Self {
        Self { by_class: Vec::new(), attempts: series!(histogram, MESSAGE_ATTEMPTS.name), created_at: Instant::now() }
    }

    /// `spent`: its attempts, of which the last one stays spent.
    pub(crate) fn message(&mut self, class: &'static str, spent: Option<i32>) {
        if self.created_at.elapsed() >= HANDLE_LIFETIME {
            *self = Self::new();
        }

        let place = self.by_class.iter().position(|known| known.name == class).unwrap_or_else(|| {
            self.by_class.push(Class {
                name: class,
                outcomes: series!(counter, OUTCOMES.name, "class" => class),
                attempts_spent: series!(counter, ATTEMPTS_SPENT_TOTAL.name, "class" => class),
            });
            self.by_class.len() - 1
        });
        let class = &self.by_class[place];
        class.outcomes.increment(1);
        if let Some(attempts) = spent {
            class.attempts_spent.increment(1);
            self.attempts.record(f64::from(attempts));
        }
    }
}

/// A request leaves.
pub(crate) fn request_starts(queue: &str, entries: usize, bytes: usize) {
    series!(histogram, REQUEST_ENTRIES.name, "queue" => queue.to_owned()).record(entries as f64);
    series!(histogram, REQUEST_BYTES.name, "queue" => queue.to_owned()).record(bytes as f64);
    series!(gauge, IN_FLIGHT.name, "queue" => queue.to_owned()).increment(1.0);
}

/// It came back.
pub(crate) fn request_ends(queue: &str, result: &'static str, took: Duration) {
    series!(gauge, IN_FLIGHT.name, "queue" => queue.to_owned()).decrement(1.0);
    series!(histogram, PUBLISH_DURATION.name, "queue" => queue.to_owned(), "result" => result).record(took);
}

/// The database took a write of the finalizer's.
pub(crate) fn wrote(statement: &'static str, rows: usize, took: Duration) {
    series!(histogram, FINALIZE_DURATION.name, "statement" => statement).record(took);
    series!(histogram, FINALIZE_ROWS.name, "statement" => statement).record(rows as f64);
}

pub(crate) fn lease_lost() {
    series!(counter, LEASE_LOST.name).increment(1);
}

pub(crate) fn released(rows: usize) {
    series!(counter, RELEASED.name).increment(rows as u64);
}

pub(crate) fn reaped(rows: usize) {
    series!(counter, REAPED.name).increment(rows as u64);
}

pub(crate) fn parked(rows: u64) {
    series!(counter, PARKED.name).increment(rows);
}

pub(crate) fn stranded(rows: usize) {
    series!(counter, STRANDED_HEADS.name).increment(rows as u64);
}

pub(crate) fn order_gap() {
    series!(counter, ORDER_GAPS.name).increment(1);
}

/// A message was committed after a later one of its aggregate had been sent.
pub(crate) fn order_inversion() {
    series!(counter, ORDER_INVERSIONS.name).increment(1);
}

pub(crate) fn breaker(queue: &str, state: f64, concurrency: usize) {
    series!(gauge, BREAKER_STATE.name, "queue" => queue.to_owned()).set(state);
    series!(gauge, CONCURRENCY.name, "queue" => queue.to_owned()).set(concurrency as f64);
}

pub(crate) fn handler_load(HandlerLoad { handler, time_shares, .. }: &HandlerLoad) {
    let shares = [(Bottleneck::Handler, time_shares.handler), (Bottleneck::Database, time_shares.database)];
    for (bottleneck, share) in shares {
        series!(gauge, BOTTLENECK.name, "queue" => handler.clone(), "bottleneck" => bottleneck.as_str()).set(share);
    }
}

pub(crate) fn breaker_opened(queue: &str, trouble: Trouble) {
    series!(counter, BREAKER_OPENINGS.name, "queue" => queue.to_owned(), "trouble" => trouble.as_str()).increment(1);
}

pub(crate) fn destination_trouble(queue: &str, trouble: Trouble) {
    series!(counter, DESTINATION_TROUBLE.name, "queue" => queue.to_owned(), "trouble" => trouble.as_str()).increment(1);
}

pub(crate) fn dedup_window_exceeded(messages: usize) {
    series!(counter, DEDUP_WINDOW_EXCEEDED.name).increment(messages as u64);
}

/// SNS accepted a message that a filter policy may drop.
#[cfg(feature = "sns")]
pub(crate) fn unsafe_attributes(topic: &str) {
    series!(counter, super::UNSAFE_ATTRIBUTES.name, "queue" => topic.to_owned()).increment(1);
}

/// An ordered message leaves for a queue or a topic without its link.
#[cfg(feature = "sqs")]
pub(crate) fn unlinked(queue: &str) {
    series!(counter, super::UNLINKED.name, "queue" => queue.to_owned()).increment(1);
}

/// Routes that this dispatcher does not use, because a running one disagrees with them.
pub(crate) fn route_conflicts(routes: usize) {
    series!(gauge, ROUTE_CONFLICTS.name).set(routes as f64);
}

/// Why a wait of the claimer's ended.
pub(crate) fn woke_up(reason: &'static str) {
    series!(counter, WAKEUPS.name, "reason" => reason).increment(1);
}

/// The connections of the pool.
pub(crate) fn connections(open: usize, idle: usize, most: u32) {
    series!(gauge, CONNECTIONS.name, "state" => "idle").set(idle as f64);
    series!(gauge, CONNECTIONS.name, "state" => "used").set(open.saturating_sub(idle) as f64);
    series!(gauge, CONNECTIONS_MAX.name).set(f64::from(most));
}

/// A gauge without labels of its own.
pub(crate) fn set(gauge: &Metric, value: f64) {
    series!(gauge, gauge.name).set(value);
}

/// A gauge of the table's, of one label value.
pub(crate) fn set_of(gauge: &Metric, value_of_label: &'static str, value: f64) {
    for label in gauge.labels {
        series!(gauge, gauge.name, label.name => value_of_label).set(value);
    }
}

/// How far an inbox of a direct route is behind.
pub(crate) fn owed(inbox: &str, messages: i64, age_seconds: f64) {
    series!(gauge, super::OWED.name, "queue" => inbox.to_owned()).set(messages as f64);
    series!(gauge, super::OLDEST_OWED.name, "queue" => inbox.to_owned()).set(age_seconds);
}

/// What an inbox of a direct route has lost. `healed_at` is a Unix time.
pub(crate) fn healing(inbox: &str, healed_messages: u64, healed_at: i64, is_waiting: bool) {
    series!(counter, super::HEALED.name, "queue" => inbox.to_owned()).absolute(healed_messages);
    series!(gauge, super::HEALED_AT.name, "queue" => inbox.to_owned()).set(healed_at as f64);
    series!(gauge, super::AWAITING_RESTORE.name, "queue" => inbox.to_owned()).set(f64::from(is_waiting));
}

/// A counter that the table keeps.
pub(crate) fn count_up_to(counter: &Metric, count: u64) {
    series!(counter, counter.name).absolute(count);
}
