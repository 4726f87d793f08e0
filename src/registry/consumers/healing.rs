//! Healing: an inbox whose database has lost commits gets those messages again, in order (P13).
//!
//! Every store names the server key that the outbox has accepted for the inbox, and the inbox refuses
//! any other. So no new message can overtake a lost one, even if a pooler hides the failover.
//!
//! ```text
//! accepted --another key--> suspended --comparison--> accepted, and catching up
//!                               |                         ^
//!                               +--> waiting --restore----+
//! ```
//!
//! All state that matters is in the two databases, and every write is fenced. So any number of
//! dispatchers can heal the same inbox at once, and any of them can stop at any point.
//!
//! The *server key* is the server's start time and the file of the table `outbox_watermark`, so a
//! restart, a failover or a restore changes it. Every new key is suspected of a loss. Timelines and
//! LSNs prove nothing: a physical copy keeps its timeline, and a promoted standby soon passes the lost
//! LSN.
//!
//! While an inbox is suspended, nothing is sent to it, and none of its debts is deleted. `outbox
//! restore` ends a wait by an approval in the restored database, so a rehearsal on a copy approves
//! nothing for the original.

use std::time::Duration;

use tracing::{error, info, warn};

use self::comparison::Comparison;
use self::record::{Accepted, ServerRecord, fenced};
use self::verdict::Wait;
use super::catch_up::{PayError, Payer};
use super::{debts, standing};
use crate::inbox::restores;
use crate::model::server::ServerKey;
use crate::store::{Store, StoreError, has_sqlstate};
use crate::transport::inbox::watermark::{self, Tracking, Watermark};

mod comparison;
mod record;
pub(crate) mod verdict;

#[cfg(feature = "cli")]
pub(crate) use comparison::purged_before;

/// The messages of a loss that heals by itself count as coming back for this long.
const HEALED_WITHIN: Duration = Duration::from_hours(1);

/// What one step has left to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The next step can follow at once.
    Continues,
    /// Nothing, until one of the databases changes.
    Settled,
}

/// Watches the server of one inbox, and keeps its watermark current.
#[derive(Debug)]
pub(crate) struct Healer {
    pub(crate) payer: Payer,
    /// `None` turns healing off.
    limit: Option<Duration>,
    /// The dispatcher's name, for the audit log.
    owner: String,
    /// Whether this dispatcher has sent messages that the watermark may not cover.
    pub(crate) has_traffic: bool,
    comparison: Option<Comparison>,
    /// Why the inbox was last found to wait. While both stay the same, another comparison would add nothing.
    judged: Option<(Wait, Watermark)>,
}

impl Healer {
    pub(crate) const fn new(payer: Payer, limit: Option<Duration>, owner: String) -> Self {
        Self { payer, limit, owner, has_traffic: false, comparison: None, judged: None }
    }

    pub(crate) async fn step(&mut self) -> Result<Progress, PayError> {
        let comparison = self.comparison.take();
        let record = ServerRecord::read(&self.payer.store, self.payer.inbox.as_str()).await?;
        let Some(record) = record else { return Ok(Progress::Settled) };
        if record.is_held {
            return self.watch_held(&record).await;
        }
        let result = match (self.limit, comparison) {
            (None, _) => self.remove_fence(&record).await,
            (Some(_), None) => self.inspect(&record).await,
            (Some(limit), Some(comparison)) => self.compare(comparison, limit).await,
        };
        if let Err(PayError::Inbox(trouble)) = &result {
            standing::set_trouble(&self.payer.store, record.id, Some(trouble)).await?;
        }
        result
    }

    /// A hold suspends healing, but not the inbox's own commits, so a loss can grow meanwhile. A held inbox
    /// may well be down, which is no error.
    async fn watch_held(&self, record: &ServerRecord) -> Result<Progress, PayError> {
        if self.limit.is_some()
            && record.known_key.is_some()
            && let Ok(server) = self.payer.query(watermark::server).await
            && record.accepts(&server)
        {
            record.note_answer(&self.payer.store, &server).await?;
        }
        Ok(Progress::Settled)
    }

    /// Looks at the inbox. The record must have been read first: only then is a former key a live copy.
    async fn inspect(&mut self, record: &ServerRecord) -> Result<Progress, PayError> {
        let server = self.payer.query(watermark::server).await?;
        if record.accepts(&server) {
            record.note_answer(&self.payer.store, &server).await?;
            return self.confirm(record).await;
        }
        if !server.is_ready {
            return Err(PayError::Inbox(format!(
                "{} is read-only, missing or still being restored: check its database",
                self.payer.inbox
            )));
        }
        let Some(key) = &server.key else { return self.remove_fence(record).await };
        if record.known_key.is_none() {
            return if server.may_heal { self.begin_tracking(record, key).await } else { Ok(Progress::Settled) };
        }
        match self.payer.query(|inbox| watermark::read(inbox, &record.watermark_id)).await? {
            None => self.begin_tracking(record, key).await,
            Some(watermark) if watermark.key == *key => self.suspect(record, watermark).await,
            Some(_) => Err(PayError::OtherServer),
        }
    }

    /// The accepted server has responded.
    async fn confirm(&mut self, record: &ServerRecord) -> Result<Progress, PayError> {
        let store = &self.payer.store;
        if record.waits_for.is_some() {
            record.set_wait(store, None).await?;
        }
        // While nothing is owed, the inbox has every message that was done when the record was read.
        let is_complete = record.behind_since.is_none();
        if let Some(key) = record.known_key.as_ref().filter(|_| self.has_traffic) {
            let tracking = if is_complete { Tracking::Continues } else { Tracking::Pauses };
            let write = |inbox| watermark::write(inbox, &record.watermark_id, key, record.read_at, tracking);
            fenced(self.payer.query(write).await?)?;
            if is_complete {
                record.note_watermark(store).await?;
            }
        }
        self.has_traffic &= !is_complete;
        Ok(Progress::Settled)
    }

    /// The inbox has a server that is not accepted, and a watermark from which to compare.
    async fn suspect(&mut self, record: &ServerRecord, watermark: Watermark) -> Result<Progress, PayError> {
        let key = &watermark.key;
        if record.known_key.as_ref() != Some(key) {
            if record.former_key.as_ref() == Some(key) && !watermark.is_approved {
                return self.wait(record, Wait::Copy).await;
            }
            return match record.suspend(&self.payer.store, key).await {
                // A dispatcher that knows no debts sends to it.
                Err(error) if debts::is_refusal(&error) => self.begin_tracking(record, key).await,
                result => Ok(result.map(|()| Progress::Continues)?),
            };
        }
        if self.judged.as_ref().is_some_and(|(wait, seen)| record.waits_for == Some(*wait) && *seen == watermark) {
            return Ok(Progress::Settled);
        }
        self.comparison = Some(Comparison::begin(&self.payer, record.clone(), watermark).await?);
        Ok(Progress::Continues)
    }

    async fn compare(&mut self, mut comparison: Comparison, limit: Duration) -> Result<Progress, PayError> {
        let Some(findings) = comparison.step(&self.payer).await? else {
            self.comparison = Some(comparison);
            return Ok(Progress::Continues);
        };
        let Comparison { record, watermark, .. } = comparison;
        if let Some(wait) = findings.wait(limit).filter(|_| !watermark.is_approved) {
            self.judged = Some((wait, watermark));
            return self.wait(&record, wait).await;
        }
        let loss = findings.loss;
        // `outbox restore` has noted an approved loss, and knows its time better.
        if loss.messages > 0 && !watermark.is_approved {
            self.payer.query(|inbox| note_lost_commits(inbox, &watermark)).await?;
        }

        let server =
            Accepted { key: Some(&watermark.key), watermark: Some(watermark.complete_until), loss: Some(loss) };
        record.accept(&self.payer.store, server, &self.owner).await?;
        // The next watermark also ends an approval.
        self.has_traffic = true;
        let queue = &self.payer.inbox;
        if loss.messages > 0 {
            warn!(%queue, messages = loss.messages, "an inbox has lost messages, and gets them again");
        } else {
            info!(%queue, "an inbox has a new server, and lacks no sent message");
        }
        Ok(Progress::Settled)
    }

    async fn wait(&self, record: &ServerRecord, wait: Wait) -> Result<Progress, PayError> {
        if record.waits_for != Some(wait) {
            record.set_wait(&self.payer.store, Some(wait)).await?;
            error!(queue = %self.payer.inbox, cause = wait.cause(), "an inbox waits for an operator; see `outbox status`");
        }
        Ok(Progress::Settled)
    }

    /// Accepts a server that cannot be compared: at the first contact, or after a test suite has emptied it.
    async fn begin_tracking(&self, record: &ServerRecord, key: &ServerKey) -> Result<Progress, PayError> {
        let since = record.behind_since.unwrap_or(record.read_at);
        let write = |inbox| watermark::write(inbox, &record.watermark_id, key, since, Tracking::Begins);
        fenced(self.payer.query(write).await?)?;
        self.accept_unchecked(record, Accepted { key: Some(key), watermark: Some(since), loss: None }).await
    }

    async fn remove_fence(&mut self, record: &ServerRecord) -> Result<Progress, PayError> {
        self.has_traffic = false;
        if record.known_key.is_none() {
            return Ok(Progress::Settled);
        }
        self.accept_unchecked(record, Accepted::default()).await
    }

    async fn accept_unchecked(&self, record: &ServerRecord, server: Accepted<'_>) -> Result<Progress, PayError> {
        record.accept(&self.payer.store, server, &self.owner).await?;
        if record.known_key.is_some() && self.limit.is_some() {
            warn!(queue = %self.payer.inbox, "an inbox has a new server, and cannot be checked for lost messages; reconcile it");
        }
        Ok(Progress::Settled)
    }
}

/// An inbox of 0.9.0 takes no such note.
async fn note_lost_commits(inbox: &Store, watermark: &Watermark) -> Result<(), StoreError> {
    const UNDEFINED_FUNCTION: &str = "42883";

    match restores::begin(inbox, Some(watermark.complete_until), HEALED_WITHIN).await {
        Err(StoreError::Query { source, .. }) if has_sqlstate(&source, &[UNDEFINED_FUNCTION]) => Ok(()),
        noted => noted.map(drop),
    }
}

/// What an outbox makes of one server of an inbox.
#[cfg(feature = "cli")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Dispatchers send nothing there, even if none has noticed it yet.
    FencedOff,
    /// It was accepted after a comparison.
    Compared,
    Unchecked,
}

#[cfg(feature = "cli")]
pub(crate) async fn trust(store: &Store, inbox: &str, key: Option<&ServerKey>) -> Result<Trust, StoreError> {
    let Some(record) = ServerRecord::read(store, inbox).await? else { return Ok(Trust::Unchecked) };
    if record.suspected_at.is_some() || record.known_key.is_some_and(|known| Some(&known) != key) {
        return Ok(Trust::FencedOff);
    }
    Ok(if record.former_key.is_some() { Trust::Compared } else { Trust::Unchecked })
}
