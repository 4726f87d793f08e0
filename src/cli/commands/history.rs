//! `outbox history`

use chrono::{DateTime, SecondsFormat, Utc};
use clap::Args;
use serde::Serialize;

use crate::cli::output::Output;
use crate::config::input::name::Name;
use crate::config::input::time::moment;
use crate::config::input::values::message_id;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::display::inbox::{Receipts, WithReceipt, id_cell, id_heading};
use crate::display::suggestion::completed;
use crate::display::text::{self, one_line, precise_time};
use crate::display::waits::{WaitRemedies, WaitWithCommands, lacks};
use crate::inbox::effects::Effect;
use crate::inspect::audit::Answered;
use crate::inspect::behind::OwedMessages;
use crate::inspect::history::{History, HistoryPart, resolutions};
use crate::inspect::show::Row;
use crate::inspect::waits::{self, Wait};
use crate::message::{MessageId, Status};
use crate::model::moment::Moment;
use crate::model::target::HoldKind;
use crate::repair::resend;
use crate::repair::resend::records::Resent;
use crate::store::{Store, StoreError};
use crate::{display, inbox, inspect, operator, registry};

/// Which messages to list.
#[derive(Args, Clone, Debug)]
pub(crate) struct HistoryArgs {
    /// The aggregate id, for example order-42
    #[arg(value_parser = Name::parse)]
    aggregate: Name,
    /// Only messages created since this time or within this duration, for example 2h
    #[arg(long, value_name = "TIME|DURATION", value_parser = moment)]
    since: Option<Moment>,
    /// List messages before this id, as printed by the previous page
    #[arg(long, value_name = "ID", value_parser = message_id, allow_negative_numbers = true)]
    before: Option<MessageId>,
    /// Maximum messages to list, 1 to 10000
    #[arg(long, value_name = "MESSAGES", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
}

#[derive(Serialize)]
struct Document<'a> {
    aggregate_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<DateTime<Utc>>,
    messages: Vec<Listed<'a>>,
    /// Only on the first page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unordered: Vec<Listed<'a>>,
    /// What the aggregate lacks in this inbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    wait: Option<WaitWithCommands<'a>>,
    answers: &'a [Answered],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    resends: &'a [Resent],
    next_before: Option<MessageId>,
    // Always null; kept for compatibility.
    read_back_to: (),
    passed_over: (),
}

#[derive(Serialize)]
struct Listed<'a> {
    #[serde(flatten)]
    message: WithReceipt<'a, Row>,
    /// The inboxes of direct routes that have not got it yet, although it is done.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    owed_to: Vec<&'a str>,
}

/// Prints a page of the history. Of several selected parts, those without the aggregate are left out.
pub(crate) async fn execute(args: HistoryArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let mut parts = system.selected();
    if parts.len() > 1 {
        let has_aggregate = async |store: &Store| {
            let aggregate = args.aggregate.resolve(HoldKind::Aggregate, store).await?;
            operator::has_messages(store, HoldKind::Aggregate, &aggregate).await
        };
        let found = system.having(has_aggregate).await;
        if !found.is_empty() {
            parts = found;
        }
    }
    let parts = parts.into_iter().map(|part| (part, (args.clone(), system.wait_remedies(part))));
    system.one_or_each(parts, output, print).await
}

async fn print(
    (args, remedies): (HistoryArgs, WaitRemedies),
    database: &DatabaseArgs,
    output: Output,
) -> anyhow::Result<()> {
    let HistoryArgs { aggregate, since, before, limit } = args;
    let part = HistoryPart { before, since: None, limit };

    let store = database.open().await?;
    let aggregate = aggregate.resolve(HoldKind::Aggregate, &store).await?;
    let (history, since) = inspect::history_since(&store, &aggregate, part, since).await?;

    let mut unordered = Vec::new();
    if before.is_none() {
        unordered = inspect::lookup::unordered(&store, &aggregate, limit).await?;
    }
    let may_have_more = unordered.len() == limit as usize;
    unordered.retain(|row| since.is_none_or(|since| row.created_at >= since));

    let records = Records::read(&store, &aggregate, &history, &unordered).await?;
    let document = Document {
        aggregate_id: &aggregate,
        since,
        messages: records.listed(&history.messages),
        unordered: records.listed(&unordered),
        wait: records.wait.as_ref().map(|wait| remedies.document(wait)),
        answers: &records.answers,
        resends: &records.resends,
        next_before: history.next_before,
        read_back_to: (),
        passed_over: (),
    };

    output.write_verbatim(&document, || {
        let aggregate = one_line(&aggregate);
        let mut parts = Vec::from_iter(since.map(|since| format!("since {}", precise_time(since))));
        if !history.messages.is_empty() {
            parts.push(records.table(&history.messages));
        }

        parts.extend(remedies.text(records.wait.as_slice(), 0).map(completed));

        if let Some(last) = unordered.last() {
            let example = one_line(&last.aggregate_id);
            let extent = if may_have_more { "; a higher --limit may list more" } else { "" };
            parts.push(format!("unordered messages, each with its own aggregate id, such as {example}{extent}"));
            parts.push(records.table(&unordered));
        }

        parts.extend(match history.next_before {
            Some(before) => Some(format!("more: --before {before}")),
            None if !history.messages.is_empty() || !unordered.is_empty() => None,
            None if before.is_none() && since.is_none() => {
                Some(format!("no messages for {aggregate}: the id is wrong, or they were purged"))
            }
            None => Some(format!("no matching messages for {aggregate}")),
        });
        parts.join("\n\n")
    })
}

/// What is shown beside the messages.
struct Records {
    answers: Vec<Answered>,
    receipts: Receipts,
    owed: OwedMessages,
    resends: Vec<Resent>,
    /// The aggregate types without a route.
    unrouted: Vec<String>,
    wait: Option<Wait>,
}

impl Records {
    async fn read(store: &Store, aggregate: &str, history: &History, unordered: &[Row]) -> Result<Self, StoreError> {
        let ids: Vec<_> = history.messages.iter().chain(unordered).map(|row| row.id).collect();
        let of_unordered = resolutions(store, &ids[history.messages.len()..]).await?;
        let troubles = registry::troubles(store).await?.into_iter();
        Ok(Self {
            answers: [history.answers.clone(), of_unordered].concat(),
            receipts: inbox::receipts(store, &ids).await?,
            owed: OwedMessages::read(store, &ids).await?,
            resends: resend::resent(store, &ids).await?,
            unrouted: troubles.filter(|known| known.kind == HoldKind::AggregateType).map(|known| known.name).collect(),
            wait: waits::of_aggregate(store, aggregate).await?,
        })
    }

    fn listed<'a>(&'a self, messages: &'a [Row]) -> Vec<Listed<'a>> {
        let listed = messages.iter().map(|row| Listed {
            message: WithReceipt { message: row, received: self.receipts.get(&row.id) },
            owed_to: self.owed.inboxes(row.id),
        });
        listed.collect()
    }

    fn table(&self, messages: &[Row]) -> String {
        let Self { answers, receipts, owed, resends, unrouted, wait } = self;

        let rows = messages.iter().map(|row| {
            let answers = answers.iter().filter(|answer| answer.name == row.id.to_string());
            let applied = match receipts.get(&row.id).map(|receipt| (receipt.effect, receipt.applied_at)) {
                Some((effect, _)) if effect.is_contradiction() || effect == Effect::Unverified => {
                    format!("{}, ", effect.label())
                }
                Some((Effect::Applied, Some(at))) => format!("applied {}, ", time(at)),
                Some((_, Some(at))) => format!("recorded {}, ", time(at)),
                _ => String::new(),
            };

            // A debt comes first, since a terminal cuts the end of the line.
            let owed_to = owed.inboxes(row.id);
            let debt = (!owed_to.is_empty()).then(|| format!("still owed to {}", owed_to.join(" and ")));
            let state = state(row, unrouted, wait.as_ref());
            let mut events: Vec<_> = debt.into_iter().chain([story(row, answers, state)]).collect();
            events.extend(resends.iter().filter(|resent| resent.message_id == row.id).map(display::resend::event));

            [
                id_cell(row.id, receipts),
                time(row.created_at),
                one_line(&row.event_type),
                applied + &one_line(&events.join(", ")),
            ]
        });

        let created = if receipts.is_empty() { "created" } else { "received" };
        text::fitted([id_heading(receipts), created, "event", "state"], rows.collect(), &["event"])
    }
}

fn time(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Operator actions on the message, then its current state.
fn story<'a>(row: &Row, answers: impl Iterator<Item = &'a Answered>, state: String) -> String {
    let mut story = Vec::new();
    let mut skipped_by = None;

    for answer in answers {
        let what = match answer.action.as_str() {
            "skip" => {
                skipped_by = Some(&answer.answered_by);
                continue;
            }
            "retry" => "retried",
            "replace" => "replaced",
            "erase" => "erased",
            "reschedule" => "made due",
            "reorder" => "reordered",
            "reapply" => "released to be applied again",
            "not-executed" => "confirmed as not executed",
            "supply-result" => "given its call's result",
            "keep-result" => "left with its call's result",
            "discard-result" => "stripped of its call's result",
            other => other,
        };
        story.push(format!("{what} by {}", answer.answered_by));
    }

    story.push(match (&row.skip_reason, row.done_at) {
        (Some(reason), Some(at)) => {
            let by = skipped_by.map_or_else(String::new, |by| format!(" by {by}"));
            format!("skipped {}{by}: {reason}", time(at))
        }
        _ => state,
    });
    story.join(", ")
}

fn state(row: &Row, unrouted: &[String], wait: Option<&Wait>) -> String {
    match wait {
        Some(wait) if wait.message_id == row.id => return format!("waits for {}", lacks(wait)),
        Some(wait) if wait.holds_back(row.id) && row.status == Status::Pending => {
            return format!("waits behind message {}", wait.message_id);
        }
        _ => {}
    }

    let error =
        |text: &str| row.last_error.as_ref().map_or_else(|| text.to_owned(), |error| format!("{text}: {error}"));
    match (row.status, &row.waits_behind, &row.held) {
        (Status::Done, ..) => {
            let at = row.done_at.map_or_else(String::new, |at| format!(" {}", time(at)));
            let sequence =
                row.broker_sequence.as_ref().map_or_else(String::new, |number| format!(", sequence {number}"));
            let queue = row.queue.as_ref().map_or_else(String::new, |queue| format!(" to {queue}"));
            format!("sent{at}{queue}{sequence}")
        }
        (Status::Dead, ..) => {
            let since = row.died_at.map_or_else(String::new, |at| format!(" since {}", time(at)));
            error(&format!("dead{since}"))
        }
        (Status::Processing, ..) => {
            let until = row.lease_until.map_or_else(String::new, |at| format!(", leased until {}", time(at)));
            format!("in flight{until}")
        }
        (Status::Pending, Some(head), _) => format!("waits behind message {}, which is {}", head.id, head.status),
        (Status::Pending, None, Some(held)) => {
            format!("waits: its {} is held by {}: {}", held.kind, held.held_by, held.reason)
        }
        (Status::Pending, None, None) if unrouted.contains(&row.aggregate_type) => {
            let advice = completed("see `outbox status`".to_owned());
            format!("waits: no route for its aggregate type `{}`, {advice}", row.aggregate_type)
        }
        (Status::Pending, None, None) => {
            let due = format!("waits, due {}", time(row.available_at));
            // of a message that was retried the error is an old one
            if row.attempts > 0 { error(&format!("{due} after a failure")) } else { due }
        }
    }
}
