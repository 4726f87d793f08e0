//! How the commands and the console word a gap in a Kafka topic.

use crate::inbox::gaps::Gap;
use crate::model::shell::shell_word;

const MAX_PARTITIONS: usize = 10;

/// What has happened.
pub(crate) fn summary(Gap { source, cause, partitions, offsets, found_at, .. }: &Gap) -> String {
    let listed: Vec<_> = partitions.iter().take(MAX_PARTITIONS).map(i32::to_string).collect();
    let place = match partitions.len() {
        1 => format!("partition {}", listed[0]),
        ..=MAX_PARTITIONS => format!("partitions {}", listed.join(", ")),
        count => format!("{count} partitions"),
    };
    let what = match offsets {
        Some(offsets) => format!("records expired before they were read, at most {offsets}"),
        None if cause == "unconfirmed" => {
            "the group's offsets are gone, so the topic may have been recreated; if it was not, nothing is lost"
                .to_owned()
        }
        None => "the log was recreated or truncated, so what was unread in the old one is lost".to_owned(),
    };
    format!("{source}, {place}: {what} (found {})", found_at.format("%Y-%m-%d %H:%M:%S UTC"))
}

/// The summary, and what to do.
pub(crate) fn explanation(gap: &Gap) -> String {
    format!(
        "{}. Resend what is missing, then run `outbox acknowledge {} --reason TEXT`",
        summary(gap),
        shell_word(&gap.source)
    )
}
