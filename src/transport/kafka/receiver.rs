//! The receiver that moves the records of topics into an inbox: poll, then store.
//!
//! The inbox stores each partition's position with its records, and only if that position continues
//! the one it has. So neither a second receiver nor a database that lost commits can skip, repeat or
//! reorder a record.
//!
//! The client blocks, so all of this runs on one thread of its own.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use self::member::Member;
use self::positions::{Batch, Change, Gap, Positions};
use self::topics::Logs;
use super::fault::Fault;
use super::secrets::Secrets;
use super::settings::{Cluster, Subscription};
use crate::inbox::Received;
use crate::inbox::receiving::{InboundError, Pause, ReceiverError, STORE_STEP, committed};
use crate::schema::pause;
use crate::store::{Store, StoreError};
use crate::telemetry::health::Health;
use crate::telemetry::metrics;

mod cursor;
mod fetched;
mod member;
mod positions;
mod topics;

/// How often the lag is measured, which also notices an outage, and the files are read.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const DRAIN_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// A shorter outage of the database is not worth a rebalance.
const LEAVE_AFTER: Duration = Duration::from_secs(3);
const GRACE: Duration = Duration::from_secs(5);

pub(crate) struct KafkaReceiver {
    cluster: Cluster,
    subscription: Subscription,
    store: Store,
    source: String,
}

struct Receiving {
    receiver: Arc<KafkaReceiver>,
    pause: Pause,
    is_drain: bool,
    /// `None` until the group is joined, and after a failure that may have lost records in memory.
    member: Option<Member>,
    probe_at: Instant,
    /// The partitions when a drain began.
    goal: Option<Logs>,
    total: Received,
}

/// Why a step ended early.
enum Halt {
    Fault(Fault),
    Failed(ReceiverError),
    Stopped,
}

impl From<Fault> for Halt {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl KafkaReceiver {
    /// `source` is the inbox's own. Contacts no broker.
    pub(crate) fn new(cluster: Cluster, subscription: Subscription, store: &Store, source: &str) -> Self {
        Self { cluster, subscription, store: store.clone().with_query_timeout(), source: source.to_owned() }
    }

    async fn ask_to_receive(&self) -> Result<(), StoreError> {
        let addresses: Vec<_> = self.subscription.topics.iter().map(|topic| self.cluster.address(topic)).collect();
        pause::admit(&self.store, Some(&self.source), &addresses).await
    }

    /// Receives until `stop`. A drain also ends once the inbox has stored what the topics had at its
    /// start, and fails on an error that needs an operator.
    pub(crate) async fn receive(
        self,
        health: Health,
        stop: CancellationToken,
        is_drain: bool,
    ) -> Result<Received, ReceiverError> {
        self.subscription.topics.iter().for_each(|topic| metrics::records_expired(topic, 0));

        let pause = Pause::new(health.enter("receiver"), is_drain, stop.clone());
        let (member, goal, total) = Default::default();
        let mut receiving =
            Receiving { receiver: Arc::new(self), pause, is_drain, member, probe_at: Instant::now(), goal, total };

        let (stopping, (progress, total)) = (stop.clone(), tokio::sync::watch::channel(Received::default()));
        let running = tokio::task::spawn_blocking(move || {
            while !stopping.is_cancelled() && receiving.step()? {
                progress.send_replace(receiving.total);
            }
            // Without it, tools would show a lag of up to a second.
            receiving.member.map(|mut member| member.commit());
            Ok(receiving.total)
        });

        let grace = async {
            stop.cancelled().await;
            sleep(GRACE).await;
        };
        tokio::select! {
            result = running => result?,
            () = grace => Ok(*total.borrow()),
        }
    }
}

impl Receiving {
    /// Returns whether to go on.
    fn step(&mut self) -> Result<bool, ReceiverError> {
        if Instant::now() >= self.probe_at || self.member.as_ref().is_none_or(Member::must_seek) {
            let result = self.probe();
            self.probe_at = Instant::now() + if self.is_drain { DRAIN_PROBE_INTERVAL } else { PROBE_INTERVAL };
            if self.member.as_ref().is_some_and(Member::must_seek) {
                self.leave();
            }
            if result.as_ref().is_ok_and(|is_drained| *is_drained) || !self.survive("receive", result.map(drop))? {
                return Ok(false);
            }
        }

        let result = self.transfer();
        if result.is_err() || self.member.as_ref().is_some_and(Member::is_stale) {
            self.leave();
        }
        if !self.survive("receive", result)? {
            return Ok(false);
        }

        match self.member.as_mut().filter(|member| member.is_commit_due()).map(Member::commit) {
            Some(Ok(())) => self.pause.succeeded("commit"),
            Some(Err(fault)) => return self.survive("commit", Err(fault.into())),
            None => {}
        }
        Ok(true)
    }

    /// Reports a fault of the cluster. Returns whether to go on.
    fn survive(&mut self, step: &'static str, result: Result<(), Halt>) -> Result<bool, ReceiverError> {
        let error = match result {
            Ok(()) => return Ok(true),
            Err(Halt::Stopped) => return Ok(false),
            Err(Halt::Failed(error)) => return Err(error),
            Err(Halt::Fault(fault)) => InboundError { is_transient: fault.is_transient(), text: fault.text },
        };
        // The other topics and partitions are still read, until the next probe.
        if step == "receive" && self.member.is_some() {
            return self.pause.report(step, error).map(|_| true);
        }
        Handle::current().block_on(self.pause.after(step, error))
    }

    /// Joins the group if necessary, and measures the lag. Returns whether a drain is complete.
    fn probe(&mut self) -> Result<bool, Halt> {
        // A copy must not join the group of its original.
        self.retry(&async |receiver| receiver.ask_to_receive().await)?;
        // An empty call shows that storing works, before a record needs it.
        self.store(&Batch::default())?;
        let mut positions = self.positions()?;

        let receiver = Arc::clone(&self.receiver);
        let KafkaReceiver { cluster, subscription, source, .. } = &*receiver;
        let secrets = Secrets::read(cluster);
        let is_current = |member: &Member| member.is_at(&positions) && secrets.iter().all(|it| member.uses(it));
        if !self.member.as_ref().is_some_and(is_current) {
            self.leave();
        }
        let member = match &mut self.member {
            Some(member) => member,
            None => self.member.insert(Member::new(cluster, secrets?, subscription, source)?),
        };

        let (partitions, missing) = member.topics.partitions(subscription)?;
        let changes = member.prepare(&partitions, &positions, subscription)?;
        if !changes.is_empty() {
            // If another receiver was first, its positions count.
            self.store(&Batch { records: Vec::new(), changes })?;
            positions = self.positions()?;
        }

        let Some(member) = &mut self.member else { return Ok(false) };
        member.subscribe(&partitions)?;
        if member.must_seek() {
            member.seek(&positions)?;
        }

        let logs = member.topics.logs(&partitions)?;
        let next = |partition| positions.get(partition).map_or(0, |position| position.next_offset);
        for topic in &subscription.topics {
            let logs = logs.iter().filter(|((name, _), _)| name == topic);
            let lag = logs.map(|(partition, log)| (log.end - next(partition).max(log.start)).max(0));
            metrics::receiver_lag(topic, lag.sum());
        }

        let is_settled = member.survey(&logs, &positions)?;
        missing.map_or(Ok(()), Err)?;
        if member.is_reading() {
            self.pause.succeeded("receive");
        }

        let goal = self.goal.get_or_insert_with(|| logs.clone());
        let mut ends =
            logs.iter().filter_map(|(partition, log)| Some((partition, goal.get(partition)?.end.min(log.end))));
        Ok(self.is_drain && is_settled && ends.all(|(partition, end)| next(partition) >= end))
    }

    /// Moves the next records into the inbox.
    fn transfer(&mut self) -> Result<(), Halt> {
        let Some(member) = &mut self.member else { return Ok(()) };
        let batch = member.poll(&self.receiver.subscription)?;
        if !batch.changes.is_empty() && !self.store(&batch)? {
            tracing::info!("the inbox is at another position than this receiver; rejoining");
            self.leave();
        }
        Ok(())
    }

    /// Leaving can block while brokers are down.
    fn leave(&mut self) {
        if let Some(member) = self.member.take() {
            std::thread::spawn(|| drop(member));
        }
    }

    fn positions(&mut self) -> Result<Positions, Halt> {
        self.retry(&async |receiver| positions::read(&receiver.store, &receiver.subscription).await)
    }

    /// Returns false if the inbox is at another position than the batch expects.
    fn store(&mut self, batch: &Batch) -> Result<bool, Halt> {
        let Some(received) = self.retry(&async |receiver| positions::store(&receiver.store, batch).await)? else {
            return Ok(false);
        };
        committed(&self.receiver.store, &mut self.total, received);
        batch.changes.iter().for_each(report);
        Ok(true)
    }

    /// Meanwhile, it leaves its partitions to receivers that can reach the database.
    fn retry<T>(&mut self, statement: &impl AsyncFn(&KafkaReceiver) -> Result<T, StoreError>) -> Result<T, Halt> {
        let started = Instant::now();
        loop {
            let error = match Handle::current().block_on(statement(&self.receiver)) {
                Ok(result) => {
                    self.pause.succeeded(STORE_STEP);
                    return Ok(result);
                }
                Err(error) => error,
            };
            if started.elapsed() >= LEAVE_AFTER {
                self.leave();
            }
            if !Handle::current().block_on(self.pause.after_store(error)).map_err(Halt::Failed)? {
                return Err(Halt::Stopped);
            }
        }
    }
}

fn report(Change { partition: (topic, partition), before, after, gap }: &Change) {
    if before.is_none() {
        tracing::info!(topic, partition, offset = after.next_offset, "the inbox begins to read a partition");
    }
    match gap {
        Some(Gap::Expired { offsets, .. }) => {
            metrics::records_expired(topic, *offsets as u64);
            tracing::error!(topic, partition, offsets, "records expired before they were read");
        }
        Some(Gap::Replaced { .. }) => {
            tracing::error!(topic, partition, "the partition's log was replaced; reading it from its beginning");
        }
        Some(Gap::Unconfirmed { .. }) => {
            tracing::error!(topic, partition, "the group's offset is gone, so the topic may have been recreated");
        }
        None => {}
    }
}
