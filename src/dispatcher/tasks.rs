//! Starts a dispatcher's loops so that none can end unnoticed, and runs its periodic tasks.
//!
//! A periodic task is one bounded step, which returns the pause before the next. The runner adds
//! jitter, a rest of up to 5 s after a slow step, retries and rate-limited logs.

use std::time::Duration;

use rand::RngExt as _;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::model::backoff::Backoff;
use crate::store::StoreError;
use crate::telemetry::health::{Health, Obstacle, Pulse};
use crate::telemetry::repeated::LogRateLimiter;
use crate::telemetry::scope;

pub(crate) mod bounds;
pub(super) mod catch_up;
pub(super) mod counters;
pub(super) mod healing;
pub(super) mod inboxes;
pub(crate) mod inversions;
pub(crate) mod listener;
pub(super) mod notices;
pub(crate) mod parking;
pub(super) mod placing;
pub(crate) mod purge;
pub(super) mod readers;
pub(crate) mod recovery;
pub(super) mod reporter;
pub(super) mod route_lease;
pub(super) mod sampler;

/// Delays between retries while the database is unavailable.
pub(super) const DATABASE_BACKOFF: Backoff = Backoff { base: Duration::from_millis(50), cap: Duration::from_secs(5) };

/// The longest rest after a slow step, which may only have met a stalled database.
const MAX_REST: Duration = Duration::from_secs(5);

/// Background work, in bounded steps. A failed step is logged and retried.
pub(super) trait Task: Send + 'static {
    /// For health reports.
    const NAME: &'static str;
    /// The fraction by which a pause may be shorter, so that dispatchers drift apart.
    const JITTER: f64 = 0.0;
    /// The pause is at least this many times as long as the step. With 9, the task uses at most a
    /// tenth of a connection.
    const REST: u32 = 0;
    /// Whether a step that takes minutes makes the dispatcher unhealthy.
    const IS_PROMPT: bool = true;

    /// Waits until there is work. Skipped before a retry.
    fn ready(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns the pause before the next step.
    fn step(&mut self) -> impl Future<Output = Result<Duration, StoreError>> + Send;

    /// Logs a failed step through `log`, and returns the pause before the retry.
    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, failures: u32) -> Duration;

    /// What blocks the dispatcher, as of the last step.
    fn obstacle(&self) -> Option<Obstacle> {
        None
    }
}

/// Never cancels a step: only waiting is interrupted by `stop`.
async fn run<T: Task>(mut task: T, pulse: Pulse, stop: CancellationToken) {
    let log = LogRateLimiter::default();
    let mut failures = 0;
    while failures > 0 || stop.run_until_cancelled(task.ready()).await.is_some() {
        let started = Instant::now();
        let result = if T::IS_PROMPT { pulse.during(task.step()).await } else { task.step().await };
        failures = if result.is_ok() { 0 } else { failures + 1 };
        let pause = result.unwrap_or_else(|error| task.failed(&log, &error, failures));
        pulse.report(task.obstacle());
        let pause = pause.mul_f64(1.0 - rand::rng().random_range(0.0..=T::JITTER));
        let pause = pause.max((started.elapsed() * T::REST).min(MAX_REST));
        if !pause.is_zero() && stop.run_until_cancelled(sleep(pause)).await.is_none() {
            return;
        }
    }
}

/// Loops that run until the dispatcher stops. One that returns or panics earlier makes it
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
        let running = scope::inherited(run(pulse.clone()));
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

impl Loops<()> {
    /// Repeats the task until `stop` is cancelled.
    pub(super) fn repeat<T: Task>(&mut self, task: T, stop: &CancellationToken) {
        self.start(T::NAME, |pulse| run(task, pulse, stop.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::sync::mpsc;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Each step takes this long, and succeeds or not. Reports when it starts.
    struct Scripted(std::vec::IntoIter<(Duration, bool)>, mpsc::UnboundedSender<Instant>);

    impl Task for Scripted {
        const NAME: &'static str = "script";
        const REST: u32 = 9;

        async fn step(&mut self) -> Result<Duration, StoreError> {
            self.1.send(Instant::now()).unwrap();
            let Some((takes, succeeds)) = self.0.next() else { return pending().await };
            sleep(takes).await;
            if succeeds { Ok(SECOND) } else { Err(StoreError::OnlyReads) }
        }

        fn failed(&mut self, _: &LogRateLimiter, _: &StoreError, failures: u32) -> Duration {
            10 * failures * SECOND
        }
    }

    /// The seconds between the starts of steps.
    async fn intervals(script: &[(Duration, bool)]) -> Vec<u64> {
        let (sender, mut starts) = mpsc::unbounded_channel();
        let mut loops = Loops::new(&Health::default());
        loops.repeat(Scripted(Vec::from(script).into_iter(), sender), &CancellationToken::new());
        let mut times = Vec::new();
        while times.len() <= script.len() {
            times.push(starts.recv().await.unwrap());
        }
        times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_success_resets_the_count_of_failures() {
        let script = [false, false, true, false].map(|succeeds| (Duration::ZERO, succeeds));
        assert_eq!(intervals(&script).await, [10, 20, 1, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_step_earns_a_capped_rest() {
        assert_eq!(intervals(&[(SECOND / 2, true), (4 * SECOND, true)]).await, [5, 9]);
    }

    #[tokio::test]
    async fn a_running_loop_needs_no_pulse() {
        let health = Health::default();
        let mut loops = Loops::<()>::new(&health);
        loops.start("listener", |_| pending());
        tokio::task::yield_now().await;
        assert_eq!(health.trouble(), None);
    }

    #[tokio::test]
    async fn a_loop_that_ends_is_unhealthy() {
        for panics in [false, true] {
            let health = Health::default();
            let mut loops = Loops::new(&health);
            loops.start("listener", |_| async move { assert!(!panics, "a bug") });
            assert_eq!(loops.join_next().await.unwrap().is_err(), panics);
            assert_eq!(health.trouble().unwrap(), "the listener has exited, which is a bug: restart the dispatcher");
        }
    }
}
