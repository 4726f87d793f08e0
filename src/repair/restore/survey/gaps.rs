//! Messages that went elsewhere, although the consumer takes their type and lacks them.
//!
//! It may have been off its route for a while, or have got them by a resend that the backup lacks. It may
//! also have begun later. Only the operator can tell, unless `outbox consumer add` has recorded it.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, TimeDelta, Utc};

use super::{Counts, Stream, Survey, Syntax, Verdict, earlier, precise};
use crate::model::locator::{Locator, option};
use crate::model::shell::shell_word;
use crate::repair::reconcile::Intent;
use crate::repair::restore::report::listed;
use crate::transport::Kind;

/// The messages of one aggregate type that the consumer has, or is going to get.
#[derive(Clone, Copy, Default)]
struct Kept {
    first_sent_at: Option<DateTime<Utc>>,
    /// It has one that was meant for it, so its backup also has any history that it was given.
    has_joined: bool,
}

struct Gap<'s> {
    stream: &'s Stream,
    counts: &'s Counts,
    /// When the first message ahead of the gap was sent. `None` if the gap is at the start.
    start: Option<DateTime<Utc>>,
}

impl Survey {
    fn kept(&self) -> BTreeMap<&str, Kept> {
        let mut by_type = BTreeMap::<_, Kept>::new();
        for (stream, counts) in &self.streams {
            let kept = by_type.entry(stream.aggregate_type.as_str()).or_default();
            kept.first_sent_at = earlier(kept.first_sent_at, counts.first_received.map(|(sent, _)| sent));
            if self.verdict(stream) == Verdict::Meant {
                kept.first_sent_at = earlier(kept.first_sent_at, counts.first_missing);
                kept.has_joined |= counts.received > 0;
            }
        }
        by_type
    }

    fn gaps(&self) -> Vec<Gap<'_>> {
        let kept = self.kept();
        let lacking = self.streams.iter().filter(|(stream, counts)| stream.has_wanted_type && counts.missing > 0);
        let gaps = lacking.filter_map(|(stream, counts)| {
            let Kept { first_sent_at, has_joined } = kept[stream.aggregate_type.as_str()];
            let is_ahead = |sent: &DateTime<Utc>| Some(*sent) < counts.last_missing_tried_at;
            let start = match stream.intent {
                Intent::SentWithout if !has_joined && self.expectation.takes(&stream.aggregate_type) => None,
                Intent::SentWithout => Some(first_sent_at.filter(is_ahead)?),
                // Despite its declared start, it has an earlier message that went the same way.
                Intent::BeforeStart => Some(counts.first_received.map(|(sent, _)| sent).filter(is_ahead)?),
                Intent::Meant | Intent::OtherType | Intent::Unknown => return None,
            };
            Some(Gap { stream, counts, start })
        });
        gaps.collect()
    }

    pub(super) fn gap_question(&self, syntax: &Syntax, producer: &Locator) -> Option<String> {
        let gaps = self.gaps();
        let last_created_at = gaps.iter().filter_map(|gap| gap.counts.last_missing_created_at).max()?;
        let count: u64 = gaps.iter().map(|gap| gap.counts.missing).sum();
        let types: BTreeSet<_> = gaps.iter().map(|gap| gap.stream.aggregate_type.as_str()).collect();
        let destinations: BTreeSet<_> = gaps.iter().map(|gap| gap.stream.destination.as_str()).collect();

        let inbox = self.expectation.inbox_name();
        let is_direct = destinations.iter().all(|name| Kind::Inbox.matches(name));
        let needed = if inbox.is_some() || is_direct {
            let mut arguments = vec![shell_word(inbox.unwrap_or("inbox:SCHEMA@NAME"))];
            arguments.extend(types.iter().map(|name| option("aggregate-type", name)));
            let start = gaps.iter().map(|gap| gap.start).min().flatten();
            arguments.push(option("from", &start.map_or_else(|| "all".to_owned(), precise)));
            let arguments = arguments.join(" ");
            format!("run {}", producer.command(&format!("consumer add {arguments} --reason TEXT")))
        } else {
            format!("add a {} for each that it has read to {}", syntax.key("destination"), syntax.place())
        };

        Some(format!(
            "it lacks {count} of the messages of {}, which were sent only to {}. If it needs them, as after it was \
             off its route, {needed}. If not, add {} to {}, which leaves out all older messages too",
            listed(&types),
            listed(&destinations),
            syntax.setting("since", &precise(last_created_at + TimeDelta::microseconds(1))),
            syntax.place()
        ))
    }
}
