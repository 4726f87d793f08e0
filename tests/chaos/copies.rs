//! P9: every message that SQS accepted more than once has an explanation, one by one: which lease, which reply, which process.

use std::collections::BTreeMap;
use std::time::Duration;

use ordered_outbox::internals::DEDUPLICATION_WINDOW;

use crate::fleet::{PUBLISH_TIMEOUT, slot_of};
use crate::history::Change;
use crate::journal::{Hits, Trouble};
use crate::record::{Record, Taken, Violation};

/// Longest time for which a result waits for others that are written with it.
const WRITTEN: Duration = Duration::from_millis(500);

/// The claim under which a message was sent, and what ended that claim.
struct Claim<'a> {
    claim: &'a Change,
    end: Option<&'a Change>,
}

/// How often each explanation was met, and what has none.
pub(crate) fn explain(record: &Record) -> (BTreeMap<String, usize>, Vec<Violation>) {
    let (rows, mut explained, mut violations) = (record.rows(), BTreeMap::new(), Vec::new());
    for (id, taken) in record.taken_by_id() {
        // what was never committed is reported already
        let Some(changes) = rows.get(&id) else { continue };
        for pair in taken.windows(2) {
            match why(record, changes, pair[0], pair[1]) {
                Ok(why) => *explained.entry(why).or_default() += 1,
                Err(what) => violations.push(Violation::new(id, what)),
            }
        }
    }
    (explained, violations)
}

/// The last claim by its sender that there was by then. The clocks are two: one that is a little later will do.
fn claim_of<'a>(changes: &[&'a Change], taken: &Taken) -> Option<Claim<'a>> {
    let is_claim =
        |change: &Change| change.after.as_deref() == Some("processing") && change.owner.as_ref() == Some(&taken.by);
    let claims: Vec<_> = (0..changes.len()).filter(|nth| is_claim(changes[*nth])).collect();
    let before = claims.iter().rev().find(|nth| changes[**nth].at <= taken.at).or_else(|| claims.first());
    before.map(|nth| Claim { claim: changes[*nth], end: changes.get(nth + 1).copied() })
}

fn why(record: &Record, changes: &[&Change], first: &Taken, again: &Taken) -> Result<String, String> {
    let (Some(one), Some(other)) = (claim_of(changes, first), claim_of(changes, again)) else {
        return Err(format!("was sent by {} or {}, who never had a lease of it", first.by, again.by));
    };
    if !again.is_copy && again.at < first.at + DEDUPLICATION_WINDOW {
        return Err("was sent again as if it were another message".to_owned());
    }
    let during = (first.at, again.at);
    if let Some(lost) = &first.lost_reply {
        return Ok(format!("reply lost by SQS ({lost})"));
    }
    let cause = |taken: &Taken, during, order: &[Hits]| {
        let cause = order.iter().find_map(|hits| find(&record.troubles, *hits, taken, during));
        cause.map(|trouble| trouble.kind)
    };
    if other.claim.version < one.claim.version {
        let since = (other.claim.at, again.at);
        let cause = cause(again, since, &[Hits::Process, Hits::Queue, Hits::Database]);
        return Ok(format!("a request of an old lease came late: {}", cause.unwrap_or("a slow machine")));
    }
    if other.claim.version == one.claim.version {
        let cause = cause(first, during, &[Hits::Queue, Hits::Process]);
        return match cause {
            Some(cause) => Ok(format!("no reply, and sent again under the same lease: {cause}")),
            None if first.invocation == again.invocation => {
                Ok("no reply soon enough for the SDK: a slow machine".to_owned())
            }
            None => Err(format!("was sent twice under one lease by {}, and no reply was lost", first.by)),
        };
    }
    let end = one.end.ok_or("was sent again although its claim never ended")?;
    if end.after.as_deref() == Some("processing") && was_forgotten(record, first, end) {
        return Err(format!("was sent again: {} wrote results of others and not of this one", first.by));
    }
    let (how, order) = match end.after.as_deref() {
        Some("processing") => ("the lease ran out", [Hits::Process, Hits::Database, Hits::Queue]),
        Some("pending" | "dead") => ("no reply in time", [Hits::Queue, Hits::Process, Hits::Database]),
        _ => return Err(format!("was sent again by {} after it was done", again.by)),
    };
    Ok(format!("{how}: {}", cause(first, during, &order).unwrap_or("a slow machine")))
}

/// Whether the sender went on writing results while this one was due. A crash of the server may take one back.
fn was_forgotten(record: &Record, taken: &Taken, end: &Change) -> bool {
    let known = taken.at + PUBLISH_TIMEOUT + WRITTEN;
    let crashed = record.troubles.iter().any(|trouble| {
        let is_over = trouble.until.is_some_and(|until| until + PUBLISH_TIMEOUT < taken.at);
        trouble.hits == Hits::Database && trouble.slot.is_none() && trouble.from <= end.at && !is_over
    });
    let is_result = |change: &&Change| {
        let by_owner = change.by.as_ref() == Some(&taken.by) && change.by == change.owner_before;
        by_owner && change.after.as_deref() != Some("processing")
    };
    // they are in the order of time, but for moments
    let from = record.changes.partition_point(|change| change.at < known);
    let meanwhile = record.changes[from..].iter().take_while(|change| change.at < end.at);
    let mut results = meanwhile.filter(is_result).map(|change| change.at);
    let first = results.next();
    !crashed && first.zip(results.last()).is_some_and(|(first, last)| last > first + WRITTEN)
}

/// What was done to the sender, or to all, in this time: of what went on beside each other, the longest.
pub(crate) fn find<'a>(
    troubles: &'a [Trouble],
    hits: Hits,
    taken: &Taken,
    (from, until): (Duration, Duration),
) -> Option<&'a Trouble> {
    let slot = slot_of(&taken.by);
    // what SQS has accepted may have been held up before that
    let from = if hits == Hits::Queue { from.saturating_sub(PUBLISH_TIMEOUT) } else { from };
    let is_hit = |by: Hits| by == hits || by == Hits::Network && hits != Hits::Process;
    let is_meant = |trouble: &&Trouble| is_hit(trouble.hits) && (trouble.slot.is_none() || trouble.slot == slot);
    let meanwhile = troubles.iter().filter(is_meant).filter_map(|trouble| {
        let (begins, ends) = (trouble.from.max(from), trouble.until.unwrap_or(until).min(until));
        Some((ends.checked_sub(begins)?, trouble))
    });
    if hits == Hits::Process {
        // whoever was killed had no part in what was done to its successor
        return meanwhile.map(|(_, trouble)| trouble).next();
    }
    meanwhile.max_by_key(|(lasts, _)| *lasts).map(|(_, trouble)| trouble)
}
