//! The plan and the result of a restore, for people.

use crate::display::text::{messages, one_line};
use crate::repair::restore::{Action, BackfillReport, Decision, Kind, Report, SchemaReport, listed};

pub(super) fn plan(report: &Report) -> String {
    let schemas = report.schemas.iter().map(|schema| {
        let source = if schema.confirms_source { "confirm it as the original of" } else { "keep" };
        format!("{}: advance the ids, and {source} source {}", place(schema), schema.source)
    });
    let backfills = report.backfills.iter().map(step);
    let consumers = report.consumers.iter().map(|name| format!("consumer {name}: compare it with the outbox"));
    let steps = section("plan", schemas.chain(backfills).chain(consumers));
    [steps, notes(&report.notes), decisions("this will leave open", &report.decisions)]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join("\n\n")
}

pub(super) fn result(report: &Report) -> String {
    let schemas = report.schemas.iter().map(|schema| {
        let source = if schema.confirms_source { "confirmed" } else { "unchanged" };
        let next_id = schema.next_id.unwrap_or_default();
        format!("{}: ids continue from {next_id}, and source {} is {source}", place(schema), schema.source)
    });

    let backfills = report.backfills.iter().map(outcome);
    let consumers = report.consumers.iter().map(|name| format!("consumer {name}: compared"));

    let inboxes = report.schemas.iter().filter_map(|schema| {
        let advice = if schema.is_backfilled? {
            "its receivers and direct routes may resume"
        } else {
            "keep its receivers stopped and its direct routes held, since it may still lack messages"
        };
        Some(format!("{}: {advice}", place(schema)))
    });

    let closing = decisions("left to do", &report.decisions).unwrap_or_else(|| "nothing needs a decision".to_owned());
    let parts = [
        section("done", schemas.chain(backfills).chain(consumers)),
        section("next", inboxes),
        notes(&report.notes),
        Some(closing),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
}

pub(in crate::cli::commands) fn step(backfill: &BackfillReport) -> String {
    let resume = backfill.resumes.map_or_default(|id| format!("complete resend {id}, and "));
    let action = match backfill.missing {
        _ if backfill.is_blocked => "no backfill, see below".to_owned(),
        0 => "nothing to backfill".to_owned(),
        count => format!("backfill {}", messages(count)),
    };
    let exclusion = match backfill.to_exclude {
        count if count > 0 && !backfill.is_blocked => format!(", and go on without {} left out", messages(count)),
        _ => String::new(),
    };
    format!("{}: {resume}{action}{exclusion}{}", route(backfill), selection(backfill))
}

pub(in crate::cli::commands) fn outcome(backfill: &BackfillReport) -> String {
    let excluded = if backfill.excluded > 0 { format!(", {} excluded", backfill.excluded) } else { String::new() };
    format!("{}: {} backfilled{excluded}", route(backfill), messages(backfill.resent))
}

fn place(schema: &SchemaReport) -> String {
    schema.kind.subject(&schema.schema)
}

fn route(BackfillReport { inbox, producer, source, .. }: &BackfillReport) -> String {
    format!("{}, from {producer} (source {source})", Kind::Inbox.subject(inbox))
}

fn selection(backfill: &BackfillReport) -> String {
    let parts = [("it reads", &backfill.destinations), ("left out are messages for", &backfill.left_out)];
    let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
    parts.map(|(words, names)| format!("; {words} {}", listed(names))).collect::<Vec<_>>().concat()
}

pub(in crate::cli::commands) fn notes(notes: &[String]) -> Option<String> {
    section("notes", notes.iter().cloned())
}

pub(in crate::cli::commands) fn decisions(heading: &str, decisions: &[Decision]) -> Option<String> {
    let line = |Decision { kind, subject, text, .. }: &Decision| format!("[{}] {subject}: {text}", <&str>::from(*kind));
    let groups = Action::ALL.into_iter().filter_map(|action| {
        let decisions = decisions.iter().filter(|decision| decision.action == action);
        section(instruction(action), decisions.map(line))
    });
    let groups: Vec<_> = groups.map(|group| format!("  {}", group.replace('\n', "\n  "))).collect();
    (!groups.is_empty()).then(|| format!("{heading}:\n{}", groups.join("\n")))
}

const fn instruction(action: Action) -> &'static str {
    match action {
        Action::Answer => "answer a question",
        Action::Repair => "repair by hand",
        Action::Review => "review messages",
        Action::Run => "run a command",
        Action::Wait => "wait, and repeat",
    }
}

/// `None` without lines.
fn section(heading: &str, lines: impl Iterator<Item = String>) -> Option<String> {
    let lines: Vec<_> = lines.map(|line| format!("  {}", one_line(&line))).collect();
    (!lines.is_empty()).then(|| format!("{heading}:\n{}", lines.join("\n")))
}
