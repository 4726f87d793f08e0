//! The audit log, as a page and as CSV.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use chrono::SecondsFormat;
use futures::future::join_all;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use maud::{Markup, html};
use serde::Deserialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::input::message_ref::MessageRef;
use crate::config::input::name::Name;
use crate::console::app::App;
use crate::console::connection::Live;
use crate::console::extract::Params;
use crate::console::failure::Failure;
use crate::console::ui::form::input;
use crate::console::ui::layout::{Page, Tone, empty, notice, table, tabs};
use crate::console::ui::link::{self, href, pager};
use crate::console::ui::text::{name, prose, quote, time};
use crate::display::consumers::change;
use crate::display::sentence::sentence;
use crate::inspect;
use crate::inspect::audit::{Answered, AuditFilter};
use crate::message::MessageId;

const PAGE_SIZE: u32 = 50;
const EXPORT_PAGE_SIZE: u32 = 1_000;
const EXPORT_PAGE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Address {
    outbox: Option<String>,
    aggregate: Option<String>,
    /// As `outbox audit --message` takes it.
    message: Option<String>,
    before: Option<i64>,
}

impl Address {
    async fn message(&self, live: &Live) -> Result<Option<MessageId>, Failure> {
        let Some(text) = &self.message else { return Ok(None) };
        let id = MessageRef::parse(text).map_err(Failure::invalid)?.resolve(&live.store).await;
        id.map(Some).map_err(|error| Failure::invalid(sentence(&error)))
    }

    async fn aggregate(&self, live: &Live) -> Result<Option<String>, Failure> {
        let Some(name) = self.aggregate.as_deref().and_then(|text| Name::parse(text).ok()) else { return Ok(None) };
        Ok(Some(name.resolve_audited(&live.store).await?))
    }

    fn filter(&self, message: Option<MessageId>) -> AuditFilter<'_> {
        AuditFilter { before: self.before, message, aggregate: self.aggregate.as_deref() }
    }

    fn href(&self, path: &str, outbox: &str, before: Option<i64>) -> String {
        let [aggregate, message] = [&self.aggregate, &self.message].map(|text| text.as_deref().unwrap_or_default());
        let before = before.map_or_default(|id| id.to_string());
        href(path, &[("outbox", outbox), ("aggregate", aggregate), ("message", message), ("before", &before)])
    }
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(address): Params<Address>,
) -> Result<Response, Failure> {
    let connection = app.connection(address.outbox.as_deref())?;
    let listed = async { list(&app, &*connection.live()?, &address).await }.await;
    let body = html! {
        h1 { "Audit log" }
        p.lead { "Every action from the console and the command line, newest first." }
        (tabs("/audit", app.connections.iter().map(|it| it.name.as_str()), &connection.name))
        form.filters action=(link::to("/audit")) aria-label="Filters" {
            input type="hidden" name="outbox" value=(connection.name);
            (input("Aggregate id", "aggregate", address.aggregate.as_deref().unwrap_or_default()))
            (input("Message id", "message", address.message.as_deref().unwrap_or_default()))
            div.buttons {
                button { "Filter" }
                a.button href=(address.href("/audit.csv", &connection.name, None)) { "Download CSV" }
            }
        }
        @if address.aggregate.as_deref().is_some_and(|name| !name.is_empty()) {
            p.muted { "An aggregate's unordered messages are left out: filter by their own ids." }
        }
        section.card { @match &listed { Ok(listed) => (listed), Err(failure) => (notice(Tone::Bad, &prose(&failure.text))) } }
    };
    Ok((listed.err().map_or_default(|failure| failure.status), Page::new("/audit", "Audit log", body)).into_response())
}

async fn list(app: &App, live: &Live, address: &Address) -> Result<Markup, Failure> {
    let (message, aggregate) = (address.message(live).await?, address.aggregate(live).await?);
    let filter = AuditFilter { aggregate: aggregate.as_deref(), ..address.filter(message) };
    let mut page = inspect::audit(&live.store, filter, PAGE_SIZE + 1).await?;
    let has_more = page.len() > PAGE_SIZE as usize;
    page.truncate(PAGE_SIZE as usize);
    let next = page.last().filter(|_| has_more).map(|last| address.href("/audit", &live.name, Some(last.id)));

    let whole_aggregate = aggregate.as_deref().filter(|_| message.is_none() && address.before.is_none());
    let repairs = if let Some(aggregate) = whole_aggregate {
        repairs(app, live, aggregate).await
    } else {
        html! {}
    };
    Ok(html! {
        @if page.is_empty() { (empty("No entries.")) } @else { (entries(live, &page)) }
        (pager(address.before.map(|_| address.href("/audit", &live.name, None)), next, "Older entries"))
        (repairs)
    })
}

/// An inbox's repairs are audited at its producers. These are the ones among the aggregate's newest entries there.
async fn repairs(app: &App, inbox: &Live, aggregate: &str) -> Markup {
    let filter = AuditFilter { aggregate: Some(aggregate), ..AuditFilter::default() };
    let sections = app.producers(inbox).map(async |producer| {
        let read = async |producer: Arc<Live>| inspect::audit(&producer.store, filter, PAGE_SIZE).await;
        let mut resends = app.connection(Some(&producer.name))?.briefly(false, read).await?;
        resends.retain(|entry| entry.action == "resend");
        Ok::<_, Failure>(html! {
            @if !resends.is_empty() { h2 { "Repairs and resends in the log of " (producer.name) } (entries(&producer, &resends)) }
        })
    });

    let sections = join_all(sections).await;
    html! {
        @for section in sections {
            (section.unwrap_or_else(|failure| notice(Tone::Warning, &prose(&failure.text))))
        }
    }
}

pub(super) fn entries(live: &Live, entries: &[Answered]) -> Markup {
    let rows = entries.iter().map(|entry| {
        let message = entry.name.parse().ok().filter(|_| ["message", "payload"].contains(&entry.kind.as_str()));
        vec![
            time(entry.answered_at),
            html! { (name(&entry.answered_by)) @if let Some(login) = &entry.login { p.detail { "role " (name(login)) } } },
            html! { strong { (entry.action) } " " (entry.kind.replace('_', " ")) },
            html! {
                @if let Some(aggregate) = &entry.aggregate_id { (link::aggregate(&live.name, aggregate)) }
                @if let Some(id) = message { p.detail { (link::message(&live.name, id)) } }
                @else if entry.aggregate_id.as_ref() != Some(&entry.name) { p { (name(&entry.name)) } }
                @if let Some(change) = change(entry) { p.detail { (quote(&change)) } }
            },
            quote(entry.reason.as_deref().unwrap_or("–")),
        ]
    });
    table(&["When", "By", "Action", "Target", "Reason"], rows)
}

/// Streams every matching entry. A failure aborts the download, so a partial file is never complete.
pub(crate) async fn export(
    Extension(app): Extension<Arc<App>>,
    Params(address): Params<Address>,
) -> Result<Response, Failure> {
    let live = app.connection(address.outbox.as_deref())?.live()?;
    let file = format!("attachment; filename=\"audit-{}.csv\"", live.name);
    let message = address.message(&live).await?;
    let address = Address { aggregate: address.aggregate(&live).await?, ..address };
    let pages = stream::try_unfold((live, address), move |(live, address)| async move {
        let page = timeout(EXPORT_PAGE_TIMEOUT, inspect::audit(&live.store, address.filter(message), EXPORT_PAGE_SIZE))
            .await??;
        let rest = page.last().map(|last| (live, Address { before: Some(last.id), ..address }));
        anyhow::Ok(rest.map(|rest| (page, rest)))
    });

    // A page takes as long to format as to read, so the two overlap.
    let formatted = pages.map_ok(|page| spawn_blocking(move || lines(&page)).err_into()).try_buffered(2);
    let body = Body::from_stream(stream::iter([Ok(HEADER.to_owned())]).chain(formatted));
    Ok(([(CONTENT_TYPE, "text/csv; charset=utf-8"), (CONTENT_DISPOSITION, &file)], body).into_response())
}

/// The byte order mark makes Excel read UTF-8.
const HEADER: &str = "\u{feff}id,at,by,login,action,kind,name,aggregate_id,reason,before,after\r\n";

fn lines(entries: &[Answered]) -> String {
    let mut csv = String::new();
    for entry in entries {
        write_line(&mut csv, entry);
    }
    csv
}

fn write_line(csv: &mut String, entry: &Answered) {
    let cells = [
        &entry.id.to_string(),
        &entry.answered_at.to_rfc3339_opts(SecondsFormat::Micros, true),
        &entry.answered_by,
        entry.login.as_deref().unwrap_or_default(),
        &entry.action,
        &entry.kind,
        &entry.name,
        entry.aggregate_id.as_deref().unwrap_or_default(),
        entry.reason.as_deref().unwrap_or_default(),
        &entry.before.to_string(),
        &entry.after.to_string(),
    ];
    for (place, text) in cells.into_iter().enumerate() {
        if place > 0 {
            csv.push(',');
        }
        write_cell(csv, text);
    }
    csv.push_str("\r\n");
}

/// A leading apostrophe stops formulas, and keeps 16-digit ids from being rounded.
///
/// A spreadsheet that expects another separator ignores the quotes, and starts a cell at a
/// semicolon, tab or line break. A formula there gets an apostrophe too.
fn write_cell(csv: &mut String, text: &str) {
    if text.is_empty() {
        return;
    }

    csv.push_str("\"'");
    for part in text.split_inclusive([';', '\t', '\n', '\r']) {
        let is_formula = part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        if is_formula && !csv.ends_with('\'') {
            csv.push('\'');
        }
        for piece in part.split_inclusive('"') {
            csv.push_str(piece);
            if piece.ends_with('"') {
                csv.push('"');
            }
        }
    }
    csv.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_can_start_a_formula_or_a_number() {
        let cells = ["=1+1", "1798222222222222", "a;=1; b\n\"@x", "größe, 注文", ""].map(|text| {
            let mut cell = String::new();
            write_cell(&mut cell, text);
            cell
        });
        assert_eq!(cells, ["\"'=1+1\"", "\"'1798222222222222\"", "\"'a;'=1; b\n'\"\"@x\"", "\"'größe, 注文\"", ""]);
    }
}
