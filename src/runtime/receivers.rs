//! The receivers that fill an inbox, of either transport.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::setup::{Inflow, Queues};
use super::start::Opened;
use crate::inbox::Received;
use crate::inbox::receiving::ReceiverError;
use crate::store::Store;
use crate::telemetry::health::Health;

/// Receives until the token is cancelled. With `true`, it also ends once its queue or topics are empty.
pub(super) type Receiver =
    Box<dyn FnOnce(Health, CancellationToken, bool) -> BoxFuture<'static, Result<Received, ReceiverError>> + Send>;

/// One receiver for each queue, or one for all topics. It contacts none of them. The error names the remedy.
pub(super) async fn open(inflow: &Inflow, opened: &Opened) -> Result<Vec<Receiver>, String> {
    match inflow {
        Inflow::Queues(queues) => of_queues(queues, &opened.store).await,
        #[cfg(feature = "kafka")]
        Inflow::Topics { cluster: Some(cluster), subscription } => {
            let Opened { store, source } = opened;
            let topics =
                crate::transport::kafka::KafkaReceiver::new((**cluster).clone(), subscription.clone(), store, source);
            Ok(vec![Box::new(|health, stop, is_drain| topics.receive(health, stop, is_drain).boxed())])
        }
        Inflow::Topics { .. } => Err(crate::transport::kafka::NOT_BUILT.to_owned()),
    }
}

#[cfg(feature = "sqs")]
async fn of_queues(queues: &Queues, store: &Store) -> Result<Vec<Receiver>, String> {
    let mut receivers: Vec<Receiver> = Vec::new();
    for url in &queues.urls {
        let receiver = crate::transport::sqs::receiver::Receiver::connect_by(&queues.aws, store.clone(), url).await;
        let receiver = receiver.map_err(|error| error.to_string())?;
        let receiver = receiver.visibility_timeout(queues.visibility_timeout).map_err(|error| error.to_string())?;
        let receiver = if queues.confirms_empty { receiver.confirm_empty(queues.counter_lag) } else { receiver };

        receivers.push(Box::new(|health, stop, is_drain| {
            let receiver = receiver.health(health);
            if is_drain { receiver.drain(stop).boxed() } else { receiver.run_with_warnings(stop).boxed() }
        }));
    }
    Ok(receivers)
}

#[cfg(not(feature = "sqs"))]
#[expect(clippy::unused_async, reason = "it stands in for the function above")]
async fn of_queues(_: &Queues, _: &Store) -> Result<Vec<Receiver>, String> {
    Err("this service cannot read its queue: enable the feature `sqs`".to_owned())
}

/// The totals of several receivers.
pub(super) fn sum(each: impl IntoIterator<Item = Received>) -> Option<Received> {
    each.into_iter().reduce(|total, one| Received {
        stored: total.stored + one.stored,
        duplicates: total.duplicates + one.duplicates,
        gated: total.gated + one.gated,
        delayed: total.delayed + one.delayed,
    })
}
