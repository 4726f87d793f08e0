//! Limits claims for handlers to what they can start soon.
//!
//! A handler takes one message per request, and may take seconds. A batch sized for a queue would
//! wait until its lease is nearly over, while other dispatchers cannot take it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::dispatcher::destination::policy::TypeSet;
use crate::dispatcher::destination::{Breakers, Demand};
use crate::dispatcher::lane::Lane;
use crate::message::Message;
use crate::model::config::DispatcherConfig;
use crate::publisher::{Destination, Publisher};

/// Lanes for this long wait for a slot, which covers the time to finalize and claim.
const PREFETCH: Duration = Duration::from_millis(250);

/// A claim gives a lane messages for this long.
const RUN: Duration = Duration::from_millis(600);

/// The handler destinations of a dispatcher.
#[derive(Debug)]
pub(crate) struct Handlers {
    each: Vec<Handler>,
    pub(crate) types: TypeSet,
    is_only_destination: bool,
}

#[derive(Debug)]
struct Handler {
    destination: Destination,
    types: TypeSet,
    /// Each of its lanes holds a clone.
    lanes: Arc<()>,
    /// The last claim found only messages of other destinations, so its limits must not slow those.
    is_idle: bool,
    is_slow: bool,
}

/// What the handlers allow one claim.
#[derive(Debug)]
pub(super) struct Budget {
    pub(super) rows: u32,
    pub(super) run_length: u32,
    /// Their handlers have enough.
    pub(super) full: TypeSet,
    pub(super) untried_first: TypeSet,
}

impl Handlers {
    pub(crate) fn of(publisher: &impl Publisher) -> Self {
        let destinations = publisher.destinations();
        let is_only_destination = destinations.len() == 1;
        let mut handlers = Self { each: Vec::new(), types: TypeSet::default(), is_only_destination };
        for destination in destinations.into_iter().filter(|destination| publisher.is_handler(destination)) {
            let types = TypeSet::new(publisher.aggregate_types(&destination));
            handlers.types.add(&types);
            handlers.each.push(Handler { destination, types, lanes: Arc::default(), is_idle: false, is_slow: false });
        }
        handlers
    }

    pub(super) fn budget(&mut self, breakers: &Breakers, config: &DispatcherConfig) -> Budget {
        let (full, untried_first) = Default::default();
        let mut budget = Budget { rows: u32::MAX, run_length: u32::MAX, full, untried_first };
        for handler in &mut self.each {
            let Some(Demand { slots, latency, prefers_untried }) =
                breakers.demand(&handler.destination, Instant::now())
            else {
                continue;
            };
            let latency = latency.unwrap_or(RUN).max(Duration::from_millis(1));
            // behind slow requests, a lane could wait for most of its lease
            let rounds_ahead = if latency < RUN { PREFETCH.div_duration_f64(latency) } else { 0.0 };
            let wanted = slots as f64 * (1.0 + rounds_ahead);
            let free = (wanted as u32).saturating_sub(Arc::strong_count(&handler.lanes) as u32 - 1);
            let within_lease = (config.start_within() / 2).div_duration_f64(latency + PREFETCH);
            let run_length = RUN.div_duration_f64(latency).min(within_lease) as u32;
            handler.is_slow = run_length < 2;
            if free == 0 {
                budget.full.add(&handler.types);
            } else if !handler.is_idle {
                budget.rows = budget.rows.min(free);
                // with 1, the lanes of other destinations would not be extended
                budget.run_length = budget.run_length.min(run_length.max(if self.is_only_destination { 1 } else { 2 }));
                if prefers_untried {
                    budget.untried_first.add(&handler.types);
                }
            }
        }
        budget
    }

    /// Whether a lane of this message must not be extended.
    pub(super) fn is_slow(&self, message: &Message) -> bool {
        self.each.iter().any(|handler| handler.is_slow && handler.types.contains(message))
    }

    /// Notes whose messages a claim found.
    pub(super) fn claimed(&mut self, messages: &[Message], except: &[String]) {
        for handler in &mut self.each {
            let was_excepted = handler.types.names().iter().any(|name| except.contains(name));
            let was_found = messages.iter().any(|message| handler.types.contains(message));
            handler.is_idle = !(was_excepted || was_found || messages.is_empty());
        }
    }

    /// Counts these lanes until they end.
    pub(super) fn count(&self, lanes: &mut [Lane]) {
        for handler in &self.each {
            for lane in lanes.iter_mut().filter(|lane| lane.head().is_some_and(|head| handler.types.contains(head))) {
                lane.counter = Some(Arc::clone(&handler.lanes));
            }
        }
    }
}
