//! What the schedules of an inbox report, for the repair that an alert asks for.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};

use super::coverage::Coverage;
use super::pair::{InboxIdentity, Sighting};
use super::producer::{self, SendPosition, Written};
use super::progress::Progress;
use super::selection::ComparedMessages;
use super::server;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// How many received messages serve as evidence.
const PRECEDENTS: i64 = 200;

/// What the running schedules of one inbox and one outbox say together.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    /// What they count as missing, and all that they have not compared yet. `None` unless one has finished a full
    /// comparison.
    pub(crate) possibly_missing: Option<ComparedMessages>,
    /// One for each schedule that has stored it.
    pub(crate) coverages: Vec<Coverage>,
    /// The earliest of their fixed starts, if each has one.
    pub(crate) fixed_start: Option<DateTime<Utc>>,
    /// Either side has a server that no full comparison has seen, so other messages may be missing too.
    pub(crate) has_unseen_server: bool,
    /// This version cannot read the progress of some schedule, which may report any message of any type.
    pub(crate) has_unreadable: bool,
}

pub(crate) async fn reported(outbox: &Store, sighting: &Sighting) -> Result<Reported, StoreError> {
    let Sighting { servers, inbox: Some(InboxIdentity { source, place }), .. } = sighting else {
        return Ok(Reported::default());
    };
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/schedule_running.sql", source);
    let rows = query.fetch_all(outbox.executor()).await.map_err(failed("read the progress of schedules"))?;
    let mut schedules: Vec<Progress> = rows.iter().filter_map(|json| serde_json::from_str(json).ok()).collect();
    let has_unreadable = schedules.len() < rows.len();

    // A copy of the inbox has its source too. The server's id is its own however it is reached, until a restart.
    schedules.retain(|it| it.servers.consumer == servers.consumer || it.inbox_place.as_ref() == Some(place));

    if has_unreadable {
        return Ok(Reported { fixed_start: fixed_start(&schedules), has_unreadable, ..Reported::default() });
    }

    let has_verdict = schedules.iter().any(|progress| progress.last_full.is_some());
    Ok(Reported {
        possibly_missing: schedules.iter().map(Progress::possibly_missing).reduce(union).filter(|_| has_verdict),
        coverages: schedules.iter().filter_map(|progress| progress.coverage.clone()).collect(),
        fixed_start: fixed_start(&schedules),
        has_unseen_server: !schedules.iter().all(|progress| progress.has_compared_all_on(servers)),
        has_unreadable,
    })
}

/// Nobody has asked for a default schedule, so one without a start does not undo that of another.
fn fixed_start(schedules: &[Progress]) -> Option<DateTime<Utc>> {
    let starts = schedules.iter().filter_map(|progress| {
        let start = progress.coverage.as_ref()?.since;
        (start.is_some() || progress.first_run_at.is_none()).then_some(start)
    });
    // `None` is the lowest.
    starts.min().flatten()
}

fn union(mut one: ComparedMessages, other: ComparedMessages) -> ComparedMessages {
    one.listed.extend(other.listed);
    one.sent_after = one.sent_after.min(other.sent_after);
    one
}

/// Some messages that the inbox has from this `source`, from just below this id.
pub(crate) async fn precedents(inbox: &Store, source: &str, below: MessageId) -> Result<Vec<MessageId>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/received_before.sql", source, below, PRECEDENTS);
    query.fetch_all(server::read_only(inbox)).await.map_err(failed("read records"))
}

/// All messages that were sent since the first of these. If the outbox has none of them, that is all it has.
pub(crate) async fn sent_since(outbox: &Store, ids: &BTreeSet<MessageId>) -> Result<ComparedMessages, StoreError> {
    let messages = producer::listed(outbox, &ids.iter().copied().collect::<Vec<_>>()).await?;
    let first = messages.iter().filter_map(Written::position).min();
    Ok(ComparedMessages { listed: BTreeSet::new(), sent_after: first.unwrap_or(SendPosition(DateTime::UNIX_EPOCH, 0)) })
}
