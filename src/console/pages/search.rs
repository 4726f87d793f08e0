//! Finds an aggregate id or a message id in every outbox and inbox.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use futures::future::join_all;
use maud::{Markup, html};
use serde::Deserialize;

use crate::config::input::message_ref::MessageRef;
use crate::config::input::name::Name;
use crate::config::input::values::bare;
use crate::console::app::App;
use crate::console::connection::Live;
use crate::console::extract::Params;
use crate::console::failure::Failure;
use crate::console::ui::layout::{Page, Tone, empty, notice, table};
use crate::console::ui::link::{self, aggregate_href, message_href};
use crate::console::ui::state::state_or_owed;
use crate::console::ui::text::{name, prose};
use crate::inspect::behind::OwedMessages;
use crate::model::target::HoldKind;
use crate::store::{Store, StoreError};
use crate::{inbox, inspect, operator, registry};

const MAX_QUERY_BYTES: usize = 2_000;
const MAX_SUGGESTIONS: usize = 10;
const MAX_PREFIXES: usize = 50;

#[derive(Deserialize)]
pub(crate) struct Address {
    #[serde(default)]
    q: String,
}

struct Hit {
    live: Arc<Live>,
    is_aggregate: bool,
    href: String,
    label: Markup,
}

/// The matches in one connection, or else aggregates that resemble the query.
struct Found {
    hits: Vec<Hit>,
    similar: Vec<Markup>,
}

pub(crate) async fn show(
    Extension(app): Extension<Arc<App>>,
    Params(Address { q }): Params<Address>,
) -> Result<Response, Failure> {
    let Some(typed) = Name::parse(&q).ok().filter(|_| q.len() <= MAX_QUERY_BYTES) else {
        return Err(Failure::invalid(format!(
            "Enter an aggregate id or a message id of up to {MAX_QUERY_BYTES} bytes."
        )));
    };

    let results = join_all(
        app.connections
            .iter()
            .map(|connection| connection.briefly(app.connections.len() == 1, |live| find(live, &typed))),
    )
    .await;
    let failures: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    let hits: Vec<_> = results.iter().flatten().flat_map(|found| &found.hits).collect();

    // The producer's page also shows the inboxes.
    let in_outboxes: Vec<_> = hits.iter().filter(|hit| !hit.live.is_inbox).collect();
    match (&hits[..], &in_outboxes[..]) {
        (_, [only]) if hits.iter().all(|hit| hit.is_aggregate) => return Ok(Redirect::to(&only.href).into_response()),
        ([only], _) if failures.is_empty() => return Ok(Redirect::to(&only.href).into_response()),
        _ => {}
    }

    let rows = hits.iter().map(|hit| {
        vec![
            html! { a href=(hit.href) { (hit.label) } },
            html! { (hit.live.name) " " span.muted { (hit.live.kind()) } },
        ]
    });
    let similar: Vec<_> = results.iter().flatten().flat_map(|found| &found.similar).take(MAX_SUGGESTIONS).collect();
    let body = html! {
        h1.long { "Search: " (name(&q)) }
        @for failure in &failures { (notice(Tone::Warning, &html! { span { strong { "Not searched. " } (prose(&failure.text)) } })) }
        section.card {
            @if hits.is_empty() {
                @if failures.is_empty() {
                    (empty("No aggregate or message has this id. Ids are case-sensitive, and sent messages may have been purged."))
                } @else { (empty("There is no match so far, but the search is incomplete.")) }
                @if !similar.is_empty() { h2 { "Similar aggregates" } ul.notes { @for link in similar { li { (link) } } } }
            } @else { (table(&["Match", "In"], rows)) }
        }
    };

    let status = failures.first().map_or(StatusCode::NOT_FOUND, |failure| failure.status);
    Ok((if hits.is_empty() { status } else { StatusCode::OK }, Page::new("", "Search", body)).into_response())
}

async fn find(live: Arc<Live>, typed: &Name) -> Result<Found, StoreError> {
    let (store, query) = (&live.store, bare(typed.typed()));
    let mut hits = Vec::new();

    // A search lists every spelling that exists.
    for id in typed.spellings() {
        if operator::has_messages(store, HoldKind::Aggregate, id).await? {
            let (href, label) = (aggregate_href(&live.name, id), html! { "Aggregate " (name(id)) });
            hits.push(Hit { live: Arc::clone(&live), is_aggregate: true, href, label });
        }
    }

    let ids = MessageRef::search(typed.typed(), store, live.is_inbox).await?;
    let receipts = inbox::receipts(store, &ids).await?;
    let owed = OwedMessages::read(store, &ids).await?;
    for row in inspect::rows(store, &ids).await? {
        let state = state_or_owed(&live, &row, receipts.get(&row.id), &owed);
        let label = html! { (name(&row.event_type)) " of " (name(&row.aggregate_id)) " " (state) };
        hits.push(Hit { live: Arc::clone(&live), is_aggregate: false, href: message_href(&live.name, row.id), label });
    }
    for (id, _) in inbox::replays(store, &ids).await?.into_iter().filter(|(_, replay)| replay.is_dropped) {
        let (href, label) = (message_href(&live.name, id), html! { "A dropped replay" });
        hits.push(Hit { live: Arc::clone(&live), is_aggregate: false, href, label });
    }

    let similar = if hits.is_empty() { similar(store, query).await? } else { Vec::new() };
    let similar = similar.iter().map(|id| html! { (link::aggregate(&live.name, id)) " " span.muted { (live.name) } });
    Ok(Found { hits, similar: similar.collect() })
}

/// Aggregates whose id is the query behind a usual prefix, such as `order-42` for `42`; then those that
/// start with it, and recent ones that contain it.
async fn similar(store: &Store, query: &str) -> Result<Vec<String>, StoreError> {
    let recent = inspect::recent_aggregates(store).await?;
    let prefixes = recent.iter().filter_map(|id| Some(&id[..=id.find(['-', '_', ':', '/', '.'])?]));
    let prefixes: BTreeSet<_> = prefixes.filter(|prefix| !prefix.contains(char::is_numeric)).collect();
    let guesses: Vec<_> = prefixes.iter().take(MAX_PREFIXES).map(|prefix| format!("{prefix}{query}")).collect();
    let mut similar = Vec::from_iter(operator::stored_aggregates(store, &guesses).await?);
    let lowercase = query.to_lowercase();
    let neighbours = registry::known(store, HoldKind::Aggregate, query).await?.into_iter();
    let starting: BTreeSet<_> = neighbours.filter(|id| id.trim().to_lowercase().starts_with(&lowercase)).collect();
    let containing: BTreeSet<_> = recent.into_iter().filter(|id| id.to_lowercase().contains(&lowercase)).collect();
    for id in starting.into_iter().chain(containing) {
        if similar.len() < MAX_SUGGESTIONS && !similar.contains(&id) {
            similar.push(id);
        }
    }
    Ok(similar)
}
