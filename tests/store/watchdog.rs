//! The tests' own waits end when progress stops.

use std::time::Duration;

use test_support::wait::Watchdog;
use test_support::{Database, kill, seed};

const TIMEOUT: Duration = Duration::from_hours(3);

/// The hour in which a wait fails, if a message is finished in each of the first hours.
async fn expires_in_hour(busy_hours: u32) -> Option<u32> {
    let database = Database::new().await;
    let store = database.store().await;
    let mut watchdog = Watchdog::new(TIMEOUT);
    for hour in 1..=40 {
        if hour <= busy_hours {
            seed(&store, &[(&format!("order-{hour}"), "e")]).await;
            kill(&store, |_| "refused".to_owned()).await;
        }
        tokio::time::pause();
        tokio::time::advance(Duration::from_hours(1)).await;
        tokio::time::resume();
        if watchdog.has_expired().await {
            return Some(hour);
        }
    }
    None
}

#[tokio::test]
async fn a_wait_without_progress_fails_at_its_timeout() {
    assert_eq!(expires_in_hour(0).await, Some(3));
}

#[tokio::test]
async fn the_timeout_counts_from_the_last_progress() {
    assert_eq!(expires_in_hour(5).await, Some(8));
}

#[tokio::test]
async fn endless_progress_does_not_make_a_wait_endless() {
    assert_eq!(expires_in_hour(u32::MAX).await, Some(30));
}
