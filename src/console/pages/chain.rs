//! Links a message to its cause and its effects, and a replay to its original.

use std::collections::BTreeMap;
use std::sync::Arc;

use maud::{Markup, html};

use crate::console::app::App;
use crate::console::connection::{Live, MAX_LOOKUP_TIMEOUT};
use crate::console::ui::diff::changes;
use crate::console::ui::layout::{empty, table};
use crate::console::ui::link::{self, message_href};
use crate::console::ui::state::{dropped, purged, remark, state};
use crate::console::ui::text::name;
use crate::inspect::chain::{self, Identity, Installation, Linked, Links, Record, Replayed};
use crate::message::MessageId;
use crate::operator::Viewed;

/// The links of some messages of one outbox or inbox.
pub(super) struct Chain {
    links: BTreeMap<MessageId, Links>,
    connections: Vec<Arc<Live>>,
}

impl Chain {
    /// Also returns why each connection that is left out could not be read, by its name.
    pub(super) async fn read(
        app: &App,
        live: &Live,
        ids: &[MessageId],
        max_effects: usize,
    ) -> (Self, BTreeMap<String, String>) {
        let (mut connections, mut failures) = (Vec::new(), BTreeMap::new());
        for connection in &app.connections {
            match connection.live() {
                Ok(live) => connections.push(live),
                Err(failure) => {
                    failures.insert(connection.name.clone(), failure.text);
                }
            }
        }

        let others: Vec<_> = connections.iter().filter(|it| it.name != live.name).map(|it| it.installation()).collect();
        // The page waits for its own database anyway.
        let own = Installation { timeout: MAX_LOOKUP_TIMEOUT, ..live.installation() };
        let (links, not_searched) = chain::links(&own, &others, ids, max_effects).await;

        for it in not_searched {
            failures
                .insert(it.name.clone(), format!("{} was not searched for causes and effects: {}", it.name, it.error));
        }
        (Self { links, connections }, failures)
    }

    pub(super) fn has_effects(&self) -> bool {
        self.links.values().any(|links| !links.effects.is_empty())
    }

    /// A line of the timeline.
    pub(super) fn cause(&self, id: MessageId) -> Markup {
        let cause = self.links.get(&id).and_then(|links| links.cause.as_ref());
        html! { @if let Some(cause) = cause { p.detail { "caused by " (title(cause)) } } }
    }

    /// A cell of the timeline.
    pub(super) fn effects(&self, outbox: &str, id: MessageId) -> Markup {
        let links = self.links.get(&id).filter(|links| !links.effects.is_empty());
        let Some(links) = links else { return html! { span.muted { "–" } } };
        html! {
            @for effect in &links.effects {
                div { (title(effect)) (self.states(&effect.records)) }
            }
            @if links.has_more_effects { p.detail { a href={ (message_href(outbox, id)) "#chain" } { "More effects" } } }
        }
    }

    /// A section of the message's page, if it has a cause or effects.
    pub(super) fn section(&self, id: MessageId) -> Markup {
        let links = self.links.get(&id).filter(|links| links.cause.is_some() || !links.effects.is_empty());
        let Some(links) = links else { return html! {} };
        let cause = links.cause.iter().map(|it| ("Cause", it));
        let rows = cause.chain(links.effects.iter().map(|it| ("Effect", it))).map(|(link, it)| {
            let states = if it.records.is_empty() {
                html! { span.muted { "No connected outbox or inbox has it." } }
            } else {
                self.states(&it.records)
            };
            vec![html! { (link) }, title(it), states]
        });
        html! {
            section.card #chain {
                h2 { "Cause and effects" }
                (table(&["Link", "Message", "State"], rows))
                @if links.has_more_effects { p.detail { "It has more effects than these " (links.effects.len()) "." } }
            }
        }
    }

    /// Entries of a received message's details, which lead to its producer's outbox.
    pub(super) fn origin(&self, id: MessageId) -> Markup {
        let records = self.links.get(&id).into_iter().flat_map(|links| &links.elsewhere);
        html! {
            @for record in records.filter(|it| it.received.is_none()) {
                dt { "From " (record.installation) } dd { (self.state(record)) }
            }
        }
    }

    fn states(&self, records: &[Record]) -> Markup {
        html! {
            @for record in records {
                p.detail { (record.installation) " " (self.state(record)) }
                @if let Some(row) = &record.message { (remark(row)) }
            }
        }
    }

    fn state(&self, record: &Record) -> Markup {
        let live = self.connections.iter().find(|it| it.name == record.installation);
        html! {
            @match (live.zip(record.message.as_ref()), record.dropped_as_replay_of) {
                (Some((live, row)), _) => {
                    a.plain href=(message_href(&live.name, row.id)) { (state(live, row, record.received.as_ref())) }
                }
                (None, Some(original)) => (dropped(&record.installation, original)),
                (None, None) => (purged(record.received.as_ref().map(|it| it.effect))),
            }
        }
    }
}

/// Event and aggregate, as links to the first outbox or inbox that still has the message.
fn title(linked: &Linked) -> Markup {
    let Identity { source, producer_id } = &linked.identity;
    let stored = linked.records.iter().find_map(|it| Some((&it.installation, it.message.as_ref()?)));
    html! {
        @if let Some((outbox, row)) = stored {
            a href=(message_href(outbox, row.id)) { (name(&row.event_type)) } " of " (link::aggregate(outbox, &row.aggregate_id))
        } @else { span.id { (name(&format!("{source}/{producer_id}"))) } }
    }
}

/// A section of a replay's page. `contents` are those of the original and of the replay.
pub(super) fn replay(live: &Live, original: &Replayed, contents: Option<(&Viewed, &Viewed)>) -> Markup {
    html! {
        section.card #replay {
            h2 { "Replay" }
            p {
                "Its cause was handled again. The first version is message "
                @if let Some(row) = &original.message {
                    (link::message(&live.name, row.id)) ": " (name(&row.event_type)) " of "
                    (link::aggregate(&live.name, &row.aggregate_id)) " " (state(live, row, original.received.as_ref()))
                } @else {
                    span.id { (original.id) } " " (purged(original.received.as_ref().map(|it| it.effect)))
                }
            }
            @match contents {
                Some((old, new)) => (comparison(old, new)),
                None if original.message.is_none() => (empty("The original was purged, so it cannot be compared.")),
                None => p.muted { "An operator can compare the two by showing the payload." },
            }
        }
    }
}

fn comparison(old: &Viewed, new: &Viewed) -> Markup {
    html! {
        @match (&old.payload, &new.payload) {
            (None, _) => (empty("The original was erased, so it cannot be compared.")),
            (_, None) => (empty("The replay was erased, so it cannot be compared.")),
            (Some(old_payload), Some(new_payload)) => {
                p.detail { "Lines with - are the original's, and lines with + this message's." }
                @if old_payload == new_payload { p { "The payloads are equal." } }
                @else { (changes("Payload", old_payload, new_payload)) }
                (changes("Headers", &old.headers, &new.headers))
            }
        }
    }
}
