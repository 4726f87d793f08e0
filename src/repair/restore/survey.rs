//! Decides which of an outbox's messages are meant for one consumer. No I/O.
//!
//! The [`Expectation`] says that, as far as the record of consumers and the file know. A message that is
//! backfilled into the wrong inbox cannot be taken back. So any other counts only if the consumer has
//! received some that went the same way, or [waits](Waits) for one. Anything else is a question for the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};

use self::order::Order;
use self::takeover::TakenOver;
use super::report::listed;
use super::request::Filter;
use super::syntax::Syntax;
use crate::message::MessageId;
use crate::model::event_type::{covers, unversioned};
use crate::model::locator::Locator;
use crate::repair::reconcile::waits::{Awaited, Waits};
use crate::repair::reconcile::{Expectation, Intent, MessageStanding, Observation, UNRECORDED, Written, reaches};
use crate::transport::Kind;
use crate::transport::inbox::members;
use crate::transport::sns::subscriber::SubscriberFilter;

mod filters;
mod gaps;
mod order;
mod takeover;

const MAX_STREAMS: usize = 100_000;

/// An inbox may forget a discard after this long, and then does not wait for it either.
const DISCARD_MEMORY: TimeDelta = TimeDelta::days(30);

/// By the name that holds have for the topic.
pub(super) type TopicFilters = BTreeMap<String, SubscriberFilter>;

/// Messages that all reach the same consumers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Stream {
    destination: String,
    aggregate_type: String,
    /// Set where a subscription's filter may choose among the messages.
    event_type: Option<String>,
    /// Whether the operator's types include it.
    has_wanted_type: bool,
    intent: Intent,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    pub(super) received: u64,
    /// Only those that were first tried before the restore began. Later ones cannot be lost.
    pub(super) missing: u64,
    /// The missing messages that an earlier consumer of their queue may have handled.
    in_doubt: u64,
    /// Like `missing`, but the producer knows that the inbox lacks them.
    owed: u64,
    /// Owed messages that a repair leaves, since they are held. They do not count as `owed`.
    pub(super) held: u64,
    /// Lost messages that a repair cannot store ahead of those. They do not count as `missing`.
    lost_behind_held: u64,
    /// Lacking messages behind a later one, in aggregates that do not wait.
    pub(super) overtaken: u64,
    pub(super) erased: u64,
    /// When the first received message was sent, and when it was created.
    first_received: Option<(DateTime<Utc>, DateTime<Utc>)>,
    /// When the first missing message was sent.
    first_missing: Option<DateTime<Utc>>,
    /// When the first of those was due that were sent after the consumer had joined.
    first_lost: Option<DateTime<Utc>>,
    /// Of the missing messages that may be from before the consumer joined: the first time of sending, and of creation.
    first_undated: Option<(DateTime<Utc>, DateTime<Utc>)>,
    last_missing_tried_at: Option<DateTime<Utc>>,
    last_missing_created_at: Option<DateTime<Utc>>,
    other_source: Option<String>,
}

impl Counts {
    pub(super) const fn lacking(&self) -> u64 {
        self.missing + self.owed
    }

    fn add_undated(&mut self, message: &Written) {
        let Some(sent_at) = message.done_at else { return };
        let (first_sent_at, first_created_at) = self.first_undated.unwrap_or((sent_at, message.created_at));
        self.first_undated = Some((first_sent_at.min(sent_at), first_created_at.min(message.created_at)));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Meant,
    NotMeant,
    /// Nothing shows that the consumer reads this destination.
    UnknownDestination,
    /// It reads this topic, but perhaps through a filter.
    UnknownFilter,
    /// Its filter may read a header or the body, which no answer can describe.
    OpaqueFilter,
}

/// What only the operator can say, with the way to say it.
#[derive(Debug)]
pub(super) struct Question {
    pub(super) text: String,
    /// A backfill before the answer could make messages late, or apply them twice.
    pub(super) blocks: bool,
}

/// The result of one comparison, by stream.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    filter: Filter,
    expectation: Expectation,
    waits: Arc<Waits>,
    /// The awaited messages that have arrived since the waits were read.
    arrived: BTreeSet<MessageId>,
    order: Order,
    taken_over: Option<TakenOver>,
    /// When the restore began, by the producer's clock.
    began_at: DateTime<Utc>,
    /// Whether a message that was still being sent at that time is left out.
    pub(super) judges_only_sent: bool,
    /// `None` unless the subscriptions are read, as they are for a backfill.
    pub(super) topic_filters: Option<TopicFilters>,
    /// The operator wants a topic's messages, whatever filters them.
    pub(super) includes_filtered: bool,
    streams: BTreeMap<Stream, Counts>,
    /// The destinations from which the consumer has a message, each with the aggregate types.
    heard: BTreeMap<String, BTreeSet<String>>,
    /// When the last message that it has was sent.
    last_received: Option<DateTime<Utc>>,
    /// By aggregate type: tried before the restore began, and still unfinished.
    unsent: BTreeMap<String, u64>,
    /// The event types that the consumer's list lacks, without their versions.
    discarded: BTreeSet<(Stream, String)>,
    /// The filter's values that no message has had.
    unused: Filter,
    has_overflowed: bool,
}

impl Survey {
    pub(super) fn new(filter: &Filter, expectation: Expectation, waits: Arc<Waits>, began_at: DateTime<Utc>) -> Self {
        let mut unused = filter.clone();
        // A consumer can be recorded before any message has gone to it.
        unused.destinations.retain(|name| !expectation.record().is_some_and(|record| record.is_named(name)));
        Self {
            filter: filter.clone(),
            expectation,
            waits,
            arrived: BTreeSet::new(),
            order: Order::default(),
            taken_over: None,
            began_at,
            judges_only_sent: false,
            topic_filters: None,
            includes_filtered: false,
            streams: BTreeMap::new(),
            heard: BTreeMap::new(),
            last_received: None,
            unsent: BTreeMap::new(),
            discarded: BTreeSet::new(),
            unused,
            has_overflowed: false,
        }
    }

    /// A name from the consumer's own list is no typo, even if no message has it.
    pub(super) fn expect_event_types(&mut self, listed: &[String]) {
        self.unused.event_types.retain(|name| !listed.contains(name));
    }

    pub(super) fn add(&mut self, Observation { message, standing }: Observation<'_>) {
        if self.streams.len() + self.unsent.len() + self.discarded.len() + self.order.len() >= MAX_STREAMS {
            self.has_overflowed = true;
            return;
        }

        let stream = self.stream(message);
        let may_be_lost = self.may_be_lost(message);
        let is_note_expired = message.done_at.is_some_and(|sent_at| self.began_at - sent_at > DISCARD_MEMORY);
        if standing != (MessageStanding::Unnoted { is_discarded: true }) || !is_note_expired {
            self.order.add(Observation { message, standing }, &stream, &self.waits, may_be_lost);
        }
        if matches!(standing, MessageStanding::Received | MessageStanding::OlderReceived)
            && self.waits.get(message).is_some()
        {
            self.arrived.insert(message.id);
        }

        for name in members(&stream.destination).chain([stream.destination.as_str()]) {
            self.unused.destinations.remove(name);
        }
        self.unused.aggregate_types.remove(&message.aggregate_type);
        self.unused.event_types.retain(|name| !covers(name, &message.event_type));

        let tried_at = message.first_tried_at.or(message.done_at);

        match standing {
            MessageStanding::Unsent if may_be_lost && stream.has_wanted_type && self.may_have_arrived(message) => {
                *self.unsent.entry(stream.aggregate_type).or_default() += 1;
            }
            MessageStanding::Received => {
                self.heard.entry(stream.destination.clone()).or_default().insert(stream.aggregate_type.clone());
                self.last_received = self.last_received.max(message.done_at);
                let counts = self.streams.entry(stream).or_default();
                counts.received += 1;
                counts.first_received =
                    earlier(counts.first_received, message.done_at.map(|sent| (sent, message.created_at)));
            }
            MessageStanding::Absent { is_overtaken, is_owed, other_source } if may_be_lost => {
                let counts = self.streams.entry(stream).or_default();
                if is_owed {
                    counts.owed += 1;
                } else {
                    counts.missing += 1;
                    counts.first_missing = earlier(counts.first_missing, message.done_at);
                    if had_joined(&self.waits, Observation { message, standing }) {
                        counts.first_lost = earlier(counts.first_lost, self.waits.due_at(message));
                    } else if is_in_doubt(&self.waits, Observation { message, standing }) {
                        counts.in_doubt += 1;
                    } else {
                        counts.add_undated(message);
                    }
                    counts.last_missing_tried_at = counts.last_missing_tried_at.max(tried_at);
                    counts.last_missing_created_at = counts.last_missing_created_at.max(Some(message.created_at));
                }
                let waits =
                    self.waits.get(message).is_some() || self.waits.aggregates().contains(&message.aggregate_id);
                counts.overtaken += u64::from(is_overtaken && !waits);
                counts.other_source = counts.other_source.take().or_else(|| other_source.map(str::to_owned));
            }
            MessageStanding::Excluded if self.waits.is_taken_over(message) => self.add_taken_over(message),
            MessageStanding::Held => self.streams.entry(stream).or_default().held += 1,
            MessageStanding::LostBehindHeld if may_be_lost => {
                self.streams.entry(stream).or_default().lost_behind_held += 1;
            }
            MessageStanding::Erased => self.streams.entry(stream).or_default().erased += 1,
            MessageStanding::Discarded => {
                self.discarded.insert((stream, unversioned(&message.event_type).to_owned()));
            }
            MessageStanding::Unsent
            | MessageStanding::Absent { .. }
            | MessageStanding::LostBehindHeld
            | MessageStanding::Excluded
            | MessageStanding::Unnoted { .. }
            | MessageStanding::OlderReceived
            | MessageStanding::OlderAbsent => {}
        }
    }

    /// Whether it was first tried before the restore began, or for a repair, was done by then, or is awaited.
    pub(super) fn may_be_lost(&self, message: &Written) -> bool {
        let sent_at = message.done_at.filter(|_| self.judges_only_sent);
        sent_at.or(message.first_tried_at).or(message.done_at).is_some_and(|time| time < self.began_at)
            || message.done_at.is_some() && self.waits.get(message).is_some()
    }

    /// Whether a backfill could have to store it, whatever the rest of the comparison shows.
    pub(super) fn may_need_backfill(&self, Observation { message, standing }: Observation<'_>) -> bool {
        let is_lacking = match standing {
            MessageStanding::Absent { .. } | MessageStanding::Held | MessageStanding::LostBehindHeld => true,
            MessageStanding::Unsent => self.may_be_lost(message),
            _ => false,
        };
        is_lacking && !self.stream(message).intent.is_excluded()
    }

    /// Whether an unfinished message can become done without reaching the consumer again. A direct route
    /// repeats every message that is not in flight, whereas a queue may drop it as a duplicate.
    fn may_have_arrived(&self, message: &Written) -> bool {
        let is_direct = self.expectation.routes(&message.aggregate_type).any(|route| route.is_routed);
        (message.is_processing || !is_direct) && !self.expectation.intent(message).is_excluded()
    }

    fn stream(&self, message: &Written) -> Stream {
        let allows = |names: &BTreeSet<String>, name: &str| names.is_empty() || names.contains(name);
        let destination = message.queue.as_deref().unwrap_or(UNRECORDED);
        let may_be_filtered = destination.starts_with("sns:") || destination == UNRECORDED && message.done_at.is_some();
        let is_shown = self.waits.shows_meant(message);
        let event_types = &self.filter.event_types;
        Stream {
            destination: destination.to_owned(),
            aggregate_type: message.aggregate_type.clone(),
            event_type: (may_be_filtered && !is_shown).then(|| message.event_type.clone()),
            has_wanted_type: allows(&self.filter.aggregate_types, &message.aggregate_type)
                && (event_types.is_empty() || event_types.iter().any(|name| covers(name, &message.event_type))),
            intent: if is_shown { Intent::Meant } else { self.expectation.intent(message) },
        }
    }

    fn verdict(&self, stream: &Stream) -> Verdict {
        let Filter { destinations, aggregate_types, event_types, .. } = &self.filter;
        let is_named = stream.intent == Intent::Meant;
        if !stream.has_wanted_type || !is_named && (stream.intent != Intent::Unknown || !destinations.is_empty()) {
            return Verdict::NotMeant;
        }
        if !is_named && !self.has_heard(stream) {
            if Kind::Webhook.matches(&stream.destination) {
                return Verdict::NotMeant;
            }
            // Routes go by aggregate type, so naming the type names its destination.
            if aggregate_types.is_empty() {
                return Verdict::UnknownDestination;
            }
        }
        if self.filter_doubt(stream).is_some() {
            return Verdict::OpaqueFilter;
        }
        // A filter can also read headers and bodies, so a received event type alone proves nothing.
        let is_confirmed = !aggregate_types.is_empty()
            || !event_types.is_empty()
            || is_named && self.streams.get(stream).is_some_and(|counts| counts.received > 0);
        if stream.event_type.is_none() || is_confirmed { Verdict::Meant } else { Verdict::UnknownFilter }
    }

    /// Whether the consumer has messages that went the same way. Those of another aggregate type prove
    /// little, since a resend may have brought them from another consumer's destination. They count only for
    /// a type that has begun since, on the consumer's only queue or topic.
    fn has_heard(&self, stream: &Stream) -> bool {
        let first_missing = self.streams.get(stream).and_then(|counts| counts.first_missing);
        let is_new_type = self.heard.len() == 1
            && !Kind::Inbox.matches(&stream.destination)
            && first_missing.is_none_or(|sent| Some(sent) >= self.last_received);
        let mut same_way = self.heard.iter().filter(|(destination, _)| reaches(&stream.destination, destination));
        same_way.any(|(_, aggregate_types)| is_new_type || aggregate_types.contains(&stream.aggregate_type))
    }

    pub(super) const fn expectation(&self) -> &Expectation {
        &self.expectation
    }

    fn with(&self, verdict: Verdict) -> impl Iterator<Item = (&Stream, &Counts)> {
        self.streams.iter().filter(move |(stream, _)| self.verdict(stream) == verdict)
    }

    pub(super) fn is_meant(&self, message: &Written) -> bool {
        self.verdict(&self.stream(message)) == Verdict::Meant
    }

    /// Whether an aggregate that waits needs this absent message, however the open questions are answered.
    pub(super) fn completes_wait(&self, observation: Observation<'_>) -> bool {
        let message = observation.message;
        self.waits.aggregates().contains(&message.aggregate_id)
            && self.is_meant(message)
            && (had_joined(&self.waits, observation) || self.had_received_by(message.done_at))
    }

    /// Whether no later message of its aggregate may be stored before the operator has answered for this one.
    pub(super) fn is_in_doubt(&self, observation: Observation<'_>) -> bool {
        is_in_doubt(&self.waits, observation)
    }

    /// Whether the consumer is meant to have this absent message, however the open questions are answered.
    pub(super) fn is_surely_lost(&self, observation: Observation<'_>) -> bool {
        let Observation { message, standing } = observation;
        matches!(standing, MessageStanding::Absent { other_source: None, .. })
            && self.is_meant(message)
            && !self.is_in_doubt(observation)
            && (had_joined(&self.waits, observation) || self.had_received_by(message.done_at))
    }

    fn had_received_by(&self, time: Option<DateTime<Utc>>) -> bool {
        let mut first_received = self.with(Verdict::Meant).filter_map(|(_, counts)| counts.first_received);
        first_received.any(|(sent_at, _)| Some(sent_at) <= time)
    }

    /// When the first message was sent that the consumer lacks, although it had joined by then.
    pub(super) fn first_loss(&self) -> Option<DateTime<Utc>> {
        let of_stream = |(_, counts): (_, &Counts)| {
            earlier(counts.first_lost, counts.first_missing.filter(|sent_at| self.had_received_by(Some(*sent_at))))
        };
        self.with(Verdict::Meant).filter_map(of_stream).min()
    }

    /// The messages that the consumer still waits for.
    pub(super) fn awaited(&self) -> impl Iterator<Item = (MessageId, &Awaited)> {
        self.waits.awaited().iter().filter(|(id, _)| !self.arrived.contains(id)).map(|(id, awaited)| (*id, awaited))
    }

    /// Of the messages that are meant for the consumer.
    pub(super) fn counts(&self) -> Counts {
        self.with(Verdict::Meant).fold(Counts::default(), |sum, (_, counts)| Counts {
            received: sum.received + counts.received,
            missing: sum.missing + counts.missing,
            owed: sum.owed + counts.owed,
            held: sum.held + counts.held,
            overtaken: sum.overtaken + counts.overtaken,
            erased: sum.erased + counts.erased,
            first_received: earlier(sum.first_received, counts.first_received),
            ..sum
        })
    }

    /// For a survey of only some messages: whether it shows whom the missing ones are meant for, as surely as one
    /// of all messages. That takes an earlier message that the consumer has received, or a wait.
    pub(super) fn has_precedents(&self) -> bool {
        let first_received = self.counts().first_received;

        self.streams.iter().all(|(stream, counts)| {
            let may_be_gap = stream.intent == Intent::SentWithout && self.expectation.takes(&stream.aggregate_type);
            if counts.missing == 0 || self.verdict(stream) == Verdict::NotMeant && !may_be_gap {
                return true;
            }
            if stream.intent == Intent::Meant && counts.first_undated.is_none() {
                return true;
            }
            // Unless the file or the operator names its destination, only the same stream proves anything.
            let precedent = if stream.intent == Intent::Meant { first_received } else { counts.first_received };
            precedent.is_some_and(|(sent_at, _)| Some(sent_at) <= counts.first_missing)
        })
    }

    /// The lost messages that wait behind held ones. It includes those that may not be meant for the consumer,
    /// since nothing asks about them until they can be stored.
    pub(super) fn lost_behind_held(&self) -> u64 {
        let possible = self.streams.iter().filter(|(stream, _)| self.verdict(stream) != Verdict::NotMeant);
        possible.map(|(_, counts)| counts.lost_behind_held).sum()
    }

    /// The destinations of the messages that are meant for the consumer.
    pub(super) fn destinations(&self) -> BTreeSet<String> {
        self.with(Verdict::Meant).map(|(stream, _)| stream.destination.clone()).collect()
    }

    /// The queues, topics and inboxes that lead to the consumer. A direct route also has other inboxes.
    pub(super) fn own_destinations(&self) -> BTreeSet<&str> {
        let has_name = self.expectation.inbox_name().is_some();
        let heard = self.with(Verdict::Meant).map(|(stream, _)| &stream.destination);
        let heard = heard.filter(|name| !has_name || !Kind::Inbox.matches(name));
        self.expectation.names().iter().chain(heard).flat_map(|name| members(name)).collect()
    }

    /// Whether it has lost a message that went through a broker, where no debt keeps newer ones back.
    pub(super) fn lacks_brokered(&self) -> bool {
        self.with(Verdict::Meant)
            .any(|(stream, counts)| counts.missing > 0 && !Kind::Inbox.matches(&stream.destination))
    }

    /// The destinations of the missing messages that are not meant for it.
    pub(super) fn left_out(&self) -> BTreeSet<String> {
        let others =
            self.streams.iter().filter(|(it, counts)| counts.missing > 0 && self.verdict(it) != Verdict::Meant);
        others.map(|(stream, _)| stream.destination.clone()).collect()
    }

    /// The missing messages that the operator's types leave out.
    pub(super) fn unwanted(&self) -> u64 {
        self.streams.iter().filter(|(stream, _)| !stream.has_wanted_type).map(|(_, counts)| counts.missing).sum()
    }

    /// The event types that the consumer discards, although their messages may be meant for it.
    pub(super) fn discarded(&self) -> BTreeSet<&str> {
        let doubtful = self.discarded.iter().filter(|(stream, _)| self.verdict(stream) != Verdict::NotMeant);
        doubtful.map(|(_, event_type)| event_type.as_str()).collect()
    }

    /// Whether no queue or topic is known to lead to the consumer.
    pub(super) fn is_only_direct(&self) -> bool {
        self.own_destinations().iter().all(|name| Kind::Inbox.matches(name))
    }

    pub(super) fn has_direct_route(&self) -> bool {
        self.expectation.record().is_some() || self.destinations().iter().any(|name| Kind::Inbox.matches(name))
    }

    /// Messages that may have been delivered, although the producer has not recorded that.
    pub(super) fn unsent(&self) -> u64 {
        let goes_elsewhere = |aggregate_type: &str| {
            let mut streams = self.streams.keys().filter(|it| it.aggregate_type == aggregate_type).peekable();
            !self.expectation.takes(aggregate_type)
                && streams.peek().is_some()
                && streams.all(|stream| self.verdict(stream) == Verdict::NotMeant)
        };
        self.unsent.iter().filter(|(name, _)| !goes_elsewhere(name)).map(|(_, count)| count).sum()
    }

    pub(super) fn questions(&self, syntax: &Syntax, producer: &Locator) -> Vec<Question> {
        let blocking = [
            self.overflow(),
            self.typos(),
            self.unread_filter(),
            self.filtered(syntax),
            self.renamed(syntax),
            self.older(syntax),
            self.gap_question(syntax, producer),
        ];
        let blocking = blocking.into_iter().flatten().map(|text| Question { text, blocks: true });
        let others = [self.unheard(syntax), self.excluded(syntax), self.opaquely_filtered()];
        blocking.chain(others.into_iter().flatten().map(|text| Question { text, blocks: false })).collect()
    }

    /// Whether a question doubts the comparison itself, and not just some of its messages.
    pub(super) fn is_unreliable(&self, syntax: &Syntax) -> bool {
        self.overflow().or_else(|| self.typos()).or_else(|| self.renamed(syntax)).is_some()
    }

    fn overflow(&self) -> Option<String> {
        self.has_overflowed.then(|| {
            format!("the outbox has over {MAX_STREAMS} types: use `outbox reconcile` and `outbox resend missing`")
        })
    }

    fn typos(&self) -> Option<String> {
        let Filter { destinations, aggregate_types, event_types, .. } = &self.unused;
        let keys = [("destination", destinations), ("aggregate-type", aggregate_types), ("event-type", event_types)];
        let unused = keys.iter().flat_map(|(key, names)| names.iter().map(move |name| format!("{key}={name}")));
        let unused = listed(unused);
        (!unused.is_empty() && !self.streams.is_empty()).then(|| {
            let known = listed(self.streams.keys().map(|stream| &stream.destination));
            format!("no message has {unused}: correct or remove that. The outbox has sent to {known}")
        })
    }

    /// The streams with this verdict that lack a message, and how many they lack.
    fn lacking(&self, verdict: Verdict) -> Option<(Vec<&Stream>, u64)> {
        let lacking = self.with(verdict).filter(|(_, counts)| counts.missing > 0);
        let (streams, counts): (Vec<_>, Vec<_>) = lacking.map(|(stream, counts)| (stream, counts.missing)).unzip();
        (!streams.is_empty()).then(|| (streams, counts.iter().sum()))
    }

    fn filtered(&self, syntax: &Syntax) -> Option<String> {
        let (streams, count) = self.lacking(Verdict::UnknownFilter)?;
        let is_new = |stream: &&&Stream| self.streams[**stream].received == 0;
        let new = listed(streams.iter().filter(is_new).filter_map(|stream| stream.event_type.as_ref()));
        let advice = if new.is_empty() {
            format!(
                "If it takes all, add {} to {}",
                syntax.setting("destination", &streams[0].destination),
                syntax.place()
            )
        } else {
            format!(
                "It has never received {new}. Add {} or {} to {} for each type that it takes",
                syntax.key("event-type"),
                syntax.key("aggregate-type"),
                syntax.place()
            )
        };
        Some(format!(
            "it lacks {count} of the messages for {}, which its subscription may filter. {advice}",
            listed(streams.iter().map(|stream| &stream.destination))
        ))
    }

    fn renamed(&self, syntax: &Syntax) -> Option<String> {
        let other = self.streams.values().find_map(|counts| counts.other_source.as_ref());
        other.filter(|_| self.heard.is_empty()).map(|other| {
            format!(
                "it has these ids under source {other}: if dispatchers send under it, add {} to {}",
                syntax.setting("source", other),
                syntax.place()
            )
        })
    }

    /// A restore loses the newest messages. Older ones may be from before the consumer had this record.
    fn older(&self, syntax: &Syntax) -> Option<String> {
        let undeclared =
            self.with(Verdict::Meant).filter(|(it, _)| !self.expectation.has_declared_start(&it.aggregate_type));
        let undated: Vec<_> = undeclared.filter_map(|(_, counts)| counts.first_undated).collect();
        let first_sent_at = undated.iter().map(|(sent_at, _)| *sent_at).min()?;
        let (received_sent_at, received_created_at) = self.counts().first_received?;
        if self.filter.since.is_some() || received_sent_at <= first_sent_at {
            return None;
        }

        // `since` selects by the time of creation.
        let first_created_at = undated.iter().map(|(_, created_at)| *created_at).min()?;
        Some(format!(
            "it lacks messages that were sent before the first one that it has. If they were lost, add {} to {}, \
             which includes all of them. Only if it is not meant to get them, since it joined later, add {} instead",
            syntax.setting("since", &precise(first_created_at)),
            syntax.place(),
            syntax.setting("since", &precise(received_created_at))
        ))
    }

    fn unheard(&self, syntax: &Syntax) -> Option<String> {
        let (streams, count) = self.lacking(Verdict::UnknownDestination)?;
        let heard =
            if self.heard.is_empty() { "no message".to_owned() } else { format!("only {}", listed(self.heard.keys())) };
        Some(format!(
            "it has received {heard} of this outbox, so {count} for {} (types {}) are left out. Add each \
             destination that it reads to {}, as in {}, by the name that its holds have",
            listed(streams.iter().map(|stream| &stream.destination)),
            listed(streams.iter().map(|stream| &stream.aggregate_type)),
            syntax.place(),
            syntax.setting("destination", "NAME")
        ))
    }

    fn excluded(&self, syntax: &Syntax) -> Option<String> {
        let may_be_mistake = |stream: &Stream| match stream.intent {
            Intent::Unknown => true,
            // The file can lack a subscription, whereas the record has every direct route.
            Intent::OtherType => !Kind::Inbox.matches(&stream.destination),
            Intent::Meant | Intent::BeforeStart | Intent::SentWithout => !stream.has_wanted_type,
        };
        let excluded = self.with(Verdict::NotMeant).filter(|(stream, _)| may_be_mistake(stream));
        let excluded = excluded.filter(|(_, counts)| counts.received > 0 && counts.missing > 0);
        let excluded = listed(excluded.map(|(it, _)| format!("{} for {}", it.aggregate_type, it.destination)));
        (!excluded.is_empty()).then(|| {
            format!(
                "your selection leaves out messages of a kind that it has received before ({excluded}): widen it, \
                 or add {} with the time when it stopped taking them",
                syntax.key("since")
            )
        })
    }
}

/// Whether the consumer was reading by the time of this absent message. If it has the message under another source,
/// it is from before a change of source.
fn had_joined(waits: &Waits, Observation { message, standing }: Observation<'_>) -> bool {
    waits.had_joined(message) && !matches!(standing, MessageStanding::Absent { other_source: Some(_), .. })
}

/// Whether an earlier consumer of its queue may have handled this absent message.
fn is_in_doubt(waits: &Waits, Observation { message, standing }: Observation<'_>) -> bool {
    matches!(standing, MessageStanding::Absent { other_source: None, .. }) && waits.is_in_doubt(message)
}

fn precise(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Micros, true)
}

fn earlier<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    one.into_iter().chain(other).min()
}

#[cfg(test)]
mod tests;
