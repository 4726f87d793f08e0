//! The form that starts a bulk action on one cause.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::actions;
use super::filter::{Filter, Matches};
use crate::config::input::values::Rate;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::{Live, MAX_LOOKUP_TIMEOUT};
use crate::console::extract::{self, Fields, Params};
use crate::console::failure::Failure;
use crate::console::jobs::Request;
use crate::console::jobs::bulk::{self, BulkSelection, Resolution};
use crate::console::ui::form::{buttons, input, needs_operator, out_of_order, reason};
use crate::console::ui::text::{counted, number, prose};
use crate::display;
use crate::inspect::blocked::{self, Group};
use crate::inspect::gate_kinds::KindCount;
use crate::model::gate_kind::{GateKind, Guidance};
use crate::operator::OverridableGate;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    action: String,
    header: String,
    reason: String,
    rate: String,
    include_blocked: bool,
    out_of_order: bool,
    copy: bool,
}

impl Form {
    /// What the form has before the operator changes it.
    pub(super) fn suggested(group: &Group<'_>) -> Self {
        Self {
            action: if group.kinds.needs_decision() { "" } else { "retry" }.to_owned(),
            rate: "100".to_owned(),
            include_blocked: includes_behind(group),
            ..Self::default()
        }
    }
}

/// `behind` dead messages have the same cause, and are not heads yet.
pub(super) fn heading(group: &Group<'_>, behind: usize) -> Markup {
    let heads = if group.first.is_head { group.aggregates() } else { 0 };
    let count = heads + if includes_behind(group) { behind as u64 } else { 0 };
    html! { h2 { "Resolve " @if count == 1 { "it" } @else { "all " (number(count)) } } }
}

/// Whether the usual action on this group is also for the messages behind a head.
fn includes_behind(group: &Group<'_>) -> bool {
    group.kinds.has(GateKind::LateArrival) || !group.first.is_head
}

pub(super) fn form(filter: &Filter, group: &Group<'_>, behind: usize, allows_all: bool, entered: &Form) -> Markup {
    let is_late = group.kinds.has(GateKind::LateArrival);
    if !allows_all && (is_late || !group.first.state.is_retryable()) {
        return needs_operator();
    }

    let needs_decision = group.kinds.needs_decision();
    let consequences = |of_action: fn(&Guidance) -> &'static str| {
        html! { @for (kind, _) in group.kinds.needing_decision() { p.detail { (prose(of_action(kind.guidance()))) } } }
    };
    let is_overridable = |(kind, _): &(GateKind, KindCount)| OverridableGate::of(*kind).is_some();
    let left_out: u64 = group.kinds.needing_decision().filter(is_overridable).map(|(_, count)| count.gates).sum();
    let can_resend = left_out < group.aggregates();

    let explanations = html! {
        @for (kind, count) in group.kinds.needing_decision() {
            p { strong { (display::gates::counted(count.gates, kind)) ": " } (prose(kind.guidance().meaning)) }
            p { (prose(kind.guidance().check)) }
            @if OverridableGate::of(kind).is_some() {
                p {
                    (prose(kind.guidance().retry)) " So a bulk retry or replacement here leaves these out. With the "
                    "operator role, decide each on its own page, or use " code { "outbox retry" } "."
                }
            }
        }
    };
    let is_waiting = |(kind, count): (GateKind, KindCount)| {
        kind == GateKind::MissingPredecessor && count.gates == group.aggregates()
    };
    if group.kinds.needing_decision().any(is_waiting) || !can_resend && !allows_all {
        return explanations;
    }

    html! {
        (explanations)
        form.stack method="post" action=(filter.href("/bulk", None)) {
            fieldset {
                legend { "Action" }
                @if can_resend && group.first.state.is_retryable() {
                    label.choice {
                        input type="radio" name="action" value="retry" checked[entered.action == "retry"] required;
                        @if is_late { span { strong { "Retry" } " them, and restore their order" } }
                        @else if needs_decision { span { strong { "Retry" } " them, if you have checked each" } }
                        @else if group.first.scheduled_for.is_some() { span { strong { "Send" } " now, before they are due" } }
                        @else { span { strong { "Retry" } " now, if the cause is fixed" } }
                    }
                    (consequences(|guidance| guidance.retry))
                }
                @if can_resend && allows_all {
                    label.choice {
                        input type="radio" name="action" value="replace" checked[entered.action == "replace"];
                        span { strong { "Remove a header" } " and retry" }
                    }
                    (consequences(|guidance| guidance.replace))
                    div.if-replace { (input("Header name", "header", &entered.header)) }
                }
                @if allows_all {
                    label.choice {
                        input type="radio" name="action" value="skip" checked[entered.action == "skip"] required;
                        span { strong { "Skip" } ": never deliver them" }
                    }
                    (consequences(|guidance| guidance.skip))
                }
            }
            (reason(&entered.reason))
            (input("Maximum messages per second", "rate", &entered.rate))
            @if is_late { (out_of_order(entered.out_of_order)) }
            @if behind > 0 {
                label.choice {
                    input type="checkbox" name="include_blocked" value="true" checked[entered.include_blocked];
                    span { "Include " (counted(behind, "dead message")) " with this cause that are not heads yet" }
                }
            }
            (buttons("Review", "primary"))
            p.detail { "Nothing changes until you confirm the count." }
        }
    }
}

pub(crate) async fn plan(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(filter): Params<Filter>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let live = if form.action == "retry" { app.writable(&filter.outbox) } else { app.operable(&filter.outbox) }?;
    match start(&app, Arc::clone(&live), user, &filter, &form).await {
        Ok(response) => Ok(response),
        Err(failure) => Err(match entered_form(&live, &filter, &form).await {
            Some(markup) => failure.with_form(&format!("Cause {} in {}", filter.fingerprint, live.name), markup),
            None => failure,
        }),
    }
}

/// The form as it was submitted, unless its cause is gone.
async fn entered_form(live: &Live, filter: &Filter, entered: &Form) -> Option<Markup> {
    let wanted = filter.gates().ok().filter(|wanted| wanted.fingerprint.is_some())?;
    let reading = live.blocked(MAX_LOOKUP_TIMEOUT).await?;
    let Matches { heads, behind } = Matches::of(reading.value.as_ref().ok()?, &wanted);

    let groups = blocked::group(heads);
    let group = groups.first()?;
    Some(html! { (heading(group, behind)) (form(filter, group, behind, live.allows_all(), entered)) })
}

async fn start(app: &App, live: Arc<Live>, user: User, filter: &Filter, form: &Form) -> Result<Response, Failure> {
    if filter.fingerprint.trim().is_empty() {
        return Err(Failure::invalid("A bulk action needs a cause. Choose one under Causes."));
    }
    let selection = BulkSelection::Cause { filter: filter.gates()?, include_blocked: form.include_blocked };
    let rate = Rate::parse(&form.rate).map_err(|cause| Failure::invalid(format!("Messages per second: {cause}.")))?;

    let (verb, resolution, header) = match (form.action.as_str(), form.header.as_str()) {
        ("retry", _) => ("Retry", Resolution::Retry, ""),
        ("skip", _) => ("Skip", Resolution::Skip, ""),
        ("replace", "") => return Err(Failure::invalid("No header is named. Enter the one to remove.")),
        ("replace", header) => ("Replace", Resolution::RemoveHeader(header.to_owned()), header),
        _ => return Err(Failure::invalid("No action is chosen. Choose one.")),
    };

    let command = Command::new(&live, &form.action).option("cause", &filter.fingerprint);
    let command = filter
        .narrowing()
        .fold(command, |command, (name, value)| command.option(name, value))
        .flag("include-blocked", form.include_blocked)
        .flag("out-of-order", form.out_of_order && form.action != "skip")
        .option("remove-header", header)
        .option("rate", &rate.to_string())
        .reason(&form.reason);
    if form.copy {
        return Ok(command.into_response());
    }

    let conditions = filter.narrowing().map(|(name, value)| format!("{} {value}", name.replace('-', " ")));
    let subject: Vec<_> = std::iter::once(format!("cause {}", filter.fingerprint)).chain(conditions).collect();
    let request = Request {
        live,
        verb,
        subject: subject.join(", "),
        href: filter.href("/causes", None),
        by: user.name,
        reason: extract::reason(&form.reason)?.to_owned(),
        rate,
        command,
    };

    let job = app.jobs.start(request, |job| bulk::run(job, resolution, selection, form.out_of_order))?;
    Ok(actions::open(&job).await.into_response())
}
