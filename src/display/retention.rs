//! Says why a purge has kept messages past their retention, for `outbox purge` and `outbox status`.

use chrono::SecondsFormat;

use super::suggestion::literal;
use super::text::messages;
use crate::repair::reconcile::retention::KeptForSchedule;

/// One line for each reason, and one for the way to delete them.
pub(crate) fn kept_for_schedules(kept: &[KeptForSchedule]) -> Option<String> {
    const OVERRIDE: &str = "to delete them anyway, purge with --include-missing. A lost one can then never be repaired";

    let lines: Vec<_> = kept.iter().flat_map(|kept| [missing(kept), uncompared(kept)]).flatten().collect();
    (!lines.is_empty()).then(|| format!("{}\n{OVERRIDE}", lines.join("\n")))
}

fn missing(kept: &KeptForSchedule) -> Option<String> {
    (kept.missing > 0).then(|| {
        format!(
            "kept {} past the retention, which the schedule lists as missing at {}: repair that inbox",
            messages(kept.missing),
            literal(&kept.consumer)
        )
    })
}

fn uncompared(kept: &KeptForSchedule) -> Option<String> {
    let cause = match kept.stopped_at {
        Some(time) => format!(
            ": it has not run since {}. Start it, or see its log",
            time.to_rfc3339_opts(SecondsFormat::Secs, true)
        ),
        None if kept.is_list_full => ": its list of missing messages is full".to_owned(),
        None => String::new(),
    };
    let at_least = if kept.is_capped { "at least " } else { "" };

    (kept.uncompared > 0).then(|| {
        format!(
            "kept {at_least}{} for up to seven days past the retention, which the schedule has yet to compare with \
             {}{cause}",
            messages(kept.uncompared),
            literal(&kept.consumer)
        )
    })
}
