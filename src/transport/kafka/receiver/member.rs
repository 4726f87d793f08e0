//! One membership of a consumer group. It reads its partitions from the inbox's positions.
//!
//! A member that may be at a wrong offset is *stale*. It is replaced, and never corrected.
//!
//! The client keeps its offsets when a topic is recreated under it. But brokers delete the group's
//! offsets with a topic, so a member is also stale once one of those has vanished.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{Offset, TopicPartitionList};
use tokio::time::Instant;

use super::cursor::{Cursor, Siblings, first_position};
use super::fetched::Fetched;
use super::positions::{Batch, Change, Partition, Positions};
use super::topics::{Logs, Offsets, Partitions, TIMEOUT, Topics, list, look_up, offsets};
use crate::model::outcome::Trouble;
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::kafka::client::Context;
use crate::transport::kafka::fault::Fault;
use crate::transport::kafka::group::{COORDINATOR_TIMEOUT, Committed, Group};
use crate::transport::kafka::secrets::Secrets;
use crate::transport::kafka::settings::{Cluster, Subscription};

/// The limits of one statement. No further record joins one of this size.
const MAX_RECORDS: usize = 500;
const MAX_BYTES: usize = 1 << 20;

const POLL_TIMEOUT: Duration = Duration::from_millis(100);
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// A partition that has records, and delivers none for this long, is examined.
const STALL_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It waits for its partitions.
    Joining,
    /// It has them, and must [`seek`](Member::seek) before it polls.
    Assigned,
    Reading,
    Stale,
}

pub(super) struct Member {
    consumer: BaseConsumer<Context>,
    context: Context,
    pub(super) topics: Topics,
    group: Group,
    secrets: Secrets,
    state: State,
    subscribed: BTreeSet<String>,
    cursors: BTreeMap<Partition, Cursor>,
    /// The group's offsets in the partitions of `cursors`.
    committed: BTreeMap<Partition, Committed>,
    commit_at: Instant,
    reading_since: Instant,
    /// The positions that were behind their partition's end, and when.
    behind: (Offsets, Instant),
}

impl Member {
    /// It joins in [`subscribe`](Self::subscribe).
    pub(super) fn new(
        cluster: &Cluster,
        secrets: Secrets,
        subscription: &Subscription,
        source: &str,
    ) -> Result<Self, Fault> {
        let (context, group) = (Context::new(cluster), Group::new(subscription, source));
        let properties = [
            ("group.id", group.name.as_str()),
            // `seek` replaces the whole assignment, which only an eager protocol allows.
            ("group.protocol", "classic"),
            ("partition.assignment.strategy", "range,roundrobin"),
            ("enable.auto.commit", "false"),
            ("enable.auto.offset.store", "false"),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
            ("check.crcs", "true"),
            // How long the partitions of a killed receiver wait.
            ("session.timeout.ms", "15000"),
            ("heartbeat.interval.ms", "1000"),
            ("topic.metadata.refresh.interval.ms", "10000"),
            ("queued.max.messages.kbytes", "8192"),
            ("queued.min.messages", "10000"),
            ("fetch.queue.backoff.ms", "20"),
        ];

        Ok(Self {
            consumer: context.create(&secrets, source, &properties)?,
            topics: Topics::new(&context, &secrets, source)?,
            context,
            group,
            secrets,
            state: State::Joining,
            subscribed: BTreeSet::new(),
            cursors: BTreeMap::new(),
            committed: BTreeMap::new(),
            commit_at: Instant::now(),
            reading_since: Instant::now(),
            behind: (Offsets::new(), Instant::now()),
        })
    }

    pub(super) fn uses(&self, secrets: &Secrets) -> bool {
        self.secrets == *secrets
    }

    pub(super) fn is_stale(&self) -> bool {
        self.state == State::Stale || self.cursors.values().any(|cursor| cursor.is_lost() && !cursor.has_change())
    }

    pub(super) fn must_seek(&self) -> bool {
        self.state == State::Assigned
    }

    pub(super) fn is_reading(&self) -> bool {
        self.state == State::Reading
    }

    /// Whether the inbox is where this member has left it. A failover can take commits back.
    pub(super) fn is_at(&self, positions: &Positions) -> bool {
        self.cursors.iter().all(|(partition, cursor)| positions.get(partition) == Some(cursor.stored()))
    }

    /// Checks the group, unless it has joined. Returns a position for each partition that has none.
    pub(super) fn prepare(
        &self,
        partitions: &Partitions,
        positions: &Positions,
        subscription: &Subscription,
    ) -> Result<Vec<Change>, Fault> {
        let new: Partitions = partitions.iter().filter(|it| !positions.contains_key(it)).cloned().collect();
        let committed = if partitions.is_empty() || new.is_empty() && !self.subscribed.is_empty() {
            return Ok(Vec::new());
        } else if self.subscribed.is_empty() {
            let committed = self.context.polling(&self.consumer, || self.fetch_committed(partitions))?;
            self.group.check(&self.consumer, &committed, TIMEOUT)?;
            committed
        } else {
            self.fetch_committed(partitions)?
        };

        let committed = self.read_committed(&committed);
        let wanted = subscription.start_at.map_or(Ok(Offsets::new()), |time| self.topics.offsets_at(&new, time))?;

        let changes = self.topics.logs(&new)?.into_iter().map(|(partition, log)| {
            let stored = || positions.iter().filter(|((topic, _), _)| *topic == partition.0);
            let mut offsets = committed.iter().filter(|((topic, _), _)| *topic == partition.0);
            let siblings = Siblings {
                have_positions: stored().next().is_some(),
                are_inherited: stored().any(|(_, position)| position.first_offset.is_none())
                    || offsets.any(|(_, offset)| matches!(offset, Committed::Inherited(_))),
            };
            let after =
                first_position(&log, committed.get(&partition).copied(), wanted.get(&partition).copied(), siblings);
            Change { partition, before: None, after, gap: None }
        });
        Ok(changes.collect())
    }

    /// Joins the group for the topics of these partitions. If it has joined for others, it is stale.
    pub(super) fn subscribe(&mut self, partitions: &Partitions) -> Result<(), Fault> {
        let topics: BTreeSet<_> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
        if self.subscribed.is_empty() && !topics.is_empty() {
            let names: Vec<_> = topics.iter().map(String::as_str).collect();
            self.consumer.subscribe(&names).map_err(|error| self.context.explain(&error))?;
            self.subscribed = topics;
        } else if self.subscribed != topics {
            self.state = State::Stale;
        }
        Ok(())
    }

    /// Starts each assigned partition at the inbox's position.
    pub(super) fn seek(&mut self, positions: &Positions) -> Result<(), Fault> {
        // Whoever joins causes a rebalance.
        self.group.check_members(&self.consumer, TIMEOUT, || true)?;
        let assigned = self.consumer.assignment().map_err(|error| self.context.explain(&error))?;
        let assigned: Partitions =
            assigned.elements().iter().map(|it| (it.topic().to_owned(), it.partition())).collect();
        if !assigned.is_empty() {
            self.committed = self.read_committed(&self.fetch_committed(&assigned)?);
            for partition in assigned {
                let new = || Fault::new(Trouble::Internal, "a partition has no position yet: rejoining the group");
                let cursor =
                    Cursor::new(*positions.get(&partition).ok_or_else(new)?, self.committed.get(&partition).copied());
                self.cursors.insert(partition, cursor);
            }
            let starts = self.cursors.iter().map(|(partition, cursor)| (partition, Offset::Offset(cursor.start())));
            self.consumer.assign(&list(starts)).map_err(|error| self.context.explain(&error))?;
        }
        (self.state, self.reading_since) = (State::Reading, Instant::now());
        Ok(())
    }

    /// Compares its positions with the logs. Returns whether the inbox has them all, and they are
    /// positions in these logs that a later member can recognize.
    pub(super) fn survey(&mut self, logs: &Logs, positions: &Positions) -> Result<bool, Fault> {
        self.watch_offsets()?;
        let compared = logs.iter().filter(|(it, log)| positions.get(it).is_some_and(|at| at.can_be_compared(log)));
        let compared: BTreeSet<_> = compared.map(|((topic, _), _)| topic).collect();
        // The offsets before a position may hold no record.
        let has_looked = self.reading_since.elapsed() >= STALL_INTERVAL;
        let (mut is_settled, mut behind) = (self.is_reading(), Offsets::new());
        for (partition, cursor) in &mut self.cursors {
            let Some(log) = logs.get(partition) else { continue };
            cursor.survey(log, compared.contains(&partition.0));
            let next = cursor.stored().next_offset;
            is_settled &= cursor.is_trusted() && !cursor.has_change() && next <= log.end;
            is_settled &= cursor.stored().is_committed && (has_looked || !cursor.lacks_last_record());
            behind.extend((next < log.end).then(|| (partition.clone(), next)));
        }
        if self.behind.1.elapsed() >= STALL_INTERVAL {
            self.report_transactions(&behind)?;
            self.behind = (behind, Instant::now());
        }
        Ok(is_settled)
    }

    fn report_transactions(&self, behind: &Offsets) -> Result<(), Fault> {
        static OPEN: LogRateLimiter = LogRateLimiter::new();
        let stalled = behind.iter().filter(|(partition, next)| self.behind.0.get(partition) == Some(next));
        let stalled = stalled.map(|(partition, _)| partition.clone()).collect();
        let stable = look_up(&self.consumer, &stalled, Offset::End).map_err(|error| self.context.explain(&error))?;
        if let Some(((topic, partition), &offset)) = stable.iter().find(|(it, end)| behind.get(it) >= Some(end)) {
            let (topic, partition) = (topic.as_str(), *partition);
            repeated!(OPEN, warn, topic, partition, offset, "records wait behind another producer's open transaction");
        }
        Ok(())
    }

    /// The caller must store the batch before any other call, and must drop the member if it cannot,
    /// or after an error.
    pub(super) fn poll(&mut self, subscription: &Subscription) -> Result<Batch, Fault> {
        let fetched = self.fetch().map_err(|error| self.context.explain(&error).at(&subscription.name()))?;

        if let Some(is_assigned) = self.context.take_rebalance() {
            // The partitions' next owner reads these records again.
            (self.cursors, self.committed) = Default::default();
            self.state = if is_assigned { State::Assigned } else { State::Joining };
        }
        if !self.is_reading() {
            return Ok(Batch::default());
        }

        let (mut batch, mut logs) = (Batch::default(), Logs::new());
        let mut log_of = |partition: &Partition| -> Result<_, Fault> {
            if !logs.contains_key(partition) {
                logs.insert(partition.clone(), self.topics.log(partition)?);
            }
            Ok(logs[partition].clone())
        };

        for fetched in fetched {
            let partition = (fetched.at.topic.clone(), fetched.at.partition);
            let Some(cursor) = self.cursors.get_mut(&partition) else { continue };
            if cursor.read(fetched.at.offset, fetched.checksum(), &mut || log_of(&partition))? {
                let is_unread = cursor.is_unread(fetched.at.offset);
                batch.records.push(fetched.record.into_stored(&fetched.at, is_unread, subscription));
            }
        }

        // The client has also passed the markers of transactions.
        let reached = self.consumer.position().and_then(|list| offsets(&list));
        for (partition, offset) in reached.map_err(|error| self.context.explain(&error))? {
            if let Some(cursor) = self.cursors.get_mut(&partition) {
                cursor.reach(offset, &mut || log_of(&partition))?;
            }
        }

        if self.cursors.values().any(Cursor::has_change) && self.watch_offsets()? {
            batch
                .changes
                .extend(self.cursors.iter_mut().filter_map(|(partition, cursor)| cursor.take_change(partition)));
            return Ok(batch);
        }
        Ok(Batch::default())
    }

    /// It ends at a rebalance, so that it takes no record before [`seek`](Self::seek).
    fn fetch(&self) -> Result<Vec<Fetched>, KafkaError> {
        let (mut fetched, mut bytes) = (Vec::new(), 0);
        while fetched.len() < MAX_RECORDS && bytes < MAX_BYTES {
            let next = match self.consumer.poll(if fetched.is_empty() { POLL_TIMEOUT } else { Duration::ZERO }) {
                Some(Ok(message)) => Fetched::of(&message),
                Some(Err(error)) if !heals(&error) => return Err(error),
                Some(Err(_)) | None => break,
            };
            bytes += next.bytes;
            fetched.push(next);
        }
        Ok(fetched)
    }

    /// The stored positions that the group does not have yet.
    fn uncommitted(&self) -> impl Iterator<Item = (&Partition, Committed)> {
        let trusted = self.cursors.iter().filter(|(_, cursor)| cursor.is_trusted());
        let offsets =
            trusted.map(|(partition, cursor)| match (cursor.stored().next_offset, cursor.stored().first_offset) {
                (offset, Some(first_offset)) => (partition, Committed::Own { offset, first_offset }),
                (offset, None) => (partition, Committed::Inherited(offset)),
            });
        offsets.filter(|(partition, offset)| self.committed.get(partition) != Some(offset))
    }

    /// At once for a partition that has no offset, since only a committed one can vanish.
    pub(super) fn is_commit_due(&self) -> bool {
        let is_time = Instant::now() >= self.commit_at;
        self.is_reading() && self.uncommitted().any(|(it, _)| is_time || !self.committed.contains_key(it))
    }

    pub(super) fn commit(&mut self) -> Result<(), Fault> {
        self.commit_at = Instant::now() + COMMIT_INTERVAL;
        let offsets: BTreeMap<_, _> =
            self.uncommitted().map(|(partition, offset)| (partition.clone(), offset)).collect();
        if offsets.is_empty() || !self.watch_offsets()? {
            return Ok(());
        }
        let list = list(offsets.iter().map(|(partition, it)| (partition, Offset::Offset(it.offset()))));
        for (mut element, offset) in list.elements().into_iter().zip(offsets.values()) {
            element.set_metadata(self.group.mark(*offset));
        }
        match self.consumer.commit(&list, CommitMode::Sync) {
            Ok(()) => {
                self.cursors
                    .iter_mut()
                    .filter(|(it, _)| offsets.contains_key(it))
                    .for_each(|(_, it)| it.set_committed());
                self.committed.extend(offsets);
            }
            Err(error) if is_rebalance(&error) => {}
            Err(error) => return Err(self.context.explain(&error)),
        }
        Ok(())
    }

    /// Returns whether the member may go on.
    fn watch_offsets(&mut self) -> Result<bool, Fault> {
        if self.committed.is_empty() {
            return Ok(self.state != State::Stale);
        }
        let partitions = list(self.committed.keys().map(|partition| (partition, Offset::Invalid)));
        let found = Group::offsets(&self.consumer, &partitions, COORDINATOR_TIMEOUT);
        if self.read_committed(&found.map_err(|error| self.context.explain(&error))?).len() < self.committed.len() {
            tracing::warn!(group = self.group.name, "the group's offsets were deleted; rejoining");
            self.state = State::Stale;
        }
        Ok(self.state != State::Stale)
    }

    fn fetch_committed(&self, partitions: &Partitions) -> Result<TopicPartitionList, Fault> {
        let partitions = list(partitions.iter().map(|partition| (partition, Offset::Invalid)));
        Group::offsets(&self.consumer, &partitions, TIMEOUT).map_err(|error| self.context.explain(&error))
    }

    fn read_committed(&self, list: &TopicPartitionList) -> BTreeMap<Partition, Committed> {
        let elements = list.elements();
        elements.iter().filter_map(|it| Some(((it.topic().to_owned(), it.partition()), self.group.read(it)?))).collect()
    }
}

/// Whether the client recovers by itself, and skips nothing. A probe reports a lasting outage.
fn heals(error: &KafkaError) -> bool {
    let code = error.rdkafka_error_code().unwrap_or(Code::Fail);
    !matches!(error, KafkaError::MessageConsumptionFatal(_))
        && (code == Code::PollExceeded || matches!(Fault::from(code).trouble, Trouble::Network | Trouble::Timeout))
}

fn is_rebalance(error: &KafkaError) -> bool {
    use Code::{AssignmentLost, IllegalGeneration, RebalanceInProgress, UnknownMemberId};
    matches!(
        error.rdkafka_error_code(),
        Some(AssignmentLost | IllegalGeneration | RebalanceInProgress | UnknownMemberId)
    )
}
