//! The link: an attribute by which a message names its predecessor, so that an inbox notices a loss (P10).
//!
//! The predecessor is the nearest earlier message of the aggregate that went to the same destination under the same
//! source, and was not skipped. A counter would need a row for each aggregate, and could not leave those out.
//!
//! When an aggregate type moves from one SQS queue to another, the link crosses: it names the predecessor with its
//! former queue. An inbox that has read that queue waits, so the move needs no hold.
//!
//! A message's link is its reserved header until its [entry](crate::publisher::entry) is made. `docs/reference/routes.md` has
//! the format, and the SQL function `outbox_follow_links` reads it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

use crate::message::{LINK_HEADER, Message, MessageId};
use crate::publisher::Destination;
use crate::store::executor::StoreExecutor;
use crate::store::{StoreError, failed};

/// How many done messages of an aggregate are searched for the predecessor (P8).
const LOOK_BACK: i64 = 32;

/// Longer types are left out, so that a link fits the bytes that an enqueue reserves for it. A former queue counts
/// against this limit too.
const MAX_TYPE_BYTES: usize = 256;

/// In place of `queue`: the message shares its request with its predecessor.
const RUN: &str = "run";

/// A space separates the fields, and an SNS filter drops a message whose attribute has a quote or a backslash.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'\\').add(b'%');

/// Where a message goes.
type Route = Arc<dyn Fn(&Message) -> Option<Destination> + Send + Sync>;

/// Gives links to the messages whose destinations [have them](Destination::link_source).
#[derive(Clone)]
pub(crate) struct Linker {
    route: Route,
    /// The label of each aggregate type's SQS queue, and under `""` that of all other types.
    queues: Value,
    /// How long a dispatcher's record of its source outlasts it.
    lease: Duration,
    /// By aggregate, the last linked message to each destination. The table may not show it as done yet.
    last_linked: HashMap<String, HashMap<Destination, Predecessor>>,
}

#[derive(Clone, Debug)]
struct Predecessor {
    id: MessageId,
    first_tried_at: DateTime<Utc>,
    aggregate_type: String,
    event_type: String,
    /// Set if it went to another queue than its successor does.
    former_queue: Option<String>,
}

impl Linker {
    pub(crate) fn new(
        route: impl Fn(&Message) -> Option<Destination> + Send + Sync + 'static,
        lease: Duration,
    ) -> Self {
        Self { route: Arc::new(route), queues: Value::Null, lease, last_linked: HashMap::new() }
    }

    /// Lets links cross from a former queue of an aggregate type to the one that it has in these routes.
    pub(crate) fn following_moves(self, routes: &[(Option<String>, Destination)]) -> Self {
        let queues = routes.iter().map(|(aggregate_type, destination)| {
            let queue = (!is_topic(destination)).then(|| destination.label());
            (aggregate_type.clone().unwrap_or_default(), queue)
        });
        Self { queues: queues.collect(), ..self }
    }

    /// Whether any of these messages gets a link.
    pub(crate) fn applies_to(&self, messages: &[Message]) -> bool {
        messages.iter().any(|message| self.destination(message).is_some())
    }

    /// Links messages that follow the ones of earlier calls, unless their aggregate was [forgotten](Self::retain).
    /// Those of one aggregate must be in order.
    pub(crate) async fn link(&mut self, outbox: StoreExecutor<'_>, messages: &mut [Message]) -> Result<(), StoreError> {
        let mut routed: Vec<_> =
            messages.iter_mut().filter_map(|message| Some((self.destination(message)?, message))).collect();
        // One dispatcher has one source.
        let Some(source) = routed.first().and_then(|(to, _)| to.link_source().map(str::to_owned)) else {
            return Ok(());
        };
        let (ids, labels): (Vec<_>, Vec<_>) = routed.iter().map(|(to, message)| (message.id, to.label())).unzip();

        let query = sqlx::query_file!(
            "src/publisher/link/sql/predecessors.sql",
            &ids,
            &labels as &[&str],
            source,
            self.lease.as_secs_f64(),
            LOOK_BACK,
            self.queues
        );
        let rows = query.fetch_all(outbox).await.map_err(failed("find the predecessors"))?;
        let mut rows: HashMap<_, _> = rows.into_iter().map(|row| (row.id, row)).collect();

        for (destination, message) in &mut routed {
            let Some(row) = rows.remove(&message.id) else { continue };
            let last_done = (|| {
                Some(Predecessor {
                    id: row.previous_id?,
                    first_tried_at: row.previous_first_tried_at?,
                    aggregate_type: row.previous_aggregate_type?,
                    event_type: row.previous_event_type?,
                    former_queue: row.former_queue,
                })
            })();

            let own = Predecessor {
                id: message.id,
                first_tried_at: row.first_tried_at,
                aggregate_type: message.aggregate_type.clone(),
                event_type: message.event_type.clone(),
                former_queue: None,
            };
            let of_aggregate = self.last_linked.entry(message.aggregate_id.clone()).or_default();
            let last_linked = of_aggregate.insert(destination.clone(), own).filter(|last| last.id < message.id);

            // After an order gap, a done message can stand between two that are sent together.
            let predecessor = last_done.into_iter().chain(last_linked).max_by_key(|it| it.id);
            let link = format(&source, message.id, destination, predecessor.as_ref());
            message.set_header(LINK_HEADER, Some(&link));
        }
        Ok(())
    }

    /// Forgets the linked messages of all other aggregates. Their next predecessors come from the table.
    pub(crate) fn retain(&mut self, mut is_continued: impl FnMut(&str) -> bool) {
        self.last_linked.retain(|aggregate, _| is_continued(aggregate));
    }

    /// Forgets the linked messages of the aggregates that begin anew with these.
    pub(crate) fn restart(&mut self, heads: &[Message]) {
        for message in heads {
            self.last_linked.remove(&message.aggregate_id);
        }
    }

    fn destination(&self, message: &Message) -> Option<Destination> {
        (self.route)(message).filter(|destination| destination.link_source().is_some())
    }
}

/// Marks each message of a request to a queue that follows an earlier one of its aggregate. The queue may accept it
/// and refuse that one, so its inbox must wait whatever its settings.
pub(crate) fn mark_runs(request: &mut [Message]) {
    let runs = request.chunk_by_mut(|one, next| one.aggregate_id == next.aggregate_id);
    for message in runs.flat_map(|run| &mut run[1..]) {
        set_way(message, RUN);
    }
}

/// Whether its predecessor was to share its request, which is safe only if the link is sent.
pub(crate) fn is_in_run(message: &Message) -> bool {
    link_of(message).is_some_and(|link| link.split(' ').nth(1) == Some(RUN))
}

/// Makes a linked message the notice that it was skipped. An inbox counts that as its arrival, and stores nothing.
pub(crate) fn mark_as_notice(message: &mut Message) {
    "outbox:skipped".clone_into(&mut message.event_type);
    set_way(message, "skip");
}

fn set_way(message: &mut Message, way: &str) {
    if let Some(link) = link_of(message) {
        message.set_header(LINK_HEADER, Some(&link.replacen(" queue ", &format!(" {way} "), 1)));
    }
}

pub(crate) fn link_of(message: &Message) -> Option<String> {
    let headers = message.headers_json.contains(LINK_HEADER).then(|| message.headers())?.ok()?;
    headers.into_iter().find_map(|(name, value)| (name == LINK_HEADER).then_some(value))
}

fn is_topic(destination: &Destination) -> bool {
    destination.label().starts_with("sns:")
}

fn format(source: &str, id: MessageId, destination: &Destination, predecessor: Option<&Predecessor>) -> String {
    let encoded = |text| utf8_percent_encode(text, ENCODED);
    let way = if is_topic(destination) { "topic" } else { "queue" };
    let own = format!("{}-{id} {way} -", encoded(source));
    let Some(Predecessor { id, first_tried_at, aggregate_type, event_type, former_queue }) = predecessor else {
        return own;
    };

    let tried_at = first_tried_at.timestamp_micros().max(0);
    let types = format!(" {} {}", encoded(aggregate_type), encoded(event_type));
    let Some(queue) = former_queue else {
        let types = if types.len() <= MAX_TYPE_BYTES { &types } else { "" };
        return format!("{own} {id} {tried_at}{types}");
    };

    // A reader that ignores the last two fields would expect the predecessor on its own queue. The time 0 tells
    // such a reader that the predecessor is from before its first read.
    let queue = format!(" {}", encoded(queue));
    let types = if types.len() + queue.len() <= MAX_TYPE_BYTES { &types } else { " - -" };
    format!("{own} {id} 0{types}{queue} {tried_at}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::validation::LINK_RESERVE_BYTES;
    use crate::message::validation::preflight::MAX_SOURCE_BYTES;

    const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000:events.fifo";

    fn predecessor(id: MessageId, event_type: &str) -> Predecessor {
        let first_tried_at = DateTime::from_timestamp_micros(1_799_120_000_000_000).unwrap();
        let (aggregate_type, event_type) = ("order".to_owned(), event_type.to_owned());
        Predecessor { id, first_tried_at, aggregate_type, event_type, former_queue: None }
    }

    #[test]
    fn the_first_message_of_an_aggregate_names_only_itself() {
        assert_eq!(format("shop", 17, &Destination::new("https://sqs/1/orders.fifo"), None), "shop-17 queue -");
    }

    #[test]
    fn a_link_has_no_character_that_a_topics_filter_drops() {
        let link = format("a\"b", 17, &Destination::new(TOPIC), Some(&predecessor(12, "5% \\🎁")));
        assert_eq!(link, "a%22b-17 topic - 12 1799120000000000 order 5%25%20%5C%F0%9F%8E%81");
    }

    #[test]
    fn a_former_queue_keeps_its_place_if_the_types_are_left_out() {
        let moved = Predecessor { former_queue: Some("old.fifo".to_owned()), ..predecessor(12, &"e".repeat(300)) };
        let link = format("shop", 17, &Destination::new("https://sqs/1/new.fifo"), Some(&moved));
        assert_eq!(link, "shop-17 queue - 12 0 - - old.fifo 1799120000000000");
    }

    #[test]
    fn a_link_fits_the_bytes_that_are_reserved_for_it() {
        let source = "s".repeat(MAX_SOURCE_BYTES);
        let longest_queue = format!("{}.fifo", "q".repeat(75));
        let lengths = (1..=MAX_TYPE_BYTES).chain([100_000]);
        for (length, former_queue) in lengths.flat_map(|n| [(n, None), (n, Some(longest_queue.clone()))]) {
            let predecessor = Predecessor { former_queue, ..predecessor(MessageId::MAX - 1, &"e".repeat(length)) };
            let link = format(&source, MessageId::MAX, &Destination::new(TOPIC), Some(&predecessor));
            let attribute = ["outbox-link", "String", &link, "2027-01-31T08:00:00.000000Z"].concat();
            assert!(attribute.len() <= LINK_RESERVE_BYTES, "{link}");
        }
    }
}
