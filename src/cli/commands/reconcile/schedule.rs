//! `outbox reconcile --every`

use std::time::Duration;

use tokio::time::{Instant, sleep_until};
use tracing::{error, info};

use super::job::Job;
use crate::cli::commands::run::listen::{Listen, listen};
use crate::cli::signals;
use crate::display::sentence::{safe, sentence};
use crate::input::values::Span;
use crate::reconcile::export_interval;

/// The released log target.
const LOG: &str = "outbox::commands::reconcile::schedule";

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
    info!(target: LOG, %every, listen = %address, "reconciling on a schedule");
    let runs = async {
        let mut retry = FIRST_RETRY;
        loop {
            let mut next = Instant::now() + every.0;
            match job.run().await {
                Ok(_) => retry = FIRST_RETRY,
                Err(error) => {
                    error!(
                        target: LOG, error = %safe(&sentence(&error)),
                        "the reconciliation has no verdict; retrying"
                    );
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
