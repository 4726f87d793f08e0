//! Narrows the repair that an alert asks for to the aggregates that need it.
//!
//! A schedule chooses only the aggregates. It can count a message and not yet an earlier one of the same aggregate,
//! as after a restore, and storing only the later one would break the order (P10). So each aggregate's whole
//! history is compared. An aggregate that waits is chosen too, whether or not a schedule has noticed its loss.

use std::collections::BTreeSet;

use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::error::{RestoreError, at};
use super::link::{Link, LinkPurpose, ScheduledScope};
use crate::message::MessageId;
use crate::repair::reconcile::pair::Stores;
use crate::repair::reconcile::reported::{Reported, precedents, reported, sent_since};
use crate::repair::reconcile::{
    ComparedMessages, Coverage, Histories, Kind, MessageStanding, Observation, Reconciliation,
};

/// What differs among some messages.
#[derive(Default)]
struct Differing {
    aggregates: BTreeSet<String>,
    first_absent_id: Option<MessageId>,
}

/// Limits a link to its schedules' types. If one has finished a full comparison, it also chooses the aggregates.
pub(super) async fn narrow(
    link: &mut Link,
    declared_inbox: Option<&str>,
    stop: &CancellationToken,
) -> Result<(), RestoreError> {
    let Reported { possibly_missing, mut coverages, has_unseen_server, has_unreadable, .. } =
        schedules(link, declared_inbox).await?;
    if has_unreadable {
        warn!(route = link.subject, "the progress of a schedule cannot be read, so no schedule narrows this repair");
    }

    for coverage in &mut coverages {
        prefer_options(coverage, link);
    }
    link.purpose = LinkPurpose::ReportedRepair(ScheduledScope { coverages, has_unseen_server });

    if let Some(selection) = possibly_missing {
        link.read_waits().await?;
        link.histories = Some(Box::pin(choose_histories(link, selection, stop)).await?);
    }
    Ok(())
}

/// Takes the fixed start from the running schedules, unless the file has one. A service can set it in its code.
pub(super) async fn adopt_fixed_start(link: &mut Link, declared_inbox: Option<&str>) -> Result<(), RestoreError> {
    if link.excluded_before.is_none() {
        link.excluded_before = schedules(link, declared_inbox).await?.fixed_start;
    }
    Ok(())
}

async fn schedules(link: &Link, declared_inbox: Option<&str>) -> Result<Reported, RestoreError> {
    let stores = Stores { producer: link.producer.store.clone(), consumer: link.consumer.store.clone() };
    let sighting = stores.look(declared_inbox).await.map_err(|error| link.failed(&error))?;
    reported(&link.producer.store, &sighting).await.map_err(at(&link.subject))
}

/// Each type that the operator gives replaces the schedule's. The link applies a start that all schedules share.
fn prefer_options(coverage: &mut Coverage, link: &Link) {
    let options = &link.filter;
    if !options.aggregate_types.is_empty() {
        coverage.aggregate_types.clear();
    }
    if !options.event_types.is_empty() {
        coverage.event_types.clear();
    }
    if link.overrides.includes_excluded || coverage.since == link.excluded_before {
        coverage.since = None;
    }
}

async fn choose_histories(
    link: &Link,
    possibly_missing: ComparedMessages,
    stop: &CancellationToken,
) -> Result<Histories, RestoreError> {
    let reconciliation = link.start().await?;
    let discards_types = !reconciliation.listed_event_types().is_empty();
    let reported = differing(link, reconciliation.selecting(possibly_missing), stop).await?;
    let mut histories = Histories { aggregates: reported.aggregates, precedents: BTreeSet::new() };
    histories.aggregates.extend(link.waits.awaited().values().map(|awaited| awaited.aggregate_id.clone()));
    let in_histories = differing(link, link.start().await?.of_histories(histories.clone()), stop).await?;

    // A precedent must be older than all that is missing. But the oldest absent message may be another consumer's.
    let first_ids = [reported.first_absent_id, in_histories.first_absent_id].map(|id| id.unwrap_or(MessageId::MAX));
    for first_id in BTreeSet::from(first_ids) {
        let received = precedents(&link.consumer.store, &link.source, first_id).await;
        histories.precedents.extend(received.map_err(at(&link.subject))?);
    }

    // No schedule reports a lost message that the inbox would have discarded. So it reads all that was sent since
    // the last arrivals before the loss.
    if discards_types {
        let since_loss = sent_since(&link.producer.store, &histories.precedents).await.map_err(at(&link.subject))?;
        histories.aggregates.extend(differing(link, link.start().await?.selecting(since_loss), stop).await?.aggregates);
    }
    Ok(histories)
}

async fn differing(
    link: &Link,
    mut reconciliation: Reconciliation,
    stop: &CancellationToken,
) -> Result<Differing, RestoreError> {
    let expectation = reconciliation.expectation().clone();
    let mut found = Differing::default();

    loop {
        let note_absent = |Observation { message, standing }: Observation<'_>| {
            let is_absent = matches!(
                standing,
                MessageStanding::Absent { .. } | MessageStanding::Held | MessageStanding::LostBehindHeld
            );
            if matches!(standing, MessageStanding::Unnoted { .. }) && link.waits.had_joined(message) {
                found.aggregates.insert(message.aggregate_id.clone());
            }
            if is_absent && !expectation.intent(message).is_excluded() {
                found.aggregates.insert(message.aggregate_id.clone());
                found.first_absent_id = Some(found.first_absent_id.map_or(message.id, |id| id.min(message.id)));
            }
        };
        let Some(differences) = link.differences(&mut reconciliation, stop, note_absent).await? else {
            return Ok(found);
        };

        // There is nothing to store for these, but the report must name what waits for an operator.
        let received = differences.into_iter().filter(|difference| difference.kind != Kind::Missing);
        found.aggregates.extend(received.map(|difference| difference.aggregate_id));
    }
}
