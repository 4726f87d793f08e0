//! The receiver that `receive` adds to a dispatcher.

use std::time::Duration;

use humantime::format_duration;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::LOG;
use crate::cli::failure::BadUsage;
use crate::dispatcher::{Dispatcher, Summary};
use crate::frontend::text::messages;
use crate::inbox::Received;
use crate::inbox::receiver::Receiver;
use crate::publisher::Publisher;
use crate::store::Store;

/// The queue that fills an inbox.
pub(crate) struct SourceQueue {
    pub(crate) url: String,
    pub(crate) visibility_timeout: Duration,
    pub(crate) counter_lag: Option<Duration>,
}

impl SourceQueue {
    pub(super) async fn open(self, store: &Store, fail_if_left: bool) -> Result<Receiver, BadUsage> {
        let Self { url, visibility_timeout: timeout, counter_lag } = self;
        let receiver =
            Receiver::connect(store.clone(), &url).await.map_err(|error| BadUsage::new(error.to_string()))?;
        let receiver = receiver.visibility_timeout(timeout).map_err(|error| BadUsage::new(error.to_string()))?;
        info!(target: LOG, queue = url, visibility_timeout = %format_duration(timeout), "receiving");
        Ok(if fail_if_left { receiver.confirm_empty(counter_lag) } else { receiver })
    }
}

/// Why the queue may still have messages after a drain.
pub(super) fn left(received: Received, is_stopped: bool) -> Option<String> {
    if is_stopped {
        return Some("the drain was stopped, so messages may remain: run it again".to_owned());
    }
    (received.delayed > 0).then(|| {
        format!(
            "the queue still has {} with a delivery delay: drain it again when that has passed",
            messages(received.delayed)
        )
    })
}

/// Runs both until `stop`, or until one fails. A drain runs one after the other.
pub(super) async fn beside(
    receiver: Option<Receiver>,
    dispatcher: Dispatcher<impl Publisher>,
    is_drain: bool,
    stop: CancellationToken,
) -> anyhow::Result<(Option<Received>, Summary)> {
    match receiver {
        None if is_drain => Ok((None, dispatcher.drain(stop).await?)),
        None => Ok((None, dispatcher.run(stop).await?)),
        Some(receiver) if is_drain => Ok((Some(receiver.drain(stop.clone()).await?), dispatcher.drain(stop).await?)),
        Some(receiver) => {
            let receiver = receiver.health(dispatcher.health());
            let (counts, summary) =
                tokio::join!(async { receiver.run(stop.clone()).await.inspect_err(|_| stop.cancel()) }, async {
                    dispatcher.run(stop.clone()).await.inspect_err(|_| stop.cancel())
                });
            Ok((Some(counts?), summary?))
        }
    }
}
