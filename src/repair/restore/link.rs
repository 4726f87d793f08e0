//! An outbox and one of its consumers, of which at least one was restored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;

use super::error::{RestoreError, at};
use super::gates::{self, InboxGate};
use super::incomplete::Incomplete;
use super::request::{Filter, Overrides};
use super::survey::{Question, Survey, TopicFilters};
use super::syntax::Syntax;
use crate::message::MessageId;
use crate::model::event_type::unversioned;
use crate::model::locator::Locator;
use crate::repair::reconcile::waits::Waits;
use crate::repair::reconcile::{
    Coverage, Description, Difference, FileLink, Histories, Kind, MessageStanding, Observation, ReconcileError,
    Reconciliation, Scope, SettingNames, Totals, Written,
};
use crate::store::{Store, failed};

#[derive(Debug)]
pub(super) struct Link {
    /// Such as `inbox billing, from orders`.
    pub(super) subject: String,
    /// The name of the other service.
    pub(super) peer: String,
    pub(super) syntax: Syntax,
    /// The index of the restored inbox or outbox.
    pub(super) local: usize,
    pub(super) producer: LinkEnd,
    pub(super) consumer: LinkEnd,
    /// If not, the consumer only has a deduplication record.
    pub(super) has_inbox: bool,
    pub(super) source: String,
    pub(super) marks_name: Option<String>,
    pub(super) filter: Filter,
    pub(super) file: Option<FileLink>,
    pub(super) purpose: LinkPurpose,
    /// Set if only these aggregates are compared.
    pub(super) histories: Option<Histories>,
    /// A fixed `reconcile-since`, of the file or of the running schedules.
    pub(super) excluded_before: Option<DateTime<Utc>>,
    pub(super) overrides: Overrides,
    /// As of the last [`read_waits`](Self::read_waits).
    pub(super) waits: Arc<Waits>,
    /// The subscriptions that have been read so far.
    pub(super) topic_filters: TopicFilters,
}

/// One side of a link.
#[derive(Debug)]
pub(super) struct LinkEnd {
    pub(super) store: Store,
    /// How suggested commands name it.
    pub(super) locator: Locator,
}

/// Why a link is compared. Unlike a restore, a repair leaves held messages that are only owed, and those that are
/// being sent.
#[derive(Debug)]
pub(super) enum LinkPurpose {
    Restore,
    Repair,
    /// The repair that an alert asks for.
    ReportedRepair(ScheduledScope),
}

/// What the schedules of a link expect the inbox to have.
#[derive(Debug)]
pub(super) struct ScheduledScope {
    /// A message counts if one of them includes it, or if there are none.
    pub(super) coverages: Vec<Coverage>,
    /// The schedules may not know yet of all that is missing.
    pub(super) has_unseen_server: bool,
}

impl ScheduledScope {
    fn includes(&self, message: &Written) -> bool {
        self.coverages.is_empty() || self.coverages.iter().any(|coverage| coverage.includes(message))
    }

    pub(super) fn is_limited(&self) -> bool {
        !self.coverages.is_empty() && !self.coverages.contains(&Coverage::default())
    }
}

/// What a reconciliation of a link found.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) survey: Survey,
    pub(super) totals: Totals,
    pub(super) incomplete: Incomplete,
    /// Empty unless the consumer has an inbox.
    pub(super) gates: Vec<InboxGate>,
    /// The highest id among the messages that it judges. Later ones are live traffic.
    pub(super) last_judged_id: MessageId,
    /// The messages that only the consumer has, each with its aggregate type if an inbox still has that.
    pub(super) unknown: BTreeMap<MessageId, Option<String>>,
    /// By event type: the absent messages that the inbox may have discarded before it took that type.
    pub(super) once_discarded: BTreeMap<String, u64>,
}

impl Link {
    pub(super) const fn is_repair(&self) -> bool {
        !matches!(self.purpose, LinkPurpose::Restore)
    }

    pub(super) const fn scheduled(&self) -> Option<&ScheduledScope> {
        if let LinkPurpose::ReportedRepair(scope) = &self.purpose { Some(scope) } else { None }
    }

    /// Also finds both sides, and reads the producer's clock.
    pub(super) async fn start(&self) -> Result<Reconciliation, RestoreError> {
        // The survey applies the types, since it must also see what they leave out.
        let scope = Scope {
            source: Some(self.source.clone()),
            consumer: self.marks_name.clone(),
            since: self.filter.since,
            older_than: Duration::ZERO,
            excluded_before: self.excluded_before,
            includes_excluded: self.overrides.includes_excluded,
            requires_known_source: !self.is_repair(),
            ..Scope::default()
        };
        let description = Description {
            file: self.file.clone(),
            destinations: self.filter.destinations.clone(),
            aggregate_types: self.filter.aggregate_types.clone(),
        };
        let names = self.setting_names();
        let started =
            Reconciliation::start_described(&self.producer.store, &self.consumer.store, scope, description, names)
                .await;

        let mut reconciliation = started.map_err(|error| self.failed(&error))?.observing_older().observing_discards();
        if let Some(histories) = &self.histories {
            reconciliation = reconciliation.of_histories(histories.clone());
        }
        Ok(if self.is_repair() { reconciliation.observing_holds() } else { reconciliation })
    }

    /// Call it before a comparison, which then shows whether an awaited message has arrived since.
    pub(super) async fn read_waits(&mut self) -> Result<(), RestoreError> {
        if self.has_inbox {
            let (outbox, inbox) = (&self.producer.store, &self.consumer.store);
            let waits = Box::pin(Waits::read(outbox, inbox, &self.source, self.overrides.is_first_consumer)).await;
            self.waits = Arc::new(waits.map_err(|error| self.failed(&error))?);
        }
        Ok(())
    }

    /// Whatever the schedules cover, an aggregate that waits needs all of its messages.
    fn is_in_scope(&self, message: &Written) -> bool {
        self.scheduled().is_none_or(|scope| scope.includes(message))
            || self.waits.get(message).is_some()
            || self.waits.aggregates().contains(&message.aggregate_id) && self.waits.shows_meant(message)
    }

    pub(super) fn questions(&self, survey: &Survey) -> Vec<Question> {
        let mut questions = survey.questions(&self.syntax, &self.producer.locator);
        questions.extend(survey.takeover_question(&self.consumer.locator));
        questions
    }

    /// Returns whether there may be more.
    pub(super) async fn step(
        &self,
        reconciliation: &mut Reconciliation,
        stop: &CancellationToken,
        observe: impl FnMut(Observation<'_>),
    ) -> Result<bool, RestoreError> {
        Ok(self.differences(reconciliation, stop, observe).await?.is_some())
    }

    /// Takes a step. Returns `None` at the end.
    pub(super) async fn differences(
        &self,
        reconciliation: &mut Reconciliation,
        stop: &CancellationToken,
        mut observe: impl FnMut(Observation<'_>),
    ) -> Result<Option<Vec<Difference>>, RestoreError> {
        if stop.is_cancelled() {
            return Err(RestoreError::Interrupted);
        }

        let observe_in_scope = |observation: Observation<'_>| {
            if self.is_in_scope(observation.message) {
                observe(observation);
            }
        };
        reconciliation.observed_step(observe_in_scope).await.map_err(|error| self.failed(&error))
    }

    async fn with_types(&self, ids: Vec<MessageId>) -> Result<Vec<(MessageId, Option<String>)>, RestoreError> {
        if ids.is_empty() || !self.has_inbox {
            return Ok(ids.into_iter().map(|id| (id, None)).collect());
        }
        let query = sqlx::query_file!("src/repair/restore/sql/received_types.sql", self.source, &ids);
        let types = query.map(|row| (row.id, row.aggregate_type)).fetch_all(self.consumer.store.executor()).await;
        types.map_err(failed("read the types of received messages")).map_err(at(&self.subject))
    }

    /// `began_at` is when the restore began, by the producer's clock.
    pub(super) async fn compare(
        &self,
        began_at: DateTime<Utc>,
        stop: &CancellationToken,
    ) -> Result<Comparison, RestoreError> {
        let mut reconciliation = self.start().await?;
        let expectation = reconciliation.expectation().clone();
        let mut survey = Survey::new(&self.filter, expectation, Arc::clone(&self.waits), began_at);
        survey.judges_only_sent = self.is_repair();
        survey.includes_filtered = self.overrides.includes_filtered;
        survey.expect_event_types(&reconciliation.listed_event_types());
        let discards = reconciliation.past_discards().clone();

        let mut unknown = BTreeMap::new();
        let mut once_discarded = BTreeMap::<_, u64>::new();
        let mut incomplete = Incomplete::default();
        let mut gates = Vec::new();
        let mut last_judged_id = 0;
        let mut observe = |observation: Observation<'_>| {
            let Observation { message, standing } = observation;
            let is_lost = matches!(standing, MessageStanding::Absent { is_owed: false, .. });
            if is_lost && discards.includes(message) && !survey.expectation().intent(message).is_excluded() {
                *once_discarded.entry(unversioned(&message.event_type).to_owned()).or_default() += 1;
            }
            if survey.may_need_backfill(observation) {
                incomplete.add(&message.aggregate_id);
            }
            if survey.may_be_lost(message) {
                last_judged_id = last_judged_id.max(message.id);
            }
            survey.add(observation);
        };
        while let Some(differences) = self.differences(&mut reconciliation, stop, &mut observe).await? {
            if self.has_inbox {
                let found = gates::in_inbox(&self.consumer.store, &self.source, &differences).await;
                gates.extend(found.map_err(at(&self.subject))?);
            }
            let ids = differences.into_iter().filter(|it| it.kind == Kind::Unknown).flat_map(|it| it.ids);
            unknown.extend(self.with_types(ids.collect()).await?);
        }

        let totals = reconciliation.finish().await.map_err(|error| self.failed(&error))?;
        Ok(Comparison { survey, totals, incomplete, gates, last_judged_id, unknown, once_discarded })
    }

    /// What the errors of a reconciliation call the settings of this command.
    fn setting_names(&self) -> SettingNames {
        match self.syntax {
            Syntax::Options => SettingNames::default(),
            Syntax::KeysOf(_) => SettingNames {
                consumer_database: "its URL and `schema=`".to_owned(),
                consumer_schema: "`schema=`",
                consumer_name: "`name=`",
                source: "`source=`",
            },
        }
    }

    pub(super) fn failed(&self, error: &ReconcileError) -> RestoreError {
        at(&self.subject)(error)
    }
}
