//! The breakers of all destinations, between the publish stage, which reports to them what came back, and the claimer, which
//! asks them what may be claimed.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use self::attribution::{Call, Evidence};
use self::breaker::{Access, Breaker, RequestEnd, Turn};
use self::outages::{Found, Troubles};
use self::suspects::Counts;
use crate::message::Message;
use crate::model::backoff::Backoff;
use crate::model::outcome::{Outcome, without_response};
use crate::model::target::HoldKind;
use crate::publisher::{Destination, Publisher};
use crate::telemetry::metrics;

mod attribution;
pub(super) mod breaker;
pub(super) mod outages;
mod pace;
pub(super) mod policy;
pub(super) mod suspects;

/// The released log target.
const LOG: &str = "ordered_outbox::dispatcher::destinations";

/// Rows that are claimed to find one to probe a destination with: enough for a choice.
pub(super) const PROBE_ROWS: u32 = 10;

/// After this long, the publisher is asked again about a pause.
const MAX_PAUSE: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(super) struct Breakers {
    pause: Backoff,
    most: u32,
    by_destination: Mutex<HashMap<Destination, Entry>>,
    /// For people to see.
    pub(super) troubles: Troubles,
}

#[derive(Debug)]
struct Entry {
    breaker: Breaker,
    counts: Counts,
    /// What goes there; `None`: everything.
    aggregate_types: Option<Vec<String>>,
    /// Used only for a handler.
    evidence: Evidence,
    /// The destination asked for no requests before this.
    paused_until: Option<Instant>,
}

impl Entry {
    fn admits_again_at(&self) -> Option<Instant> {
        self.paused_until.or(self.breaker.admits_again_at())
    }
}

/// What a handler can take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// Concurrent requests, or candidates for a probe.
    pub(super) slots: usize,
    pub(super) latency: Option<Duration>,
    pub(super) prefers_untried: bool,
}

/// What may be claimed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Admission {
    /// Nothing of these aggregate types.
    pub(super) except: Vec<String>,
    /// A pause has just ended: a few rows from the front on will do, to find one to probe with.
    pub(super) probes: bool,
}

/// Where a request stood when it left.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestStart {
    pub(super) started: Instant,
    pub(super) is_probe: bool,
    pub(super) counts: Counts,
    last_success: Option<Instant>,
}

impl Breakers {
    /// `pause`: between two probes. `most`: requests in flight to one destination.
    pub(super) fn new(pause: Backoff, most: u32) -> Self {
        Self { pause, most, by_destination: Mutex::default(), troubles: Troubles::default() }
    }

    /// What may be claimed now; or nothing, before this.
    pub(super) fn admission(&self, now: Instant) -> Result<Admission, Instant> {
        let mut admission = Admission { except: Vec::new(), probes: false };
        let mut nothing_before = None;
        for (destination, entry) in &mut *self.lock() {
            let was_open = entry.breaker.is_open();
            entry.paused_until.take_if(|until| now >= *until);
            if entry.paused_until.is_none() && entry.breaker.admits(now) {
                if was_open {
                    admission.probes = true;
                    report(destination, &entry.breaker);
                }
                continue;
            }
            match &entry.aggregate_types {
                Some(aggregate_types) => admission.except.extend(aggregate_types.iter().cloned()),
                // not before all of them admit
                None => nothing_before = nothing_before.max(entry.admits_again_at()),
            }
        }
        admission.except.sort_unstable();
        nothing_before.map_or(Ok(admission), Err)
    }

    /// When more may be claimed than now, without any word from a destination.
    pub(super) fn admits_more_at(&self) -> Option<Instant> {
        self.lock().values().filter_map(Entry::admits_again_at).min()
    }

    /// These were claimed, and will have been sent or handed back by `until`.
    pub(super) fn claimed(&self, messages: &[Message], until: Instant) {
        for entry in self.lock().values_mut().filter(|entry| entry.breaker.wants_candidates()) {
            let is_candidate = |message: &Message| match &entry.aggregate_types {
                Some(aggregate_types) => aggregate_types.contains(&message.aggregate_type),
                None => true,
            };
            if messages.iter().any(is_candidate) {
                entry.breaker.claimed(until);
            }
        }
    }

    /// Whether what goes there is to be handed back.
    pub(super) fn is_open(&self, destination: &Destination, publisher: &impl Publisher) -> bool {
        self.with(destination, publisher, |entry| entry.breaker.is_open())
    }

    /// Whether it is being found out if it is up again.
    pub(super) fn is_half_open(&self, destination: &Destination, publisher: &impl Publisher) -> bool {
        self.with(destination, publisher, |entry| !entry.breaker.is_open() && !entry.breaker.is_closed())
    }

    /// What may be sent there.
    pub(super) fn access(&self, destination: &Destination, now: Instant) -> Access {
        self.lock().get(destination).map_or(Access::Shut, |entry| entry.breaker.access(now))
    }

    /// A request leaves.
    pub(super) fn request_starts(
        &self,
        destination: &Destination,
        publisher: &impl Publisher,
        now: Instant,
    ) -> RequestStart {
        self.with(destination, publisher, |entry| RequestStart {
            started: now,
            is_probe: entry.breaker.request_starts(),
            counts: entry.counts,
            last_success: entry.evidence.last_success(),
        })
    }

    /// Claims nothing for the destination for this long. The caller releases its waiting lanes.
    pub(super) fn pause(&self, destination: &Destination, publisher: &impl Publisher, pause: Duration) {
        self.with(destination, publisher, |entry| {
            entry.paused_until = Some(Instant::now() + pause.min(MAX_PAUSE));
            entry.breaker.released();
        });
    }

    /// `None` while nothing is claimed for this handler.
    pub(super) fn demand(&self, destination: &Destination, now: Instant) -> Option<Demand> {
        let entries = self.lock();
        let entry = entries.get(destination).filter(|entry| entry.admits_again_at().is_none_or(|at| at <= now))?;
        let is_down = !entry.breaker.is_closed();
        Some(Demand {
            slots: if is_down { PROBE_ROWS as usize } else { entry.breaker.width() },
            latency: entry.evidence.latency(now).filter(|_| !is_down),
            prefers_untried: entry.evidence.prefers_untried(is_down, now),
        })
    }

    /// Compares a handler's outcome with its others; see [`Evidence::judge`].
    pub(super) fn judge(
        &self,
        destination: &Destination,
        publisher: &impl Publisher,
        request_start: RequestStart,
        message: &Message,
        outcome: Outcome,
    ) -> (Outcome, RequestEnd) {
        let RequestStart { started, last_success, .. } = request_start;
        self.with(destination, publisher, |entry| {
            let call = Call { started, ended: Instant::now(), last_success, is_down: !entry.breaker.is_closed() };
            entry.evidence.judge(message, outcome, call)
        })
    }

    /// Counts an answer, or its absence.
    pub(super) fn count(&self, destination: &Destination, publisher: &impl Publisher, hung: bool) -> Counts {
        self.with(destination, publisher, |entry| {
            *(if hung { &mut entry.counts.hung } else { &mut entry.counts.answered }) += 1;
            entry.counts
        })
    }

    /// Makes it known, so that its metrics are there before its first message.
    pub(super) fn know(&self, destination: &Destination, publisher: &impl Publisher) {
        self.with(destination, publisher, |_| ());
    }

    /// A request came back. What that changes is logged and counted.
    pub(super) fn request_ends(
        &self,
        destination: &Destination,
        publisher: &impl Publisher,
        request_start: RequestStart,
        request_end: RequestEnd,
        error: Option<&str>,
    ) -> Option<Turn> {
        let (now, error) = (Instant::now(), error.map(without_response));
        self.with(destination, publisher, |entry| {
            let was_down_since = entry.breaker.down_since();
            let turn = entry.breaker.request_ends(request_end, request_start.is_probe, request_start.started, now);
            if let RequestEnd::Failed(trouble) = request_end {
                metrics::destination_trouble(destination.label(), trouble);
            }
            match (turn, request_end) {
                (Some(Turn::Opened | Turn::StaysOpen), RequestEnd::Failed(trouble)) => {
                    let since = entry.breaker.down_since().unwrap_or(now);
                    let found = Found { trouble, error: error.unwrap_or_default().to_owned(), since };
                    self.troubles.found(HoldKind::Queue, destination.label(), found);
                }
                (Some(Turn::Closed), _) => self.troubles.over(HoldKind::Queue, destination.label()),
                _ => {}
            }
            let down_seconds = |since: Option<Instant>| since.map(|since| (now - since).as_secs());
            match (turn, request_end) {
                (Some(Turn::Opened), RequestEnd::Failed(trouble)) => {
                    metrics::breaker_opened(destination.label(), trouble);
                    tracing::warn!(
                        target: LOG, %destination,
                        trouble = trouble.as_str(),
                        error,
                        "destination unavailable; circuit breaker open: claims are paused, and \
                         failures do not count as attempts"
                    );
                }
                (Some(Turn::StaysOpen), RequestEnd::Failed(trouble)) => tracing::warn!(
                    target: LOG, %destination,
                    trouble = trouble.as_str(),
                    error,
                    since_seconds = down_seconds(entry.breaker.down_since()),
                    "destination still unavailable"
                ),
                (Some(Turn::Closed), _) => tracing::info!(
                    target: LOG, %destination,
                    since_seconds = down_seconds(was_down_since),
                    "destination available again; circuit breaker closed"
                ),
                _ => {}
            }
            report(destination, &entry.breaker);
            turn
        })
    }

    fn with<T>(&self, destination: &Destination, publisher: &impl Publisher, act: impl FnOnce(&mut Entry) -> T) -> T {
        let mut entries = self.lock();
        if let Some(entry) = entries.get_mut(destination) {
            return act(entry);
        }
        let entry = entries.entry(destination.clone()).or_insert_with(|| {
            metrics::queue_known(destination.label());
            Entry {
                breaker: Breaker::new(self.pause, self.most, Instant::now()),
                counts: Counts::default(),
                aggregate_types: publisher.aggregate_types(destination),
                evidence: Evidence::new(self.pause, Instant::now()),
                paused_until: None,
            }
        });
        report(destination, &entry.breaker);
        act(entry)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Destination, Entry>> {
        // nothing is left half done by a panic: every change is one of plain values
        self.by_destination.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn report(destination: &Destination, breaker: &Breaker) {
    let state = match () {
        () if breaker.is_closed() => 0.0,
        () if breaker.is_open() => 2.0,
        () => 1.0,
    };
    metrics::breaker(destination.label(), state, breaker.width());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatcher::capacity::tests::held;
    use crate::model::outcome::Trouble;
    use crate::publisher::{Limits, RecordingPublisher};

    const PAUSE: Backoff = Backoff { base: Duration::from_secs(1), cap: Duration::from_secs(1) };

    /// Aggregate types `a` and `b` go to `one`, `c` to `two`.
    struct Two;

    impl Publisher for Two {
        fn destination(&self, message: &Message) -> Option<Destination> {
            Some(Destination::new(if message.aggregate_type == "c" { "two" } else { "one" }))
        }

        fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
            let types: &[&str] = if destination.as_str() == "one" { &["b", "a"] } else { &["c"] };
            Some(types.iter().map(|kind| (*kind).to_owned()).collect())
        }

        fn limits(&self, _destination: &Destination) -> Limits {
            Limits { entries: 10, bytes: 100 }
        }

        fn size(&self, _message: &Message) -> usize {
            1
        }

        async fn publish(&self, _destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
            vec![Outcome::published(); messages.len()]
        }
    }

    fn fail(breakers: &Breakers, name: &str, publisher: &impl Publisher) {
        let destination = Destination::new(name);
        let request_start = breakers.request_starts(&destination, publisher, Instant::now());
        breakers.request_ends(
            &destination,
            publisher,
            request_start,
            RequestEnd::Failed(Trouble::Kms),
            Some("KmsAccessDenied"),
        );
        assert!(breakers.is_open(&destination, publisher));
    }

    fn of_type(aggregate_type: &str) -> Message {
        let mut message = held("x", 1).message;
        message.aggregate_type = aggregate_type.into();
        message
    }

    #[tokio::test]
    async fn while_one_destination_is_down_nothing_of_its_aggregate_types_is_claimed_and_everything_else_is() {
        let breakers = Breakers::new(PAUSE, 16);
        let now = Instant::now();
        assert!(!breakers.is_open(&Destination::new("two"), &Two));
        assert_eq!(breakers.admission(now), Ok(Admission { except: vec![], probes: false }));
        fail(&breakers, "one", &Two);
        let except = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(breakers.admission(now), Ok(Admission { except: except(&["a", "b"]), probes: false }));
        let later = now + 2 * PAUSE.cap;
        assert_eq!(breakers.admission(later), Ok(Admission { except: vec![], probes: true }));
        assert_eq!(breakers.admission(later), Ok(Admission { except: vec![], probes: false }), "only at first");
        breakers.claimed(&[of_type("c")], later + PAUSE.cap);
        assert_eq!(breakers.admission(later), Ok(Admission { except: vec![], probes: false }), "none to probe with");
        breakers.claimed(&[of_type("c"), of_type("a")], later + PAUSE.cap);
        assert_eq!(breakers.admission(later), Ok(Admission { except: except(&["a", "b"]), probes: false }));
        assert_eq!(breakers.admits_more_at(), Some(later + PAUSE.cap));
    }

    #[tokio::test]
    async fn while_the_destination_of_everything_is_down_nothing_is_claimed() {
        let (breakers, publisher) = (Breakers::new(PAUSE, 16), RecordingPublisher::new());
        let now = Instant::now();
        fail(&breakers, "all", &publisher);
        let until = breakers.admission(now).unwrap_err();
        assert!(until <= Instant::now() + PAUSE.cap);
        assert_eq!(breakers.admits_more_at(), Some(until));
        assert_eq!(breakers.admission(until), Ok(Admission { except: vec![], probes: true }));
    }

    #[tokio::test]
    async fn answers_and_requests_that_hung_are_counted_for_each_destination() {
        let (breakers, one, two) = (Breakers::new(PAUSE, 16), Destination::new("one"), Destination::new("two"));
        breakers.count(&two, &Two, false);
        for hung in [false, false, true] {
            breakers.count(&one, &Two, hung);
        }
        assert_eq!(breakers.count(&one, &Two, false), Counts { answered: 3, hung: 1 });
        assert_eq!(breakers.request_starts(&one, &Two, Instant::now()).counts, Counts { answered: 3, hung: 1 });
    }
}
