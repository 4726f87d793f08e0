//! Brings one producer's lost messages into one inbox.
//!
//! A recorded consumer [catches up](super::catch_up). Any other inbox gets a resend that stores them
//! directly. The debts or the resend's record, in the producer's database, are all the state that a restore has.
//!
//! The next run finds that resend by its destination, `inbox:SCHEMA@restored-SOURCE`.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;

use super::discards::RestoredList;
use super::error::{RestoreError, at};
use super::fence::FencedInbox;
use super::gates::{self, ProducerGate};
use super::healing::DirectRoute;
use super::link::{Comparison, Link};
use super::local::Local;
use super::report::BackfillReport;
use super::request::Mandate;
use super::survey::Question;
use crate::message::MessageId;
use crate::model::moment::Moment;
use crate::model::server::ServerKey;
use crate::model::target::HoldKind;
use crate::publisher::routes::Routes;
use crate::repair::reconcile::{MessageStanding, Observation, Parties, Reconciliation};
use crate::repair::resend;
use crate::repair::resend::records::{BACKFILL_MARK, Resend};
use crate::repair::resend::reopen::{Lacking, reopen};
use crate::repair::resend::{Draft, Purpose, Run, Wait};
use crate::store::Login;
use crate::transport::INBOX_PREFIX;
use crate::transport::client::Client as _;
use crate::transport::inbox::members;
use crate::transport::inbox::{InboxPublisher, Logins};
use crate::{operator, registry};

const MAX_HOLDS: u32 = 1_000;

/// How much a backfill may do while its questions are open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    All,
    /// It completes the aggregates that wait through a queue, since no answer could change what those need.
    Waiting,
    Nothing,
}

#[derive(Debug)]
pub(super) struct Backfill {
    pub(super) link: Link,
    /// When the restore began, by the producer's clock.
    began_at: DateTime<Utc>,
    /// The latest one.
    pub(super) comparison: Comparison,
    /// The waits that it is judged by. Later ones come and go with live traffic.
    pub(super) awaited_at_start: BTreeSet<MessageId>,
    /// Set if another shard would have to go first, and cannot.
    pub(super) awaited_shards: Option<String>,
    /// A resend of an earlier run, until this run has completed it.
    pub(super) interrupted: Option<i64>,
    /// All that the inbox lacks is owed to it, so it needs no resend.
    pub(super) is_owed: bool,
    pub(super) report: BackfillReport,
    /// The inbox, as the destination of resends.
    pub(super) destination: String,
    pub(super) login: Login,
    /// The only server on which the inbox may store its messages.
    pub(super) server: ServerKey,
    /// When the command began, by the inbox's clock.
    pub(super) opened_at: DateTime<Utc>,
    /// The dead messages at the producer that keep some from the inbox, as of the latest comparison.
    pub(super) producer_gates: Vec<ProducerGate>,
    /// Only a repair sets this, and only if the operator has not overridden it.
    pub(super) has_stopped_receivers: bool,
    /// Set if the producer has recorded the inbox.
    pub(super) route: Option<DirectRoute>,
    /// `None` if the inbox was not restored.
    list: Option<RestoredList>,
}

impl Backfill {
    /// Changes nothing.
    pub(super) async fn plan(
        mut link: Link,
        inbox: &Local,
        backup_time: Option<DateTime<Utc>>,
        stop: &CancellationToken,
    ) -> Result<Self, RestoreError> {
        // The inbox's source tells it from other inboxes whose schema has the same name.
        let name: String = inbox.report.source.chars().filter(char::is_ascii_alphanumeric).take(30).collect();
        let destination = format!("{INBOX_PREFIX}{}{BACKFILL_MARK}{}", inbox.report.schema, name.to_ascii_lowercase());

        let resends = resend::resends(&link.producer.store).await.map_err(at(&link.subject))?;
        let is_ours =
            |it: &Resend| it.queue_url.as_ref() == Some(&destination) && it.source.as_ref() == Some(&link.source);
        let resumes = resends.iter().find(|it| it.finished_at.is_none() && is_ours(it)).map(|it| it.id);

        let Parties { started_at: began_at, since, .. } = *link.start().await?.parties();
        // Either would hide lost messages.
        for (name, time) in [("--backup-time", backup_time), (&link.syntax.key("since"), since)] {
            if time.is_some_and(|time| time > began_at) {
                let problem = format!("{name} is in the future by the clock of {}: correct it", link.peer);
                return Err(RestoreError::Request(problem));
            }
        }

        // A duration would leave out more with each reading, and so cut aggregates that no plan has shown.
        link.filter.since = since.map(Moment::At);

        link.read_waits().await?;
        let mut comparison = link.compare(began_at, stop).await?;
        Box::pin(link.apply_topic_filters(&mut comparison.survey)).await?;
        let producer_gates =
            gates::at_producer(&link.producer.store, &comparison.survey).await.map_err(at(&link.subject))?;
        let report = BackfillReport {
            producer: link.peer.clone(),
            source: link.source.clone(),
            inbox: inbox.report.schema.clone(),
            destinations: comparison.survey.destinations(),
            left_out: comparison.survey.left_out(),
            missing: comparison.survey.counts().lacking() - gates::kept_back(&producer_gates),
            to_exclude: comparison.survey.exclusions().len() as u64,
            is_blocked: false,
            resumes,
            resent: 0,
            excluded: 0,
        };

        let mut backfill = Self {
            link,
            began_at,
            awaited_at_start: comparison.survey.awaited().map(|(id, _)| id).collect(),
            comparison,
            awaited_shards: None,
            interrupted: resumes,
            is_owed: false,
            report,
            destination,
            login: inbox.login.clone(),
            server: inbox.server.clone(),
            opened_at: inbox.opened_at,
            producer_gates,
            has_stopped_receivers: false,
            route: None,
            list: Some(inbox.list.clone()),
        };
        backfill.read_route().await?;
        Ok(backfill)
    }

    /// For an inbox whose list of event types is current.
    pub(super) fn trusting_its_event_types(self) -> Self {
        Self { list: None, ..self }
    }

    pub(super) async fn read_route(&mut self) -> Result<(), RestoreError> {
        if let Some(consumer) = self.comparison.survey.expectation().record() {
            self.route = Some(DirectRoute::read(&self.link, consumer).await.map_err(at(&self.link.subject))?);
        }
        Ok(())
    }

    pub(super) fn questions(&self) -> Vec<Question> {
        let (link, survey) = (&self.link, &self.comparison.survey);
        let mut questions = link.questions(survey);
        questions.extend(self.list.as_ref().and_then(|list| list.question(link, survey.discarded())));
        questions.extend(survey.lost_takeover_question(&link.syntax).filter(|_| !link.is_repair()));
        questions.extend(self.cut_question());
        questions.extend(survey.hidden_loss(&link.syntax).filter(|_| !link.overrides.allows_gaps));

        // Nothing blocks a resend that has begun, and the gaps that it has left mean nothing.
        questions.retain(|question| !question.blocks || self.interrupted.is_none());
        questions
    }

    fn cut_question(&self) -> Option<Question> {
        self.comparison.survey.cut_question(&self.link.syntax).filter(|_| !self.link.overrides.allows_gaps)
    }

    /// Whether the messages that the inbox lacks may all be in a queue that nobody reads at present.
    pub(super) fn awaits_receivers(&self) -> bool {
        self.has_stopped_receivers && self.comparison.survey.lacks_brokered()
    }

    pub(super) fn extent(&self) -> Extent {
        if self.awaits_receivers() {
            return Extent::Nothing;
        }
        if !self.questions().iter().any(|question| question.blocks) {
            return Extent::All;
        }

        // A restored inbox must answer first, since even its list of event types is in doubt.
        let link = &self.link;
        let is_reliable = !self.comparison.survey.is_unreliable(&link.syntax) && self.cut_question().is_none();
        if link.is_repair() && is_reliable && !link.waits.aggregates().is_empty() {
            Extent::Waiting
        } else {
            Extent::Nothing
        }
    }

    /// Tells the messages that it stores, or would store if it could do anything. Use it for one comparison.
    ///
    /// With group batching, a message can be done before an earlier one is. It would be stored without its link, and
    /// take effect first (P10). So it is left to its queue, or to a later run. So is a message behind one that an
    /// earlier consumer may have handled.
    pub(super) fn selection(&self) -> impl FnMut(Observation<'_>) -> bool {
        let (survey, extent) = (&self.comparison.survey, self.extent());
        let mut stopped_aggregate = None;
        move |observation| match (observation.standing, extent) {
            _ if observation.standing == MessageStanding::Unsent
                || extent == Extent::Waiting && survey.is_in_doubt(observation) =>
            {
                stopped_aggregate = Some(observation.message.aggregate_id.clone());
                false
            }
            _ if stopped_aggregate.as_ref() == Some(&observation.message.aggregate_id) => false,
            (MessageStanding::Absent { .. }, Extent::Waiting) => survey.completes_wait(observation),
            (MessageStanding::Absent { .. }, Extent::All | Extent::Nothing) => survey.is_meant(observation.message),
            _ => false,
        }
    }

    /// Whether a message in flight on a direct route may have gone to the lost database, without being owed.
    pub(super) fn may_lose_more(&self) -> bool {
        let survey = &self.comparison.survey;
        !self.is_owed && survey.expectation().record().is_some() && survey.unsent() > 0
    }

    pub(super) async fn compare(&mut self, stop: &CancellationToken) -> Result<(), RestoreError> {
        self.link.read_waits().await?;
        self.comparison = self.link.compare(self.began_at, stop).await?;
        Box::pin(self.link.apply_topic_filters(&mut self.comparison.survey)).await?;

        let gates = gates::at_producer(&self.link.producer.store, &self.comparison.survey).await;
        self.producer_gates = gates.map_err(at(&self.link.subject))?;
        Ok(())
    }

    /// Starts a comparison for [`selection`](Self::selection). A repair reads only the aggregates that the last one
    /// found incomplete. A restore reads all, since its inbox can lose what was in flight.
    pub(super) async fn start_selecting(&self) -> Result<Reconciliation, RestoreError> {
        let reconciliation = self.link.start().await?;
        Ok(match self.comparison.incomplete.histories().filter(|_| self.link.is_repair()) {
            Some(histories) => reconciliation.of_histories(histories),
            None => reconciliation,
        })
    }

    /// Selects every sent message that the inbox lacks now. Those that are still in its queue are
    /// dropped there as duplicates. Without a mandate, it writes nothing.
    pub(super) async fn draft(
        &self,
        mandate: Option<Mandate<'_>>,
        stop: &CancellationToken,
    ) -> Result<Draft, RestoreError> {
        let (Link { producer, consumer, source, subject, .. }, survey) = (&self.link, &self.comparison.survey);

        // Holds delay the producer's other consumers too, so they are placed only against live messages.
        let leases = registry::route_leases(&consumer.store).await.map_err(at(subject))?;
        let hold = survey.has_direct_route() || leases.iter().any(|lease| lease.consumer.is_some());
        let purpose = Purpose::Missing { queue_url: &self.destination, source, hold };
        let draft = match mandate {
            Some(Mandate { by, reason, rate }) => Draft::new(&producer.store, purpose, rate, by, reason).await,
            None => Draft::dry_run(&producer.store, purpose).await,
        };

        let (mut draft, mut reconciliation) = (draft.map_err(at(subject))?, self.start_selecting().await?);
        let mut is_selected = self.selection();

        loop {
            let mut batch = Vec::new();
            let select = |observation: Observation<'_>| {
                if is_selected(observation) {
                    batch.push((observation.message.aggregate_id.clone(), observation.message.id));
                }
            };

            if !self.link.step(&mut reconciliation, stop, select).await? {
                return Ok(draft);
            }
            draft.add(&batch).await.map_err(at(subject))?;
        }
    }

    /// Prepares an interrupted resend. The inbox may have failed over since, and have lost messages that precede the
    /// remaining ones: some that the resend has stored, and some that had arrived before it began.
    pub(super) async fn rewind(&self, resend: i64, stop: &CancellationToken) -> Result<(), RestoreError> {
        let (link, survey) = (&self.link, &self.comparison.survey);
        let mut reconciliation = self.start_selecting().await?;

        loop {
            let mut batch = Vec::new();
            let note = |observation: Observation<'_>| {
                if let Observation { message, standing: MessageStanding::Absent { .. } } = observation {
                    let may_add = survey.is_surely_lost(observation);
                    batch.push(Lacking { aggregate_id: message.aggregate_id.clone(), id: message.id, may_add });
                }
            };

            if !link.step(&mut reconciliation, stop, note).await? {
                return Ok(());
            }
            if !batch.is_empty() {
                reopen(&link.producer.store, resend, &batch).await.map_err(at(&link.subject))?;
            }
        }
    }

    /// Runs a started resend to its end.
    pub(super) async fn complete(
        &mut self,
        id: i64,
        mandate: Mandate<'_>,
        stop: &CancellationToken,
        observe: impl FnMut(&Resend, Option<&Wait>),
    ) -> Result<(), RestoreError> {
        let Link { producer, source, subject, .. } = &self.link;
        let logins = Logins::only(&self.destination, self.login.clone(), 1);
        let inbox = InboxPublisher::new(&Routes::All(self.destination.clone()), logins, source);
        let fenced = FencedInbox { inbox, server: self.server.clone(), stop: stop.child_token() };

        let run = Run::acquire(&producer.store, id, Some(mandate.rate), fenced.stop.clone(), observe).await;
        let run = run.map_err(at(subject))?;
        let resent_earlier = run.resent();
        let result = Box::pin(run.publish(&fenced)).await;
        fenced.inbox.disconnect().await;

        let resend::Report { resend, problems } = result.map_err(at(subject))?;
        if stop.is_cancelled() {
            return Err(RestoreError::Interrupted);
        }
        if fenced.stop.is_cancelled() {
            return Err(RestoreError::OtherServer(subject.clone()));
        }
        if let (None, Some(problem)) = (resend.finished_at, problems.first()) {
            return Err(at(subject)(format!(
                "message {} could not be stored ({}), and its aggregate may stay held: fix the cause and repeat the \
                 command, or run {}",
                problem.id,
                problem.cause,
                self.link.producer.locator.command(&format!("resend cancel {id} --reason TEXT"))
            )));
        }

        self.report.resent += (resend.resent - resent_earlier) as u64;
        Ok(())
    }

    /// The inbox's destinations that an operator holds at the producer.
    pub(super) async fn held_destinations(&self) -> Result<Vec<String>, RestoreError> {
        let holds = operator::holds_from(&self.link.producer.store, Some((HoldKind::Queue, "")), MAX_HOLDS, 0).await;
        let names = holds.map_err(at(&self.link.subject))?.into_iter().map(|hold| hold.name);
        let own = self.comparison.survey.own_destinations();
        Ok(names.filter(|name| members(name).any(|member| own.contains(member))).collect())
    }
}
