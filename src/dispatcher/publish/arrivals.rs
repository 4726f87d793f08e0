//! Newly claimed lanes, which enter the publish stage one request's worth at a time.
//!
//! Signing the requests of a large claim takes about as long as a round trip. In one burst, it would
//! delay the responses that long lanes wait for.

use std::collections::{HashMap, VecDeque};

use crate::dispatcher::lane::Lane;
use crate::publisher::Publisher;

#[derive(Debug, Default)]
pub(super) struct Arrivals(VecDeque<Vec<Lane>>);

impl Arrivals {
    /// Keeps the order within each destination.
    pub(super) fn push(&mut self, lanes: Vec<Lane>, publisher: &impl Publisher) {
        let mut filling = HashMap::new();
        for lane in lanes {
            let destination = lane.head().and_then(|head| publisher.destination(head));
            let entries = match &destination {
                // all together, so that a probe can choose among them
                Some(destination) if publisher.is_handler(destination) => usize::MAX,
                Some(destination) => publisher.limits(destination).entries,
                None => 1,
            };
            let at = filling.entry(destination).or_insert(usize::MAX);
            if let Some(group) = self.0.get_mut(*at).filter(|group| group.len() < entries) {
                group.push(lane);
            } else {
                *at = self.0.len();
                self.0.push_back(vec![lane]);
            }
        }
    }

    pub(super) fn pop(&mut self) -> Vec<Lane> {
        self.0.pop_front().unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
