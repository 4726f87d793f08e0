//! Verify: what the table has on record about order, and whether anything is left that nobody will ever scan.

use std::collections::HashSet;
use std::num::NonZeroI32;
use std::time::Duration;

use tokio::time::Instant;

use self::walk::{Candidates, Passing, Suspects, Walk};
use crate::inbox;
use crate::inbox::effects::{Contradiction, Contradictions};
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

pub(crate) mod found;
mod walk;

pub(crate) use found::{Finding, Found, FoundOfAKind, QueueChange, QueueChanges, Verification, Verified};

/// Ids of one statement: a few milliseconds.
const STEP: i64 = 2_000;

/// What a statement reads and has to keep: fits into the least `work_mem` there is, 64 kB.
const ROWS_PER_QUERY: usize = 200;

/// Most messages of each kind that are scanned a second time.
const MOST_STUCK: usize = 10_000;

/// A message that nobody seems to scan.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Stuck {
    finding: Finding,
    id: MessageId,
    aggregate_id: String,
    lease_version: i64,
}

/// Scans every message, and lists the first `listed` findings of each kind. Changes nothing, and may run beside
/// dispatchers: what they are at work on is no finding.
///
/// Reads the table in short statements, and keeps at most some 120 MB, however large it is. What seems to be stuck is
/// scanned again after at least `patience`: a dispatcher takes a lease over, or finds a stranded head, within
/// seconds. `progress` is given how far it is, and of how much.
pub(crate) async fn verify(
    store: &Store,
    listed: usize,
    patience: Duration,
    progress: impl FnMut(u64, u64),
) -> Result<Verified, StoreError> {
    Ok(verification(store, listed, patience, progress).await?.verified)
}

/// As `verify`, and also names the aggregates that went to more than one queue.
pub(crate) async fn verification(
    store: &Store,
    listed: usize,
    patience: Duration,
    mut progress: impl FnMut(u64, u64),
) -> Result<Verification, StoreError> {
    let mut report = Verification::default();
    let began = Instant::now();
    let before = stuck(store).await?;
    verify_order(store, &mut report, listed, &mut progress).await?;
    if !before.is_empty() {
        tokio::time::sleep_until(began + patience).await;
        let still: HashSet<_> = stuck(store).await?.into_iter().collect();
        for Stuck { finding, id, aggregate_id, .. } in before.into_iter().filter(|stuck| still.contains(stuck)) {
            report.verified.add(finding, Found { id, aggregate_id, later_id: None }, listed);
        }
    }
    Ok(report)
}

async fn verify_order(
    store: &Store,
    report: &mut Verification,
    listed: usize,
    progress: &mut impl FnMut(u64, u64),
) -> Result<(), StoreError> {
    let span = sqlx::query_file!("src/inspect/sql/verify_span.sql")
        .fetch_one(store.executor())
        .await
        .map_err(failed("find the first and the last message"))?;
    let (Some(first), Some(last)) = (span.first_id, span.last_id) else { return Ok(()) };
    let ids = (last - first + 1) as u64;

    let mut walk = Walk::new();
    loop {
        let mut up_to = last;
        // what is written from now on is for the next run: it could continue for ever
        while up_to >= first
            && let Some(reached) = verify_step(store, &mut walk, up_to, report, listed).await?
        {
            up_to = reached - 1;
            let (parts, part) = walk.parts();
            let of_this_part = ids.min((last - up_to) as u64);
            progress(ids.saturating_mul(part).saturating_add(of_this_part), ids.saturating_mul(parts));
        }

        if !walk.again() {
            return Ok(());
        }
    }
}

/// The next messages from an id downward. Returns the oldest of them, or `None` if there are no more.
async fn verify_step(
    store: &Store,
    walk: &mut Walk,
    up_to: MessageId,
    report: &mut Verification,
    listed: usize,
) -> Result<Option<MessageId>, StoreError> {
    let rows = sqlx::query_file!("src/inspect/sql/verify_rows.sql", up_to, STEP)
        .fetch_all(store.executor())
        .await
        .map_err(failed("read messages"))?;

    let is_first_part = walk.parts().1 == 0;
    let Verification { verified, queue_changes } = report;
    let mut found = Candidates::default();
    for row in &rows {
        let sequence = row.broker_sequence.as_ref().and_then(|sequence| sequence.parse().ok());
        if is_first_part {
            verified.messages += 1;
            verified.without_sequence += u64::from(row.is_sent && sequence.is_none());
        }
        let (id, aggregate, is_sent, is_waiting) = (row.id, row.aggregate, row.is_sent, row.is_waiting);
        let (queue, first_tried) = (row.queue.and_then(NonZeroI32::new), row.first_tried);
        walk.pass(Passing { id, aggregate, is_sent, is_waiting, sequence, queue, first_tried }, &mut found);
    }

    for suspects in found.suspects.chunks(ROWS_PER_QUERY) {
        verify_suspects(store, suspects, verified, listed).await?;
    }
    for pairs in found.queue_changes.chunks(ROWS_PER_QUERY) {
        let (earlier, later): (Vec<_>, Vec<_>) = pairs.iter().copied().unzip();
        let query = sqlx::query_file_as!(QueueChange, "src/inspect/sql/verify_queues.sql", &earlier, &later);
        for change in query.fetch_all(store.executor()).await.map_err(failed("compare queues"))? {
            queue_changes.add(change, listed);
        }
    }

    Ok(rows.last().map(|row| row.id))
}

/// Scans both messages of each pair at one moment: they were read one after the other.
async fn verify_suspects(
    store: &Store,
    suspects: &[Suspects],
    verified: &mut Verified,
    listed: usize,
) -> Result<(), StoreError> {
    let earlier: Vec<_> = suspects.iter().map(|pair| pair.earlier).collect();
    let later: Vec<_> = suspects.iter().map(|pair| pair.later).collect();
    let is_lower: Vec<_> = suspects.iter().map(|pair| pair.is_lower).collect();

    let rows = sqlx::query_file!("src/inspect/sql/verify_order.sql", &earlier, &later, &is_lower)
        .fetch_all(store.executor())
        .await
        .map_err(failed("compare messages"))?;

    for row in rows.into_iter().filter(|row| row.is_late || !row.is_awaited) {
        let finding = match (row.is_late, row.is_repeated, row.is_sent) {
            (true, ..) => Finding::Late,
            (_, true, _) => Finding::SentAgain,
            (.., true) => Finding::OutOfOrder,
            (.., false) => Finding::Overtaken,
        };
        let found = Found { id: row.id, aggregate_id: row.aggregate_id, later_id: Some(row.later_id) };
        verified.add(finding, found, listed);
    }
    Ok(())
}

/// Leases that nobody takes over and heads that nobody unparks, as far as one scan shows.
async fn stuck(store: &Store) -> Result<Vec<Stuck>, StoreError> {
    let leases = sqlx::query_file!("src/inspect/sql/verify_leases.sql", MOST_STUCK as i64)
        .fetch_all(store.executor())
        .await
        .map_err(failed("search for orphan leases"))?;
    let stuck = |finding, id, aggregate_id, lease_version| Stuck { finding, id, aggregate_id, lease_version };
    let leases = leases.into_iter();
    let mut found: Vec<_> =
        leases.map(|row| stuck(Finding::OrphanLease, row.id, row.aggregate_id, row.lease_version)).collect();
    let most = found.len() + MOST_STUCK;
    let mut after = String::new();
    while found.len() < most {
        let parked = sqlx::query_file!("src/inspect/sql/verify_parked.sql", after, ROWS_PER_QUERY as i64)
            .fetch_all(store.executor())
            .await
            .map_err(failed("search for stranded heads"))?;
        let Some(last) = parked.last() else { break };
        after.clone_from(&last.aggregate_id);
        let stranded = parked.into_iter().filter(|row| row.is_stranded);
        found.extend(stranded.map(|row| stuck(Finding::StrandedHead, row.id, row.aggregate_id, row.lease_version)));
    }
    Ok(found)
}

/// `all_contradictions` as findings. `None` unless handlers commit records here.
pub(crate) async fn unapplied(store: &Store, listed: usize) -> Result<Option<FoundOfAKind>, StoreError> {
    let all = inbox::all_contradictions(store, listed).await?;
    Ok((inbox::expects_records(store).await? && !all.unverified).then(|| findings_of(&all)))
}

pub(crate) fn findings_of(contradictions: &Contradictions) -> FoundOfAKind {
    let found = |it: &Contradiction| Found { id: it.id, aggregate_id: it.aggregate_id.clone(), later_id: None };
    FoundOfAKind { total: contradictions.total(), first: contradictions.first.iter().map(found).collect() }
}
