//! Compares an outbox with one consumer's inbox or marks. Read-only on both.
//!
//! Both sides are scanned in pages, without a common snapshot. The scans only propose messages. Each
//! verdict comes from a later lookup on the other side, so concurrent traffic causes no false report.
//!
//! ```no_run
//! use ordered_outbox::Store;
//! use ordered_outbox::reconcile::{ReconcileError, Reconciliation, Scope};
//!
//! async fn has_everything(outbox: &Store, inbox: &Store) -> Result<bool, ReconcileError> {
//!     let mut reconciliation = Reconciliation::start(outbox, inbox, Scope::default()).await?;
//!     while let Some(differences) = reconciliation.step().await? {
//!         println!("{differences:?}");
//!     }
//!     Ok(reconciliation.finish().await?.is_ok())
//! }
//! ```

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};

use self::candidates::{Candidate, Candidates};
#[cfg(feature = "cli")]
use self::histories::HistoryScan;
use self::holds::Holds;
use self::scan::{Batch, Scan};
use self::selection::SelectionScan;
use self::sides::Sides;
use self::tally::Tally;
use crate::inbox;
use crate::inbox::effects::Contradictions;
use crate::schema::SchemaError;
use crate::store::{Store, StoreError};
use crate::telemetry::metrics;

pub(crate) mod absent;
mod candidates;
mod consumer;
mod coverage;
mod discarded;
mod expectation;
mod filters;
mod findings;
#[cfg(feature = "cli")]
mod histories;
mod holds;
mod joining;
mod observation;
pub(crate) mod pair;
mod producer;
pub(crate) mod progress;
mod report;
#[cfg(feature = "cli")]
pub(crate) mod reported;
pub(crate) mod retention;
mod scan;
pub(crate) mod schedule;
mod scope;
mod selection;
mod server;
mod sides;
mod tally;
#[cfg(feature = "cli")]
pub(crate) mod waits;

pub(crate) use coverage::Coverage;
pub(crate) use discarded::PastDiscards;
pub(crate) use expectation::{Description, Expectation, FileLink, Intent, UNRECORDED, reaches};
pub(crate) use findings::Findings;
#[cfg(feature = "cli")]
pub(crate) use histories::Histories;
pub(crate) use observation::{MessageStanding, Observation};
pub(crate) use producer::Written;
pub(crate) use selection::ComparedMessages;
pub(crate) use sides::SettingNames;

pub use crate::model::moment::Moment;
pub use report::{Difference, Kind, Parties, Reason, Totals};
pub use scope::Scope;

/// One comparison in progress. Its memory does not grow with the number of messages.
#[derive(Debug)]
pub struct Reconciliation {
    sides: Sides,
    /// The last one is in progress.
    scans: Vec<Scan>,
    /// Set if it compares only some messages, in place of those scans.
    selected: Option<SelectionScan>,
    /// Set if it compares only some aggregates, in place of those scans.
    #[cfg(feature = "cli")]
    histories: Option<HistoryScan>,
    candidates: Candidates,
    /// Set if observations tell held messages from other absent ones.
    holds: Option<Holds>,
    tally: Tally,
    scanned: u64,
    /// The consumer has messages of another outbox, as far as it has been read.
    has_other_sources: bool,
    /// A step began and did not complete, so its messages were passed over.
    is_interrupted: bool,
}

impl Reconciliation {
    /// Finds the outbox and the consumer's records.
    ///
    /// # Errors
    /// One of them is missing or ambiguous, or a query failed.
    pub async fn start(producer: &Store, consumer: &Store, scope: Scope) -> Result<Self, ReconcileError> {
        Self::start_described(producer, consumer, scope, Description::default(), SettingNames::default()).await
    }

    /// Like [`start`](Self::start), with what the file and the operator say about the consumer.
    pub(crate) async fn start_described(
        producer: &Store,
        consumer: &Store,
        scope: Scope,
        description: Description,
        setting_names: SettingNames,
    ) -> Result<Self, ReconcileError> {
        let sides = Box::pin(Sides::open(producer, consumer, scope, description, setting_names)).await?;
        let candidates = Candidates::new(&sides.scope, Box::pin(PastDiscards::read(&sides)).await?);
        let mut scans: Vec<_> = sides.scope.aggregates.iter().rev().map(|id| Scan::new(&sides, Some(id))).collect();
        if scans.is_empty() {
            scans.push(Scan::new(&sides, None));
        }
        Ok(Self {
            sides,
            scans,
            selected: None,
            #[cfg(feature = "cli")]
            histories: None,
            candidates,
            holds: None,
            tally: Tally::default(),
            scanned: 0,
            has_other_sources: false,
            is_interrupted: false,
        })
    }

    /// Makes observations say which absent messages must wait for a hold. The differences stay the same.
    pub(crate) fn observing_holds(self) -> Self {
        Self { holds: Some(Holds::default()), ..self }
    }

    /// Also observes the messages that only the scope's `since` leaves out. The differences stay the same.
    #[cfg(feature = "cli")]
    pub(crate) const fn observing_older(mut self) -> Self {
        self.candidates.keeps_older = true;
        self
    }

    /// Also looks up the discarded messages of which the inbox has no note. The differences stay the same.
    #[cfg(feature = "cli")]
    pub(crate) const fn observing_discards(mut self) -> Self {
        self.candidates.keeps_discards = true;
        self
    }

    #[cfg(feature = "cli")]
    pub(crate) const fn past_discards(&self) -> &PastDiscards {
        &self.candidates.past_discards
    }

    /// Leaves out the messages that were sent before this time, if there is one.
    pub(crate) const fn sent_since(mut self, time: Option<DateTime<Utc>>) -> Self {
        self.candidates.sent_since = time;
        self
    }

    /// Compares only these messages. Their differences are then ordered only within a step.
    pub(crate) fn selecting(self, selection: ComparedMessages) -> Self {
        Self { scans: Vec::new(), selected: Some(SelectionScan::new(selection)), ..self }
    }

    /// Compares only these aggregates.
    #[cfg(feature = "cli")]
    pub(crate) fn of_histories(self, histories: Histories) -> Self {
        Self { scans: Vec::new(), histories: Some(HistoryScan::new(histories)), ..self }
    }

    pub(crate) const fn expectation(&self) -> &Expectation {
        &self.sides.expectation
    }

    /// What is being compared.
    #[must_use]
    pub const fn parties(&self) -> &Parties {
        &self.sides.parties
    }

    /// The consumer's list of event types. Empty if it takes all.
    #[cfg(feature = "cli")]
    pub(crate) fn listed_event_types(&self) -> Vec<String> {
        self.sides.subscription.names()
    }

    /// The number of messages read so far.
    #[must_use]
    pub const fn scanned(&self) -> u64 {
        self.scanned
    }

    /// Compares the next few thousand messages, and returns their differences by aggregate and id.
    /// Returns `None` at the end.
    ///
    /// # Errors
    /// A query failed, the consumer is ambiguous, or an earlier step failed or was cancelled.
    pub async fn step(&mut self) -> Result<Option<Vec<Difference>>, ReconcileError> {
        self.observed_step(|_| {}).await
    }

    /// Like [`step`](Self::step), and shows each of the outbox's messages to `observe`.
    pub(crate) async fn observed_step(
        &mut self,
        mut observe: impl FnMut(Observation<'_>),
    ) -> Result<Option<Vec<Difference>>, ReconcileError> {
        if self.is_interrupted {
            return Err(ReconcileError::Interrupted);
        }
        self.is_interrupted = true;
        let Some(batch) = Box::pin(self.next_batch()).await? else {
            self.is_interrupted = false;
            return Ok(None);
        };

        self.scanned += (batch.written.len() + batch.unmatched.len()) as u64;
        self.tally.has_records |= batch.has_records;
        for message in batch.written.iter().filter(|message| candidates::is_discarded(&self.sides, message)) {
            observe(Observation { message, standing: MessageStanding::Discarded });
        }
        let candidates = Box::pin(self.candidates.select(&self.sides, batch, &mut self.tally.totals)).await?;
        let wanted: Vec<_> = candidates.iter().map(Candidate::wanted).collect();
        let lookup = Box::pin(consumer::states(&self.sides.consumer, &self.sides.subject, &wanted));
        let states = match self.scans.last_mut() {
            Some(scan) => Box::pin(scan.read_beside(&self.sides, lookup)).await?,
            None => lookup.await,
        };
        let mut messages: Vec<_> = candidates.into_iter().zip(states.map_err(ReconcileError::Consumer)?).collect();
        candidates::exempt_erased(&self.sides, &mut messages).await.map_err(ReconcileError::Producer)?;
        candidates::exempt_replayed(&self.sides, &mut messages).await.map_err(ReconcileError::Producer)?;

        let mut observations: Vec<_> =
            messages.iter().filter_map(|(message, lookup)| Observation::of(message, lookup)).collect();
        if let Some(holds) = &mut self.holds {
            holds.mark(&self.sides, &mut observations).await.map_err(ReconcileError::Producer)?;
        }
        observations.into_iter().for_each(observe);

        // Only the report waits for these. A repair may store them, since the inbox drops the queue's copy.
        candidates::exempt_sent_late(&self.sides, &mut messages).await.map_err(ReconcileError::Producer)?;
        let differences = self.tally.add(messages.into_iter());
        self.is_interrupted = false;
        Ok(Some(differences))
    }

    /// Takes a step, and remembers its differences. Returns false at the end.
    pub(crate) async fn step_into(&mut self, findings: &mut Findings) -> Result<bool, ReconcileError> {
        let mut positions = HashMap::new();
        let note = |Observation { message, .. }: Observation<'_>| {
            positions.extend(message.position().map(|position| (message.id, position)));
        };
        let Some(differences) = self.observed_step(note).await? else { return Ok(false) };

        for difference in differences {
            for id in difference.ids {
                // The outbox may have given the id of an unknown message to another.
                let position = positions.get(&id).filter(|_| difference.kind != Kind::Unknown);
                findings.of_mut(difference.kind).add(position.copied());
            }
        }
        Ok(true)
    }

    async fn next_batch(&mut self) -> Result<Option<Batch>, ReconcileError> {
        if let Some(scan) = self.selected.as_mut().filter(|scan| !scan.has_ended) {
            return scan.next(&self.sides).await.map(Some).map_err(ReconcileError::Producer);
        }
        #[cfg(feature = "cli")]
        if let Some(scan) = self.histories.as_mut().filter(|scan| !scan.has_ended()) {
            return scan.next(&self.sides.producer).await.map(Some).map_err(ReconcileError::Producer);
        }

        let Some(scan) = self.scans.last_mut() else { return Ok(None) };
        let batch = scan.next(&self.sides).await?;
        self.has_other_sources |= scan.has_other_sources;
        if scan.has_ended() {
            self.scans.pop();
        }
        Ok(Some(batch))
    }

    /// Runs the remaining steps, and returns the totals. Records them as metrics if they are
    /// [conclusive](Totals::is_conclusive).
    ///
    /// # Errors
    /// As [`step`](Self::step), or the consumer knows this outbox under another source.
    pub async fn finish(self) -> Result<Totals, ReconcileError> {
        let producer = self.sides.producer.clone();
        let totals = self.totals().await?;

        if totals.is_conclusive() {
            let ended = server::server(&producer).await.map_err(ReconcileError::Producer)?.now;
            metrics::differences_found(&totals.by_kind().map(|(kind, count)| (kind.as_str(), count)));
            metrics::reconciled(totals.compared, totals.not_compared.values().sum(), ended.timestamp());
        }
        Ok(totals)
    }

    /// Names the waits that no difference explains. Call it after the last step.
    async fn unexplained_waits(&self) -> Result<Option<String>, ReconcileError> {
        let Sides { consumer, subject, scope, at_consumer, .. } = &self.sides;
        if !subject.can_wait || !scope.aggregates.is_empty() {
            return Ok(None);
        }

        let counts = absent::awaited_counts(consumer, Some(at_consumer.settled)).await;
        let awaited = counts.map_err(ReconcileError::Consumer)?.remove(&subject.source).unwrap_or_default();
        let unexplained = awaited.saturating_sub(self.tally.awaited);
        Ok((unexplained > 0).then(|| {
            format!(
                "{unexplained} of the messages that the inbox waits for are not compared, since they are purged, \
                 erased, unsent, in flight or filtered: `blocked` on the inbox lists its waits"
            )
        }))
    }

    /// Like [`finish`](Self::finish), but records no metrics.
    async fn totals(mut self) -> Result<Totals, ReconcileError> {
        while self.step().await?.is_some() {}
        if self.sides.scope.requires_known_source {
            self.tally.ensure_source_is_known(&self.sides.parties)?;
        }
        let mut totals = self.tally.finish(&self.sides.parties, &self.sides.setting_names)?;
        totals.warnings.extend(self.candidates.unused_filters());
        if self.sides.parties.inbox
            && inbox::is_unverified(&self.sides.consumer).await.map_err(ReconcileError::Consumer)?
        {
            totals.warnings.push(Contradictions::UNVERIFIED.to_owned());
        }
        let purged = producer::purged_below(&self.sides.producer).await.map_err(ReconcileError::Producer)?;
        totals.purged_before = purged.map(|bound| bound.done_at).filter(|time| *time >= self.sides.at_producer.since);
        Ok(totals)
    }
}

/// Exports the interval of a schedule, so that an alert can tell when a result is overdue. Call it
/// once, before the first run.
pub fn export_interval(interval: Duration) {
    metrics::reconcile_scheduled(interval);
}

/// A reconciliation has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReconcileError {
    /// A query of the outbox failed.
    #[error("the producer's database: {0}")]
    Producer(#[source] StoreError),
    /// A query of the consumer's records failed.
    #[error("the consumer's database: {0}")]
    Consumer(#[source] StoreError),
    /// The outbox has an incompatible schema.
    #[error("the producer's database: {0}")]
    Schema(#[from] SchemaError),
    /// A database, schema, source or consumer name is wrong or ambiguous. The text has the remedy.
    #[error("{0}")]
    Mismatch(String),
    /// An earlier step failed or was cancelled.
    #[error("an earlier step did not complete: start a new reconciliation")]
    Interrupted,
}
