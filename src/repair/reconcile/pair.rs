//! An outbox and one consumer that the program or a schedule compares, and what counts as a verdict on them.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use tokio::time::Instant;

use super::expectation::{Description, FileLink};
use super::findings::Findings;
use super::progress::{Progress, ServerIds, ShortComparison};
use super::report::{Parties, Reason, Totals};
use super::scope::Scope;
use super::sides::SettingNames;
use super::{ReconcileError, Reconciliation, server};
use crate::inbox::subscription::{self, Subscription};
use crate::inspect::surroundings::Surroundings;
use crate::registry::readers;
use crate::store::{Login, Store, StoreError};
use crate::transport::inbox::watermark;
use crate::{inbox, inspect, schema};

/// What to compare.
#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub(crate) producer: Login,
    pub(crate) consumer: Login,
    /// What an error calls the consumer's URL, such as `CONSUMER_DATABASE_URL`.
    pub(crate) consumer_setting: String,
    pub(crate) scope: Scope,
    /// Set if `outbox.toml` or a service's builder says that the two belong together.
    pub(crate) declared: Option<DeclaredPair>,
}

/// What a description of the system adds.
#[derive(Clone, Debug)]
pub(crate) struct DeclaredPair {
    /// `SERVICE.SCHEMA`, and the value of the label `outbox`.
    pub(crate) outbox: String,
    /// The value of the label `consumer`.
    pub(crate) inbox: String,
    pub(crate) routes: Option<FileLink>,
    /// The aggregate types in scope that are spelled as in a route.
    pub(crate) routed_types: BTreeSet<String>,
    /// The user has chosen aggregates, types or a period, which may be a mistake.
    pub(crate) is_filtered: bool,
    pub(crate) is_only_producer: bool,
    /// The event types that the inbox must take, and the error if it does not.
    pub(crate) event_types: Option<(Subscription, String)>,
}

#[cfg(feature = "cli")]
impl DeclaredPair {
    pub(crate) fn name(&self) -> String {
        format!("{} to {}", self.outbox, self.inbox)
    }
}

/// One connection to each side.
#[derive(Debug)]
pub(crate) struct Stores {
    pub(crate) producer: Store,
    pub(crate) consumer: Store,
}

/// The end of a comparison of all messages.
#[derive(Debug)]
pub(crate) struct Verdict {
    pub(crate) parties: Parties,
    pub(crate) totals: Totals,
    /// Nothing was due on the route, which is no failure.
    pub(crate) is_idle: bool,
    /// The inbox gets nothing until `outbox restore` has run (P13).
    #[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "only the program's report gives advice"))]
    pub(crate) awaits_restore: bool,
}

/// What a schedule reads of both sides before each turn.
#[derive(Debug)]
pub(crate) struct Sighting {
    /// By the producer's clock.
    pub(crate) now: DateTime<Utc>,
    pub(crate) servers: ServerIds,
    /// `None` if the consumer has no inbox.
    pub(crate) inbox: Option<InboxIdentity>,
}

/// Tells an inbox from every other one, and outlasts a restart or a failover of its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InboxIdentity {
    /// Inboxes that come from one template, dump or snapshot have the same.
    pub(crate) source: String,
    /// Its schema and database, and its declared name or else the address of its server.
    pub(crate) place: String,
}

impl InboxIdentity {
    async fn read(inbox: &Store, declared_name: Option<&str>) -> Result<Self, StoreError> {
        // A pooler can choose the server by the user's name.
        let login = inbox.pool().connect_options();
        let address = format!("{}@{}:{}", login.get_username(), login.get_host(), login.get_port());

        let Surroundings { database, schema, .. } = inspect::surroundings(inbox).await?;
        let place = format!("{}/{database}/{}", declared_name.unwrap_or(&address), schema.unwrap_or_default());
        Ok(Self { source: schema::source(inbox).await?, place })
    }
}

impl Stores {
    pub(crate) async fn close(&self) {
        tokio::join!(self.producer.close(), self.consumer.close());
    }

    /// `declared_name` is the consumer's name in the file or in a service's builder.
    pub(crate) async fn look(&self, declared_name: Option<&str>) -> Result<Sighting, ReconcileError> {
        use ReconcileError::{Consumer, Producer};

        let [producer, consumer] = [&self.producer, &self.consumer].map(|store| store.clone().with_query_timeout());
        // The key also shows a dump that was restored on the same server. A consumer without an inbox has none.
        let id = |server: watermark::Server| server.key.map_or_else(|| server.started_at.to_rfc3339(), |key| key.0);
        let servers = ServerIds {
            producer: id(watermark::server(&producer).await.map_err(Producer)?),
            consumer: id(watermark::server(&consumer).await.map_err(Consumer)?),
        };

        let has_inbox = inbox::is_inbox(&consumer).await.map_err(Consumer)?;
        let inbox =
            if has_inbox { Some(InboxIdentity::read(&consumer, declared_name).await.map_err(Consumer)?) } else { None };
        Ok(Sighting { now: server::server(&producer).await.map_err(Producer)?.now, servers, inbox })
    }
}

impl Pair {
    pub(crate) async fn connect_producer(&self) -> Result<Store, ReconcileError> {
        Store::log_in_by(self.producer.clone(), 1).await.map_err(ReconcileError::Producer)
    }

    pub(crate) async fn connect(&self) -> Result<Stores, ReconcileError> {
        let producer = self.connect_producer().await?;
        match Store::log_in_by(self.consumer.clone(), 1).await {
            Ok(consumer) => Ok(Stores { producer, consumer }),
            Err(error) => {
                producer.close().await;
                let problem = error.naming(&self.consumer_setting);
                Err(ReconcileError::Mismatch(format!("the consumer's database: {problem}")))
            }
        }
    }

    /// Lets the producer's dispatchers know whether the consumer waits behind its queues. `now` is the producer's time
    /// from before this call.
    pub(crate) async fn note_readers(&self, stores: &Stores, now: DateTime<Utc>) -> Result<(), StoreError> {
        let Some(DeclaredPair { inbox, routes: Some(routes), .. }) = &self.declared else { return Ok(()) };
        let [producer, consumer] = [&stores.producer, &stores.consumer].map(|store| store.clone().with_query_timeout());
        readers::note(&producer, &consumer, inbox, &routes.destinations, now).await
    }

    /// Fails if the inbox discards event types that it should take, which no comparison would show.
    pub(crate) async fn check_event_types(&self, stores: &Stores) -> Result<(), ReconcileError> {
        let Some((wanted, problem)) = self.declared.as_ref().and_then(|it| it.event_types.as_ref()) else {
            return Ok(());
        };
        let taken = subscription::read(&stores.consumer).await.map_err(ReconcileError::Consumer)?;
        if taken.covers(wanted) { Ok(()) } else { Err(ReconcileError::Mismatch(problem.clone())) }
    }

    /// Begins a comparison of all messages in scope.
    pub(crate) async fn start(&self, stores: &Stores) -> Result<Reconciliation, ReconcileError> {
        let file = self.declared.as_ref().and_then(|declared| declared.routes.clone());
        let description = Description { file, ..Description::default() };

        // With a description, the command has no options for the consumer's database.
        let mut names = SettingNames::default();
        if self.declared.is_some() {
            names.consumer_database = format!(
                "{}, that the inbox is migrated, and that the login has its reader role",
                self.consumer_setting
            );
        }

        Reconciliation::start_described(&stores.producer, &stores.consumer, self.scope.clone(), description, names)
            .await
    }

    /// Ends that comparison. With `follows_up`, a later one judges the messages that are in flight.
    pub(crate) async fn conclude(
        &self,
        mut reconciliation: Reconciliation,
        follows_up: bool,
    ) -> Result<Verdict, ReconcileError> {
        const NOT_DUE: &[Reason] = &[
            Reason::Filtered,
            Reason::NotMeant,
            Reason::Acknowledged,
            Reason::Excluded,
            Reason::Abandoned,
            Reason::TakenOver,
            Reason::FormerSource,
            Reason::Owed,
            Reason::Unsent,
            Reason::Skipped,
            Reason::Purged,
        ];

        let is_foreign = reconciliation.scanned() == 0 && reconciliation.has_other_sources;
        if let Some(DeclaredPair { outbox, .. }) = self.declared.as_ref().filter(|it| it.is_only_producer && is_foreign)
        {
            let service = outbox.split('.').next().unwrap_or_default();
            return Err(ReconcileError::Mismatch(format!(
                "{outbox} is empty, and the inbox has only messages of another outbox: check the URL of {service}"
            )));
        }

        // A routed type may be rare, and an outbox without messages says nothing about any type's spelling.
        if let Some(declared) = &self.declared {
            let is_empty = !declared.is_filtered && reconciliation.scanned() == 0;
            let trusted = if is_empty { &self.scope.aggregate_types } else { &declared.routed_types };
            reconciliation.candidates.trust_spelling_of(trusted);
        }

        let parties = reconciliation.parties().clone();
        let awaits_restore = reconciliation.expectation().waiting_since().is_some();
        let unexplained_waits = reconciliation.unexplained_waits().await?;
        let mut totals = reconciliation.totals().await?;
        totals.warnings.extend(unexplained_waits);

        // Only a description can vouch that two sides without a common message belong together.
        let is_not_due = |reason: &Reason| NOT_DUE.contains(reason) || follows_up && *reason == Reason::InFlight;
        let is_idle = self.declared.as_ref().is_some_and(|declared| !declared.is_filtered)
            && totals.compared == 0
            && totals.not_compared.keys().all(is_not_due);
        Ok(Verdict { parties, totals, is_idle, awaits_restore })
    }

    pub(crate) fn ensure_conclusive(&self, verdict: &Verdict) -> Result<(), ReconcileError> {
        if verdict.is_idle || verdict.totals.is_conclusive() {
            return Ok(());
        }
        let suspects = if self.declared.is_some() { "the filters" } else { "DATABASE_URL, the filters" };
        Err(ReconcileError::Mismatch(format!("nothing was compared: check {suspects} and --older-than")))
    }

    /// Looks again at the messages that differed, and then compares those that were sent since the last time.
    /// It stops at the `deadline`, or once more are missing than can be remembered.
    pub(crate) async fn compare_recent(
        &self,
        stores: &Stores,
        progress: &Progress,
        deadline: Instant,
    ) -> Result<ShortComparison, ReconcileError> {
        let selection = progress.selection();
        let first_unread = selection.sent_after;
        let mut reconciliation = self.start(stores).await?.sent_since(progress.first_run_at).selecting(selection);

        let mut findings = Findings::default();
        while reconciliation.step_into(&mut findings).await? {
            let has_advanced = reconciliation.selected.as_ref().is_some_and(|scan| scan.reached > first_unread);
            if has_advanced && (findings.overflow().is_some() || Instant::now() >= deadline) {
                break;
            }
        }

        let Reconciliation { sides, selected, tally, .. } = reconciliation;
        let (reached, has_caught_up) = selected.map_or((first_unread, false), |scan| (scan.reached, scan.has_ended));
        Ok(ShortComparison {
            started_at: sides.parties.started_at,
            consumer: sides.parties.name(),
            compared: tally.totals.compared,
            findings,
            reached,
            has_caught_up,
        })
    }
}
