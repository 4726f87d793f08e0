//! Bulk actions, resends and repairs: their confirmation, progress and result.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;

use crate::console::access::User;
use crate::console::app::App;
use crate::console::command;
use crate::console::extract::{Fields, Params};
use crate::console::failure::Failure;
use crate::console::jobs::{self, Job, Phase, Request};
use crate::console::ui::layout::{Page, Tone, chip, empty, notice, table};
use crate::console::ui::link::{self, href};
use crate::console::ui::text::{counted, name, number, prose, quote, rate, time};
use crate::display::text::age;
use crate::inspect;
use crate::message::MessageId;

/// How long a request waits for the next phase, which spares most jobs an intermediate page.
const PHASE_WAIT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
pub(crate) struct Address {
    id: String,
}

#[derive(Deserialize)]
pub(crate) struct Confirmation {
    count: String,
}

fn own(path: &str, job: &Job) -> String {
    href(path, &[("id", &job.id)])
}

/// Leads to a new job's page.
pub(super) async fn open(job: &Job) -> Redirect {
    job.reach(PHASE_WAIT, |phase| phase != Phase::Selecting).await;
    Redirect::to(&own("/action", job))
}

pub(crate) async fn list(Extension(app): Extension<Arc<App>>) -> Page {
    let jobs = app.jobs.all();
    let rows = jobs.iter().map(|job| {
        let state = job.state();
        let Request { live, verb, subject, by, .. } = &job.request;
        vec![
            html! { a href=(own("/action", job)) { (verb) ": " (name(subject)) } },
            html! { (live.name) },
            phase(&state),
            html! { span.count { (number(state.done)) " of " (number(state.total)) } },
            name(by),
            time(job.created_at),
        ]
    });
    let body = html! {
        h1 { "Actions" }
        p.lead { "Bulk actions, resends and repairs since this console started. They continue when you close the tab." }
        section.card #actions data-live {
            @if jobs.is_empty() { (empty("None yet. Start one from a cause or an aggregate.")) }
            @else { (table(&["Action", "In", "State", "Progress", "By", "Started"], rows)) }
        }
    };
    Page::new("/actions", "Actions", body).refreshed(2)
}

fn phase(state: &jobs::JobState) -> Markup {
    match state.phase {
        Phase::Done if state.fate.is_some_and(|fate| fate.failed_again > 0) => {
            chip(Tone::Bad, "Done, with new failures")
        }
        Phase::Done if state.rejected > 0 => chip(Tone::Warning, "Done, with rejections"),
        Phase::Done if state.fate.is_some_and(|fate| fate.finished < state.done) => {
            chip(Tone::Neutral, state.phase.label())
        }
        Phase::Done => chip(Tone::Good, state.phase.label()),
        Phase::Failed => chip(Tone::Bad, state.phase.label()),
        Phase::Stopped | Phase::Unconfirmed => chip(Tone::Warning, state.phase.label()),
        Phase::Selecting | Phase::Running | Phase::Discarded => chip(Tone::Neutral, state.phase.label()),
    }
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(Address { id }): Params<Address>,
) -> Result<Page, Failure> {
    Ok(page(&app, &*app.jobs.find(&id)?, &user, None).await)
}

/// The error of a selected message. It is left out if the database fails, so that the job can still be stopped.
async fn example_error(app: &App, job: &Job, id: MessageId) -> Option<String> {
    let connection = app.connection(Some(&job.request.live.name)).ok()?;
    connection.briefly(true, async |live| inspect::show(&live.store, id).await).await.ok()??.last_error
}

async fn page(app: &App, job: &Job, user: &User, mistake: Option<&str>) -> Page {
    let state = job.state();
    let shows_plan = matches!(state.phase, Phase::Unconfirmed | Phase::Failed) && state.done == 0;
    let example = match state.example.filter(|_| shows_plan) {
        Some(id) => example_error(app, job, id).await,
        None => None,
    };

    let Request { live, verb, subject, href, by, reason, rate, command } = &job.request;
    let sentence = |text: &str| prose(&command::with_schema(live, text));
    let rejections = state.rejections.iter().map(|(id, cause)| vec![link::message(&live.name, *id), sentence(cause)]);

    let body = html! {
        p.crumbs { a href=(link::to("/actions")) { "Actions" } " / " (live.name) }
        h1.long { (verb) ": " a href=(href) { (name(subject)) } " in " (live.name) }
        // A new phase has other forms, so the script reloads the page.
        div.columns data-stage=(state.phase.label()) {
            div {
                section.card {
                    div #progress data-live {
                        header { h2 { (counted(state.total, "message")) } (phase(&state)) }
                        @if let Some(problem) = &state.problem {
                            (notice(if state.phase == Phase::Failed { Tone::Bad } else { Tone::Warning }, &sentence(problem)))
                        }
                        (progress(&state))
                        (fate(&state))
                        @if !state.results.is_empty() { ul.notes { @for result in &state.results { li { (sentence(result)) } } } }
                    }
                    @if shows_plan {
                        @if let Some(example) = &example { p.error { (quote(example)) } }
                        @for warning in &state.overrides { (notice(Tone::Bad, &html! { span { (prose(warning)) } })) }
                        ul.notes { @for note in &state.notes { li { (sentence(note)) } } }
                    }
                    @if let Some(mistake) = mistake { (notice(Tone::Bad, &html! { (mistake) })) }
                    (controls(job, &state, user))
                }
                div #rejected data-live {
                    @if state.rejected > 0 {
                        section.card {
                            header {
                                h2 { (number(state.rejected)) " rejected" }
                                span.about {
                                    "left unchanged"
                                    @if state.rejected > state.rejections.len() as u64 { "; these are the first " (state.rejections.len()) }
                                }
                            }
                            (table(&["Message", "Cause"], rejections))
                        }
                    }
                }
            }
            section.card {
                h2 { "Request" }
                dl {
                    dt { "By" } dd { (name(by)) }
                    dt { "At" } dd { (time(job.created_at)) }
                    dt { "Reason" } dd { (quote(reason)) }
                    dt { "Maximum rate" } dd { (rate) }
                }
                div.command { code { (command) } button.link type="button" data-copy hidden { "Copy as command" } }
            }
        }
    };

    let page = Page::new("/actions", &format!("{verb}: {subject}"), body);
    let is_final = state.phase.is_over() && state.fate.is_none_or(|fate| !fate.is_watched);
    if is_final || mistake.is_some() { page } else { page.refreshed(1) }
}

fn progress(state: &jobs::JobState) -> Markup {
    let seconds = state.elapsed().as_secs_f64();
    let per_second = state.done as f64 / seconds.max(0.1);
    html! {
        @match state.phase {
            Phase::Selecting => (empty("Selecting the messages.")),
            Phase::Unconfirmed => {},
            Phase::Discarded => (empty("It was discarded, or not confirmed within 15 minutes. Nothing was changed.")),
            Phase::Failed | Phase::Done if state.total == 0 => {},
            _ => {
                progress aria-label="Progress" value=(state.done) max=(state.total) {}
                p {
                    strong { (number(state.done)) " of " (number(state.total)) } " in " (age(seconds))
                    @if seconds >= 1.0 { " · " (rate(per_second)) }
                    @if state.phase == Phase::Running && state.done > 0 {
                        " · about " (age(state.total.saturating_sub(state.done) as f64 / per_second)) " left"
                    }
                    @if let Some(by) = &state.stopped_by { " · stopped by " (name(by)) }
                }
            }
        }
    }
}

fn fate(state: &jobs::JobState) -> Markup {
    let Some(fate) = state.fate.filter(|_| state.done > 0) else { return html! {} };
    let waiting = state.done.saturating_sub(fate.finished + fate.failed_again);
    html! {
        p {
            (number(fate.finished)) " delivered"
            @if waiting > 0 { " · " (number(waiting)) @if fate.is_watched { " not delivered yet" } @else { " not delivered within 10 minutes" } }
        }
        @if fate.failed_again > 0 {
            (notice(Tone::Bad, &html! { strong { (number(fate.failed_again)) " failed again" } ". See their errors under Causes." }))
        }
    }
}

fn controls(job: &Job, state: &jobs::JobState, user: &User) -> Markup {
    let Request { verb, by, href, .. } = &job.request;
    let stop = |label: &str| html! { form method="post" action=(own("/action/stop", job)) { button { (label) } } };
    html! {
        @if state.phase.is_over() {
            div.buttons { a.button href=(link::to("/causes")) { "See what is still blocked" } a href=(href) { "Back" } }
        } @else if user.is_operator && state.phase == Phase::Running {
            div.buttons { (stop("Stop")) span.muted { "You can close this tab." } }
        } @else if user.is_operator {
            @if state.phase == Phase::Unconfirmed && user.name == *by {
                form.filters method="post" action=(own("/action/confirm", job)) {
                    label {
                        span { "Type " (state.total) " to confirm" }
                        input name="count" required inputmode="numeric" autocomplete="off" autofocus;
                    }
                    button class=(if *verb == "Skip" || !state.overrides.is_empty() { "danger" } else { "primary" }) { (verb) }
                }
            }
            div.buttons { (stop("Discard")) }
        }
    }
}

pub(crate) async fn confirm(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(Address { id }): Params<Address>,
    Fields(Confirmation { count }): Fields<Confirmation>,
) -> Result<Response, Failure> {
    let job = app.jobs.find(&id)?;
    if user.name != job.request.by {
        let text =
            format!("The audit log will name {}, so only they can confirm this. Start your own.", job.request.by);
        return Err(Failure::new(StatusCode::FORBIDDEN, text));
    }
    let state = job.state();
    if state.phase == Phase::Unconfirmed {
        if ![state.total.to_string(), number(state.total)].iter().any(|total| total == count.trim()) {
            let page =
                page(&app, &job, &user, Some("That is not the number of messages, so nothing was changed.")).await;
            return Ok((StatusCode::UNPROCESSABLE_ENTITY, page).into_response());
        }
        job.confirm();
    }
    Ok(Redirect::to(&own("/action", &job)).into_response())
}

pub(crate) async fn stop(
    Extension(app): Extension<Arc<App>>,
    Extension(user): Extension<User>,
    Params(Address { id }): Params<Address>,
) -> Result<Redirect, Failure> {
    let job = app.jobs.find(&id)?;
    job.request_stop(&user.name);
    job.reach(PHASE_WAIT, Phase::is_over).await;
    Ok(Redirect::to(&own("/action", &job)))
}
