//! `outbox reconcile --every`

use std::time::Duration;

use ordered_outbox::reconcile::export_interval;
use tokio::time::{Instant, sleep_until};
use tracing::{error, info};

use super::job::Job;
use crate::commands::run::listen::{Listen, listen};
use crate::errors::sentence::{safe, sentence};
use crate::options::values::Span;
use crate::signals;

/// The first wait after a failure. It doubles up to the interval.
const FIRST_RETRY: Duration = Duration::from_secs(30);

/// Runs until a signal. A failed run leaves the metrics of the last result in place.
pub(super) async fn repeat(job: &Job, every: Span, address: Listen) -> anyhow::Result<()> {
    let stop = signals::stop_token()?;
    let server = listen(address).await?;
    export_interval(every.0);
    if let Some(server) = &server {
        server.monitor.expect_no_dispatcher();
    }
    let address = server.as_ref().map_or(Listen::Off, |server| Listen::On(server.address));
    info!(%every, listen = %address, "reconciling on a schedule");
    let runs = async {
        let mut retry = FIRST_RETRY;
        loop {
            let mut next = Instant::now() + every.0;
            match job.run().await {
                Ok(_) => retry = FIRST_RETRY,
                Err(error) => {
                    error!(error = %safe(&sentence(&error)), "the reconciliation has no verdict; retrying");
                    next = Instant::now() + retry.min(every.0);
                    retry = retry.saturating_mul(2);
                }
            }
            sleep_until(next).await;
        }
    };
    stop.run_until_cancelled(runs).await;
    Ok(())
}
