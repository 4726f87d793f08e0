//! The surveyor advances the bounds of a dispatcher's scans.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::dispatcher::pause::stopped;
use crate::store::{Store, Survey};
use crate::telemetry::repeated::{Repeated, repeated};

const INTERVAL: Duration = Duration::from_secs(1);

/// A claim can afford a shorter scan from the start of its indexes once a second.
const SLOW_SCAN: Duration = Duration::from_millis(10);

/// A drain must see every due message before it ends, so it always scans from the start.
pub(crate) fn survey(store: Store, drain: bool) -> Survey {
    Survey::new(store, if drain { Duration::MAX } else { SLOW_SCAN })
}

pub(crate) async fn run(mut survey: Survey, stop: CancellationToken) {
    let failed = Repeated::default();
    loop {
        if let Err(error) = survey.step().await {
            repeated!(failed, warn, %error, "scan bounds are stale; claims may be slower");
        }
        if stopped(&stop, INTERVAL).await {
            return;
        }
    }
}
