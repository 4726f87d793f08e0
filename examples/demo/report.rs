//! The result: three metrics, one order, a short table and one last line, or one JSON object.

use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::time::Duration;

use comfy_table::{Table, presets};
use serde::Serialize;

use crate::board::Board;
use crate::count::Count;
use crate::fleet::{End, Kill, RECOVERY};
use crate::gate::Story;
use crate::journal::{Entry, Latency};
use crate::ledger::Ledger;
use crate::lifecycle::{LIFECYCLE, POISON_SEQ, REJECTED_SEQ};
use crate::loss::Loss;
use crate::pause::Pause;
use crate::scrape::Peaks;

/// How many of a long list an error names.
const SHOWN: usize = 5;

/// What happened at the outbox, or at the inbox.
#[derive(Serialize)]
pub(crate) struct Side {
    pub(crate) kill: Kill,
    pub(crate) gate: Story,
    pub(crate) dispatchers: Vec<End>,
}

/// All that went wrong on purpose.
#[derive(Serialize)]
pub(crate) struct Incidents {
    #[serde(flatten)]
    pub(crate) outbox: Side,
    pub(crate) inbox: Side,
    pub(crate) loss: Loss,
    pub(crate) pause: Pause,
}

impl Incidents {
    /// Whether a gate, the loss, a crash or the pause may have delayed the entry. Its own latency is no criterion.
    fn disturb(&self, entry: &Entry) -> bool {
        let Self { outbox, inbox, loss, pause } = self;
        let was_gated = [&outbox.gate, &inbox.gate, &loss.wait].iter().any(|it| entry.aggregate_id == it.aggregate_id);

        let stops = [outbox.kill.seconds, inbox.kill.seconds, pause.paused_seconds].map(Duration::from_secs_f64);
        was_gated || stops.into_iter().any(|stop| entry.booked() >= stop && entry.written() <= stop + RECOVERY)
    }
}

#[derive(Serialize)]
pub(crate) struct Report {
    orders: u64,
    #[serde(flatten)]
    count: Count,
    rolled_back: u64,
    ledger: Ledger,
    seconds: f64,
    /// From a producer's enqueue to the consumer's commit, whatever waited in between.
    latency_p50_ms: u128,
    latency_p99_ms: u128,
    undisturbed: Latency,
    /// Of the messages that belong to a gated order, or were on their way during the recovery from a crash or the pause.
    disturbed: Latency,
    /// The entries of the order whose event was lost.
    one_order: Vec<Entry>,
    #[serde(flatten)]
    incidents: Incidents,
    scrape: Peaks,
    /// Its URL, where one was asked for.
    prometheus: Option<String>,
    /// Empty if the demo shows what it promises.
    pub(crate) problems: Vec<String>,
}

impl Report {
    pub(crate) fn new(
        board: &Board,
        count: Count,
        ledger: Ledger,
        incidents: Incidents,
        scrape: Peaks,
        prometheus: Option<String>,
    ) -> Self {
        let entries = board.entries().clone();
        let all = Latency::of(&entries);
        let (disturbed, undisturbed): (Vec<_>, Vec<_>) = entries.iter().partition(|entry| incidents.disturb(entry));
        let waiting_order = &incidents.loss.wait.aggregate_id;
        let one_order = entries.iter().filter(|entry| entry.aggregate_id == *waiting_order).cloned().collect();

        let mut report = Self {
            orders: board.orders,
            count,
            rolled_back: board.rolled_back.load(Ordering::Relaxed),
            ledger,
            seconds: board.elapsed().as_secs_f64(),
            latency_p50_ms: all.p50_ms,
            latency_p99_ms: all.p99_ms,
            undisturbed: Latency::of(undisturbed),
            disturbed: Latency::of(disturbed),
            one_order,
            incidents,
            scrape,
            prometheus,
            problems: Vec::new(),
        };
        report.problems = report.find_problems(board);
        report
    }

    fn find_problems(&self, board: &Board) -> Vec<String> {
        let Self { count, ledger, incidents: Incidents { outbox, inbox, loss, .. }, .. } = self;
        let told = board.committed.load(Ordering::Relaxed);
        let mut problems = count.problems();
        problems.extend(ledger.problems(count.delivered));
        let mut require = |holds: bool, problem: String| {
            if !holds {
                problems.push(problem);
            }
        };
        require(
            count.committed == board.expected() && told == board.expected(),
            format!(
                "{} rows are committed and the producers reported {told}, not {}",
                count.committed,
                board.expected()
            ),
        );
        require(
            count.delivered + count.skipped + count.lost == count.committed,
            "delivered, skipped and lost do not add up to committed".to_owned(),
        );
        require(count.skipped == 1, format!("{} messages were skipped, not 1", count.skipped));
        require(
            count.missing == [(outbox.gate.aggregate_id.clone(), POISON_SEQ)],
            format!(
                "events other than the skipped one are missing: {} in total, the first are {:?}",
                count.missing.len(),
                count.missing.iter().take(SHOWN).collect::<Vec<_>>()
            ),
        );
        for (gate, seq) in [(&outbox.gate, POISON_SEQ), (&inbox.gate, REJECTED_SEQ), (&loss.wait, loss.seq)] {
            require(
                gate.reached_seq == seq - 1,
                format!("{} had reached event {} while it was gated", gate.aggregate_id, gate.reached_seq),
            );
            require(
                board.tracker().seq(&gate.aggregate_id) == LIFECYCLE.len() as i64,
                format!("{} did not resume after its gate was resolved", gate.aggregate_id),
            );
        }
        for Side { kill, dispatchers, .. } in [outbox, inbox] {
            require(kill.leases_left > 0, format!("{} held no lease when it was killed", kill.name));
            for end in dispatchers.iter().filter(|end| !end.ok) {
                require(false, format!("{} exited with {}", end.name, end.status));
            }
        }
        problems
    }

    /// Prints the result. Success only if there is no problem.
    pub(crate) fn publish(&self, json: bool) -> ExitCode {
        if !json {
            println!("\n{}\n{}\n\n{}\n{}", self.scrape, self.how_to_watch(), self.one_order(), self.table());
        }
        for problem in &self.problems {
            eprintln!("demo: {problem}");
        }
        if json {
            println!("{}", serde_json::to_string(self).expect("a report is plain data"));
        } else {
            println!("{}", self.line());
        }
        if self.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    fn how_to_watch(&self) -> String {
        match &self.prometheus {
            Some(url) => format!("Prometheus runs at {url} until `make down`; {url}/alerts shows the alerts."),
            None => "To watch all metrics and the alerts in Prometheus, run `make demo METRICS=1`.".to_owned(),
        }
    }

    fn one_order(&self) -> String {
        let Loss { seq: lost_seq, wait, .. } = &self.incidents.loss;
        let line = |entry: &Entry| {
            let (written, booked) = (entry.written().as_secs_f64(), entry.booked().as_secs_f64());
            let remark = if entry.seq == *lost_seq { ", after the repair" } else { "" };
            format!("  {:<17}  enqueued at {written:5.2} s, booked at {booked:5.2} s{remark}", entry.event_type)
        };
        let lines: Vec<_> = self.one_order.iter().map(line).collect();
        format!("The ledger's entries of {}, in their order:\n{}", wait.aggregate_id, lines.join("\n"))
    }

    fn line(&self) -> String {
        let Count { committed, delivered, skipped, lost, out_of_order, duplicates, .. } = self.count;
        format!(
            "demo: {committed} committed, {delivered} delivered, {skipped} skipped, {lost} lost, \
             {out_of_order} out of order, {duplicates} duplicates, {:.1} s",
            self.seconds
        )
    }

    fn table(&self) -> Table {
        let Self { count, ledger, incidents: Incidents { outbox, inbox, loss, pause }, .. } = self;
        let mut table = Table::new();
        table.load_style(presets::UTF8_BORDERS_ONLY);
        let mut row = |name: &str, value: String| {
            table.add_row([name.to_owned(), value]);
        };
        row("committed", format!("{}, after {} more were rolled back", count.committed, self.rolled_back));
        row("delivered", count.delivered.to_string());
        row("skipped", count.skipped.to_string());
        row("lost", count.lost.to_string());
        row("out of order", count.out_of_order.to_string());
        row("booked twice", (ledger.entries - ledger.messages).to_string());
        let Ledger { ordered_cents, captured_cents, credited_cents, .. } = ledger;
        row("ledger", format!("{ordered_cents} cents ordered, {captured_cents} captured, {credited_cents} credited"));
        let mean_events = ledger.entries as f64 / ledger.transactions as f64;
        row("transactions", format!("{} at the ledger, with a mean of {mean_events:.1} events", ledger.transactions));

        for (name, latency, which) in [
            ("latency", self.undisturbed, "undisturbed messages, from enqueue to ledger"),
            ("disturbed", self.disturbed, "messages of a gated order or within 10 s of a crash or the pause"),
        ] {
            let Latency { messages, p50_ms, p99_ms } = latency;
            if messages > 0 {
                row(name, format!("p50 {p50_ms} ms, p99 {p99_ms} ms for {messages} {which}"));
            }
        }

        let Loss { event_type, deleted_seconds, wait, .. } = loss;
        row(
            "queue loss",
            format!(
                "{event_type} of {}: deleted at {deleted_seconds:.1} s, repaired at {:.1} s, {} others delivered meanwhile",
                wait.aggregate_id, wait.resolved_seconds, wait.others_meanwhile
            ),
        );

        let Pause { name, paused_seconds, resumed_seconds, leases } = pause;
        row(
            "outbox pause",
            format!(
                "{name} from {paused_seconds:.1} s to {resumed_seconds:.1} s; leases taken over: {leases}, \
                 results refused: {}",
                self.scrape.lost_leases
            ),
        );
        for (name, Side { kill, gate, .. }, resolved) in [("outbox", outbox, "skipped"), ("inbox", inbox, "retried")] {
            row(
                &format!("{name} crash"),
                format!(
                    "{} by SIGKILL at {:.1} s, after {} deliveries, leaving {} leases",
                    kill.name, kill.seconds, kill.delivered_before, kill.leases_left
                ),
            );
            row(
                &format!("{name} gate"),
                format!(
                    "{}: seen at {:.1} s, {resolved} at {:.1} s, {} others delivered meanwhile",
                    gate.aggregate_id, gate.seen_seconds, gate.resolved_seconds, gate.others_meanwhile
                ),
            );
        }
        table
    }
}
