//! Finds the messages that a suspended inbox has lost, and records a debt for each.
//!
//! It asks the inbox instead of sending everything since the watermark. So a harmless restart sends
//! almost nothing again, and the size of a loss is known before any of it is repeated. The debts also
//! keep those messages from being purged while the inbox waits.
//!
//! The comparison starts a minute before the watermark. It also covers older messages that a history, a
//! resend or a backfill has stored since. Messages in flight always become debts, since the old server
//! may have confirmed them.

use std::collections::HashSet;

use chrono::{DateTime, TimeDelta, Utc};

use super::record::ServerRecord;
use super::verdict::{Findings, Loss};
use crate::message::MessageId;
use crate::registry::consumers::catch_up::{PayError, Payer};
use crate::registry::consumers::debts::ConsumerId;
use crate::store::{Store, StoreError, failed};
use crate::transport::inbox::watermark::{self, Watermark};

const MESSAGES_PER_PAGE: usize = 2_000;

/// How far the producer's clock may go back in a failover of its own.
const CLOCK_MARGIN: TimeDelta = TimeDelta::minutes(1);

/// One pass over the messages since the watermark. After an interruption, a new one finds the same loss.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) record: ServerRecord,
    pub(super) watermark: Watermark,
    /// All under which the outbox has sent.
    sources: Vec<String>,
    has_arrival: bool,
    /// Of the messages that were sent earlier, only those of `resends` are compared.
    all_since: DateTime<Utc>,
    resends: Vec<i64>,
    /// The watermark, or the oldest message that was backfilled since.
    complete_until: DateTime<Utc>,
    /// With `after_id`, the last message that was read.
    after_time: DateTime<Utc>,
    after_id: MessageId,
    loss: Loss,
}

impl Comparison {
    pub(super) async fn begin(payer: &Payer, record: ServerRecord, watermark: Watermark) -> Result<Self, PayError> {
        // From here on, a message that the old server has confirmed is either done or owed.
        record.owe(&payer.store, &[]).await?;

        let since = (watermark.complete_until - CLOCK_MARGIN).max(watermark.tracked_since);
        let query =
            sqlx::query_file!("src/registry/consumers/sql/heal_start.sql", record.id, since, watermark.tracked_since);
        let start = query.fetch_one(payer.store.executor()).await.map_err(failed("search for recent backfills"))?;

        // A restore has compared all earlier messages, and may have left some out on purpose.
        let earliest = |time: DateTime<Utc>, other: Option<DateTime<Utc>>| {
            other.filter(|_| !watermark.is_approved).map_or(time, |other| other.min(time))
        };
        let all_since = earliest(since, start.backfilled_from);
        let after_time = earliest(all_since, start.resent_from);
        let complete_until = if after_time < since { after_time } else { watermark.complete_until };

        let mut sources = start.sources;
        sources.push(payer.inboxes.source().to_owned());

        Ok(Self {
            record,
            watermark,
            sources,
            has_arrival: start.has_arrival,
            all_since,
            resends: start.resends,
            complete_until,
            after_time,
            after_id: 0,
            loss: Loss::default(),
        })
    }

    /// Compares the next page. Returns the findings after the last one.
    pub(super) async fn step(&mut self, payer: &Payer) -> Result<Option<Findings>, PayError> {
        let Watermark { key, subscription, complete_until, written_at, .. } = &self.watermark;
        let query = sqlx::query_file!(
            "src/registry/consumers/sql/heal_page.sql",
            self.record.id,
            self.after_time,
            self.after_id,
            MESSAGES_PER_PAGE as i64,
            self.all_since,
            &self.resends
        );
        let page = query.fetch_all(payer.store.executor()).await.map_err(failed("read sent messages"))?;
        let expected: Vec<_> = page
            .iter()
            .filter(|message| message.is_expected && subscription.takes(&message.event_type))
            .map(|message| (message.aggregate_id.as_str(), message.id))
            .collect();
        let lost = payer.query(|inbox| watermark::lacking(inbox, key, &self.sources, &expected)).await?;
        let lost = lost.ok_or(PayError::OtherServer)?;
        self.record.owe(&payer.store, &lost).await?;

        let lost: HashSet<_> = lost.into_iter().collect();
        for message in page.iter().filter(|message| lost.contains(&message.id)) {
            self.loss.add(message.done_at);
        }
        if let Some(last) = page.get(MESSAGES_PER_PAGE - 1) {
            self.after_time = last.done_at;
            self.after_id = last.id;
            return Ok(None);
        }
        Ok(Some(Findings {
            loss: self.loss,
            complete_until: self.complete_until,
            intact_at: *written_at,
            answered_at: self.record.answered_at,
            has_gone_back: self.record.watermark > Some(*complete_until),
            // It is read last, so that it covers a purge during the comparison.
            purged_before: purged_before(&payer.store, self.record.id).await?,
            has_arrival: self.has_arrival,
        }))
    }
}

/// A time since which no sent message of the consumer's aggregate types was purged. `None` if none ever was.
pub(crate) async fn purged_before(store: &Store, consumer: ConsumerId) -> Result<Option<DateTime<Utc>>, StoreError> {
    let query = sqlx::query_file_scalar!("src/registry/consumers/sql/heal_purged.sql", consumer);
    query.fetch_one(store.executor()).await.map_err(failed("read what was purged"))
}
