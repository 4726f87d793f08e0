//! Divides the application's pool among the event types that call a provider.
//!
//! Together they take at most four fifths of it, which leaves the rest to other functions and to the application.
//! Within that, each type has one place of its own, so that second steps which wait for a lock stop no other type.
//!
//! Calls that end together queue here. In the pool's own queue, the application would wait behind them all.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One event type's access to the pool.
#[derive(Debug)]
pub(super) struct PoolShare {
    own: Arc<Semaphore>,
    /// The places for which all types compete.
    common: Arc<Semaphore>,
    /// It limits the types' own places too, since there can be more types than connections.
    total: Arc<Semaphore>,
}

/// The right to one connection.
#[derive(Debug)]
pub(super) struct PoolPlace {
    _permits: [OwnedSemaphorePermit; 2],
}

impl PoolShare {
    /// One share for each of so many types.
    pub(super) fn divide(pool_size: u32, types: usize) -> Vec<Self> {
        let total = (pool_size as usize * 4 / 5).max(1);
        let common = Arc::new(Semaphore::new(total - types.min(total.div_ceil(2))));
        let total = Arc::new(Semaphore::new(total));

        let share =
            |_| Self { own: Arc::new(Semaphore::new(1)), common: Arc::clone(&common), total: Arc::clone(&total) };
        (0..types).map(share).collect()
    }

    /// Waits for a place. It is `None` only for a closed semaphore, and nothing closes these.
    pub(super) async fn acquire(&self) -> Option<PoolPlace> {
        let place = tokio::select! {
            biased;
            own = Arc::clone(&self.own).acquire_owned() => own,
            common = Arc::clone(&self.common).acquire_owned() => common,
        };
        Some(PoolPlace { _permits: [place.ok()?, Arc::clone(&self.total).acquire_owned().await.ok()?] })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// How many connections each type gets, if one after the other takes all that it can.
    fn taken_in_turn(pool_size: u32, types: usize) -> Vec<usize> {
        let shares = PoolShare::divide(pool_size, types);
        let take_all = |share: &PoolShare| std::iter::from_fn(|| share.acquire().now_or_never()?).collect::<Vec<_>>();
        let places: Vec<_> = shares.iter().map(take_all).collect();
        places.iter().map(Vec::len).collect()
    }

    #[test]
    fn a_single_type_gets_four_fifths_of_the_pool() {
        assert_eq!(taken_in_turn(10, 1), [8]);
    }

    #[test]
    fn a_greedy_type_leaves_a_connection_to_each_other_one() {
        assert_eq!(taken_in_turn(10, 3), [6, 1, 1]);
    }

    #[test]
    fn many_types_together_get_no_more_than_one_type() {
        assert_eq!(taken_in_turn(10, 6), [5, 1, 1, 1, 0, 0]);
        assert_eq!(taken_in_turn(1, 2), [1, 0]);
    }
}
