//! Words the waits that a backfill does not end, each with its remedy.

use std::collections::BTreeSet;

use super::backfill::Backfill;
use super::link::Link;
use super::report::{Decision, Topic, listed};
use super::survey::Survey;
use crate::message::MessageId;
use crate::model::shell::shell_word;
use crate::repair::reconcile::waits::{AtProducer, Awaited};

/// How many aggregates a suggested command names.
const MAX_NAMED: usize = 100;

/// The awaited messages that no backfill can bring back.
pub(super) fn of_gone(link: &Link, survey: &Survey) -> Option<Decision> {
    let excluded: BTreeSet<_> = survey.exclusions().iter().map(|exclusion| exclusion.id).collect();
    let mut gone: Vec<_> = survey.awaited().collect();
    gone.retain(|(id, awaited)| awaited.at_producer == AtProducer::Gone && !excluded.contains(id));

    let text = format!(
        "it waits for {}, which the producer has purged, erased, skipped or lost. Redrive what a dead-letter queue \
         still has. To go on without the rest, run {} once nothing is left to backfill, and nothing earlier is \
         blocked at the producer",
        named(&gone)?,
        stop_waiting(link, &gone)
    );
    Some(Decision::new(Topic::Gone, &link.subject, text))
}

/// The other waits that have outlasted a backfill.
pub(super) fn of_result(backfill: &Backfill) -> Vec<Decision> {
    let link = &backfill.link;
    let still_awaited = |at_producer| {
        let mut awaited: Vec<_> = backfill.comparison.survey.awaited().collect();
        awaited.retain(|(id, it)| it.at_producer == at_producer && backfill.awaited_at_start.contains(id));
        awaited
    };

    // Another decision names the gates.
    let dead: BTreeSet<_> = backfill.producer_gates.iter().map(|gate| &gate.aggregate_id).collect();
    let mut unsent = still_awaited(AtProducer::Unsent);
    unsent.retain(|(_, awaited)| !dead.contains(&awaited.aggregate_id));
    let unsent = named(&unsent).map(|named| {
        let text = format!(
            "it waits for {named}, which the producer has not recorded as sent: resolve any gate that {} shows, and \
             repeat this command",
            link.producer.locator.command("status")
        );
        Decision::new(Topic::Missing, &link.subject, text)
    });

    // The producer still has these, so no command is offered that would give them up.
    let left_out = named(&still_awaited(AtProducer::Sent)).map(|named| {
        let text = format!(
            "it still waits for {named}, which the producer has, but this command has left out: answer its questions, \
             or repeat it with an earlier start and without a filter on types"
        );
        Decision::new(Topic::Awaited, &link.subject, text)
    });
    unsent.into_iter().chain(left_out).collect()
}

/// The waits for producers that a repair does not know.
pub(super) fn of_other_sources(inbox: &str, sources: &BTreeSet<String>) -> Option<Decision> {
    let text = format!(
        "it also waits for messages of source {}: repair it from that producer too, or pass --ignore-source",
        listed(sources)
    );
    (!sources.is_empty()).then(|| Decision::new(Topic::Awaited, inbox, text))
}

/// Such as `2 messages (17 of order-1, 18 of order-2)`. `None` if there are none.
fn named(awaited: &[(MessageId, &Awaited)]) -> Option<String> {
    let names = listed(awaited.iter().map(|(id, it)| format!("{id} of {}", it.aggregate_id)));
    match awaited.len() {
        0 => None,
        1 => Some(format!("message {names}")),
        count => Some(format!("{count} messages ({names})")),
    }
}

fn stop_waiting(link: &Link, awaited: &[(MessageId, &Awaited)]) -> String {
    let aggregates: BTreeSet<_> = awaited.iter().map(|(_, it)| it.aggregate_id.as_str()).collect();
    let separator = aggregates.iter().any(|id| id.starts_with('-')).then(|| "--".to_owned());
    let words: Vec<_> =
        separator.into_iter().chain(aggregates.iter().take(MAX_NAMED).map(|id| shell_word(id))).collect();

    let command = link.consumer.locator.command(&format!("stop-waiting --reason TEXT {}", words.join(" ")));
    if aggregates.len() > MAX_NAMED { format!("{command} for the first {MAX_NAMED} aggregates") } else { command }
}
