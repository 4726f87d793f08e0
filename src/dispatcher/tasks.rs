//! Starts a dispatcher's loops, so that none can end unnoticed.

use std::time::Duration;

use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::model::backoff::Backoff;
use crate::telemetry::health::{Health, Pulse};

pub(crate) mod bounds;
pub(crate) mod inversions;
pub(crate) mod parking;
pub(crate) mod purge;
pub(crate) mod recovery;
pub(super) mod reporter;
pub(super) mod route_lease;
pub(super) mod sampler;

/// Tasks that run until the dispatcher stops. One that returns or panics earlier makes it
/// unhealthy. Dropping this aborts them.
pub(super) struct Loops<T> {
    health: Health,
    tasks: JoinSet<T>,
}

impl<T: Send + 'static> Loops<T> {
    pub(super) fn new(health: &Health) -> Self {
        Self { health: health.clone(), tasks: JoinSet::new() }
    }

    /// The loop needs its pulse only to report more than its end.
    pub(super) fn start<F>(&mut self, name: &'static str, run: impl FnOnce(Pulse) -> F)
    where
        F: Future<Output = T> + Send + 'static,
    {
        let pulse = self.health.enter(name);
        let running = Box::pin(run(pulse.clone()));
        self.tasks.spawn(async move {
            let _alive = pulse;
            running.await
        });
    }

    pub(super) async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.tasks.join_next().await
    }

    pub(super) async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
    }
}

/// Waits between tries while the database does not answer.
pub(super) const DATABASE_BACKOFF: Backoff = Backoff { base: Duration::from_millis(50), cap: Duration::from_secs(5) };

/// Waits; `true` if it is time to stop.
pub(super) async fn stopped(stop: &CancellationToken, pause: Duration) -> bool {
    tokio::select! {
        () = stop.cancelled() => true,
        () = tokio::time::sleep(pause) => false,
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn a_running_loop_needs_no_pulse() {
        let health = Health::default();
        let mut loops = Loops::<()>::new(&health);
        loops.start("listener", |_| pending());
        tokio::task::yield_now().await;
        assert_eq!(health.trouble(), None);
    }

    #[tokio::test]
    async fn a_loop_that_returns_or_panics_is_unhealthy() {
        for panics in [false, true] {
            let health = Health::default();
            let mut loops = Loops::new(&health);
            loops.start("listener", |_| async move { assert!(!panics, "a bug") });
            assert_eq!(loops.join_next().await.unwrap().is_err(), panics);
            assert_eq!(health.trouble().unwrap(), "the listener has exited, which is a bug: restart the dispatcher");
        }
    }
}
