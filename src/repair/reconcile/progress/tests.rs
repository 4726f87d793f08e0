use super::super::findings::MAX_LISTED;
use super::*;

const TIMING: Timing = Timing {
    full_every: Duration::from_hours(24),
    short_every: Some(SHORT_INTERVAL),
    older_than: Duration::from_mins(5),
};

/// Minutes since the schedule's first start.
fn at(minute: i64) -> DateTime<Utc> {
    DateTime::from_timestamp(1_800_000_000 + minute * 60, 0).unwrap()
}

fn servers(producer: &str, consumer: &str) -> ServerIds {
    ServerIds { producer: producer.to_owned(), consumer: consumer.to_owned() }
}

fn missing(minute: i64, ids: impl IntoIterator<Item = i64>) -> Findings {
    let mut findings = Findings::default();
    for id in ids {
        findings.of_mut(Kind::Missing).add(Some(SendPosition(at(minute), id)));
    }
    findings
}

fn full(started: i64, finished: i64, findings: Findings) -> FullComparison {
    let summary = FullSummary { finished_at: at(finished), compared: 1, not_compared: 0 };
    FullComparison { started_at: at(started), summary, findings, has_in_flight: true }
}

fn caught_up(minute: i64, findings: Findings) -> ShortComparison {
    let reached = SendPosition(at(minute - 5), i64::MAX);
    ShortComparison {
        started_at: at(minute),
        consumer: String::new(),
        compared: 1,
        findings,
        reached,
        has_caught_up: true,
    }
}

fn after_first_full() -> Progress {
    let mut progress = Progress::new(servers("a", "b"), at(0), TIMING);
    progress.add_full(full(0, 0, Findings::default()), TIMING);
    progress.add_short(caught_up(0, Findings::default()), TIMING);
    progress
}

#[test]
fn a_short_comparison_continues_where_the_last_one_ended() {
    let mut progress = after_first_full();
    progress.add_short(caught_up(10, missing(2, [7])), TIMING);

    let ComparedMessages { listed, sent_after } = progress.selection();
    assert_eq!((Vec::from_iter(listed), sent_after), (vec![SendPosition(at(2), 7)], SendPosition(at(5), 0)));
    assert_eq!((progress.short_due_at, progress.full_due_at), (at(11), at(24 * 60)));
}

#[test]
fn the_last_minute_is_read_again_even_if_nothing_may_be_in_flight() {
    let timing = Timing { older_than: Duration::ZERO, ..TIMING };
    let mut progress = Progress::new(servers("a", "b"), at(0), timing);
    let reached = SendPosition(at(10), i64::MAX);
    progress.add_short(ShortComparison { reached, ..caught_up(10, Findings::default()) }, timing);

    assert_eq!(progress.compared_until, SendPosition(at(9), 0));
}

#[test]
fn a_full_comparison_keeps_what_short_ones_have_found_meanwhile() {
    let mut progress = Progress::new(servers("a", "b"), at(0), TIMING);
    progress.add_short(caught_up(10, missing(2, [7])), TIMING);
    progress.add_full(full(0, 20, missing(-100, [1])), TIMING);

    assert_eq!(progress.findings.total(), 2);
    assert_eq!(progress.short_due_at, at(20));
}

#[test]
fn without_short_comparisons_a_full_one_replaces_the_findings() {
    let timing = Timing { short_every: None, ..TIMING };
    let mut progress = Progress::new(servers("a", "b"), at(0), timing);
    progress.add_full(full(0, 1, missing(-100, [1])), timing);
    assert_eq!(progress.full_due_at, at(6), "messages were in flight at the first start");

    progress.add_full(full(6, 7, Findings::default()), timing);
    assert_eq!((progress.findings.total(), progress.full_due_at), (0, at(6 + 24 * 60)));
}

#[test]
fn a_difference_that_only_a_full_comparison_sees_is_checked_hourly() {
    let mut unknown = Findings::default();
    unknown.of_mut(Kind::Unknown).add(None);
    let mut progress = after_first_full();
    progress.add_full(full(10, 11, unknown), TIMING);
    progress.add_short(caught_up(11, Findings::default()), TIMING);

    assert_eq!((progress.findings.total(), progress.full_due_at), (1, at(70)));
}

#[test]
fn a_large_loss_is_counted_but_only_its_start_is_remembered() {
    let last_listed = SendPosition(at(-100), MAX_LISTED as i64);
    let mut progress = after_first_full();
    progress.add_full(full(1, 2, missing(-100, (1..=100_000).rev())), TIMING);
    assert_eq!((progress.findings.total(), progress.compared_until), (100_000, last_listed));

    let reached = SendPosition(at(-100), 8_000);
    let stopped = ShortComparison { reached, has_caught_up: false, ..caught_up(3, missing(-100, 1..=8_000)) };
    progress.add_short(stopped, TIMING);
    assert_eq!((progress.findings.total(), progress.compared_until), (100_000, last_listed));
    assert_eq!(progress.short_due_at, at(4));

    progress.add_short(caught_up(10, Findings::default()), TIMING);
    assert_eq!((progress.findings.total(), progress.compared_until), (0, SendPosition(at(5), 0)));
}

#[test]
fn a_short_comparison_that_was_cut_off_is_no_verdict_and_continues_at_once() {
    let mut progress = after_first_full();
    let reached = SendPosition(at(20), 9);
    progress.add_short(ShortComparison { reached, has_caught_up: false, ..caught_up(60, Findings::default()) }, TIMING);

    assert_eq!((progress.compared_until, progress.short_due_at), (reached, at(1)));
    assert_eq!(progress.last_short_at, Some(at(0)));
}

#[test]
fn a_new_server_makes_the_full_comparison_due_and_a_consumers_also_rewinds() {
    for (found, compared_until) in [(servers("new", "b"), -5), (servers("a", "new"), -60)] {
        let mut progress = after_first_full();
        assert!(!progress.note_servers(servers("a", "b"), at(1), TIMING));
        assert!(progress.note_servers(found, at(1), TIMING));

        assert_eq!((progress.full_due_at, progress.compared_until.0), (at(6), at(compared_until)));
    }
}

#[test]
fn a_further_new_server_adds_a_full_comparison_and_postpones_none() {
    let mut progress = after_first_full();
    progress.note_servers(servers("second", "b"), at(1), TIMING);
    progress.note_servers(servers("third", "b"), at(4), TIMING);
    assert_eq!(progress.full_due_at, at(6));

    progress.add_full(full(6, 26, Findings::default()), TIMING);
    assert_eq!(progress.full_due_at, at(9));

    progress.add_full(full(26, 46, Findings::default()), TIMING);
    assert_eq!(progress.full_due_at, at(26 + 24 * 60));
}
