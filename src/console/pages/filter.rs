//! The filters in the address of the causes page and of its bulk form.

use maud::{Markup, html};
use serde::Deserialize;

use crate::config::input::values::Span;
use crate::console::extract::optional;
use crate::console::failure::Failure;
use crate::console::ui::form::input;
use crate::console::ui::link::{self, href};
use crate::inspect::blocked::{Blocked, Census};
use crate::inspect::gates::GateFilter;

/// A mistyped parameter is rejected, since ignoring it would widen a bulk action.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Filter {
    pub(super) outbox: String,
    pub(super) fingerprint: String,
    pub(super) aggregate_type: String,
    pub(super) event_type: String,
    pub(super) older_than: String,
    /// The last gate of the previous page.
    pub(super) after: Option<i64>,
}

impl Filter {
    pub(super) fn gates(&self) -> Result<GateFilter, Failure> {
        let given = |text: &String| optional(text).map(str::to_owned);
        let older_than = given(&self.older_than).map(|text| Span::any(&text)).transpose();
        Ok(GateFilter {
            aggregate: None,
            aggregate_type: given(&self.aggregate_type),
            event_type: given(&self.event_type),
            fingerprint: given(&self.fingerprint),
            older_than: older_than
                .map_err(|cause| Failure::invalid(format!("Older than: {cause}.")))?
                .map(|span| span.0),
        })
    }

    /// The filters besides the fingerprint, each with its option's name.
    pub(super) fn narrowing(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("aggregate-type", &self.aggregate_type),
            ("event-type", &self.event_type),
            ("older-than", &self.older_than),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, optional(value)?)))
    }

    pub(super) fn href(&self, path: &str, after: Option<i64>) -> String {
        let after = after.map_or_default(|id| id.to_string());
        let parameters = [
            ("outbox", &self.outbox),
            ("fingerprint", &self.fingerprint),
            ("aggregate_type", &self.aggregate_type),
            ("event_type", &self.event_type),
            ("older_than", &self.older_than),
            ("after", &after),
        ];
        href(path, &parameters.map(|(name, value)| (name, value.as_str())))
    }

    pub(super) fn form(&self) -> Markup {
        let cleared = href("/causes", &[("outbox", &self.outbox), ("fingerprint", &self.fingerprint)]);
        html! {
            form.filters action=(link::to("/causes")) aria-label="Filters" {
                input type="hidden" name="outbox" value=(self.outbox);
                input type="hidden" name="fingerprint" value=(self.fingerprint);
                (input("Aggregate type", "aggregate_type", &self.aggregate_type))
                (input("Event type", "event_type", &self.event_type))
                (input("Older than, such as 2h", "older_than", &self.older_than))
                div.buttons {
                    button { "Filter" }
                    @if self.narrowing().next().is_some() { a href=(cleared) { "Clear" } }
                }
            }
        }
    }
}

/// What a filter selects of a census.
pub(super) struct Matches<'a> {
    /// Late messages stand behind their successors, so a cause may have no head. Then these are its dead messages.
    pub(super) heads: Vec<&'a Blocked>,
    /// How many dead messages match, and are not heads yet.
    pub(super) behind: usize,
}

impl<'a> Matches<'a> {
    pub(super) fn of(census: &'a Census, wanted: &GateFilter) -> Self {
        let matching = |all: &'a [Blocked]| all.iter().filter(|it| it.matches(wanted)).collect::<Vec<_>>();
        let (heads, dead_behind) = (matching(&census.heads), matching(&census.dead_behind));
        Self { behind: dead_behind.len(), heads: if heads.is_empty() { dead_behind } else { heads } }
    }
}
