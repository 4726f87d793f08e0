//! The form that repairs an inbox from the outboxes that `outbox.toml` connects with it.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use serde::Deserialize;

use super::actions;
use crate::config::input::values::Rate;
use crate::console::access::User;
use crate::console::app::App;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::console::declared::RepairPlanner;
use crate::console::extract::{self, Fields, Params};
use crate::console::failure::Failure;
use crate::console::jobs::{Request, repair};
use crate::console::ui::form::{buttons, reason};
use crate::console::ui::layout::{Page, empty};
use crate::console::ui::link::{self, href};
use crate::console::ui::waits::repair_button;

/// The default of the command, which can also choose another.
const RATE: &str = "500/s";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Form {
    reason: String,
    copy: bool,
}

impl Form {
    fn render(&self, live: &Live) -> Markup {
        let action = href("/repair/plan", &[("outbox", &live.name)]);
        html! { form.stack method="post" action=(action) { (reason(&self.reason)) (buttons("Review", "primary")) } }
    }
}

/// A button for each inbox of this outbox that the console can repair.
pub(super) fn buttons_for_readers(app: &App, outbox: &Live) -> Vec<Markup> {
    let readers = outbox.declared.iter().flat_map(|declared| declared.readers.keys());
    let repairable = readers.filter_map(|name| app.live(name).ok()).filter(|inbox| inbox.repair_planner().is_some());
    repairable.map(|inbox| repair_button(app, &inbox, &format!("Repair {}", inbox.name))).collect()
}

fn planner(live: &Live) -> Result<RepairPlanner, Failure> {
    live.repair_planner().cloned().ok_or_else(|| {
        Failure::not_found(format!(
            "The console knows no producer of {}. Start it with an outbox.toml that connects the two, and with the \
             URLs of both databases.",
            live.name
        ))
    })
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(Address { outbox }): Params<Address>,
) -> Result<Page, Failure> {
    let live = app.live(&outbox)?;
    planner(&live)?;

    let body = html! {
        p.crumbs { (live.name) " / repair" }
        h1 { "Repair " (live.name) }
        p.lead {
            "This compares the inbox with its producers, and stores the messages that it lacks. "
            "An aggregate that waits for one of them then continues in order."
        }
        section.card {
            @if let Err(refusal) = app.check_repair(&live) { (empty(&refusal.text)) } @else {
                p.muted { "Nothing is changed until you have confirmed the plan." }
                (Form::default().render(&live))
            }
        }
    };
    Ok(Page::new("", &format!("Repair {}", live.name), body))
}

pub(crate) async fn plan(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(Address { outbox }): Params<Address>,
    Fields(form): Fields<Form>,
) -> Result<Response, Failure> {
    let live = app.operable(&outbox)?;
    let planner = planner(&live)?;
    app.check_repair(&live)?;

    let command = Command::new(&live, "reconcile").flag("repair", true).reason(&form.reason);
    if form.copy {
        return Ok(command.into_response());
    }

    let rejected = |failure: Failure| failure.with_form(&format!("Repair {outbox}"), form.render(&live));
    let reason = extract::reason(&form.reason).map_err(rejected)?;

    let request = Request {
        live,
        verb: "Repair",
        subject: "lost messages".to_owned(),
        href: link::to("/"),
        by: user.name,
        reason: reason.to_owned(),
        rate: Rate::parse(RATE).map_err(Failure::invalid)?,
        command,
    };
    let job = app.jobs.start(request, |job| repair::run(job, planner))?;
    Ok(actions::open(&job).await.into_response())
}
