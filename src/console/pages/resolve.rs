//! Retries or skips one message, as the operator saw it.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::actions;
use crate::config::input::values::Rate;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::extract::{self, Fields, Params};
use crate::console::failure::Failure;
use crate::console::jobs::Request;
use crate::console::jobs::bulk::{self, BulkSelection, Resolution};
use crate::console::ui::form::{buttons, needs_operator, reason};
use crate::console::ui::layout::{Tone, notice};
use crate::console::ui::link::{href, message_href, stop_waiting_href};
use crate::console::ui::text::prose;
use crate::inbox::effects::Effect;
use crate::inspect;
use crate::inspect::blocked::Blocked;
use crate::inspect::show::Row;
use crate::message::{MessageId, Status};
use crate::model::gate_kind::GateKind;
use crate::operator::resolution::{Answer, AnswerError};
use crate::operator::{Action, CallDecision, OperatorError, OverridableGate, wait_until_sent};

/// How long an action waits for the dispatcher, so that the next page shows the result.
const RESULT_WAIT: Duration = Duration::from_secs(2);

/// The action of a retry that overrides the kind of gate which its form names.
const OVERRIDE: &str = "override";

const NO_ACTION: &str = "The form names no action. Reload the message.";

/// The failure that a page showed. It is part of each form's address.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Seen {
    pub(super) outbox: String,
    pub(super) id: MessageId,
    status: String,
    version: i64,
    /// Set for a blocked head that is not dead, since every try changes its status and version.
    cause: Option<String>,
}

impl Seen {
    pub(super) fn of(live: &Live, row: &Row, blocked: Option<&Blocked>) -> Self {
        let cause = blocked.filter(|_| row.status != Status::Dead).map(|head| head.cause.key());
        Self {
            outbox: live.name.clone(),
            id: row.id,
            status: row.status.to_string(),
            version: row.lease_version,
            cause,
        }
    }

    pub(super) fn href(&self, path: &str) -> String {
        let id = self.id.to_string();
        let version = self.version.to_string();
        let cause = self.cause.as_deref().unwrap_or_default();
        href(
            path,
            &[("outbox", &self.outbox), ("id", &id), ("status", &self.status), ("version", &version), ("cause", cause)],
        )
    }

    /// Makes the action fail if the message has changed since.
    pub(super) fn fence<'a>(&'a self, action: Action<'a>) -> Result<Action<'a>, Failure> {
        if let Some(cause) = &self.cause {
            return Ok(action.expecting_cause(cause));
        }
        let status = self.status.parse().map_err(|_| Failure::invalid("The form is not valid. Reload the message."))?;
        Ok(action.expecting(status, self.version))
    }
}

/// What the page reports after an action.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    Retried,
    Replaced,
    Skipped,
}

impl Outcome {
    pub(super) fn notice(self, row: &Row, effect: Option<Effect>, has_failed: bool) -> Markup {
        let done = match self {
            Self::Skipped if row.skip_reason.is_none() => return html! {},
            Self::Skipped if effect.is_some() => return notice(Tone::Good, &html! { "It was skipped." }),
            Self::Skipped => {
                return notice(
                    Tone::Good,
                    &html! { "It was skipped. Tell its consumer's team that it will never arrive." },
                );
            }
            Self::Retried => "It was retried",
            Self::Replaced => "It was replaced",
        };
        html! {
            @match row.status {
                Status::Done if effect.is_some_and(Effect::is_contradiction) => (notice(Tone::Bad, &html! { (done) ", but is not applied." })),
                Status::Done => (notice(Tone::Good, &html! { (done) ", and is done." })),
                _ if has_failed => (notice(Tone::Bad, &html! { (done) ", but has failed again." })),
                _ => (notice(Tone::Neutral, &html! { (done) ", and is not delivered yet. Reload to see the result." })),
            }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    action: String,
    kind: String,
    reason: String,
    /// What a call has returned, as JSON.
    result: String,
    copy: bool,
}

impl Form {
    fn render(&self, seen: &Seen, label: &str, class: &str) -> Markup {
        html! {
            form.stack method="post" action=(seen.href("/message/resolve")) aria-label=(label) {
                input type="hidden" name="action" value=(self.action);
                @if self.action == "supply-result" {
                    label.wide {
                        span { "The call's return value, as JSON" }
                        textarea name="result" rows="4" spellcheck="false" required { (self.result) }
                    }
                }
                @if self.action == OVERRIDE { input type="hidden" name="kind" value=(self.kind); }
                (reason(&self.reason))
                (buttons(label, class))
            }
        }
    }

    /// Adds this form to an error in one of its fields.
    fn rejected(&self, seen: &Seen, failure: Failure) -> Failure {
        let (label, class) = match self.action.as_str() {
            "retry" => ("Retry", "primary"),
            "skip" => ("Skip", "danger"),
            "again" => ("Apply again", "danger"),
            "supply-result" => ("Record the result", "danger"),
            "not-executed" => ("Call again", "danger"),
            OVERRIDE => ("Retry anyway", "danger"),
            "reorder" => ("Review", "primary"),
            "out-of-order" => ("Review", "danger"),
            _ => return failure,
        };
        failure.with_form(&format!("Message {} in {}", seen.id, seen.outbox), self.render(seen, label, class))
    }

    fn action<'a>(&'a self, by: &'a str) -> Result<Action<'a>, Failure> {
        let reason = extract::reason(&self.reason)?;
        let retry = Action::retry(by, Some(reason));
        Ok(match self.action.as_str() {
            "retry" => retry,
            "skip" => Action::skip(by, reason),
            "again" => retry.applying_again(),
            "supply-result" => retry.deciding(CallDecision::SupplyResult(&self.result))?,
            "not-executed" => retry.deciding(CallDecision::NotExecuted)?,
            OVERRIDE => retry.overriding(OverridableGate::parse(&self.kind).map_err(Failure::invalid)?),
            _ => return Err(Failure::invalid(NO_ACTION)),
        })
    }

    fn command(&self, live: &Live, id: MessageId) -> Result<Command, Failure> {
        let retry = Command::for_message(live, "retry", id);
        let command = match self.action.as_str() {
            "retry" | "reorder" => retry,
            "skip" => Command::for_message(live, "skip", id),
            "again" => retry.flag("apply-again", true),
            "supply-result" => retry.option("result-file", "result.json"),
            flag @ ("not-executed" | "out-of-order") => retry.flag(flag, true),
            OVERRIDE => retry.option("override", &self.kind),
            _ => return Err(Failure::invalid(NO_ACTION)),
        };
        Ok(command.reason(&self.reason))
    }
}

/// Two forms, so that the Enter key can never skip a message that was meant to be retried.
pub(super) fn forms(
    seen: &Seen,
    status: Status,
    effect: Option<Effect>,
    blocked: Option<&Blocked>,
    allows_all: bool,
) -> Markup {
    let form = |action: &str, label: &str, class: &str| {
        if action != "retry" && !allows_all {
            return needs_operator();
        }
        let kind = blocked.and_then(|head| head.kind).map_or("", GateKind::code);
        Form { action: action.to_owned(), kind: kind.to_owned(), ..Form::default() }.render(seen, label, class)
    };

    match blocked.and_then(|head| Some((head.kind?, &head.seen.aggregate_id))) {
        None | Some((GateKind::Failed, _)) => {}
        Some((GateKind::MissingPredecessor, aggregate_id)) => return waiting(&seen.outbox, aggregate_id, allows_all),
        Some((kind, _)) => return decision(kind, form),
    }

    if effect == Some(Effect::Refused) || status == Status::Done {
        return html! {
            p.muted {
                "The handler's response contradicts its record. Fix the handler, and check whether your data has this message's effect. "
                @if status == Status::Done { "A copy is then applied, behind any later messages." }
            }
            details { summary { "The effect is missing" } (form("again", "Apply again", "primary")) }
            details { summary { "The effect is there, or not wanted" } (form("skip", "Skip", "danger")) }
        };
    }

    html! {
        @if blocked.is_some_and(Blocked::has_failed) {
            p.muted { "Retry it if the cause is fixed." @if allows_all { " To correct its contents, show the payload below." } }
            (form("retry", if status == Status::Dead { "Retry" } else { "Retry now" }, "primary"))
        } @else if blocked.is_some_and(|head| head.scheduled_for.is_some()) {
            p.muted { "It is scheduled for later, and due messages wait behind it." }
            (form("retry", "Send now", "primary"))
        }
        details {
            summary { "Skip this message" }
            p.muted { "It is never delivered, and the messages behind it continue. This cannot be undone." }
            (form("skip", "Skip", "danger"))
        }
    }
}

/// A gate that waits for a predecessor has no form of its own.
fn waiting(outbox: &str, aggregate_id: &str, allows_all: bool) -> Markup {
    let guidance = GateKind::MissingPredecessor.guidance();
    html! {
        p { strong { (guidance.code) ": " } (prose(guidance.meaning)) }
        p { (prose(guidance.check)) }
        @if allows_all { p { a href=(stop_waiting_href(outbox, aggregate_id)) { "Stop waiting" } } } @else { (needs_operator()) }
    }
}

/// The forms for a gate that needs a decision. Each is closed, and starts with what it can do.
fn decision(kind: GateKind, form: impl Fn(&str, &str, &str) -> Markup) -> Markup {
    let guidance = kind.guidance();
    let class = if kind.guards_promise() { "danger" } else { "primary" };
    let (summary, retry) = match kind {
        GateKind::InvalidContent => ("Retry this message", html! {}),
        GateKind::RefusedButRecorded => ("The effect is missing", form("again", "Apply again", class)),
        GateKind::KeyExpired => ("The provider has not executed it", form("not-executed", "Call again", class)),
        GateKind::ChangedReplay => ("The new version stands", form(OVERRIDE, "Apply it too", class)),
        GateKind::LateArrival => ("Restore the order", form("reorder", "Review", "primary")),
        _ if OverridableGate::of(kind).is_some() => {
            ("You have checked your data", form(OVERRIDE, "Retry anyway", class))
        }
        _ => ("Retry this message", form("retry", "Retry", class)),
    };
    html! {
        p { strong { (guidance.code) ": " } (prose(guidance.meaning)) }
        p { (prose(guidance.check)) }
        @if kind == GateKind::KeyExpired {
            details { summary { "The provider has executed it" } (form("supply-result", "Record the result", class)) }
        }
        details { summary { (summary) } p { (prose(guidance.retry)) } (retry) }
        @if kind == GateKind::LateArrival {
            details {
                summary { "The order does not matter" }
                p { "If the order cannot be restored, the message is applied out of order." }
                (form("out-of-order", "Review", "danger"))
            }
        }
        details { summary { "Skip this message" } p { (prose(guidance.skip)) } (form("skip", "Skip", "danger")) }
    }
}

pub(crate) async fn submit(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(seen): Params<Seen>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let live = if form.action == "retry" { app.writable(&seen.outbox) } else { app.operable(&seen.outbox) }?;
    if form.copy {
        return Ok(form.command(&live, seen.id)?.into_response());
    }
    if ["reorder", "out-of-order"].contains(&form.action.as_str()) {
        return retry_late(&app, live, user, &seen, &form).await;
    }

    let action = form.action(&user.name).map_err(|failure| form.rejected(&seen, failure))?;
    Ok(apply(&live, &seen, action).await?.into_response())
}

/// A late message can move any number of others, so its retry is a job, which is confirmed and outlives the request.
async fn retry_late(app: &App, live: Arc<Live>, user: User, seen: &Seen, form: &Form) -> Result<Response, Failure> {
    let reason = extract::reason(&form.reason).map_err(|failure| form.rejected(seen, failure))?;
    let allows_out_of_order = form.action == "out-of-order";

    let kinds = inspect::gate_kinds(&live.store, &[seen.id]).await?;
    if !kinds.all(seen.id).contains(&GateKind::LateArrival) {
        return Err(OperatorError::from(AnswerError::Changed(seen.id)).into());
    }

    let request = Request {
        verb: "Retry",
        subject: format!("message {}", seen.id),
        href: message_href(&live.name, seen.id),
        by: user.name,
        reason: reason.to_owned(),
        rate: Rate::parse("100/s").map_err(Failure::invalid)?,
        command: form.command(&live, seen.id)?,
        live,
    };
    let selection = BulkSelection::Message(seen.id);
    let job = app.jobs.start(request, |job| bulk::run(job, Resolution::Retry, selection, allows_out_of_order))?;
    Ok(actions::open(&job).await.into_response())
}

/// Applies the action if the message is unchanged, and leads to its result.
pub(super) async fn apply(live: &Live, seen: &Seen, action: Action<'_>) -> Result<Redirect, Failure> {
    let applied = seen.fence(action)?.apply(&live.store, seen.id).await?;
    let id = applied.copy.or_else(|| applied.reordered.as_ref().map(|it| it.new_id(seen.id))).unwrap_or(seen.id);
    if applied.status == Status::Pending && applied.obstacle.is_none() {
        // The action is committed, and the next page reads the state again.
        let _shown_next = wait_until_sent(&live.store, id, RESULT_WAIT).await;
    }
    live.changed();
    let outcome = match action.resolution() {
        Answer::Skip => "skipped",
        Answer::Retry => "retried",
        Answer::Replace(_) => "replaced",
    };
    Ok(Redirect::to(&format!("{}&done={outcome}", message_href(&live.name, id))))
}
