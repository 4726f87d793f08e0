//! Lists, places and releases holds.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Redirect, Response};
use chrono::{DateTime, Utc};
use maud::{Markup, html};
use serde::Deserialize;

use crate::config::input::name::Name;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::{Live, MAX_WAITING};
use crate::console::extract::{self, Fields, Params};
use crate::console::failure::Failure;
use crate::console::ui::form::{buttons, input, reason};
use crate::console::ui::layout::{Page, Tone, empty, notice, table, tabs};
use crate::console::ui::link::{self, aggregate_href, href, pager};
use crate::console::ui::text::{name, number, prose, quote, time};
use crate::inspect::held::{HeldCount, Undelivered};
use crate::model::target::HoldKind;
use crate::operator;
use crate::operator::hold::{Hold, HoldError};
use crate::operator::{HoldTarget, OperatorError};
use crate::store::StoreError;

const PAGE_SIZE: u32 = 50;
/// Each with its name in addresses.
const KINDS: [(HoldKind, &str); 3] =
    [(HoldKind::Aggregate, "aggregate"), (HoldKind::AggregateType, "aggregate-type"), (HoldKind::Queue, "queue")];

/// A hold's target, or the first hold of a page.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Address {
    outbox: Option<String>,
    kind: String,
    name: String,
    /// When the hold that the page showed was placed, in microseconds.
    since: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    reason: String,
    copy: bool,
}

/// A hold on a name that the operator types.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TypedHold {
    kind: String,
    name: String,
    in_advance: bool,
    reason: String,
    copy: bool,
}

impl TypedHold {
    const TITLE: &str = "Hold a type or a destination";

    fn render(&self, live: &Live) -> Markup {
        let is_destination = self.kind == "queue";
        html! {
            form.stack method="post" action=(href("/holds/place", &[("outbox", &live.name)])) aria-label="Hold" {
                fieldset {
                    legend { "What to hold" }
                    label.choice {
                        input type="radio" name="kind" value="aggregate-type" checked[!is_destination];
                        span { "All aggregates of a type" }
                    }
                    label.choice {
                        input type="radio" name="kind" value="queue" checked[is_destination];
                        span { "All messages for a destination" }
                    }
                }
                (input("Its name", "name", &self.name))
                label.choice {
                    input type="checkbox" name="in_advance" value="true" checked[self.in_advance];
                    span { "It does not exist yet (" code { "--in-advance" } ")" }
                }
                (reason(&self.reason))
                (buttons(&format!("Hold in {}", live.name), ""))
            }
        }
    }

    async fn place(&self, live: &Live, kind: HoldKind, by: &str) -> Result<(), Failure> {
        let name = Name::parse(&self.name).map_err(|_| OperatorError::EmptyName)?;
        let target = HoldTarget::new(kind, &name.resolve(kind, &live.store).await?)?;
        let reason = extract::reason(&self.reason)?;

        if self.in_advance {
            Ok(target.hold_in_advance(&live.store, by, reason).await?)
        } else {
            Ok(target.hold(&live.store, by, reason).await?)
        }
    }
}

impl Address {
    fn kind(&self) -> Option<HoldKind> {
        KINDS.into_iter().find(|(_, name)| *name == self.kind).map(|(kind, _)| kind)
    }

    fn target(&self, app: &App) -> Result<(Arc<Live>, HoldKind), Failure> {
        let incomplete = || Failure::invalid("The form names no target. Reload its page.");
        Ok((app.writable(self.outbox.as_deref().ok_or_else(incomplete)?)?, self.kind().ok_or_else(incomplete)?))
    }

    fn command(&self, live: &Live, subcommand: &str, in_advance: bool, reason: &str) -> Command {
        let command = Command::new(live, subcommand).flag("in-advance", in_advance).reason(reason);
        match self.kind() {
            Some(HoldKind::Aggregate) => command.argument(&self.name),
            Some(HoldKind::Queue) => command.option("destination", &self.name),
            _ => command.option(&self.kind, &self.name),
        }
    }

    fn after_action(&self, live: &Live) -> Response {
        live.changed();
        let next = match self.kind() {
            Some(HoldKind::Aggregate) => aggregate_href(&live.name, &self.name),
            _ => href("/holds", &[("outbox", &live.name)]),
        };
        Redirect::to(&next).into_response()
    }
}

fn address(path: &str, live: &Live, kind: HoldKind, name: &str, since: &str) -> String {
    let kind = KINDS.into_iter().find(|(known, _)| *known == kind).map_or("", |(_, name)| name);
    href(path, &[("outbox", &live.name), ("kind", kind), ("name", name), ("since", since)])
}

pub(super) async fn find(live: &Live, kind: HoldKind, name: &str) -> Result<Option<Hold>, StoreError> {
    Ok(operator::holds_from(&live.store, Some((kind, name)), 1, 0)
        .await?
        .pop()
        .filter(|hold| hold.kind == kind && hold.name == name))
}

impl Form {
    fn for_hold(&self, live: &Live, kind: HoldKind, name: &str) -> Markup {
        self.render(&address("/hold", live, kind, name, ""), &format!("Hold in {}", live.name))
    }

    fn for_release(&self, live: &Live, kind: HoldKind, name: &str, held_at: DateTime<Utc>) -> Markup {
        self.render(&address("/unhold", live, kind, name, &held_at.timestamp_micros().to_string()), "Release the hold")
    }

    fn render(&self, action: &str, label: &str) -> Markup {
        html! { form.stack method="post" action=(action) { (reason(&self.reason)) (buttons(label, "")) } }
    }
}

pub(super) fn hold_form(live: &Live, aggregate: &str) -> Markup {
    Form::default().for_hold(live, HoldKind::Aggregate, aggregate)
}

pub(super) fn unhold_form(live: &Live, hold: &Hold) -> Markup {
    Form::default().for_release(live, hold.kind, &hold.name, hold.held_at)
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(first): Params<Address>,
) -> Result<Response, Failure> {
    let connection = app.connection(first.outbox.as_deref())?;
    let listed = async { list(&*connection.live()?, &first).await }.await;
    let body = html! {
        h1 { "Holds" }
        p.lead { "A hold pauses an aggregate, a type or a destination until an operator releases it." }
        (tabs("/holds", app.connections.iter().map(|it| it.name.as_str()), &connection.name))
        section.card { @match &listed { Ok(listed) => (listed), Err(failure) => (notice(Tone::Bad, &prose(&failure.text))) } }
        @if let Some(live) = connection.live().ok().filter(|live| live.allows_actions()) {
            section.card { h2 { (TypedHold::TITLE) } (TypedHold::default().render(&live)) }
        }
    };
    Ok((listed.err().map_or_default(|failure| failure.status), Page::new("/holds", "Holds", body)).into_response())
}

async fn list(live: &Live, first: &Address) -> Result<Markup, Failure> {
    let start = first.kind().map(|kind| (kind, first.name.as_str()));
    let mut holds = operator::holds_from(&live.store, start, PAGE_SIZE + 1, MAX_WAITING).await?;
    let next = (holds.len() > PAGE_SIZE as usize).then(|| holds.pop()).flatten();
    let has_wide_hold = holds.iter().any(|hold| hold.kind != HoldKind::Aggregate);
    let undelivered = if has_wide_hold { Some(Undelivered::read(&live.store).await?) } else { None };

    let rows = holds.iter().map(|hold| {
        vec![
            html! {
                @if hold.kind == HoldKind::Aggregate { (link::aggregate(&live.name, &hold.name)) } @else { (name(&hold.name)) }
                p.detail { (hold.kind) }
            },
            waiting(hold, undelivered.as_ref()),
            html! { (name(&hold.held_by)) p.detail { (time(hold.held_at)) } },
            html! {
                (quote(&hold.reason))
                @if live.allows_actions() { details { summary { "Release" } (unhold_form(live, hold)) } }
            },
        ]
    });
    let next = next.map(|hold| address("/holds", live, hold.kind, &hold.name, ""));
    Ok(html! {
        @if holds.is_empty() { (empty("Nothing is held.")) } @else { (table(&["Held", "Waiting", "By", "Reason"], rows)) }
        (pager(start.map(|_| href("/holds", &[("outbox", &live.name)])), next, "Next page"))
    })
}

fn waiting(hold: &Hold, undelivered: Option<&Undelivered>) -> Markup {
    let count = match hold.kind {
        HoldKind::Aggregate => hold.waiting.map(|messages| HeldCount { messages, is_capped: messages >= MAX_WAITING }),
        HoldKind::AggregateType => undelivered.map(|it| it.of_type(&hold.name)),
        HoldKind::Queue => undelivered.and_then(|it| it.of_destination(&hold.name)),
    };
    html! { @if let Some(count) = count { (number(count.messages)) @if count.is_capped { "+" } } @else { "–" } }
}

pub(crate) async fn hold(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(address): Params<Address>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let (live, kind) = address.target(&app)?;
    if form.copy {
        return Ok(address.command(&live, "hold", true, &form.reason).into_response());
    }

    let title = format!("Hold {}", address.name);
    let rejected = |failure: Failure| failure.with_form(&title, form.for_hold(&live, kind, &address.name));
    let reason = extract::reason(&form.reason).map_err(rejected)?;

    // The name comes from a page and not from a keyboard, so there is no typo to catch.
    HoldTarget::new(kind, &address.name)?.hold_in_advance(&live.store, &user.name, reason).await?;
    Ok(address.after_action(&live))
}

pub(crate) async fn place(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(address): Params<Address>,
    Fields(form): Fields<TypedHold>,
) -> Result<Response, Failure> {
    let address = Address { kind: form.kind.clone(), name: form.name.clone(), ..address };
    let (live, kind) = address.target(&app)?;
    if form.copy {
        return Ok(address.command(&live, "hold", form.in_advance, &form.reason).into_response());
    }

    let placed = form.place(&live, kind, &user.name).await;
    placed.map_err(|failure| failure.with_form(TypedHold::TITLE, form.render(&live)))?;
    Ok(address.after_action(&live))
}

pub(crate) async fn unhold(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(address): Params<Address>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let (live, kind) = address.target(&app)?;
    if form.copy {
        return Ok(address.command(&live, "unhold", false, &form.reason).into_response());
    }
    let stale = || Failure::conflict("This hold was released or replaced since the page was loaded. Reload it.");
    let held_at = address.since.and_then(DateTime::from_timestamp_micros).ok_or_else(stale)?;

    let title = format!("Release {} in {}", address.name, live.name);
    let rejected = |failure: Failure| failure.with_form(&title, form.for_release(&live, kind, &address.name, held_at));
    let reason = extract::reason(&form.reason).map_err(rejected)?;

    let target = HoldTarget::new(kind, &address.name)?.expecting(held_at);
    match target.unhold(&live.store, &user.name, Some(reason)).await {
        Err(OperatorError::Hold(HoldError::NotHeld { .. })) => return Err(stale()),
        released => released?,
    };
    Ok(address.after_action(&live))
}
