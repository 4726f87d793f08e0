//! The frame around every page.

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Markup, html};

use super::link::{self, href};
use super::text::{name, prose};
use crate::console::access::User;
use crate::console::failure::{Failure, RejectedForm};
use crate::display::text::{one_line, shortened};

const SECTIONS: [(&str, &str); 6] = [
    ("/", "Overview"),
    ("/causes", "Causes"),
    ("/messages", "Messages"),
    ("/holds", "Holds"),
    ("/actions", "Actions"),
    ("/audit", "Audit"),
];

/// A handler's result. `server` renders it.
#[derive(Clone)]
pub(crate) struct Page {
    title: String,
    /// The path of its entry in the navigation.
    section: &'static str,
    body: Markup,
    /// Seconds between updates of its `data-live` elements.
    refresh: Option<u32>,
    /// Whether it is the response to a posted form, to which a browser cannot go back.
    pub(crate) is_posted: bool,
}

impl Page {
    pub(crate) fn new(section: &'static str, title: &str, body: Markup) -> Self {
        Self { title: shortened(&one_line(title), 80), section, body, refresh: None, is_posted: false }
    }

    /// An update would empty a form. So a `data-live` element with one needs `data-state`, and is replaced only when
    /// that changes.
    pub(crate) fn refreshed(self, seconds: u32) -> Self {
        Self { refresh: Some(seconds), ..self }
    }

    pub(crate) fn of_failure(failure: &Failure) -> Self {
        let error = notice(Tone::Bad, &prose(&failure.text));
        if let Some(RejectedForm { title, markup }) = &failure.form {
            return Self::new("", title, html! { h1.long { (name(title)) } (error) section.card { (markup) } });
        }

        let title = match failure.status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::CONFLICT => "Nothing was changed",
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => "Access denied",
            status if status.is_server_error() => "Unavailable",
            _ => "Request rejected",
        };
        Self::new("", title, html! { h1 { (title) } (error) })
    }

    /// `user` comes with their roles.
    pub(crate) fn render(&self, user: Option<(&User, String)>) -> Markup {
        let to = if user.is_some() { link::to } else { link::public };
        // The script remembers it, so that a link from outside finds the cookie.
        let session_path = Some(to("")).filter(|path| *path != link::public(""));

        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    // Overrides a proxy's `no-referrer`, under which forms would send `Origin: null`.
                    meta name="referrer" content="same-origin";
                    title { (self.title) " · outbox" }
                    link rel="icon" href=(to("/icon.svg"));
                    link rel="stylesheet" href=(to("/console.css"));
                    script src=(to("/console.js")) defer {}
                }
                body data-refresh=[self.refresh] data-session-path=[session_path] data-posted[self.is_posted] {
                    header.top {
                        a.skip href="#main" { "Skip to content" }
                        a.brand href=(to("/")) { img src=(to("/icon.svg")) alt="" width="22" height="22"; "outbox" }
                        @if let Some((user, roles)) = user { (self.navigation(user, &roles)) }
                    }
                    main #main tabindex="-1" {
                        div #outdated role="status" {}
                        (self.body)
                    }
                    footer {
                        span #zone { "Times are in UTC." }
                        @if self.refresh.is_some() { button.link #pause type="button" hidden { "Pause updates" } }
                        span { "Version " (env!("CARGO_PKG_VERSION")) }
                    }
                }
            }
        }
    }

    fn navigation(&self, user: &User, roles: &str) -> Markup {
        html! {
            nav aria-label="Sections" {
                @for (path, label) in SECTIONS {
                    a href=(link::to(path)) aria-current=[(path == self.section).then_some("page")] { (label) }
                }
            }
            form role="search" action=(link::to("/search")) {
                input #search type="search" name="q" required autocomplete="off" autocapitalize="off"
                    aria-label="Search by aggregate id or message id" placeholder="Aggregate or message id" aria-keyshortcuts="/";
            }
            span.user { (name(&user.name)) " " span.muted { (roles) } }
        }
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        Extension(self).into_response()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Good,
    Neutral,
    Warning,
    Bad,
}

impl Tone {
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Neutral => "neutral",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }
}

pub(crate) fn notice(tone: Tone, body: &Markup) -> Markup {
    html! { div.notice.(tone.class()) { (body) } }
}

pub(crate) fn chip(tone: Tone, label: &str) -> Markup {
    html! { span.chip.(tone.class()) { (label) } }
}

pub(crate) fn empty(text: &str) -> Markup {
    html! { p.empty { (text) } }
}

/// On a phone, each row becomes a card whose cells are labelled by their headings.
pub(crate) fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<Markup>>) -> Markup {
    html! {
        table {
            thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
            tbody {
                @for row in rows {
                    tr { @for (heading, cell) in headings.iter().zip(row) { td data-label=(heading) { div { (cell) } } } }
                }
            }
        }
    }
}

/// Switches a page between connections.
pub(crate) fn tabs<'a>(path: &str, names: impl ExactSizeIterator<Item = &'a str>, current: &str) -> Markup {
    html! {
        @if names.len() > 1 {
            nav.tabs aria-label="Outboxes and inboxes" {
                @for name in names {
                    a href=(href(path, &[("outbox", name)])) aria-current=[(name == current).then_some("page")] { (name) }
                }
            }
        }
    }
}
