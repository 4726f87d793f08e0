//! Follows an outbox's messages into the inboxes that this console also has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use maud::{Markup, html};

use super::chain::Chain;
use crate::console::app::App;
use crate::console::connection::Live;
use crate::console::ui::layout::{Tone, chip, notice};
use crate::console::ui::link::{self, aggregate_href, message_href};
use crate::console::ui::state::{dropped, purged, remark, state, waiting_for_predecessor};
use crate::console::ui::text::{counted, name, prose, quote, time};
use crate::console::ui::waits::{repair_button, wait_notice};
use crate::inbox::effects::Effect;
use crate::inbox::{self, Receipt, Replay};
use crate::inspect;
use crate::inspect::behind::OwedMessages;
use crate::inspect::left_out::{LeftOut, left_out};
use crate::inspect::show::Row;
use crate::inspect::waits::{self, Wait};
use crate::message::{MessageId, Status};
use crate::repair::resend;
use crate::store::StoreError;

/// What one inbox has of some messages.
pub(super) struct Arrivals {
    pub(super) inbox: Arc<Live>,
    receipts: Vec<Receipt>,
    /// Those of the receipts, and of their copies.
    rows: BTreeMap<MessageId, Row>,
    /// The copies that were made in the inbox, by their originals.
    copies: Vec<(MessageId, Receipt)>,
    replays: BTreeMap<MessageId, Replay>,
    /// The messages that may be meant for it. Only `outbox.toml` can rule one out.
    meant: BTreeSet<MessageId>,
    /// Done messages that the outbox still owes it (P12).
    owed: BTreeSet<MessageId>,
    /// The messages that it lacks on purpose.
    left_out: BTreeMap<MessageId, LeftOut>,
    /// Sent messages that it lacks, although a later one has arrived from the same destination.
    lost: BTreeSet<MessageId>,
    /// The first unfinished message of the aggregate, from any source.
    pub(super) head: Option<Row>,
    pub(super) wait: Option<Wait>,
}

/// The inboxes' records of `rows`, their causes and effects, and a notice for each connection that
/// could not be read. Since `owed` was read earlier, a message that arrives meanwhile does not look lost.
pub(super) async fn follow(
    app: &App,
    live: &Live,
    aggregate: &str,
    rows: &[Row],
    owed: &OwedMessages,
    max_effects: usize,
) -> (Vec<Arrivals>, Chain, Markup) {
    let others: Vec<_> = app.connections.iter().filter(|other| !live.is_inbox && other.name != live.name).collect();

    let read = async |inbox: Arc<Live>| {
        if !inbox.is_inbox {
            return Ok(None);
        }
        let arrivals = Arrivals::read(inbox, live, aggregate, rows, owed).await?;
        Ok(arrivals.is_involved(live, rows).then_some(arrivals))
    };

    let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
    let arrivals = join_all(others.iter().map(|other| other.briefly(false, read)));
    let (results, (chain, mut failures)) = tokio::join!(arrivals, Chain::read(app, live, &ids, max_effects));

    for (other, result) in others.iter().zip(&results) {
        failures.extend(result.as_ref().err().map(|failure| (other.name.clone(), failure.text.clone())));
    }
    let notices = html! { @for text in failures.values() { (notice(Tone::Warning, &prose(text))) } };
    (results.into_iter().flatten().flatten().collect(), chain, notices)
}

pub(super) async fn head(live: &Live, aggregate: &str) -> Result<Option<Row>, StoreError> {
    match inspect::head(&live.store, aggregate).await? {
        Some(head) => inspect::show(&live.store, head.id).await,
        None => Ok(None),
    }
}

impl Arrivals {
    async fn read(
        inbox: Arc<Live>,
        outbox: &Live,
        aggregate: &str,
        sent: &[Row],
        owed: &OwedMessages,
    ) -> Result<Self, StoreError> {
        let (store, sources) = (&inbox.store, &outbox.access.sources);
        // First: a successor that arrives after the receipts were read proves nothing.
        let successors = inspect::received_successors(store, &sent.iter().collect::<Vec<_>>(), sources).await?;
        let receipts = inspect::arrivals(store, sent, sources).await?;
        let mut ids: Vec<_> = receipts.iter().map(|receipt| receipt.message_id).collect();
        let replays = inbox::replays(store, &ids).await?;
        let resent = resend::resent(store, &ids).await?;
        let copy_ids: Vec<_> = resent.iter().filter_map(|it| it.copy_id).collect();
        let mut copy_receipts = inbox::receipts(store, &copy_ids).await?;
        let copies =
            resent.iter().filter_map(|it| Some((it.message_id, copy_receipts.remove(&it.copy_id?)?))).collect();
        ids.extend(copy_ids);
        let rows = inspect::rows(store, &ids).await?.into_iter().map(|row| (row.id, row)).collect();
        let head = head(&inbox, aggregate).await?;
        let wait = waits::of_aggregate(store, aggregate).await?;
        let routes = outbox.declared.as_ref().filter(|_| inbox.declared.is_some());
        let meant = sent.iter().filter(|row| routes.is_none_or(|routes| routes.sends(row, &inbox.name)));
        let meant = meant.map(|row| row.id).collect();
        let is_owed = |id: &MessageId| owed.consumers(*id).any(|consumer| inbox.is_consumer(outbox, consumer));
        let owed = sent.iter().map(|row| row.id).filter(is_owed).collect();
        // After the wait: a message that is given up meanwhile must not look lost.
        let left_out = left_out(store, sent, sources).await?;
        let lost = BTreeSet::new();
        let mut arrivals = Self { inbox, receipts, rows, copies, replays, meant, owed, left_out, lost, head, wait };

        let lacked = |(id, successor): &(MessageId, MessageId)| {
            sent.iter().find(|row| row.id == *id && arrivals.lacks(row)).map(|row| (row, *successor))
        };
        let overtaken: Vec<_> = successors.iter().filter_map(lacked).collect();
        let later = inspect::rows(&outbox.store, &overtaken.iter().map(|(_, id)| *id).collect::<Vec<_>>()).await?;
        let took_same_way =
            |row: &Row, id| later.iter().any(|it| it.id == id && it.aggregate_type == row.aggregate_type);
        arrivals.lost =
            overtaken.into_iter().filter(|(row, id)| took_same_way(row, *id)).map(|(row, _)| row.id).collect();
        Ok(arrivals)
    }

    /// False if the file sends none of these messages here, and none has arrived by an earlier route.
    fn is_involved(&self, outbox: &Live, sent: &[Row]) -> bool {
        let is_reader = outbox.declared.as_ref().is_none_or(|it| it.readers.contains_key(&self.inbox.name));
        // All messages can be purged, while one still waits in the inbox.
        let may_have_purged = sent.is_empty() && (is_reader || self.inbox.declared.is_none());
        may_have_purged || !self.meant.is_empty() || !self.owed.is_empty() || !self.receipts.is_empty()
    }

    pub(super) fn has_loss(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Whether the message was sent, has no record here, and may still arrive.
    pub(super) fn awaits(&self, sent: &Row) -> bool {
        self.lacks(sent) && !self.lost.contains(&sent.id)
    }

    /// Names the messages that this inbox waits for or has lost, and leads to the repair.
    pub(super) fn loss(&self, app: &App, outbox: &Live, aggregate: &str) -> Markup {
        if self.wait.is_some() {
            return wait_notice(app, &self.inbox, self.wait.as_slice(), 1);
        }

        let body = html! {
            span {
                strong { (counted(self.lost.len(), "message")) " lost on the way to " (self.inbox.name) "." }
                " A later one has arrived, so nothing is still in flight. Resend what is missing, unless the "
                "consumer's subscription filters it out. It then takes its place, unless a later one was tried."
            }
            @if self.inbox.repair_planner().is_some() { (repair_button(app, &self.inbox, "Repair")) }
            @else if outbox.allows_all() { a.button href={ (aggregate_href(&outbox.name, aggregate)) "#resend" } { "Repair" } }
            @else { p.detail { "A resend needs the operator role." } }
        };
        html! { @if self.has_loss() { (notice(Tone::Bad, &body)) } }
    }

    /// Whether the message was sent, may be meant for this inbox, and has no record in it.
    fn lacks(&self, sent: &Row) -> bool {
        let id = sent.id.to_string();
        let was_sent = sent.status == Status::Done && sent.skip_reason.is_none() && !self.owed.contains(&sent.id);
        let is_wanted = self.meant.contains(&sent.id) && !self.left_out.contains_key(&sent.id);
        was_sent && is_wanted && self.receipts.iter().all(|it| it.producer_id != id)
    }

    /// What became of one message in this inbox.
    pub(super) fn cell(&self, sent: &Row) -> Markup {
        let id = sent.id.to_string();
        let receipts: Vec<_> = self.receipts.iter().filter(|receipt| receipt.producer_id == id).collect();

        html! {
            @for receipt in &receipts {
                @match (self.rows.get(&receipt.message_id), self.replays.get(&receipt.message_id)) {
                    (Some(row), _) if self.wait.as_ref().is_some_and(|wait| wait.message_id == row.id) => {
                        a.plain href=(message_href(&self.inbox.name, row.id)) { (waiting_for_predecessor()) }
                    }
                    (Some(row), _) => {
                        a.plain href=(message_href(&self.inbox.name, row.id)) { (state(&self.inbox, row, Some(receipt))) }
                        (remark(row))
                    }
                    (None, Some(replay)) if replay.is_dropped => (dropped(&self.inbox.name, replay.original_id)),
                    (None, _) => (purged(Some(receipt.effect))),
                }
                (receipt_times(receipt))
                @for (_, copy) in self.copies.iter().filter(|(original, _)| *original == receipt.message_id) {
                    @if let Some(row) = self.rows.get(&copy.message_id) {
                        p.detail {
                            "copied as " (link::message(&self.inbox.name, row.id)) " " (state(&self.inbox, row, Some(copy)))
                        }
                        (remark(row))
                    }
                }
            }
            @if self.lost.contains(&sent.id) { (chip(Tone::Bad, "Lost")) }
            @else if let Some(why) = self.left_out.get(&sent.id).filter(|_| receipts.is_empty()) { (explanation(why)) }
            @else if receipts.is_empty() && self.owed.contains(&sent.id) { (chip(Tone::Warning, "Owed")) }
            @else if self.lacks(sent) { (chip(Tone::Neutral, "No record")) } @else if receipts.is_empty() { span.muted { "–" } }
        }
    }
}

fn explanation(why: &LeftOut) -> Markup {
    html! {
        @match why {
            LeftOut::GivenUp { by, at, reason } => {
                (chip(Tone::Warning, "Given up"))
                p.detail { "by " (name(by)) ": " (quote(reason)) }
                p.detail { (time(*at)) }
            }
            LeftOut::Discarded => (chip(Tone::Neutral, "Discarded")),
            LeftOut::Excluded => (chip(Tone::Neutral, "Excluded")),
        }
    }
}

fn receipt_times(receipt: &Receipt) -> Markup {
    html! {
        p.detail { "received " (time(receipt.received_at)) }
        @if let Some(at) = receipt.applied_at { p.detail { @if receipt.effect == Effect::Applied { "applied " } @else { "recorded " } (time(at)) } }
    }
}
