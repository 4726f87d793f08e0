//! The queue that all send to, and what it saw: is everything there, once, in order?

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::scenario::{Load, Scenario};
use test_support::sqs::{Entry, Receipt, Sqs};

const QUEUE: &str = "orders.fifo";

pub(crate) struct Witness {
    sqs: Sqs,
    /// The ARN of a topic that is as good as the queue.
    topic: String,
    seen: Arc<Mutex<Seen>>,
}

struct Seen {
    load: Load,
    /// When each message came, by its number: those behind a failed one, too.
    first: HashMap<u64, Instant>,
    delivered: u64,
    last: Option<Instant>,
    /// By aggregate, the turn of its newest message.
    newest: HashMap<u64, u64>,
    checked: Checked,
}

/// What is wrong.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Checked {
    /// Never came.
    pub(crate) missing: u64,
    /// Came again.
    pub(crate) duplicates: u64,
    /// Came after a later one of their aggregate, or not at all.
    pub(crate) overtaken: u64,
    /// Came although an earlier one of their aggregate has failed.
    pub(crate) passed: u64,
}

impl Checked {
    pub(crate) const fn keeps_order(&self) -> bool {
        self.overtaken == 0 && self.passed == 0
    }
}

#[derive(Deserialize)]
struct Payload {
    n: u64,
}

impl Seen {
    fn take(&mut self, entry: &Entry) {
        let now = Instant::now();
        let Payload { n } = serde_json::from_str(&entry.body).expect("every peer sends the payload as it was written");
        if n == 0 {
            // one that has failed for good, or is not due
            self.checked.passed += 1;
            return;
        }
        let (turn, place) = ((n - 1) / self.load.aggregates, (n - 1) % self.load.aggregates);
        assert_eq!(entry.group, format!("order-{place}"), "the group is the aggregate");
        if self.first.contains_key(&n) {
            self.checked.duplicates += 1;
            return;
        }
        self.first.insert(n, now);
        if place < self.load.failed {
            self.checked.passed += 1;
            return;
        }
        self.delivered += 1;
        self.last = Some(now);
        let newest = self.newest.entry(place).or_insert(turn);
        if turn < *newest {
            self.checked.overtaken += 1;
        } else {
            *newest = turn;
        }
    }
}

impl Witness {
    pub(crate) fn start(scenario: &Scenario) -> Self {
        let load = scenario.load.clone();
        let seen = Seen {
            load,
            first: HashMap::new(),
            delivered: 0,
            last: None,
            newest: HashMap::new(),
            checked: Checked::default(),
        };
        let (sqs, seen) = (Sqs::start(), Arc::new(Mutex::new(seen)));
        sqs.create(QUEUE, &[]);
        let topic = sqs.create_topic(QUEUE, &[]);
        for place in [QUEUE, &format!("sns:{QUEUE}")] {
            let keeper = Arc::clone(&seen);
            sqs.keep(place, move |entry| {
                keeper.lock().unwrap().take(entry);
                Receipt {
                    message_id: "7f9c24e8-3b12-4d6a-9c1e-5a0b7d3f8e21".into(),
                    sequence: "18849496460467696128".into(),
                    is_copy: false,
                }
            });
        }
        sqs.delay(scenario.latency);
        Self { sqs, topic, seen }
    }

    pub(crate) fn requests_per_message(&self) -> f64 {
        self.sqs.arrivals().len() as f64 / self.delivered().max(1) as f64
    }

    pub(crate) fn endpoint(&self) -> String {
        self.sqs.endpoint()
    }

    pub(crate) fn queue_url(&self) -> String {
        self.sqs.url(QUEUE)
    }

    pub(crate) fn topic_arn(&self) -> String {
        self.topic.clone()
    }

    /// How many of the messages that can be delivered are there.
    pub(crate) fn delivered(&self) -> u64 {
        self.seen.lock().unwrap().delivered
    }

    /// When the newest of them came.
    pub(crate) fn last(&self) -> Option<Instant> {
        self.seen.lock().unwrap().last
    }

    pub(crate) fn arrival(&self, n: u64) -> Option<Instant> {
        self.seen.lock().unwrap().first.get(&n).copied()
    }

    pub(crate) fn check(&self) -> Checked {
        let seen = self.seen.lock().unwrap();
        let aggregates = seen.load.aggregates;
        let skipped =
            seen.newest.iter().flat_map(|(place, newest)| (0..*newest).map(move |turn| turn * aggregates + place + 1));
        let skipped = skipped.filter(|n| !seen.first.contains_key(n)).count() as u64;
        Checked {
            missing: seen.load.deliverable() - seen.delivered,
            overtaken: seen.checked.overtaken + skipped,
            ..seen.checked
        }
    }
}
