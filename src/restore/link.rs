//! An outbox and one of its consumers, of which at least one was restored.

use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;

use super::error::{RestoreError, at};
use super::request::Filter;
use super::survey::{Question, Survey};
use crate::model::locator::Locator;
use crate::reconcile::{Description, FileLink, Observation, ReconcileError, Reconciliation, Scope, Totals};
use crate::store::Store;

#[derive(Debug)]
pub(super) struct Link {
    /// Such as `inbox billing, from orders`.
    pub(super) subject: String,
    /// The name of the other service.
    pub(super) peer: String,
    /// How the operator names it, such as `--producer orders`.
    pub(super) option: String,
    /// The index of the restored inbox or outbox.
    pub(super) local: usize,
    pub(super) producer: Store,
    pub(super) consumer: Store,
    /// How suggested commands name the two sides.
    pub(super) producer_locator: Locator,
    pub(super) consumer_locator: Locator,
    /// If not, the consumer only has a deduplication record.
    pub(super) has_inbox: bool,
    pub(super) source: String,
    pub(super) marks_name: Option<String>,
    pub(super) filter: Filter,
    pub(super) file: Option<FileLink>,
}

/// What a reconciliation of a link found.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) survey: Survey,
    pub(super) totals: Totals,
}

impl Link {
    /// Also finds both sides, and reads the producer's clock.
    pub(super) async fn start(&self) -> Result<Reconciliation, RestoreError> {
        // The survey applies the types, since it must also see what they leave out.
        let scope = Scope {
            source: Some(self.source.clone()),
            consumer: self.marks_name.clone(),
            since: self.filter.since,
            older_than: Duration::ZERO,
            ..Scope::default()
        };
        let description = Description {
            file: self.file.clone(),
            destinations: self.filter.destinations.clone(),
            aggregate_types: self.filter.aggregate_types.clone(),
        };
        let started = Reconciliation::start_described(&self.producer, &self.consumer, scope, description).await;
        started.map_err(|error| self.failed(&error))
    }

    pub(super) fn questions(&self, survey: &Survey) -> Vec<Question> {
        survey.questions(&self.option, &self.producer_locator)
    }

    /// Returns whether there may be more.
    pub(super) async fn step(
        &self,
        reconciliation: &mut Reconciliation,
        stop: &CancellationToken,
        observe: impl FnMut(Observation<'_>),
    ) -> Result<bool, RestoreError> {
        if stop.is_cancelled() {
            return Err(RestoreError::Interrupted);
        }
        Ok(reconciliation.observed_step(observe).await.map_err(|error| self.failed(&error))?.is_some())
    }

    /// `began_at` is when the restore began, by the producer's clock.
    pub(super) async fn compare(
        &self,
        began_at: DateTime<Utc>,
        stop: &CancellationToken,
    ) -> Result<Comparison, RestoreError> {
        let mut reconciliation = self.start().await?;
        let mut survey = Survey::new(&self.filter, reconciliation.expectation().clone(), began_at);
        survey.expect_event_types(&reconciliation.listed_event_types());
        while self.step(&mut reconciliation, stop, |observation| survey.add(observation)).await? {}
        Ok(Comparison { survey, totals: reconciliation.finish().await.map_err(|error| self.failed(&error))? })
    }

    /// The remedies of a reconciliation name the options of its own command.
    fn failed(&self, error: &ReconcileError) -> RestoreError {
        let keys = [
            ("CONSUMER_DATABASE_URL and --consumer-schema", "its URL and `schema=`"),
            ("--consumer", "`name=`"),
            ("--source", "`source=`"),
        ];
        at(&self.subject)(keys.iter().fold(error.to_string(), |text, (option, key)| text.replace(option, key)))
    }
}
