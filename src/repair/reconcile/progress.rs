//! How far a scheduled reconciliation has come, and what is due next. No I/O.
//!
//! A *full* comparison reads all retained messages. A *short* one reads those that were sent since the last,
//! and those that differed, so its cost follows the traffic:
//!
//! ```text
//!                              compared_until      older-than ago     now
//!  order of sending  ---x---x--------|-------------------|-------------|
//!                     listed         |<---- also read -->|  in flight  |
//! ```
//!
//! Up to `compared_until`, every message that is known to be missing is listed. If there are too many, as after a
//! purged queue, that position stays at the last listed one until some have arrived. So the memory and the work
//! are bounded, and a repair of the listed and the later messages covers all that were counted.
//!
//! All times are by the producer's clock.

use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};

use super::coverage::Coverage;
use super::findings::{Differing, Findings, KINDS};
use super::producer::SendPosition;
use super::report::Kind;
use super::selection::{COMMIT_MARGIN, ComparedMessages};
use crate::message::MessageId;
use crate::model::moment::Moment;

/// The default interval of full comparisons.
pub(crate) const FULL_INTERVAL: Duration = Duration::from_hours(24);

/// The default interval of short comparisons.
pub(crate) const SHORT_INTERVAL: Duration = Duration::from_mins(1);

/// Short comparisons cannot see that an unlisted difference is gone, so the next full one comes this soon.
const UNLISTED_INTERVAL: Duration = Duration::from_hours(1);

/// A consumer's failover loses messages that were compared already. Short comparisons repeat this period, since
/// the full one can take long.
const FAILOVER_REWIND: Duration = Duration::from_hours(1);

/// When a schedule compares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) full_every: Duration,
    /// `None` turns short comparisons off.
    pub(crate) short_every: Option<Duration>,
    /// How long a sent message may be in flight.
    pub(crate) older_than: Duration,
}

/// Identifies the server of each side. A restart, a failover or a restore changes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServerIds {
    pub(crate) producer: String,
    pub(crate) consumer: String,
}

/// The state of one schedule. Replicas share it as JSON, so a new field needs a default.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(super) servers: ServerIds,
    compared_until: SendPosition,
    pub(crate) findings: Findings,
    pub(crate) full_due_at: DateTime<Utc>,
    pub(crate) short_due_at: DateTime<Utc>,
    /// A full comparison that starts from then on can judge every message that a former server may have lost.
    settled_at: Option<DateTime<Utc>>,
    pub(crate) last_full: Option<FullSummary>,
    /// When the last short comparison that was not cut off began.
    pub(crate) last_short_at: Option<DateTime<Utc>>,
    /// The place of the inbox, by which the alert's repair finds its schedules. Version 0.8.0 stores none.
    #[serde(default)]
    pub(crate) inbox_place: Option<String>,
    /// Version 0.8.0 stores none.
    #[serde(default)]
    pub(crate) coverage: Option<Coverage>,
    /// Set for a default schedule, which leaves out what was sent earlier. That is no part of its coverage: nobody
    /// has decided against those messages, so a repair stores them.
    #[serde(default)]
    pub(crate) first_run_at: Option<DateTime<Utc>>,
    /// The missing messages that a topic's filter may have excluded. A purge does not keep them.
    #[serde(default)]
    pub(crate) possibly_filtered: BTreeSet<MessageId>,
}

/// What the metrics say of the last full comparison.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FullSummary {
    pub(crate) finished_at: DateTime<Utc>,
    pub(crate) compared: u64,
    pub(crate) not_compared: u64,
}

/// The result of a full comparison.
#[derive(Debug)]
pub(crate) struct FullComparison {
    pub(crate) started_at: DateTime<Utc>,
    pub(crate) summary: FullSummary,
    pub(crate) findings: Findings,
    /// Some messages were too recent for a verdict.
    pub(crate) has_in_flight: bool,
}

/// The result of a short comparison.
#[derive(Debug)]
pub(crate) struct ShortComparison {
    pub(super) started_at: DateTime<Utc>,
    /// As the console names it.
    pub(crate) consumer: String,
    pub(crate) compared: u64,
    pub(super) findings: Findings,
    pub(super) reached: SendPosition,
    /// It has read all messages that can no longer be in flight.
    pub(super) has_caught_up: bool,
}

impl Progress {
    /// Both comparisons are due at once. The full one covers what was sent before.
    pub(crate) fn new(servers: ServerIds, now: DateTime<Utc>, timing: Timing) -> Self {
        Self {
            servers,
            compared_until: horizon(now, timing),
            findings: Findings::default(),
            full_due_at: now,
            short_due_at: now,
            settled_at: None,
            last_full: None,
            last_short_at: None,
            inbox_place: None,
            coverage: None,
            first_run_at: None,
            possibly_filtered: BTreeSet::new(),
        }
    }

    /// What the next short comparison reads.
    pub(super) fn selection(&self) -> ComparedMessages {
        ComparedMessages { listed: self.findings.listed(), sent_after: self.compared_until }
    }

    pub(super) fn listed_missing(&self) -> impl Iterator<Item = SendPosition> {
        self.findings.of(Kind::Missing).into_iter().flat_map(|missing| missing.listed.iter().copied())
    }

    /// The listed missing messages that no filter explains.
    pub(super) fn lost(&self) -> impl Iterator<Item = SendPosition> {
        self.listed_missing().filter(|SendPosition(_, id)| !self.possibly_filtered.contains(id))
    }

    /// From when on a sent message may be missing without being listed. `None` if that holds for any message, as
    /// before the first full comparison, or after a new server.
    pub(super) fn uncompared_since(&self) -> Option<DateTime<Utc>> {
        let has_compared_all = self.last_full.is_some() && self.settled_at.is_none();
        let fixed_start = self.coverage.as_ref().and_then(|coverage| coverage.since);

        // `None` is the lowest. The schedule will never compare what precedes its start.
        has_compared_all.then_some(self.compared_until.0).max(self.first_run_at).max(fixed_start)
    }

    /// The messages that are counted as missing, and those that were not compared yet.
    #[cfg(feature = "cli")]
    pub(super) fn possibly_missing(&self) -> ComparedMessages {
        let listed = self.findings.of(Kind::Missing).map(|missing| missing.listed.clone());
        ComparedMessages { listed: listed.unwrap_or_default(), sent_after: self.compared_until }
    }

    /// Whether a full comparison has judged all that a predecessor of these servers may have lost.
    #[cfg(feature = "cli")]
    pub(super) fn has_compared_all_on(&self, servers: &ServerIds) -> bool {
        self.last_full.is_some() && self.servers == *servers && self.settled_at.is_none()
    }

    /// Returns whether either side has a new server, which may lack commits.
    pub(crate) fn note_servers(&mut self, servers: ServerIds, now: DateTime<Utc>, timing: Timing) -> bool {
        if servers == self.servers {
            return false;
        }

        if servers.consumer != self.servers.consumer {
            let last_seen_at = self.last_short_at.unwrap_or(now);
            self.rewind(SendPosition(Moment::Ago(FAILOVER_REWIND).resolve(last_seen_at), 0));
            self.short_due_at = now;
        }
        self.servers = servers;
        self.repeat_full_when_settled(now, timing);
        true
    }

    pub(crate) fn add_full(&mut self, full: FullComparison, timing: Timing) {
        let FullComparison { started_at, summary, mut findings, has_in_flight } = full;

        if timing.short_every.is_some() {
            // Short comparisons have gone on meanwhile. The next one drops what has been repaired since.
            for kind in KINDS {
                for position in take(&mut self.findings.of_mut(kind).listed) {
                    findings.of_mut(kind).add(Some(position));
                }
            }
            self.short_due_at = summary.finished_at;
        } else {
            self.compared_until = horizon(started_at, timing);
        }
        self.findings = findings;
        self.stay_at_overflow();

        self.settled_at.take_if(|settled_at| *settled_at <= started_at);
        let limit = if self.findings.needs_full_comparison() { UNLISTED_INTERVAL } else { Duration::MAX };
        let next_at = later(started_at, timing.full_every.min(limit));
        self.full_due_at = self.settled_at.map_or(next_at, |settled_at| settled_at.min(next_at));

        // A loss just before the first start is found as soon as it can be, by either kind of comparison.
        let is_left_to_short = timing.short_every.is_some_and(|interval| interval <= timing.older_than);
        if self.last_full.is_none() && has_in_flight && !is_left_to_short {
            self.repeat_full_when_settled(summary.finished_at, timing);
        }
        self.last_full = Some(summary);
    }

    pub(crate) fn add_short(&mut self, short: ShortComparison, timing: Timing) {
        let ShortComparison { started_at, mut findings, reached, has_caught_up, .. } = short;
        let has_overflowed = findings.overflow().is_some();

        for kind in KINDS {
            let (found, known) = (take(findings.of_mut(kind)), self.findings.of_mut(kind));
            let unlisted = match kind {
                Kind::Missing if has_caught_up => found.unlisted,
                // The rest was not read again, so its earlier count stands.
                Kind::Missing => {
                    let newly_listed = found.listed.difference(&known.listed).count() as u64;
                    known.unlisted.saturating_sub(newly_listed).max(found.unlisted)
                }
                _ => known.unlisted,
            };
            *known = Differing { listed: found.listed, unlisted };
        }

        self.compared_until = reached.min(horizon(started_at, timing));
        if has_overflowed {
            self.stay_at_overflow();
        }

        // One that was cut off continues at once.
        if let Some(interval) = timing.short_every.filter(|_| has_caught_up || has_overflowed) {
            self.short_due_at = later(started_at, interval);
            self.last_short_at = Some(started_at);
        }
    }

    /// A further new server adds a full comparison, and postpones none.
    fn repeat_full_when_settled(&mut self, now: DateTime<Utc>, timing: Timing) {
        let settled_at = later(now, timing.older_than);
        self.settled_at = Some(settled_at);
        self.full_due_at = self.full_due_at.min(settled_at);
    }

    fn stay_at_overflow(&mut self) {
        if let Some(last_listed) = self.findings.overflow() {
            self.rewind(last_listed);
        }
    }

    fn rewind(&mut self, position: SendPosition) {
        self.compared_until = self.compared_until.min(position);
    }
}

/// The position up to which a comparison at this time sees every message, and can judge it.
fn horizon(started_at: DateTime<Utc>, timing: Timing) -> SendPosition {
    SendPosition(Moment::Ago(timing.older_than.max(COMMIT_MARGIN)).resolve(started_at), 0)
}

fn later(time: DateTime<Utc>, by: Duration) -> DateTime<Utc> {
    let later = TimeDelta::from_std(by).ok().and_then(|by| time.checked_add_signed(by));
    later.unwrap_or(DateTime::<Utc>::MAX_UTC)
}

#[cfg(test)]
mod tests;
