//! Compares the two ledgers. Neither depends on the records of the outbox or the inbox.

use std::collections::{HashMap, HashSet};
use std::fmt;

use crate::entries::Entry;
use crate::service::REJECTED;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    pub(crate) lost: Vec<Entry>,
    doubled: Vec<Entry>,
    out_of_order: Vec<Entry>,
    uncommitted: Vec<Entry>,
}

impl Findings {
    fn kinds(&self) -> [(&str, &[Entry]); 4] {
        [
            ("lost", &self.lost),
            ("applied twice", &self.doubled),
            ("out of order", &self.out_of_order),
            ("never committed", &self.uncommitted),
        ]
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        self.kinds().into_iter().filter_map(|(kind, entries)| violation(kind, entries)).collect()
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.kinds().map(|(kind, entries)| format!("{} {kind}", entries.len())).join(", "))
    }
}

pub(crate) fn violation(kind: &str, cases: &[impl fmt::Debug]) -> Option<String> {
    let examples = &cases[..cases.len().min(5)];
    (!cases.is_empty()).then(|| format!("{} {kind}: {examples:?}", cases.len()))
}

/// `applied` is in the order in which the handler wrote it.
pub(crate) fn compare(produced: &[Entry], applied: &[Entry]) -> Findings {
    let committed: HashSet<_> = produced.iter().collect();
    let (mut findings, mut seen, mut highest) = (Findings::default(), HashSet::new(), HashMap::new());
    for entry in applied {
        let highest = highest.entry(entry.account).or_insert(0);
        if !committed.contains(entry) {
            findings.uncommitted.push(*entry);
        } else if !seen.insert(entry) {
            findings.doubled.push(*entry);
        } else if entry.sequence < *highest {
            findings.out_of_order.push(*entry);
        } else {
            *highest = entry.sequence;
        }
    }
    findings.lost = produced.iter().filter(|entry| !seen.contains(entry)).copied().collect();
    findings
}

/// No fault of the run justifies such a gate. A message that a repair brings back must take its place by itself.
pub(crate) fn gates_on_arrival<'a>(causes: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let codes =
        ["LateArrival", "ChangedReplay", "ConflictingId", "PossibleDuplicate", "EscapedContent", "InvalidContent"];
    let found: Vec<_> = causes.into_iter().filter(|cause| codes.iter().any(|code| cause.starts_with(code))).collect();
    violation("gated on arrival", &found)
}

/// The correct handler causes no gate, except where it was told to reject.
pub(crate) fn false_gates<'a>(
    gates: impl IntoIterator<Item = &'a (Entry, String)>,
    is_mistaken: impl Fn(Entry) -> bool,
) -> Option<String> {
    let is_rejection = |cause: &str| cause.starts_with("HTTP 422") || cause.starts_with(REJECTED);
    let is_false = |(entry, cause): &&(Entry, String)| !is_mistaken(*entry) && !is_rejection(cause);
    violation("false gates", &gates.into_iter().filter(is_false).collect::<Vec<_>>())
}

mod tests {
    use super::*;

    const A1: Entry = Entry { account: 1, sequence: 1, cents: 10 };
    const A2: Entry = Entry { account: 1, sequence: 2, cents: 20 };
    const B1: Entry = Entry { account: 2, sequence: 1, cents: 30 };

    fn violations(applied: &[Entry]) -> Vec<String> {
        compare(&[A1, B1, A2], applied).violations()
    }

    #[test]
    fn accounts_may_interleave() {
        assert_eq!(violations(&[A1, A2, B1]), [""; 0]);
    }

    #[test]
    fn finds_a_loss() {
        assert_eq!(violations(&[A1, B1]), [format!("1 lost: [{A2:?}]")]);
    }

    #[test]
    fn finds_a_double() {
        assert_eq!(violations(&[A1, B1, A2, A1]), [format!("1 applied twice: [{A1:?}]")]);
    }

    #[test]
    fn finds_a_swap() {
        assert_eq!(violations(&[A2, B1, A1]), [format!("1 out of order: [{A1:?}]")]);
    }

    #[test]
    fn finds_a_rolled_back_entry() {
        let rolled_back = Entry { cents: 99, ..A2 };
        assert_eq!(violations(&[A1, B1, rolled_back, A2]), [format!("1 never committed: [{rolled_back:?}]")]);
    }

    #[test]
    fn finds_a_false_gate() {
        let gates = [(A1, "RefusedButRecorded"), (A2, "RefusedButRecorded"), (B1, "HTTP 422")];
        let gates = gates.map(|(entry, cause)| (entry, cause.to_owned()));
        assert_eq!(false_gates(&gates, |entry| entry == A1).unwrap(), format!("1 false gates: [{:?}]", gates[1]));
    }

    #[test]
    fn finds_a_gate_on_arrival() {
        let causes = ["HTTP 422", "LateArrival: overtaken"].map(String::from);
        assert_eq!(gates_on_arrival(&causes).unwrap(), r#"1 gated on arrival: ["LateArrival: overtaken"]"#);
    }
}
