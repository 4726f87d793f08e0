//! Route leases: at any time, each aggregate type goes to one destination.
//!
//! There is no order between two queues (P2). So a dispatcher claims only under a lease on its
//! routes, and leases no route that conflicts with the lease of another dispatcher.
//!
//! It reads the other leases, writes its own, and reads again. Of two dispatchers that start
//! together, at least one sees the other in its second read, and backs off. No lock is held, so a
//! frozen process blocks only conflicting routes, and only until its lease expires.
//!
//! The winner may be sending before the loser has withdrawn its lease. So a holder that sees a
//! conflicting lease waits for it to go, and gives up its route only when its permit has expired.
//!
//! On a direct route, writing a lease also changes the record of consumers, which a withdrawal would not
//! undo. There the trigger `outbox_record_routes` refuses the second of two conflicting leases (P12).
//!
//! A database that is [paused](pause) gives no lease, and ends the permit of one that it has inherited.
//!
//! After a database outage, the previous holders get a grace period, so that the first dispatcher to
//! reconnect cannot take their routes. A waiting dispatcher recognizes an outage by the gap between its
//! renewals. Its own lease does not always show one: it is renewed more often than a holder's, so it
//! expires later.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

use super::{DATABASE_BACKOFF, Task};
use crate::config::dispatcher::DispatcherConfig;
use crate::dispatcher::application::Application;
use crate::dispatcher::destination::Destinations;
use crate::dispatcher::wakeup::{WakeReason, Wakeup};
use crate::publisher::Destination;
use crate::registry;
use crate::registry::agreement::{self, Agreement};
use crate::registry::lease::{RouteLease, RouteTable, destination};
use crate::registry::shared_inbox::{self, consumer};
use crate::schema::pause::{self, Sender};
use crate::store::{Store, StoreError};
use crate::telemetry::health::Obstacle;
use crate::telemetry::metrics;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

/// The maximum interval between renewals during a conflict. When a deployment changes a route, its
/// consumers wait up to this long after the last old dispatcher has stopped.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The maximum interval between renewals, which also report the load of the handlers.
const MAX_INTERVAL: Duration = Duration::from_secs(10);

/// How long a shutdown waits for the release. After that, the lease expires by itself.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// What the route lease allows a claim.
#[derive(Clone, Debug)]
pub(crate) struct RoutePermit {
    pub(crate) types: ClaimableTypes,
    /// The aggregate types that are left to other dispatchers. Unlike a conflict, a drain does not wait for them.
    pub(crate) left_to_others: Vec<String>,
    /// Counted from before the renewal was sent (P6).
    pub(crate) until: Instant,
}

/// The aggregate types on whose routes the dispatchers agree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClaimableTypes {
    Nothing,
    /// The exceptions are the types whose routes are in conflict.
    AllExcept(Vec<String>),
}

/// Holds and renews the route lease of one dispatcher.
#[derive(Debug)]
pub(crate) struct RouteKeeper {
    store: Store,
    configured: RouteTable,
    left_types: Option<Vec<String>>,
    source: Option<String>,
    sender: Sender,
    duration: Duration,
    wakeup: Arc<Wakeup>,
    permit: watch::Sender<RoutePermit>,
    /// Locked for a whole renewal.
    renewal: Mutex<Renewal>,
}

#[derive(Debug, Default)]
struct Renewal {
    own: RouteLease,
    /// The routes of the current permit. During a renewal, `own` may ask for more.
    held: RouteTable,
    others: Vec<RouteLease>,
    /// A database outage lets every lease expire. Until this time the earlier holders keep their
    /// routes, so that the first dispatcher to reconnect does not take them over.
    grace_until: Option<Instant>,
    /// When the last renewal was sent, if it found a conflict.
    renewed_in_conflict: Option<Instant>,
    is_released: bool,
    /// The warnings that were last logged.
    shared_inbox: Vec<String>,
    may_share_inbox: bool,
}

impl Renewal {
    /// Whether another lease conflicts with a held route. If the database has lost our lease, as
    /// in a failover, the other one is a rightful holder's and does not count.
    fn is_contested(&self, leases: &[RouteLease]) -> bool {
        let is_recorded = leases.iter().any(|lease| lease.key == self.own.key && lease.routes == self.own.routes);
        is_recorded && !Agreement::new(&self.held, leases).conflicts.is_empty()
    }

    fn report_shared_inbox(&mut self) {
        let is_divided = self.others.iter().any(|other| shared_inbox::divides_events(&self.own, other));
        metrics::set(&metrics::INBOX_SHARED, f64::from(is_divided && !self.may_share_inbox));

        let warnings: Vec<_> = shared_inbox::warnings(slice::from_ref(&self.own), &self.others).into_values().collect();
        for error in warnings.iter().filter(|warning| !self.shared_inbox.contains(warning)) {
            tracing::warn!(error, "another consumer shares this inbox");
        }
        if warnings.is_empty() && !self.shared_inbox.is_empty() {
            tracing::info!("the inbox is no longer shared");
        }
        self.shared_inbox = warnings;
    }
}

impl RouteKeeper {
    pub(crate) fn new(
        store: Store,
        config: &DispatcherConfig,
        routes: Vec<(Option<String>, Destination)>,
        source: Option<&str>,
        source_queues: &[Destination],
        wakeup: Arc<Wakeup>,
    ) -> Self {
        let key = format!("{:016x}", rand::random::<u64>());
        let consumer = consumer(source_queues, &routes);
        let labels = routes.iter().map(|(name, to)| (name.clone().unwrap_or_default(), Some(to.label().to_owned())));
        let labels = labels.collect();
        let own = RouteLease { key, dispatcher: config.owner.clone(), labels, consumer, ..RouteLease::default() };
        Self {
            store,
            configured: agreement::table(routes),
            left_types: None,
            source: source.map(str::to_owned),
            sender: Sender::default(),
            duration: config.lease,
            wakeup,
            permit: watch::Sender::new(RoutePermit {
                types: ClaimableTypes::Nothing,
                left_to_others: Vec::new(),
                until: Instant::now(),
            }),
            renewal: Mutex::new(Renewal { own, ..Renewal::default() }),
        }
    }

    pub(crate) fn sending_as(self, sender: Sender) -> Self {
        Self { sender, ..self }
    }

    /// Names the service in the lease, if it handles an inbox.
    pub(crate) fn of_application(mut self, application: &Application) -> Self {
        let renewal = self.renewal.get_mut();
        renewal.own.service.clone_from(&application.inbox_handler);
        renewal.may_share_inbox = application.may_share_inbox;
        self
    }

    /// See `Dispatcher::sharing_outbox`.
    pub(crate) fn leaving(self, left_types: Option<Vec<String>>) -> Self {
        Self { left_types, ..self }
    }

    pub(crate) fn leaves_to_others(&self, aggregate_type: &str) -> bool {
        self.permit.borrow().left_to_others.iter().any(|name| name == aggregate_type)
    }

    fn left_to(&self, others: &[RouteLease]) -> Vec<String> {
        let Some(left_types) = &self.left_types else { return Vec::new() };
        let of_others = others.iter().flat_map(|other| other.routes.keys()).filter(|name| !name.is_empty());
        let unrouted = left_types.iter().chain(of_others).filter(|name| destination(&self.configured, name).is_none());
        unrouted.cloned().collect()
    }

    /// The current permit. Queries the database only if the lease has expired.
    pub(crate) async fn permit(&self) -> Result<RoutePermit, StoreError> {
        if self.has_expired() {
            let mut renewal = self.renewal.lock().await;
            if self.has_expired() {
                self.renew(&mut renewal).await?;
            }
        }
        Ok(self.permit.borrow().clone())
    }

    /// Whether a claim that was sent under this permit is still covered by the lease.
    pub(crate) fn covers(&self, permit: &RoutePermit) -> bool {
        !self.has_expired() && self.permit.borrow().types == permit.types || Instant::now() < permit.until
    }

    /// Lets a waiting dispatcher take over. Call it when nothing is in flight any more.
    pub(crate) async fn release(&self) {
        let release = async {
            let mut renewal = self.renewal.lock().await;
            renewal.is_released = true;
            registry::release_route_lease(&self.store, &renewal.own.key).await
        };
        if !matches!(timeout(RELEASE_TIMEOUT, release).await, Ok(Ok(()))) {
            tracing::info!("the route lease was not released, and expires by itself");
        }
    }

    fn has_expired(&self) -> bool {
        Instant::now() >= self.permit.borrow().until
    }

    async fn renew(&self, renewal: &mut Renewal) -> Result<(), StoreError> {
        let admitted = pause::admit(&self.store, self.sender.source.as_deref(), &self.sender.addresses).await;
        if admitted.as_ref().is_err_and(StoreError::is_pause) {
            self.permit.send_modify(|permit| permit.until = Instant::now());
        }
        admitted?;

        let reported = renewal.own.conflict.clone();

        let mut agreement = self.agree(renewal).await?;
        let mut collisions = 0;
        let sent = loop {
            renewal.own.routes.clone_from(&agreement.routes);
            renewal.own.conflict = agreement.conflicts.first().cloned();
            let sent = Instant::now();
            let source = self.source.as_deref();
            let is_written = registry::renew_route_lease(&self.store, &renewal.own, source, self.duration).await?;
            agreement = self.agree(renewal).await?;

            if is_written && agreement.routes == renewal.own.routes {
                break sent;
            }
            collisions += 1;
            sleep(DATABASE_BACKOFF.full_jitter(collisions)).await;
        };

        renewal.held.clone_from(&agreement.routes);
        renewal.renewed_in_conflict = renewal.own.conflict.is_some().then_some(sent);

        metrics::route_conflicts(agreement.conflicts.len());
        if reported != renewal.own.conflict {
            log(&agreement.conflicts);
        }
        renewal.report_shared_inbox();

        let types = agreement.except().map_or(ClaimableTypes::Nothing, ClaimableTypes::AllExcept);
        let until = sent + self.duration;
        let permit = RoutePermit { types: types.clone(), left_to_others: self.left_to(&renewal.others), until };
        if self.permit.send_replace(permit).types != types && reported.is_some() {
            self.wakeup.wake(WakeReason::Poll);
        }
        Ok(())
    }

    async fn agree(&self, renewal: &mut Renewal) -> Result<Agreement, StoreError> {
        let mut leases = registry::route_leases(&self.store).await?;
        while !self.has_expired() && renewal.is_contested(&leases) {
            sleep(RETRY_INTERVAL).await;
            leases = registry::route_leases(&self.store).await?;
        }
        let has_lapsed = leases.iter().all(|lease| lease.key != renewal.own.key);
        // A holder renews at least three times per lease, so it survives a shorter outage.
        let longest_gap = self.duration / 3 + RETRY_INTERVAL;
        let was_interrupted = renewal.renewed_in_conflict.is_some_and(|sent| sent.elapsed() > longest_gap);
        if was_interrupted || has_lapsed && renewal.own.conflict.is_some() {
            renewal.grace_until = Some(Instant::now() + self.duration);
        }
        leases.retain(|lease| lease.key != renewal.own.key);
        if renewal.grace_until.is_some_and(|until| Instant::now() < until) {
            leases.extend_from_slice(&renewal.others);
        } else {
            renewal.others.clone_from(&leases);
        }
        Ok(Agreement::new(&self.configured, &leases))
    }
}

fn log(conflicts: &[String]) {
    for error in conflicts {
        tracing::warn!(error, "route conflict; this dispatcher waits");
    }
    if conflicts.is_empty() {
        tracing::info!("the route conflict has ended");
    }
}

/// Renews the lease until it is released, also while the claimer waits.
pub(in crate::dispatcher) struct Renewer {
    keeper: Arc<RouteKeeper>,
    destinations: Arc<Destinations>,
    conflict: Option<String>,
}

impl Renewer {
    pub(in crate::dispatcher) const fn new(keeper: Arc<RouteKeeper>, destinations: Arc<Destinations>) -> Self {
        Self { keeper, destinations, conflict: None }
    }

    fn interval(&self) -> Duration {
        let interval = MAX_INTERVAL.min(self.keeper.duration / 3);
        if self.conflict.is_some() { interval.min(RETRY_INTERVAL) } else { interval }
    }
}

impl Task for Renewer {
    const NAME: &'static str = "route keeper";

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let handlers = self.destinations.handler_loads();
        handlers.iter().for_each(metrics::handler_load);
        let mut renewal = self.keeper.renewal.lock().await;
        renewal.own.handlers = handlers;
        let renewed = if renewal.is_released { Ok(()) } else { self.keeper.renew(&mut renewal).await };
        self.conflict.clone_from(&renewal.own.conflict);
        renewed.map(|()| self.interval())
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "the route lease could not be renewed; retrying");
        self.interval()
    }

    fn obstacle(&self) -> Option<Obstacle> {
        self.conflict.clone().map(Obstacle::RouteConflict)
    }
}

/// The routes that lead to one inbox.
#[derive(Clone)]
pub(in crate::dispatcher) struct InboxRoutes {
    pub(in crate::dispatcher) keeper: Arc<RouteKeeper>,
    /// `None` stands for all.
    pub(in crate::dispatcher) aggregate_types: Option<Vec<String>>,
}

impl InboxRoutes {
    /// Only the holder of their lease knows that no dispatcher still sends without the inbox.
    pub(super) async fn are_leased(&self) -> Result<bool, StoreError> {
        let ClaimableTypes::AllExcept(in_conflict) = self.keeper.permit().await?.types else { return Ok(false) };
        let is_own = |name: &String| self.aggregate_types.as_ref().is_none_or(|own| own.contains(name));
        Ok(!in_conflict.iter().any(is_own))
    }
}
