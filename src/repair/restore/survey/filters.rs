//! Messages of a topic that a filter on a header or the body may have excluded. No selection of types describes that.

use std::collections::BTreeSet;

use super::{Stream, Survey, Verdict};
use crate::repair::restore::report::listed;
use crate::transport::sns::subscriber::SubscriberFilter;

const TOPIC_PREFIX: &str = "sns:";

/// Why a stream's messages may not be meant for the inbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FilterDoubt<'s> {
    /// The text says what shows such a filter.
    Opaque(&'s str),
    /// The text says why the subscription could not be read.
    Unread(&'s str),
}

/// The missing messages that are left out for one kind of doubt.
#[derive(Default)]
struct LeftOut<'s> {
    count: u64,
    topics: BTreeSet<&'s str>,
    causes: BTreeSet<&'s str>,
}

impl Survey {
    /// The topics whose messages may be meant for the consumer.
    pub(in crate::repair::restore) fn topics(&self) -> BTreeSet<String> {
        let is_possible = |stream: &&Stream| self.verdict(stream) != Verdict::NotMeant;
        let destinations = self.streams.keys().filter(is_possible).map(|stream| &stream.destination);
        destinations.filter(|name| name.starts_with(TOPIC_PREFIX)).cloned().collect()
    }

    pub(super) fn filter_doubt(&self, stream: &Stream) -> Option<FilterDoubt<'_>> {
        let is_topic = stream.destination.starts_with(TOPIC_PREFIX);
        if self.includes_filtered || !is_topic && stream.event_type.is_none() {
            return None;
        }

        let filter = self.topic_filters.as_ref().filter(|_| is_topic).map(|all| all.get(&stream.destination));
        match filter {
            Some(Some(SubscriberFilter::Opaque(finding))) => Some(FilterDoubt::Opaque(finding)),
            _ if self.waits.is_off() => Some(FilterDoubt::Opaque("the inbox has `wait-for-predecessors = false`")),
            Some(Some(SubscriberFilter::Unknown(cause))) => Some(FilterDoubt::Unread(cause)),
            Some(None) => Some(FilterDoubt::Unread("the topic is new since the last comparison")),
            Some(Some(SubscriberFilter::OnlyTypes)) | None => None,
        }
    }

    /// `cause_of` chooses the kind of doubt. `None` if it leaves out no message.
    fn left_out_for<'s>(&'s self, cause_of: fn(FilterDoubt<'s>) -> Option<&'s str>) -> Option<LeftOut<'s>> {
        let mut left_out = LeftOut::default();
        for (stream, counts) in self.with(Verdict::OpaqueFilter).filter(|(_, counts)| counts.missing > 0) {
            if let Some(cause) = self.filter_doubt(stream).and_then(cause_of) {
                left_out.count += counts.missing;
                left_out.topics.insert(&stream.destination);
                left_out.causes.insert(cause);
            }
        }
        (left_out.count > 0).then_some(left_out)
    }

    pub(super) fn unread_filter(&self) -> Option<String> {
        let LeftOut { count, topics, causes } =
            self.left_out_for(|doubt| if let FilterDoubt::Unread(cause) = doubt { Some(cause) } else { None })?;
        Some(format!(
            "it lacks {count} of the messages for {}, and its subscription cannot be read ({}). A filter on a header \
             or the body may have excluded them. Repeat this command with outbox.toml, and with AWS credentials that \
             allow sns:ListSubscriptionsByTopic and sns:GetSubscriptionAttributes. Or, if you know that it has no \
             such filter, add `--include-filtered`",
            listed(topics),
            listed(causes)
        ))
    }

    pub(super) fn opaquely_filtered(&self) -> Option<String> {
        let LeftOut { count, topics, causes } =
            self.left_out_for(|doubt| if let FilterDoubt::Opaque(cause) = doubt { Some(cause) } else { None })?;
        let wait_advice = if self.waits.is_off() {
            ""
        } else {
            " Behind such a filter, an inbox waits in vain: set its `wait-for-predecessors = false`, and migrate it."
        };
        Some(format!(
            "{count} of the messages for {} are left out, since a filter on a header or the body may have excluded \
             them: {}.{wait_advice} To send some of them, remove the others from a report of `outbox reconcile \
             --json`, and run `outbox resend missing --from report.jsonl --destination URL --reason TEXT`. Only if \
             the inbox may have all of them, add `--include-filtered`",
            listed(topics),
            listed(causes)
        ))
    }
}
