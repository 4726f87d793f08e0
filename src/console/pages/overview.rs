//! The overview: is anything stuck?

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Extension;
use futures::future::join_all;
use maud::{Markup, html};

use super::repair;
use crate::console::app::App;
use crate::console::command::{Command, with_schema};
use crate::console::connection::{
    Connection, Live, MAX_BLOCKED, MAX_HOLDS, MAX_WAITING, OLDEST_LISTED, SHARED_PAGE_WAIT, Status,
};
use crate::console::ui::layout::{Page, Tone, chip, notice, table};
use crate::console::ui::link::{self, href};
use crate::console::ui::plot::plot;
use crate::console::ui::state::{remark, state, tone};
use crate::console::ui::text::{as_of, counted, name, number, prose, quote, rate, since};
use crate::console::ui::waits;
use crate::display;
use crate::display::text::age;
use crate::inbox::effects::Contradictions;
use crate::inbox::{discards, external};
use crate::inspect::behind::Behind;
use crate::inspect::blocked::{Blocked, Census};
use crate::inspect::guard_waits::GuardWait;
use crate::inspect::lookup::Waiting;
use crate::inspect::sample::PastSample;
use crate::model::gate_kind::GateKind;

/// The default threshold of `OutboxOldestPendingTooOld`.
const TOO_OLD_SECONDS: f64 = 300.0;
/// Younger messages are ordinary traffic.
const LISTED_AFTER_SECONDS: f64 = 30.0;
/// The figures of an older sample show its age.
const LATE_SAMPLE_SECONDS: f64 = 20.0;
/// A sample counts no further.
const EXACT_UP_TO: i64 = 10_000;
const MAX_OUTAGES: usize = 10;
const MAX_LATE: usize = 5;
const MAX_GUARD_WAITS: usize = 10;
const MAX_DISCARDED_TYPES: usize = 20;
/// The threshold of `OutboxGuardWait`.
const LONG_GUARD_WAIT_SECONDS: f64 = 60.0;

type Finding = (Tone, Markup);

pub(crate) async fn show(Extension(app): Extension<Arc<App>>) -> Page {
    let mut cards = join_all(app.connections.iter().map(|connection| card(&app, connection))).await;

    let named = |tone| {
        let matching = app.connections.iter().zip(&cards).filter(|(_, card)| card.0 == tone);
        matching.map(|(connection, _)| connection.name.as_str()).collect::<Vec<_>>()
    };
    let tone = cards.iter().map(|card| card.0).max().unwrap_or(Tone::Good);
    let verdict = match (tone, &named(tone)[..]) {
        (Tone::Good, _) => "Nothing is stuck".to_owned(),
        (Tone::Neutral, _) => "Still counting".to_owned(),
        (_, [one]) if app.connections.len() > 1 => format!("{one} needs attention"),
        (_, [_]) => "Attention needed".to_owned(),
        (_, [first, second]) => format!("{first} and {second} need attention"),
        (_, many) => format!("{} of {} need attention", many.len(), app.connections.len()),
    };

    worst_first(&mut cards);
    let body = html! {
        div #overview data-live {
            h1.verdict.(tone.class()) { (verdict) }
            @for (_, card) in &cards { (card) }
        }
        p.detail {
            "Queues are not read, so a backlog there or a paused receiver does not show. "
            code { "outbox reconcile" } " finds what a consumer lacks."
        }
    };
    Page::new("/", "Overview", body).refreshed(5)
}

/// Puts failures before warnings, and both before the rest. Equal ones keep their order, and a slow
/// reading does not move a healthy card.
fn worst_first(findings: &mut [Finding]) {
    findings.sort_by_key(|(tone, _)| Reverse((*tone).max(Tone::Neutral)));
}

async fn card(app: &App, connection: &Connection) -> Finding {
    let frame = |tone: Tone, label: &str, about: Markup, body: Markup| {
        let heading = html! { header { h2 { (connection.name) } (chip(tone, label)) span.about { (about) } } };
        (tone, html! { section.card { (heading) (body) } })
    };
    let unavailable = |text: &str| frame(Tone::Bad, "Unavailable", html! {}, notice(Tone::Bad, &prose(text)));

    let live = match connection.live() {
        Ok(live) => live,
        Err(failure) => return unavailable(&failure.text),
    };
    let (reading, census, owed) =
        tokio::join!(live.status(SHARED_PAGE_WAIT), live.blocked(SHARED_PAGE_WAIT), owed_findings(app, &live));
    let Some(reading) = reading else {
        return frame(Tone::Neutral, "Reading", html! {}, html! { p.empty { "Waiting for the database." } });
    };
    let status = match &reading.value {
        Ok(status) => status,
        Err(error) => return unavailable(error),
    };

    let heads = census.as_ref().map(|census| census.value.as_ref().map(|census| &census.heads[..]));
    let mut findings = Vec::from_iter(waits::finding(app, &live, &status.waits.oldest, status.waits.aggregates));
    findings.extend(match heads {
        None => Some((Tone::Neutral, html! { "Counting blocked aggregates." })),
        Some(Err(error)) => Some((Tone::Bad, html! { "Blocked aggregates cannot be counted: " (prose(error)) })),
        Some(Ok(heads)) => blocked_finding(&live, heads),
    });
    findings.extend(census.as_ref().and_then(|census| late_finding(&live, census.value.as_ref().ok()?)));
    findings.extend(status.behind.iter().filter_map(|behind| behind_finding(&live, behind)));
    findings.extend(owed);
    findings.extend(reconciliation_findings(app, &live, status));
    findings.extend(contradiction_finding(&live, &status.contradictions));
    findings.extend(status.gaps.iter().map(|gap| {
        let text = with_schema(&live, &display::gaps::explanation(gap));
        (Tone::Bad, html! { span { strong { "Gap: " } (prose(&text)) "." } })
    }));
    findings.extend(external::warning(&status.unhandled).map(|warning| {
        (Tone::Warning, html! { span { strong { "Unhandled: " } (prose(&with_schema(&live, &warning))) "." } })
    }));
    findings.extend(guard_findings(&live, &status.guard_waits));
    findings.extend(other_findings(&live, status));
    worst_first(&mut findings);

    let tone = findings.iter().map(|finding| finding.0).max().unwrap_or(Tone::Good);
    let label = match tone {
        Tone::Good => "Flowing",
        Tone::Neutral => "Counting",
        Tone::Warning => "Delayed",
        Tone::Bad => "Blocked",
    };

    let about = html! {
        (live.kind()) " · " (name(&live.database)) "." (name(&live.schema)) " · " (counted(status.dispatchers, "dispatcher"))
        (as_of(census.as_ref().map_or(reading.started, |census| census.started.min(reading.started))))
    };
    let body = html! {
        @for (tone, finding) in &findings { (notice(*tone, finding)) }
        (tiles(&live, status, heads.and_then(Result::ok)))
        (oldest(&live, status))
        (unlisted_gates(&live, status, heads.and_then(Result::ok).unwrap_or_default()))
        (discarded(&live, status))
        @for it in &status.reconciliations {
            p.detail {
                "Reconciled with " (name(&it.consumer)) " " (since(it.finished_at, status.read_at)) " ago: "
                (counted(it.compared, "message")) " compared, " (counted(it.differences, "difference")) " apart from its gates."
            }
        }
        @if status.contradictions.unverified { p.detail { "Delivery is confirmed, but " (prose(&with_schema(&live, Contradictions::UNVERIFIED))) "." } }
    };
    frame(tone, label, about, body)
}

/// An inbox's list of event types, and what it has discarded. That delays nothing, so it is no finding.
fn discarded(live: &Live, status: &Status) -> Markup {
    let mut shown: Vec<_> = status.discards.iter().collect();
    shown.sort_by_key(|discard| (!discard.is_new(), Reverse(discard.last_at)));
    let rows = shown.iter().take(MAX_DISCARDED_TYPES).map(|discard| {
        vec![
            name(&discard.event_type),
            html! { (number(discard.messages)) },
            html! { (since(discard.first_at, status.read_at)) " ago" },
            html! { (since(discard.last_at, status.read_at)) " ago" },
            html! { (<&str>::from(discard.state)) },
        ]
    });
    html! {
        @if !status.event_types.is_empty() {
            p.detail { "It discards all event types but " (name(&status.event_types.join(", "))) "." }
        }
        @if let Some(warning) = discards::warning(&status.discards) {
            (notice(Tone::Warning, &html! { span { strong { "Discarded: " } (prose(&with_schema(live, &warning))) "." } }))
        }
        @if !shown.is_empty() { (table(&["Discarded event type", "Messages", "First", "Last", "State"], rows)) }
        @if shown.len() > MAX_DISCARDED_TYPES { p.detail { code { "outbox status" } " lists all discarded types." } }
    }
}

/// A wait for a predecessor has a finding of its own.
fn blocked_finding(live: &Live, heads: &[Blocked]) -> Option<Finding> {
    let is_capped = heads.len() == MAX_BLOCKED as usize;
    let heads: Vec<_> = heads.iter().filter(|head| head.kind != Some(GateKind::MissingPredecessor)).collect();

    let oldest = heads.iter().map(|head| head.since).min()?;
    let waiting: i64 = heads.iter().map(|head| head.waiting).sum();
    let mut states = BTreeMap::new();
    for head in &heads {
        *states.entry(head.state).or_insert(0) += 1;
    }
    let by_state: Vec<_> =
        states.iter().map(|(state, count)| format!("{} {}", number(*count), state.label())).collect();
    let finding = html! {
        span {
            strong { @if is_capped { "At least " } (counted(heads.len(), "blocked aggregate")) }
            " (" (by_state.join(", ")) ") with " @if heads.iter().any(|head| head.waiting >= MAX_WAITING) { "at least " }
            (counted(waiting, "message")) " waiting. The oldest has waited " (since(oldest, live.now())) "."
        }
        a.button href=(href("/causes", &[("outbox", &live.name)])) { "See causes" }
    };
    Some((states.into_keys().map(tone).max()?, finding))
}

/// Late messages behind a head, which the causes do not list. That head may be failing for lack of them.
fn late_finding(live: &Live, census: &Census) -> Option<Finding> {
    let of_kind = |kind| census.heads.iter().chain(&census.dead_behind).filter(move |it| it.kind == Some(kind));
    // Those behind a wait take their places when it ends.
    let waiting: BTreeSet<_> = of_kind(GateKind::MissingPredecessor).map(|it| &it.seen.aggregate_id).collect();
    let is_stuck = |it: &&Blocked| it.kind == Some(GateKind::LateArrival) && !waiting.contains(&it.seen.aggregate_id);
    let late: Vec<_> = census.dead_behind.iter().filter(is_stuck).collect();

    let finding = html! {
        div {
            strong { (counted(late.len(), "late message")) " behind another one," }
            " which may fail for lack of it. Open a late message to restore the order."
            ul.notes {
                @for it in late.iter().take(MAX_LATE) {
                    li { (link::message(&live.name, it.seen.id)) " of " (link::aggregate(&live.name, &it.seen.aggregate_id)) ": " (name(&it.event_type)) }
                }
            }
        }
    };
    (!late.is_empty()).then_some((Tone::Bad, finding))
}

fn behind_finding(live: &Live, behind: &Behind) -> Option<Finding> {
    let Behind { consumer, owed } = behind;
    let text = with_schema(live, &display::consumers::lag(consumer, *owed)?);
    let is_late = behind.may_lack_messages() && owed.age_seconds > TOO_OLD_SECONDS;
    let tone =
        if is_late || consumer.trouble.is_some() || consumer.waits_for.is_some() { Tone::Bad } else { Tone::Warning };
    Some((tone, html! { span { strong { "Inbox behind: " } (prose(&text)) "." } }))
}

/// What the console's outboxes owe this inbox, which shows nowhere in its own tables.
async fn owed_findings(app: &App, inbox: &Live) -> Vec<Finding> {
    let reachable = app.connections.iter().filter_map(|connection| connection.live().ok());
    let outboxes: Vec<_> = reachable.filter(|other| inbox.is_inbox && !other.is_inbox).collect();
    let readings = join_all(outboxes.iter().map(|outbox| outbox.status(SHARED_PAGE_WAIT))).await;
    let mut findings = Vec::new();
    for (outbox, reading) in outboxes.iter().zip(&readings) {
        let Some(Ok(status)) = reading.as_ref().map(|reading| &reading.value) else { continue };
        let own = status.behind.iter().filter(|it| it.may_lack_messages() && inbox.is_consumer(outbox, &it.consumer));
        findings.extend(own.map(|behind| {
            let owed = display::consumers::owed(behind.owed);
            (Tone::Warning, html! { span { strong { "Behind: " } (outbox.name) " still owes it " (owed) "." } })
        }));
    }
    findings
}

fn reconciliation_findings(app: &App, live: &Live, status: &Status) -> impl Iterator<Item = Finding> {
    let repairs = html! { @for button in repair::buttons_for_readers(app, live) { (button) } };
    status.reconciliations.iter().filter_map(move |it| {
        let consumer = name(&it.consumer);
        if it.differences > 0 {
            let what = html! { strong { (counted(it.differences, "difference")) " from " (consumer) "." } };
            return Some((
                Tone::Bad,
                html! { span { (what) " List them with " code { "outbox reconcile" } "." } (repairs) },
            ));
        }
        let overdue =
            html! { span { strong { "The reconciliation with " (consumer) " is overdue." } " Check its job." } };
        it.is_overdue(status.read_at).then_some((Tone::Warning, overdue))
    })
}

fn contradiction_finding(live: &Live, found: &Contradictions) -> Option<Finding> {
    let finding = html! {
        div {
            strong { "The handler's responses contradict its records." }
            ul.notes {
                @for text in display::contradictions::explanations(found) { li { (prose(&with_schema(live, &text))) "." } }
                @for it in &found.first {
                    li { (link::message(&live.name, it.id)) " of " (link::aggregate(&live.name, &it.aggregate_id)) ": " (it.effect.label()) }
                }
            }
        }
    };
    (found.total() > 0).then_some((Tone::Bad, finding))
}

fn guard_findings(live: &Live, waits: &[GuardWait]) -> Vec<Finding> {
    let finding = |wait: &GuardWait| {
        let tone = if wait.waiting_seconds > LONG_GUARD_WAIT_SECONDS { Tone::Bad } else { Tone::Warning };
        (tone, html! { span { strong { "Producers wait: " } (quote(&wait.to_string())) } })
    };
    let mut findings: Vec<_> = waits.iter().take(MAX_GUARD_WAITS).map(finding).collect();
    if waits.len() > MAX_GUARD_WAITS {
        let more = counted(waits.len() - MAX_GUARD_WAITS, "more wait");
        findings.push((Tone::Warning, html! { span { (more) ": see " code { (Command::new(live, "status")) } } }));
    }
    findings
}

/// A Rust service runs its own dispatchers, but the file says so only if it has functions.
fn how_to_start(live: &Live) -> Markup {
    let command = if live.is_inbox && live.declared.is_none() { "outbox receive" } else { "outbox run" };
    html! {
        @match &live.declared {
            Some(it) if it.is_embedded => { "Start the service " (name(&it.service)) "." }
            Some(it) => { "Start " code { (command) } ", or the service " (name(&it.service)) " if it has its own." }
            None => { "Start " code { (command) } ", or your Rust service if it has its own." }
        }
    }
}

fn other_findings(live: &Live, status: &Status) -> Vec<Finding> {
    let mut findings = Vec::new();
    let now = status.read_at;

    if status.dispatchers == 0 {
        findings.push((Tone::Bad, html! { span { strong { "No dispatcher is running." } " " (how_to_start(live)) } }));
    }

    findings.extend(status.outages.iter().take(MAX_OUTAGES).map(|outage| {
        let what =
            html! { strong { "Outage of " (outage.kind) " " (name(&outage.name)) } " for " (since(outage.since, now)) };
        (Tone::Bad, html! { span { (what) " (" (outage.trouble) "): " (quote(&outage.error)) } })
    }));
    if let Some(more) = status.outages.len().checked_sub(MAX_OUTAGES).filter(|more| *more > 0) {
        findings.push((
            Tone::Bad,
            html! { span { (counted(more, "more outage")) ": see " code { (Command::new(live, "status")) } } },
        ));
    }

    let sentences = status.pause.iter().map(|reason| ("Paused: ", reason));
    let sentences = sentences.chain(status.conflicts.iter().map(|conflict| ("Route conflict: ", &conflict.reason)));
    let sentences = sentences.chain(status.broken_adoptions.iter().map(|fault| ("Broken adoption: ", fault)));
    let sentences = sentences.chain(status.late.iter().map(|late| ("Late messages: ", &late.finding)));
    findings.extend(sentences.map(|(what, text)| (Tone::Bad, html! { span { strong { (what) } (prose(text)) } })));
    let shared = status.shared_inbox.iter().map(|text| html! { span { strong { "Shared inbox: " } (prose(text)) } });
    findings.extend(shared.map(|finding| (Tone::Warning, finding)));

    if status.oldest.first().is_some_and(|it| (now - it.due_at).as_seconds_f64() > TOO_OLD_SECONDS) {
        findings.push((
            Tone::Warning,
            html! { span { strong { "Messages have waited over 5 minutes." } " The oldest are below." } },
        ));
    }

    if !status.holds.is_empty() {
        let at_least = if status.holds.len() == MAX_HOLDS as usize { "At least " } else { "" };
        let finding = html! {
            span { strong { (at_least) (counted(status.holds.len(), "hold")) } ". Held messages wait until an operator releases them." }
            a.button href=(href("/holds", &[("outbox", &live.name)])) { "See holds" }
        };
        findings.push((Tone::Warning, finding));
    }

    findings.extend(status.unfinished_resends.iter().map(|resend| {
        let resume = Command::new(live, &format!("resend resume {}", resend.id));
        let next = match (resend.lease_until, resend.is_backfill()) {
            (Some(_), _) => html! {},
            (None, true) => html! { ". To continue it, " (prose(display::resend::REPEAT_BACKFILL)) },
            (None, false) => html! { ". Continue it with " code { (resume) } },
        };
        (Tone::Warning, html! { span { (prose(&display::resend::summary(resend))) (next) } })
    }));

    findings
}

fn tiles(live: &Live, status: &Status, heads: Option<&[Blocked]>) -> Markup {
    let now = status.read_at;
    let latest = status.samples.last().filter(|_| status.dispatchers > 0);
    let sampled =
        latest.map(|it| (now - it.taken_at).as_seconds_f64()).filter(|seconds| *seconds > LATE_SAMPLE_SECONDS);
    let sampled = sampled.map_or_default(|seconds| format!(", {} ago", age(seconds)));

    let in_blocked: i64 = heads.unwrap_or_default().iter().map(|head| 1 + head.waiting).sum();
    let undelivered = latest.map(|sample| match sample.waiting {
        ..=EXACT_UP_TO => number(sample.waiting),
        // The catalog's estimate lags behind a burst.
        estimate => format!("~{}", number(estimate.max(in_blocked))),
    });

    let blocked = heads.map(<[_]>::len);
    let count = |value: f64| number(value as u64);
    let oldest = status.oldest.first().map_or_else(
        || if blocked > Some(0) { "only blocked" } else { "none" }.to_owned(),
        |it| age((now - it.due_at).as_seconds_f64()),
    );

    let tile = |label: &str, current: Option<String>, value: fn(&PastSample) -> f64, format: fn(f64) -> String| {
        let current = current.unwrap_or_else(|| "–".to_owned());
        html! { div.tile { h3 { (label) } p.figure { (current) } (plot(&status.samples, now, value, format)) } }
    };
    let sent = if live.is_inbox { "Delivered" } else { "Sent" };

    html! {
        div.tiles {
            (tile("Blocked", blocked.map(number), |it| (it.gated_aggregates + it.blocked_without_gate) as f64, capped))
            (tile(&format!("Undelivered{sampled}"), undelivered, |it| it.waiting as f64, count))
            (tile("Oldest waiting", Some(oldest), |it| it.oldest_pending_seconds, age))
            (tile(&format!("{sent}{sampled}"), latest.map(|it| rate(it.sent_per_second)), |it| it.sent_per_second, rate))
            (tile(&format!("Failed attempts{sampled}"), latest.map(error_rate), |it| it.failures_per_second, rate))
        }
    }
}

/// With its share of all attempts.
fn error_rate(sample: &PastSample) -> String {
    let failures = sample.failures_per_second;
    if failures == 0.0 {
        return rate(0.0);
    }
    format!("{} · {:.0}%", rate(failures), (100.0 * failures / (failures + sample.sent_per_second)).ceil())
}

fn capped(count: f64) -> String {
    if count as i64 > EXACT_UP_TO { number(EXACT_UP_TO) + "+" } else { number(count as i64) }
}

/// The table of the first dead messages, and of the others that have waited longest.
fn oldest(live: &Live, status: &Status) -> Markup {
    let now = status.read_at;
    let delayed = status.oldest.iter().filter(|it| (now - it.due_at).as_seconds_f64() > LISTED_AFTER_SECONDS);
    let mut listed: Vec<_> = delayed.chain(&status.gates).collect();
    listed.retain(|it| status.waits.oldest.iter().all(|wait| wait.message_id != it.row.id));
    listed.sort_by_key(|it| (it.due_at, it.row.id));

    let rows: Vec<_> = listed
        .into_iter()
        .map(|Waiting { row, due_at }| {
            vec![
                link::message(&live.name, row.id),
                link::aggregate(&live.name, &row.aggregate_id),
                name(&row.event_type),
                since(*due_at, now),
                html! { (state(live, row, None)) (remark(row)) },
            ]
        })
        .collect();
    html! { @if !rows.is_empty() { (table(&["Oldest waiting", "Aggregate", "Event", "Age", "State"], rows)) } }
}

/// How many gates the table of the [`oldest`] leaves out. A wait for a predecessor has a finding of its own.
fn unlisted_gates(live: &Live, status: &Status, heads: &[Blocked]) -> Markup {
    let is_listed = |head: &&Blocked| status.gates.iter().any(|gate| gate.row.id == head.seen.id);
    let gates = heads.iter().filter(|head| head.kind.is_some_and(|kind| kind != GateKind::MissingPredecessor));
    let more = gates.filter(|head| !is_listed(head)).count();

    html! {
        // The two readings can differ in age.
        @if more > 0 && status.gates.len() == OLDEST_LISTED as usize {
            p.detail { "And " a href=(href("/causes", &[("outbox", &live.name)])) { (counted(more, "more gate")) } "." }
        }
    }
}
