//! Finds the outbox and the consumer's records, and rejects a pair that cannot be meant.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};

use super::ReconcileError::{self, Consumer, Mismatch, Producer};
use super::consumer::{Subject, Table};
use super::expectation::{Description, Expectation};
use super::report::Parties;
use super::scope::{Period, Scope};
use super::{consumer, server};
use crate::inbox::subscription::{self, Subscription};
use crate::inbox::takeover::FirstReads;
use crate::inspect::surroundings::Surroundings;
use crate::registry::consumers;
use crate::store::Store;
use crate::{inbox, inspect, schema};

/// Stands for the legacy form, whose marks have no consumer name.
const LEGACY: &str = "outbox_consume";

/// What errors call the settings that describe the consumer. The default is that of `outbox reconcile`.
#[derive(Debug)]
pub(crate) struct SettingNames {
    /// Its URL and its schema.
    pub(crate) consumer_database: String,
    pub(crate) consumer_schema: &'static str,
    /// The name in its marks.
    pub(crate) consumer_name: &'static str,
    pub(crate) source: &'static str,
}

impl Default for SettingNames {
    fn default() -> Self {
        Self {
            consumer_database: "CONSUMER_DATABASE_URL and --consumer-schema".to_owned(),
            consumer_schema: "--consumer-schema",
            consumer_name: "--consumer",
            source: "--source",
        }
    }
}

#[derive(Debug)]
pub(super) struct Sides {
    pub(super) producer: Store,
    pub(super) consumer: Store,
    pub(super) scope: Scope,
    /// The consumer is not expected to have other event types.
    pub(super) subscription: Subscription,
    pub(super) expectation: Expectation,
    pub(super) first_reads: FirstReads,
    pub(super) subject: Subject,
    pub(super) parties: Parties,
    /// Set if earlier messages were sent under another source.
    pub(super) source_since: Option<DateTime<Utc>>,
    pub(super) at_producer: Period,
    pub(super) at_consumer: Period,
    pub(super) is_producer_standby: bool,
    pub(super) setting_names: SettingNames,
}

impl Sides {
    pub(super) async fn open(
        producer: &Store,
        consumer: &Store,
        scope: Scope,
        description: Description,
        setting_names: SettingNames,
    ) -> Result<Self, ReconcileError> {
        let [producer, consumer] = [producer, consumer].map(|store| store.clone().with_query_timeout());
        check_outbox(&producer).await?;

        let source = match &scope.source {
            Some(source) => source.clone(),
            None => schema::source(&producer).await.map_err(Producer)?,
        };

        let ours = server::server(&producer).await.map_err(Producer)?;
        let theirs = server::server(&consumer).await.map_err(Consumer)?;
        let mut place = inspect::surroundings(&consumer).await.map_err(Consumer)?;

        let table = if inbox::is_inbox(&consumer).await.map_err(Consumer)? {
            Table::Inbox
        } else if crate::without_inbox::has_consumer_schema(&consumer).await.map_err(Consumer)? {
            Table::Marks
        } else if theirs.has_legacy_marks {
            Table::Legacy
        } else {
            place.others = theirs.consumer_schemas;
            return Err(not_found("an inbox or marks", &place, &setting_names.consumer_database));
        };

        let name = consumer_name(&consumer, table, scope.consumer.as_deref(), setting_names.consumer_name).await?;
        let inbox = table == Table::Inbox;

        let subscription =
            if inbox { subscription::read(&consumer).await.map_err(Consumer)? } else { Subscription::default() };
        ensure_taken(&scope.event_types, &subscription)?;
        let expectation = expectation(&producer, inbox.then_some(&consumer), &scope, description).await?;

        let parties = Parties {
            source: source.clone(),
            consumer: place.schema.filter(|_| inbox).unwrap_or_else(|| shown(&name).to_owned()),
            consumer_database: place.database,
            inbox,
            started_at: ours.now,
            since: scope.since.map(|since| since.resolve(ours.now)),
        };
        let subject = consumer::subject(&consumer, table, name, source).await.map_err(Consumer)?;
        let first_reads =
            if subject.can_wait { FirstReads::read(&consumer).await.map_err(Consumer)? } else { FirstReads::default() };
        Ok(Self {
            source_since: super::producer::source_since(&producer, &subject.source).await.map_err(Producer)?,
            subject,
            first_reads,
            at_producer: scope.period(ours.now),
            at_consumer: scope.period(theirs.now),
            is_producer_standby: ours.is_standby,
            producer,
            consumer,
            scope,
            subscription,
            expectation,
            parties,
            setting_names,
        })
    }

    /// Fails if the consumer was inferred from a sample of the marks, and `found` is a second one.
    pub(super) fn check_consumer(&self, found: &str) -> Result<(), ReconcileError> {
        if self.scope.consumer.is_some() || found.is_empty() || found == self.subject.consumer {
            return Ok(());
        }
        Err(ambiguous(&[self.subject.consumer.clone(), found.to_owned()], self.setting_names.consumer_name))
    }
}

async fn expectation(
    producer: &Store,
    inbox: Option<&Store>,
    scope: &Scope,
    mut description: Description,
) -> Result<Expectation, ReconcileError> {
    description.aggregate_types.extend(scope.aggregate_types.iter().cloned());
    let recorded = consumers::recorded(producer).await.map_err(Producer)?;
    let inbox_source = match inbox.filter(|_| !recorded.is_empty()) {
        Some(inbox) => Some(schema::source(inbox).await.map_err(Consumer)?),
        None => None,
    };
    Ok(Expectation::new(description, &recorded, inbox_source.as_deref()))
}

fn ensure_taken(wanted: &BTreeSet<String>, subscription: &Subscription) -> Result<(), ReconcileError> {
    if let Some(other) = wanted.iter().find(|name| !subscription.takes(name)) {
        return Err(Mismatch(format!(
            "the inbox does not take the event type {other:?}: leave it out, or add it to the inbox's \
             `event-type` list"
        )));
    }
    Ok(())
}

async fn check_outbox(producer: &Store) -> Result<(), ReconcileError> {
    let place = inspect::surroundings(producer).await.map_err(Producer)?;
    if inbox::is_inbox(producer).await.map_err(Producer)? {
        let place = place.place();
        return Err(Mismatch(format!(
            "{place} is an inbox: DATABASE_URL and --schema must name the producer's outbox"
        )));
    }
    if !place.has_outbox {
        return Err(not_found("the producer's outbox", &place, "DATABASE_URL and --schema"));
    }
    Ok(schema::check_schema(producer).await?)
}

/// `wanted` is the value of `setting`.
async fn consumer_name(
    consumer: &Store,
    table: Table,
    wanted: Option<&str>,
    setting: &str,
) -> Result<String, ReconcileError> {
    match (table, wanted) {
        (Table::Inbox | Table::Legacy, None) | (Table::Marks | Table::Legacy, Some(LEGACY)) => Ok(String::new()),
        (Table::Inbox | Table::Legacy, Some(_)) => {
            Err(Mismatch(format!("an inbox or a table of legacy marks has no consumer names: omit {setting}")))
        }
        (Table::Marks, Some(name)) => Ok(name.to_owned()),
        (Table::Marks, None) => {
            let mut names = consumer::consumers(consumer).await.map_err(Consumer)?;
            if names.len() > 1 { Err(ambiguous(&names, setting)) } else { Ok(names.pop().unwrap_or_default()) }
        }
    }
}

fn not_found(what: &str, place: &Surroundings, settings: &str) -> ReconcileError {
    let others = match &place.others[..] {
        [] => String::new(),
        others => format!(" (other schemas to try: {})", others.join(", ")),
    };
    Mismatch(format!("cannot find {what} in {}: check {settings}{others}", place.place()))
}

fn ambiguous(names: &[String], setting: &str) -> ReconcileError {
    let names: Vec<_> = names.iter().map(|name| shown(name)).collect();
    Mismatch(format!("the marks belong to several consumers ({}): select one with {setting}", names.join(", ")))
}

const fn shown(name: &str) -> &str {
    if name.is_empty() { LEGACY } else { name }
}
