//! The purger: deletes what has been done for longer than the retention. One dispatcher of a fleet at a time, in small steps.

use std::time::Duration;

use rand::RngExt as _;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::pause::stopped;
use crate::store::{Store, StoreError};
use crate::telemetry::health::Pulse;
use crate::telemetry::repeated::{Repeated, repeated};

/// Rows of one step.
const STEP: u32 = 1_000;

/// The pause after a step is this many times as long as the step; jittered up to a half more.
const PAUSE_SHARE: f64 = 4.0;

/// How long a dispatcher has the turn to purge. What has grown old meanwhile is for the next turn.
const TURN: Duration = Duration::from_mins(1);

/// How often it is asked whose turn it is; jittered down to half.
const ASK_EVERY: Duration = Duration::from_secs(10);

/// Purges whenever it has the turn, until asked to stop.
pub(crate) async fn run(store: Store, retention: Duration, pulse: Pulse, stop: CancellationToken) {
    let failed = Repeated::default();
    loop {
        if let Err(error) = take_turn(&store, retention, &pulse, &stop).await {
            repeated!(failed, warn, %error, "done messages could not be purged; retrying");
        }
        let pause = ASK_EVERY.mul_f64(rand::rng().random_range(0.5..=1.0));
        if stopped(&stop, pause).await {
            return;
        }
    }
}

/// Purges until nothing so old is left, if it is nobody else's turn, and as long as this one lasts.
async fn take_turn(
    store: &Store,
    retention: Duration,
    pulse: &Pulse,
    stop: &CancellationToken,
) -> Result<(), StoreError> {
    // read before the turn is taken: it ends here before it ends there
    let begun = Instant::now();
    if !pulse.during(store.purge_turn(TURN)).await? {
        return Ok(());
    }
    let mut from = None;
    while begun.elapsed() < TURN {
        let started = Instant::now();
        let purged = pulse.during(store.purge(from, STEP, retention)).await?;
        let pause = started.elapsed().mul_f64(PAUSE_SHARE * rand::rng().random_range(1.0..=1.5));
        if purged.ended || stopped(stop, pause).await {
            break;
        }
        from = Some(purged.reached);
    }
    Ok(())
}
