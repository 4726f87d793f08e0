//! `outbox status`

use std::num::NonZeroU64;

use chrono::SecondsFormat;
use serde::Serialize;

use self::backlog::{depth_text, hot_aggregates_text, what_is_left};
use super::blocked::{self, CauseCount};
use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::display::sentence::safe;
use crate::display::text::{self, age, exact_name, one_line};
use crate::display::waits::{WaitRemedies, WaitWithCommands};
use crate::inbox::discards::Discard;
use crate::inbox::effects::{Blocker, Contradictions};
use crate::inbox::external::{ChangedRepeats, Unhandled};
use crate::inbox::gaps::Gap;
use crate::inspect::backlog::HotAggregate;
use crate::inspect::behind::Behind;
use crate::inspect::gates::GateFilter;
use crate::inspect::guard_waits::GuardWait;
use crate::inspect::stats::{Failing, Stats};
use crate::model::bottleneck::{Bottleneck, HandlerLoad};
use crate::model::check::Check;
use crate::model::target::HoldKind;
use crate::registry::lease::{RouteConflict, RouteLease};
use crate::registry::readers::{self, QueueReader, RunObstacle};
use crate::registry::{InTrouble, WaitsForRoute};
use crate::repair::reconcile::retention::{self, KeptForSchedule};
use crate::repair::resend;
use crate::repair::resend::records::Resend;
use crate::{display, inbox, inspect, registry, without_inbox};

mod backlog;

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    stats: Stats,
    blocked_aggregates: u64,
    /// Capped at 1,000 per aggregate.
    waiting_behind_blocked: i64,
    /// The ten largest.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blocked_causes: Vec<CauseCount>,
    /// The few that hold nearly the whole backlog, the largest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hot_aggregates: Vec<HotAggregate>,
    /// Of an inbox: how many aggregates lack a predecessor.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_aggregates: Option<NonZeroU64>,
    /// The ten oldest of those.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waits: Vec<WaitWithCommands<'a>>,
    /// Destinations that are down, and aggregate types without a route.
    troubles: Vec<InTrouble>,
    /// Of direct routes. What they are owed counts as done in `stats`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    inboxes_behind: Vec<InboxReport>,
    /// Of each SQS queue that a running dispatcher sends to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    queue_readers: Vec<QueueReader>,
    /// How many skipped messages an inbox has yet to learn of.
    #[serde(skip_serializing_if = "Option::is_none")]
    unsent_notices: Option<NonZeroU64>,
    /// The expired messages that the last purge has left.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept_for_schedules: Vec<KeptForSchedule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    handlers: Vec<HandlerReport>,
    /// The ten oldest that fail at a handler.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failing_messages: Vec<Failing>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blocking_sessions: Vec<Blocker>,
    /// Longest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    guard_waits: Vec<GuardWait>,
    /// Only for an inbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    require_apply: Option<bool>,
    /// The aggregate types of an outbox that are stored once.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    require_apply_for: Vec<String>,
    /// Of an inbox that discards all others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    event_types: Vec<String>,
    /// Of an inbox, by event type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    discards: Vec<Discard>,
    /// Of a provider, by event type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unhandled_events: Vec<Unhandled>,
    #[serde(skip_serializing_if = "ChangedRepeats::is_empty")]
    changed_repeats: ChangedRepeats,
    /// Why the database neither sends nor receives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<String>,
    /// Whether messages wait or are owed, and no dispatcher has registered.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lacks_dispatcher: bool,
    /// Of an inbox; the ten newest are listed.
    #[serde(skip_serializing_if = "Contradictions::is_empty")]
    contradictions: Contradictions,
    /// Of an inbox, until `outbox acknowledge`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<Gap>,
    /// Who waits for a route that is missing.
    waiting_for_route: Vec<WaitsForRoute>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    route_conflicts: Vec<RouteConflict>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    shared_inbox: Vec<String>,
    /// Of consumers in this database.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    late_messages: Vec<Check>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    broken_adoptions: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unfinished_resends: Vec<Resend>,
}

#[derive(Serialize)]
struct InboxReport {
    #[serde(flatten)]
    behind: Behind,
    state: &'static str,
}

impl InboxReport {
    fn new(behind: Behind) -> Self {
        Self { state: display::consumers::state(&behind.consumer), behind }
    }

    fn text(&self) -> Option<String> {
        let lag = display::consumers::lag(&self.behind.consumer, self.behind.owed)?;
        Some(format!("inbox behind: {lag}"))
    }
}

/// What one running dispatcher last reported about one handler.
#[derive(Serialize)]
struct HandlerReport {
    dispatcher: String,
    #[serde(flatten)]
    load: HandlerLoad,
    bottleneck: Option<Bottleneck>,
}

fn handler_reports(leases: &[RouteLease], hot_aggregates: usize) -> Vec<HandlerReport> {
    // With fewer aggregates than slots, even the fastest database would leave slots empty.
    let lacks_aggregates = |handler: &str| {
        let loads = leases.iter().flat_map(|lease| &lease.handlers).filter(|load| load.handler == handler);
        (1..loads.map(|load| load.limit).sum::<usize>()).contains(&hot_aggregates)
    };

    let of_all = leases.iter().flat_map(|lease| {
        lease.handlers.iter().map(|load| HandlerReport {
            dispatcher: lease.dispatcher.clone(),
            load: load.clone(),
            bottleneck: match load.time_shares.bottleneck() {
                Some(Bottleneck::Database) if lacks_aggregates(&load.handler) => Some(Bottleneck::Aggregates),
                reported => reported,
            },
        })
    });
    let mut reports: Vec<_> = of_all.collect();
    reports.sort_by_key(|report| (report.load.handler.clone(), report.dispatcher.clone()));
    reports
}

/// Prints the state of each selected outbox and inbox.
pub(crate) async fn execute(system: &System, output: Output) -> anyhow::Result<()> {
    system.each(system.selected().into_iter().map(|part| (part, system.wait_remedies(part))), output, print).await
}

async fn print(remedies: WaitRemedies, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open().await?;

    let troubles = registry::troubles(&store).await?;

    let unrouted = troubles.iter().filter(|known| known.kind == HoldKind::AggregateType);
    let unrouted: Vec<_> = unrouted.map(|known| known.name.clone()).collect();
    let waiting_for_route =
        if unrouted.is_empty() { Vec::new() } else { registry::waiting_for_route(&store, &unrouted).await? };

    let route_conflicts = registry::route_conflicts(&store).await?;
    let late_messages = without_inbox::late_checks(&store).await;
    let broken_adoptions = inspect::broken_adoptions(&store).await?;
    let mut heads = inspect::blocked::select(&store, &GateFilter::default(), false).await?;
    let causes = blocked::causes(&store, &mut heads).await?;
    let hot_aggregates = inspect::backlog::hot_aggregates(&store, &heads).await?;
    let waits = inspect::waits::summary(&store, blocked::LISTED_WAITS).await?;
    let stats = inspect::stats(&store).await?;
    let leases = registry::route_leases(&store).await?;

    let pause = crate::schema::pause::reason(&store, None, &[]).await?;
    let behind = inspect::behind(&store).await?;
    let has_work = stats.oldest_undelivered_seconds.is_some() || behind.iter().any(Behind::may_lack_messages);

    let document = Document {
        blocked_aggregates: causes.iter().map(|cause| cause.aggregates).sum(),
        waiting_behind_blocked: causes.iter().map(|cause| cause.waiting).sum(),
        blocked_causes: causes.into_iter().take(10).map(CauseCount::without_response).collect(),
        waiting_aggregates: NonZeroU64::new(waits.aggregates),
        waits: waits.oldest.iter().map(|wait| remedies.document(wait)).collect(),
        troubles,
        inboxes_behind: behind.into_iter().map(InboxReport::new).collect(),
        queue_readers: readers::of_routes(&store, &leases).await?,
        unsent_notices: NonZeroU64::new(readers::unsent_notices(&store).await?),
        kept_for_schedules: retention::kept(&store).await?,
        handlers: handler_reports(&leases, hot_aggregates.len()),
        hot_aggregates,
        failing_messages: inspect::failing(&store, None).await?,
        blocking_sessions: inbox::blockers(&store).await?,
        guard_waits: inspect::guard_waits(&store).await?,
        require_apply: if inbox::is_inbox(&store).await? { Some(inbox::requires_apply(&store).await?) } else { None },
        require_apply_for: inbox::required_types(&store).await?,
        contradictions: inbox::contradictions(&store, 10, true).await?,
        gaps: inbox::gaps::gaps(&store).await?,
        waiting_for_route,
        route_conflicts,
        shared_inbox: registry::shared_inbox(&store).await?,
        late_messages,
        broken_adoptions,
        unfinished_resends: resend::resends(&store)
            .await?
            .into_iter()
            .filter(|resend| resend.finished_at.is_none())
            .collect(),
        event_types: inbox::subscription::read(&store).await?.names(),
        discards: inbox::discards::discards(&store).await?,
        unhandled_events: inbox::external::unhandled(&store).await?,
        changed_repeats: inbox::external::changed_repeats(&store).await?,
        lacks_dispatcher: has_work && leases.is_empty() && pause.is_none(),
        pause,
        stats,
    };
    output.write(&document, || text(&document, remedies.text(&waits.oldest, waits.aggregates)))
}

fn text(
    Document {
        stats,
        blocked_aggregates,
        waiting_behind_blocked,
        blocked_causes,
        hot_aggregates,
        waiting_aggregates,
        waits: _,
        troubles,
        inboxes_behind,
        queue_readers,
        unsent_notices,
        kept_for_schedules,
        handlers,
        failing_messages,
        blocking_sessions,
        guard_waits,
        require_apply,
        require_apply_for,
        event_types,
        discards,
        unhandled_events,
        changed_repeats,
        pause,
        lacks_dispatcher,
        contradictions,
        gaps,
        waiting_for_route,
        route_conflicts,
        shared_inbox,
        late_messages,
        broken_adoptions,
        unfinished_resends,
    }: &Document<'_>,
    waits: Option<String>,
) -> String {
    let is_owed = inboxes_behind.iter().any(|it| it.behind.may_lack_messages());

    let waiting = [
        ("oldest undelivered", stats.oldest_undelivered_seconds.map_or_else(|| what_is_left(stats, is_owed), age)),
        ("not yet due (backoff, deferral)", stats.not_yet_due.to_string()),
        ("waiting behind a head not yet due", stats.waiting_behind_not_yet_due.to_string()),
        ("blocked aggregates", blocked_aggregates.to_string()),
        ("waiting behind blocked heads", waiting_behind_blocked.to_string()),
        ("gated aggregates", stats.gated_aggregates.to_string()),
        ("waiting behind gates", stats.waiting_behind_gates.to_string()),
        ("expired leases", stats.expired_leases.to_string()),
    ];
    let waiting = waiting.into_iter().chain(waiting_aggregates.iter().flat_map(|count| {
        [
            ("waiting aggregates", count.to_string()),
            (
                "waiting behind missing messages",
                (stats.waiting_for_predecessors + stats.waiting_behind_waits).to_string(),
            ),
        ]
    }));

    let mode = require_apply.map(|is_on| ("outbox_apply", if is_on { "required" } else { "optional" }.to_owned()));
    let for_types = format!("required for {}", safe(&require_apply_for.join(", ")));
    let mode = mode.or((!require_apply_for.is_empty()).then_some(("outbox_apply", for_types)));

    let mut parts = vec![depth_text(stats), text::fields(waiting.chain(mode))];
    parts.extend(inboxes_behind.iter().filter_map(InboxReport::text));
    parts.extend(pause.iter().map(|reason| format!("paused: {reason}")));
    if *lacks_dispatcher {
        parts.push("no dispatcher is running, so nothing is delivered: start one, or read its log".to_owned());
    }
    if !event_types.is_empty() {
        parts.push(format!("it discards all event types but {}", one_line(&event_types.join(", "))));
    }
    if !discards.is_empty() {
        parts.push(discards_text(discards));
    }
    parts.extend(inbox::discards::warning(discards).map(|warning| one_line(&warning)));
    parts.extend(external_events(unhandled_events, changed_repeats));

    if !stats.attempts.is_empty() {
        let attempts = stats.attempts.iter().map(|spent| [spent.attempts.to_string(), spent.count.to_string()]);
        parts.push(text::table(["attempts", "undelivered messages"], attempts));
    }
    parts.extend(if blocked_causes.is_empty() { waits } else { Some(blocked::causes_text(blocked_causes, waits)) });
    if !troubles.is_empty() {
        parts.push(failures(troubles));
    }
    parts.extend(queue_readers.iter().map(runs_text));
    parts.extend(unsent_notices.map(notices_text));
    parts.extend(display::retention::kept_for_schedules(kept_for_schedules));
    if !handlers.is_empty() {
        parts.push(handlers_text(handlers));
    }
    parts.extend(hot_aggregates_text(hot_aggregates));
    if !failing_messages.is_empty() {
        parts.push(failing(failing_messages));
    }

    parts.extend(blocking_sessions.iter().map(display::contradictions::blocker));
    parts.extend(guard_waits.iter().map(|wait| one_line(&wait.to_string())));
    parts.extend(display::contradictions::text(contradictions));
    parts.extend(gaps.iter().map(|gap| format!("gap: {}", one_line(&display::gaps::explanation(gap)))));

    parts.extend(waiting_for_route.iter().map(without_route));
    parts.extend(route_conflicts.iter().map(|RouteConflict { dispatcher, reason, .. }| {
        one_line(&format!("route conflict, {dispatcher} waits: {reason}"))
    }));
    parts.extend(shared_inbox.iter().map(|warning| format!("shared inbox: {}", one_line(warning))));
    parts.extend(late_messages.iter().map(|late| format!("{}: {}", late.name, one_line(&late.finding))));
    parts.extend(broken_adoptions.iter().map(|fault| format!("broken adoption: {}", one_line(fault))));
    parts.extend(unfinished_resends.iter().map(display::resend::unfinished));

    parts.join("\n\n")
}

/// What the default of `group-batching` means for one queue. The dispatchers' own setting is not known here.
fn runs_text(QueueReader { queue, inbox, obstacle, .. }: &QueueReader) -> String {
    let inbox = inbox.as_deref().unwrap_or_default();
    let Some(obstacle) = obstacle else {
        return one_line(&format!(
            "unless `group-batching` is set, {queue} gets runs of up to ten messages of an aggregate per request, \
             since {inbox} keeps their order"
        ));
    };

    let reason = match obstacle {
        RunObstacle::Unseen => "no scheduled reconciliation has seen its inbox within five minutes. For runs, give \
                                the producer a schedule and the URL of the consumer's database, or see its log if it \
                                has both"
            .to_owned(),
        RunObstacle::NoInbox => {
            format!(
                "{inbox} was no inbox or was not migrated yet when the schedule last looked, which it does every \
                 minute. Only an inbox keeps the order of a run"
            )
        }
        RunObstacle::OldSchema => format!("{inbox} has an older schema. For runs, upgrade the consumer"),
        RunObstacle::NotReading => format!(
            "no running receiver of {inbox} was reading it when the schedule last looked, which it does every minute. \
             For runs, start the consumer, or check its queue URL and the producer's URL of its database"
        ),
    };
    one_line(&format!(
        "unless `group-batching` is set, {queue} gets one message of an aggregate per request, since {reason}"
    ))
}

fn notices_text(count: NonZeroU64) -> String {
    format!(
        "an inbox may still wait for {} that an operator has skipped here. A dispatcher tells it only while its queue \
         gets runs by default, and once nothing earlier is unfinished or held",
        text::messages(count.get())
    )
}

fn discards_text(discards: &[Discard]) -> String {
    let rows = discards.iter().map(|discard| {
        [
            exact_name(&discard.event_type),
            discard.messages.to_string(),
            discard.first_at.to_rfc3339_opts(SecondsFormat::Secs, true),
            discard.last_at.to_rfc3339_opts(SecondsFormat::Secs, true),
            <&str>::from(discard.state).to_owned(),
        ]
    });
    text::table(["discarded event type", "messages", "first", "last", "state"], rows)
}

fn external_events(unhandled: &[Unhandled], changed: &ChangedRepeats) -> Vec<String> {
    let rows =
        unhandled.iter().map(|it| [exact_name(&it.event_type), it.events.to_string(), format!("row:{}", it.oldest)]);
    let table = (!unhandled.is_empty()).then(|| text::table(["unhandled event type", "events", "oldest"], rows));
    let warning = inbox::external::warning(unhandled).map(|warning| one_line(&warning));
    let repeats = changed.newest_events.first().map(|id| {
        format!(
            "dropped repeats whose body differed from their event's: {}. Compare one with \
             `outbox show row:{id} --payload`",
            changed.repeats
        )
    });
    [table, warning, repeats].into_iter().flatten().collect()
}

fn failures(troubles: &[InTrouble]) -> String {
    let rows = troubles.iter().map(|known| {
        [
            format!("{} {}", known.kind, exact_name(&known.name)),
            age(known.age_seconds),
            one_line(&known.reported_by),
            known.trouble.clone(),
            one_line(&known.error),
        ]
    });
    text::wrapped(["failing", "for", "reported by", "cause", "error"], rows)
}

fn handlers_text(reports: &[HandlerReport]) -> String {
    let rows = reports.iter().map(|HandlerReport { dispatcher, load, bottleneck }| {
        [
            exact_name(&load.handler),
            one_line(dispatcher),
            format!("{} of {}", load.limit, load.maximum),
            bottleneck.map_or("none", Bottleneck::as_str).to_owned(),
        ]
    });
    let table = text::table(["handler", "dispatcher", "concurrency limit", "bottleneck"], rows);
    let decreases = reports.iter().filter_map(|HandlerReport { dispatcher, load, .. }| {
        let decrease = load.last_decrease?;
        Some(format!(
            "\nthe limit of {} at {} last fell {} ago, because {}",
            exact_name(&load.handler),
            one_line(dispatcher),
            age(decrease.age_seconds as f64),
            decrease.cause.explanation()
        ))
    });
    let failures = reports.iter().filter_map(|HandlerReport { dispatcher, load, .. }| {
        let failing = load.failing?;
        Some(format!(
            "\nthe last {} calls of {} at {} have all failed or been deferred, for {}: see `outbox blocked`",
            failing.calls,
            exact_name(&load.handler),
            one_line(dispatcher),
            age(failing.age_seconds as f64),
        ))
    });

    table + &decreases.chain(failures).collect::<String>()
}

fn failing(messages: &[Failing]) -> String {
    let rows = messages.iter().map(|message| {
        [
            message.id.to_string(),
            exact_name(&message.aggregate_id),
            exact_name(&message.event_type),
            age(message.age_seconds),
            one_line(&message.error),
        ]
    });
    let table = text::wrapped(["oldest failing messages", "aggregate", "event", "for", "error"], rows);
    format!("{table}\nThese are being retried. See `outbox show ID`, then `retry`, `replace` or `skip` one.")
}

fn without_route(of: &WaitsForRoute) -> String {
    let first: Vec<_> = of.first.iter().map(|aggregate| one_line(aggregate)).collect();
    let more = match of.aggregates - first.len() as i64 {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!("waiting for a route for `{}`: {}{more}", exact_name(&of.aggregate_type), first.join(", "))
}
