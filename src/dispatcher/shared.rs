//! The state through which the stages and the background tasks of one dispatcher work together.

use std::sync::Arc;

use tokio::sync::{Notify, mpsc};

use super::application::Application;
use super::claim::request::QueueOf;
use super::destination::Destinations;
use super::fan_out::FanOut;
use super::lag::Lag;
use super::records::Records;
use super::tasks::recovery::LostClaims;
use super::tasks::route_lease::RouteKeeper;
use super::wakeup::Wakeup;
use crate::config::dispatcher::DispatcherConfig;
use crate::message::MessageId;
use crate::publisher::link::Linker;
use crate::store::Store;
use crate::telemetry::health::Health;

/// When a dispatcher ends, unless it is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunMode {
    /// It waits for new messages.
    Continuous,
    /// It ends when no due message is left.
    Drain,
}

/// The handles that every stage and task has a clone of.
#[derive(Clone)]
pub(super) struct SharedState {
    pub(super) mode: RunMode,
    pub(super) config: DispatcherConfig,
    pub(super) store: Store,
    pub(super) health: Health,
    pub(super) application: Arc<Application>,
    /// The circuit breaker and the concurrency limit of each destination.
    pub(super) destinations: Arc<Destinations>,
    /// The destination of each aggregate type, by the name that holds use.
    pub(super) queues: Vec<QueueOf>,
    /// The lease by which all dispatchers agree on those destinations.
    pub(super) routes: Arc<RouteKeeper>,
    /// Knows the routes whose messages name their predecessor. The claimer works with a clone.
    pub(super) linker: Linker,
    /// Sends in the publisher's place, where that has a direct route.
    pub(super) fan_out: Option<Arc<FanOut>>,
    pub(super) lag: Lag,
    pub(super) records: Records,
    /// Wakes the claimer.
    pub(super) wakeup: Arc<Wakeup>,
    /// Wakes the parker.
    pub(super) saw_waiting: Arc<Notify>,
    /// The claims whose response never arrived.
    pub(super) lost: LostClaims,
    /// Feeds the inversion check.
    pub(super) tried: mpsc::Sender<Vec<MessageId>>,
}
