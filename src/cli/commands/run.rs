//! `outbox run` and `outbox receive`

use std::time::Duration;

use anyhow::bail;
use futures::future::OptionFuture;
use humantime::format_duration;
use serde::Serialize;
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::cli::output::Output;
use crate::cli::signals;
use crate::config::options::run::Job;
use crate::dispatcher::Summary;
use crate::display::consumers::lag;
use crate::display::text::messages;
use crate::inbox::Received;
use crate::inspect;
use crate::inspect::behind::Behind;
use crate::inspect::stats::Left;
use crate::model::listen::Listen;
use crate::runtime::checks::problems;
use crate::runtime::monitor::Monitor;
use crate::runtime::part::{Part, Totals};
use crate::runtime::setup::{DeliveryTarget, Inflow, Setup, To};
use crate::runtime::start::{self, Waiting};
use crate::store::{Store, StoreError};
use crate::telemetry::health::Health;
use crate::transport::lines::LinePublisher;

pub(crate) mod listen;

/// Dispatches until a signal, or until nothing due is left.
pub(crate) async fn execute(job: Job, output: Output) -> anyhow::Result<()> {
    let stop = signals::stop_token()?;
    // Listen first, so that probes can observe the startup.
    let server = listen::listen(job.listen).await?;
    let address = server.as_ref().map_or(Listen::Off, |server| Listen::On(server.address));
    let monitor = server.as_ref().map(|server| &*server.monitor);
    Box::pin(dispatch(Job { listen: address, ..job }, monitor, stop, output)).await
}

/// Dispatches until `stop`, or until nothing due is left.
pub(crate) async fn dispatch(
    job: Job,
    monitor: Option<&Monitor>,
    stop: CancellationToken,
    output: Output,
) -> anyhow::Result<()> {
    let Job { setup, listen: address, drain, fail_if_left } = job;

    // A drain or a usage error fails immediately with all problems. Otherwise startup retries.
    let should_retry = !drain && problems(&setup.check_settings()).is_empty();
    let report_obstacle = |obstacle| {
        if let Some(monitor) = monitor {
            monitor.waits_for(obstacle);
        }
    };
    let mut waiting = should_retry.then(|| Waiting::of_program(report_obstacle));
    let starting = async {
        let opened = match &mut waiting {
            Some(waiting) => start::with_retries(&setup, waiting).await?,
            None => start::if_all_is_well(&setup).await?,
        };
        Part::new(setup.clone(), opened, None).await
    };
    let Some(part) = stop.run_until_cancelled(Box::pin(starting)).await.transpose()? else {
        return report(&Totals::default(), &setup, output);
    };

    let (connections, health, lines) = (part.connections.clone(), part.health.clone(), part.lines.clone());
    announce(&setup, &part, address).await;
    if let Some(monitor) = monitor {
        monitor.watch(health.clone(), connections.store.clone());
    }

    let ending = stop.child_token();
    let mut obstacle = None;
    let giving_up = async {
        tokio::select! {
            Some(()) = OptionFuture::from(lines.as_ref().map(LinePublisher::unread)) => {}
            why = blocked(&health, setup.config.lease), if drain => obstacle = Some(why),
            else => std::future::pending().await,
        }
        ending.cancel();
        std::future::pending().await
    };
    let working = async { if drain { part.drain(&ending).await } else { part.run(&ending, waiting).await } };
    let ended = tokio::select! {
        ended = Box::pin(working) => ended,
        never = giving_up => never,
    };

    let left = if fail_if_left && ended.is_ok() { left_in_table(&connections.store).await } else { Ok(Vec::new()) };
    connections.close().await;
    if let Some(obstacle) = obstacle {
        bail!("the drain cannot finish: {obstacle}");
    }
    let totals = ended?;
    report(&totals, &setup, output)?;

    if let Some(target) = setup.target.filter(|_| lines.as_ref().is_some_and(LinePublisher::is_unread)) {
        bail!("the reader closed {target}: unwritten messages remain in the outbox, run again to get them");
    }
    let in_queue = totals.received.filter(|_| fail_if_left).and_then(|it| left_in_queue(it, stop.is_cancelled()));
    let reasons: Vec<_> = left?.into_iter().chain(in_queue).collect();
    if reasons.is_empty() { Ok(()) } else { bail!(reasons.join("; ")) }
}

/// Why a queue may still have messages after a drain.
fn left_in_queue(received: Received, is_stopped: bool) -> Option<String> {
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

/// Why `--fail-if-left` fails. What a held inbox is owed does not count, like any held message.
async fn left_in_table(store: &Store) -> Result<Vec<String>, StoreError> {
    let Left { dead, waiting, tried } = inspect::left(store).await?;
    let unsent = (dead + waiting + tried > 0).then(|| {
        let waiting = if waiting > 0 { format!(", {waiting} waiting for a predecessor") } else { String::new() };
        format!(
            "unsent messages remain: {dead} dead{waiting}, {tried} waiting for a retry; see `outbox blocked` and \
             `outbox status`"
        )
    });
    let behind = inspect::behind(store).await?.into_iter().filter(Behind::may_lack_messages);
    let owed = behind.filter(|it| !it.consumer.is_held).filter_map(|it| lag(&it.consumer, it.owed));
    Ok(unsent.into_iter().chain(owed).collect())
}

/// Ends when waiting no longer helps. The route lease of a killed dispatcher has expired by then.
async fn blocked(health: &Health, lease: Duration) -> String {
    loop {
        if let Some(obstacle) = health.blocked(lease + Duration::from_secs(2)) {
            return obstacle;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    #[serde(skip_serializing_if = "Option::is_none")]
    received: Option<Received>,
}

/// To standard output, unless messages are written there.
fn report(totals: &Totals, setup: &Setup, output: Output) -> anyhow::Result<()> {
    let (received, summary) = (totals.received, &totals.dispatched);
    let counts = received.map(|Received { stored, duplicates, gated, .. }| {
        format!("received {}: {stored} stored, {duplicates} duplicate, {gated} gated; ", stored + duplicates + gated)
    });
    let text = counts.unwrap_or_default() + &text(summary);
    if setup.target == Some(DeliveryTarget::Lines(To::Stdout)) {
        info!(summary = text, "finished");
        return Ok(());
    }
    output.write(&Document { summary, received }, || text)
}

async fn announce(setup: &Setup, Part { connections, source, config, .. }: &Part, listen: Listen) {
    let outbox = inspect::surroundings(&connections.store).await.map_or_default(|it| it.place());
    let queues = setup.target.as_ref().map_or_default(DeliveryTarget::to_string);
    info!(
        version = env!("CARGO_PKG_VERSION"),
        owner = config.owner,
        outbox,
        queues,
        source,
        lease = %format_duration(config.lease),
        publish_timeout = %format_duration(config.publish_timeout),
        batch_size = config.batch_size,
        batch_bytes = config.batch_bytes,
        run_length = config.run_length,
        group_batching = config.group_batching,
        concurrency = config.concurrency,
        max_attempts = config.patience.max_attempts,
        retention = config.retention.map(|retention| tracing::field::display(format_duration(retention))),
        %listen,
        "dispatching"
    );

    match &setup.inflow {
        Some(Inflow::Queues(queues)) => {
            let visibility_timeout = format_duration(queues.visibility_timeout);
            queues.urls.iter().for_each(|queue| info!(queue, %visibility_timeout, "receiving"));
        }
        Some(Inflow::Topics { subscription, .. }) => {
            info!(queue = subscription.name(), group = subscription.group(source), "receiving");
        }
        None => {}
    }
}

fn text(summary: &Summary) -> String {
    let counts = [
        ("published", summary.published),
        ("backed off", summary.backoff),
        ("deferred", summary.deferred),
        ("dead", summary.dead),
        ("released", summary.released),
        ("unavailable", summary.unavailable),
        ("outages", summary.outages),
        ("unclassified", summary.unclassified),
        ("lease lost", summary.lease_lost),
        ("stranded", summary.stranded),
        ("order gaps", summary.order_gaps),
    ];
    let others = counts.iter().skip(1).filter(|(_, count)| *count > 0);
    let parts: Vec<_> = counts.iter().take(1).chain(others).map(|(name, count)| format!("{count} {name}")).collect();
    format!("claimed {}: {}", summary.claimed, parts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_in_words_names_what_was_published_and_whatever_else_happened() {
        assert_eq!(text(&Summary::default()), "claimed 0: 0 published");
        let summary =
            Summary { claimed: 9, published: 7, backoff: 1, released: 1, order_gaps: 1, ..Summary::default() };
        assert_eq!(text(&summary), "claimed 9: 7 published, 1 backed off, 1 released, 1 order gaps");
    }
}
