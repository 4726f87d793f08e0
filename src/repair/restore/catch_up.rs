//! The backfill of a recorded consumer: the producer owes it what it lacks, and this process sends that (P12).
//!
//! It holds no aggregate, so no other consumer waits. The debts outlast a killed run, and keep later
//! messages behind them. Only a dispatcher deletes them, after it has sent them by the route itself: the
//! restored database may be a mere copy of the consumer's, as in a rehearsal.
//!
//! It sends one pass, up to the highest id that it has recorded, so it ends under live traffic.
//!
//! A repair obeys holds here, because a debt does not say whether its message was lost or is only owed.
//! So if anything is held, it stores lost messages by a resend, which names each of them.

use std::num::NonZeroU32;
use std::time::Duration;

use chrono::{DateTime, Utc};
use futures::future::try_join_all;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::backfill::{Backfill, Extent};
use super::error::{RestoreError, at};
use super::request::Mandate;
use crate::message::MessageId;
use crate::model::server::ServerFence;
use crate::publisher::Destination;
use crate::publisher::routes::Routes;
use crate::registry::consumers::Consumer;
use crate::registry::consumers::catch_up::{MAX_DEBTS, PayError, Payer, due_by_request};
use crate::registry::consumers::debts::{self, Missed, Sender};
use crate::registry::consumers::standing;
use crate::repair::reconcile::{MessageStanding, Observation};
use crate::repair::resend::{Draft, Purpose};
use crate::store::failed;
use crate::transport::client::Client as _;
use crate::transport::inbox::{InboxPublisher, Logins};

/// Small steps, so that the inbox's handler gets no burst.
const STEPS_PER_SECOND: usize = 10;
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const CONNECTIONS: u32 = 4;

enum Recording {
    /// All that the inbox lacks is owed. No such message has a higher id.
    UpTo(MessageId),
    /// Aggregates have moved between shards, or a dispatcher that knows no debts sends to the inbox.
    NeedsResend,
}

impl Backfill {
    /// Returns false if this backfill needs a resend instead. `observe` gets the size of each step.
    pub(super) async fn catch_up(
        &mut self,
        mandate: Mandate<'_>,
        stop: &CancellationToken,
        observe: impl FnMut(u64),
    ) -> Result<bool, RestoreError> {
        let survey = &self.comparison.survey;
        let Some(consumer) = survey.expectation().record().cloned() else { return Ok(false) };
        if self.extent() != Extent::All {
            return Ok(false);
        }

        // The watermark advances once the route resumes, so a repeated restore finds it in the audit log.
        let watermark = self.route.as_ref().filter(|route| route.has_new_server).and_then(|route| route.backup_time);
        if watermark.is_some() {
            self.audit(&consumer, mandate, watermark).await?;
        }

        if survey.lacks_brokered() || self.must_pass_holds(&consumer).await? {
            return Ok(false);
        }
        if survey.counts().lacking() + survey.unsent() == 0 {
            return Ok(true);
        }

        let Recording::UpTo(last) = self.record_debts(&consumer, stop).await? else { return Ok(false) };
        if watermark.is_none() {
            self.audit(&consumer, mandate, None).await?;
        }

        let logins = Logins::only(&consumer.inbox, self.login.clone(), CONNECTIONS);
        let inboxes = InboxPublisher::new(&Routes::All(consumer.inbox.clone()), logins, &self.link.source);
        let payer = Payer {
            store: self.link.producer.store.clone().with_query_timeout(),
            inboxes: inboxes.clone(),
            inbox: Destination::new(&consumer.inbox),
            timeout: REQUEST_TIMEOUT,
        };

        let sending = Box::pin(self.send(&payer, &consumer, last, mandate.rate, observe));
        let result = stop.run_until_cancelled(sending).await;
        inboxes.disconnect().await;
        result.unwrap_or(Err(RestoreError::Interrupted)).map(|()| true)
    }

    /// Whether a repair has lost messages to store, whose debts a hold could keep back.
    async fn must_pass_holds(&self, consumer: &Consumer) -> Result<bool, RestoreError> {
        if !self.link.is_repair() || self.comparison.survey.counts().missing == 0 {
            return Ok(false);
        }
        let query = sqlx::query_file_scalar!("src/repair/restore/sql/has_holds.sql", consumer.inbox);
        let has_holds = query.fetch_one(self.link.producer.store.executor()).await;
        has_holds.map_err(failed("search for holds")).map_err(at(&self.link.subject))
    }

    async fn audit(
        &self,
        consumer: &Consumer,
        Mandate { by, reason, .. }: Mandate<'_>,
        watermark: Option<DateTime<Utc>>,
    ) -> Result<(), RestoreError> {
        let lacking = self.comparison.survey.counts().lacking() as i64;
        let query = sqlx::query_file!(
            "src/repair/restore/sql/audit_backfill.sql",
            consumer.inbox,
            lacking,
            by,
            reason,
            watermark,
            &self.comparison.incomplete.aggregates() as &[&str]
        );
        let audited = query.execute(self.link.producer.store.executor()).await;
        audited.map(drop).map_err(failed("audit the backfill")).map_err(at(&self.link.subject))
    }

    /// Records debts by aggregate and id, so that whoever pays meanwhile keeps the order.
    async fn record_debts(&self, consumer: &Consumer, stop: &CancellationToken) -> Result<Recording, RestoreError> {
        let link = &self.link;
        let survey = &self.comparison.survey;
        let missed = [Missed { inbox: consumer.inbox.clone(), trouble: None }];

        // It writes nothing. It checks each message's source, and finds the moves.
        let purpose = Purpose::Missing { queue_url: &self.destination, source: &link.source, hold: false };
        let mut draft = Draft::dry_run(&link.producer.store, purpose).await.map_err(at(&link.subject))?;
        let mut reconciliation = link.start().await?;
        let mut last = 0;

        loop {
            let mut sent = Vec::new();
            let mut in_flight = Vec::new();
            let select = |Observation { message, standing }: Observation<'_>| {
                let selected = match standing {
                    MessageStanding::Absent { .. } => &mut sent,
                    // The lost database may have confirmed it, and then nothing sends it again.
                    MessageStanding::Unsent if message.is_processing => &mut in_flight,
                    _ => return,
                };
                if survey.is_meant(message) {
                    selected.push((message.aggregate_id.clone(), message.id));
                }
            };
            if !link.step(&mut reconciliation, stop, select).await? {
                return Ok(Recording::UpTo(last));
            }

            draft.add(&sent).await.map_err(at(&link.subject))?;
            if !draft.preview().moved_from.is_empty() || !draft.preview().moved_to.is_empty() {
                return Ok(Recording::NeedsResend);
            }

            let owed: Vec<_> = sent.iter().chain(&in_flight).map(|(aggregate, id)| (aggregate.as_str(), *id)).collect();
            let Some(highest) = owed.iter().map(|(_, id)| *id).max() else { continue };
            last = last.max(highest);
            match debts::owe(&link.producer.store, &missed, &owed, &link.source).await {
                Err(error) if debts::is_refusal(&error) => return Ok(Recording::NeedsResend),
                result => result.map_err(at(&link.subject))?,
            }
        }
    }

    /// Sends the debts up to message `last`, in one pass. Later ones are left to the dispatchers, so that it ends.
    async fn send(
        &mut self,
        payer: &Payer,
        consumer: &Consumer,
        last: MessageId,
        rate: NonZeroU32,
        mut observe: impl FnMut(u64),
    ) -> Result<(), RestoreError> {
        let subject = &self.link.subject;
        let store = &payer.store;
        loop {
            let standings = standing::standings(store, &[&consumer.inbox], &[]).await.map_err(at(subject))?;
            if !standings.iter().any(|standing| standing.has_unlisted) {
                break;
            }
            debts::list(store, consumer.id).await.map_err(at(subject))?;
        }
        let limit = (rate.get() as usize / STEPS_PER_SECOND).clamp(1, MAX_DEBTS);
        let sender = if self.link.is_repair() { Sender::Repair } else { Sender::Restore };
        let mut position = (String::new(), 0);
        loop {
            let started = Instant::now();
            if sender == Sender::Repair {
                let standings = standing::standings(store, &[&consumer.inbox], &[]).await.map_err(at(subject))?;
                if standings.iter().any(|standing| standing.is_held) {
                    return Ok(());
                }
            }

            let found = debts::next(store, consumer.id, (&position.0, position.1), limit, sender).await;
            let mut found = found.map_err(at(subject))?;
            for debt in &mut found {
                debt.is_due &= debt.id <= last;
            }
            let Some(tail) = found.last() else { return Ok(()) };
            // The rest of an aggregate must not pass a debt that was left out.
            position = (tail.aggregate_id.clone(), if tail.is_due { tail.id } else { MessageId::MAX });
            let parts = due_by_request(&found);
            let fence = ServerFence { outbox: None, inbox: Some(&self.server) };
            let sent = match try_join_all(parts.iter().map(|debts| payer.send_ahead(debts, fence))).await {
                Err(PayError::OtherServer) => return Err(RestoreError::OtherServer(subject.clone())),
                sent => sent.map_err(at(subject))?,
            };
            let messages = sent.iter().sum::<usize>() as u64;
            self.report.resent += messages;
            observe(messages);
            sleep_until(started + Duration::from_secs(messages) / rate.get()).await;
        }
    }
}
