//! One reading shared by many tabs, so that the database's load does not depend on their number.
//!
//! Causes are computed in Rust, so grouping needs every blocked head. That reading is refreshed on demand,
//! in at most 2% of the time.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, timeout};

const MIN_REST: Duration = Duration::from_secs(1);
const MAX_REST_AFTER_FAILURE: Duration = Duration::from_secs(30);
/// A slower reading is refreshed in the background, while requests get the previous one.
const SLOW: Duration = Duration::from_millis(200);
/// How long a reading is still shown after its successor is due. It could hide a new incident.
const GRACE: Duration = Duration::from_secs(15);

pub(crate) struct Reading<T> {
    pub(crate) value: Result<T, String>,
    pub(crate) started: Instant,
    took: Duration,
    due_at: Instant,
}

impl<T> Reading<T> {
    fn new(value: Result<T, String>, started: Instant, rest_factor: u32, max_rest: fn(&T) -> Duration) -> Self {
        let took = started.elapsed();
        let rest = (took * rest_factor).max(MIN_REST);
        let rest = rest.min(value.as_ref().map_or(MAX_REST_AFTER_FAILURE, max_rest));
        Self { value, started, took, due_at: started + took + rest }
    }

    fn is_presentable(&self) -> bool {
        Instant::now() < self.due_at + self.took + GRACE
    }
}

struct State<T> {
    last: Option<Arc<Reading<T>>>,
    expired_at: Option<Instant>,
}

impl<T> State<T> {
    /// The last reading, unless an action has outdated it.
    fn valid(&self) -> Option<&Reading<T>> {
        self.last.as_deref().filter(|last| self.expired_at.is_none_or(|expired| last.started > expired))
    }

    fn is_fresh(&self) -> bool {
        self.valid().is_some_and(|last| Instant::now() < last.due_at)
    }
}

pub(crate) struct Cache<T> {
    rest_factor: u32,
    max_rest: fn(&T) -> Duration,
    state: Arc<Mutex<State<T>>>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Send + Sync + 'static> Cache<T> {
    /// A reading is reused for `rest_factor` times as long as it took.
    pub(crate) fn new(rest_factor: u32) -> Self {
        let state = Arc::new(Mutex::new(State { last: None, expired_at: None }));
        Self { rest_factor, max_rest: |_| Duration::MAX, state, turn: Arc::default() }
    }

    /// Limits the rest after a reading, by its value.
    pub(crate) fn with_max_rest(self, max_rest: fn(&T) -> Duration) -> Self {
        Self { max_rest, ..self }
    }

    /// The newest reading after at most `wait`, unless it is obsolete. A due `read` always completes.
    pub(crate) async fn get(
        &self,
        wait: Duration,
        read: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Option<Arc<Reading<T>>> {
        let is_slow = self.with(|state| state.valid().is_some_and(|it| it.took > SLOW && it.is_presentable()));
        let refresh = async {
            let turn = Arc::clone(&self.turn).lock_owned().await;
            if self.with(|state| state.is_fresh()) {
                return;
            }
            let (state, rest_factor, max_rest) = (Arc::clone(&self.state), self.rest_factor, self.max_rest);
            let task = tokio::spawn(async move {
                let (started, value) = (Instant::now(), read.await);
                let reading = Arc::new(Reading::new(value, started, rest_factor, max_rest));
                state.lock().unwrap_or_else(PoisonError::into_inner).last = Some(reading);
                drop(turn);
            });
            let _panicked = task.await;
        };
        let _late = timeout(if is_slow { Duration::ZERO } else { wait }, refresh).await;
        self.with(|state| state.last.clone()).filter(|last| last.is_presentable())
    }

    /// Makes the next request read again.
    pub(crate) fn expire(&self) {
        self.with(|state| state.expired_at = Some(Instant::now()));
    }

    fn with<R>(&self, access: impl FnOnce(&mut State<T>) -> R) -> R {
        access(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Offers a reading of `value` that takes a second.
    async fn get(cache: &Cache<u32>, value: u32) -> Option<u32> {
        let read = async move {
            sleep(SECOND).await;
            Ok(value)
        };
        cache.get(5 * SECOND, read).await.map(|reading| reading.value.clone().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_requests_share_one_reading() {
        let cache = Cache::new(20);
        assert_eq!(join_all((1..4).map(|value| get(&cache, value))).await, [Some(1); 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reading_rests_twenty_times_as_long_and_is_refreshed_in_the_background() {
        let cache = Cache::new(20);
        let mut seen = Vec::new();
        for (value, pause) in [(1, 19), (2, 2), (3, 2), (4, 0)] {
            seen.push(get(&cache, value).await.unwrap());
            sleep(pause * SECOND).await;
        }
        assert_eq!(seen, [1, 1, 1, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_value_can_limit_its_rest() {
        let cache = Cache::new(20).with_max_rest(|_| 2 * SECOND);
        let mut seen = Vec::new();
        for value in 1..4 {
            seen.push(get(&cache, value).await.unwrap());
            sleep(3 * SECOND).await;
        }
        assert_eq!(seen, [1, 1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_obsolete_reading_is_not_shown_while_its_successor_is_slow() {
        let cache = Cache::new(20);
        get(&cache, 1).await;
        sleep(60 * SECOND).await;
        assert!(cache.get(SECOND, std::future::pending()).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_action_outdates_a_reading_that_began_before_it() {
        let cache = Cache::new(20);
        let after_action = async {
            sleep(SECOND / 2).await;
            cache.expire();
            sleep(SECOND / 4).await;
            get(&cache, 2).await
        };
        assert_eq!(tokio::join!(get(&cache, 1), after_action), (Some(1), Some(2)));
    }
}
