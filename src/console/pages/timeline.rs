//! Follows an outbox's messages into the inboxes that this console also has.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use maud::{Markup, html};

use crate::console::app::App;
use crate::console::connection::Live;
use crate::console::failure::Failure;
use crate::console::ui::layout::{Tone, chip, notice};
use crate::console::ui::link::message_href;
use crate::console::ui::state::{remark, state};
use crate::console::ui::text::{prose, time};
use crate::inbox::Receipt;
use crate::inbox::effects::Effect;
use crate::inspect;
use crate::inspect::show::Row;
use crate::message::{MessageId, Status};
use crate::store::StoreError;

/// What one inbox has of some messages.
pub(super) struct Arrivals {
    pub(super) inbox: Arc<Live>,
    receipts: Vec<Receipt>,
    rows: BTreeMap<MessageId, Row>,
    /// The first unfinished message of the aggregate, from any source.
    pub(super) head: Option<Row>,
}

/// The inboxes' records of `sent`, and a notice for each connection that could not be read.
pub(super) async fn arrivals(app: &App, outbox: &Live, aggregate: &str, sent: &[Row]) -> (Vec<Arrivals>, Markup) {
    let others = app.connections.iter().filter(|other| !outbox.is_inbox && other.name != outbox.name);
    let read = async |inbox: Arc<Live>| {
        if !inbox.is_inbox {
            return Ok(None);
        }
        let receipts = inspect::arrivals(&inbox.store, sent, &outbox.access.sources).await?;
        let ids: Vec<_> = receipts.iter().map(|receipt| receipt.message_id).collect();
        let rows = inspect::rows(&inbox.store, &ids).await?.into_iter().map(|row| (row.id, row)).collect();
        Ok(Some(Arrivals { head: head(&inbox, aggregate).await?, inbox, receipts, rows }))
    };
    let results = join_all(others.map(|other| other.briefly(false, read))).await;
    let failures: Vec<&Failure> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    let notices = html! { @for failure in failures { (notice(Tone::Warning, &prose(&failure.text))) } };
    (results.into_iter().flatten().flatten().collect(), notices)
}

pub(super) async fn head(live: &Live, aggregate: &str) -> Result<Option<Row>, StoreError> {
    match inspect::head(&live.store, aggregate).await? {
        Some(head) => inspect::show(&live.store, head.id).await,
        None => Ok(None),
    }
}

impl Arrivals {
    /// Whether the message was sent, and this inbox has no record of it.
    pub(super) fn lacks(&self, sent: &Row) -> bool {
        let id = sent.id.to_string();
        sent.status == Status::Done && sent.skip_reason.is_none() && self.receipts.iter().all(|it| it.producer_id != id)
    }

    /// What became of one message in this inbox.
    pub(super) fn cell(&self, sent: &Row) -> Markup {
        let id = sent.id.to_string();
        let receipts: Vec<_> = self.receipts.iter().filter(|receipt| receipt.producer_id == id).collect();
        html! {
            @for receipt in &receipts {
                @match (self.rows.get(&receipt.message_id), receipt.effect) {
                    (Some(row), _) => {
                        a.plain href=(message_href(&self.inbox.name, row.id)) { (state(&self.inbox, row, Some(receipt))) }
                        (remark(row))
                    }
                    (None, Effect::Applied) => (chip(Tone::Good, "Applied")),
                    (None, _) => (chip(Tone::Neutral, "Received, then purged")),
                }
                (receipt_times(receipt))
            }
            @if self.lacks(sent) { (chip(Tone::Neutral, "No record")) } @else if receipts.is_empty() { span.muted { "–" } }
        }
    }
}

fn receipt_times(receipt: &Receipt) -> Markup {
    html! {
        p.detail { "received " (time(receipt.received_at)) }
        @if let Some(at) = receipt.applied_at { p.detail { @if receipt.effect == Effect::Applied { "applied " } @else { "recorded " } (time(at)) } }
    }
}
