//! Follows each aggregate through a comparison, to find what a backfill would take past a message that it leaves out.
//!
//! A backfill stores without a link, so the inbox cannot notice such a gap (P10). Whether a stream is meant for the
//! consumer is known only at the end, so this module remembers streams, and judges them then.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};

use super::{Question, Stream, Survey, Syntax, Verdict, earlier, had_joined, is_in_doubt};
use crate::message::MessageId;
use crate::model::event_type::unversioned;
use crate::repair::reconcile::waits::Waits;
use crate::repair::reconcile::{MessageStanding, Observation};
use crate::repair::restore::report::listed;

/// How many aggregates a question names for each pair of streams.
const EXAMPLES: usize = 3;

/// These bound the memory. A repeated command finds the rest.
const MAX_EXCLUSIONS: usize = 100_000;
const MAX_BEHIND_UNSENT: usize = 10_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Order {
    current: Trail,
    /// Some aggregates for each stream that the operator's filter leaves out, with the stream of a later message.
    cuts: BTreeMap<(Stream, Stream), BTreeSet<String>>,
    /// The messages that the operator's `since` leaves out.
    older: BTreeMap<Stream, Older>,
    exclusions: Vec<Exclusion>,
    /// By aggregate and stream: how many missing messages follow one that the producer has yet to send.
    behind_unsent: BTreeMap<String, BTreeMap<Stream, u64>>,
}

/// What the aggregate that is being read lacks so far.
#[derive(Clone, Debug, Default)]
struct Trail {
    aggregate_id: String,
    /// The last absent message of each stream.
    lacking: BTreeMap<Stream, Lacking>,
    /// The streams in which the operator's filter has left out an absent message since the last received one.
    left_out: BTreeSet<Stream>,
    /// The producer has yet to send one of them. Ending a wait behind it would let the aggregate pass it.
    has_unsent: bool,
}

#[derive(Clone, Copy, Debug)]
struct Lacking {
    sent_at: Option<DateTime<Utc>>,
    had_joined: bool,
    is_in_doubt: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Older {
    first_received_at: Option<DateTime<Utc>>,
    last_absent_at: Option<DateTime<Utc>>,
    /// One of the absent ones was sent while the consumer was reading.
    had_joined: bool,
}

/// A message that is left out on purpose. The inbox waits for it, or would do so once a successor names it.
#[derive(Clone, Debug)]
pub(in crate::repair::restore) struct Exclusion {
    pub(in crate::repair::restore) aggregate_id: String,
    pub(in crate::repair::restore) id: MessageId,
    /// Its type without a version, if the inbox is to note it as a discard.
    pub(in crate::repair::restore) discarded_type: Option<String>,
    is_awaited: bool,
    /// What its aggregate lacks before it.
    behind: BTreeMap<Stream, Lacking>,
}

impl Trail {
    fn exclusion(&self, id: MessageId) -> Exclusion {
        let (aggregate_id, behind) = (self.aggregate_id.clone(), self.lacking.clone());
        Exclusion { aggregate_id, id, discarded_type: None, is_awaited: false, behind }
    }
}

impl Order {
    pub(super) fn len(&self) -> usize {
        self.cuts.len() + self.older.len()
    }

    /// Observations come by aggregate and id.
    pub(super) fn add(&mut self, observation: Observation<'_>, stream: &Stream, waits: &Waits, may_be_lost: bool) {
        let Observation { message, standing } = observation;
        // These come out of turn.
        if standing == MessageStanding::Discarded {
            return;
        }
        if self.current.aggregate_id != message.aggregate_id {
            self.current = Trail { aggregate_id: message.aggregate_id.clone(), ..Trail::default() };
        }

        let lacking = Lacking {
            sent_at: message.done_at,
            had_joined: had_joined(waits, observation),
            is_in_doubt: is_in_doubt(waits, observation),
        };
        match standing {
            MessageStanding::Absent { is_owed: false, .. } if may_be_lost && self.current.has_unsent => {
                self.note_behind_unsent(stream);
            }
            MessageStanding::Absent { .. } if may_be_lost && stream.has_wanted_type => self.note_successor(),
            MessageStanding::Unnoted { .. } if may_be_lost => self.note_successor(),
            MessageStanding::Received | MessageStanding::Excluded => self.note_successor(),
            _ => {}
        }

        match standing {
            MessageStanding::Received => self.note_received(stream),
            MessageStanding::OlderReceived => {
                self.note_received(stream);
                let older = self.older.entry(stream.clone()).or_default();
                older.first_received_at = earlier(older.first_received_at, message.done_at);
            }
            MessageStanding::OlderAbsent => {
                self.current.left_out.insert(stream.clone());
                let older = self.older.entry(stream.clone()).or_default();
                older.last_absent_at = older.last_absent_at.max(message.done_at);
                older.had_joined |= lacking.had_joined;
            }
            MessageStanding::Absent { .. } if !stream.has_wanted_type => {
                self.current.left_out.insert(stream.clone());
            }
            MessageStanding::Absent { .. } | MessageStanding::Held | MessageStanding::LostBehindHeld => {
                self.note_passing(stream);
                self.current.lacking.insert(stream.clone(), lacking);
            }
            MessageStanding::Unsent => self.current.has_unsent = true,
            MessageStanding::Excluded if waits.get(message).is_some() && !self.current.has_unsent => {
                self.note_passing(&Stream { has_wanted_type: true, ..stream.clone() });
                self.exclusions.push(Exclusion { is_awaited: true, ..self.current.exclusion(message.id) });
            }
            MessageStanding::Unnoted { is_discarded } if may_be_lost && lacking.had_joined && self.can_note() => {
                let discarded_type = is_discarded.then(|| unversioned(&message.event_type).to_owned());
                self.exclusions.push(Exclusion { discarded_type, ..self.current.exclusion(message.id) });
            }
            MessageStanding::Excluded
            | MessageStanding::Unnoted { .. }
            | MessageStanding::Erased
            | MessageStanding::Discarded => {}
        }
    }

    /// A note would let the aggregate pass an earlier message that is unsent, or that the operator has left out.
    fn can_note(&self) -> bool {
        !self.current.has_unsent && self.current.left_out.is_empty() && self.exclusions.len() < MAX_EXCLUSIONS
    }

    /// The inbox has the successor of the last message, gets it, or goes on without it. So no link will name that
    /// message, and it needs no note. A discard gets one anyway, as it would have on its arrival.
    fn note_successor(&mut self) {
        let Trail { aggregate_id, has_unsent, .. } = &self.current;
        let is_needless = |it: &mut Exclusion| {
            it.aggregate_id == *aggregate_id && !it.is_awaited && it.discarded_type.is_none() && !has_unsent
        };
        while self.exclusions.pop_if(is_needless).is_some() {}
    }

    fn note_behind_unsent(&mut self, stream: &Stream) {
        let aggregate_id = &self.current.aggregate_id;
        if self.behind_unsent.len() < MAX_BEHIND_UNSENT || self.behind_unsent.contains_key(aggregate_id) {
            *self.behind_unsent.entry(aggregate_id.clone()).or_default().entry(stream.clone()).or_default() += 1;
        }
    }

    /// The consumer has passed those messages already, or waits for them.
    fn note_received(&mut self, stream: &Stream) {
        self.current.left_out.retain(|left_out| left_out.destination != stream.destination);
    }

    fn note_passing(&mut self, stream: &Stream) {
        for left_out in &self.current.left_out {
            let examples = self.cuts.entry((left_out.clone(), stream.clone())).or_default();
            if examples.len() < EXAMPLES {
                examples.insert(self.current.aggregate_id.clone());
            }
        }
    }
}

impl Survey {
    /// By aggregate: how many of the [missing](super::Counts::missing) messages follow an unsent one.
    pub(in crate::repair::restore) fn missing_behind_unsent(&self) -> BTreeMap<&str, u64> {
        let counts = self.order.behind_unsent.iter().map(|(aggregate_id, streams)| {
            let meant = streams.iter().filter(|(stream, _)| self.verdict(stream) == Verdict::Meant);
            (aggregate_id.as_str(), meant.map(|(_, count)| count).sum())
        });
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// The messages that are left out on purpose, and that the inbox has to be told of.
    pub(in crate::repair::restore) fn exclusions(&self) -> &[Exclusion] {
        &self.order.exclusions
    }

    /// Whether ending this wait would let its aggregate pass a message that the consumer may be meant to get.
    pub(in crate::repair::restore) fn hides_loss(&self, exclusion: &Exclusion) -> bool {
        exclusion.behind.iter().any(|(stream, lacking)| match self.verdict(stream) {
            Verdict::Meant => {
                let has_received = self.counts().first_received.is_some();
                lacking.had_joined
                    || lacking.is_in_doubt
                    || !has_received
                    || self.filter.since.is_some()
                    || self.had_received_by(lacking.sent_at)
            }
            Verdict::UnknownFilter | Verdict::OpaqueFilter => true,
            Verdict::NotMeant | Verdict::UnknownDestination => false,
        })
    }

    /// Asks before the operator's filter makes an aggregate take a message without an earlier one.
    pub(in crate::repair::restore) fn cut_question(&self, syntax: &Syntax) -> Option<Question> {
        let cuts: Vec<_> =
            self.order.cuts.iter().filter(|((left_out, later), _)| self.is_cut(left_out, later)).collect();
        let (filter, remedy) = if cuts.is_empty() {
            return None;
        } else if cuts.iter().all(|((left_out, _), _)| left_out.has_wanted_type) {
            (syntax.key("since"), "give an earlier time")
        } else {
            ("your selection of types".to_owned(), "name all types")
        };

        let text = format!(
            "{filter} cuts aggregates in two, such as {}: each would take a later message without an earlier one \
             that the inbox lacks. Leave it out, or {remedy}. If the inbox is meant to go without those, confirm \
             that with `--allow-gaps`",
            listed(cuts.iter().flat_map(|(_, aggregates)| *aggregates))
        );
        Some(Question { text, blocks: true })
    }

    fn is_cut(&self, left_out: &Stream, later: &Stream) -> bool {
        let went_the_same_way = left_out.destination == later.destination && !left_out.intent.is_excluded();
        let is_meant = if left_out.has_wanted_type {
            went_the_same_way || self.verdict(left_out) == Verdict::Meant
        } else {
            // Behind a topic, the types describe the subscription's filter.
            went_the_same_way && left_out.event_type.is_none()
        };
        is_meant && self.verdict(later) == Verdict::Meant
    }

    /// Says so if the operator's `since` leaves out a message that was sent after the consumer had joined.
    pub(in crate::repair::restore) fn hidden_loss(&self, syntax: &Syntax) -> Option<Question> {
        let is_loss = |(stream, older): (&Stream, &Older)| {
            // The messages of one batch share their time.
            let follows_received = older.first_received_at.is_some_and(|time| Some(time) <= older.last_absent_at);
            match self.verdict(stream) {
                Verdict::Meant => follows_received || older.had_joined,
                Verdict::UnknownDestination => follows_received && stream.event_type.is_none(),
                Verdict::NotMeant | Verdict::UnknownFilter | Verdict::OpaqueFilter => false,
            }
        };

        let text = format!(
            "{} leaves out messages that the inbox lacks, although they were sent after it had joined: leave it \
             out, or give an earlier time. To do without them for good, set a fixed `reconcile-since`",
            syntax.key("since")
        );
        self.order.older.iter().any(is_loss).then_some(Question { text, blocks: false })
    }
}
