//! P4 and P7: only who has the lease writes a result, and every attempt that is spent has a reason that is no outage.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::copies;
use crate::fleet::{LEASE, MAX_ATTEMPTS};
use crate::history::Change;
use crate::journal::Hits;
use crate::queue::POISONED;
use crate::record::{Record, Taken, Violation};

/// What is said of a message that failed by itself: the last, if others were answered. Whatever else is said is an outage's.
const OWN_FAULTS: [&str; 5] =
    ["SqsRejected", "SnsRejected", " returned no result", " returned multiple results", "no reply in time"];

/// What became of a claim, and of its attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Sent,
    HandedBack,
    LeaseRanOut,
    Failed,
    Refused,
}

impl End {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::HandedBack => "handed back or refunded",
            Self::LeaseRanOut => "spent: the lease ran out",
            Self::Failed => "spent: the message failed while others were taken",
            Self::Refused => "spent: SQS rejected the message",
        }
    }
}

/// How claims ended, and what was against the rules.
pub(crate) fn check(record: &Record) -> (BTreeMap<End, usize>, Vec<Violation>) {
    let (mut ends, mut violations) = (BTreeMap::new(), Vec::new());
    let taken = record.taken_by_id();
    for (id, changes) in record.rows() {
        let mut last: Option<&Change> = None;
        for change in changes {
            let follows = last.is_none_or(|last| {
                (&last.after, last.version, last.attempts)
                    == (&change.before, change.version_before, change.attempts_before)
            });
            let mut end = if follows { end(change) } else { Err("does not follow from the change before it") };
            let claimed = last.map_or(Duration::ZERO, |last| last.at);
            if end == Ok(Some(End::LeaseRanOut)) && last.is_some_and(|last| change.begun < last.begun + LEASE) {
                end = Err("had a lease that was too short");
            }
            let taken = taken.get(&id).into_iter().flatten();
            if matches!(end, Ok(Some(End::Failed | End::Refused)))
                && taken.copied().any(|taken| was_confirmed(record, taken, claimed, change))
            {
                end = Err("failed although SQS had confirmed it");
            }
            match end {
                Ok(Some(end)) => *ends.entry(end).or_default() += 1,
                Ok(None) => {}
                Err(what) => violations.push(Violation::new(change.id, format!("{what}: {}", change.text()))),
            }
            last = Some(change);
        }
    }
    (ends, violations)
}

/// Whether SQS took it under this claim and said so, with nothing in the way.
fn was_confirmed(record: &Record, taken: &Taken, claimed: Duration, failed: &Change) -> bool {
    let is_of_claim = Some(&taken.by) == failed.by.as_ref() && (claimed..failed.at).contains(&taken.at);
    let is_late = failed.error.as_ref().is_some_and(|error| error.contains("no reply in time"));
    is_of_claim
        && !is_late
        && taken.lost_reply.is_none()
        && copies::find(&record.troubles, Hits::Queue, taken, (taken.at, failed.at)).is_none()
}

/// What claim this change ended, if any, and if it was allowed to.
fn end(change: &Change) -> Result<Option<End>, &'static str> {
    let spent = change.attempts.unwrap_or(0) - change.attempts_before.unwrap_or(0);
    let is_new_lease = change.version == change.version_before.map(|version| version + 1);
    let is_same_lease = change.version == change.version_before;
    let is_owner = change.by.is_some() && change.by == change.owner_before;
    let is_last = change.attempts >= Some(MAX_ATTEMPTS);
    let error = change.error.as_deref().unwrap_or_default();
    match (change.before.as_deref(), change.after.as_deref()) {
        (None, Some("pending")) | (Some("done"), None) => Ok(None),
        (Some("pending" | "processing"), Some("processing")) => {
            if !is_new_lease || spent != 1 || change.by.is_none() || change.by != change.owner {
                return Err("was claimed against the rules");
            }
            match change.before.as_deref() {
                Some("pending") => Ok(None),
                _ if change.was_over => Ok(Some(End::LeaseRanOut)),
                _ => Err("was taken over before its lease was over"),
            }
        }
        // reaped, by whoever found it
        (Some("processing"), Some("dead")) if change.was_over && error.starts_with("lease expired") => {
            if is_last {
                Ok(Some(End::LeaseRanOut))
            } else {
                Err("died with attempts left")
            }
        }
        (Some("processing"), Some(_)) if !is_owner || !is_same_lease => Err("was written by who had no lease"),
        (Some("processing"), Some("done")) if spent == 0 => Ok(Some(End::Sent)),
        (Some("processing"), Some("pending")) if spent == -1 => Ok(Some(End::HandedBack)),
        (Some("processing"), Some("dead")) if error.contains(POISONED) => Ok(Some(End::Refused)),
        (Some("processing"), Some("dead")) if !is_last => Err("died with attempts left"),
        (Some("processing"), _) if error.starts_with("destination unavailable") => Err("an outage spent an attempt"),
        (Some("processing"), _) if OWN_FAULTS.iter().any(|fault| error.contains(fault)) => Ok(Some(End::Failed)),
        (Some("processing"), _) => Err("an outage spent an attempt"),
        (Some("dead"), Some("pending" | "done")) if change.by.is_none() => Ok(None),
        _ => Err("is no change that there is"),
    }
}
