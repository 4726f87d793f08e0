//! Messages by state, type and time, and the replay of a period.

use std::sync::Arc;

use axum::Extension;
use chrono::DateTime;
use maud::{Markup, html};
use serde::Deserialize;

use super::resend;
use crate::config::input::time::moment;
use crate::console::app::App;
use crate::console::connection::Live;
use crate::console::extract::{Params, optional};
use crate::console::failure::Failure;
use crate::console::ui::form::input;
use crate::console::ui::layout::{Page, empty, table, tabs};
use crate::console::ui::link::{self, href, message_href, pager};
use crate::console::ui::state::{owed_to, remark, state_or_owed};
use crate::console::ui::text::{name, number, time};
use crate::inbox;
use crate::inspect::behind::OwedMessages;
use crate::inspect::list::{self, Filter, Listed, Position, Shelf};

const PAGE_SIZE: usize = 50;

/// Each with its name in addresses, its label, and the time that it is filtered by.
const SHELVES: [(Shelf, &str, &str, &str); 6] = [
    (Shelf::Delivered, "delivered", "Delivered", "Delivered"),
    (Shelf::Pending, "pending", "Due or failing", "Due"),
    (Shelf::Processing, "processing", "Sending", "Lease ends"),
    (Shelf::Parked, "waiting", "Waiting behind another", "Created"),
    (Shelf::Dead, "dead", "Dead", "Died"),
    (Shelf::Skipped, "skipped", "Skipped", "Skipped"),
];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Address {
    outbox: Option<String>,
    state: String,
    aggregate_type: String,
    event_type: String,
    since: String,
    until: String,
    /// `MICROSECONDS:ID:AGGREGATE` of the last message that the previous page searched.
    after: String,
}

impl Address {
    fn href(&self, live: &Live, after: &str) -> String {
        let parameters = [
            ("outbox", live.name.as_str()),
            ("state", &self.state),
            ("aggregate_type", &self.aggregate_type),
            ("event_type", &self.event_type),
            ("since", &self.since),
            ("until", &self.until),
            ("after", after),
        ];
        href("/messages", &parameters)
    }

    fn position(&self) -> Result<Option<Position>, Failure> {
        let parse = |text: &str| {
            let (micros, rest) = text.split_once(':')?;
            let (id, aggregate_id) = rest.split_once(':')?;
            let at = DateTime::from_timestamp_micros(micros.parse().ok()?).filter(|at| at.timestamp() >= 0)?;
            Some(Position { at, id: id.parse().ok()?, aggregate_id: aggregate_id.to_owned() })
        };
        let invalid = || Failure::invalid("The address of this page is damaged. Start from Messages.");
        Some(&self.after).filter(|text| !text.is_empty()).map(|text| parse(text).ok_or_else(invalid)).transpose()
    }

    fn filter(&self, live: &Live, chosen: Shelf) -> Result<Filter<'_>, Failure> {
        let bound = |label: &str, text: &str| {
            let moment = optional(text).map(moment).transpose();
            let moment = moment.map_err(|cause| Failure::invalid(format!("{label}: {cause}.")))?;
            Ok::<_, Failure>(moment.map(|moment| moment.resolve(live.now()).max(DateTime::UNIX_EPOCH)))
        };
        let (since, until) = (bound("Since", &self.since)?, bound("Until", &self.until)?);
        if since.zip(until).is_some_and(|(since, until)| since >= until) {
            return Err(Failure::invalid("The period ends before it starts. Swap Since and Until."));
        }

        Ok(Filter {
            shelf: chosen,
            aggregate_type: optional(&self.aggregate_type),
            event_type: optional(&self.event_type),
            since,
            until,
        })
    }

    fn form(&self, live: &Live, chosen: Shelf) -> Markup {
        html! {
            form.filters action=(link::to("/messages")) aria-label="Filters" {
                input type="hidden" name="outbox" value=(live.name);
                label {
                    span { "State" }
                    select name="state" {
                        @for (it, value, label, _) in SHELVES { option value=(value) selected[it == chosen] { (label) } }
                    }
                }
                (input("Aggregate type", "aggregate_type", &self.aggregate_type))
                (input("Event type", "event_type", &self.event_type))
                (input("Since, such as 2h", "since", &self.since))
                (input("Until", "until", &self.until))
                div.buttons { button { "Filter" } }
            }
        }
    }
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(address): Params<Address>,
) -> Result<Page, Failure> {
    let live = app.connection(address.outbox.as_deref())?.live()?;
    let shelf = SHELVES.into_iter().find(|(_, name, ..)| address.state.is_empty() || *name == address.state);
    let (shelf, _, _, time_heading) =
        shelf.ok_or_else(|| Failure::invalid("There is no such state. Choose one under Messages."))?;

    let rejected =
        |failure: Failure| failure.with_form(&format!("Messages in {}", live.name), address.form(&live, shelf));
    let filter = address.filter(&live, shelf).map_err(rejected)?;

    let Listed { messages, searched, next } = list::list(&live.store, &filter, address.position()?, PAGE_SIZE).await?;
    let ids: Vec<_> = messages.iter().map(|(row, _)| row.id).collect();
    let receipts = inbox::receipts(&live.store, &ids).await?;
    let owed = OwedMessages::read(&live.store, &ids).await?;

    let rows = messages.iter().map(|(row, at)| {
        vec![
            html! { a href=(message_href(&live.name, row.id)) { (name(&row.event_type)) } p.detail.id { (row.id) } },
            html! { (link::aggregate(&live.name, &row.aggregate_id)) p.detail { (name(&row.aggregate_type)) } },
            html! { (state_or_owed(&live, row, receipts.get(&row.id), &owed)) (owed_to(row, &owed)) (remark(row)) },
            time(*at),
        ]
    });
    let is_partial = next.is_some() && messages.len() < PAGE_SIZE;
    let next = next.map(|it| format!("{}:{}:{}", it.at.timestamp_micros().max(0), it.id, it.aggregate_id));
    let first = (!address.after.is_empty()).then(|| address.href(&live, ""));
    let prefill = resend::Form::of_period(&address.aggregate_type, &address.event_type, &address.since, &address.until);

    let body = html! {
        h1 { "Messages" }
        (tabs("/messages", app.connections.iter().map(|it| it.name.as_str()), &live.name))
        section.card {
            (address.form(&live, shelf))
            @if shelf == Shelf::Delivered && live.allows_all() {
                details.replay { summary { "Replay a period" } (resend::form(&app, &live, None, &prefill)) }
            }
            @if !messages.is_empty() { (table(&["Message", "Aggregate", "State", time_heading], rows)) }
            @else if !is_partial { (empty("No message matches.")) }
            @if is_partial { p.detail { "This page searched " (number(searched)) " messages. Others may match." } }
            (pager(first, next.map(|next| address.href(&live, &next)), if is_partial { "Search further" } else { "Next page" }))
        }
    };

    Ok(Page::new("/messages", "Messages", body))
}
