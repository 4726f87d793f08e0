//! Tracks whether a dispatcher's loops make progress, for probes and operators.

use std::mem::discriminant;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::metrics;

/// A statement that has not come back for so long will not: its connection is lost, and only a new process helps. What a
/// database needs to fail over is far less.
const STUCK_AFTER: Duration = Duration::from_mins(2);

/// A dispatcher's health. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Health {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    is_running: bool,
    stopping_since: Option<Instant>,
    ignores_brokers: bool,
    loops: Vec<Loop>,
}

impl State {
    fn is_paused(&self) -> bool {
        self.loops.iter().any(|a_loop| matches!(a_loop.obstacle, Some((Obstacle::Paused(_), _))))
    }
}

#[derive(Debug)]
struct Loop {
    name: &'static str,
    busy_since: Option<Instant>,
    has_ended: bool,
    /// With the time since when it has had one of this kind.
    obstacle: Option<(Obstacle, Instant)>,
}

/// Why a loop makes no progress.
#[derive(Debug)]
pub(crate) enum Obstacle {
    /// Its last statement failed for a transient reason.
    Outage,
    /// PostgreSQL rejects its statement until somebody changes the schema, privileges or data.
    Rejected(String),
    /// Another dispatcher holds a route.
    RouteConflict(String),
    /// The database may be a copy, and waits for an operator.
    Paused(String),
}

impl Health {
    /// Whether the dispatcher has started and is not shutting down.
    #[must_use]
    pub fn is_dispatching(&self) -> bool {
        let state = self.lock();
        state.is_running && state.stopping_since.is_none()
    }

    #[cfg(feature = "monitoring")]
    pub(crate) fn is_stopping(&self) -> bool {
        self.lock().stopping_since.is_some()
    }

    /// Why the dispatcher needs a restart, if it does: a loop exited unexpectedly, or one database
    /// call has hung for over 2 minutes. A database or broker outage is not reported, since a
    /// restart would not help.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.trouble_at(Instant::now())
    }

    /// What has blocked it for at least this long, and needs an operator: a statement that
    /// PostgreSQL keeps rejecting, or a route conflict. An outage does not count, and the pause of a
    /// database that has moved counts at once.
    #[must_use]
    pub fn blocked(&self, at_least: Duration) -> Option<String> {
        self.lock().loops.iter().find_map(|a_loop| match a_loop.obstacle.as_ref()? {
            (Obstacle::Rejected(why) | Obstacle::RouteConflict(why), since) => {
                (since.elapsed() >= at_least).then(|| why.clone())
            }
            (Obstacle::Paused(why), _) => Some(why.clone()),
            (Obstacle::Outage, _) => None,
        })
    }

    /// The loop whose last statement failed. A route conflict is no failure: a rolling deployment
    /// stops the old dispatchers only when the new ones are ready. Nor is a pause, which must leave
    /// the application's API in service.
    #[cfg(feature = "monitoring")]
    pub(crate) fn failing(&self) -> Option<&'static str> {
        let is_failing =
            |a_loop: &&Loop| matches!(a_loop.obstacle, Some((Obstacle::Outage | Obstacle::Rejected(_), _)));
        self.lock().loops.iter().find(is_failing).map(|a_loop| a_loop.name)
    }

    fn trouble_at(&self, now: Instant) -> Option<String> {
        let state = self.lock();
        state.loops.iter().find_map(|a_loop| {
            let name = a_loop.name;
            if a_loop.has_ended && state.stopping_since.is_none() {
                return Some(format!("the {name} has exited, which is a bug: restart the dispatcher"));
            }
            let since = now.saturating_duration_since(a_loop.busy_since?);
            (since > STUCK_AFTER).then(|| {
                let since = humantime::format_duration(Duration::from_secs(since.as_secs()));
                format!("the {name} has waited for the database for {since}: restart the dispatcher")
            })
        })
    }

    /// From now on, a broker's failure is no obstacle. That is for a process whose readiness also gates an API,
    /// which must stay in service while its outbox bridges the outage.
    pub(crate) fn ignore_brokers(&self) {
        self.lock().ignores_brokers = true;
    }

    pub(crate) fn begins(&self) {
        self.lock().is_running = true;
    }

    pub(crate) fn stops(&self) {
        self.lock().stopping_since.get_or_insert_with(Instant::now);
    }

    /// For how long it has been stopping.
    pub(crate) fn stopping_for(&self) -> Duration {
        self.lock().stopping_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// A loop begins. It has ended when the last clone of its pulse is dropped.
    pub(crate) fn enter(&self, name: &'static str) -> Pulse {
        let mut state = self.lock();
        state.loops.push(Loop { name, busy_since: None, has_ended: false, obstacle: None });
        Pulse(Arc::new(Slot { health: self.clone(), at: state.loops.len() - 1 }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // nothing is left half done by a panic: every change is one of plain values
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The pulse of one loop.
#[derive(Clone, Debug)]
pub(crate) struct Pulse(Arc<Slot>);

#[derive(Debug)]
struct Slot {
    health: Health,
    at: usize,
}

impl Pulse {
    /// Records what blocks this loop; `None`: it makes progress.
    pub(crate) fn report(&self, obstacle: Option<Obstacle>) {
        let mut state = self.0.health.lock();
        let was_paused = state.is_paused();

        let own = &mut state.loops[self.0.at].obstacle;
        *own = obstacle.map(|new| match own {
            Some((old, since)) if discriminant(old) == discriminant(&new) => (new, *since),
            _ => (new, Instant::now()),
        });

        if was_paused || state.is_paused() {
            metrics::set(&metrics::PAUSED, f64::from(state.is_paused()));
        }
    }

    /// Records that a broker blocks this loop, unless the process [ignores brokers](Health::ignore_brokers).
    pub(crate) fn report_of_broker(&self, obstacle: Obstacle) {
        let ignores_brokers = self.0.health.lock().ignores_brokers;
        self.report(if ignores_brokers { None } else { Some(obstacle) });
    }

    /// Waits for something that has to come back before long: an answer of the database.
    pub(crate) async fn during<T>(&self, answer: impl Future<Output = T>) -> T {
        self.0.health.lock().loops[self.0.at].busy_since = Some(Instant::now());
        let answer = answer.await;
        self.0.health.lock().loops[self.0.at].busy_since = None;
        answer
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.health.lock();
        let own = &mut state.loops[self.at];
        (own.busy_since, own.has_ended) = (None, true);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn it_dispatches_from_its_beginning_until_it_is_asked_to_stop() {
        let health = Health::default();
        assert!(!health.is_dispatching());
        health.begins();
        assert!(health.is_dispatching());
        health.stops();
        assert!(!health.is_dispatching());
    }

    #[tokio::test]
    async fn a_loop_that_waits_for_the_database_is_in_trouble_after_two_minutes_and_well_once_it_came_back() {
        let health = Health::default();
        let (claimer, _other) = (health.enter("claimer"), health.enter("parker"));
        let now = Instant::now();
        assert!(claimer.during(pending::<()>()).now_or_never().is_none());
        assert_eq!(health.trouble_at(now + STUCK_AFTER), None);
        assert_eq!(
            health.trouble_at(now + STUCK_AFTER + Duration::from_secs(62)).unwrap(),
            "the claimer has waited for the database for 3m 1s: restart the dispatcher"
        );
        claimer.during(async {}).await;
        assert_eq!(health.trouble_at(now + Duration::from_hours(9)), None, "idle is not stuck");
    }

    #[tokio::test]
    async fn a_loop_that_ends_is_trouble_unless_all_of_it_stops() {
        let health = Health::default();
        let parker = health.enter("parker");
        let panicked = tokio::spawn(async move {
            let _parker = parker;
            panic!("a bug");
        });
        assert!(panicked.await.is_err());
        assert_eq!(health.trouble().unwrap(), "the parker has exited, which is a bug: restart the dispatcher");
        health.stops();
        assert_eq!(health.trouble(), None);
    }
}
