//! Decides whether a loss heals without an operator. No I/O.
//!
//! Healing repeats effects outside the database, such as payouts, and undoes skips and erasures in the
//! inbox. An old backup also has an old list of event types. Hence the limit.
//!
//! A loss lasts until the former server last answered, and not only until its last lost message. Otherwise
//! a backup of any age would heal if one burst has followed it. The outage after that answer does not count,
//! since nothing was committed in it.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

/// Why an inbox waits for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, sqlx::Type)]
#[serde(rename_all = "lowercase")]
#[sqlx(type_name = "text", rename_all = "lowercase")]
pub(crate) enum Wait {
    Limit,
    Purged,
    Moved,
    Copy,
}

impl Wait {
    pub(crate) const fn cause(self) -> &'static str {
        match self {
            Self::Limit => "its database has lost more than --heal-limit allows",
            Self::Purged => "its database has lost commits, and messages of that period were purged",
            Self::Moved => "its database has lost commits, and aggregates have moved here from another shard since",
            Self::Copy => "its former server responds again, so its database has two live copies",
        }
    }
}

/// The sent messages that an inbox lacks, and was not owed already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Loss {
    pub(super) messages: u64,
    pub(super) first_sent_at: Option<DateTime<Utc>>,
    pub(super) last_sent_at: Option<DateTime<Utc>>,
}

impl Loss {
    /// Call it in the order of sending.
    pub(super) fn add(&mut self, sent_at: DateTime<Utc>) {
        self.messages += 1;
        self.first_sent_at.get_or_insert(sent_at);
        self.last_sent_at = Some(sent_at);
    }
}

/// What a comparison has found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Findings {
    pub(super) loss: Loss,
    /// The inbox has every message that was sent before this time.
    pub(super) complete_until: DateTime<Utc>,
    /// Whatever it has lost was stored after this time.
    pub(super) intact_at: DateTime<Utc>,
    /// When the former server was last found in service.
    pub(super) answered_at: Option<DateTime<Utc>>,
    /// Its watermark is older than one that the former server has confirmed.
    pub(super) has_gone_back: bool,
    /// No message of the inbox's aggregate types that was sent since then is purged.
    pub(super) purged_before: Option<DateTime<Utc>>,
    /// An aggregate has moved here since the watermark, so its old shard may have to go first.
    pub(super) has_arrival: bool,
}

impl Findings {
    /// `None` if the inbox may go on.
    pub(super) fn wait(&self, limit: Duration) -> Option<Wait> {
        let lacks_any = self.loss.messages > 0;
        // A watermark stands still while its inbox is idle or behind, so a later purge alone proves nothing.
        if (lacks_any || self.has_gone_back) && self.purged_before > Some(self.complete_until) {
            Some(Wait::Purged)
        } else if lacks_any && (limit.is_zero() || self.duration() > limit) {
            Some(Wait::Limit)
        } else {
            (lacks_any && self.has_arrival).then_some(Wait::Moved)
        }
    }

    /// The age of a message that the inbox got late, as while it was catching up, does not count.
    fn duration(&self) -> Duration {
        let start = self.loss.first_sent_at.map(|first| first.max(self.intact_at));
        // Answers are noted only at intervals, so the last lost message can be later.
        let end = self.answered_at.max(self.loss.last_sent_at);
        start.zip(end).and_then(|(start, end)| (end - start).to_std().ok()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_mins(15);

    /// The watermark is at minute 0.
    fn minute(number: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + chrono::TimeDelta::minutes(number)
    }

    fn lacking(minutes: &[i64]) -> Findings {
        let mut findings = Findings::default();
        for number in minutes {
            findings.loss.add(minute(*number));
        }
        findings
    }

    fn answering_until(number: i64, findings: Findings) -> Findings {
        Findings { answered_at: Some(minute(number)), ..findings }
    }

    #[test]
    fn the_limit_counts_from_the_first_lost_message_to_the_former_servers_last_answer() {
        assert_eq!(answering_until(3_015, lacking(&[3_000, 3_001])).wait(LIMIT), None);
        assert_eq!(answering_until(3_016, lacking(&[3_000, 3_001])).wait(LIMIT), Some(Wait::Limit));
    }

    #[test]
    fn a_lost_message_after_the_last_noted_answer_extends_the_loss() {
        assert_eq!(answering_until(3_001, lacking(&[3_000, 3_015])).wait(LIMIT), None);
        assert_eq!(answering_until(3_001, lacking(&[3_000, 3_016])).wait(LIMIT), Some(Wait::Limit));
    }

    #[test]
    fn the_age_of_a_backfilled_message_does_not_count() {
        assert_eq!(lacking(&[-3_000, 1]).wait(LIMIT), None);
    }

    #[test]
    fn a_limit_of_zero_waits_after_a_single_message() {
        assert_eq!(lacking(&[1]).wait(Duration::ZERO), Some(Wait::Limit));
    }

    #[test]
    fn an_inbox_that_has_lost_nothing_never_waits() {
        let findings = Findings { purged_before: Some(minute(9)), has_arrival: true, ..lacking(&[]) };
        assert_eq!(answering_until(3_000, findings).wait(Duration::ZERO), None);
    }

    #[test]
    fn a_loss_that_was_purged_entirely_waits() {
        let findings = Findings { purged_before: Some(minute(9)), has_gone_back: true, ..lacking(&[]) };
        assert_eq!(findings.wait(LIMIT), Some(Wait::Purged));
    }

    #[test]
    fn a_purge_before_the_watermark_does_not_matter() {
        assert_eq!(Findings { purged_before: Some(minute(0)), ..lacking(&[1]) }.wait(LIMIT), None);
    }
}
