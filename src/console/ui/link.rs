//! Addresses. Names go in the query string, where `/` and `..` mean nothing.

use std::sync::OnceLock;

use maud::{Markup, html};

use super::text::name;
use crate::message::MessageId;

/// Global, because a process serves one console and nearly every template has a link.
static PREFIX: OnceLock<String> = OnceLock::new();
static PUBLIC_PREFIX: OnceLock<String> = OnceLock::new();

/// Puts every address under `prefix`, or for a visitor who is not signed in under `public_prefix`. Each is empty or
/// like `/outbox`.
pub(crate) fn set_prefixes(prefix: &str, public_prefix: &str) {
    PREFIX.get_or_init(|| prefix.to_owned());
    PUBLIC_PREFIX.get_or_init(|| public_prefix.to_owned());
}

/// Like [`to`], for a page that anyone can get, and which must not reveal the path of the cookie.
pub(crate) fn public(path: &str) -> String {
    format!("{}{path}", PUBLIC_PREFIX.get().map_or("", String::as_str))
}

/// The address of a route or an asset. Every link, form and redirect must use this or [`href`].
pub(crate) fn to(path: &str) -> String {
    format!("{}{path}", PREFIX.get().map_or("", String::as_str))
}

/// Omits empty parameters.
pub(crate) fn href(path: &str, parameters: &[(&str, &str)]) -> String {
    let present: Vec<_> = parameters.iter().filter(|(_, value)| !value.is_empty()).collect();
    match serde_urlencoded::to_string(present).unwrap_or_default().as_str() {
        "" => to(path),
        query => format!("{}?{query}", to(path)),
    }
}

pub(crate) fn message_href(outbox: &str, id: MessageId) -> String {
    href("/message", &[("outbox", outbox), ("id", &id.to_string())])
}

pub(crate) fn aggregate_href(outbox: &str, id: &str) -> String {
    href("/aggregate", &[("outbox", outbox), ("id", id)])
}

pub(crate) fn cause_href(outbox: &str, fingerprint: &str) -> String {
    href("/causes", &[("outbox", outbox), ("fingerprint", fingerprint)])
}

pub(crate) fn stop_waiting_href(inbox: &str, aggregate_id: &str) -> String {
    href("/aggregate/stop-waiting", &[("outbox", inbox), ("id", aggregate_id)])
}

pub(crate) fn repair_href(inbox: &str) -> String {
    href("/repair", &[("outbox", inbox)])
}

pub(crate) fn message(outbox: &str, id: MessageId) -> Markup {
    html! { a.id href=(message_href(outbox, id)) { (id) } }
}

pub(crate) fn aggregate(outbox: &str, id: &str) -> Markup {
    html! { a href=(aggregate_href(outbox, id)) { (name(id)) } }
}

/// Links to the first and the next page, where there is one.
pub(crate) fn pager(first: Option<String>, next: Option<String>, next_label: &str) -> Markup {
    html! {
        @if first.is_some() || next.is_some() {
            p.pager {
                @if let Some(first) = first { a.button href=(first) { "First page" } }
                @if let Some(next) = next { a.button href=(next) rel="next" { (next_label) } }
            }
        }
    }
}
