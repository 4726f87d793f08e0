//! Which results fail a benchmark.

use bench_support::report::{RATIO_MARGIN, Report};

fn time_passes(ms: f64) -> bool {
    let mut report = Report::new("bench");
    let asked = report.at_most(5.0, "scenario", "time", ms, "ms");
    asked.known_miss(25.0, 1.0);
    asked.passes()
}

fn ratio_passes(ratio: f64) -> bool {
    let mut report = Report::new("bench");
    let asked = report.at_least(2.5, "scenario", "ratio", ratio, "x");
    asked.known_miss(1.6, RATIO_MARGIN);
    asked.passes()
}

#[test]
fn a_known_miss_passes_within_its_margin() {
    assert!(time_passes(50.0));
    assert!(ratio_passes(1.21));
}

#[test]
fn a_known_miss_fails_beyond_its_margin() {
    assert!(!time_passes(50.1));
    assert!(!time_passes(25_000.0));
    assert!(!ratio_passes(1.19));
}

#[test]
fn any_other_miss_fails_without_a_margin() {
    assert!(!Report::new("bench").at_most(5.0, "scenario", "time", 5.1, "ms").passes());
}

#[test]
fn a_result_that_is_no_number_fails() {
    assert!(!time_passes(f64::NAN));
    assert!(!ratio_passes(f64::NAN));
}
